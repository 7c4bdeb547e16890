//! A run of a single target in a loop of its own.

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{Before, Ended, Outcome, Setup};
use crate::scrape_loop::ScrapeLoop;
use crate::{Fetcher, ScrapeMetrics, Settings, Spec};
use alloy_component::Fanout;
use alloy_formats::telemetry::SampleBatch;

/// Scrapes the target in its slots until `stop` is cancelled. `taken` is called for each slot that
/// is done here.
pub(super) fn live(
    spec: Arc<Spec>,
    settings: Arc<Settings>,
    shared: (Fetcher, Fanout<SampleBatch>, Arc<ScrapeMetrics>),
    before: Before,
    taken: impl Fn(i64, Outcome) + Send + Sync,
    stop: CancellationToken,
) -> impl Future<Output = Ended> + Send {
    let (fetcher, receivers, metrics) = shared;
    let setup = Setup {
        spec,
        settings,
        fetcher,
        receivers,
        metrics,
        keeper: None,
        reducer: None,
        stop: stop.child_token(),
    };
    live_as(setup, before, taken)
}

/// Does the same as [`live`] for any setup.
pub(super) async fn live_as(
    setup: Setup,
    before: Before,
    taken: impl Fn(i64, Outcome) + Send + Sync,
) -> Ended {
    // The loop's tasks cannot borrow `taken`. The channel gets one message in each interval.
    let (sender, mut slots) = mpsc::unbounded_channel();
    let scrape_loop = ScrapeLoop::spawn(move |all| {
        for slot in all {
            // An error means that the future was dropped.
            let _ = sender.send((slot.slot_ms, slot.outcome));
        }
    });
    let stop = setup.stop.clone();
    let _stop_when_dropped = stop.clone().drop_guard();
    let run = scrape_loop.start(setup, before);
    while let Some(Some((slot_ms, outcome))) = stop.run_until_cancelled(slots.recv()).await {
        taken(slot_ms, outcome);
    }
    run.stop();
    let ended = run.ended().await.expect("the target's task has panicked");
    while let Ok((slot_ms, outcome)) = slots.try_recv() {
        taken(slot_ms, outcome);
    }
    ended
}
