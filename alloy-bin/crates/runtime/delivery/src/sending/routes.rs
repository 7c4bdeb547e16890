//! The state that the lanes of one tenant and backend share: the endpoint's last answers, and one back-off.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use http::Uri;
use tokio::time::Instant;

use super::backoff::Turns;
use alloy_ownership::lock;

/// The most routes. Above it all of them are forgotten, and their back-offs start again.
const ROUTES_MAX: usize = 10_000;
/// The further failures in a row from which it is no chance that a route fails while others work.
const FAILURES_ALONE: u32 = 2;

/// The name of a tenant. `None` is the endpoint's own tenant.
pub(crate) type Tenant = Option<Arc<str>>;

/// A tenant, and the backend if the endpoint has several.
pub(crate) type RouteName = (Tenant, Option<Uri>);

/// The routes of one endpoint.
#[derive(Default)]
pub(crate) struct Routes(Mutex<State>);

#[derive(Default)]
struct State {
    routes: HashMap<RouteName, Route>,
    /// The time at which the last request of any route began that was taken.
    taken: Option<Instant>,
    /// The time at which the last request began with which a route began to fail.
    newly_failed: Option<Instant>,
}

#[derive(Default)]
struct Route {
    turns: Arc<Turns>,
    /// The time at which the last request began that was taken.
    taken: Option<Instant>,
    /// True if a request has failed since then.
    has_failed: bool,
    /// The time of its first failure while the endpoint worked for others, and the failed requests that began later.
    alone: Option<(Instant, u32)>,
}

impl Routes {
    pub(crate) fn turns(&self, name: RouteName) -> Arc<Turns> {
        lock(&self.0).route(name).turns.clone()
    }

    /// Notes that the endpoint has taken a request that began at this time.
    pub(crate) fn taken(&self, name: RouteName, began: Instant) {
        let mut state = lock(&self.0);
        state.taken = state.taken.max(Some(began));
        let route = state.route(name);
        route.taken = route.taken.max(Some(began));
        (route.has_failed, route.alone) = (false, None);
    }

    /// Notes that a request has failed that began at this time.
    pub(crate) fn failed(&self, name: RouteName, began: Instant) {
        let mut state = lock(&self.0);
        if !std::mem::replace(&mut state.route(name.clone()).has_failed, true) {
            state.newly_failed = state.newly_failed.max(Some(began));
        }
        if state.works() {
            let (since, failures) = state.route(name).alone.get_or_insert((Instant::now(), 0));
            *failures = failures.saturating_add(u32::from(began > *since));
        }
    }

    /// Returns true if a request was taken that began after this time. An earlier one may be from before an outage.
    pub(crate) fn has_taken_since(&self, name: RouteName, time: Instant) -> bool {
        lock(&self.0).route(name).taken > Some(time)
    }

    /// Returns true if the endpoint has taken a request since the last route began to fail.
    pub(crate) fn works(&self) -> bool {
        lock(&self.0).works()
    }

    /// Returns true if the route keeps failing while the endpoint takes the requests of others.
    pub(crate) fn fails_alone(&self, name: &RouteName) -> bool {
        let state = lock(&self.0);
        let alone = state.routes.get(name).and_then(|route| route.alone);
        state.works() && alone.is_some_and(|(_, failures)| failures >= FAILURES_ALONE)
    }

    /// Returns true if the route fails alone, and is not merely slow: nothing of it was taken for `patience`, and it has failed
    /// for a quarter of that time. Its last success may be long ago, as after an outage.
    pub(crate) fn is_stuck(&self, name: &RouteName, patience: Duration) -> bool {
        let is_slow = |route: &Route| {
            route.taken.is_some_and(|at| at.elapsed() < patience)
                || route
                    .alone
                    .is_some_and(|(since, _)| since.elapsed() < patience / 4)
        };
        self.fails_alone(name) && !lock(&self.0).routes.get(name).is_some_and(is_slow)
    }

    /// Returns true if the last request of this route has failed, and that of no other.
    pub(crate) fn is_only_failing(&self, name: &RouteName) -> bool {
        let state = lock(&self.0);
        let failing = state.routes.iter().filter(|(_, route)| route.has_failed);
        failing.map(|(name, _)| name).eq([name])
    }
}

impl State {
    fn works(&self) -> bool {
        self.taken > self.newly_failed
    }

    fn route(&mut self, name: RouteName) -> &mut Route {
        if self.routes.len() > ROUTES_MAX {
            self.routes.clear();
        }
        self.routes.entry(name).or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(letter: char) -> RouteName {
        (Some(letter.to_lowercase().to_string().into()), None)
    }

    async fn a_fails_alone(requests: &str) -> bool {
        after(requests).await.fails_alone(&name('a'))
    }

    /// Each letter is a request of that tenant, and takes a second. One in upper case is taken, and one in lower case fails.
    async fn after(requests: &str) -> Routes {
        let routes = Routes::default();
        for letter in requests.chars() {
            tokio::time::advance(Duration::from_secs(1)).await;
            match letter.is_uppercase() {
                true => routes.taken(name(letter), Instant::now()),
                false => routes.failed(name(letter), Instant::now()),
            }
        }
        routes
    }

    #[tokio::test(start_paused = true)]
    async fn a_tenant_is_stuck_only_if_nothing_of_it_is_taken_for_long() {
        let patience = crate::Options::TENANT_PATIENCE;
        // The first requests, the seconds for which the tenant then fails beside a healthy one, and the result.
        for (first, seconds, is_stuck) in [
            ("", 16, false),
            ("", 26, true),
            ("A", 70, false),
            ("A", 84, true),
            (&*format!("A{}", "ba".repeat(100)), 16, false),
            (&*format!("A{}", "ba".repeat(100)), 26, true),
        ] {
            let routes = after(&format!("{first}{}", "aB".repeat(seconds / 2))).await;
            assert!(routes.fails_alone(&name('a')));
            let found = routes.is_stuck(&name('a'), patience);
            assert_eq!(found, is_stuck, "{first}, {seconds} s");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_tenant_fails_alone_only_while_the_endpoint_works_for_another() {
        for requests in ["aBaaa", "acBacaa", "aBaaabB"] {
            assert!(a_fails_alone(requests).await, "{requests}");
        }
        // An outage, its end, chance, a recovery, and an outage beside a quiet tenant.
        for requests in ["Baaaaa", "abaaaB", "abaaaBa", "aBaa", "aBaaaA", "aBCaaab"] {
            assert!(!a_fails_alone(requests).await, "{requests}");
        }
    }
}
