//! The processors that execute OTTL: reading statements, passing messages on, and errors.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::output::{DebugMetrics, Output};
use alloy_component::{
    Component, ConsumeError, Consumer, ExportType, Flow, OtelConsumer, Reason, discard_otlp, export,
};
use alloy_config::{Body, ConversionError, Decode, FromValue, Value};
use alloy_formats::telemetry::{Collect, OtlpBatch, Page, Signal, metrics, write_metrics};
use alloy_ottl::{Context, ErrorMode, Fault, Refused, Report};

const FAILED: Reason = Reason::lost(
    "statement_failed",
    "a statement has failed, so its whole message is dropped",
    "Correct the statement, or set `error_mode = \"ignore\"`.",
);

/// The argument `error_mode`.
#[derive(Clone, Copy, Default)]
pub struct Mode(pub ErrorMode);

impl FromValue for Mode {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let value = lower_case(value);
        let choices = [
            ("ignore", ErrorMode::Ignore),
            ("silent", ErrorMode::Silent),
            ("propagate", ErrorMode::Propagate),
        ];
        ConversionError::one_of(&value, &choices).map(Mode)
    }

    fn told(&self) -> Option<String> {
        let name = match self.0 {
            ErrorMode::Ignore => "ignore",
            ErrorMode::Silent => "silent",
            ErrorMode::Propagate => "propagate",
        };
        name.to_owned().told()
    }
}

/// The argument `context`.
#[derive(Clone, Copy)]
struct Named(Context);

impl FromValue for Named {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = Context::ALL.map(|context| (context.name(), context));
        ConversionError::one_of(&lower_case(value), &choices).map(Named)
    }
}

/// Names may be written in any letter case.
fn lower_case(value: &Value) -> Value {
    match value {
        Value::String(text) => Value::from(text.to_lowercase()),
        other => other.clone(),
    }
}

/// Reads the argument `context`, which must be one of the signal's.
pub(crate) fn read_context(body: &mut Body<'_>, signal: Signal) -> Option<Context> {
    let Named(context) = body.optional("context", None)?;
    let known = Context::of(signal);
    if !known.contains(&context) {
        let names: Vec<String> = known
            .iter()
            .map(|context| format!("{:?}", context.name()))
            .collect();
        body.error_at(
            "context",
            format!("{} have the contexts {}", signal.name(), names.join(", ")),
        );
    }
    Some(context)
}

/// Reports statements and conditions that were refused. `lists` are the attributes of both.
pub fn report(body: &mut Body<'_>, lists: [&str; 2], refused: Vec<Refused>) {
    for Refused {
        is_condition,
        index,
        problem,
    } in refused
    {
        body.error_inside(
            lists[usize::from(is_condition)],
            index,
            problem.at,
            problem.message,
        );
    }
}

/// The work of a processor on messages.
pub trait Work: Send + Sync + 'static {
    /// Returns the message that is passed on. It may have no items.
    fn process(&self, batch: &OtlpBatch, report: &mut Report<'_>) -> Result<OtlpBatch, Fault>;
}

/// The work of a component.
pub trait ComponentWork: Work {
    /// The component's name.
    const NAME: &'static str;

    /// Reads the statements. `mode` is the argument `error_mode` of the component.
    fn decode(body: &mut Body<'_>, mode: ErrorMode) -> Self;

    /// Writes the component's own metrics. `left_out` returns the number of items that were left out.
    fn collect(_left_out: impl Fn(Signal) -> u64, _page: &mut Page) {}
}

/// The arguments of a component that executes OTTL.
pub struct Arguments<W> {
    work: W,
    output: Output,
}

impl<W: ComponentWork> Decode for Arguments<W> {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let Mode(mode) = body.optional("error_mode", Mode::default());
        Arguments {
            work: W::decode(body, mode),
            output: body.required_block("output"),
        }
    }
}

/// A component that executes OTTL.
pub struct OttlProcessor<W> {
    stage: Arc<Stage<W>>,
}

#[async_trait]
impl<W: ComponentWork> Component for OttlProcessor<W> {
    const NAME: &str = W::NAME;
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Filters;
    type Arguments = Arguments<W>;

    fn build(arguments: Arguments<W>, context: alloy_component::Context) -> anyhow::Result<Self> {
        let stage = Arc::new(Stage::new(
            context.id.clone(),
            arguments.work,
            arguments.output,
        ));
        context
            .exports
            .set("input", Value::from(stage.clone() as OtelConsumer));
        Ok(OttlProcessor { stage })
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, arguments: Arguments<W>) -> anyhow::Result<()> {
        self.stage.update(arguments.work, arguments.output);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        W::collect(|signal| self.stage.left_out(signal), page);
        self.stage.complaints.collect(page);
        write_metrics! { page,
            /// Items of messages that were given up because of an error and error_mode.
            counter("alloy_otelcol_ottl_dropped_items_total") = self.stage.given_up,
        }
    }
}

/// Processes messages and passes them on.
struct Stage<W> {
    id: Arc<str>,
    state: Mutex<(Arc<W>, Output)>,
    complaints: Complaints,
    given_up: AtomicU64,
    /// Items that are left out, by signal.
    left_out: [AtomicU64; 3],
}

metrics! {
    /// Counts and logs the errors of statements.
    pub struct Complaints {
        id: Arc<str>,
        by_statement: Mutex<HashMap<String, Complaint>>,
        /// Statements and conditions that failed on an item.
        errors: AtomicU64 = counter("alloy_otelcol_ottl_errors_total"),
    }
}

/// The errors of one statement.
struct Complaint {
    logged: Instant,
    /// The number of errors since then.
    silent: u64,
}

/// The time between two lines about the same statement.
const LOGGED_EVERY: Duration = Duration::from_secs(60);
/// The longest error in a line of the log, in bytes. It may quote data.
const ERROR_BYTES_MAX: usize = 300;

impl Complaints {
    /// Returns a log without errors. `id` is the ID of the component.
    pub fn new(id: Arc<str>) -> Self {
        Complaints {
            id,
            by_statement: Mutex::default(),
            errors: AtomicU64::new(0),
        }
    }

    /// Forgets all statements, because others have taken their place.
    pub fn clear(&self) {
        self.by_statement
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clear();
    }

    /// Writes the number of errors.
    pub fn collect(&self, page: &mut Page) {
        Collect::collect(self, page);
    }

    /// Notes an error. The same statement is logged once in a while.
    pub fn note(&self, statement: &str, mode: ErrorMode, fault: &Fault) {
        self.errors.fetch_add(1, Ordering::Relaxed);
        if mode == ErrorMode::Silent {
            return;
        }
        let mut complaints = self
            .by_statement
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let errors = match complaints.get_mut(statement) {
            Some(complaint) if now.duration_since(complaint.logged) < LOGGED_EVERY => {
                complaint.silent += 1;
                return;
            }
            Some(complaint) => {
                std::mem::replace(
                    complaint,
                    Complaint {
                        logged: now,
                        silent: 0,
                    },
                )
                .silent
                    + 1
            }
            None => {
                complaints.insert(
                    statement.to_owned(),
                    Complaint {
                        logged: now,
                        silent: 0,
                    },
                );
                1
            }
        };
        drop(complaints);
        let error = fault.to_string();
        let error = &error[..error.floor_char_boundary(ERROR_BYTES_MAX)];
        tracing::warn!(
            component_id = &*self.id,
            statement,
            error,
            errors,
            "cannot execute a statement"
        );
    }
}

impl<W: Work> Stage<W> {
    fn new(id: Arc<str>, work: W, output: Output) -> Self {
        Stage {
            complaints: Complaints::new(id.clone()),
            id,
            state: Mutex::new((Arc::new(work), output)),
            given_up: AtomicU64::new(0),
            left_out: Default::default(),
        }
    }

    /// Replaces what the processor does. The counters go on.
    fn update(&self, work: W, output: Output) {
        *self.state.lock().unwrap_or_else(PoisonError::into_inner) = (Arc::new(work), output);
        self.complaints.clear();
    }

    fn now(&self) -> (Arc<W>, Output) {
        self.state
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Returns the number of items of a signal that were left out.
    fn left_out(&self, signal: Signal) -> u64 {
        self.left_out[signal as usize].load(Ordering::Relaxed)
    }
}

#[async_trait]
impl<W: Work> Consumer<OtlpBatch> for Stage<W> {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        let (work, output) = self.now();
        if output.of(batch.signal).is_empty() {
            // The output counts data for which it has no consumer.
            return output.offer(batch).await;
        }
        let mut complain =
            |statement: &str, mode, fault: &Fault| self.complaints.note(statement, mode, fault);
        let processed = match work.process(batch, &mut complain) {
            Ok(processed) => processed,
            Err(fault) => {
                // The same message would fail again, so its sender is told that it is gone.
                self.given_up
                    .fetch_add(batch.items.into(), Ordering::Relaxed);
                discard_otlp(
                    batch,
                    &FAILED,
                    batch.items.into(),
                    &format!("{}: {fault}", self.id),
                );
                return Ok(());
            }
        };
        if processed.items > 0 || batch.items == 0 {
            output.offer(&processed).await?;
        }
        // A refused message comes again, and its items are counted then.
        let left_out = batch.items.saturating_sub(processed.items);
        self.left_out[batch.signal as usize].fetch_add(left_out.into(), Ordering::Relaxed);
        Ok(())
    }

    async fn durable(&self) {
        self.now().1.durable().await;
    }

    async fn flush(&self) {
        self.now().1.flush().await;
    }
}

#[cfg(test)]
mod tests;
