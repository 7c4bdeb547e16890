//! Sends the log of the data that is set aside, reports its failures as a problem, and takes the requests of
//! `alloy tools set-aside`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::sender::Sender;
use crate::wal::set_aside::{SetAsideFolder, SetAsideRequest};
use alloy_cluster::timeouts::HEALTH_INTERVAL;
use alloy_system::{Condition, Fault};

/// The interval of the looks for a request while no data waits. The command waits twice as long for the agent.
const IDLE_LOOK: Duration = Duration::from_secs(5);

const SET_ASIDE: Fault = Fault::error(
    "Data set aside",
    "the endpoint keeps failing for some data, which waits on disk and is tried again",
    "Repair the endpoint, or drop this data with a rule. `alloy tools set-aside` skips the failing items, or drops all that waits.",
);

/// A command to treat the failures of the data that waits as refusals.
#[derive(Clone, Copy)]
pub(crate) struct Skip {
    /// The time of the command, by the clock of the log's stamps.
    pub(crate) time_ms: u64,
    /// True if the command gives up whole requests after any answer, also while the endpoint takes no other data.
    pub(crate) is_forced: bool,
}

/// Runs until the endpoint's own log is no longer sent, and the last requests are answered.
pub(crate) async fn run(own: Arc<Sender>) {
    let set_aside = own.set_aside();
    let closing = own.delivery.closing.child_token();
    let problem = Condition::default();
    let mut sending = None;
    let work = async {
        loop {
            if let (None, Some(log)) = (&sending, set_aside.log()) {
                sending = Some(Arc::new(own.of_set_aside(log.clone())).start());
            }
            take_request(&own).await;
            set_aside.prune();
            let answers = own.delivery.client.aside_status.answers().join("; ");
            let detail = || format!("{}: {} items; {answers}", own.name(), set_aside.items());
            problem.set(&SET_ASIDE, (!answers.is_empty()).then(detail));
            let is_idle = sending.is_none() && own.endpoint_log.is_empty();
            tokio::time::sleep(if is_idle { IDLE_LOOK } else { HEALTH_INTERVAL }).await;
        }
    };
    closing.run_until_cancelled(work).await;
    if let Some(sending) = sending {
        let deadline = Instant::now() + own.options.endpoint.timeout;
        sending.finish(deadline).await;
    }
}

async fn take_request(own: &Sender) {
    let folder = SetAsideFolder::of_log(&own.options.directory);
    let request = alloy_system::spawn_blocking(move || folder.take_request()).await;
    let Ok(Some(request)) = request else { return };
    own.delivery.client.skip.send_modify(|skip| match request {
        SetAsideRequest::Drop => own.set_aside().drop_all(),
        SetAsideRequest::Skip | SetAsideRequest::SkipByForce => {
            *skip = Some(Skip {
                time_ms: own.endpoint_log.stamp_ms(),
                is_forced: request == SetAsideRequest::SkipByForce,
            });
        }
    });
}
