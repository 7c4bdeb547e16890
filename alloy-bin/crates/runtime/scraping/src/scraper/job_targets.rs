//! [`JobTargets`]: turns each new list of a job's targets into changes for the scraper.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use super::Options;
use super::job::{Job, JobSettings};
use super::listed::Listed;
use super::preparation::{Preparation, SETTINGS_OF_VMAGENT};
use super::table::TargetChanges;
use crate::merged_targets::MergedTargets;
use crate::{Spec, SpecError};
use alloy_component::{Derived, Fanout, SharedTarget};
use alloy_config::Object;
use alloy_formats::telemetry::SampleBatch;
use alloy_system::{Condition, Fault};

/// Prometheus ignores these labels, too, so they may be meant for another reader of the same list.
const IGNORED_SETTING: Fault = Fault::notice(
    "Label without effect",
    "targets have a label that is a setting only in vmagent",
    "Give these targets a component with `series_limit`, `sample_limit`, `label_limit` or `body_size_limit`. For a tenant, use `vm_account_id` or `tenant_label`.",
);

const UNKNOWN_GROUP_LABEL: Fault = Fault::notice(
    "Label without effect",
    "each target of a job lacks a label that `group_by` names",
    "Correct the name, or give the targets this label with a rule.",
);

/// The discovered targets of one job.
#[derive(Default)]
pub struct JobTargets {
    job: Option<Arc<Job>>,
    outcomes: Derived<Decision>,
    interval_max: Duration,
    problem: Option<(usize, Box<SpecError>)>,
    merged: MergedTargets,
    ignored_settings: Condition,
    unknown_group_label: Condition,
}

/// The result of preparing a target.
enum Decision {
    Dropped,
    Invalid(Box<SpecError>),
    Accepted {
        key: u64,
        interval_ms: u32,
        /// A hash of the URL and the labels. Two bytes take no further memory.
        variant: u16,
        has_ignored_setting: bool,
        /// True if the target has all labels of `group_by`.
        has_group_labels: bool,
    },
}

impl Decision {
    fn key(&self) -> Option<u64> {
        match self {
            Decision::Accepted { key, .. } => Some(*key),
            Decision::Dropped | Decision::Invalid(_) => None,
        }
    }
}

impl JobTargets {
    /// Takes the present arguments and targets of the job. Only new targets are prepared, unless the preparation has
    /// changed. Of several targets with the same key, the last one counts.
    pub fn update<'a>(
        &mut self,
        preparation: Preparation,
        options: &Arc<Options>,
        receivers: &Fanout<SampleBatch>,
        targets: impl Iterator<Item = &'a Arc<Object>>,
        changes: &mut TargetChanges,
    ) {
        let mut settings = JobSettings {
            options: options.clone(),
            receivers: receivers.clone(),
            excess: None,
        };
        let job = match self.job.clone() {
            Some(job) if job.preparation == preparation => job,
            before => {
                std::mem::take(self).remove(changes);
                changes.setting = Some(preparation.setting());
                let job = Job::new(preparation, settings.clone(), before.as_deref());
                self.job.insert(Arc::new(job)).clone()
            }
        };
        self.set_targets(&job, targets, changes);
        self.summarize();
        let (name, excluded) = (&job.preparation.name, job.preparation.excluded_labels());
        self.merged.check(name, excluded, self.variants());
        self.report_ignored_settings(name);
        self.report_unknown_group_label(&job.preparation);
        if options.target_limit > 0 {
            let count = self.keys().collect::<HashSet<u64>>().len();
            settings.excess = (count > options.target_limit).then_some(count);
        }
        if job.configure(settings) {
            changes.reconfigured.extend(self.keys());
        }
    }

    /// Removes all targets of the job.
    pub fn remove(self, changes: &mut TargetChanges) {
        if let Some(job) = &self.job {
            let removals = self.keys().map(|key| (key, job.clone()));
            changes.removed.extend(removals);
        }
    }

    /// Returns the number of targets before the rules.
    pub fn discovered(&self) -> usize {
        self.outcomes.entries().len()
    }

    /// Returns true if there is no target, or the rules drop all.
    pub fn is_empty(&self) -> bool {
        let mut entries = self.outcomes.entries().iter();
        entries.all(|(_, outcome)| matches!(outcome, Decision::Dropped))
    }

    /// Returns the longest interval of a target.
    pub fn interval_max(&self) -> Duration {
        self.interval_max
    }

    /// Returns the number of targets that cannot be scraped, with the reason for the first one.
    pub fn problem(&self) -> Option<(usize, &SpecError)> {
        let (count, first) = self.problem.as_ref()?;
        Some((*count, first))
    }

    fn keys(&self) -> impl Iterator<Item = u64> {
        let entries = self.outcomes.entries().iter();
        entries.filter_map(|(_, outcome)| outcome.key())
    }

    fn report_ignored_settings(&self, job: &str) {
        let has_one = |(_, outcome): &&(_, Decision)| {
            matches!(
                outcome,
                Decision::Accepted {
                    has_ignored_setting: true,
                    ..
                }
            )
        };
        let count = self.outcomes.entries().iter().filter(has_one).count();
        let detail = || {
            format!(
                "{count} targets of {job} have one of {}",
                SETTINGS_OF_VMAGENT.join(", ")
            )
        };
        self.ignored_settings
            .set(&IGNORED_SETTING, (count > 0).then(detail));
    }

    fn report_unknown_group_label(&self, preparation: &Preparation) {
        let has_labels = |(_, outcome): &(_, Decision)| {
            matches!(
                outcome,
                Decision::Accepted {
                    has_group_labels: true,
                    ..
                }
            )
        };
        let is_unknown =
            self.keys().next().is_some() && !self.outcomes.entries().iter().any(has_labels);
        let detail = || {
            format!(
                "{}: {}",
                preparation.name,
                preparation.grouping.names().join(", ")
            )
        };
        self.unknown_group_label
            .set(&UNKNOWN_GROUP_LABEL, is_unknown.then(detail));
    }

    fn variants(&self) -> impl Iterator<Item = (u64, u64)> {
        let entries = self.outcomes.entries().iter();
        entries.filter_map(|(_, outcome)| match *outcome {
            Decision::Accepted { key, variant, .. } => Some((key, variant.into())),
            Decision::Dropped | Decision::Invalid(_) => None,
        })
    }

    fn set_targets<'a>(
        &mut self,
        job: &Arc<Job>,
        targets: impl Iterator<Item = &'a Arc<Object>>,
        changes: &mut TargetChanges,
    ) {
        let listed = |target: &SharedTarget| Listed {
            target: target.clone(),
            job: job.clone(),
        };
        let mut new = HashMap::new();
        let gone = self
            .outcomes
            .update(targets, |target| match job.preparation.prepare(target) {
                Ok(None) => Decision::Dropped,
                Err(error) => Decision::Invalid(Box::new(error)),
                Ok(Some(prepared)) => {
                    let (key, variant) = (prepared.spec.key, variant(&prepared.spec));
                    let has_ignored_setting = prepared.has_ignored_setting;
                    let mut names = job.preparation.grouping.names().iter();
                    let has_group_labels = names.all(|name| prepared.spec.labels.has(name));
                    let interval_ms = prepared
                        .pace
                        .interval
                        .as_millis()
                        .try_into()
                        .unwrap_or(u32::MAX);
                    new.insert(key, listed(target).describe_as(prepared));
                    Decision::Accepted {
                        key,
                        interval_ms,
                        variant,
                        has_ignored_setting,
                        has_group_labels,
                    }
                }
            });
        let mut open: BTreeSet<u64> = new.keys().copied().collect();
        open.extend(gone.iter().filter_map(Decision::key));
        for (target, outcome) in self.outcomes.entries().iter().rev() {
            let Some(key) = outcome.key().filter(|key| open.remove(key)) else {
                continue;
            };
            let described = new
                .remove(&key)
                .filter(|new| new.entry.listed == listed(target));
            changes
                .added
                .push(described.unwrap_or_else(|| listed(target).describe()));
        }
        changes
            .removed
            .extend(open.into_iter().map(|key| (key, job.clone())));
    }

    fn summarize(&mut self) {
        let mut longest_ms = 0;
        self.problem = None;
        for (_, outcome) in self.outcomes.entries() {
            match outcome {
                Decision::Dropped => {}
                Decision::Invalid(error) => {
                    self.problem.get_or_insert_with(|| (0, error.clone())).0 += 1
                }
                Decision::Accepted { interval_ms, .. } => longest_ms = longest_ms.max(*interval_ms),
            }
        }
        self.interval_max = Duration::from_millis(longest_ms.into());
    }
}

fn variant(spec: &Spec) -> u16 {
    let mut hasher = DefaultHasher::new();
    (&spec.name, spec.labels.packed()).hash(&mut hasher);
    hasher.finish() as u16
}
