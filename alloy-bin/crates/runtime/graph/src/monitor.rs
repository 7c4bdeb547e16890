//! Watches the running components: gives their counts to [`Normal`], and lists what it finds as problems.
//!
//! | file | content |
//! | --- | --- |
//! | `pipelines.rs` | the ways of data through the graph, and the readings of its components |
//! | `senders.rs` | the external labels of shared data, which members compare |
//! | `spread.rs` | the time for which members have had different configurations |
//! | `twice.rs` | targets and files that two components or two members collect |

mod pipelines;
mod senders;
mod spread;
mod twice;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_config::Value;
use alloy_ownership::Ownership;
use alloy_server::progress::{Progress, Sink};
use alloy_system::{Condition, now_s};

pub(super) use self::pipelines::Pipelines;
use self::spread::Spread;
use self::twice::Twice;
use super::live::Live;
use super::normal::{Finding, NO_TARGETS, Normal, Purpose, Reading, Reload, Role};

/// The interval of the readings.
pub(super) const READ_EVERY: Duration = Duration::from_secs(5);
/// The time for which different streams are counted. The larger count of the last two such periods is compared.
const STREAMS_PERIOD: Duration = Duration::from_secs(600);

/// The state of the comparison, and its entries in the list of problems.
pub(super) struct Monitor {
    ownership: Ownership,
    normal: Normal,
    twice: Twice,
    spread: Spread,
    /// The entries by component and message. One component may have several stages that fail.
    listed: BTreeMap<(Arc<str>, &'static str), Vec<Condition>>,
    period_began: Instant,
    /// The streams of each sink in the period before.
    earlier_streams: BTreeMap<Arc<str>, usize>,
    /// The time of the last reload that has affected each component, in seconds since the Unix epoch.
    reloaded_s: BTreeMap<Arc<str>, u64>,
    has_reloaded: bool,
}

impl Monitor {
    pub(super) fn new(ownership: Ownership) -> Self {
        Monitor {
            ownership,
            normal: Normal::new(now()),
            twice: Twice::default(),
            spread: Spread::default(),
            listed: BTreeMap::new(),
            period_began: now(),
            earlier_streams: BTreeMap::new(),
            reloaded_s: BTreeMap::new(),
            has_reloaded: false,
        }
    }

    pub(super) fn normal(&self) -> &Normal {
        &self.normal
    }

    /// Reads the components, and brings the list of problems up to date.
    pub(super) fn observe(&mut self, pipelines: &Pipelines) {
        let readings = self.read(pipelines, &BTreeSet::new());
        if now().duration_since(self.period_began) >= STREAMS_PERIOD {
            self.begin_period(pipelines);
        }
        let without_keys: Vec<usize> = (0..readings.len())
            .filter(|index| readings[*index].keys == Some(0))
            .collect();
        self.normal.handle_readings(now(), readings);
        let mut findings = self.normal.findings();
        for index in without_keys {
            explain_missing_targets(pipelines, index, &mut findings);
        }
        findings.extend(self.twice.findings(pipelines, &self.ownership));
        self.list(pipelines, findings);
        self.observe_versions();
    }

    /// Handles a reload that has started or changed these components. [`Monitor::observe`] comes right before it.
    pub(super) fn handle_reload(
        &mut self,
        pipelines: &Pipelines,
        version: String,
        purpose: Purpose,
        changed: &BTreeSet<Arc<str>>,
    ) {
        let time = format!("{:.0}", jiff::Timestamp::now());
        let readings = self.read(pipelines, changed);
        let mut before = std::mem::take(&mut self.reloaded_s);
        for Reading { id, effect, .. } in &readings {
            let is_affected = *effect != super::normal::Effect::None;
            let time_s = is_affected.then(now_s).or(before.remove(id));
            self.reloaded_s
                .extend(time_s.map(|time_s| (id.clone(), time_s)));
        }
        self.has_reloaded = true;
        self.twice = Twice::default();
        self.normal
            .handle_reload(now(), Reload { version, time }, purpose, readings);
        self.observe(pipelines);
    }

    /// Takes the current state as normal.
    pub(super) fn forget(&mut self, pipelines: &Pipelines) {
        self.normal.forget();
        self.has_reloaded = false;
        self.observe(pipelines);
    }

    /// Returns this member's part of the state that `alloy doctor` waits for, without that of the configuration.
    pub(super) fn progress(&self, pipelines: &Pipelines) -> Progress {
        let mut progress = Progress {
            is_comparing: self.has_reloaded && !self.normal.has_observed(),
            has_lasting_difference: self.spread.has_stalled(now()),
            unshared: twice::unshared(pipelines, &self.ownership),
            senders: senders::of_shared_data(pipelines, &self.ownership),
            ..Progress::default()
        };
        for (index, live) in pipelines.components().enumerate() {
            if self.normal.drops_shared_samples(live.id()) {
                let sinks = pipelines.sinks(index).iter();
                let sinks = sinks.map(|sink| pipelines.component(*sink).id().to_string());
                progress
                    .dropping
                    .push((live.id().to_string(), sinks.collect()));
            }
            if pipelines.role(index) != Role::Sink {
                continue;
            }
            let balance = live.account().balance();
            let last_delivery_s = live.account().last_delivery_s();
            let has_delivered = last_delivery_s > self.reloaded_s.get(live.id()).copied();
            progress.sinks.push(Sink {
                component: live.id().to_string(),
                delivered: balance.delivered,
                waiting: balance.waiting,
                lost: balance.lost,
                last_delivery_s,
                is_awaited: pipelines.is_connected(index) && !has_delivered,
            });
        }
        progress
    }

    fn read(&self, pipelines: &Pipelines, changed: &BTreeSet<Arc<str>>) -> Vec<Reading> {
        let mut readings = pipelines.read(&self.ownership, changed);
        for reading in &mut readings {
            let earlier = self.earlier_streams.get(&reading.id).copied();
            reading.streams = reading.streams.max(earlier.unwrap_or(0));
        }
        readings
    }

    fn observe_versions(&mut self) {
        // The members that wait for a trial get their time when it has ended.
        let statuses = self.ownership.rollout_statuses();
        let is_trying = statuses.iter().any(|(_, status)| status.is_pending());
        let peers = self.ownership.peers().into_iter();
        let versions = peers.map(|peer| peer.configuration);
        let versions = versions.filter(|version| !version.is_empty() && !is_trying);
        self.spread.handle_versions(now(), versions);
    }

    fn begin_period(&mut self, pipelines: &Pipelines) {
        self.period_began = now();
        self.earlier_streams.clear();
        for live in pipelines.components() {
            let mut counts = live.account().counts();
            self.earlier_streams
                .insert(live.id().clone(), counts.streams());
            counts.forget_streams();
        }
    }

    /// Raises a condition for each finding, and ends all others.
    fn list(&mut self, pipelines: &Pipelines, findings: Vec<Finding>) {
        let mut before = std::mem::take(&mut self.listed);
        for finding in findings {
            let mut components = pipelines.components();
            let Some(live) = components.find(|live| *live.id() == finding.component) else {
                continue;
            };
            let key = (finding.component.clone(), finding.fault.message);
            let known = before.get_mut(&key).filter(|known| !known.is_empty());
            let condition = known.map(|known| known.remove(0)).unwrap_or_default();
            let detail = self.describe(live, &finding);
            live.account()
                .enter(|| condition.raise(&finding.fault, detail));
            self.listed.entry(key).or_default().push(condition);
        }
    }

    fn describe(&self, live: &Live, finding: &Finding) -> String {
        let mut text = finding.figures.clone();
        let target = finding.target;
        if let Some(name) = target.and_then(|key| self.ownership.key_name(live.id(), key)) {
            text = format!("{name}: {text}");
        }
        if finding.is_about_streams()
            && let Some((label, _)) = live.account().counts().largest_label()
        {
            text += &format!("; the label {label} has the most values");
        }
        if let Some(Reload { version, time }) = finding.cause() {
            text += &format!("; since the reload to version {version} at {time}");
        }
        text
    }
}

/// Names the rule that drops all targets before a component, if there is one.
fn explain_missing_targets(pipelines: &Pipelines, index: usize, findings: &mut Vec<Finding>) {
    let Some(why) = pipelines.suppliers(index).find_map(dropping_rule) else {
        return;
    };
    let id = pipelines.component(index).id();
    let is_same = |finding: &&mut Finding| {
        finding.component == *id && finding.fault.message == NO_TARGETS.message
    };
    match findings.iter_mut().find(is_same) {
        Some(finding) => finding.figures += &format!("; {why}"),
        None => findings.push(Finding::new(id, NO_TARGETS, why)),
    }
}

/// Describes the rules of a component that gets targets and drops them all.
fn dropping_rule(live: &Arc<Live>) -> Option<String> {
    let Value::Object(exports) = live.context.exports.value() else {
        return None;
    };
    if !matches!(exports.get("output")?, Value::Array(kept) if kept.is_empty()) {
        return None;
    }
    let (targets, rules) = live.relabeled()?;
    let first = targets.first()?.target();
    let labels = first.0.iter();
    let labels = labels.map(|(name, value)| (name.clone(), value.clone()));
    let step = rules.explain(&labels.collect()).steps.pop()?;
    Some(format!(
        "{} drops all targets ({}), the first by rule {}: {}",
        live.id(),
        targets.len(),
        step.number,
        step.rule
    ))
}

/// Returns the time of the runtime's clock, which tests can advance.
pub(super) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}
