//! [`Trial`]: finds out whether a member's oldest record fails because of that member's path, or would fail anywhere.
//!
//! The member gives its backlog to another one, and keeps its keys. If they moved with records that always fail, their next
//! owner would make more of these, and stop as well. An adopted log that fails stops no other log.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::context::Context;
use super::sent_log::SentLog;
use super::types::{LogName, RecordHead};

/// The longest wait for a member that adopts the backlog. The holder of its copy usually does so within a second.
const ADOPTION_PATIENCE: Duration = Duration::from_secs(10);

/// The record that another member has to deliver.
pub(super) struct Trial {
    began: Instant,
    log: LogName,
    record: RecordHead,
    /// The destination's answers to this member when the record had left it.
    answers: Option<u64>,
}

/// The state of a trial.
pub(super) enum Verdict {
    /// No member has delivered the record yet. That lasts as long as it fails on the other member, too.
    Pending,
    /// Another member has delivered the record.
    Delivered,
    /// The trial shows nothing: no member has adopted the record, or this one has delivered newer records since.
    Unknown,
}

impl Trial {
    /// Chooses the oldest record that is being sent, and that another member would report. Returns `None` if there is none.
    pub(super) fn begin(now: Instant, logs: &BTreeMap<LogName, SentLog>) -> Option<Trial> {
        let records = logs.iter().flat_map(|(name, log)| {
            let is_reported = |key| {
                log.backlog()
                    .is_some_and(|all| all.oldest_of(key).is_some())
            };
            let heads = log.gate.sent().map(|entry| entry.head);
            let moving = heads.filter(move |head| {
                head.is_shared && !head.is_read_again && is_reported(head.flow.key)
            });
            moving.map(|head| (*name, head))
        });
        let (log, record) = records.min_by_key(|(_, head)| head.stamp_ms)?;
        Some(Trial {
            began: now,
            log,
            record,
            answers: None,
        })
    }

    /// Returns true if the record is still in its log.
    pub(super) fn is_here(&self, logs: &BTreeMap<LogName, SentLog>) -> bool {
        let log = logs.get(&self.log);
        log.is_some_and(|log| !log.log.is_delivered(self.record.position))
    }

    /// Returns the state. `answers` is the number that grows when the destination takes records of this member.
    pub(super) fn verdict(
        &mut self,
        context: &Context,
        logs: &BTreeMap<LogName, SentLog>,
        answers: u64,
    ) -> Verdict {
        if self.is_here(logs) {
            return match context.now < self.began + ADOPTION_PATIENCE {
                true => Verdict::Pending,
                false => Verdict::Unknown,
            };
        }
        let has_delivered = *self.answers.get_or_insert(answers) != answers;
        // A member reports adopted records before it says that it has adopted them, and can pass them back to this one.
        let (key, after_ms) = (self.record.flow.key, self.record.stamp_ms + 1);
        let others = logs.iter().filter(|(name, _)| **name != self.log);
        let mut backlogs = others.filter_map(|(_, log)| log.backlog());
        if context.backlogs.has_older_elsewhere(key, after_ms)
            || backlogs.any(|backlog| backlog.precedes(key, after_ms))
        {
            return Verdict::Pending;
        }
        // Newer records make this one late, and no member reports late records.
        match has_delivered {
            true => Verdict::Unknown,
            false => Verdict::Delivered,
        }
    }
}
