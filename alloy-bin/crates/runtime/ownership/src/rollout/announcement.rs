//! The metadata of a member: the hash of its configuration, and its part in a rollout.
//!
//! ```text
//! HASH                                                    no staged rollouts
//! HASH STAGE VERSION WORK REASON (ROUND/ACCEPTED/UNSET)   WORK has 17 hexadecimal digits
//! ```

use std::sync::Arc;

use alloy_cluster::{Member, Phase, View};

use crate::member::local::LocalMember;

/// The most bytes of a reason. Metadata has 512 bytes, of which the other fields take at most 167.
const REASON_BYTES_MAX: usize = 340;
/// The previous release takes a status with fewer digits for one of an older format.
const WORK_DIGITS: usize = 17;

/// The progress of a member with one version of the configuration.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Stage {
    /// The member has read the version, and still observes the accepted one.
    #[default]
    Observing,
    /// The member has read the version, and is ready to try it.
    Waiting,
    /// The version runs on trial.
    Trying,
    /// The version has passed its trial here. It still runs on trial, until it has passed on all members.
    Passed,
    /// The version has failed on some member, and does not run here.
    Refused,
    /// The version runs, and no trial takes it back.
    Accepted,
    /// The version is accepted without a trial: it is a revert, or an operator has ordered it.
    Forced,
}

impl Stage {
    const ALL: [Stage; 7] = [
        Stage::Observing,
        Stage::Waiting,
        Stage::Trying,
        Stage::Passed,
        Stage::Refused,
        Stage::Accepted,
        Stage::Forced,
    ];

    /// Returns the name in metadata, labels and pages.
    pub fn name(self) -> &'static str {
        match self {
            Stage::Observing => "observing",
            Stage::Waiting => "waiting",
            Stage::Trying => "trying",
            Stage::Passed => "passed",
            Stage::Refused => "refused",
            Stage::Accepted => "accepted",
            Stage::Forced => "forced",
        }
    }

    /// True if the version's fate is not decided yet.
    pub fn is_open(self) -> bool {
        !matches!(self, Stage::Refused | Stage::Accepted | Stage::Forced)
    }

    /// True if the version runs on the member, and may still be taken back.
    pub fn is_on_trial(self) -> bool {
        matches!(self, Stage::Trying | Stage::Passed)
    }
}

/// A member's part in the rollout of one version.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Status {
    /// The progress.
    pub stage: Stage,
    /// The version: a short hash of the configuration's files.
    pub version: String,
    /// Each component has a bit by the hash of its id. The bit is clear if the component passes no data on here. A member
    /// that has merely started with its version has no bits.
    pub work: u64,
    /// The reason for a refusal, or for the repetition of a trial. It begins with the name of the member that found it.
    pub reason: String,
    /// The version that the member runs outside of trials.
    pub accepted: Option<String>,
    /// This number rises whenever a trial of the version fails, and when an operator has it repeated.
    pub(super) round: u64,
    /// Each environment variable that the version reads has a bit, which is set if the member lacks the variable.
    pub(super) unset_variables: u64,
}

impl Status {
    /// True if the member has not accepted the version.
    pub fn is_pending(&self) -> bool {
        !matches!(self.stage, Stage::Accepted | Stage::Forced)
    }

    pub(super) fn has_accepted(&self, version: &str) -> bool {
        self.accepted.as_deref() == Some(version)
    }

    pub(super) fn is_refused_by(&self, name: &str) -> bool {
        let finder = self.reason.split_once(": ").map(|(finder, _)| finder);
        self.stage == Stage::Refused && finder == Some(name)
    }

    /// Reads a member's status. A stage of a newer version counts as none.
    pub(super) fn of(member: &Member) -> Option<Status> {
        let text = std::str::from_utf8(&member.metadata).ok()?;
        let mut fields = text.splitn(5, ' ').skip(1);
        let (name, version, work) = (fields.next()?, fields.next()?, fields.next()?);
        let (reason, details) = fields.next()?.strip_suffix(')')?.rsplit_once(" (")?;
        let mut details = details.split('/');
        Some(Status {
            stage: Stage::ALL.into_iter().find(|stage| stage.name() == name)?,
            version: version.to_owned(),
            work: u64::from_str_radix(work, 16).ok()?,
            reason: reason.to_owned(),
            round: details.next()?.parse().ok()?,
            accepted: Some(details.next()?.to_owned()).filter(|it| !it.is_empty()),
            unset_variables: u64::from_str_radix(details.next()?, 16).ok()?,
        })
    }

    /// Cuts a reason, so that it fits into the metadata.
    pub(super) fn cut(reason: &str) -> String {
        if reason.len() <= REASON_BYTES_MAX {
            return reason.to_owned();
        }
        let end = reason.floor_char_boundary(REASON_BYTES_MAX - 3);
        format!("{}...", &reason[..end])
    }
}

/// The metadata of this member.
#[derive(Default)]
pub(crate) struct Announcement {
    pub(crate) hash: String,
    pub(super) status: Option<Status>,
}

impl Announcement {
    pub(crate) fn encode(&self) -> String {
        let Some(status) = &self.status else {
            return self.hash.clone();
        };
        let Status {
            version,
            work,
            reason,
            round,
            unset_variables,
            ..
        } = status;
        let (hash, stage) = (&self.hash, status.stage.name());
        let accepted = status.accepted.as_deref().unwrap_or_default();
        format!(
            "{hash} {stage} {version} {work:0WORK_DIGITS$x} {reason} ({round}/{accepted}/{unset_variables:x})"
        )
    }
}

/// Returns the hash of a member's configuration. It is empty if the member has not reported one.
pub(crate) fn configuration_of(member: &Member) -> &[u8] {
    // A program that embeds the agent may announce a text with spaces.
    if Status::of(member).is_none() {
        return &member.metadata;
    }
    let mut fields = member.metadata.split(|byte| *byte == b' ');
    fields.next().unwrap_or_default()
}

/// Returns true if a member runs no components, because it has no accepted version and may not try its own.
pub(crate) fn is_held_back(member: &Member) -> bool {
    let has_no_version = |status: Status| status.accepted.is_none() && !status.stage.is_on_trial();
    member.phase == Phase::Joining && Status::of(member).is_some_and(has_no_version)
}

/// Returns the members that take part in a rollout. A member that leaves will finish no trial, and may belong to an
/// installation that has ended.
pub(crate) fn statuses(view: &View) -> Vec<(String, Status)> {
    let mut statuses = Vec::new();
    for member in view.members() {
        if let Some(status) = Status::of(member)
            && member.phase != Phase::Leaving
        {
            statuses.push((member.node.name.to_string(), status));
        }
    }
    statuses
}

/// Publishes the metadata of this member.
pub(crate) struct Announcer {
    member: Arc<LocalMember>,
    announcement: tokio::sync::Mutex<Announcement>,
}

impl Announcer {
    pub(crate) fn new(member: Arc<LocalMember>) -> Self {
        Announcer {
            member,
            announcement: tokio::sync::Mutex::default(),
        }
    }

    /// See [`Ownership::announce_configuration`](crate::Ownership::announce_configuration).
    pub(crate) async fn announce_configuration(&self, hash: &str) {
        let mut announcement = self.announcement.lock().await;
        hash.clone_into(&mut announcement.hash);
        self.announce(&announcement).await;
    }

    /// See [`Ownership::announce_rollout`](crate::Ownership::announce_rollout).
    pub(crate) async fn announce_rollout(&self, status: Status) {
        let mut announcement = self.announcement.lock().await;
        if announcement.status.as_ref() != Some(&status) {
            announcement.status = Some(status);
            self.announce(&announcement).await;
        }
    }

    async fn announce(&self, announcement: &Announcement) {
        let metadata = announcement.encode();
        if let Err(error) = self
            .member
            .membership()
            .set_metadata(metadata.as_bytes())
            .await
        {
            tracing::warn!(%error, "cannot tell the other members which configuration this one runs");
        }
    }
}
