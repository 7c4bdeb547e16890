//! Remembers whether an endpoint takes data, and the error text if it does not, for health, metrics
//! and status pages.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::watch;

use super::routes::Tenant;
use super::sent::Failure;
use crate::refusals::answer::Obstacle;
use alloy_cluster::timeouts::ANSWER_TIMEOUT;
use alloy_formats::telemetry::{Page, write_metrics};

/// The longest wait for answers of an endpoint that did not take the last request.
const AWAY_PATIENCE: Duration = Duration::from_millis(500);
/// The most characters of an answer in the label of a metric.
const LABEL_CHARACTERS: usize = 200;

/// The current state of the endpoint's answers.
#[derive(Debug, Default)]
pub(crate) struct EndpointStatus(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    /// Set from the first request that the endpoint did not take until it takes one.
    outage: Option<Outage>,
    /// The last refusal that does not go away by itself. It is kept until the endpoint takes a
    /// request again.
    refusal: Option<(Obstacle, String)>,
    /// The requests that have failed and are retried, oldest first. Without one, nothing is reported.
    retried: BTreeMap<u64, Retried>,
    /// The tenant behind which the others wait, and the time since when they do.
    first_tenant: Option<(Tenant, Timestamp)>,
}

#[derive(Debug)]
struct Retried {
    since: Timestamp,
    tenant: Tenant,
    answer: String,
    may_be_content: bool,
    is_about_tenant: bool,
}

/// The entry of a request among those that are retried. It is removed when this is dropped.
pub(crate) struct Listing {
    state: watch::Sender<State>,
    number: u64,
}

#[derive(Debug)]
struct Outage {
    since: Timestamp,
    /// The error of the last request.
    error: String,
}

impl EndpointStatus {
    /// Notes that the endpoint has taken a request.
    pub(crate) fn takes(&self) {
        self.0.send_if_modified(|state| {
            let was_away = state.outage.is_some();
            (state.outage, state.refusal) = (None, None);
            was_away
        });
    }

    /// Notes that the endpoint does not take a request now. An obstacle that goes away by itself
    /// does not change the refusal.
    pub(crate) fn refuses(&self, obstacle: Obstacle, why: &str) {
        self.0.send_if_modified(|state| {
            let is_new_outage = match &mut state.outage {
                Some(outage) if outage.error == why => false,
                Some(outage) => {
                    outage.error = why.to_owned();
                    true
                }
                None => {
                    state.outage = Some(Outage {
                        since: Timestamp::now(),
                        error: why.to_owned(),
                    });
                    true
                }
            };
            let is_known = |(known, words): &(Obstacle, String)| *known == obstacle && words == why;
            let is_new_refusal =
                obstacle.lasting().is_some() && !state.refusal.as_ref().is_some_and(is_known);
            if is_new_refusal {
                state.refusal = Some((obstacle, why.to_owned()));
            }
            is_new_outage || is_new_refusal
        });
    }

    /// Lists a request as retried, or updates its answer.
    pub(crate) fn list(&self, listing: &mut Option<Listing>, failure: &Failure) {
        self.0.send_modify(|State { retried, .. }| {
            let Listing { number, .. } = listing.get_or_insert_with(|| Listing {
                state: self.0.clone(),
                number: retried.last_key_value().map_or(0, |(last, _)| last + 1),
            });
            let entry = Retried {
                since: retried
                    .get(number)
                    .map_or_else(Timestamp::now, |known| known.since),
                tenant: failure.route.0.clone(),
                answer: match &failure.route.0 {
                    Some(tenant) => format!("{} (tenant {tenant})", failure.why),
                    None => failure.why.clone(),
                },
                may_be_content: failure.may_be_content(),
                is_about_tenant: failure.is_about_tenant(),
            };
            retried.insert(*number, entry);
        });
    }

    /// Sets the failing tenant whose records stop those of the others.
    pub(crate) fn set_first_tenant(&self, tenant: Option<Tenant>) {
        self.0.send_if_modified(|State { first_tenant, .. }| {
            let is_new = first_tenant.as_ref().map(|(known, _)| known) != tenant.as_ref();
            if is_new {
                *first_tenant = tenant.map(|tenant| (tenant, Timestamp::now()));
            }
            is_new
        });
    }

    /// Returns the name of that tenant.
    pub(crate) fn first_tenant(&self) -> Option<String> {
        self.0.borrow().first_tenant_name().map(str::to_owned)
    }

    /// Returns the different answers to the requests that are retried, oldest first.
    pub(crate) fn answers(&self) -> Vec<String> {
        let state = self.0.borrow();
        let mut answers = Vec::from_iter(state.retried.values().map(|one| one.answer.clone()));
        answers.dedup();
        answers
    }

    /// True if an item may be the reason why a request is retried.
    pub(crate) fn may_be_blocked(&self) -> bool {
        self.0.borrow().blocked().is_some()
    }

    /// True if requests are retried, and each of them for an answer about its tenant.
    pub(crate) fn refuses_only_tenants(&self) -> bool {
        let retried = &self.0.borrow().retried;
        !retried.is_empty() && retried.values().all(|one| one.is_about_tenant)
    }

    /// True if the endpoint did not take the last request.
    pub(crate) fn is_away(&self) -> bool {
        self.0.borrow().outage.is_some()
    }

    /// Waits until the endpoint is [away](EndpointStatus::is_away).
    pub(crate) async fn wait_for_outage(&self) {
        let mut changes = self.0.subscribe();
        // The channel stays open while `self` lives.
        let _ = changes.wait_for(|state| state.outage.is_some()).await;
    }

    /// Returns how long the last requests are awaited. If they were cut off, their data might be sent twice.
    pub(crate) fn answer_patience(&self) -> Duration {
        if self.is_away() {
            AWAY_PATIENCE
        } else {
            ANSWER_TIMEOUT
        }
    }

    /// A description of the refusal, with the endpoint's own error text.
    pub(crate) fn trouble(&self) -> Option<String> {
        let state = self.0.borrow();
        let (obstacle, why) = state.current_refusal()?;
        Some(format!("{}: {why}", obstacle.lasting()?))
    }

    /// A description of an outage that may end by itself. `None` if there is none, or if
    /// [`EndpointStatus::trouble`] describes it.
    pub(crate) fn delay(&self) -> Option<String> {
        let state = self.0.borrow();
        let oldest = state.retried.values().next();
        let Retried { since, answer, .. } = oldest.filter(|_| state.refusal.is_none())?;
        Some(match &state.outage {
            Some(Outage { since, error }) => {
                format!("the endpoint has taken no data since {since:.0}: {error}")
            }
            None => {
                format!("a request has failed since {since:.0}, while others are taken: {answer}")
            }
        })
    }

    /// Returns a receiver that can wait for the next change.
    pub(crate) fn subscribe(&self) -> watch::Receiver<impl Sized + use<>> {
        self.0.subscribe()
    }

    /// Writes one metric for each kind of refusal that does not go away by itself, and one for a blocked request.
    pub(crate) fn collect(&self, page: &mut Page, labels: &[(&str, &str)]) {
        let state = self.0.borrow();
        let blocked = match &state.first_tenant {
            Some((tenant, _)) => state.retried.values().find(|one| one.tenant == *tenant),
            None => state.blocked(),
        };
        let first_tenant = state.first_tenant_name().unwrap_or_default();
        let answer = blocked.map_or("", |blocked| &blocked.answer);
        let answer = String::from_iter(answer.chars().take(LABEL_CHARACTERS));
        let since = blocked.map(|one| one.since);
        let since = since.or(state.first_tenant.as_ref().map(|(_, since)| *since));
        let seconds = since.map_or(0, |since| Timestamp::now().duration_since(since).as_secs());
        page.labelled(labels, |page| {
            write_metrics! { page,
                /// Time for which the oldest request has failed with an answer that one of its items may have caused, or while other tenants wait behind it.
                gauge("alloy_endpoint_blocked_seconds", answer = answer.as_str(), behind_tenant = first_tenant) = seconds.max(0) as u64,
            }
        });
        let refused = state
            .current_refusal()
            .map(|(obstacle, _)| obstacle.reported());
        for (obstacle, name, _) in Obstacle::LASTING {
            page.labelled(labels, |page| {
                write_metrics! { page,
                    /// 1: the endpoint refuses whatever it is sent, and the data waits in the WAL.
                    gauge("alloy_endpoint_refuses", reason = name) = refused == Some(obstacle),
                }
            });
        }
    }
}

impl State {
    fn current_refusal(&self) -> Option<&(Obstacle, String)> {
        self.refusal.as_ref().filter(|_| !self.retried.is_empty())
    }

    fn first_tenant_name(&self) -> Option<&str> {
        let (tenant, _) = self.first_tenant.as_ref()?;
        Some(tenant.as_deref().unwrap_or("of the endpoint"))
    }

    fn blocked(&self) -> Option<&Retried> {
        self.retried.values().find(|one| one.may_be_content)
    }
}

impl Drop for Listing {
    fn drop(&mut self) {
        self.state
            .send_modify(|state| _ = state.retried.remove(&self.number));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fail(status: &EndpointStatus, obstacle: Obstacle, why: &str) -> Option<Listing> {
        let failure = Failure {
            obstacle,
            why: why.to_owned(),
            after: None,
            route: (None, None),
        };
        let mut listing = None;
        status.refuses(obstacle, why);
        status.list(&mut listing, &failure);
        listing
    }

    #[test]
    fn a_failure_is_described_for_as_long_as_its_request_is_retried() {
        let status = EndpointStatus::default();
        let listing = fail(&status, Obstacle::Unavailable, "no way");
        status.takes();
        let delay = status.delay().unwrap();
        assert!(delay.ends_with("while others are taken: no way"), "{delay}");
        assert!(status.may_be_blocked());
        drop(listing);
        assert_eq!(status.delay(), None);
        for obstacle in [Obstacle::Unreachable, Obstacle::Credentials] {
            drop(fail(&status, obstacle, "no way"));
            assert_eq!((status.delay(), status.trouble()), (None, None));
        }
    }

    #[test]
    fn only_a_limit_or_a_refusal_of_a_named_tenant_is_about_tenants() {
        let check = |failures: &[(Obstacle, Option<&str>)], expected| {
            let status = EndpointStatus::default();
            let mut listings = Vec::new();
            for (obstacle, tenant) in failures {
                let failure = Failure {
                    obstacle: *obstacle,
                    why: String::new(),
                    after: None,
                    route: (tenant.map(Into::into), None),
                };
                let mut listing = None;
                status.list(&mut listing, &failure);
                listings.push(listing);
            }
            assert_eq!(status.refuses_only_tenants(), expected, "{failures:?}");
        };
        let limited = (Obstacle::TooManyRequests, Some("a"));
        check(&[limited, (Obstacle::Credentials, Some("b"))], true);
        check(&[limited, (Obstacle::Unavailable, Some("b"))], false);
        check(&[(Obstacle::TooManyRequests, None)], false);
        check(&[], false);
    }

    #[test]
    fn an_outage_is_described_until_the_endpoint_takes_data() {
        let endpoint_status = EndpointStatus::default();
        let changes = endpoint_status.subscribe();
        let listing = fail(
            &endpoint_status,
            Obstacle::Unavailable,
            "connection refused",
        );
        let delay = endpoint_status.delay().unwrap();
        assert!(
            delay.starts_with("the endpoint has taken no data since 2"),
            "{delay}"
        );
        assert!(delay.ends_with("Z: connection refused"), "{delay}");
        assert!(endpoint_status.is_away() && endpoint_status.trouble().is_none());
        assert!(changes.has_changed().unwrap());

        endpoint_status.refuses(Obstacle::Credentials, "401 Unauthorized");
        assert_eq!(endpoint_status.delay(), None, "the refusal says more");
        assert!(
            endpoint_status
                .trouble()
                .unwrap()
                .ends_with("401 Unauthorized")
        );
        endpoint_status.takes();
        drop(listing);
        assert!(
            !endpoint_status.is_away()
                && endpoint_status.delay().is_none()
                && endpoint_status.trouble().is_none()
        );
    }
}
