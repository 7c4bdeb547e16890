//! The components at both ends of a pipeline: a scrape, a source of lines, and the sinks. They are not built, because they would use the network
//! and storage. Their own code turns a page into samples, and data into requests.

use std::collections::BTreeSet;

use alloy_component::Target;
use alloy_config::{Decode, FromValue, Value, decode_block};
use alloy_formats::telemetry::{Labels, LogBatch, TENANT_LABEL};
use alloy_system::Account;
use anyhow::{Context as _, anyhow, ensure};

use super::{Detail, Flow};
use crate::pipeline_tests::execution::Batch;
use crate::pipeline_tests::journey;
use crate::pipeline_tests::record::{Pairs, Record};
use crate::tools::stored::{samples_of, streams_of};
use alloy_relabel::Selector;

impl Flow {
    /// Scrapes the selected targets of a `prometheus.scrape` once.
    pub(super) fn scrape(
        &mut self,
        index: usize,
        page: &str,
        select: Option<&Selector>,
    ) -> anyhow::Result<()> {
        let id = self.nodes.all[index].id.clone();
        let is_scrape = self.nodes.all[index].registration.name == "prometheus.scrape";
        ensure!(
            is_scrape,
            "only prometheus.scrape reads a page; give `samples` to {id}"
        );
        let mut pages = match self.visits[index].pages.take() {
            Some(pages) => pages,
            None => {
                alloy_prometheus::scrape::Preview::new(self.decode(index)?, &self.hostname, &id)
            }
        };
        let mut targets = self.targets(index)?;
        let mut keys = BTreeSet::new();
        let is_selected = |target: &Target| {
            select.is_none_or(|only| only.matches(Labels::new(&target.0).as_ref()))
        };
        targets.retain(|target| is_selected(target) && keys.insert(target.key()));
        if targets.is_empty() {
            self.notes
                .push(format!("{id} has no target that answers with the page"));
        }
        let account = Account::default();
        for target in &targets {
            let scraped = account.enter(|| pages.scrape(target, page, self.clock.ns() / 1_000_000));
            match scraped {
                Ok((batch, error)) => {
                    let address = target.get("__address__").unwrap_or_default();
                    self.notes
                        .extend(error.map(|error| format!("{id}: {address} is down: {error}")));
                    let batch = Batch::Samples(batch);
                    if self.detail == Detail::Journeys {
                        // The labels of the samples come from those of the target.
                        let site = journey::Site::of(&self.nodes, index);
                        for sample in batch.records(self.clock) {
                            let mut journey = site.begin(&Record::target(target.0.clone()), None);
                            journey.output = Some(sample);
                            self.journeys.push((index, journey));
                        }
                    }
                    self.forward(index, &batch)?;
                }
                Err(error) => self.notes.push(format!("{id}: {error}")),
            }
        }
        let problems = account
            .problems()
            .into_iter()
            .filter(|problem| problem.fate.is_none());
        self.notes
            .extend(problems.map(|problem| format!("{id}: {}", problem.detail)));
        self.visits[index].pages = Some(pages);
        Ok(())
    }

    /// Sends the sums of each component that has had pages.
    pub(super) fn write_sums(&mut self) -> anyhow::Result<()> {
        for index in 0..self.visits.len() {
            let Some(pages) = self.visits[index].pages.take() else {
                continue;
            };
            for sums in pages.sums(self.clock.ns() / 1_000_000) {
                self.forward(index, &Batch::Samples(sums))?;
            }
        }
        Ok(())
    }

    /// Returns the targets of a component that reads lines from them.
    pub(super) fn source_targets(&self, index: usize) -> anyhow::Result<Vec<Target>> {
        let node = &self.nodes.all[index];
        ensure!(
            node.registration.name.starts_with("loki.source.") && node.targets_argument().is_some(),
            "{} reads no lines from targets; give the lines `labels` instead of `select`",
            node.id
        );
        self.targets(index)
    }

    /// Sends the lines once for each selected target of a source, with the target's labels below their own.
    pub(super) fn read_targets(
        &mut self,
        index: usize,
        lines: &Batch,
        select: &Selector,
    ) -> anyhow::Result<()> {
        let mut targets = self.source_targets(index)?;
        targets.retain(|target| select.matches(Labels::new(&target.0).as_ref()));
        let node = &self.nodes.all[index];
        ensure!(
            !targets.is_empty(),
            "no target of {} matches `select`",
            node.id
        );
        let reads_files = node.registration.name == "loki.source.file";
        for Target(mut labels) in targets {
            if let Some(path) = labels.remove("__path__").filter(|_| reads_files) {
                labels.insert("filename".to_owned(), path);
            }
            labels.retain(|name, _| !name.starts_with("__") || name == TENANT_LABEL);
            let Batch::Lines(mut batch) = lines.clone() else {
                unreachable!("the input has lines")
            };
            for stream in &mut batch.streams {
                labels.extend(
                    stream
                        .labels
                        .iter()
                        .map(|(name, value)| (name.to_owned(), value.to_owned())),
                );
                stream.labels = Labels::new(&labels);
                batch.lane = stream.labels.as_ref().fingerprint();
            }
            self.forward(index, &Batch::Lines(batch))?;
        }
        Ok(())
    }

    /// Encodes lines as `loki.write` does, and keeps what its endpoints would read.
    pub(super) fn write_lines(&mut self, index: usize, batches: &[Batch]) -> anyhow::Result<()> {
        let arguments: alloy_loki::write::Arguments = self.decode(index)?;
        let mut records = Vec::new();
        for batch in batches {
            let Batch::Lines(batch) = batch else { continue };
            for piece in arguments.preview(batch) {
                let streams = streams_of(&piece.body).context("a request cannot be read")?;
                let sent = Batch::Lines(LogBatch {
                    streams,
                    ..LogBatch::default()
                });
                for mut record in sent.records(self.clock) {
                    let tenant = piece.tenant.as_deref();
                    record
                        .labels
                        .extend(tenant.map(|name| (TENANT_LABEL.into(), name.into())));
                    records.push(record);
                }
            }
        }
        let site = journey::Site::of(&self.nodes, index);
        let endpoints = site.blocks("endpoint").len();
        if self.detail == Detail::Journeys {
            for endpoint in 0..endpoints {
                let journeys = site.of_sink(&self.visits[index].arrived, &records, endpoint);
                self.journeys
                    .extend(journeys.into_iter().map(|one| (index, one)));
            }
        }
        self.visits[index].endpoints = Some(vec![records; endpoints]);
        Ok(())
    }

    /// Encodes samples as `prometheus.remote_write` does, and keeps what each endpoint would read.
    pub(super) fn write_samples(&mut self, index: usize, batches: &[Batch]) -> anyhow::Result<()> {
        let arguments: alloy_prometheus::remote_write::Arguments = self.decode(index)?;
        let site = journey::Site::of(&self.nodes, index);
        let external = self.nodes.all[index].block.value("external_labels");
        let external = Pairs::from_value(&external.unwrap_or(Value::Null)).unwrap_or_default();
        let mut endpoints = vec![Vec::new(); site.blocks("endpoint").len()];
        for batch in batches {
            let Batch::Samples(samples) = batch else {
                continue;
            };
            for (endpoint, (rules, pieces)) in arguments.preview(samples).into_iter().enumerate() {
                for piece in pieces {
                    for sent in samples_of(&piece.body).context("a request cannot be read")? {
                        for mut record in Batch::Samples(sent).records(self.clock) {
                            let tenant = piece.tenant.as_deref();
                            record
                                .labels
                                .extend(tenant.map(|name| (TENANT_LABEL.into(), name.into())));
                            endpoints[endpoint].push(record);
                        }
                    }
                }
                if self.detail == Detail::Journeys {
                    let journeys =
                        site.of_rules(rules, &batch.records(self.clock), &external, Some(endpoint));
                    self.journeys
                        .extend(journeys.into_iter().map(|one| (index, one)));
                }
            }
        }
        self.visits[index].endpoints = Some(endpoints);
        Ok(())
    }

    fn decode<T: Decode>(&self, index: usize) -> anyhow::Result<T> {
        self.nodes.check_known(index)?;
        let block = &self.nodes.all[index].block;
        decode_block(&block.block, &block.scope)
            .map_err(|found| anyhow!(found.render(&self.nodes.sources)))
    }
}
