//! Tells failing requests when the endpoint takes another one.

use http::Uri;
use tokio::sync::broadcast;
use tokio::time::Instant;

use super::tenants::Tenant;

/// The number of successes that a subscriber can be behind. It misses older ones.
const CAPACITY: usize = 16;

/// The successful requests to an endpoint.
pub(crate) struct SuccessFeed(broadcast::Sender<Request>);

/// The successful requests that prove that a failing one does not fail because of an outage.
pub(crate) struct Subscription {
    receiver: broadcast::Receiver<Request>,
    wanted: Request,
}

#[derive(Clone)]
struct Request {
    tenant: Tenant,
    /// The backend, if the endpoint has several.
    backend: Option<Uri>,
    began: Instant,
}

impl Default for SuccessFeed {
    fn default() -> Self {
        SuccessFeed(broadcast::Sender::new(CAPACITY))
    }
}

impl SuccessFeed {
    pub(crate) fn publish(&self, tenant: Tenant, backend: Option<Uri>, began: Instant) {
        // An error means that no request is failing.
        let _ = self.0.send(Request {
            tenant,
            backend,
            began,
        });
    }

    /// Subscribes to requests for this tenant and backend that begin from now on. An earlier one may have been stored
    /// before an outage began.
    pub(crate) fn subscribe(&self, tenant: Tenant, backend: Option<Uri>) -> Subscription {
        Subscription {
            receiver: self.0.subscribe(),
            wanted: Request {
                tenant,
                backend,
                began: Instant::now(),
            },
        }
    }
}

impl Subscription {
    /// Waits for the next success.
    pub(crate) async fn next(&mut self) {
        let Request {
            tenant,
            backend,
            began,
        } = &self.wanted;
        loop {
            match self.receiver.recv().await {
                Ok(taken)
                    if taken.tenant == *tenant
                        && taken.backend == *backend
                        && taken.began >= *began =>
                {
                    return;
                }
                Err(broadcast::error::RecvError::Closed) => std::future::pending().await,
                _ => {}
            }
        }
    }
}
