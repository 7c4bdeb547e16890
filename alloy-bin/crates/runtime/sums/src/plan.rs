//! [`Plan`]: what the rules make of a new group of series. This reads all its labels, so it is made outside the lock.

use std::collections::{HashMap, HashSet};

use crate::arguments::Arguments;
use crate::kinds::{Addition, Kind, Stated, Types};
use crate::rule::Rule;
use crate::state::State;
use alloy_formats::telemetry::{
    CUSTOM_BUCKETS_SCHEMA, KnownSamples, Labels, LabelsRef, Place, STALE_NAN, SampleBatch,
};

/// The meaning of each place of a group.
#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) fingerprints: Vec<u64>,
    pub(crate) roles: Vec<Role>,
    /// The different sums of the group.
    pub(crate) sums: Vec<(Labels, Kind)>,
    /// The places that are added up, in their order, each with an index in `sums`.
    pub(crate) inputs: Vec<(u32, u32)>,
    /// The places in the order in which they get room in a budget, if there is one: small metrics come first.
    pub(crate) by_priority: Vec<u32>,
    /// The reasons why matching series are not added up, each with the first metric that has it.
    pub(crate) unsummed: Vec<(Unsummed, String)>,
}

/// The treatment of a raw series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    /// The agent writes the series itself, so it is always sent.
    Own,
    /// The series is sent, if the budget has room.
    Raw,
    /// The series is only sent as a part of sums.
    Summed,
    /// The series has at most a staleness marker.
    Ended,
}

/// The reason why a series that a rule matches is sent as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unsummed {
    Quantile,
    Untyped,
    CustomBuckets,
    OtherType,
    NoMemory,
}

/// The source of the types of series.
pub(crate) enum Knowledge<'a> {
    Page(Types<'a>),
    /// The series are those of the target's last run.
    State(&'a State),
}

/// The input for the plans of one batch.
pub(crate) struct Planner<'a> {
    pub(crate) arguments: &'a Arguments,
    /// The value of the label `summed_by`.
    pub(crate) part: &'a str,
    /// The fingerprints of series such as `up`.
    pub(crate) own: &'a [u64],
    pub(crate) knowledge: Knowledge<'a>,
}

/// A plan while it is made.
#[derive(Default)]
struct Draft {
    plan: Plan,
    sums: HashMap<(Labels, Kind), u32>,
    /// The series that have an input. A page may repeat one with other timestamps.
    added: HashSet<u64>,
    /// The number of each metric, and that of the metric at each place.
    metrics: HashMap<String, usize>,
    metric_at: Vec<usize>,
}

impl Planner<'_> {
    /// Returns `None` if the labels do not fit the group.
    pub(crate) fn plan(&self, group: &KnownSamples) -> Option<Plan> {
        let mut draft = Draft::default();
        let mut places = group.places().into_iter().zip(&group.points);
        let fits = group.for_each_part(&mut |part: &SampleBatch| {
            for (series, (place, (_, value))) in part.iter().zip(&mut places) {
                let has_ended = matches!(place, Place::Ended) || is_marker(*value);
                self.add(series.labels, (!has_ended).then_some(place), &mut draft);
            }
        });
        fits.then(|| draft.finish())
    }

    /// Adds the next series. `place` is `None` if it has ended.
    fn add(&self, labels: LabelsRef<'_>, place: Option<Place<'_>>, draft: &mut Draft) {
        let fingerprint = labels.fingerprint();
        let role = match place {
            _ if self.own.contains(&fingerprint) => Role::Own,
            None => Role::Ended,
            Some(place) => self.apply_rules((labels, fingerprint), place, draft),
        };
        draft.plan.fingerprints.push(fingerprint);
        draft.plan.roles.push(role);
        if self.arguments.series_limit.is_some() {
            draft.note_metric(name(labels));
        }
    }

    fn apply_rules(
        &self,
        (labels, fingerprint): (LabelsRef<'_>, u64),
        place: Place<'_>,
        draft: &mut Draft,
    ) -> Role {
        let (mut role, mut suffixes) = (Role::Raw, Vec::new());
        let mut is_first = None;
        for rule in &self.arguments.rules {
            // Otherwise a query for the name would count the series twice.
            if suffixes.contains(&&rule.suffix) || !rule.matches(labels) {
                continue;
            }
            suffixes.push(&rule.suffix);
            match self.kind(rule, (labels, fingerprint), place) {
                Ok(Some(kind))
                    if *is_first.get_or_insert_with(|| draft.added.insert(fingerprint)) =>
                {
                    draft.add_input(rule.sum_of(labels, self.part), kind);
                }
                Ok(_) => {}
                Err(reason) => {
                    draft.plan.note_unsummed(reason, labels);
                    continue;
                }
            }
            if !rule.keeps_raw {
                role = Role::Summed;
            }
        }
        role
    }

    /// Returns the kind of the sum to which a rule adds a series, or `None` if the series has no part in it.
    fn kind(
        &self,
        rule: &Rule,
        (labels, fingerprint): (LabelsRef<'_>, u64),
        place: Place<'_>,
    ) -> Result<Option<Kind>, Unsummed> {
        if labels.get("quantile").is_some() {
            return Err(Unsummed::Quantile);
        }
        let types = match &self.knowledge {
            Knowledge::Page(types) => types,
            Knowledge::State(state) => {
                let kind = state
                    .series
                    .get(&fingerprint)
                    .and_then(|series| series.kind);
                return Ok(kind.map(|kind| with_addition(kind, rule.addition)));
            }
        };
        let histogram = match place {
            Place::With(extras) => extras.histogram.as_ref(),
            _ => None,
        };
        if histogram.is_some_and(|histogram| histogram.schema == CUSTOM_BUCKETS_SCHEMA) {
            return Err(Unsummed::CustomBuckets);
        }
        let addition = match (types.of(name(labels)), rule.addition) {
            (Stated::Created, _) => return Ok(None),
            (_, Some(addition)) | (Stated::Addable(addition), None) => addition,
            (Stated::Untyped, None) => return Err(Unsummed::Untyped),
        };
        Ok(Some(Kind {
            addition,
            is_native_histogram: histogram.is_some(),
        }))
    }
}

impl Plan {
    pub(crate) fn note_unsummed(&mut self, reason: Unsummed, labels: LabelsRef<'_>) {
        if self.unsummed.iter().all(|(known, _)| *known != reason) {
            self.unsummed.push((reason, name(labels).to_owned()));
        }
    }
}

impl Draft {
    /// Adds the next series to a sum.
    fn add_input(&mut self, labels: Labels, kind: Kind) {
        let sums = &mut self.plan.sums;
        let index = self.sums.entry((labels, kind)).or_insert_with_key(|sum| {
            sums.push(sum.clone());
            sums.len() as u32 - 1
        });
        self.plan
            .inputs
            .push((self.plan.roles.len() as u32, *index));
    }

    fn note_metric(&mut self, name: &str) {
        let next = self.metrics.len();
        let number = match self.metrics.get(name) {
            Some(number) => *number,
            None => *self.metrics.entry(name.to_owned()).or_insert(next),
        };
        self.metric_at.push(number);
    }

    fn finish(mut self) -> Plan {
        let mut sizes = vec![0_u32; self.metrics.len()];
        self.metric_at.iter().for_each(|metric| sizes[*metric] += 1);
        self.plan.by_priority = (0..self.metric_at.len() as u32).collect();
        self.plan
            .by_priority
            .sort_by_key(|place| sizes[self.metric_at[*place as usize]]);
        self.plan
    }
}

fn with_addition(kind: Kind, addition: Option<Addition>) -> Kind {
    Kind {
        addition: addition.unwrap_or(kind.addition),
        ..kind
    }
}

pub(crate) fn name(labels: LabelsRef<'_>) -> &str {
    labels.get("__name__").unwrap_or_default()
}

pub(crate) fn is_marker(value: f64) -> bool {
    value.to_bits() == STALE_NAN.to_bits()
}
