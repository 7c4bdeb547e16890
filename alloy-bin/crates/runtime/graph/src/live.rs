//! One component of a running graph. It is created, started, given new arguments, rebuilt and
//! stopped here, and it stays across reloads.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::task::{AbortHandle, JoinHandle};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use alloy_config::syntax::ast::Block;
use alloy_config::syntax::{Diagnostic, Diagnostics};
use alloy_config::{Argument, Scope, Value, shown_exports, shown_private_exports};
use alloy_formats::telemetry::{Page, write_metrics};

use alloy_component::Changes;
use alloy_component::{Context, Refusal, Registration, Running, SharedTarget, Watcher};
use alloy_relabel::Rules;
use alloy_system::{Account, Fate, Flow, Pauses};

/// The maximum time for one component to stop. After it, the component is aborted. A component's
/// own flush is shorter.
const STOP_PATIENCE: Duration = Duration::from_secs(20);
/// The maximum time to wait until others release the objects that a stopped component has given
/// them.
const RELEASE_PATIENCE: Duration = Duration::from_secs(5);

/// A component, whether it is running or not.
pub(super) struct Live {
    pub(super) context: Context,
    registration: Registration,
    changes: Arc<Changes>,
    state: Mutex<State>,
}

struct State {
    running: Option<Arc<dyn Running>>,
    task: Option<Task>,
    given: Given,
    /// True if the component should be running.
    was_started: bool,
    pauses: Pauses,
    started: Instant,
}

struct Task {
    stop: CancellationToken,
    watcher: JoinHandle<()>,
    work: AbortHandle,
}

/// The input from which a component is built.
#[derive(Clone)]
pub(super) struct Given {
    pub(super) block: Arc<Block>,
    pub(super) scope: Arc<Scope>,
    /// The values of the block's expressions.
    pub(super) arguments: Value,
    /// True if the component's metrics are exported.
    pub(super) shows_metrics: bool,
}

impl Live {
    /// Creates the component without starting it.
    pub(super) fn make(
        registration: Registration,
        given: Given,
        context: Context,
        changes: Arc<Changes>,
    ) -> Result<Arc<Live>, Diagnostics> {
        let running = build(registration, &given, context.clone())?;
        let state = State {
            running: Some(running),
            task: None,
            given,
            was_started: false,
            pauses: Pauses::default(),
            started: Instant::now(),
        };
        Ok(Arc::new(Live {
            context,
            registration,
            changes,
            state: Mutex::new(state),
        }))
    }

    pub(super) fn id(&self) -> &Arc<str> {
        &self.context.id
    }

    pub(super) fn account(&self) -> &Account {
        self.context.health.account()
    }

    pub(super) fn given(&self) -> Given {
        self.lock().given.clone()
    }

    /// Writes the component's metrics, labelled with its name.
    pub(super) fn collect(&self, page: &mut Page) {
        let Some(running) = self.running().filter(|_| self.given().shows_metrics) else {
            return;
        };
        let (path, local_id) = self.id().rsplit_once('/').unwrap_or(("", self.id()));
        let labels = [
            ("component_id", local_id),
            ("component_path", &format!("/{path}")),
        ];
        page.labelled(&labels, |page| {
            running.collect(page);
            collect_balance(self.account(), page);
        });
    }

    /// See [`alloy_component::Component::relabeled`].
    pub(super) fn relabeled(&self) -> Option<(Vec<SharedTarget>, Rules)> {
        self.running()?.relabeled()
    }

    /// See [`alloy_component::Component::stages`].
    pub(super) fn stages(&self) -> Option<Vec<alloy_component::StageCounts>> {
        Some(self.running()?.stages())
    }

    /// See [`alloy_component::Component::target`].
    pub(super) fn target(&self, key: u64) -> Option<SharedTarget> {
        self.running()?.target(key)
    }

    /// See [`alloy_component::Component::watch`].
    pub(super) fn watch(&self, watcher: Watcher) -> Result<(), Watcher> {
        match self.running() {
            Some(running) => running.watch(watcher),
            None => Err(watcher),
        }
    }

    /// Returns the arguments of the component in human-readable form.
    pub(super) fn arguments(&self) -> Vec<Argument> {
        let given = self.given();
        (self.registration.shown)(&given.block, &given.scope)
    }

    /// Returns the exports of the component in human-readable form.
    pub(super) fn exports(&self) -> Vec<serde_json::Value> {
        let exports = self.context.exports.value();
        match self.registration.exports_data {
            true => shown_private_exports(&exports),
            false => shown_exports(&exports),
        }
    }

    fn running(&self) -> Option<Arc<dyn Running>> {
        self.lock().running.clone()
    }

    /// Stores the arguments of a new configuration without passing them to the running component.
    pub(super) fn reword(&self, given: Given) {
        self.lock().given = given;
    }

    /// Starts the component.
    pub(super) fn start(&self) {
        let mut state = self.lock();
        let Some(running) = state.running.clone().filter(|_| state.task.is_none()) else {
            return;
        };
        let stop = CancellationToken::new();
        let (token, health) = (stop.child_token(), self.context.health.clone());
        let (id, changes) = (self.id().clone(), self.changes.clone());
        // Use a separate task, so that a panic ends only the component and not the agent.
        let work = alloy_system::spawn(self.account().scope(run(running, token)));
        let abort = work.abort_handle();
        let stop_signal = stop.clone();
        let watcher = alloy_system::spawn(self.account().scope(async move {
            let reason = match work.await {
                Err(error) if !error.is_cancelled() => format!("has failed: {error}"),
                _ if stop_signal.is_cancelled() => return,
                ended => ended.unwrap_or("was aborted").to_owned(),
            };
            tracing::error!(
                problem = false,
                component_id = &*id,
                reason,
                "a component has stopped working"
            );
            health.ended(reason);
            if !stop_signal.is_cancelled() {
                changes.note(|news| {
                    news.ended.insert(id);
                });
            }
        }));
        state.task = Some(Task {
            stop,
            watcher,
            work: abort,
        });
        state.started = Instant::now();
        state.was_started = true;
    }

    /// Stops the component by `deadline`. If it does not stop in time, its task is aborted.
    pub(super) async fn stop(&self, deadline: Instant) {
        let deadline = deadline.min(Instant::now() + STOP_PATIENCE);
        let Some(mut task) = self.lock().task.take() else {
            return self.hand_over(deadline).await;
        };
        task.stop.cancel();
        if timeout_at(deadline, &mut task.watcher).await.is_err() {
            tracing::error!(
                component_id = &**self.id(),
                "a component does not stop; it is ended by force"
            );
            task.work.abort();
            let _ = task.watcher.await;
        }
    }

    /// Lets a component that was never started pass on its stored data, if this member may not run it.
    async fn hand_over(&self, deadline: Instant) {
        let is_due = self.context.removal.is_suspension() && !self.lock().was_started;
        if let Some(running) = self.running().filter(|_| is_due) {
            // The data that is left stays on the volume.
            let _ = timeout_at(deadline, self.account().scope(running.hand_over())).await;
        }
    }

    /// Gives the component new arguments. Rebuilds it if it cannot accept them while running. After
    /// an error it continues with the old arguments.
    pub(super) async fn apply(&self, given: Given) -> Result<(), Diagnostics> {
        let refused = match self.running().filter(|_| self.is_up()) {
            Some(running) => {
                let update = AssertUnwindSafe(|| {
                    self.account()
                        .enter(|| running.update(&given.block, &given.scope))
                });
                match catch_unwind(update) {
                    Ok(Ok(())) => {
                        self.lock().given = given;
                        return Ok(());
                    }
                    Ok(Err(Refusal::Wrong(diagnostics))) => return Err(diagnostics),
                    Ok(Err(Refusal::Rebuild(error))) => format!("{error:#}"),
                    Err(_) => "it panicked while it applied its new arguments".to_owned(),
                }
            }
            None => "it does not work now".to_owned(),
        };
        tracing::info!(
            component_id = &**self.id(),
            reason = refused,
            "a component is restarted"
        );
        let old = self.given();
        self.rebuild(given, Some(old)).await
    }

    /// Gives the component new arguments like [`Live::apply`]. A component that waits to be revived
    /// only stores them.
    pub(super) async fn offer(&self, given: Given) -> Result<(), Diagnostics> {
        if self.is_up() {
            return self.apply(given).await;
        }
        (self.registration.check)(&given.block, &given.scope).into_result()?;
        self.reword(given);
        Ok(())
    }

    /// Sets or clears the error about the newest arguments in the component's health.
    pub(super) fn refused(&self, trouble: Option<String>) {
        self.context.health.arguments(trouble);
    }

    /// Rebuilds the component with its last arguments.
    pub(super) async fn revive(&self) -> Result<(), Diagnostics> {
        let given = self.given();
        self.rebuild(given, None).await
    }

    /// Replaces the component by a new one. The old one first releases its files; components that
    /// send to it wait. If this fails, a component with the old arguments is built instead.
    async fn rebuild(&self, given: Given, old: Option<Given>) -> Result<(), Diagnostics> {
        self.release().await;
        self.build_again(given, old).await
    }

    /// Stops the component with the usual patience.
    pub(super) async fn stop_in_time(&self) {
        self.stop(Instant::now() + STOP_PATIENCE).await;
    }

    /// Stops the component for a successor, and waits until it has released its files. Components that send to it wait.
    pub(super) async fn release(&self) {
        let is_released = self.context.exports.close();
        self.context.removal.is_for_successor(true);
        self.stop_in_time().await;
        self.context.removal.is_for_successor(false);
        let weak = self
            .lock()
            .running
            .take()
            .map(|running| Arc::downgrade(&running));
        let deadline = Instant::now() + RELEASE_PATIENCE;
        while !(is_released() && weak.as_ref().is_none_or(|weak| weak.strong_count() == 0))
            && Instant::now() < deadline
        {
            // Batches that were in progress are refused by now; the rest ends within a few turns of
            // the scheduler.
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }

    /// Makes the receivers of a released component refuse batches, because it gets no successor for which they could wait.
    pub(super) fn refuse_batches(&self) {
        for (name, placeholder) in self.registration.exports {
            self.context.exports.set(name, placeholder());
        }
    }

    /// Builds a component that was released, with the `old` arguments if that fails with the `given` ones.
    pub(super) async fn build_again(
        &self,
        given: Given,
        old: Option<Given>,
    ) -> Result<(), Diagnostics> {
        // A component that was never started must not start now.
        let is_started = self.lock().was_started;
        let result = match self.build(given).await {
            Ok(()) => Ok(()),
            Err(diagnostics) => {
                let is_old_up = match &old {
                    Some(old) => self.build(old.clone()).await.is_ok(),
                    None => false,
                };
                if !is_old_up {
                    self.context.health.ended("cannot be restarted");
                    self.changes.note(|news| {
                        news.ended.insert(self.id().clone());
                    });
                }
                Err(diagnostics)
            }
        };
        if is_started {
            self.start();
        }
        result
    }

    async fn build(&self, given: Given) -> Result<(), Diagnostics> {
        let (registration, for_build, context) =
            (self.registration, given.clone(), self.context.clone());
        self.account().forget_faults();
        // Building opens files, and the disk may be slow.
        let running = blocking(move || build(registration, &for_build, context)).await?;
        self.context.health.reborn();
        let mut state = self.lock();
        state.running = Some(running);
        state.given = given;
        Ok(())
    }

    /// Handles the end of the component: requests another attempt after the back-off.
    pub(super) fn await_revival(&self) {
        let wait = {
            let mut state = self.lock();
            if state.task.take_if(|task| task.work.is_finished()).is_none()
                && state.running.is_some()
            {
                // The component has already been rebuilt.
                return;
            }
            let ran = state.started.elapsed();
            state.pauses.after_failure(ran)
        };
        tracing::info!(
            component_id = &**self.id(),
            ?wait,
            "a component will be restarted"
        );
        let (id, changes) = (self.id().clone(), self.changes.clone());
        alloy_system::spawn(async move {
            tokio::time::sleep(wait).await;
            changes.note(|news| {
                news.due.insert(id);
            });
        });
    }

    /// Returns true if the component is running, or was never started.
    pub(super) fn is_up(&self) -> bool {
        let state = self.lock();
        let is_at_work = state
            .task
            .as_ref()
            .map_or(!state.was_started, |task| !task.work.is_finished());
        state.running.is_some() && is_at_work
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no code panics while holding it")
    }
}

impl Drop for Live {
    fn drop(&mut self) {
        self.account().close();
    }
}

/// Runs a component until it is stopped or ends, and returns the reason for the latter. A component that has lost an
/// essential task is stopped in order, so that its successor continues exactly.
async fn run(running: Arc<dyn Running>, stop: CancellationToken) -> &'static str {
    let (account, mut work) = (Account::current(), running.run(stop.clone()));
    tokio::select! {
        biased;
        () = account.task_failed() => stop.cancel(),
        () = &mut work => return "has ended by itself",
    }
    // After the timeout, the work is dropped.
    let _ = tokio::time::timeout(STOP_PATIENCE, work).await;
    "has lost one of its tasks"
}

/// Writes the balance of a component, unless it has nothing to do with items.
fn collect_balance(account: &Account, page: &mut Page) {
    let (balance, discarded) = (account.balance(), account.discarded());
    if account.flow() == Flow::Source && balance.received == 0 && discarded.is_empty() {
        return;
    }
    let mut by_fate: BTreeMap<&str, BTreeMap<&str, u64>> = BTreeMap::new();
    for one in &discarded {
        by_fate
            .entry(Fate::name(one.reason.fate))
            .or_default()
            .insert(one.reason.name, one.items);
    }
    write_metrics! { page,
        /// Items that the component has taken from other components or, as a source, from outside.
        counter("alloy_component_received_items_total") = balance.received,
        /// Items made by splitting, converting or copying, or found in a WAL, less those that were joined.
        gauge("alloy_component_added_items") = balance.added as f64,
        /// Items that the component has passed on to other components.
        counter("alloy_component_sent_items_total") = balance.sent,
        /// Items that their destination has taken.
        counter("alloy_component_delivered_items_total") = balance.delivered,
        /// Items that wait in the component's WALs.
        gauge("alloy_component_waiting_items") = balance.waiting,
        /// Items that were lost, filtered on purpose, or refused so that their sender still has them.
        counter("alloy_component_discarded_items_total", fate, reason) = by_fate,
    }
}

/// Builds a component. A panic is converted into an error.
fn build(
    registration: Registration,
    given: &Given,
    context: Context,
) -> Result<Arc<dyn Running>, Diagnostics> {
    let account = context.health.account().clone();
    let build = AssertUnwindSafe(|| {
        account.enter(|| (registration.build)(&given.block, &given.scope, context))
    });
    catch_unwind(build).unwrap_or_else(|_| {
        let message = format!("{}: it panicked when it was created", given.block.id());
        Err(Diagnostic::error(given.block.header(), message).into())
    })
}

/// Runs a function that may wait for the disk on a thread for blocking work. A panic is propagated.
pub(super) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}
