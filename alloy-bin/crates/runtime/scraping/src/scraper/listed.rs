//! [`Listed`]: a target of the component, whichever member scrapes it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use super::Way;
use super::job::Job;
use super::preparation::Prepared;
use crate::Spec;
use alloy_component::SharedTarget;

/// A target in two pointers. Everything else is computed when it is needed.
#[derive(Clone)]
pub(super) enum Listed {
    Discovered(SharedTarget, Arc<Job>),
    /// A target of a [`Plan`](super::Plan).
    Planned(Arc<Planned>),
}

pub(super) struct Planned {
    pub(super) spec: Arc<Spec>,
    pub(super) way: Arc<Way>,
    pub(super) zone: Option<Arc<str>>,
}

/// A target with the hashes by which it is compared with others.
pub(super) struct Entry {
    pub(super) listed: Listed,
    /// Targets with the same lane write the same series.
    pub(super) lane: u64,
    /// Targets with the same identity have the same URL, labels and settings.
    pub(super) identity: u64,
    pub(super) interval_ms: u32,
}

/// A target with all that the table and the cluster need to know about it.
pub(super) struct Described {
    pub(super) key: u64,
    pub(super) entry: Entry,
    pub(super) name: Arc<str>,
    pub(super) zone: Option<Arc<str>>,
    pub(super) affinity: Option<u64>,
}

/// Only clones are equal.
impl PartialEq for Listed {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Listed::Discovered(target, job), Listed::Discovered(other, other_job)) => {
                target.is(other) && Arc::ptr_eq(job, other_job)
            }
            (Listed::Planned(one), Listed::Planned(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }
}

impl Listed {
    /// Returns the URL and the labels.
    pub(super) fn spec(&self) -> Arc<Spec> {
        match self {
            Listed::Discovered(target, job) => Arc::new(job.prepare_again(target).spec),
            Listed::Planned(planned) => planned.spec.clone(),
        }
    }

    /// Returns all that a scrape needs.
    pub(super) fn resolve(&self) -> (Arc<Spec>, Arc<Way>) {
        match self {
            Listed::Discovered(target, job) => {
                let Prepared { spec, pace, .. } = job.prepare_again(target);
                (Arc::new(spec), job.way(pace))
            }
            Listed::Planned(planned) => (planned.spec.clone(), planned.way.clone()),
        }
    }

    pub(super) fn job_name(&self) -> Option<&str> {
        match self {
            Listed::Discovered(_, job) => Some(&job.preparation.name),
            Listed::Planned(_) => None,
        }
    }

    pub(super) fn describe(self) -> Described {
        match self.clone() {
            Listed::Discovered(target, job) => self.describe_as(job.prepare_again(&target)),
            Listed::Planned(planned) => self.described(
                &planned.spec,
                Arc::as_ptr(&planned.way),
                planned.way.settings.interval,
                planned.zone.clone(),
            ),
        }
    }

    /// Does the same as [`Listed::describe`] for a target that has just been prepared.
    pub(super) fn describe_as(self, prepared: Prepared) -> Described {
        let Prepared {
            spec,
            pace,
            zone,
            affinity,
            ..
        } = prepared;
        Described {
            affinity,
            ..self.described(&spec, pace, pace.interval, zone)
        }
    }

    fn described(
        self,
        spec: &Spec,
        settings: impl Hash,
        interval: Duration,
        zone: Option<Arc<str>>,
    ) -> Described {
        let mut identity = DefaultHasher::new();
        (spec.url.as_ref().ok(), spec.labels.packed()).hash(&mut identity);
        let digest = match &self {
            Listed::Discovered(_, job) => job.preparation.digest,
            Listed::Planned(_) => None,
        };
        match digest {
            Some(digest) => digest.hash(&mut identity),
            // Two jobs of an operator may scrape one page with different rules.
            None => (self.job_name(), settings).hash(&mut identity),
        }
        let entry = Entry {
            listed: self,
            lane: spec.labels.lane(),
            identity: identity.finish(),
            interval_ms: interval.as_millis().try_into().unwrap_or(u32::MAX),
        };
        Described {
            key: spec.key,
            entry,
            name: spec.name.clone(),
            zone,
            affinity: None,
        }
    }
}
