//! Work that is done twice: targets and files that two components collect, or that several members scrape.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_component::{MetricsReceiver, long_work};
use alloy_config::{FromValue, Value};
use alloy_ownership::{KeyCount, Ownership};
use alloy_server::progress::Unshared;
use alloy_system::Fault;
use twox_hash::XxHash3_64;

use super::Pipelines;
use crate::normal::Finding;

/// The number of targets of each component that members compare. They take the lowest keys, so they take the same.
const COMPARED_TARGETS: usize = 4;
/// The most components with the same target or file that are compared with each other.
const RIVALS_MAX: usize = 8;
/// The pause after a search. A key takes about a microsecond, so constant changes cost a thousandth of a core.
const PAUSE_PER_KEY: Duration = Duration::from_millis(1);

const TWICE: Fault = Fault::notice(
    "Collected twice",
    "another component collects the same for the same destination",
    "Remove the targets from one of the two, unless their rules or stages select different data.",
);

/// The search for targets and files that two components of this member have.
#[derive(Default)]
pub(super) struct Twice {
    /// The keys at the last search. It reads all names, so one that found nothing is repeated only after a change.
    searched: BTreeMap<Arc<str>, KeyCount>,
    found: Vec<Finding>,
    next_search: Option<Instant>,
}

/// A target or a file of one component.
struct Claim {
    component: usize,
    key: u64,
}

impl Twice {
    pub(super) fn findings(
        &mut self,
        pipelines: &Pipelines,
        ownership: &Ownership,
    ) -> Vec<Finding> {
        let keys = ownership.key_counts();
        if keys.len() < 2 || (keys == self.searched && self.found.is_empty()) {
            return Vec::new();
        }
        if self.next_search.is_some_and(|next| super::now() < next) {
            return self.found.clone();
        }
        let count: usize = keys.values().map(|keys| keys.count).sum();
        self.next_search = Some(super::now() + PAUSE_PER_KEY.mul_f64(count as f64));
        let mut findings = Vec::new();
        for ((one, other), (count, example)) in long_work(|| overlaps(pipelines, ownership)) {
            let (id, other_id) = (
                pipelines.component(one).id(),
                pipelines.component(other).id(),
            );
            let text =
                format!("{other_id} also has {count} of its targets or files, such as {example}");
            let mut finding = Finding::new(id, TWICE, text);
            let are_targets = keys.get(id).is_some_and(|keys| keys.are_targets);
            // Then both write the same series. Lines may be meant for two streams.
            if are_targets && pipelines.receivers(one) == pipelines.receivers(other) {
                finding.warn();
            }
            findings.push(finding);
        }
        self.searched = keys;
        self.found.clone_from(&findings);
        findings
    }
}

/// Returns the pairs of components with a common sink and equal targets or files, with their number and an example.
fn overlaps(
    pipelines: &Pipelines,
    ownership: &Ownership,
) -> BTreeMap<(usize, usize), (usize, Arc<str>)> {
    let id = |claim: &Claim| pipelines.component(claim.component).id();
    let labels = |claim: &Claim| ownership.key_labels(id(claim), claim.key);
    let mut claims: HashMap<Arc<str>, Vec<Claim>> = HashMap::new();
    let mut overlaps = BTreeMap::new();
    for (component, live) in pipelines.components().enumerate() {
        let sinks = pipelines.sinks(component);
        for (key, name) in ownership.key_names(live.id(), usize::MAX) {
            let (claim, rivals) = (
                Claim { component, key },
                claims.entry(name.clone()).or_default(),
            );
            let is_same = |rival: &&Claim| {
                rival.component != component
                    && !sinks.is_disjoint(pipelines.sinks(rival.component))
                    && labels(rival) == labels(&claim)
            };
            if let Some(rival) = rivals.iter().find(is_same) {
                overlaps
                    .entry((component, rival.component))
                    .or_insert((0, name))
                    .0 += 1;
            } else if rivals.len() < RIVALS_MAX {
                rivals.push(claim);
            }
        }
    }
    overlaps
}

/// Returns some of the targets that this member scrapes without sharing them. A member that has one of them with the
/// same fingerprint writes the same series to the same endpoints.
pub(super) fn unshared(pipelines: &Pipelines, ownership: &Ownership) -> Vec<Unshared> {
    let (keys, mut all) = (ownership.key_counts(), Vec::new());
    for (index, live) in pipelines.components().enumerate() {
        let own = keys.get(live.id());
        if !own.is_some_and(|own| own.are_targets && !own.are_shared) {
            continue;
        }
        let Some(destination) = destination(pipelines, index) else {
            continue;
        };
        let sinks = pipelines.sinks(index).iter();
        let sinks = sinks.map(|sink| pipelines.component(*sink).id().to_string());
        let given = live.given();
        let mut blocks = given.block.blocks();
        let mut unshared = Unshared {
            has_sums: blocks.any(|block| block.full_name() == "aggregate"),
            component: live.id().to_string(),
            sinks: sinks.collect(),
            targets: Vec::new(),
        };
        for (key, name) in ownership.key_names(live.id(), COMPARED_TARGETS) {
            let labels = ownership.key_labels(live.id(), key);
            let text = format!("{name} {labels:?} {destination}");
            let fingerprint = XxHash3_64::oneshot(text.as_bytes());
            unshared.targets.push((fingerprint, name.to_string()));
        }
        all.push(unshared);
    }
    all
}

/// Describes where a component's samples end up, with the labels that they get on their way. Returns `None` if a
/// receiver does not tell, as a converter to OTLP does not.
fn destination(pipelines: &Pipelines, index: usize) -> Option<String> {
    let mut all = String::new();
    for receiver in pipelines.receivers(index) {
        let Value::Object(exports) = pipelines.component(*receiver).context.exports.value() else {
            return None;
        };
        let receiver = MetricsReceiver::from_value(exports.get("receiver")?).ok()?;
        all += &receiver.destination()?;
    }
    Some(all).filter(|all| !all.is_empty())
}
