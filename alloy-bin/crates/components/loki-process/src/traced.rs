//! The effect of each stage on each line, for `alloy test`.

use std::cell::RefCell;
use std::time::Duration;

use crate::stages::trace::traces;
pub use crate::stages::trace::{Effect, LineState, LineTrace};
use crate::stages::{Outcome, Pipeline};
use alloy_formats::telemetry::LogBatch;

tokio::task_local! {
    static TRACES: RefCell<Vec<LineTrace>>;
}

/// Runs `work`, and also returns the effect of each stage on each line that a `loki.process` takes in it. `stage.limit`
/// delays nothing meanwhile.
pub async fn tracing_stages<T>(work: impl Future<Output = T>) -> (T, Vec<LineTrace>) {
    let traced = async { (work.await, TRACES.with(RefCell::take)) };
    TRACES.scope(RefCell::default(), traced).await
}

/// Processes a batch inside [`tracing_stages`], and returns `None` everywhere else.
pub(crate) fn process_traced(pipeline: &Pipeline, batch: &LogBatch) -> Option<Outcome> {
    let process = |all: &RefCell<Vec<LineTrace>>| {
        let (mut outcome, seen) = pipeline.process_observed(batch);
        all.borrow_mut().extend(traces(pipeline, seen, &outcome));
        outcome.wait = Duration::ZERO;
        outcome
    };
    TRACES.try_with(process).ok()
}
