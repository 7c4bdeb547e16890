//! A stopping agent whose volume is deleted with it (`--storage.ephemeral`) sends its logs until its deadline, unless
//! another agent can take them.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::cluster::dispatching::Dispatching;
use crate::cluster::link::Link;
use crate::cluster::logs::Logs;
use crate::kept_wals::KeptWals;

/// The time without progress after which sending begins anew. That ends the back-off, which may be longer than the
/// time that is left.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Sends until the logs are empty, another agent can take them, or the deadline has come.
///
/// An endpoint that takes data comes before a keeper, because the successor may have to wait for that one. The endpoint has
/// the first quarter of the time, so that its last requests and the parcel fit into the rest.
pub(crate) async fn send_until(
    deadline: Instant,
    logs: &Arc<Logs>,
    kept: &KeptWals,
    mut dispatching: Dispatching,
) -> Dispatching {
    let begun = Instant::now();
    let keepers_turn = begun + deadline.saturating_duration_since(begun) / 4;
    let mut is_delivering = true;
    loop {
        let records = logs.state().lag_records;
        let time_left = deadline.saturating_duration_since(Instant::now());
        let is_kept = kept.has_keeper() && (!is_delivering || Instant::now() >= keepers_turn);
        if records == 0 || time_left.is_zero() || is_kept || can_hand_over(logs) {
            return dispatching;
        }
        let flush = logs.flush(RETRY_INTERVAL.min(time_left));
        dispatching.run_until(Box::pin(flush)).await;
        is_delivering = logs.state().lag_records < records;
        if !is_delivering {
            dispatching.finish(deadline).await;
            dispatching = Dispatching::start(logs.clone());
        }
    }
}

/// Returns true if a member stays, and has not refused the records. A hand-over ends the sending for good.
fn can_hand_over(logs: &Logs) -> bool {
    let Some(link @ Link::Cluster(destination)) = logs.link.get() else {
        return false;
    };
    if destination.staying_members().is_empty() {
        return false;
    }
    let dispatcher = link.lock();
    dispatcher.has_heirs() && dispatcher.status().lack_of_copy.is_none()
}
