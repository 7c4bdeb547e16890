//! `prometheus.scrape`: scrapes its share of the targets in their slots, and passes the samples of
//! each page on.
//!
//! This file passes the arguments to a [`JobTargets`], which tells the [`Scraper`] what has changed.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_component::{
    Component, Context, ExportType, Health, MetricsReceiver, Outlet, SharedTarget, Target,
    TargetList, Watcher, long_work,
};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{Page, SampleBatch};
use alloy_relabel::Rules;
use alloy_scraping::scraper::{Clustering, Options, Pace, Scraper};
use alloy_scraping::{
    Arrival, GivenTarget, JobTargets, NamePolicy, Preparation, SeriesRules, Spec, SpecError,
    TargetChanges,
};
use alloy_sums::{Reduction, Trial, sharing_for};

/// The arguments of the block.
pub struct Arguments {
    targets: TargetList,
    forward_to: Vec<MetricsReceiver>,
    clustering: Clustering,
    options: Options,
    sums: alloy_sums::Arguments,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let (targets, forward_to) = (body.required("targets"), body.required("forward_to"));
        let options = options(body);
        let (clustering, sums) = alloy_sums::Arguments::read(body, options.pace().interval);
        Arguments {
            targets,
            forward_to,
            clustering,
            options,
            sums,
        }
    }
}

/// Reads the options with the rules for series, which may set the names that a page may have.
fn options(body: &mut Body<'_>) -> Options {
    let mut options = Options::decode(body);
    let read = match options.settings.policy.names {
        NamePolicy::Utf8 => Rules::read_for_targets,
        NamePolicy::Legacy => Rules::read,
    };
    options.settings.rules = SeriesRules::new(read(body, "metric_relabel_config"));
    options
}

/// A component whose targets answer with given pages. This is for `alloy test`, and sends no request.
pub struct Preview {
    id: String,
    arguments: Arguments,
    /// The targets that have had a page, by their keys. They are kept only for sums and budgets.
    targets: HashMap<u64, GivenTarget>,
    sums: Option<Trial>,
}

impl Preview {
    /// Creates the component `id` of the agent with this name.
    pub fn new(arguments: Arguments, member: &str, id: &str) -> Self {
        let sums = Trial::new(&arguments.sums, member, id);
        Preview {
            id: id.to_owned(),
            arguments,
            targets: HashMap::new(),
            sums,
        }
    }

    /// Returns the samples that the component makes of a target's next page, and the reason if the target is down.
    pub fn scrape(
        &mut self,
        target: &Target,
        page: &str,
        time_ms: i64,
    ) -> Result<(SampleBatch, Option<String>), SpecError> {
        let Arguments {
            targets,
            clustering,
            options,
            ..
        } = &self.arguments;
        let common = options.common(&self.id, &clustering.excluded_labels);
        let pace =
            Pace::of(target, options.pace()).map_err(|reason| SpecError::new(target, reason))?;
        let settings = options.settings_for(targets.count(), pace);
        let spec = Spec::new(target, &common)?;
        let (key, reducer) = (spec.key, self.sums.as_ref().map(Trial::reducer));
        let known = self.targets.remove(&key);
        let mut target = known
            .unwrap_or_else(|| GivenTarget::start(spec, settings, reducer, None, Arrival::New));
        let scraped = target.scrape(page, time_ms);
        self.targets.extend(reducer.map(|_| (key, target)));
        Ok(scraped)
    }

    /// Returns the sums of all pages.
    pub fn sums(self, time_ms: i64) -> Vec<SampleBatch> {
        self.sums
            .iter()
            .flat_map(|sums| sums.values(time_ms))
            .collect()
    }
}

/// The `prometheus.scrape` component.
pub struct Scrape {
    id: Arc<str>,
    scraper: Scraper,
    reduction: Reduction,
    outlet: Outlet,
    health: Health,
    job: Mutex<JobTargets>,
}

impl Scrape {
    /// Applies new arguments. Targets that cannot be scraped are reported and left out; the others
    /// continue.
    fn apply(&self, arguments: Arguments) {
        let Arguments {
            targets,
            forward_to,
            clustering,
            options,
            sums,
        } = arguments;
        let zone_labels = self.scraper.zone_labels();
        let preparation =
            Preparation::new(&self.id, &options, &clustering.excluded_labels, zone_labels)
                .with_grouping(sums.grouping());
        let fallback = clustering.falls_back.then_some(options.pace().interval);
        let receivers = self.outlet.fanout(forward_to);
        let mut job = self.job.lock().expect("no code panics while holding it");
        self.scraper
            .set_reducer(self.reduction.configure(&sums, &receivers));
        let mut changes = TargetChanges::default();
        job.update(
            preparation,
            &Arc::new(options),
            &receivers,
            targets.objects(),
            &mut changes,
        );
        self.report_health(&job);
        self.scraper
            .update(changes, receivers, fallback, job.interval_max());
    }

    /// Makes the component unhealthy if there are targets that cannot be scraped, and healthy otherwise.
    fn report_health(&self, job: &JobTargets) {
        let Some((count, first)) = job.problem() else {
            self.health.ok();
            return;
        };
        let first = first.to_string();
        tracing::warn!(
            component_id = &*self.id,
            targets = count,
            first,
            "targets cannot be scraped and are left out"
        );
        self.health.unhealthy(format!(
            "{count} targets cannot be scraped; the first: {first}"
        ));
    }
}

#[async_trait]
impl Component for Scrape {
    const NAME: &'static str = "prometheus.scrape";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let asked = arguments.clustering.sharing;
        let sharing =
            sharing_for(asked, &arguments.forward_to, &context.ownership).unwrap_or(asked);
        let scraper = Scraper::new(&context, sharing)?;
        let reduction = Reduction::new(&context, sharing);
        let Context { id, health, .. } = context;
        let scrape = Scrape {
            id,
            scraper,
            reduction,
            outlet: Outlet::default(),
            health,
            job: Mutex::default(),
        };
        scrape.apply(arguments);
        Ok(scrape)
    }

    async fn run(&self, stop: CancellationToken) {
        self.reduction
            .run(stop, |stop| self.scraper.run(stop))
            .await;
    }

    fn target(&self, key: u64) -> Option<SharedTarget> {
        self.scraper.discovered(key)
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let (asked, ownership) = (arguments.clustering.sharing, self.scraper.ownership());
        if let Some(sharing) = sharing_for(asked, &arguments.forward_to, ownership) {
            self.scraper.check(sharing)?;
        }
        long_work(|| self.apply(arguments));
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.scraper.collect(page);
        self.reduction.collect(page);
    }

    fn watch(&self, watcher: Watcher) -> Result<(), Watcher> {
        self.outlet.watch(watcher);
        Ok(())
    }
}

#[cfg(test)]
mod tests;
