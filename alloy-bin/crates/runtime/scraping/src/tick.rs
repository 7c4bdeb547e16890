//! Scrapes that are due at the same time, in one task. All requests are sent, then all pages are read, and then the samples
//! are passed on together. So a tick has one timer, one write to each WAL, one to the file of slots, and one update of the
//! owners.
//!
//! A target takes part only if its last scrape was quick and small. A scrape that is late, large or failing this time leaves
//! the tick for a task of its own. Each time a quick target turns slow, the samples of the others wait for up to 50 ms.
//! Their timestamps and durations stay the same.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::schedule::Clocks;
use super::scrape_loop::Inbox;
use super::settings::Settings;
use super::target::{Scrape, Scraped, Target, Targets};
use alloy_system::{essential, spawn};

/// The longest wait for the pages of a tick: half of the longest time between two ticks.
const PATIENCE_MAX: Duration = Duration::from_millis(50);
/// The patience is also at most this part of a target's interval.
const INTERVAL_PART: u32 = 100;
/// The most targets of a tick. Tokio makes a task yield after 128 reads or writes, and all requests should leave before that.
const TARGETS_MAX: usize = 64;
/// The most memory for the samples of one page, which is enough for some 5,000.
const PAGE_BYTES_MAX: usize = 2 << 20;
/// The most memory for the samples of a tick. They take less than 10 ms, and further ticks can run on other threads.
const TICK_BYTES_MAX: usize = 4 * PAGE_BYTES_MAX;

/// Targets that are scraped together.
pub(crate) struct Tick {
    targets: Targets,
    /// The longest wait for their pages. `None`: there is one target, which is not expected to be quick and small.
    patience: Option<Duration>,
    /// The memory that their last pages have taken.
    last_bytes: usize,
}

impl Tick {
    /// Divides the due targets into ticks.
    pub(crate) fn form(due: Targets) -> Vec<Tick> {
        let (mut ticks, mut alone) = (Vec::<Tick>::new(), Vec::new());
        for target in due {
            let Some(last_bytes) = bytes_if_admitted(&target) else {
                alone.push(Tick::of(target, None, 0));
                continue;
            };
            let patience = Some(patience(target.settings()));
            match ticks.last_mut() {
                Some(tick) if tick.has_room_for(&target, last_bytes) => {
                    tick.patience = tick.patience.min(patience);
                    tick.last_bytes += last_bytes;
                    tick.targets.push(target);
                }
                _ => ticks.push(Tick::of(target, patience, last_bytes)),
            }
        }
        ticks.extend(alone);
        ticks
    }

    fn of(target: Box<Target>, patience: Option<Duration>, last_bytes: usize) -> Self {
        Tick {
            targets: vec![target],
            patience,
            last_bytes,
        }
    }

    /// Scrapes the targets, and returns each of them to the loop.
    pub(crate) async fn run(self, inbox: Arc<Inbox>) {
        let mut scrapes = begin(self.targets, &inbox);
        let Some(patience) = self.patience else {
            if let Some(scrape) = scrapes.pop() {
                // The box keeps the future of a tick small.
                Box::pin(run_alone(scrape, inbox)).await;
            }
            return;
        };
        let receiving = join_all(scrapes.iter_mut().map(Scrape::receive));
        // An error means that some pages are late.
        let _ = tokio::time::timeout(patience, receiving).await;
        let scraped = read_small_pages(scrapes, &inbox);
        inbox.put(Scraped::pass_on(scraped, inbox.note()).await);
    }

    fn has_room_for(&self, target: &Target, last_bytes: usize) -> bool {
        // The rest of the memory is for pages that have grown.
        let fits = self.last_bytes + last_bytes <= TICK_BYTES_MAX - PAGE_BYTES_MAX;
        fits && self.targets.len() < TARGETS_MAX && self.targets[0].has_receivers_of(target)
    }
}

/// Returns the memory of the target's last page, if it may share a tick with others.
fn bytes_if_admitted(target: &Target) -> Option<usize> {
    let cost = target.last_cost()?;
    let is_quick = cost.duration() < patience(target.settings());
    (is_quick && cost.memory_bytes() <= PAGE_BYTES_MAX).then_some(cost.memory_bytes())
}

fn patience(settings: &Settings) -> Duration {
    PATIENCE_MAX
        .min(settings.interval / INTERVAL_PART)
        .min(settings.limits.timeout)
}

/// Begins the scrapes. Targets that may not begin return to the loop.
fn begin(targets: Targets, inbox: &Inbox) -> Vec<Scrape> {
    let now = Clocks::read();
    let (mut scrapes, mut idle) = (Vec::with_capacity(targets.len()), Targets::new());
    for mut target in targets {
        if let Some(series) = inbox.take_series(target.id()) {
            target.add_series(&series);
        }
        match Scrape::begin(target, now) {
            Ok(scrape) => scrapes.push(scrape),
            Err(target) => idle.push(target),
        }
    }
    inbox.put(idle);
    scrapes
}

/// Reads the pages that have come and are small. Each other scrape gets a task of its own.
fn read_small_pages(scrapes: Vec<Scrape>, inbox: &Arc<Inbox>) -> Vec<Scraped> {
    let (mut all, mut free_bytes) = (Vec::with_capacity(scrapes.len()), TICK_BYTES_MAX);
    for mut scrape in scrapes {
        let Some(reply) = scrape.read_small(free_bytes.min(PAGE_BYTES_MAX)) else {
            spawn(essential(run_alone(scrape, inbox.clone())));
            continue;
        };
        let scraped = scrape.complete(reply);
        free_bytes -= scraped.memory_bytes();
        all.push(scraped);
    }
    all
}

/// Completes a scrape that shares its task with no other.
async fn run_alone(scrape: Scrape, inbox: Arc<Inbox>) {
    let targets = match scrape.complete_alone().await {
        Ok(scraped) => scraped.pass_on_alone(inbox.note()).await,
        Err(target) => vec![target],
    };
    inbox.put(targets);
}

#[cfg(test)]
impl Tick {
    pub(crate) fn with_patience(targets: Targets, patience: Duration) -> Self {
        Tick {
            targets,
            patience: Some(patience),
            last_bytes: 0,
        }
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.targets.iter().map(|target| target.id()).collect()
    }
}
