//! Follows the data that other members have taken until it would survive their death, and repeats the rest.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use tokio::task::JoinSet;

use super::{AGE, LocalWriter, OneWriter, Passing, State};
use crate::ConsumeError;
use alloy_ownership::Undelivered;
use alloy_system::inherit;

/// The interval at which a member is asked about its data. If it dies, what it has delivered in that time is sent twice.
const ASK_INTERVAL: Duration = Duration::from_millis(200);
/// The longest wait for an answer. The next questions are on their way by then.
const ASK_PATIENCE: Duration = Duration::from_secs(1);
/// The longest time that a stopping component waits until the others know of its stop.
const GOODBYE_PATIENCE: Duration = Duration::from_millis(500);

impl<L: LocalWriter> OneWriter<L> {
    /// Keeps data that a member has taken, unless that member is stopping and passes its WAL on by itself.
    pub(super) fn retain(&self, member: &str, data: Bytes) {
        self.with_state(
            |State {
                 writers, retained, ..
             },
             _,
             now| {
                if let Some(incarnation) = writers.running_incarnation(member) {
                    if retained.is_empty() {
                        self.retention_changed.notify_one();
                    }
                    retained.keep(member, incarnation, data, now);
                }
            },
        );
    }

    /// Asks the members about the data that is kept, and repeats the orphans.
    pub(super) async fn follow_retained(self: &Arc<Self>) {
        let mut asking = JoinSet::new();
        loop {
            if self.with_state(|state, _, _| state.retained.is_empty()) {
                self.retention_changed.notified().await;
            } else {
                let changed = self.retention_changed.notified();
                let _is_due = tokio::time::timeout(ASK_INTERVAL, changed).await;
            }
            // The orphans stay after a refusal, and the senders get it until the next owners have room.
            let _is_tried_again = self.repeat_orphans().await;
            for member in self.with_state(|state, _, now| state.retained.poll_members(now)) {
                asking.spawn(inherit(self.clone().ask_age(member)));
            }
            while asking.try_join_next().is_some() {}
        }
    }

    /// Passes the data of dead members to the next owners, in its order.
    pub(super) async fn repeat_orphans(&self) -> Result<(), ConsumeError> {
        let _turn = self.repeating.lock().await;
        while let Some(orphan) = self.first_orphan() {
            let data = self.local.decode(orphan).map_err(|reason| {
                let by = self.id.to_string();
                ConsumeError::Full { by, reason }
            })?;
            let mut passing = Passing::new(data);
            while !passing.rest.is_empty() {
                self.advance(&mut passing, &self.plan()).await?;
            }
            self.with_state(|state, _, _| state.retained.handle_repeated());
        }
        Ok(())
    }

    pub(super) fn first_orphan(&self) -> Option<Bytes> {
        self.with_state(|state, _, _| state.retained.first_orphan())
    }

    /// Tells the others that this member stops in order, so that they repeat nothing when it is gone.
    pub(super) async fn say_goodbye(self: &Arc<Self>) {
        let members = self.with(|writers, _| writers.with_component());
        let tell = |(member, incarnation)| inherit(self.clone().tell(member, incarnation));
        let telling: JoinSet<()> = members.into_iter().map(tell).collect();
        let _is_dead = tokio::time::timeout(GOODBYE_PATIENCE, telling.join_all()).await;
    }

    /// Returns the reply to a question about the data that only this member has.
    pub(super) fn encode_age(&self) -> Bytes {
        let age_ms = self.local.uncopied_age().as_millis();
        let age_ms = u32::try_from(age_ms).unwrap_or(u32::MAX);
        Bytes::copy_from_slice(&age_ms.to_le_bytes())
    }

    async fn ask_age(self: Arc<Self>, member: String) {
        // The member measures the age later than this, so the result errs on the safe side.
        let asked = Instant::now();
        let reply = tokio::time::timeout(ASK_PATIENCE, self.relay.ask(&member, &[AGE])).await;
        let age_ms = match reply {
            Ok(Ok(mut reply)) => reply.try_get_u32_le().ok(),
            // The member lives, but a reload has removed the component.
            Ok(Err(Undelivered::Unknown)) => Some(0),
            Ok(Err(_)) | Err(_) => None,
        };
        let age = age_ms.map(|age_ms| Duration::from_millis(age_ms.into()));
        if let Some(before) = age.and_then(|age| asked.checked_sub(age)) {
            self.with_state(|state, _, _| state.retained.release(&member, before));
        }
    }
}
