//! The data for the list of problems: the reports of all members, and this member's standing in the cluster.
//!
//! A question is its number in eight bytes. The answer is that number and the report, which this crate does not read.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use alloy_cluster::Phase;
use alloy_cluster::network::Incoming;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::simulation::{Plan, Simulation};
use crate::lock::lock;
use crate::member::history::Change;
use crate::member::notes::Note;
use crate::service::Ownership;

/// The channel for questions and reports.
pub(crate) const PROBLEMS: &str = "#problems";
/// The longest wait for the reports of other members.
const PATIENCE: Duration = Duration::from_secs(3);
/// The most reports that are written at a time. Further questions get no answer.
const ANSWERS_MAX: usize = 64;
/// The time for which waiting is a normal part of a start.
const START_TIME: Duration = Duration::from_secs(5);
/// The time for which a member may be alone, as it is while the only other one restarts.
const ALONE_TIME: Duration = Duration::from_secs(15);
/// The longest time for which the distribution of keys is reused: less than the 5 s between two refreshes of a page. It
/// takes milliseconds to calculate.
const DISTRIBUTION_AGE: Duration = Duration::from_secs(4);

type Reporter = dyn Fn() -> Vec<u8> + Send + Sync;
/// The view and the number of shared keys.
type Basis = ((u64, u64), usize);

pub(crate) struct Diagnosis {
    answering: Arc<Semaphore>,
    reporter: OnceLock<Arc<Reporter>>,
    distribution: Mutex<Option<(Basis, Instant, Arc<Simulation>)>>,
}

impl Diagnosis {
    pub(crate) fn new() -> Self {
        Diagnosis {
            answering: Arc::new(Semaphore::new(ANSWERS_MAX)),
            reporter: OnceLock::new(),
            distribution: Mutex::default(),
        }
    }
}

/// A reason why this member does not work as a part of its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Standing {
    /// These components have `clustering` enabled, and the agent is in no cluster.
    NoCluster(Vec<String>),
    /// The member waits for others: the numbers of those that are there, and of those that are wanted.
    TooFew(usize, usize),
    /// The member finds no other one. The text says what was tried.
    CannotJoin(String),
    /// The other members have left in order.
    LeftAlone,
}

/// The targets that a member has scraped.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TargetCounts {
    /// The number of these targets.
    pub all: usize,
    /// The number of those whose last scrape has failed.
    pub down: usize,
    /// One of the latter, with its error.
    pub example: String,
}

impl Ownership {
    /// Sets the function that writes this member's report for other members. Only the first call counts.
    pub fn set_reporter(&self, report: impl Fn() -> Vec<u8> + Send + Sync + 'static) {
        self.diagnosis().reporter.get_or_init(|| Arc::new(report));
    }

    /// Asks the other members for their reports. `None` stands for an active member that does not answer. Members
    /// that leave are left out, because they stop their work on purpose.
    pub async fn reports(&self) -> Vec<(String, Option<Bytes>)> {
        let view = self.member().view();
        let me = self.member().name();
        let others = view
            .members()
            .iter()
            .filter(|member| member.node.name != *me && member.phase != Phase::Leaving);
        let others: Vec<_> = others.collect();
        let names: Vec<_> = others.iter().map(|member| &member.node.name).collect();
        let question = |id: u64| id.to_le_bytes().to_vec().into();
        let mut reports = self
            .member()
            .ask_members(&names, PROBLEMS, PATIENCE, question)
            .await;
        let now = self.member().view();
        let report = |asked: &&alloy_cluster::Member| {
            let report = reports.remove(&asked.node.name);
            let stays = now.member(&asked.node.name).is_some_and(|member| {
                member.node == asked.node
                    && member.phase == Phase::Active
                    && asked.phase == Phase::Active
            });
            (report.is_some() || stays).then(|| (asked.node.name.to_string(), report))
        };
        others.iter().filter_map(report).collect()
    }

    /// Handles a question or a report of another member.
    pub(crate) fn deliver_problems(&self, message: &Incoming) {
        let Some((id, report)) = message.payload.split_first_chunk::<8>() else {
            return;
        };
        if !report.is_empty() {
            let report = message.payload.slice_ref(report);
            self.member()
                .handle_answer(u64::from_le_bytes(*id), &message.from, report);
        } else if let (Some(reporter), Some(peers), Ok(permit)) = (
            self.diagnosis().reporter.get().cloned(),
            self.member().network(),
            self.diagnosis().answering.clone().try_acquire_owned(),
        ) {
            let id = *id;
            let to = message.from.clone();
            let cluster = peers.cluster.clone();
            // The task that delivers messages also hands keys over, so it must not wait for the report.
            alloy_system::spawn(async move {
                let _permit = permit;
                cluster.send(&to, PROBLEMS, [&id[..], &reporter()].concat().into());
            });
        }
    }

    /// True during the first seconds of a member, in which it is normal to wait for discovery and for other members.
    pub fn is_starting(&self) -> bool {
        self.member()
            .network()
            .is_some_and(|peers| peers.started.elapsed() < START_TIME)
    }

    /// Returns the reason why this member does not work as a part of its cluster, if there is one.
    pub fn standing(&self) -> Option<Standing> {
        let Some(peers) = self.member().network() else {
            let clustered: Vec<String> = self
                .clustered_components()
                .iter()
                .map(ToString::to_string)
                .collect();
            return (!clustered.is_empty()).then_some(Standing::NoCluster(clustered));
        };
        let members = self.member().view().members().len();
        let (present, wanted) = self
            .admission()
            .founders()
            .unwrap_or((members, peers.wanted));
        if present < wanted && self.member().is_joining() && !self.is_starting() {
            return Some(Standing::TooFew(present, wanted));
        }
        if members > 1 || !peers.cluster.expects_members() {
            return None;
        }
        let changes = self.changes();
        let departure = changes
            .iter()
            .rfind(|change| [Change::MEMBER_LEFT, Change::MEMBER_DOWN].contains(&change.what));
        if departure
            .and_then(Change::age)
            .unwrap_or(peers.started.elapsed())
            < ALONE_TIME
        {
            return None;
        }
        if departure.is_some_and(|change| change.what == Change::MEMBER_LEFT) {
            return Some(Standing::LeftAlone);
        }
        let errors = peers.cluster.join_errors().into_iter();
        let errors: Vec<String> = errors
            .map(|(place, error)| format!("{place}: {error}"))
            .collect();
        Some(Standing::CannotJoin(match errors.is_empty() {
            true => "no address answers".to_owned(),
            false => errors.join("; "),
        }))
    }

    /// Returns the components that wait for the saved states of members, each with these members.
    pub fn awaited_members(&self) -> Vec<(String, Vec<String>)> {
        let mut all = Vec::new();
        for core in self.shards().all() {
            let members: Vec<String> = core
                .lock()
                .handover
                .awaited()
                .map(ToString::to_string)
                .collect();
            if !members.is_empty() {
                all.push((core.component.to_string(), members));
            }
        }
        all
    }

    /// Returns the ids of the components whose keys the members share.
    pub fn clustered_components(&self) -> BTreeSet<Arc<str>> {
        let clustered = self.shards().clustered().into_iter();
        clustered.map(|core| core.component.clone()).collect()
    }

    /// Counts the targets that this member has scraped. Unlike [`Ownership::targets`], this copies nothing.
    pub fn target_counts(&self) -> TargetCounts {
        let mut counts = TargetCounts::default();
        let shards = self.shards().all();
        for core in shards.iter().filter(|core| core.labels.get().is_some()) {
            let mut first: Option<(u64, String)> = None;
            let notes = lock(&core.notes);
            counts.all += notes.len();
            for (key, note) in notes.iter() {
                let Note::Fact(fact) = note else { continue };
                let Some(error) = &fact.error else { continue };
                counts.down += 1;
                if first.as_ref().is_none_or(|(first, _)| key < first) {
                    first = Some((*key, error.clone()));
                }
            }
            drop(notes);
            if let Some((key, error)) = first.filter(|_| counts.example.is_empty()) {
                counts.example = format!(
                    "{}: {error}",
                    core.lock().names.get(&key).map_or("", |name| name)
                );
            }
        }
        counts
    }

    /// Returns the components that scrape targets and have none.
    pub fn components_without_targets(&self) -> Vec<String> {
        let shards = self.shards().all();
        let idle = shards
            .iter()
            .filter(|core| core.labels.get().is_some() && core.lock().names.is_empty());
        idle.map(|core| core.component.to_string()).collect()
    }

    /// Returns the components with keys that their owners have not claimed in time, each with the number of these.
    pub fn unclaimed(&self) -> Vec<(Arc<str>, usize)> {
        let counts = self
            .shard_stats()
            .into_iter()
            .map(|(component, stats)| (component, stats.unclaimed));
        counts.filter(|(_, count)| *count > 0).collect()
    }

    /// Returns the current distribution of the shared keys. It is calculated again when the members or the number of
    /// keys have changed, and otherwise every few seconds.
    pub fn distribution(&self) -> Option<Arc<Simulation>> {
        let shared = self.shards().clustered();
        let keys = shared.iter().map(|core| core.lock().names.len()).sum();
        let basis = (self.view(), keys);
        let mut known = lock(&self.diagnosis().distribution);
        if known
            .as_ref()
            .is_none_or(|(old, at, _)| *old != basis || at.elapsed() > DISTRIBUTION_AGE)
        {
            *known = self
                .simulate(&Plan::default())
                .ok()
                .map(|now| (basis, Instant::now(), Arc::new(now)));
        }
        known
            .as_ref()
            .map(|(.., distribution)| distribution.clone())
    }
}
