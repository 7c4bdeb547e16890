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
pub(crate) struct Wakers(Vec<Waker>);

impl Wakers {
    pub(crate) fn register(&mut self, context: &Context<'_>) {
        if self.0.iter().any(|known| known.will_wake(context.waker())) {
            return;
        }
        if self.0.len() >= WAKERS_MAX {
            context.waker().wake_by_ref();
            return;
        }
        self.0.push(context.waker().clone());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes and returns all wakers, to be woken with [`wake`] after unlocking.
    pub(crate) fn take(&mut self) -> Vec<Waker> {
        std::mem::take(&mut self.0)
    }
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
