//! The endpoints of one component, for operations on all of them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::{EndpointBlock, Options, Outbox, Piece, WhenFull};
use crate::cluster::file_order::FileOrder;
use crate::wal::backlog::{Backlog, Hindrance};
use crate::wal::unowned::Unowned;
use alloy_cluster::timeouts::{ANSWER_TIMEOUT, FLUSH_TIMEOUT};
use alloy_component::{Attempt, Branches, ConsumeError, Context, Health, Removal};
use alloy_ownership::Ownership;
use alloy_system::{BoxFuture, Condition, Fault, essential, spawn_blocking};

/// The interval of the checks whether logs without an endpoint still exist.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);
/// The interval of the checks whether a log has a backlog.
const BACKLOG_INTERVAL: Duration = Duration::from_secs(5);

const FOLDER_GONE: Fault = Fault::error(
    "WAL removed",
    "the folder of a WAL is gone, so a restart would lose its data",
    "Start the agent again, and keep other programs away from --storage.path.",
);

/// The outboxes of one component. `X` is the component's own data for each endpoint.
#[derive(Default)]
pub struct Group<X> {
    members: Vec<(Outbox, X)>,
    branches: Branches,
    unowned: Vec<Unowned>,
    health: Health,
    removal: Removal,
    ownership: Option<Ownership>,
}

impl<X> Group<X> {
    /// Creates a group of these endpoints, in this order. `unowned` are logs of the component that
    /// belong to none of them.
    pub fn new(members: Vec<(Outbox, X)>, unowned: Vec<Unowned>) -> Self {
        // A closed log never opens again.
        let branches = Branches::new(members.len(), Duration::ZERO);
        Group {
            members,
            branches,
            unowned,
            health: Health::default(),
            removal: Removal::default(),
            ownership: None,
        }
    }

    /// Opens the logs of a component's `endpoint` blocks. `describe` returns the options of an endpoint,
    /// and the component's own data for it.
    pub fn open<E: AsRef<EndpointBlock>>(
        endpoints: &[E],
        context: &Context,
        describe: impl Fn(&E) -> anyhow::Result<(Options, X)>,
    ) -> anyhow::Result<Self> {
        let unowned = EndpointBlock::find_logs(&context.storage, endpoints.iter().map(E::as_ref))?;
        let mut members = Vec::new();
        for endpoint in endpoints {
            let (options, own) = describe(endpoint)?;
            members.push((Outbox::open(options)?, own));
        }
        Ok(Group::new(members, unowned).in_context(context))
    }

    /// Sets `health`, which reports the problems that an operator has to look at, and `removal`,
    /// which tells how the component ends.
    pub fn of_component(self, health: Health, removal: Removal) -> Self {
        Group {
            health,
            removal,
            ..self
        }
    }

    /// Does the same as [`Group::of_component`], and connects the endpoints to those that the component has on the
    /// other members of a cluster. Endpoints match by their names. A single endpoint also matches the single one of
    /// another member, so that its URL can be corrected member by member.
    pub fn in_context(self, context: &Context) -> Self {
        for (outbox, _) in &self.members {
            let mut names = vec![outbox.name()];
            names.extend((self.members.len() == 1).then_some(""));
            outbox.join_cluster(&context.ownership, &context.id, &names, &context.storage);
        }
        let ownership = Some(context.ownership.clone());
        Group {
            ownership,
            ..self.of_component(context.health.clone(), context.removal.clone())
        }
    }

    /// Sets the treatment of new data while a log is full.
    pub fn when_full(self, when_full: WhenFull) -> Self {
        self.members
            .iter()
            .for_each(|(outbox, _)| outbox.endpoint_log.set_when_full(when_full));
        self
    }

    /// The endpoints.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &(Outbox, X)> {
        self.members.iter()
    }

    /// Stores a batch in the logs of all endpoints, or of none. `pieces` returns its records for the endpoint with this
    /// index, and `by` names the component in errors.
    ///
    /// If the source does not repeat the batch, each log that has room takes it, and the result is an error only if
    /// none has.
    pub async fn store<'p>(
        &self,
        by: &str,
        pieces: impl Fn(usize) -> &'p [Piece],
    ) -> Result<(), ConsumeError> {
        let is_stored = &AtomicBool::new(false);
        let store = |index: usize| {
            let outbox = &self.members[index].0;
            let pieces = pieces(index);
            async move {
                outbox
                    .store(pieces)
                    .await
                    .map_err(|error| error.refusal(by))?;
                is_stored.fetch_or(!pieces.is_empty(), Ordering::Relaxed);
                Ok(())
            }
        };
        let result = self.branches.hand_on(store).await;
        if Attempt::current() == Attempt::Last && is_stored.load(Ordering::Relaxed) {
            Ok(())
        } else {
            result
        }
    }

    /// Runs all outboxes until `stop` is cancelled; see [`Outbox::run`]. Meanwhile the component's
    /// health reports the problems that an operator has to look at.
    ///
    /// When the whole agent stops, this returns at once, and the agent waits for the outboxes before it ends. So they
    /// all have the same time, and delay no other component.
    pub async fn run(&self, stop: CancellationToken) {
        let mut reporting = self.report();
        let mut running = self.spawn(|outbox| {
            run_outbox(
                outbox,
                self.ownership.clone(),
                stop.clone(),
                self.removal.clone(),
            )
        });
        stop.run_until_cancelled(wait_for_all(&mut running)).await;
        let agent = self
            .ownership
            .as_ref()
            .filter(|ownership| ownership.leave_deadline().is_some());
        if let Some(ownership) = agent.filter(|_| !self.removal.has_successor()) {
            let outboxes: Vec<Outbox> = self
                .members
                .iter()
                .map(|(outbox, _)| outbox.clone())
                .collect();
            let unowned: u64 = self
                .unowned
                .iter()
                .filter(|log| log.is_there())
                .map(Unowned::records)
                .sum();
            ownership.finish_logs(async move {
                wait_for_all(&mut running).await;
                unowned
                    + outboxes
                        .iter()
                        .map(Outbox::undelivered_records)
                        .sum::<u64>()
            });
        } else {
            wait_for_all(&mut running).await;
        }
        // This waits for the tasks: each of them holds the logs, which must be released before they
        // are opened again.
        reporting.shutdown().await;
    }

    /// See [`Component::hand_over`](alloy_component::Component::hand_over).
    pub(crate) async fn hand_over(&self) {
        wait_for_all(&mut self.spawn(|outbox| async move { outbox.hand_over_unsent().await }))
            .await;
    }

    /// Waits until everything that was accepted before the call is synced.
    pub async fn durable(&self) {
        for (outbox, _) in &self.members {
            outbox.durable().await;
        }
    }

    /// Makes all outboxes send their records, for at most the time that a handover can wait.
    pub async fn flush(&self) {
        let mut flushing = self.spawn(|outbox| async move {
            let in_use = outbox.former().unwrap_or(&outbox);
            in_use.flush(FLUSH_TIMEOUT).await;
        });
        wait_for_all(&mut flushing).await;
    }

    /// Keeps the component's health up to date until the returned tasks are dropped.
    fn report(&self) -> JoinSet<()> {
        let outboxes = self
            .members
            .iter()
            .map(|(outbox, _)| outbox.clone())
            .collect();
        let reporter = Arc::new(Reporter {
            outboxes,
            unowned: self.unowned.clone(),
            health: Mutex::new(self.health.clone()),
        });
        reporter.say();
        let mut tasks = JoinSet::new();
        for index in 0..self.members.len() {
            let reporter = reporter.clone();
            tasks.spawn(essential(watch_log(reporter.outboxes[index].clone())));
            tasks.spawn(essential(async move {
                let outbox = &reporter.outboxes[index];
                let mut endpoint = outbox.sender.endpoint_status().subscribe();
                let mut disk = outbox.endpoint_log.disk_trouble();
                let mut refusal = outbox.endpoint_log.refusal();
                let mut gone = outbox.logs.gone.subscribe();
                while let Ok(()) = tokio::select! {
                    changed = endpoint.changed() => changed,
                    changed = disk.changed() => changed,
                    changed = refusal.changed() => changed,
                    changed = gone.changed() => changed,
                } {
                    reporter.say();
                }
            }));
        }
        if !self.unowned.is_empty() {
            tasks.spawn(essential(async move {
                loop {
                    tokio::time::sleep(LOOK_INTERVAL).await;
                    reporter.say();
                }
            }));
        }
        tasks
    }

    /// Runs `work` for all outboxes at the same time, each in its own task.
    fn spawn<F: Future<Output = ()> + Send + 'static>(
        &self,
        work: impl Fn(Outbox) -> F,
    ) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for (outbox, _) in &self.members {
            tasks.spawn(essential(work(outbox.clone())));
        }
        tasks
    }
}

/// Reports the backlog of an endpoint, what the age limit drops from it, and the removal of its folder. Adapts its limit to the
/// free space.
async fn watch_log(outbox: Outbox) {
    let folder = &outbox.sender.options.directory;
    let gone = Condition::default();
    let mut backlog = Backlog::default();
    let condition = Condition::default();
    let mut dropped = 0;
    loop {
        let state = outbox.log();
        let account = &outbox.endpoint_log.account;
        match backlog.check(
            &state,
            hindrance(&outbox),
            outbox.sender.options.batching.deadline,
            tokio::time::Instant::now(),
        ) {
            Some((fault, detail)) => {
                condition.raise(&fault, format_args!("{}: {detail}", outbox.name()))
            }
            None => _ = condition.clear(),
        }
        // Records that were read before they were dropped are still sent.
        if state.dropped_records > dropped && account.unread(account.stored()) > 0 {
            outbox.endpoint_log.report_dropped(state.dropped_records);
        }
        dropped = state.dropped_records;
        tokio::time::sleep(BACKLOG_INTERVAL).await;
        let follow_disk = outbox.endpoint_log.following_disk(&outbox.log());
        let path = folder.clone();
        let look = spawn_blocking(move || {
            follow_disk();
            // Writes to open files succeed after their removal.
            std::fs::metadata(path).err()
        });
        let error = look.await.ok().flatten();
        gone.set(
            &FOLDER_GONE,
            error.map(|error| format!("{}: {error}", folder.display())),
        );
    }
}

pub(crate) fn hindrance(outbox: &Outbox) -> Hindrance {
    let status = outbox.logs.link.get().map(|link| link.lock().status());
    let is_held = status.is_some_and(|status| status.held_records > 0);
    let files = outbox.sender.delivery.files.as_ref();
    if outbox.sender.endpoint_status().is_away() {
        Hindrance::Endpoint
    } else if is_held {
        Hindrance::OtherMembers
    } else if files.is_some_and(FileOrder::waits_for_members) {
        Hindrance::SilentMembers
    } else {
        Hindrance::Endpoint
    }
}

/// Runs an outbox of a component until `stop` is cancelled.
fn run_outbox(
    outbox: Outbox,
    agent: Option<Ownership>,
    stop: CancellationToken,
    removal: Removal,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        // A component that replaces this one continues with its logs.
        let patience = || {
            if removal.has_successor() {
                Duration::ZERO
            } else {
                ANSWER_TIMEOUT
            }
        };
        outbox.run_in(agent, &removal, stop, patience).await;
    })
}

async fn wait_for_all(tasks: &mut JoinSet<()>) {
    while tasks.join_next().await.is_some() {}
}

/// Reports the problems that an operator has to look at.
struct Reporter {
    outboxes: Vec<Outbox>,
    unowned: Vec<Unowned>,
    /// Locked from reading the state until it is reported, so that the last report is the newest.
    health: Mutex<Health>,
}

impl Reporter {
    fn say(&self) {
        let health = self.health.lock().expect("no code panics while holding it");
        let left = self
            .unowned
            .iter()
            .filter(|log| log.is_there())
            .map(ToString::to_string);
        let troubles: Vec<String> = self
            .outboxes
            .iter()
            .filter_map(Outbox::trouble)
            .chain(left)
            .collect();
        if troubles.is_empty() {
            health.ok()
        } else {
            health.unhealthy(troubles.join("; "))
        }
        health.delayed(self.outboxes.iter().filter_map(Outbox::delay).collect());
    }
}
