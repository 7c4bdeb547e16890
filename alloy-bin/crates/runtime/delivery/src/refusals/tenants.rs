//! The times at which an endpoint has last taken and refused data of each tenant. They show whether a request fails
//! while others succeed.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use http::Uri;
use tokio::time::Instant;

/// The most entries of each table. Above it all of them are discarded, and waiting times start again.
const ENTRIES_MAX: usize = 10_000;

/// The name of a tenant. `None` is the endpoint's own tenant.
pub(crate) type Tenant = Option<Arc<str>>;

/// A tenant, and the backend if the endpoint has several.
pub(crate) type Route = (Tenant, Option<Uri>);

/// The endpoint's last answers for each tenant.
#[derive(Debug, Default)]
pub(crate) struct Tenants(Mutex<Answers>);

#[derive(Debug, Default)]
struct Answers {
    /// The time at which the last request began that was stored.
    taken: HashMap<Route, Instant>,
    /// The start of the current uninterrupted refusal of each refused tenant.
    refused: HashMap<Tenant, Instant>,
    /// The last time at which a request was taken that had failed before.
    recovered: Option<Instant>,
}

impl Tenants {
    /// Notes that the endpoint has stored a request.
    pub(crate) fn takes(&self, route: Route, began: Instant) {
        let mut answers = self.lock();
        answers.refused.remove(&route.0);
        if answers.taken.len() >= ENTRIES_MAX {
            answers.taken.clear();
        }
        let last = answers.taken.entry(route).or_insert(began);
        *last = began.max(*last);
    }

    /// Notes that the endpoint has refused data of the tenant. Returns the time since which it does so.
    pub(crate) fn refuses(&self, tenant: &Tenant, now: Instant) -> Instant {
        let mut answers = self.lock();
        if answers.refused.len() >= ENTRIES_MAX && !answers.refused.contains_key(tenant) {
            answers.refused.clear();
        }
        *answers.refused.entry(tenant.clone()).or_insert(now)
    }

    /// Notes that the endpoint has taken a request that had failed before.
    pub(crate) fn recovers(&self) {
        self.lock().recovered = Some(Instant::now());
    }

    pub(crate) fn is_calm_for(&self, time: Duration) -> bool {
        self.lock().recovered.is_none_or(|at| at.elapsed() >= time)
    }

    /// Returns true if a request was stored that began after this time. An earlier one may be from before an outage.
    pub(crate) fn has_taken_since(&self, route: &Route, time: Instant) -> bool {
        self.lock().taken.get(route).is_some_and(|at| *at > time)
    }

    /// The tenant whose data was taken last and not refused since, with the time at which that request began.
    pub(crate) fn last_taken(&self) -> Option<(Tenant, Instant)> {
        let Answers { taken, refused, .. } = &*self.lock();
        let working = taken
            .iter()
            .filter(|(route, _)| !refused.contains_key(&route.0));
        let (route, began) = working.max_by_key(|(_, began)| **began)?;
        Some((route.0.clone(), *began))
    }

    fn lock(&self) -> MutexGuard<'_, Answers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tenant_is_refused_from_the_first_refusal_until_its_data_is_taken() {
        let tenants = Tenants::default();
        let (a, b): (Tenant, Tenant) = (Some("a".into()), None);
        let (now, later) = (Instant::now(), Instant::now() + Duration::from_secs(60));
        assert_eq!(tenants.last_taken(), None);
        tenants.takes((b.clone(), None), now);
        tenants.takes((a.clone(), None), later);
        assert_eq!(tenants.last_taken(), Some((a.clone(), later)));
        assert_eq!(tenants.refuses(&a, now), now);
        assert_eq!(tenants.refuses(&a, later), now);
        assert_eq!(tenants.last_taken(), Some((b, now)), "another one");
        tenants.takes((a.clone(), None), later);
        assert_eq!(tenants.refuses(&a, later), later);
    }
}
