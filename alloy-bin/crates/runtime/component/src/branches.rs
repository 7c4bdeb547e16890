//! Passes one batch to several destinations, so that all of them take it or none does.
//!
//! Only the first branch can refuse a batch. If a later one is full, it takes the batch into its reserve
//! ([`Attempt::Committed`]) and becomes the first. So a reserve has to hold only the batches that are on their way at
//! the moment when the branch becomes full.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::{Attempt, ConsumeError, Current};

/// The back-off after a refusal: it doubles from the first value to the last. Refusals are rare and
/// last long (a full log).
const WAIT: std::ops::Range<Duration> = Duration::from_millis(50)..Duration::from_secs(2);

/// The order in which the destinations of a batch are asked. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Branches {
    /// The numbers of the branches. The one that has refused last is the first.
    order: Arc<Current<Vec<usize>>>,
    closed_patience: Duration,
}

impl Branches {
    /// Creates branches with the numbers `0..count`. A batch that some branches have taken waits for `closed_patience`
    /// if another one is closed.
    pub fn new(count: usize, closed_patience: Duration) -> Self {
        Branches {
            order: Arc::new(Current::new((0..count).collect())),
            closed_patience,
        }
    }

    /// Passes a batch to all branches. `take` offers it to the branch with this number.
    ///
    /// After an error no branch has the batch, with two exceptions: a branch has stayed closed, or the attempt is the
    /// [last](Attempt::Last) one.
    pub async fn hand_on<F>(&self, take: impl Fn(usize) -> F) -> Result<(), ConsumeError>
    where
        F: Future<Output = Result<(), ConsumeError>>,
    {
        self.pass(1, &take, &|_| (), self.closed_patience).await
    }

    /// Does the same for a batch whose sender has passed on an earlier part, so that no branch may refuse it.
    pub(crate) async fn complete<F>(&self, take: impl Fn(usize) -> F) -> Result<(), ConsumeError>
    where
        F: Future<Output = Result<(), ConsumeError>>,
    {
        self.pass(0, &take, &|_| (), self.closed_patience).await
    }

    /// Repeats the batch until all branches have it. `refused` is called for each refusal that makes it wait.
    pub(crate) async fn deliver<F>(
        &self,
        take: impl Fn(usize) -> F,
        refused: impl Fn(&ConsumeError),
    ) where
        F: Future<Output = Result<(), ConsumeError>>,
    {
        let mut wait = WAIT.start;
        while let Err(error) = Attempt::Repeatable
            .scope(self.pass(1, &take, &refused, Duration::MAX))
            .await
        {
            refused(&error);
            back_off(&mut wait).await;
        }
    }

    /// Offers the batch to the branches in their order. The first `may_refuse` of them can refuse it.
    async fn pass<F>(
        &self,
        may_refuse: usize,
        take: &impl Fn(usize) -> F,
        refused: &impl Fn(&ConsumeError),
        closed_patience: Duration,
    ) -> Result<(), ConsumeError>
    where
        F: Future<Output = Result<(), ConsumeError>>,
    {
        let (order, is_last) = (self.order.get(), Attempt::current() == Attempt::Last);
        let mut result = Ok(());
        for (place, branch) in order.iter().copied().enumerate() {
            if is_last {
                result = result.and(take(branch).await);
            } else if place < may_refuse {
                take(branch).await?;
            } else if self.try_branch(branch, take(branch)).await.is_err() {
                Attempt::Committed
                    .scope(insist(|| take(branch), refused, closed_patience))
                    .await?;
            }
        }
        result
    }

    /// Waits for the answer of a branch. The branch becomes the first if it refuses, or if the sender gives up waiting.
    async fn try_branch(
        &self,
        branch: usize,
        answer: impl Future<Output = Result<(), ConsumeError>>,
    ) -> Result<(), ConsumeError> {
        let mut suspect = Suspect {
            order: &self.order,
            branch: Some(branch),
        };
        answer.await?;
        suspect.branch = None;
        Ok(())
    }
}

/// Makes a branch the first when it is dropped.
struct Suspect<'a> {
    order: &'a Current<Vec<usize>>,
    branch: Option<usize>,
}

impl Drop for Suspect<'_> {
    fn drop(&mut self) {
        let Some(first) = self.branch else { return };
        // If another task does the same now, one change is lost, and the next refusal repeats it.
        let mut order = Vec::clone(&self.order.get());
        order.sort_by_key(|branch| *branch != first);
        self.order.set(order);
    }
}

/// Offers a batch until it is taken, or until its consumer has been closed for `closed_patience`: a reload may have
/// removed that consumer.
async fn insist<F: Future<Output = Result<(), ConsumeError>>>(
    take: impl Fn() -> F,
    refused: &impl Fn(&ConsumeError),
    closed_patience: Duration,
) -> Result<(), ConsumeError> {
    let (mut wait, mut closed_since) = (WAIT.start, None);
    while let Err(error) = take().await {
        let is_closed = matches!(error, ConsumeError::Closed { .. });
        closed_since = is_closed.then(|| closed_since.unwrap_or_else(Instant::now));
        if closed_since.is_some_and(|since| since.elapsed() >= closed_patience) {
            return Err(error);
        }
        refused(&error);
        back_off(&mut wait).await;
    }
    Ok(())
}

async fn back_off(wait: &mut Duration) {
    tokio::time::sleep(*wait).await;
    *wait = (*wait * 2).min(WAIT.end);
}
