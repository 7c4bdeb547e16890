//! The argument `write_to` of the `logging` block: sends the lines of the agent's own log to other
//! components, with the label `component="alloy"` as in Alloy.

use std::mem::take;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_component::{Component, Context, ExportType, Fanout, LogsReceiver, Registration};
use alloy_config::syntax::ast::Block;
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream, Page, write_metrics};
use alloy_system::{Account, Reason, discard};

const NO_ROOM: Reason = Reason::lost(
    "buffer_full",
    "lines of the agent's log were not forwarded",
    "Repair the receivers of `write_to`. The lines are on standard error.",
);

/// The interval at which the lines are sent.
const PACE: Duration = Duration::from_millis(500);
/// The maximum size of all lines that wait. If the receivers take nothing, newer lines are counted
/// and dropped.
const WAITING_BYTES_MAX: usize = 4 << 20;
/// The maximum size of one line. `loki.echo` writes what it receives to the agent's log; with this
/// limit, a line that travels in a circle comes to an end.
const LINE_BYTES_MAX: usize = 64 << 10;

static WAITING: Mutex<Waiting> = Mutex::new(Waiting {
    is_on: false,
    entries: Vec::new(),
    bytes: 0,
    dropped: 0,
});

/// The lines that are not sent yet.
struct Waiting {
    is_on: bool,
    entries: Vec<LogEntry>,
    bytes: usize,
    dropped: u64,
}

fn waiting() -> MutexGuard<'static, Waiting> {
    WAITING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Sets whether lines are kept until the component sends them.
pub(super) fn switch(is_on: bool) {
    let mut waiting = waiting();
    waiting.is_on = is_on;
    if !is_on {
        (waiting.entries, waiting.bytes) = (Vec::new(), 0);
    }
}

/// Keeps the lines of a text that is written to the log, if the configuration wants them.
pub(super) fn keep(text: &[u8]) {
    let mut waiting = waiting();
    if !waiting.is_on {
        return;
    }
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    for line in text
        .split(|byte| *byte == b'\n')
        .filter(|line| !line.is_empty())
    {
        if line.len() > LINE_BYTES_MAX || waiting.bytes + line.len() > WAITING_BYTES_MAX {
            waiting.dropped += 1;
            continue;
        }
        waiting.bytes += line.len();
        waiting
            .entries
            .push(LogEntry::new(now.as_nanos() as i64, line.to_vec()));
    }
}

/// The entry of the component that the `logging` block becomes if it has the argument `write_to`.
pub(crate) const REGISTRATION: Registration = Registration::of::<Forwarding>();

/// Returns true if the block needs the component.
pub(crate) fn is_wanted(block: &Block) -> bool {
    block.full_name() == Forwarding::NAME
        && block
            .attributes()
            .any(|given| given.name.text == "write_to")
}

pub(crate) struct Arguments(Vec<LogsReceiver>);

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        // The log itself reads the other arguments, before any component exists.
        for name in ["destination", "format", "level", "levels"] {
            let _: Value = body.optional(name, Value::Null);
        }
        Arguments(body.optional("write_to", Vec::new()))
    }
}

pub(crate) struct Forwarding {
    receivers: Mutex<Fanout<LogBatch>>,
}

impl Forwarding {
    async fn send(&self, stop: &CancellationToken) {
        // Discarding logs a line, so it cannot be done while a line is written.
        let dropped = waiting()
            .dropped
            .saturating_sub(Account::current().count(&NO_ROOM));
        if dropped > 0 {
            discard(&NO_ROOM, dropped, "");
        }
        let entries = {
            let mut waiting = waiting();
            waiting.bytes = 0;
            take(&mut waiting.entries)
        };
        let Some(last) = entries.last() else { return };
        let taken_ns = last.timestamp_ns;
        let labels = Labels::new([("component", "alloy")]);
        let streams = vec![LogStream { labels, entries }];
        let batch = LogBatch {
            streams,
            taken_ns,
            ..LogBatch::default()
        };
        let receivers = self
            .receivers
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        // A refusal is not logged: its line would only wait with the others.
        tokio::select! {
            () = receivers.deliver(&batch, |_| ()) => {}
            () = stop.cancelled() => {}
        }
    }
}

#[async_trait]
impl Component for Forwarding {
    const NAME: &'static str = "logging";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(Arguments(receivers): Arguments, _context: Context) -> anyhow::Result<Self> {
        Ok(Forwarding {
            receivers: Mutex::new(Fanout::new(receivers)),
        })
    }

    async fn run(&self, stop: CancellationToken) {
        while !stop.is_cancelled() {
            self.send(&stop).await;
            let _ = tokio::time::timeout(PACE, stop.cancelled()).await;
        }
        // The last lines are offered once.
        let once = CancellationToken::new();
        let _ = tokio::time::timeout(PACE, self.send(&once)).await;
    }

    fn update(&self, Arguments(receivers): Arguments) -> anyhow::Result<()> {
        *self
            .receivers
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Fanout::new(receivers);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        write_metrics! { page,
            /// Lines of the agent's own log that were not sent, because too many were waiting.
            counter("alloy_logging_dropped_lines_total") = waiting().dropped,
        }
    }
}
