//! [`OwnThread`]: a thread with its own sockets and timers, for tasks that no other work may delay.

use std::io;

use tokio::runtime::{Builder, Handle, Runtime};

/// A runtime of one thread. Dropping it ends its tasks.
///
/// IMPORTANT: these tasks must not log, use files, compute for long, or take a lock that is held during such work.
pub struct OwnThread(Option<Runtime>);

impl OwnThread {
    /// Starts the thread.
    pub fn start(name: &str) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name(name)
            .enable_all()
            .build()?;
        Ok(OwnThread(Some(runtime)))
    }

    /// Returns the handle that starts tasks on the thread. They have to open their sockets themselves, because a socket is
    /// watched by the runtime that has opened it.
    pub fn handle(&self) -> &Handle {
        self.0.as_ref().expect("only `drop` takes it").handle()
    }
}

impl Drop for OwnThread {
    fn drop(&mut self) {
        // The owner may be a task, which must not wait for a thread.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
