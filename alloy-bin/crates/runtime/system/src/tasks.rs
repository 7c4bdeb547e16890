//! The start, the supervision and the results of tasks. All tasks of the agent start here, so each has an [`Account`].

use std::pin::Pin;
use std::time::Duration;

use tokio::task::{JoinError, JoinHandle};
use tokio::time::Instant;

use crate::{Account, Fault, report};

/// A future whose code is compiled once, in the crate that makes it.
///
/// The body of an `async fn` becomes machine code in each crate that awaits it, with all that it
/// awaits in turn. So a large one that several crates use awaits a plain function with this result.
pub type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The pause between a failure and the next start. It is doubled each time, up to the limit.
const PAUSE: std::ops::Range<Duration> = Duration::from_secs(1)..Duration::from_secs(60);
/// The running time after which earlier failures no longer count.
const FORGIVEN_AFTER: Duration = Duration::from_secs(300);

const BUG: &str = "This is a bug in the agent. Report it with the agent's log.";
const PANICKED: Fault = Fault::error("Task failed", "a task has panicked", BUG);
const ENDED: Fault = Fault::error(
    "Task failed",
    "a background task has ended and is started again",
    BUG,
);

/// Starts a task with the current account. Use it for work that ends, such as a request.
pub fn spawn<F: Future<Output: Send + 'static> + Send + 'static>(work: F) -> JoinHandle<F::Output> {
    // With `dyn`, tokio's code for a task is compiled once for each type of result, not for each caller.
    let work: Pin<Box<dyn Future<Output = F::Output> + Send>> = Box::pin(work);
    tokio::spawn(inherit(work))
}

/// Runs a function with the current account on a thread for blocking work.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    spawn_boxed(Box::new(work))
}

fn spawn_boxed<T: Send + 'static>(work: Box<dyn FnOnce() -> T + Send>) -> JoinHandle<T> {
    let account = Account::current();
    tokio::task::spawn_blocking(move || account.enter(work))
}

/// Gives the current account to a future that becomes a task of a `JoinSet`.
pub fn inherit<F: Future>(work: F) -> impl Future<Output = F::Output> + use<F> {
    Account::current().scope(work)
}

/// Does the same as [`inherit`] for a task without which its component does not work. If the task panics, the component
/// is built again after a [pause](Pauses).
pub fn essential<F: Future>(work: F) -> impl Future<Output = F::Output> + use<F> {
    // Without the box, the task would have room for two copies of the future.
    let work = Box::pin(work);
    inherit(async move {
        let _guard = FailOnPanic(Account::current());
        work.await
    })
}

/// Starts a task that must run until it is aborted. If its future ends or panics, this is reported, and `work` makes a new
/// one after a [pause](Pauses).
pub fn supervise<F>(name: &'static str, work: impl Fn() -> F + Send + 'static) -> JoinHandle<()>
where
    F: Future<Output = ()> + Send + 'static,
{
    spawn(async move {
        let mut pauses = Pauses::default();
        loop {
            let (started, mut task) = (Instant::now(), tokio::task::JoinSet::new());
            task.spawn(inherit(work()));
            if task
                .join_next()
                .await
                .is_some_and(|ended| ended.is_err_and(|error| error.is_cancelled()))
            {
                // The runtime ends.
                return;
            }
            report(&ENDED, name);
            tokio::time::sleep(pauses.after_failure(started.elapsed())).await;
        }
    })
}

/// Makes each panic of the process a problem of the account in which it happens.
pub fn report_panics() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print(panic);
        let (account, detail) = (Account::current(), panic.to_string().replace('\n', " "));
        // This thread may hold a lock of the account or of the agent's log.
        let _ =
            std::thread::Builder::new().spawn(move || account.enter(|| report(&PANICKED, detail)));
    }));
}

/// The growing pauses before the restarts of a task or a component.
#[derive(Debug, Default)]
pub struct Pauses {
    failures: u32,
}

impl Pauses {
    /// Returns the pause after a run of this length.
    pub fn after_failure(&mut self, ran: Duration) -> Duration {
        let earlier = if ran > FORGIVEN_AFTER {
            0
        } else {
            self.failures
        };
        self.failures = earlier.saturating_add(1);
        PAUSE
            .start
            .saturating_mul(1 << earlier.min(16))
            .min(PAUSE.end)
    }
}

struct FailOnPanic(Account);

impl Drop for FailOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.0.fail_task();
        }
    }
}

/// Returns the result of a task that nobody aborts. If the task has panicked, the panic continues here.
pub fn finished<T>(result: Result<T, JoinError>) -> T {
    result.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
}

/// Waits for a task; without one, this waits forever. Cancelling it is safe: the task continues.
pub async fn join<T>(task: &mut Option<JoinHandle<T>>) -> T {
    match task {
        Some(task) => finished(task.await),
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Flow;

    #[tokio::test(start_paused = true)]
    async fn a_task_that_ends_is_reported_and_restarted_after_growing_pauses() {
        let (account, began) = (Account::new("a".into(), Flow::Source), Instant::now());
        let (started, mut starts) = tokio::sync::mpsc::unbounded_channel();
        let work = move || {
            let second = began.elapsed().as_secs();
            started.send(second).unwrap();
            async move { assert!(second < 3, "later runs panic") }
        };
        let task = account.enter(|| supervise("the example", work));
        for second in [0, 1, 3, 7, 15, 31, 63, 123] {
            assert_eq!(starts.recv().await, Some(second));
        }
        task.abort();
        assert!(account.problems()[0].detail.ends_with("the example"));
    }

    #[tokio::test]
    async fn the_panic_of_an_essential_task_reaches_its_account() {
        let account = Account::new("a".into(), Flow::Source);
        let panics = async {
            account
                .enter(|| spawn(essential(async { panic!("on purpose") })))
                .await
        };
        let ((), result): (_, Result<(), _>) = tokio::join!(account.task_failed(), panics);
        assert!(result.unwrap_err().is_panic());
    }
}
