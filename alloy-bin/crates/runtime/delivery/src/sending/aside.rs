//! Sends the log of the data that is set aside, reports its failures as a problem, and takes the requests of
//! `alloy tools set-aside`.

use std::sync::Arc;

use tokio::time::Instant;

use super::sender::Sender;
use crate::wal::set_aside::{SetAsideFolder, SetAsideRequest};
use alloy_ownership::internal::timeouts::HEALTH_INTERVAL;
use alloy_system::{Condition, Fault};

const SET_ASIDE: Fault = Fault::error(
    "Data set aside",
    "the endpoint keeps failing for some data, which waits on disk and is tried again",
    "Repair the endpoint, or drop this data with a rule. `alloy tools set-aside` skips the failing items, or drops all that waits.",
);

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
            let status = &own.delivery.client.aside_status;
            let answer = status.trouble().or(status.delay());
            let items = set_aside.items();
            let detail = |answer| format!("{}: {items} items; {answer}", own.name());
            problem.set(&SET_ASIDE, answer.filter(|_| items > 0).map(detail));
            tokio::time::sleep(HEALTH_INTERVAL).await;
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
    if let Ok(Some(SetAsideRequest::Drop)) = request {
        own.set_aside().drop_all();
    }
}
