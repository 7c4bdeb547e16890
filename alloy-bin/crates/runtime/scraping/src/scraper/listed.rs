//! [`Listed`]: a target of the component, whichever member scrapes it.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use super::Way;
use super::job::Job;
use super::preparation::Prepared;
use crate::Spec;
use alloy_component::SharedTarget;

/// A target in two pointers. Everything else is computed when it is needed.
#[derive(Clone)]
pub(super) struct Listed {
    pub(super) target: SharedTarget,
    pub(super) job: Arc<Job>,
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
        self.target.is(&other.target) && Arc::ptr_eq(&self.job, &other.job)
    }
}

impl Listed {
    /// Returns the URL and the labels.
    pub(super) fn spec(&self) -> Arc<Spec> {
        Arc::new(self.job.prepare_again(&self.target).spec)
    }

    /// Returns all that a scrape needs.
    pub(super) fn resolve(&self) -> (Arc<Spec>, Arc<Way>) {
        let Prepared { spec, pace, .. } = self.job.prepare_again(&self.target);
        (Arc::new(spec), self.job.way(pace))
    }

    pub(super) fn job_name(&self) -> &str {
        &self.job.preparation.name
    }

    pub(super) fn describe(self) -> Described {
        let prepared = self.job.prepare_again(&self.target);
        self.describe_as(prepared)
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
        let mut identity = DefaultHasher::new();
        (spec.url.as_ref().ok(), spec.labels.packed()).hash(&mut identity);
        match self.job.preparation.digest {
            Some(digest) => digest.hash(&mut identity),
            // Two jobs of an operator may scrape one page with different rules.
            None => (self.job_name(), pace).hash(&mut identity),
        }
        let entry = Entry {
            listed: self,
            lane: spec.labels.lane(),
            identity: identity.finish(),
            interval_ms: pace.interval.as_millis().try_into().unwrap_or(u32::MAX),
        };
        Described {
            key: spec.key,
            entry,
            name: spec.name.clone(),
            zone,
            affinity,
        }
    }
}
