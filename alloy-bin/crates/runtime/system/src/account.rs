//! The account of a component: the balance of its items, and its problems.
//!
//! Each task has a current account, so code that discards data needs no handle. The graph sets the account while a
//! component is built, runs or takes a batch, and the tasks of `tasks.rs` inherit it. Other code has the agent's account.

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use tokio::sync::Notify;

use crate::problems::{Discarded, Problem, Problems};
use crate::rate::Rate;
use crate::{Attempts, Counts, Fate, Reason};

/// The most senders whose rates a component keeps. Only reloads that rename components reach this number.
const SENDERS_MAX: usize = 4096;

const FILTERED: Reason = Reason::filtered("configuration");
const UNACCOUNTED: Reason = Reason::lost(
    "unaccounted",
    "a component has taken items and has neither passed them on nor given a reason",
    "This is a bug in the agent. Report it with the component's configuration.",
);

static AGENT: LazyLock<Account> = LazyLock::new(Account::default);

tokio::task_local! {
    static CURRENT: Scope;
}

struct Scope {
    account: Account,
    /// The batch that the component is taking in this task.
    batch: Option<Batch>,
}

#[derive(Default)]
struct Batch {
    /// The items that were passed on, stored or discarded so far.
    settled: AtomicU64,
    /// True if a refusal of the batch is counted already, here or by a later component.
    is_refusal_counted: AtomicBool,
    /// True if some of its items have passed all filters, here and in later components.
    has_arrived: AtomicBool,
}

/// Drops or refuses data. This is the only way to do so: the metric, a log line each minute, the entry in the list of
/// problems and the alert follow from this call. Call it once for a batch, not for each item.
///
/// `items` is 0 if the number is not known, as for a request that cannot be decoded. `detail` names the case, with the
/// words of the other side.
pub fn discard(reason: &Reason, items: u64, detail: impl Display) {
    Account::current().discard(reason, items, detail);
}

/// The relation between the items that a component takes and those that it passes on. It explains their difference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Flow {
    /// The component takes no batches. Its items come from outside.
    #[default]
    Source,
    /// The component passes each item on. A missing item is a loss.
    Passes,
    /// The component leaves items out or joins lines, as its configuration says.
    Filters,
    /// The component makes other items of those that it takes, or passes them on later.
    Converts,
    /// The component writes each item to a log, and delivers it from there. A missing item is a loss.
    Stores,
    /// The component stores the items that its configuration selects.
    FiltersAndStores,
    /// The component is itself the destination.
    Ends,
}

/// The items of a component since its start: `received + added = sent + delivered + waiting + filtered + lost`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Balance {
    /// Items taken from other components or, by a source, from outside.
    pub received: u64,
    /// Items that were made by splitting, converting or copying for another endpoint, or were found in a log, less
    /// those that were joined.
    pub added: i64,
    /// Items passed on to other components.
    pub sent: u64,
    /// Items that their destination has taken.
    pub delivered: u64,
    /// Items in logs. Those of an earlier run count from the moment when they are read.
    pub waiting: u64,
    /// Items dropped on purpose.
    pub filtered: u64,
    /// Items that will never arrive.
    pub lost: u64,
}

/// The account of a component, or of the rest of the agent. Clones share it.
#[derive(Clone, Default)]
pub struct Account(Arc<Inner>);

#[derive(Default)]
struct Inner {
    id: Arc<str>,
    flow: Flow,
    received: AtomicU64,
    added: AtomicI64,
    sent: AtomicU64,
    delivered: AtomicU64,
    /// Below zero for a moment if a record is delivered before its writer continues.
    waiting: AtomicI64,
    /// The time of the last delivery, in seconds since the Unix epoch.
    delivered_s: AtomicU64,
    /// The batches that other components have taken from this one, and those of them that were not filtered out entirely.
    batches: AtomicU64,
    arrived_batches: AtomicU64,
    counts: Mutex<Counts>,
    senders: Mutex<BTreeMap<Arc<str>, Rate>>,
    problems: Mutex<Problems>,
    task_failed: Notify,
}

impl Account {
    /// Creates the account of a component.
    pub fn new(id: Arc<str>, flow: Flow) -> Self {
        Account(Arc::new(Inner {
            id,
            flow,
            ..Inner::default()
        }))
    }

    /// Returns the account for everything that belongs to no component.
    pub fn agent() -> Self {
        AGENT.clone()
    }

    /// Returns the account of the component for which this task works.
    pub fn current() -> Self {
        CURRENT
            .try_with(|scope| scope.account.clone())
            .unwrap_or_else(|_| Account::agent())
    }

    /// Returns the component's id, which is empty for the agent.
    pub fn id(&self) -> &Arc<str> {
        &self.0.id
    }

    /// Returns the relation between the component's input and its output.
    pub fn flow(&self) -> Flow {
        self.0.flow
    }

    /// Runs a future with this account as the current one.
    pub fn scope<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        CURRENT.scope(
            Scope {
                account: self.clone(),
                batch: None,
            },
            work,
        )
    }

    /// Runs a function with this account as the current one.
    pub fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(
            Scope {
                account: self.clone(),
                batch: None,
            },
            work,
        )
    }

    /// Runs `work`, in which the component takes a batch of the current account, and balances the batch. `refusal` is
    /// the reason under which an error is counted, unless a later component has caused it.
    #[cfg(test)]
    pub(crate) async fn take<E: Display>(
        &self,
        items: u64,
        refusal: &Reason,
        work: impl Future<Output = Result<(), E>> + Unpin,
    ) -> Result<(), E> {
        self.take_several(1, items, refusal, work).await
    }

    /// Does the same for a number of batches that share their fate. `items` is the sum of their items.
    pub async fn take_several<E: Display>(
        &self,
        batches: u64,
        items: u64,
        refusal: &Reason,
        work: impl Future<Output = Result<(), E>> + Unpin,
    ) -> Result<(), E> {
        let scope = Scope {
            account: self.clone(),
            batch: Some(Batch::default()),
        };
        let balanced = async {
            let mut unbalanced = Unbalanced {
                account: self,
                items: 0,
            };
            let result = work.await;
            let (settled, is_counted, has_arrived) = self
                .with_batch(|batch| {
                    (
                        batch.settled.load(Relaxed),
                        batch.is_refusal_counted.load(Relaxed),
                        batch.has_arrived.load(Relaxed),
                    )
                })
                .unwrap_or_default();
            let missing = items.saturating_sub(settled);
            // A batch that its sender drops after an error has been received, and is lost here or further on.
            let is_received = result.is_ok() || refusal.fate == Fate::Lost;
            match &result {
                Err(error) if !is_counted && !is_received => self.discard(refusal, items, error),
                Err(error) if !is_counted && missing > 0 => self.discard(refusal, missing, error),
                _ if is_received && missing > 0 => self.explain(missing),
                _ => {}
            }
            unbalanced.items = if is_received { items } else { 0 };
            (result, is_received, has_arrived)
        };
        let (result, is_received, has_arrived) = CURRENT.scope(scope, balanced).await;
        let sender = Account::current();
        if is_received {
            self.count_sender(sender.id(), items);
        }
        if result.is_err() {
            sender.with_batch(|batch| batch.is_refusal_counted.store(true, Relaxed));
        } else if items > 0 {
            // A converter may pass the items on later, so they cannot be followed any further.
            let has_arrived = has_arrived || matches!(self.0.flow, Flow::Converts | Flow::Ends);
            sender.0.batches.fetch_add(batches, Relaxed);
            if has_arrived {
                sender.0.arrived_batches.fetch_add(batches, Relaxed);
                sender.with_batch(|batch| batch.has_arrived.store(true, Relaxed));
            }
        }
        result
    }

    /// Returns the batches that this component has passed on. One has succeeded unless later components have filtered
    /// out all its items.
    pub fn arrivals(&self) -> Attempts {
        Attempts {
            succeeded: self.0.arrived_batches.load(Relaxed),
            tried: self.0.batches.load(Relaxed),
        }
    }

    /// Counts the items of a batch that the component has neither passed on nor discarded.
    fn explain(&self, missing: u64) {
        match self.0.flow {
            Flow::Filters | Flow::FiltersAndStores => self.discard(&FILTERED, missing, ""),
            Flow::Passes | Flow::Stores => self.discard(&UNACCOUNTED, missing, ""),
            Flow::Ends => self.delivered(missing),
            Flow::Source | Flow::Converts => {}
        }
    }

    fn count_sender(&self, sender: &Arc<str>, items: u64) {
        let (now, mut senders) = (Instant::now(), lock(&self.0.senders));
        if let Some(rate) = senders.get_mut(sender) {
            return rate.add(items, now);
        }
        if senders.len() == SENDERS_MAX {
            senders.clear();
        }
        senders
            .entry(sender.clone())
            .or_insert(Rate::new(now))
            .add(items, now);
    }

    /// Does the same as [`discard`], for this account.
    pub fn discard(&self, reason: &Reason, items: u64, detail: impl Display) {
        if reason.fate != Fate::Filtered {
            self.with_batch(|batch| {
                batch.is_refusal_counted.store(true, Relaxed);
                batch.has_arrived.store(true, Relaxed);
            });
        }
        if reason.fate != Fate::Refused {
            self.settle(items);
        }
        crate::problems::note_discard(self, reason, items, &detail);
    }

    /// Counts items that other components have taken from this one.
    pub fn sent(&self, items: u64) {
        self.0.sent.fetch_add(items, Relaxed);
        self.settle(items);
    }

    /// Counts items that their destination has taken.
    pub fn delivered(&self, items: u64) {
        self.0.delivered.fetch_add(items, Relaxed);
        if items > 0 {
            self.0.delivered_s.store(crate::now_s(), Relaxed);
        }
        self.settle(items);
    }

    /// Returns the time of the last delivery, in seconds since the Unix epoch.
    pub fn last_delivery_s(&self) -> Option<u64> {
        Some(self.0.delivered_s.load(Relaxed)).filter(|time_s| *time_s > 0)
    }

    /// Locks the counts that are kept beside the balance.
    pub fn counts(&self) -> MutexGuard<'_, Counts> {
        lock(&self.0.counts)
    }

    /// Counts items that are written to a log, or are found in one.
    pub fn stored(&self, items: u64) {
        self.0.waiting.fetch_add(items as i64, Relaxed);
        self.with_batch(|batch| batch.has_arrived.fetch_or(items > 0, Relaxed));
        if self
            .with_batch(|batch| batch.settled.fetch_add(items, Relaxed))
            .is_none()
        {
            self.0.added.fetch_add(items as i64, Relaxed);
        }
    }

    /// Removes items from the balance that stay in a log which is closed. Its next user finds them.
    pub fn left_in_log(&self, items: u64) {
        self.0.waiting.fetch_sub(items as i64, Relaxed);
        self.0.added.fetch_sub(items as i64, Relaxed);
    }

    /// Counts the origin of items that leave the component.
    fn settle(&self, items: u64) {
        if self
            .with_batch(|batch| batch.settled.fetch_add(items, Relaxed))
            .is_some()
        {
            return;
        }
        match self.0.flow {
            Flow::Source => _ = self.0.received.fetch_add(items, Relaxed),
            Flow::Stores | Flow::FiltersAndStores => {
                _ = self.0.waiting.fetch_sub(items as i64, Relaxed)
            }
            _ => _ = self.0.added.fetch_add(items as i64, Relaxed),
        }
    }

    /// Calls `look` if this task is taking a batch for this account.
    fn with_batch<T>(&self, look: impl FnOnce(&Batch) -> T) -> Option<T> {
        let of_scope = |scope: &Scope| {
            scope
                .batch
                .as_ref()
                .filter(|_| Arc::ptr_eq(&scope.account.0, &self.0))
                .map(look)
        };
        CURRENT.try_with(of_scope).ok().flatten()
    }

    /// Returns the balance. It is exact whenever the component is not taking a batch.
    pub fn balance(&self) -> Balance {
        let discarded = self.discarded();
        let of = |fate| {
            discarded
                .iter()
                .filter(|one| one.reason.fate == fate)
                .map(|one| one.items)
                .sum()
        };
        Balance {
            received: self.0.received.load(Relaxed),
            added: self.0.added.load(Relaxed),
            sent: self.0.sent.load(Relaxed),
            delivered: self.0.delivered.load(Relaxed),
            waiting: self.0.waiting.load(Relaxed).max(0) as u64,
            filtered: of(Fate::Filtered),
            lost: of(Fate::Lost),
        }
    }

    /// Returns the discarded items by reason.
    pub fn discarded(&self) -> Vec<Discarded> {
        self.lock_problems().discarded(self.id())
    }

    /// Returns the number of items that were discarded for this reason.
    pub fn count(&self, reason: &Reason) -> u64 {
        self.discarded()
            .iter()
            .filter(|one| one.reason == *reason)
            .map(|one| one.items)
            .sum()
    }

    /// Returns the items per second that the component has taken from this sender in the last one or two minutes.
    pub fn rate_from(&self, sender: &str) -> f64 {
        lock(&self.0.senders)
            .get_mut(sender)
            .map_or(0.0, |rate| rate.per_second(Instant::now()))
    }

    /// Returns the current problems, and the losses of the last day.
    pub fn problems(&self) -> Vec<Problem> {
        self.lock_problems().list(self.id(), crate::now_s())
    }

    /// Moves the losses to the agent's account, where they stay listed although the component is removed.
    pub fn close(&self) {
        let losses = self.lock_problems().take_losses();
        Account::agent()
            .lock_problems()
            .keep_losses(losses, crate::now_s());
    }

    /// Waits until an [`essential`](crate::essential) task of the component has panicked.
    pub async fn task_failed(&self) {
        self.0.task_failed.notified().await;
    }

    pub(crate) fn fail_task(&self) {
        self.0.task_failed.notify_waiters();
    }

    pub(crate) fn lock_problems(&self) -> MutexGuard<'_, Problems> {
        lock(&self.0.problems)
    }
}

impl fmt::Debug for Account {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Account").field(self.id()).finish()
    }
}

/// Balances a batch when it is dropped, so also if the sender stops waiting.
struct Unbalanced<'a> {
    account: &'a Account,
    /// The items that count as received.
    items: u64,
}

impl Drop for Unbalanced<'_> {
    fn drop(&mut self) {
        let settled = self
            .account
            .with_batch(|batch| batch.settled.load(Relaxed))
            .unwrap_or_default();
        self.account.0.received.fetch_add(self.items, Relaxed);
        if settled != self.items {
            self.account
                .0
                .added
                .fetch_add(settled as i64 - self.items as i64, Relaxed);
        }
    }
}

/// Ignores poisoning, because a panic is itself reported to an account.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    const FULL: Reason = Reason::refused("full", "there is no room", "Wait.");
    const DROPPED: Reason = Reason::lost("dropped", "there is no room", "Make room.");

    fn balanced(account: &Account) -> Balance {
        let balance = account.balance();
        let Balance {
            received,
            added,
            sent,
            delivered,
            waiting,
            filtered,
            lost,
        } = balance;
        assert_eq!(
            received as i64 + added,
            (sent + delivered + waiting + filtered + lost) as i64,
            "{balance:?}"
        );
        balance
    }

    /// Lets a component take ten items, of which it passes on `sent`.
    async fn pass(flow: Flow, sent: u64) -> Balance {
        let account = Account::new("a".into(), flow);
        let work = pin!(async {
            Account::current().sent(sent);
            Ok::<(), &str>(())
        });
        account.take(10, &FULL, work).await.unwrap();
        balanced(&account)
    }

    #[tokio::test]
    async fn the_flow_explains_the_items_that_are_not_passed_on() {
        assert_eq!(
            pass(Flow::Passes, 10).await,
            Balance {
                received: 10,
                sent: 10,
                ..Balance::default()
            }
        );
        assert_eq!(pass(Flow::Passes, 7).await.lost, 3);
        assert_eq!(pass(Flow::Stores, 0).await.lost, 10);
        assert_eq!(pass(Flow::Filters, 7).await.filtered, 3);
        assert_eq!(pass(Flow::Converts, 7).await.added, -3);
        assert_eq!(pass(Flow::Converts, 12).await.added, 2);
        assert_eq!(pass(Flow::Ends, 0).await.delivered, 10);
    }

    #[tokio::test]
    async fn a_refusal_is_counted_once_by_the_component_that_causes_it() {
        for (refusal, received) in [(FULL, 0), (DROPPED, 10)] {
            let (filter, sink) = (
                Account::new("a".into(), Flow::Filters),
                Account::new("b".into(), Flow::Stores),
            );
            let work = pin!(async {
                let result = sink
                    .take(6, &refusal, pin!(async { Err("the disk is full") }))
                    .await;
                filter.sent(if received > 0 { 6 } else { 0 });
                result
            });
            filter.take(10, &refusal, work).await.unwrap_err();
            assert_eq!((filter.count(&refusal), sink.count(&refusal)), (0, 6));
            assert_eq!(
                (balanced(&filter).received, balanced(&sink).lost),
                (received, received * 6 / 10)
            );
            assert!(sink.problems()[0].detail.ends_with("the disk is full"));
        }
    }

    #[tokio::test]
    async fn a_source_learns_whether_a_shared_filter_has_left_anything_of_its_batch() {
        let filter = Account::new("filter".into(), Flow::Filters);
        let sink = Account::new("sink".into(), Flow::FiltersAndStores);
        for (passed, stored) in [(0, 0), (3, 0), (3, 1)] {
            let source = Account::new("source".into(), Flow::Source);
            let storing = pin!(async {
                sink.stored(stored);
                Ok::<(), &str>(())
            });
            let filtering = pin!(sink.take(passed, &FULL, storing));
            let taking = filter.take(10, &FULL, filtering);
            source.scope(taking).await.unwrap();
            assert_eq!(source.arrivals(), Attempts::one(stored > 0));
        }
    }

    #[tokio::test]
    async fn stored_items_wait_until_they_are_delivered_or_lost() {
        let sink = Account::new("a".into(), Flow::Stores);
        let work = pin!(async {
            sink.stored(10);
            Ok::<(), &str>(())
        });
        sink.take(10, &FULL, work).await.unwrap();
        sink.delivered(4);
        sink.discard(&DROPPED, 1, "");
        let expected = Balance {
            received: 10,
            delivered: 4,
            waiting: 5,
            lost: 1,
            ..Balance::default()
        };
        assert_eq!(balanced(&sink), expected);
        sink.left_in_log(5);
        assert_eq!(balanced(&sink).waiting, 0);
    }

    #[tokio::test]
    async fn a_batch_whose_sender_stops_waiting_leaves_the_balance_even() {
        let sink = Account::new("a".into(), Flow::Stores);
        let work = pin!(async {
            sink.stored(4);
            std::future::pending::<Result<(), &str>>().await
        });
        tokio::select! {
            biased;
            _ = sink.take(10, &FULL, work) => unreachable!(),
            () = async {} => {}
        }
        assert_eq!(balanced(&sink).waiting, 4);
    }

    #[test]
    fn the_losses_of_a_removed_component_stay_listed() {
        let account = Account::new("removed".into(), Flow::Source);
        account.enter(|| discard(&DROPPED, 3, "why"));
        account.close();
        assert!(
            Account::agent()
                .problems()
                .iter()
                .any(|problem| &*problem.component == "removed")
        );
    }
}
