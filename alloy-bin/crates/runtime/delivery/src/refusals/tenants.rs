//! Tenants whose data the endpoint refuses while it takes data of other tenants. Their data must
//! not delay the others forever.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;

/// Maximum number of remembered tenants whose data was taken: enough to find a tenant other than
/// the refused one.
const TAKEN_MAX: usize = 8;
/// Maximum number of remembered tenants whose data is refused. Above it all of them are discarded,
/// and their waiting time starts again.
const REFUSED_MAX: usize = 10_000;

/// The name of a tenant. `None` is the endpoint's own tenant.
pub(crate) type Tenant = Option<Arc<str>>;

/// The endpoint's last answers for each tenant.
#[derive(Debug, Default)]
pub(crate) struct Tenants(Mutex<Answers>);

#[derive(Debug, Default)]
struct Answers {
    /// The tenants whose data was taken, the latest first, each with the time at which that request began.
    taken: VecDeque<(Tenant, Instant)>,
    /// The start of the current uninterrupted refusal of each refused tenant.
    refused: BTreeMap<Tenant, Instant>,
}

impl Tenants {
    /// Notes that the endpoint has taken a request of the tenant.
    pub(crate) fn takes(&self, tenant: &Tenant, began: Instant) {
        let mut answers = self.lock();
        answers.refused.remove(tenant);
        answers.taken.retain(|(known, _)| known != tenant);
        answers.taken.push_front((tenant.clone(), began));
        answers.taken.truncate(TAKEN_MAX);
    }

    /// Notes that the endpoint has refused data of the tenant. Returns the time since which it does
    /// so.
    pub(crate) fn refuses(&self, tenant: &Tenant, now: Instant) -> Instant {
        let mut answers = self.lock();
        answers.taken.retain(|(known, _)| known != tenant);
        if answers.refused.len() >= REFUSED_MAX && !answers.refused.contains_key(tenant) {
            answers.refused.clear();
        }
        *answers.refused.entry(tenant.clone()).or_insert(now)
    }

    /// The tenant whose data was taken last and not refused since, with the time at which that request began.
    pub(crate) fn last_taken(&self) -> Option<(Tenant, Instant)> {
        self.lock().taken.front().cloned()
    }

    fn lock(&self) -> MutexGuard<'_, Answers> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_tenant_is_refused_from_the_first_refusal_until_its_data_is_taken() {
        let tenants = Tenants::default();
        let (a, b): (Tenant, Tenant) = (Some("a".into()), None);
        let (now, later) = (Instant::now(), Instant::now() + Duration::from_secs(60));
        assert_eq!(tenants.last_taken(), None);
        tenants.takes(&b, now);
        tenants.takes(&a, now);
        assert_eq!(tenants.last_taken(), Some((a.clone(), now)));
        assert_eq!(
            (tenants.refuses(&a, now), tenants.refuses(&a, later)),
            (now, now)
        );
        assert_eq!(tenants.last_taken(), Some((b, now)), "another one");
        tenants.takes(&a, later);
        assert_eq!(tenants.refuses(&a, later), later);
    }
}
