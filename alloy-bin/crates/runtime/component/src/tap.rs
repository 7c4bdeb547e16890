//! Live debugging: a tap shows watchers everything that is sent to a component's receiver, or that a
//! component sends.

use std::any::Any;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use async_trait::async_trait;

use crate::{
    ConsumeError, Consumer, Fanout, Item, MetricsReceiver, TEXT_MAX, Watcher, watcher::shown_labels,
};
use alloy_formats::telemetry::{LogBatch, OtlpBatch, ProfileBatch, SampleBatch, Signal};
use alloy_system::{Account, Flow};

static OTLP_PRINTER: OnceLock<fn(&OtlpBatch, usize) -> String> = OnceLock::new();

/// Sets the function that prints the first bytes of an OTLP message for watchers. Without one, they see only the
/// number of items and the size. The program passes it in, so that this crate and its users need no OTLP decoder.
/// Only the first call has an effect.
pub fn set_otlp_printer(print: fn(&OtlpBatch, usize) -> String) {
    OTLP_PRINTER.get_or_init(|| print);
}

/// The tap of one receiver. Without watchers, it costs one load of a flag per batch.
#[derive(Default)]
pub(crate) struct Tap {
    is_watched: AtomicBool,
    watchers: Mutex<Vec<Watcher>>,
}

impl Tap {
    /// Adds a watcher, who sees the batches that pass until it disconnects.
    pub(crate) fn add(&self, watcher: Watcher) {
        let mut watchers = self.watchers();
        watchers.retain(|watcher| !watcher.is_gone());
        watchers.push(watcher);
        self.is_watched.store(true, Ordering::Relaxed);
    }

    /// Shows a batch to all watchers.
    pub(crate) fn pass(&self, batch: &impl Shown) {
        if !self.is_watched.load(Ordering::Relaxed) {
            return;
        }
        let mut watchers = self.watchers();
        watchers.retain(|watcher| !watcher.is_gone());
        self.is_watched
            .store(!watchers.is_empty(), Ordering::Relaxed);
        watchers.iter().for_each(|watcher| watcher.see(batch));
    }

    fn watchers(&self) -> MutexGuard<'_, Vec<Watcher>> {
        self.watchers
            .lock()
            .expect("no code panics while holding it")
    }
}

/// The way out of a component that makes samples itself. Watchers see the samples that it sends.
#[derive(Default)]
pub struct Outlet(Arc<Tap>);

impl Outlet {
    /// Creates a fan-out to these receivers that watchers can see.
    pub fn fanout(&self, mut receivers: Vec<MetricsReceiver>) -> Fanout<SampleBatch> {
        if !receivers.is_empty() {
            // It comes last: batches are shown when the others have taken them.
            receivers.push(self.0.clone());
        }
        Fanout::new(receivers)
    }

    /// Adds a watcher, who sees the samples until it disconnects.
    pub fn watch(&self, watcher: Watcher) {
        self.0.add(watcher);
    }
}

#[async_trait]
impl Consumer<SampleBatch> for Tap {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        self.pass(batch);
        Ok(())
    }
}

/// A batch whose content can be shown in human-readable form.
pub(crate) trait Shown {
    /// Returns Alloy's name for the kind of the items, and their number.
    fn count(&self) -> (&'static str, usize);

    /// Offers each item of the batch to the watcher.
    fn show(&self, watcher: &Watcher);

    /// Counts the streams of the batch in the account of a component that stores them.
    fn count_streams(&self, _account: &Account) {}
}

/// Returns the number of items in a batch of one of the agent's types, and 0 for any other value.
pub(crate) fn items(batch: &dyn Any) -> u64 {
    fn of<B: Shown + 'static>(batch: &dyn Any) -> Option<usize> {
        batch.downcast_ref::<B>().map(|batch| batch.count().1)
    }
    let items = of::<SampleBatch>(batch)
        .or_else(|| of::<LogBatch>(batch))
        .or_else(|| of::<OtlpBatch>(batch))
        .or_else(|| of::<ProfileBatch>(batch));
    items.unwrap_or(0) as u64
}

impl Shown for LogBatch {
    fn count(&self) -> (&'static str, usize) {
        ("loki_log", self.len())
    }

    fn count_streams(&self, account: &Account) {
        if matches!(account.flow(), Flow::Stores | Flow::FiltersAndStores) {
            let mut counts = account.counts();
            for stream in &self.streams {
                counts.add_stream(stream.labels.as_ref().fingerprint(), stream.labels.iter());
            }
        }
    }

    fn show(&self, watcher: &Watcher) {
        for stream in &self.streams {
            for entry in &stream.entries {
                watcher.offer(|| {
                    let item = Item::of_line(&stream.labels, entry);
                    watcher.relabeled(item, stream.labels.as_ref().iter())
                });
            }
        }
    }
}

impl Shown for SampleBatch {
    fn count(&self) -> (&'static str, usize) {
        ("prometheus_metric", self.len())
    }

    fn show(&self, watcher: &Watcher) {
        for sample in self.iter() {
            watcher.offer(|| {
                let text = match sample.histogram() {
                    Some(histogram) => format!("{histogram:?}"),
                    None => sample.value.to_string(),
                };
                let item = Item::new(
                    "sample",
                    Some(sample.timestamp_ms),
                    shown_labels(sample.labels.iter()),
                    text,
                );
                watcher.relabeled(item, sample.labels.iter())
            });
        }
    }
}

impl Shown for ProfileBatch {
    fn count(&self) -> (&'static str, usize) {
        ("profile", self.profiles.len())
    }

    fn show(&self, watcher: &Watcher) {
        for profile in &self.profiles {
            watcher.offer(|| {
                let labels = profile.labels.as_ref();
                let text = format!("{} bytes", profile.bytes());
                let item = Item::new(
                    "profile",
                    Some(profile.taken_ms),
                    shown_labels(labels.iter()),
                    text,
                );
                watcher.relabeled(item, labels.iter())
            });
        }
    }
}

impl Shown for OtlpBatch {
    fn count(&self) -> (&'static str, usize) {
        let kind = match self.signal {
            Signal::Metrics => "otel_metric",
            Signal::Logs => "otel_log",
            Signal::Traces => "otel_trace",
        };
        (kind, self.items as usize)
    }

    fn show(&self, watcher: &Watcher) {
        watcher.offer(|| {
            let labels = format!("{} items, {} bytes", self.items, self.body.len());
            let text = OTLP_PRINTER
                .get()
                .map(|print| print(self, TEXT_MAX))
                .unwrap_or_default();
            Item::new(self.signal.name(), None, labels, text)
        });
    }
}
