//! [`WorkerReport`]: a fault of a worker's jobs, keys or store.

use std::fmt;

use crate::handover::KeyProblemKind;
use crate::membership::NodeName;
use crate::sharding::Key;

/// A fault of one worker of this node, or its end. The text of its `Display` says what has happened and what to do.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WorkerReport {
    /// The name of the worker.
    pub worker: String,
    /// The fault.
    pub kind: WorkerReportKind,
}

/// The kind of a [`WorkerReport`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum WorkerReportKind {
    /// A job had not returned at its deadline, and was aborted. Its key continues with the last state that it saved.
    #[non_exhaustive]
    JobAborted {
        /// The job's key.
        key: Key,
    },
    /// An aborted job blocks its thread, so it cannot be ended. Its key continues without waiting for it.
    #[non_exhaustive]
    JobBlocks {
        /// The job's key.
        key: Key,
    },
    /// A job has panicked. Reported at most once a minute for each key.
    #[non_exhaustive]
    JobPanicked {
        /// The job's key.
        key: Key,
        /// The message of the panic.
        message: String,
    },
    /// The number of keys with a [problem](crate::handovers::KeyProblem) has changed.
    #[non_exhaustive]
    Keys {
        /// The problem.
        kind: KeyProblemKind,
        /// The number of keys that have it now; 0 if it has ended.
        count: usize,
    },
    /// No key starts, because members from before a restart are missing. They may have newer states.
    #[non_exhaustive]
    WaitsForMembers {
        /// The missing members.
        names: Vec<NodeName>,
    },
    /// The store has begun to fail. The jobs continue, and their states still reach other members.
    #[non_exhaustive]
    StoreFails {
        /// The error of the store.
        reason: String,
    },
    /// The store has saved all states after it had failed.
    StoreRecovered,
    /// The store has not saved the list of members. This is tried again after 5 s.
    #[non_exhaustive]
    MembersNotSaved {
        /// The error of the store.
        reason: String,
    },
    /// The store was damaged. The keys whose states are lost start with older ones, with copies of other members, or
    /// without a state.
    #[non_exhaustive]
    StoreDamaged {
        /// The damage, as the store describes it.
        reason: String,
    },
    /// A job has returned an error, and starts again after a second. Reported at most once a minute for each key.
    #[non_exhaustive]
    JobFailed {
        /// The job's key.
        key: Key,
        /// The text of the error.
        message: String,
    },
}

impl fmt::Display for WorkerReport {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "worker {}: ", self.worker)?;
        match &self.kind {
            WorkerReportKind::JobAborted { key } => write!(
                formatter,
                "the job of key {key} has not stopped in time and is aborted: check its stop signal, and give its requests a timeout"
            ),
            WorkerReportKind::JobBlocks { key } => write!(
                formatter,
                "the job of key {key} blocks its thread and cannot be aborted: move blocking calls to spawn_blocking"
            ),
            WorkerReportKind::JobPanicked { key, message } => {
                write!(formatter, "the job of key {key} has panicked: {message}")
            }
            WorkerReportKind::JobFailed { key, message } => {
                write!(formatter, "the job of key {key} has failed: {message}")
            }
            WorkerReportKind::Keys {
                kind: KeyProblemKind::NoOwner,
                count,
            } => {
                write!(
                    formatter,
                    "{count} keys run on no member, because most members have dropped them or cannot work"
                )
            }
            WorkerReportKind::Keys {
                kind: KeyProblemKind::UnknownToOwner,
                count,
            } => {
                write!(
                    formatter,
                    "{count} keys run here because their owners do not know them"
                )
            }
            WorkerReportKind::Keys {
                kind: KeyProblemKind::OwnerCannotWork,
                count,
            } => {
                write!(
                    formatter,
                    "{count} keys run here because their owners cannot work"
                )
            }
            WorkerReportKind::WaitsForMembers { names } => {
                let names: Vec<String> = names.iter().map(ToString::to_string).collect();
                write!(
                    formatter,
                    "the keys wait at most a minute for the saved states of {}",
                    names.join(", ")
                )
            }
            WorkerReportKind::StoreFails { reason } => {
                write!(formatter, "cannot save the states, trying again: {reason}")
            }
            WorkerReportKind::StoreDamaged { reason } => {
                write!(
                    formatter,
                    "some keys may repeat work, because the store is damaged: {reason}"
                )
            }
            WorkerReportKind::StoreRecovered => write!(formatter, "the states are saved again"),
            WorkerReportKind::MembersNotSaved { reason } => {
                write!(
                    formatter,
                    "cannot save the list of members, trying again: {reason}"
                )
            }
        }
    }
}
