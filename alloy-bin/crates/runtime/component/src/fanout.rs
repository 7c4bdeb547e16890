//! The receivers of one `forward_to`, and the ways to pass a batch to all of them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::values::consume;
use crate::{Attempt, Branches, ConsumeError, Consumer, SeriesPath, Unfinished};
use alloy_system::{Account, Reason, discard};

/// The longest time that a batch which some receivers have taken waits for one that is closed. A component that is
/// replaced is back within seconds.
const CLOSED_PATIENCE: Duration = Duration::from_secs(30);

const NO_RECEIVER: Reason = Reason::unused(
    "no_receiver",
    "the component has no receiver for its data",
    "Name a receiver in `forward_to` or `output`, unless the data is not wanted.",
);

/// All receivers of one `forward_to`.
#[derive(Clone)]
pub struct Fanout<B> {
    receivers: Arc<[Arc<dyn Consumer<B>>]>,
    branches: Branches,
}

impl<B: Sync + 'static> Fanout<B> {
    /// A fan-out to these receivers, in this order.
    pub fn new(receivers: Vec<Arc<dyn Consumer<B>>>) -> Self {
        Fanout {
            branches: Branches::new(receivers.len(), CLOSED_PATIENCE),
            receivers: receivers.into(),
        }
    }

    /// True if there are no receivers.
    pub fn is_empty(&self) -> bool {
        self.receivers.is_empty()
    }

    /// True if both have the same receivers in the same order.
    pub fn leads_to(&self, other: &Self) -> bool {
        let pairs = self.receivers.iter().zip(other.receivers.iter());
        self.receivers.len() == other.receivers.len()
            && pairs
                .into_iter()
                .all(|(one, other)| Arc::ptr_eq(one, other))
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

    /// Returns the highest [`Consumer::uncopied_age`] of the receivers.
    pub fn uncopied_age(&self) -> std::time::Duration {
        let ages = self
            .receivers
            .iter()
            .map(|receiver| receiver.uncopied_age());
        ages.max().unwrap_or_default()
    }

    /// Describes the destinations of all receivers; see [`Consumer::destination`].
    pub fn destination(&self) -> Option<String> {
        self.receivers
            .iter()
            .map(|receiver| Some(format!("({})", receiver.destination()?)))
            .collect()
    }

    /// Returns the ways of series to the endpoints of remote write. `None` means that a component is being replaced.
    pub fn paths(&self) -> Option<Vec<SeriesPath>> {
        let paths = self.receivers.iter().map(|receiver| receiver.paths());
        Some(paths.collect::<Option<Vec<_>>>()?.concat())
    }

    /// True if one of the receivers needs the types of metrics; see [`Consumer::needs_types`].
    pub fn needs_types(&self) -> bool {
        self.receivers.iter().any(|receiver| receiver.needs_types())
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
        self.receivers
            .iter()
            .for_each(|receiver| receiver.remember(earlier));
    }

    /// Returns the end of the batch that at least one receiver prefers to get later; see
    /// [`Consumer::unfinished`].
    pub fn unfinished(&self, batch: &B) -> Option<Unfinished> {
        self.receivers
            .iter()
            .map(|receiver| receiver.unfinished(batch))
            .fold(None, Unfinished::both)
    }

    /// Passes on a batch for a caller that can itself refuse the batch: all receivers take it, or none. See
    /// [`Branches::hand_on`].
    pub async fn hand_on(&self, batch: &B) -> Result<(), ConsumeError> {
        self.hand_on_as_one(std::slice::from_ref(batch)).await
    }

    /// Passes on a later part of what the caller has begun with [`Fanout::hand_on`]. This waits for room: after a
    /// refusal, the sender would repeat the first part too.
    pub async fn complete(&self, batch: &B) -> Result<(), ConsumeError> {
        self.complete_all(std::slice::from_ref(batch)).await
    }

    /// True if all receivers take several batches as one; see [`Consumer::takes_all_or_none`].
    pub fn takes_all_or_none(&self) -> bool {
        let mut receivers = self.receivers.iter();
        receivers.all(|receiver| receiver.takes_all_or_none())
    }

    /// Does the same as [`Fanout::hand_on`] for batches of different lanes. If the receivers cannot take them as one, only
    /// the first can be refused.
    pub async fn hand_on_all(&self, batches: &[B]) -> Result<(), ConsumeError> {
        let Some(first) = self.parts(batches).next() else {
            return Ok(());
        };
        self.hand_on_as_one(first).await?;
        self.complete_all(&batches[first.len()..]).await
    }

    /// Does the same as [`Fanout::complete`] for batches of different lanes.
    pub async fn complete_all(&self, batches: &[B]) -> Result<(), ConsumeError> {
        for part in self.parts(batches) {
            self.branches
                .complete(|branch| consume(&*self.receivers[branch], part))
                .await?;
            part.iter().for_each(|batch| self.count(batch));
        }
        Ok(())
    }

    /// Offers the batch to each receiver once, for a source that drops what is refused. Returns the first error after
    /// all receivers were asked.
    pub async fn offer(&self, batch: &B) -> Result<(), ConsumeError> {
        Attempt::Last.scope(self.hand_on(batch)).await
    }

    /// Does the same as [`Fanout::offer`] for batches of different sources, and returns for each the items that no filter
    /// has dropped. A receiver gets them as one if it can, and otherwise at the same time, so that its log writes once.
    pub async fn offer_all(&self, batches: &[B]) -> Vec<Result<u64, ConsumeError>> {
        let mut results = vec![Ok(0); batches.len()];
        for receiver in self.receivers.iter() {
            let answers = Attempt::Last.scope(answers(&**receiver, batches)).await;
            for (result, answer) in results.iter_mut().zip(answers) {
                if let Ok(most) = *result {
                    *result = answer.map(|items| items.max(most));
                }
            }
        }
        batches.iter().for_each(|batch| self.count(batch));
        results
    }

    /// Repeats the batch until all receivers have taken it once: this is the back-pressure for sources that can wait.
    /// `refused` is called for each refusal that makes the source wait.
    pub async fn deliver(&self, batch: &B, refused: impl Fn(&ConsumeError) + Send + Sync) {
        self.branches
            .deliver(|branch| self.receivers[branch].consume(batch), refused)
            .await;
        self.count(batch);
    }

    /// Divides batches into the parts that the receivers take as one.
    fn parts<'b>(&self, batches: &'b [B]) -> std::slice::Chunks<'b, B> {
        let are_one = batches.len() > 1 && self.takes_all_or_none();
        batches.chunks(if are_one { batches.len() } else { 1 })
    }

    async fn hand_on_as_one(&self, batches: &[B]) -> Result<(), ConsumeError> {
        let result = match &*self.receivers {
            [only] => consume(&**only, batches).await,
            all => {
                self.branches
                    .hand_on(|branch| consume(&*all[branch], batches))
                    .await
            }
        };
        // At the last attempt, a receiver that refuses a batch counts it as lost.
        if result.is_ok() || Attempt::current() == Attempt::Last {
            batches.iter().for_each(|batch| self.count(batch));
        }
        result
    }

    /// Enters a batch that has left the component in its account.
    fn count(&self, batch: &B) {
        match crate::tap::items(batch) {
            0 => {}
            items if self.is_empty() => discard(&NO_RECEIVER, items, ""),
            items => Account::current().sent(items),
        }
    }
}

/// Offers the batches to one receiver, and returns its answer for each.
async fn answers<B: Sync + 'static>(
    receiver: &dyn Consumer<B>,
    batches: &[B],
) -> Vec<Result<u64, ConsumeError>> {
    if receiver.takes_several() {
        let result = receiver.consume_several(batches).await;
        let answer = |batch: &B| result.clone().map(|()| crate::tap::items(batch));
        batches.iter().map(answer).collect()
    } else {
        let answer = |batch| crate::arrivals::counting(receiver.consume(batch));
        join_all(batches.iter().map(answer)).await
    }
}

#[cfg(test)]
mod tests;
