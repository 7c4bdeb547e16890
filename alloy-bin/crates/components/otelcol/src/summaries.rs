//! Shared code of connectors that make metrics of spans and send them at an interval.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use alloy_collector::Output;
use alloy_component::{Attempt, Context, WriterName};
use alloy_config::Body;
use alloy_formats::telemetry::{OtlpBatch, metrics};
use alloy_system::memory::StateShare;
use alloy_system::{Reason, discard};

const NO_ROOM: Reason = Reason::lost(
    "no_room",
    "metrics of spans were dropped, because their consumers took nothing for too long",
    "Repair the components in `output`.",
);

/// The largest number of messages that wait for consumers without room.
const WAITING_MAX: usize = 10;

/// Returns the value of `collector.instance.id`: the agent and the component. Each agent sees a part of the data and has
/// totals of its own, so its series need an attribute that those of other agents do not have.
pub(crate) fn instance_id(context: &Context) -> String {
    format!("{}/{}", WriterName::of(&context.ownership), context.id)
}

/// Reads the argument that tells whether totals have `collector.instance.id`.
pub(crate) fn read_has_instance(body: &mut Body<'_>) -> bool {
    body.optional("include_collector_instance_id", true)
}

metrics! {
    /// Messages with metrics that the consumers have not taken yet.
    #[derive(Default)]
    pub(crate) struct Summaries {
        /// Held by the task that sends. Two of them would send the same message, and forget the next one. It has the
        /// memory of the messages that wait beside the newest one, which counts with the series.
        turn: tokio::sync::Mutex<StateShare>,
        waiting: Mutex<VecDeque<OtlpBatch>>,
        /// Data points that were dropped because the consumers had no room for too long.
        dropped: AtomicU64 = counter("alloy_otelcol_connector_dropped_points_total"),
    }
}

impl Summaries {
    /// Sends a new message, after those that are waiting.
    pub(crate) async fn send(&self, new: Option<OtlpBatch>, output: &Output, id: &str) {
        let mut memory = self.turn.lock().await;
        self.add(new, &mut memory);
        loop {
            let next = self
                .waiting
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .front()
                .cloned();
            let Some(next) = next else {
                return memory.set(0);
            };
            // This may run in the task of a sender of spans, whose attempt does not apply to these metrics.
            if let Err(error) = Attempt::Repeatable.scope(output.offer(&next)).await {
                tracing::warn!(problem = false, component_id = id, %error, "cannot send the metrics of spans; they are kept and sent later");
                return;
            }
            self.waiting
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .pop_front();
        }
    }

    /// Offers the waiting messages once more, because the component stops. A consumer that refuses one counts it as lost.
    pub(crate) async fn finish(&self, output: &Output) {
        let mut memory = self.turn.lock().await;
        let waiting =
            std::mem::take(&mut *self.waiting.lock().unwrap_or_else(PoisonError::into_inner));
        for message in waiting {
            if Attempt::Last.scope(output.offer(&message)).await.is_err() {
                self.dropped
                    .fetch_add(message.items.into(), Ordering::Relaxed);
            }
        }
        memory.set(0);
    }

    /// Adds a message, and drops the oldest ones if there are too many, or if there is no memory for them.
    fn add(&self, new: Option<OtlpBatch>, memory: &mut StateShare) {
        let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
        waiting.extend(new);
        let older = waiting.iter().rev().skip(1);
        let mut bytes: usize = older.map(|message| message.body.len()).sum();
        while (waiting.len() > WAITING_MAX || bytes > memory.bytes_max())
            && let Some(oldest) = waiting.pop_front()
        {
            bytes -= oldest.body.len();
            self.dropped
                .fetch_add(oldest.items.into(), Ordering::Relaxed);
            discard(&NO_ROOM, oldest.items.into(), "");
        }
        memory.set(bytes);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use async_trait::async_trait;
    use bytes::Bytes;

    use super::*;
    use alloy_component::{ConsumeError, Consumer};
    use alloy_formats::telemetry::Signal;

    /// Takes messages slowly, or refuses them.
    #[derive(Default)]
    struct Taker {
        taken: Mutex<Vec<u32>>,
        refuses: Mutex<bool>,
        /// The items that it has refused at their last attempt.
        lost: Mutex<Vec<u32>>,
    }

    #[async_trait]
    impl Consumer<OtlpBatch> for Taker {
        async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
            tokio::task::yield_now().await;
            if *self.refuses.lock().unwrap() {
                if Attempt::current() == Attempt::Last {
                    self.lost.lock().unwrap().push(batch.items);
                }
                return Err(ConsumeError::Full {
                    by: "taker".to_owned(),
                    reason: "full".to_owned(),
                });
            }
            self.taken.lock().unwrap().push(batch.items);
            Ok(())
        }
    }

    fn message(items: u32) -> Option<OtlpBatch> {
        Some(OtlpBatch::new(Signal::Metrics, Bytes::new(), items))
    }

    #[tokio::test]
    async fn messages_of_two_senders_arrive_once() {
        let (summaries, taker) = (Summaries::default(), Arc::new(Taker::default()));
        let output = Output::all(taker.clone());
        tokio::join!(
            summaries.send(message(1), &output, "a"),
            summaries.send(message(2), &output, "a")
        );
        assert_eq!(*taker.taken.lock().unwrap(), [1, 2]);
    }

    #[tokio::test]
    async fn messages_that_wait_at_the_stop_are_delivered_or_reported_as_lost() {
        for (has_room, taken, lost) in [(true, vec![1, 2], vec![]), (false, vec![], vec![1, 2])] {
            let (summaries, taker) = (Summaries::default(), Arc::new(Taker::default()));
            let output = Output::all(taker.clone());
            *taker.refuses.lock().unwrap() = true;
            for items in [1, 2] {
                summaries.send(message(items), &output, "a").await;
            }
            *taker.refuses.lock().unwrap() = !has_room;
            summaries.finish(&output).await;
            assert_eq!(*taker.taken.lock().unwrap(), taken);
            assert_eq!(*taker.lost.lock().unwrap(), lost);
        }
    }

    #[test]
    fn older_messages_wait_only_as_far_as_there_is_memory() {
        let summaries = Summaries::default();
        let mut memory = alloy_system::memory::StatePool::new(800).share();
        for items in 1..=5 {
            summaries.add(
                Some(OtlpBatch::new(Signal::Metrics, vec![0; 300].into(), items)),
                &mut memory,
            );
        }
        assert_eq!(summaries.dropped.load(Ordering::Relaxed), 1 + 2);
    }

    #[tokio::test]
    async fn the_oldest_message_is_dropped_and_counted_if_too_many_wait() {
        let (summaries, taker) = (Summaries::default(), Arc::new(Taker::default()));
        let output = Output::all(taker.clone());
        *taker.refuses.lock().unwrap() = true;
        for items in 1..=WAITING_MAX as u32 + 2 {
            summaries.send(message(items), &output, "a").await;
        }
        *taker.refuses.lock().unwrap() = false;
        summaries.send(None, &output, "a").await;
        assert_eq!(
            *taker.taken.lock().unwrap(),
            (3..=WAITING_MAX as u32 + 2).collect::<Vec<_>>()
        );
        assert_eq!(summaries.dropped.load(Ordering::Relaxed), 3);
    }
}
