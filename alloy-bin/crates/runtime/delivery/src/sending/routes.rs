//! The state that the lanes of one tenant and backend share: the endpoint's last answers, and one back-off.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::Uri;
use tokio::time::Instant;

use super::backoff::Turns;
use alloy_ownership::internal::lock;

/// The most routes. Above it all of them are forgotten, and their waiting times start again.
const ROUTES_MAX: usize = 10_000;

/// The name of a tenant. `None` is the endpoint's own tenant.
pub(crate) type Tenant = Option<Arc<str>>;

/// A tenant, and the backend if the endpoint has several.
pub(crate) type RouteName = (Tenant, Option<Uri>);

/// The routes of one endpoint.
#[derive(Default)]
pub(crate) struct Routes(Mutex<HashMap<RouteName, Route>>);

#[derive(Default)]
struct Route {
    turns: Arc<Turns>,
    /// The time at which the last request began that was taken.
    taken: Option<Instant>,
    /// The time of the first failure since then.
    failed: Option<Instant>,
}

impl Routes {
    pub(crate) fn turns(&self, name: RouteName) -> Arc<Turns> {
        self.with(name, |route| route.turns.clone())
    }

    /// Notes that the endpoint has taken a request that began at this time.
    pub(crate) fn taken(&self, name: RouteName, began: Instant) {
        self.with(name, |route| {
            route.taken = route.taken.max(Some(began));
            route.failed = None;
        });
    }

    /// Notes that a request has failed.
    pub(crate) fn failed(&self, name: RouteName) {
        self.with(name, |route| _ = route.failed.get_or_insert(Instant::now()));
    }

    /// Returns true if a request was taken that began after this time. An earlier one may be from before an outage.
    pub(crate) fn has_taken_since(&self, name: RouteName, time: Instant) -> bool {
        self.with(name, |route| route.taken > Some(time))
    }

    /// Returns true if all requests of the route have failed for this long, while the endpoint takes those of another tenant.
    pub(crate) fn fails_alone(&self, name: &RouteName, patience: Duration) -> bool {
        let routes = lock(&self.0);
        let failed = routes.get(name).and_then(|route| route.failed);
        let works = |(other, route): (&RouteName, &Route)| {
            other.0 != name.0 && route.failed.is_none() && route.taken > failed
        };
        failed.is_some_and(|since| since.elapsed() >= patience) && routes.iter().any(works)
    }

    fn with<T>(&self, name: RouteName, work: impl FnOnce(&mut Route) -> T) -> T {
        let mut routes = lock(&self.0);
        if routes.len() > ROUTES_MAX {
            routes.clear();
        }
        work(routes.entry(name).or_default())
    }
}
