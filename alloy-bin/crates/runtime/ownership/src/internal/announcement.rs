//! The metadata of a member: the hash of its configuration, and its part in a rollout.
//!
//! ```text
//! HASH                                 no rollout, or a member without the protocol
//! HASH STAGE VERSION WORK [REASON]     WORK is hexadecimal
//! ```

use alloy_cluster::{Member, Phase, View};

use crate::Ownership;

/// The most bytes of a reason. Metadata has 512 bytes, of which the other fields take at most 104.
const REASON_BYTES_MAX: usize = 400;

/// The progress of a member with one version of the configuration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// The member has read the version, and does not know yet what is normal.
    Observing,
    /// The member has read the version, and could try it.
    Waiting,
    /// The version runs on trial.
    Trying,
    /// The version has passed its trial here. It still runs on trial, until the work of all members is covered.
    Passed,
    /// The version has failed on some member, and does not run here.
    Refused,
    /// The version is the member's last good one.
    Accepted,
    /// The version is the member's last good one, because an operator has said so.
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
}

/// A member's part in the rollout of one version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The progress.
    pub stage: Stage,
    /// The version: a short hash of the configuration's files.
    pub version: String,
    /// One bit for each component that has data on the member. After [`Stage::Accepted`], those that trials have covered.
    pub work: u64,
    /// The reason for [`Stage::Refused`], which begins with the name of the member that found it.
    pub reason: String,
}

impl Status {
    pub(super) fn new(stage: Stage, version: &str) -> Self {
        Status {
            stage,
            version: version.to_owned(),
            work: 0,
            reason: String::new(),
        }
    }

    /// Reads a member's status. A stage of a newer version counts as none.
    pub(super) fn of(member: &Member) -> Option<Status> {
        let text = std::str::from_utf8(&member.metadata).ok()?;
        let mut fields = text.splitn(5, ' ').skip(1);
        let name = fields.next()?;
        Some(Status {
            stage: Stage::ALL.into_iter().find(|stage| stage.name() == name)?,
            version: fields.next()?.to_owned(),
            work: u64::from_str_radix(fields.next()?, 16).ok()?,
            reason: fields.next().unwrap_or_default().to_owned(),
        })
    }

    /// Makes this a refusal. The reason is cut, so that it is the same on all members.
    pub(super) fn refuse(&mut self, reason: &str) {
        self.stage = Stage::Refused;
        self.reason = reason.to_owned();
        if reason.len() > REASON_BYTES_MAX {
            let end = reason.floor_char_boundary(REASON_BYTES_MAX - 3);
            self.reason.replace_range(end.., "...");
        }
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
        format!(
            "{} {} {} {:x} {}",
            self.hash,
            status.stage.name(),
            status.version,
            status.work,
            status.reason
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

/// Returns the members that take part in a rollout. A member that leaves will finish no trial.
pub(super) fn statuses(view: &View) -> Vec<(String, Status)> {
    let mut statuses = Vec::new();
    for member in view.members() {
        if let Some(status) = Status::of(member)
            && !(member.phase == Phase::Leaving && status.stage.is_open())
        {
            statuses.push((member.node.name.to_string(), status));
        }
    }
    statuses
}

impl Ownership {
    /// Tells the other members this member's part in a rollout.
    #[doc(hidden)]
    pub async fn announce_rollout(&self, status: Option<Status>) {
        let mut announcement = self.announcement().lock().await;
        if announcement.status != status {
            announcement.status = status;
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
