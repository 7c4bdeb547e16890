//! The receivers of one `forward_to`, and the ways to pass a batch to all of them.

use std::sync::Arc;
use std::time::Duration;

use crate::{ConsumeError, Consumer, Unfinished};

/// The back-off after a refusal: it doubles from the first value to the last. Refusals are rare and
/// last long (a full log).
const WAIT: std::ops::Range<Duration> = Duration::from_millis(50)..Duration::from_secs(2);

/// All receivers of one `forward_to`.
#[derive(Clone)]
pub struct Fanout<B> {
    receivers: Arc<[Arc<dyn Consumer<B>>]>,
}

impl<B: Sync + 'static> Fanout<B> {
    /// A fan-out to these receivers, in this order.
    pub fn new(receivers: Vec<Arc<dyn Consumer<B>>>) -> Self {
        Fanout { receivers: receivers.into() }
    }

    /// True if there are no receivers.
    pub fn is_empty(&self) -> bool {
        self.receivers.is_empty()
    }

    /// True if both have the same receivers in the same order.
    pub fn leads_to(&self, other: &Self) -> bool {
        let pairs = self.receivers.iter().zip(other.receivers.iter());
        self.receivers.len() == other.receivers.len()
            && pairs.into_iter().all(|(one, other)| Arc::ptr_eq(one, other))
    }

    /// Waits until everything that the receivers have taken so far is durable. Only then may a
    /// source save its position.
    pub async fn durable(&self) {
        for receiver in self.receivers.iter() {
            receiver.durable().await;
        }
    }

    /// Makes the receivers send the data that they hold; see [`Consumer::flush`].
    pub async fn flush(&self) {
        for receiver in self.receivers.iter() {
            receiver.flush().await;
        }
    }

    /// Describes the destinations of all receivers; see [`Consumer::destination`].
    pub fn destination(&self) -> Option<String> {
        self.receivers.iter().map(|receiver| Some(format!("({})", receiver.destination()?))).collect()
    }

    /// True if one of the receivers joins lines; see [`Consumer::joins`].
    pub fn joins(&self) -> bool {
        self.receivers.iter().any(|receiver| receiver.joins())
    }

    /// True if one of the receivers compares lines with earlier ones; see [`Consumer::remembers`].
    pub fn remembers(&self) -> bool {
        self.receivers.iter().any(|receiver| receiver.remembers())
    }

    /// Shows the receivers the lines that were taken before; see [`Consumer::remember`].
    pub fn remember(&self, earlier: &B) {
        self.receivers.iter().for_each(|receiver| receiver.remember(earlier));
    }

    /// Returns the end of the batch that at least one receiver prefers to get later; see
    /// [`Consumer::unfinished`].
    pub fn unfinished(&self, batch: &B) -> Option<Unfinished> {
        self.receivers.iter().map(|receiver| receiver.unfinished(batch)).fold(None, Unfinished::both)
    }

    /// Passes on a batch for a caller that can itself refuse the batch. Only the first receiver may
    /// refuse it. Once the first has taken it, a refusal would lead to a duplicate there, so this
    /// function retries the other receivers until they take it.
    pub async fn hand_on(&self, batch: &B) -> Result<(), ConsumeError> {
        let Some((first, others)) = self.receivers.split_first() else { return Ok(()) };
        first.consume(batch).await?;
        for receiver in others {
            insist(receiver, batch, &|_| ()).await;
        }
        Ok(())
    }

    /// Offers the batch to each receiver once. Returns the first error after all receivers were asked.
    pub async fn offer(&self, batch: &B) -> Result<(), ConsumeError> {
        let mut result = Ok(());
        for receiver in self.receivers.iter() {
            result = result.and(receiver.consume(batch).await);
        }
        result
    }

    /// Delivers the batch to each receiver, and retries as long as a receiver refuses it: this is
    /// the back-pressure for sources that can wait. `refused` is called for each refusal. Receivers
    /// that took the batch are not asked again.
    pub async fn deliver(&self, batch: &B, refused: impl Fn(&ConsumeError) + Send + Sync) {
        for receiver in self.receivers.iter() {
            insist(receiver, batch, &refused).await;
        }
    }
}

/// Offers the batch until the receiver takes it.
async fn insist<B: 'static>(
    receiver: &Arc<dyn Consumer<B>>,
    batch: &B,
    refused: &(impl Fn(&ConsumeError) + Sync),
) {
    let mut wait = WAIT.start;
    while let Err(error) = receiver.consume(batch).await {
        refused(&error);
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(WAIT.end);
    }
}
