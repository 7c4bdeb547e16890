//! Members with targets whose pages are given. The pages pass the real parser, and the tests call the writes.

mod budgets;
mod first_values;
mod formats;
mod labels;
mod model;
mod sums;
mod types;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::arguments::Arguments;
use crate::engine::Engine;
use crate::plan::is_marker;
use crate::reducer::Rules;
use crate::reduction::rules;
use crate::state_file::States;
use crate::sums::Due;
use alloy_component::Target;
use alloy_config::syntax::{self, Sources};
use alloy_config::{Body, Decode, Scope, decode_block};
use alloy_formats::telemetry::SampleBatch;
use alloy_ownership::Sharing;
use alloy_scraping::scraper::Options;
use alloy_scraping::{Arrival, GivenTarget, Spec, now_ms};
use alloy_system::Account;

const SUM: &str = r#"aggregate { match = "{}"; without = ["instance", "pod"] }"#;

struct Block(Options, Arguments, alloy_relabel::Rules);

impl Decode for Block {
    fn decode(body: &mut Body<'_>) -> Self {
        let options = Options::decode(body);
        let (_, arguments) = Arguments::read(body, Duration::from_secs(60));
        Block(options, arguments, alloy_relabel::Rules::read(body, "rule"))
    }
}

fn decode(text: &str) -> Result<Block, String> {
    let mut sources = Sources::default();
    let source = sources.add("", format!("scrape {{\n{}\n}}", text.replace("; ", "\n")));
    let (file, diagnostics) = syntax::parse(&sources, source);
    assert!(
        !diagnostics.has_errors(),
        "{}",
        diagnostics.render(&sources)
    );
    let block = file.statements[0].as_block().unwrap();
    decode_block(block, &Scope::default()).map_err(|found| found.render(&sources))
}

/// One member, with all that it has sent.
struct Member {
    options: Options,
    rules: Arc<Rules>,
    targets: BTreeMap<&'static str, GivenTarget>,
    account: Account,
    time_ms: i64,
    /// The values of each series apart from `scrape_*`. `None` is a staleness marker.
    sent: BTreeMap<String, Vec<(i64, Option<f64>)>>,
    /// The time of the last sample for each fingerprint.
    newest_ms: BTreeMap<u64, i64>,
}

impl Member {
    fn new(name: &str, config: &str) -> Self {
        Member::with_states(name, config, States::new())
    }

    fn with_states(name: &str, config: &str, saved: States) -> Self {
        let Block(options, arguments, _) = decode(config).unwrap();
        Member {
            options,
            rules: rules(
                Arc::new(Engine::new(name.to_owned(), Sharing::Clustered, saved)),
                &arguments,
            ),
            targets: BTreeMap::new(),
            account: Account::default(),
            time_ms: now_ms(),
            sent: BTreeMap::new(),
            newest_ms: BTreeMap::new(),
        }
    }

    /// Starts a pod, with the page of its last run if there is one.
    fn start(&mut self, pod: &'static str, page: Option<&[u8]>, arrival: Arrival) {
        let target = Target::from_pairs([("__address__", pod), ("pod", pod)]);
        let spec = Spec::new(&target, &self.options.common("j", &[])).unwrap();
        let settings = self.options.settings.clone();
        self.targets.insert(
            pod,
            GivenTarget::start(spec, settings, Some(&*self.rules), page, arrival),
        );
    }

    fn reload(&mut self, config: &str) {
        self.rules = rules(self.rules.engine.clone(), &decode(config).unwrap().1);
        for (pod, target) in std::mem::take(&mut self.targets) {
            self.start(pod, target.hand_over().as_deref(), Arrival::Restarted);
        }
    }

    /// Scrapes a pod, and returns the names of the series that are sent without a marker, apart from `up` and `scrape_*`.
    fn scrape(&mut self, pod: &'static str, page: &str) -> Vec<String> {
        if !self.targets.contains_key(pod) {
            self.start(pod, None, Arrival::New);
        }
        self.time_ms += 10;
        let target = self.targets.get_mut(pod).unwrap();
        let (batch, _) = self.account.enter(|| target.scrape(page, self.time_ms));
        self.note(&batch);
        let live = batch.iter().filter(|sample| !is_marker(sample.value));
        let names = live.map(|sample| short(&sample.labels.to_string()));
        let mut names: Vec<_> = names
            .filter(|name| !name.starts_with("up") && !name.starts_with("scrape_"))
            .collect();
        names.sort();
        names
    }

    fn remove(&mut self, pod: &'static str) {
        self.time_ms += 10;
        let markers = self.targets.remove(pod).unwrap().farewell(self.time_ms);
        self.note(&markers);
    }

    fn give(&mut self, pod: &'static str, to: &mut Member) {
        let page = self.targets.remove(pod).unwrap().hand_over();
        to.time_ms = to.time_ms.max(self.time_ms);
        to.start(pod, page.as_deref(), Arrival::Handed);
    }

    fn write(&mut self) {
        self.write_for(Due::All);
    }

    fn write_for(&mut self, due: Due) -> Vec<SampleBatch> {
        self.time_ms += 10;
        let written = self.rules.engine.write(due, self.time_ms).into_iter();
        let sorts = written.flat_map(|one| [one.zeros, one.values, one.markers]);
        let batches = Vec::from_iter(sorts.flat_map(|sort| sort.into_batches()));
        batches.iter().for_each(|batch| self.note(batch));
        batches
    }

    fn note(&mut self, batch: &SampleBatch) {
        for sample in batch.iter() {
            let samples = self
                .sent
                .entry(short(&sample.labels.to_string()))
                .or_default();
            let value = Some(sample.value).filter(|value| !is_marker(*value));
            let last_ms = self
                .newest_ms
                .insert(sample.labels.fingerprint(), sample.timestamp_ms);
            assert!(last_ms < Some(sample.timestamp_ms), "{}", sample.labels);
            samples.push((sample.timestamp_ms, value));
        }
    }

    /// Returns the values of a series, with `x` for a marker.
    fn values(&self, series: &str) -> String {
        let samples = self.sent.get(series).map_or(&[][..], |samples| samples);
        let shown = samples
            .iter()
            .map(|(_, value)| value.map_or("x".to_owned(), |value| value.to_string()));
        shown.collect::<Vec<_>>().join(" ")
    }

    fn problems(&self) -> String {
        let problems = self.account.problems().into_iter();
        problems.map(|problem| problem.detail + "\n").collect()
    }
}

/// Returns the name of a series and the values of its labels, without `instance` and `job`: `requests/200/a`.
fn short(labels: &str) -> String {
    let pairs = labels.trim_matches(['{', '}']).split(", ");
    let pairs = pairs.filter(|pair| !pair.starts_with("instance=") && !pair.starts_with("job="));
    let values = pairs.map(|pair| pair.split_once('=').unwrap().1.trim_matches('"'));
    values.collect::<Vec<_>>().join("/")
}

fn counter(value: impl std::fmt::Display) -> String {
    format!("# TYPE c counter\nc {value}\n")
}

fn gauge(value: u32) -> String {
    format!("# TYPE g gauge\ng {value}\n")
}

/// A page that fails to parse.
const DOWN: &str = "{";
