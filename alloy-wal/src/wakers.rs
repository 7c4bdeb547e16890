//! The tasks and threads that wait for a change of the log.

use std::cell::OnceCell;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

/// The maximum number of stored wakers. Further ones are woken at once, so that their tasks poll
/// again.
const WAKERS_MAX: usize = 1024;

/// The wakers to be woken at the next change. They are woken without holding the log's lock,
/// because a waker may run foreign code.
#[derive(Default)]
pub(crate) struct Wakers {
    on_any_change: Vec<Waker>,
    /// An append does not wake these.
    on_progress: Vec<Waker>,
}

impl Wakers {
    pub(crate) fn register(&mut self, context: &Context<'_>) {
        register(&mut self.on_any_change, context);
    }

    pub(crate) fn register_for_progress(&mut self, context: &Context<'_>) {
        register(&mut self.on_progress, context);
    }

    pub(crate) fn waits_for_append(&self) -> bool {
        !self.on_any_change.is_empty()
    }

    /// Removes and returns all wakers, to be woken with [`wake`] after unlocking.
    pub(crate) fn take(&mut self) -> Vec<Waker> {
        let mut all = self.take_after_append();
        all.append(&mut self.on_progress);
        all
    }

    /// Does the same for the wakers that an append wakes.
    pub(crate) fn take_after_append(&mut self) -> Vec<Waker> {
        std::mem::take(&mut self.on_any_change)
    }
}

fn register(wakers: &mut Vec<Waker>, context: &Context<'_>) {
    if wakers.iter().any(|known| known.will_wake(context.waker())) {
        return;
    }
    if wakers.len() >= WAKERS_MAX {
        context.waker().wake_by_ref();
        return;
    }
    wakers.push(context.waker().clone());
}

pub(crate) fn wake(wakers: Vec<Waker>) {
    wakers.into_iter().for_each(Waker::wake);
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Returns the waker that unparks the current thread. A thread has only one: with a new one for each
/// wait, those whose time was over would pile up in the log until its next change.
pub(crate) fn thread_waker() -> Waker {
    let new = || Waker::from(Arc::new(Unpark(thread::current())));
    thread_local!(static WAKER: OnceCell<Waker> = const { OnceCell::new() });
    // A thread that is ending may have lost its variable.
    WAKER
        .try_with(|waker| waker.get_or_init(new).clone())
        .unwrap_or_else(|_| new())
}

/// Runs the future in the current thread. Returns `None` if it is not ready after `timeout`.
pub(crate) fn block_on<T>(future: impl Future<Output = T>, timeout: Duration) -> Option<T> {
    let until = Instant::now().checked_add(timeout);
    let waker = thread_waker();
    let mut future = pin!(future);
    loop {
        if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
            return Some(output);
        }
        let left = until.map_or(timeout, |until| {
            until.saturating_duration_since(Instant::now())
        });
        if left.is_zero() {
            return None;
        }
        thread::park_timeout(left);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::{Log, Options, Wal};

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn only_an_append_does_not_wake_a_task_that_waits_for_progress() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let log = Log::open(directory.path(), Options::default()).expect("opens");
        let wakes = |change: &dyn Fn() -> bool| {
            let count = Arc::new(Count::default());
            let waker = Waker::from(count.clone());
            let polled = log.poll_progress(&mut Context::from_waker(&waker), &log.watermarks());
            assert!(polled.is_pending() && change());
            count.0.load(Ordering::Relaxed)
        };
        assert_eq!(wakes(&|| log.append(&[b"a"], 0).is_ok()), 0);
        assert_eq!(wakes(&|| log.write().is_ok()), 1);
        assert_eq!(wakes(&|| log.sync().is_ok()), 1);
        assert_eq!(wakes(&|| log.close().is_ok()), 1);
    }
}
