//! Receivers as values of the configuration: components export them, and others use them in `forward_to`.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use super::tap::{Shown, Tap};
use super::{ConsumeError, Consumer, Unfinished};
use crate::{Attempt, Watcher};
use alloy_config::{Capsule, CapsuleType, ConversionError, FromValue, Shared, Value};
use alloy_formats::telemetry::{LogBatch, OtlpBatch, ProfileBatch, SampleBatch};
use alloy_system::{Account, BoxFuture, Reason};

/// The longest time that a batch waits for a component that is being replaced. The old component still
/// has to send its log's last requests, and the new one has to open a file: this takes seconds.
const CHANGING_PATIENCE: Duration = Duration::from_secs(15);

const NOT_TAKEN: &str = "the component does not take data";
const REFUSED: Reason = Reason::refused(
    "not_taken",
    NOT_TAKEN,
    "Remove this cause. The senders keep the data, and offer it again.",
);
const LOST: Reason = Reason::lost(
    "not_taken",
    NOT_TAKEN,
    "Remove this cause. Scrapes and datagrams cannot be offered again.",
);

/// A receiver on its way from one component to another. The gate outlives the component behind it:
/// while that component is being replaced, batches wait, and senders do not notice. All batches pass a gate, so it
/// keeps the balance of the component.
struct Gate<B: 'static> {
    /// `None` while the component is being replaced.
    inside: watch::Sender<Option<Arc<dyn Consumer<B>>>>,
    tap: Tap,
    account: Account,
}

impl<B: Sync + 'static> Gate<B> {
    /// Passes batches to the component, or to its successor.
    async fn pass(&self, batches: &[B]) -> Result<(), ConsumeError> {
        let mut inside = self.inside.subscribe();
        let deadline = Instant::now() + CHANGING_PATIENCE;
        loop {
            let now = inside.borrow_and_update().clone();
            let refusal = match now {
                Some(consumer) => match consume(&*consumer, batches).await {
                    // The component was stopped for its replacement while it had the batch, and has
                    // taken nothing.
                    Err(closed @ ConsumeError::Closed { .. })
                        if inside.has_changed().unwrap_or(false) =>
                    {
                        closed
                    }
                    result => return result,
                },
                None => {
                    let reason = "it is being restarted".to_owned();
                    ConsumeError::Closed {
                        by: "the receiver".to_owned(),
                        reason,
                    }
                }
            };
            if !matches!(timeout_at(deadline, inside.changed()).await, Ok(Ok(()))) {
                return Err(refusal);
            }
        }
    }
}

impl<B: Shown + Sync + 'static> Gate<B> {
    /// Passes batches on, and enters them in the component's account.
    async fn take(&self, batches: &[B]) -> Result<(), ConsumeError> {
        let mut items = 0;
        for batch in batches {
            self.tap.pass(batch);
            batch.count_streams(&self.account);
            items += batch.count().1 as u64;
        }
        let refusal = if Attempt::current() == Attempt::Last {
            &LOST
        } else {
            &REFUSED
        };
        crate::arrivals::note(self.account.flow(), items);
        let passing = std::pin::pin!(self.pass(batches));
        self.account
            .take_several(batches.len() as u64, items, refusal, passing)
            .await
    }
}

#[async_trait]
impl<B: Shown + Sync + 'static> Consumer<B> for Gate<B> {
    async fn consume(&self, batch: &B) -> Result<(), ConsumeError> {
        self.take(std::slice::from_ref(batch)).await
    }

    fn takes_several(&self) -> bool {
        self.inside
            .borrow()
            .as_ref()
            .is_some_and(|consumer| consumer.takes_several())
    }

    fn takes_all_or_none(&self) -> bool {
        let inside = self.inside.borrow();
        inside
            .as_ref()
            .is_some_and(|consumer| consumer.takes_all_or_none())
    }

    async fn consume_several(&self, batches: &[B]) -> Result<(), ConsumeError> {
        self.take(batches).await
    }

    async fn durable(&self) {
        let mut inside = self.inside.subscribe();
        // An error would mean that the gate no longer exists, but `self` is the gate.
        if let Ok(Some(consumer)) = inside
            .wait_for(Option::is_some)
            .await
            .map(|now| now.clone())
        {
            consumer.durable().await;
        }
    }

    fn joins(&self) -> bool {
        self.inside
            .borrow()
            .as_ref()
            .is_none_or(|consumer| consumer.joins())
    }

    fn unfinished(&self, batch: &B) -> Option<Unfinished> {
        match self.inside.borrow().clone() {
            Some(consumer) => consumer.unfinished(batch),
            // The next receiver may join lines.
            None => Some(Unfinished {
                from: 0,
                wait: CHANGING_PATIENCE,
            }),
        }
    }

    fn remembers(&self) -> bool {
        self.inside
            .borrow()
            .as_ref()
            .is_some_and(|consumer| consumer.remembers())
    }

    fn remember(&self, earlier: &B) {
        let now = self.inside.borrow().clone();
        if let Some(consumer) = now {
            consumer.remember(earlier);
        }
    }

    fn uncopied_age(&self) -> Duration {
        // The component that replaces this one opens its WAL.
        let now = self.inside.borrow().clone();
        now.map_or(Duration::MAX, |consumer| consumer.uncopied_age())
    }

    fn destination(&self) -> Option<String> {
        let now = self.inside.borrow().clone();
        now?.destination()
    }

    fn needs_types(&self) -> bool {
        // The component that replaces this one may need them.
        let now = self.inside.borrow().clone();
        now.is_none_or(|consumer| consumer.needs_types())
    }

    fn paths(&self) -> Option<Vec<crate::SeriesPath>> {
        let now = self.inside.borrow().clone();
        now?.paths()
    }

    async fn flush(&self) {
        let now = self.inside.borrow().clone();
        if let Some(consumer) = now {
            consumer.flush().await;
        }
    }
}

/// Offers one batch or several.
pub(crate) fn consume<'a, B: Sync + 'static>(
    consumer: &'a dyn Consumer<B>,
    batches: &'a [B],
) -> BoxFuture<'a, Result<(), ConsumeError>> {
    match batches {
        [batch] => consumer.consume(batch),
        _ => consumer.consume_several(batches),
    }
}

/// The receiver in a configuration that is only checked.
struct Nobody;

#[async_trait]
impl<B: Sync + 'static> Consumer<B> for Nobody {
    async fn consume(&self, _batch: &B) -> Result<(), ConsumeError> {
        Err(ConsumeError::Closed {
            by: "the check".to_owned(),
            reason: "nothing runs".to_owned(),
        })
    }
}

impl CapsuleType for Gate<LogBatch> {
    const NAME: &'static str = "LogsReceiver";
}

impl CapsuleType for Gate<SampleBatch> {
    const NAME: &'static str = "MetricsReceiver";
}

impl CapsuleType for Gate<ProfileBatch> {
    const NAME: &'static str = "ProfilesReceiver";
}

impl CapsuleType for Gate<OtlpBatch> {
    const NAME: &'static str = "otelcol.Consumer";
}

/// True if a component with these exports can receive data.
pub fn has_receiver(exports: &Value) -> bool {
    receiver(exports).is_some()
}

/// Shows a watcher the data that is sent to a component with these exports. Returns false if the
/// component has no receiver.
pub fn watch(exports: &Value, watcher: Watcher) -> bool {
    receiver(exports).map(|gate| gate.watch(watcher)).is_some()
}

/// Returns the gate among the exports. No component has two.
fn receiver(exports: &Value) -> Option<Arc<dyn AnyGate>> {
    let Value::Object(fields) = exports else {
        return None;
    };
    fields.values().find_map(as_gate)
}

fn gate<B: Sync>(receiver: Arc<dyn Consumer<B>>) -> Value
where
    Gate<B>: CapsuleType,
{
    let inside = watch::Sender::new(Some(receiver));
    Capsule::new(Arc::new(Gate {
        inside,
        tap: Tap::default(),
        account: Account::current(),
    }))
    .into()
}

impl Shared for dyn Consumer<LogBatch> {
    fn into_value(self: Arc<Self>) -> Value {
        gate(self)
    }

    fn from_value(value: &Value) -> Result<Arc<Self>, ConversionError> {
        Arc::<Gate<LogBatch>>::from_value(value).map(|gate| gate as Arc<Self>)
    }
}

impl Shared for dyn Consumer<SampleBatch> {
    fn into_value(self: Arc<Self>) -> Value {
        gate(self)
    }

    fn from_value(value: &Value) -> Result<Arc<Self>, ConversionError> {
        Arc::<Gate<SampleBatch>>::from_value(value).map(|gate| gate as Arc<Self>)
    }
}

impl Shared for dyn Consumer<ProfileBatch> {
    fn into_value(self: Arc<Self>) -> Value {
        gate(self)
    }

    fn from_value(value: &Value) -> Result<Arc<Self>, ConversionError> {
        Arc::<Gate<ProfileBatch>>::from_value(value).map(|gate| gate as Arc<Self>)
    }
}

impl Shared for dyn Consumer<OtlpBatch> {
    fn into_value(self: Arc<Self>) -> Value {
        gate(self)
    }

    fn from_value(value: &Value) -> Result<Arc<Self>, ConversionError> {
        Arc::<Gate<OtlpBatch>>::from_value(value).map(|gate| gate as Arc<Self>)
    }
}

/// The operations on a gate that do not depend on the type of its batches.
trait AnyGate {
    fn close(&self) -> Box<dyn Fn() -> bool + Send>;
    fn adopt(&self, new: &Capsule) -> bool;
    fn watch(&self, watcher: Watcher);
}

impl<B: Sync + 'static> AnyGate for Gate<B>
where
    Gate<B>: CapsuleType,
{
    fn close(&self) -> Box<dyn Fn() -> bool + Send> {
        let inside = self
            .inside
            .send_replace(None)
            .map(|inside| Arc::downgrade(&inside));
        Box::new(move || {
            inside
                .as_ref()
                .is_none_or(|inside| inside.strong_count() == 0)
        })
    }

    fn adopt(&self, new: &Capsule) -> bool {
        let Some(new) = new.downcast::<Gate<B>>() else {
            return false;
        };
        self.inside.send_replace(new.inside.borrow().clone());
        true
    }

    fn watch(&self, watcher: Watcher) {
        self.tap.add(watcher);
    }
}

fn as_gate(value: &Value) -> Option<Arc<dyn AnyGate>> {
    let Value::Capsule(capsule) = value else {
        return None;
    };
    fn is<B: Sync + 'static>(capsule: &Capsule) -> Option<Arc<dyn AnyGate>>
    where
        Gate<B>: CapsuleType,
    {
        capsule
            .downcast::<Gate<B>>()
            .map(|gate| gate as Arc<dyn AnyGate>)
    }
    is::<LogBatch>(capsule)
        .or_else(|| is::<SampleBatch>(capsule))
        .or_else(|| is::<OtlpBatch>(capsule))
        .or_else(|| is::<ProfileBatch>(capsule))
}

/// Closes a receiver until another one replaces it. The returned function tells whether all users
/// have released the old one.
pub(crate) fn close(value: &Value) -> Option<Box<dyn Fn() -> bool + Send>> {
    as_gate(value).map(|gate| gate.close())
}

/// Replaces an old receiver by a new one of the same type. Returns false if the values are not two
/// receivers of one type.
pub(crate) fn adopt(old: &Value, new: &Value) -> bool {
    match (as_gate(old), new) {
        (Some(old), Value::Capsule(new)) => old.adopt(new),
        _ => false,
    }
}

/// A placeholder for an export in a configuration that is only checked: the export's name, and a
/// value of its type.
pub type ExportType = (&'static str, fn() -> Value);

/// Placeholders for [`Component::EXPORTS`](super::Component::EXPORTS).
pub mod export {
    use super::*;

    /// A list of targets.
    pub fn targets() -> Value {
        Value::Unknown("array")
    }

    /// A receiver of metrics, for `forward_to`.
    pub fn metrics_receiver() -> Value {
        gate::<SampleBatch>(Arc::new(Nobody))
    }

    /// A receiver of logs, for `forward_to`.
    pub fn logs_receiver() -> Value {
        gate::<LogBatch>(Arc::new(Nobody))
    }

    /// A receiver of profiles, for `forward_to`.
    pub fn profiles_receiver() -> Value {
        gate::<ProfileBatch>(Arc::new(Nobody))
    }

    /// A receiver of OTLP, for `output`.
    pub fn otel_consumer() -> Value {
        gate::<OtlpBatch>(Arc::new(Nobody))
    }

    /// Any type.
    pub fn anything() -> Value {
        Value::ANYTHING
    }
}
