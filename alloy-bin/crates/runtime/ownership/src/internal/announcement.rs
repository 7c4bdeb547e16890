//! The metadata of a member: the hash of its configuration, and its part in a rollout.
//!
//! ```text
//! HASH                                           no staged rollouts
//! HASH STAGE VERSION +WORK [REASON] (DECISION)   WORK is hexadecimal; DECISION is GENERATION/FOUNDED/VERSION/FORCED
//! HASH STAGE VERSION WORK [REASON]               an older member, which decides for itself
//! ```
//!
//! An older member ignores the plus sign, and takes the decision for a part of the reason, which it may repeat.

use std::cmp::Reverse;

use alloy_cluster::{Member, Phase, View};

use crate::Ownership;

/// The most bytes of a reason. Metadata has 512 bytes, of which the other fields take at most 167.
const REASON_BYTES_MAX: usize = 340;

/// The progress of a member with one version of the configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The member has read the version, and still observes the accepted one.
    Observing,
    /// The member has read the version, and is ready to try it.
    Waiting,
    /// The version runs on trial.
    Trying,
    /// The version has passed its trial here. It still runs on trial, until it has passed on all members.
    Passed,
    /// The version has failed on some member, and does not run here.
    Refused,
    /// The version is that of the cluster.
    Accepted,
    /// The version is that of the cluster without a trial: it is a revert, or an operator has ordered it.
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

/// The version that a cluster runs outside of trials. The order of the fields tells which of two decisions holds.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Decision {
    /// This number rises with each decision, also with one to keep the version.
    pub(super) generation: u64,
    /// The start of the first member, in seconds since the Unix epoch. A member that has started alone follows an older one.
    pub(super) founded_s: Reverse<u64>,
    /// The version.
    pub version: String,
    /// True if the version was accepted without a trial.
    pub is_forced: bool,
}

impl Decision {
    fn decode(text: &str) -> Option<Decision> {
        let mut fields = text.split('/');
        Some(Decision {
            generation: fields.next()?.parse().ok()?,
            founded_s: Reverse(fields.next()?.parse().ok()?),
            version: fields.next()?.to_owned(),
            is_forced: fields.next()? == "1",
        })
    }

    fn encode(&self) -> String {
        let (founded_s, is_forced) = (self.founded_s.0, u8::from(self.is_forced));
        format!(
            "{}/{founded_s}/{}/{is_forced}",
            self.generation, self.version
        )
    }
}

/// A member's part in the rollout of one version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The progress.
    pub stage: Stage,
    /// The version: a short hash of the configuration's files.
    pub version: String,
    /// Each component has a bit by the hash of its id. The bit is clear if the component passes no data on here.
    pub work: u64,
    /// The reason for a refusal, or for the repetition of a trial. It begins with the name of the member that found it.
    pub reason: String,
    /// The last decision that the member knows. An older member has none.
    pub decision: Option<Decision>,
}

impl Status {
    /// Reads a member's status. A stage of a newer version counts as none.
    pub(super) fn of(member: &Member) -> Option<Status> {
        let text = std::str::from_utf8(&member.metadata).ok()?;
        let mut fields = text.splitn(5, ' ').skip(1);
        let (name, version, work) = (fields.next()?, fields.next()?, fields.next()?);
        let (mut reason, mut decision) = (fields.next().unwrap_or_default(), None);
        if work.starts_with('+') {
            let (before, encoded) = reason.strip_suffix(')')?.rsplit_once(" (")?;
            (reason, decision) = (before, Some(Decision::decode(encoded)?));
        }
        Some(Status {
            stage: Stage::ALL.into_iter().find(|stage| stage.name() == name)?,
            version: version.to_owned(),
            work: u64::from_str_radix(work, 16).ok()?,
            reason: reason.to_owned(),
            decision,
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
            ..
        } = status;
        let (hash, stage) = (&self.hash, status.stage.name());
        match status.decision.as_ref().map(Decision::encode) {
            Some(decision) => format!("{hash} {stage} {version} +{work:x} {reason} ({decision})"),
            None => format!("{hash} {stage} {version} {work:x} {reason}"),
        }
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

/// Returns the members that take part in a rollout. A member that leaves will finish no trial, and may belong to an
/// installation that has ended.
pub(super) fn statuses(view: &View) -> Vec<(String, Status)> {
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

impl Ownership {
    /// Tells the other members this member's part in a rollout.
    #[doc(hidden)]
    pub async fn announce_rollout(&self, status: Status) {
        let mut announcement = self.announcement().lock().await;
        if announcement.status.as_ref() != Some(&status) {
            announcement.status = Some(status);
            self.announce(&announcement).await;
        }
    }

    /// Returns the members that take part in a rollout, by name.
    #[doc(hidden)]
    pub fn rollout_statuses(&self) -> Vec<(String, Status)> {
        statuses(&self.membership().view())
    }

    pub(crate) async fn announce(&self, announcement: &Announcement) {
        let metadata = announcement.encode();
        if let Err(error) = self.membership().set_metadata(metadata.as_bytes()).await {
            tracing::warn!(%error, "the others are not told which configuration runs here");
        }
    }
}
