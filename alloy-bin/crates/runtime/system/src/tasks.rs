//! The results of tasks.

use tokio::task::{JoinError, JoinHandle};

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
