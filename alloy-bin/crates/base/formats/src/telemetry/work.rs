//! Records the agent's own work that may take long, to show where time is spent. Nothing is
//! recorded unless the configuration has a `tracing` block; without it, starting a piece of work
//! costs only one atomic read.

use std::fmt::Display;
use std::hash::{BuildHasher as _, RandomState};
use std::mem::take;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime};

/// The maximum number of finished pieces that wait to be fetched. They take 2 MiB.
const WAITING_MAX: usize = 4096;

/// The share of pieces that are recorded, as a fraction of 2^64.
static SHARE: AtomicU64 = AtomicU64::new(0);
static WAITING: Mutex<Waiting> = Mutex::new(Waiting {
    done: Vec::new(),
    left_out: 0,
});

struct Waiting {
    done: Vec<WorkDone>,
    left_out: u64,
}

/// A piece of work that ends when this value is dropped.
#[must_use]
pub struct Work(Option<Box<(WorkDone, Instant)>>);

/// A finished piece of work.
#[derive(Debug)]
pub struct WorkDone {
    /// The name of the work.
    pub name: &'static str,
    /// The time at which the work began.
    pub began: SystemTime,
    /// The duration of the work.
    pub took: Duration,
    /// Details of the work, as names and values.
    pub attributes: Vec<(&'static str, String)>,
    /// The error, if the work has failed.
    pub error: Option<String>,
}

impl Work {
    /// Starts a piece of work.
    pub fn begin(name: &'static str) -> Work {
        let share = SHARE.load(Ordering::Relaxed);
        if share == 0 || random() > share {
            return Work(None);
        }
        let (began, took) = (SystemTime::now(), Duration::ZERO);
        Work(Some(Box::new((
            WorkDone {
                name,
                began,
                took,
                attributes: Vec::new(),
                error: None,
            },
            Instant::now(),
        ))))
    }

    /// Adds a detail to the work.
    pub fn set(&mut self, name: &'static str, value: impl Display) {
        if let Some(noted) = &mut self.0 {
            noted.0.attributes.push((name, value.to_string()));
        }
    }

    /// Marks the work as failed.
    pub fn failed(&mut self, why: impl Display) {
        if let Some(noted) = &mut self.0 {
            noted.0.error = Some(why.to_string());
        }
    }
}

impl Drop for Work {
    fn drop(&mut self) {
        let Some((mut done, began)) = self.0.take().map(|noted| *noted) else {
            return;
        };
        done.took = began.elapsed();
        let mut waiting = waiting();
        if waiting.done.len() < WAITING_MAX {
            waiting.done.push(done);
        } else {
            waiting.left_out += 1;
        }
    }
}

/// Sets the share of all work that is recorded from now on, from 0 to 1.
pub fn note_work(share: f64) {
    SHARE.store((share * u64::MAX as f64) as u64, Ordering::Relaxed);
}

/// Returns the work that was finished since the last call, and the number of further pieces that
/// were lost because the buffer was full.
pub fn take_work() -> (Vec<WorkDone>, u64) {
    let mut waiting = waiting();
    (take(&mut waiting.done), take(&mut waiting.left_out))
}

fn waiting() -> MutexGuard<'static, Waiting> {
    WAITING.lock().expect("no code panics while holding it")
}

/// Returns a random number. It is not suitable for cryptographic keys.
pub fn random() -> u64 {
    RandomState::new().hash_one(0)
}
