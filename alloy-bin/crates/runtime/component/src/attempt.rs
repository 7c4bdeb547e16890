//! Tells a consumer what its refusal of a batch would cause. The value belongs to the task, so it passes through every
//! component that only hands batches on.

tokio::task_local! {
    static CURRENT: Attempt;
}

/// The conditions under which a batch is offered.
///
/// A consumer that continues with a batch in another task has to carry the value there, with [`Attempt::scope`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
#[non_exhaustive]
pub enum Attempt {
    /// The sender repeats a refused batch, so either all consumers take it, or none.
    #[default]
    Repeatable,
    /// The sender drops a refused batch, as a scrape does. So each consumer that has room takes it.
    Last,
    /// Another consumer has the batch already, so the sender must not repeat it. A consumer that is full takes it into
    /// its reserve.
    Committed,
}

impl Attempt {
    /// Returns the conditions of the batch that this task is passing on.
    pub fn current() -> Self {
        CURRENT.try_with(|attempt| *attempt).unwrap_or_default()
    }

    /// Runs `work`, which passes a batch on, under these conditions.
    pub fn scope<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, work)
    }
}
