//! [`Plan`]: what the rules make of a new group of series. This reads all its labels, so it is made outside the lock.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::arguments::Arguments;
use crate::kinds::{Addition, Kind, Stated, Types, may_not_add_up};
use crate::rule::Rule;
use crate::state::State;
use crate::sums::bytes_of_sum;
use crate::unit::Unit;
use crate::way_out;
use alloy_component::SeriesPath;
use alloy_formats::telemetry::{
    CUSTOM_BUCKETS_SCHEMA, KnownSamples, Labels, LabelsRef, Metadata, NativeHistogram, Place,
    STALE_NAN, SampleBatch,
};
use alloy_scraping::MetadataAudience;

/// The meaning of each place of a group.
#[derive(Default)]
pub(crate) struct Plan {
    pub(crate) fingerprints: Vec<u64>,
    pub(crate) roles: Vec<Role>,
    /// The unit of each place. It is empty without a budget.
    pub(crate) units: Vec<Unit>,
    /// The different sums of the group.
    pub(crate) sums: Vec<PlannedSum>,
    /// The places that are added up, in their order, each with an index in `sums`.
    pub(crate) inputs: Vec<(u32, u32)>,
    /// The findings for `alloy doctor`, each with the first metric that has it.
    pub(crate) remarks: Vec<(Remark, String)>,
}

/// A sum that a group adds to.
pub(crate) struct PlannedSum {
    pub(crate) labels: Labels,
    pub(crate) kind: Kind,
    /// `None`: the receivers want no metadata, or it is not known.
    pub(crate) family: Option<Arc<Metadata>>,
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
    NativeExtreme,
    OtherType,
    OtherTenant,
    NoMemory,
}

/// A finding about a series that a rule matches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Remark {
    Unsummed(Unsummed),
    /// The name of a gauge suggests that its sum means nothing.
    NotAdditive,
    /// The sum keeps the label of its tenant, although the rule does not.
    TenantKept,
    /// A later rule drops the label `summed_by`.
    PartDropped,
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
    pub(crate) audience: MetadataAudience,
    pub(crate) paths: &'a [SeriesPath],
    /// Gets true for each rule that has a series.
    pub(crate) used_rules: &'a [AtomicBool],
    /// The memory that all sums of the component may take, and the test for those that it has already.
    pub(crate) sum_bytes_max: usize,
    pub(crate) has_sum: &'a dyn Fn(&Labels) -> bool,
}

/// A plan while it is made.
#[derive(Default)]
struct Draft {
    plan: Plan,
    sums: HashMap<(Labels, Kind), u32>,
    sum_bytes: usize,
    /// The series that have an input. A page may repeat one with other timestamps.
    added: HashSet<u64>,
    /// The metadata for each name of a sum.
    families: HashMap<String, Option<Arc<Metadata>>>,
}

/// A series with a sample.
#[derive(Clone, Copy)]
struct Series<'a> {
    labels: LabelsRef<'a>,
    fingerprint: u64,
    histogram: Option<&'a NativeHistogram>,
}

impl Planner<'_> {
    /// Returns `None` if the labels do not fit the group.
    pub(crate) fn plan(&self, group: &KnownSamples) -> Option<Plan> {
        let mut draft = Draft::default();
        let mut places = group.places().into_iter().zip(&group.points);
        let fits = group.for_each_part(&mut |part: &SampleBatch| {
            for (sample, (place, (_, value))) in part.iter().zip(&mut places) {
                let has_ended = matches!(place, Place::Ended) || is_marker(*value);
                let series = Series {
                    labels: sample.labels,
                    fingerprint: sample.labels.fingerprint(),
                    histogram: match place {
                        Place::With(extras) => extras.histogram.as_ref(),
                        _ => None,
                    },
                };
                let role = match has_ended {
                    _ if self.own.contains(&series.fingerprint) => Role::Own,
                    true => Role::Ended,
                    false => self.apply_rules(series, &mut draft),
                };
                self.add(series, role, &mut draft.plan);
            }
        });
        fits.then_some(draft.plan)
    }

    /// Adds the next series.
    fn add(&self, series: Series<'_>, role: Role, plan: &mut Plan) {
        plan.fingerprints.push(series.fingerprint);
        plan.roles.push(role);
        if self.arguments.series_limit.is_some() {
            plan.units.push(Unit::of(series.labels));
        }
    }

    fn apply_rules(&self, series: Series<'_>, draft: &mut Draft) -> Role {
        let (mut role, mut suffixes) = (Role::Raw, Vec::new());
        let mut is_first = None;
        for (rule, is_used) in self.arguments.rules.iter().zip(self.used_rules) {
            // Otherwise a query for the name would count the series twice.
            if suffixes.contains(&&rule.suffix) || !rule.matches(series.labels) {
                continue;
            }
            suffixes.push(&rule.suffix);
            is_used.store(true, Ordering::Relaxed);
            let added = self.kind(rule, series).and_then(|kind| match kind {
                Some(kind)
                    if *is_first.get_or_insert_with(|| draft.added.insert(series.fingerprint)) =>
                {
                    self.add_input(rule, series, kind, draft)
                }
                _ => Ok(()),
            });
            match added {
                Ok(()) if rule.keeps_raw => {}
                Ok(()) => role = Role::Summed,
                Err(reason) => draft.plan.note(Remark::Unsummed(reason), series.labels),
            }
            if added == Err(Unsummed::NoMemory) {
                return Role::Raw;
            }
        }
        role
    }

    /// Adds the next series to the sum of a rule.
    fn add_input(
        &self,
        rule: &Rule,
        series: Series<'_>,
        kind: Kind,
        draft: &mut Draft,
    ) -> Result<(), Unsummed> {
        let (labels, remark) = way_out::sum_of(rule, series.labels, self.part, self.paths)?;
        if let Some(remark) = remark {
            draft.plan.note(remark, series.labels);
        }
        let key = (labels, kind);
        let index = match draft.sums.get(&key) {
            Some(index) => *index,
            None => {
                let index = self.add_sum(rule, series, key.clone(), draft)?;
                *draft.sums.entry(key).or_insert(index)
            }
        };
        let plan = &mut draft.plan;
        plan.inputs.push((plan.roles.len() as u32, index));
        Ok(())
    }

    /// Adds a sum that is new to the plan, and returns its index.
    fn add_sum(
        &self,
        rule: &Rule,
        series: Series<'_>,
        (labels, kind): (Labels, Kind),
        draft: &mut Draft,
    ) -> Result<u32, Unsummed> {
        let bytes = draft.sum_bytes + bytes_of_sum(&labels);
        if bytes > self.sum_bytes_max && !(self.has_sum)(&labels) {
            return Err(Unsummed::NoMemory);
        }
        draft.sum_bytes = bytes;
        let (of_sum, of_series) = (name(labels.as_ref()), name(series.labels));
        if !draft.families.contains_key(of_sum) {
            if kind.addition == Addition::Values && !rule.has_operation && may_not_add_up(of_series)
            {
                draft.plan.note(Remark::NotAdditive, series.labels);
            }
            if way_out::loses_part(&labels, self.paths) {
                draft.plan.note(Remark::PartDropped, labels.as_ref());
            }
            let family = match &self.knowledge {
                Knowledge::Page(types) if self.audience != MetadataAudience::Nobody => {
                    Some(Arc::new(Metadata {
                        is_internal: self.audience != MetadataAudience::All,
                        ..types.family_of_sum(of_series, &rule.suffix, kind)
                    }))
                }
                _ => None,
            };
            draft.families.insert(of_sum.to_owned(), family);
        }
        let family = draft.families[of_sum].clone();
        draft.plan.sums.push(PlannedSum {
            labels,
            kind,
            family,
        });
        Ok(draft.plan.sums.len() as u32 - 1)
    }

    /// Returns the kind of the sum to which a rule adds a series, or `None` if the series has no part in it.
    fn kind(&self, rule: &Rule, series: Series<'_>) -> Result<Option<Kind>, Unsummed> {
        if series.labels.get("quantile").is_some() {
            return Err(Unsummed::Quantile);
        }
        let (stated, is_native_histogram) = match &self.knowledge {
            Knowledge::Page(types) => (types.of(name(series.labels)), series.histogram.is_some()),
            Knowledge::State(state) => {
                let known = state.series.get(&series.fingerprint);
                let Some(kind) = known.and_then(|series| series.kind) else {
                    return Ok(None);
                };
                (Stated::Addable(kind.addition), kind.is_native_histogram)
            }
        };
        let addition = match (stated, rule.addition) {
            (Stated::Created, _) => return Ok(None),
            (_, Some(addition)) | (Stated::Addable(addition), None) => addition,
            (Stated::Untyped, None) => return Err(Unsummed::Untyped),
        };
        let is_custom = series
            .histogram
            .is_some_and(|one| one.schema == CUSTOM_BUCKETS_SCHEMA);
        match addition {
            Addition::Max | Addition::Min if is_native_histogram => Err(Unsummed::NativeExtreme),
            Addition::Increases | Addition::Values if is_custom => Err(Unsummed::CustomBuckets),
            _ => Ok(Some(Kind {
                addition,
                is_native_histogram: is_native_histogram && addition != Addition::Count,
            })),
        }
    }
}

impl Plan {
    pub(crate) fn note(&mut self, remark: Remark, labels: LabelsRef<'_>) {
        if self.remarks.iter().all(|(known, _)| *known != remark) {
            self.remarks.push((remark, name(labels).to_owned()));
        }
    }
}

pub(crate) fn name(labels: LabelsRef<'_>) -> &str {
    labels.get("__name__").unwrap_or_default()
}

pub(crate) fn is_marker(value: f64) -> bool {
    value.to_bits() == STALE_NAN.to_bits()
}
