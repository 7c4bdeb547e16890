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

/// The endpoint's last answers for each tenant. `None` is the endpoint's own tenant.
#[derive(Debug, Default)]
pub(super) struct Tenants(Mutex<Answers>);

#[derive(Debug, Default)]
struct Answers {
    /// The tenants whose data was taken, the latest first.
    taken: VecDeque<Option<Arc<str>>>,
    /// The start of the current uninterrupted refusal of each refused tenant.
    refused: BTreeMap<Arc<str>, Instant>,
}

impl Tenants {
    /// Notes that the endpoint has taken data of the tenant.
    pub(super) fn takes(&self, tenant: Option<&Arc<str>>) {
        let mut answers = self.lock();
        if answers.taken.front().map(Option::as_ref) == Some(tenant) {
            return;
        }
        if let Some(tenant) = tenant {
            answers.refused.remove(tenant);
        }
        answers.taken.retain(|known| known.as_ref() != tenant);
        answers.taken.push_front(tenant.cloned());
        answers.taken.truncate(TAKEN_MAX);
    }

    /// Notes that the endpoint has refused data of the tenant. Returns the time since which it does
    /// so.
    pub(super) fn refuses(&self, tenant: &Arc<str>, now: Instant) -> Instant {
        let mut answers = self.lock();
        answers.taken.retain(|known| known.as_ref() != Some(tenant));
        if answers.refused.len() >= REFUSED_MAX && !answers.refused.contains_key(tenant) {
            answers.refused.clear();
        }
        *answers.refused.entry(tenant.clone()).or_insert(now)
    }

    /// The tenant whose data was taken last, or the endpoint's own tenant if this is not known.
    pub(super) fn last_taken(&self) -> Option<Arc<str>> {
        self.lock().taken.front().cloned().flatten()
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
        let (a, b): (Arc<str>, Arc<str>) = ("a".into(), "b".into());
        let (now, later) = (Instant::now(), Instant::now() + Duration::from_secs(60));
        assert_eq!(tenants.last_taken(), None);
        tenants.takes(Some(&b));
        tenants.takes(Some(&a));
        assert_eq!(tenants.last_taken(), Some(a.clone()));
        assert_eq!((tenants.refuses(&a, now), tenants.refuses(&a, later)), (now, now));
        assert_eq!(tenants.last_taken(), Some(b), "another one");
        tenants.takes(Some(&a));
        assert_eq!(tenants.refuses(&a, later), later);
    }
}
