//! Finds an endpoint whose rules drop all samples, while the other endpoints of its component may get some.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Problem;
use crate::progress::{Endpoint, Progress};
use alloy_system::Account;
use alloy_system::Severity::Warning;

/// The time beyond the longest interval in which a first scrape of each target ends.
const SCRAPE_TIME: Duration = Duration::from_secs(15);
/// The least number of samples of which none has passed, before this is listed.
const SAMPLES_MIN: u64 = 20;

const ADVICE: &str = "Check its `write_relabel_config`, or remove the endpoint. `alloy test` shows the effect of the rules.";

/// Reads the endpoints of this member.
pub(super) fn read(accounts: &[Account]) -> Vec<Endpoint> {
    let intervals = accounts
        .iter()
        .filter_map(|account| account.counts().interval());
    let wait = intervals.max().unwrap_or_default() + SCRAPE_TIME;
    let mut endpoints = Vec::new();
    for account in accounts {
        let all = account.counts().endpoints();
        endpoints.extend(all.iter().map(|rules| Endpoint {
            component: account.id().to_string(),
            name: rules.name().to_owned(),
            taken: rules.samples().tried,
            is_idle: rules.samples().succeeded == 0 && rules.age() >= wait,
        }));
    }
    endpoints
}

/// Returns a problem for each endpoint that is idle on all members with its component. The wanted targets may all
/// belong to one member, also to an older one that reports no endpoints.
pub(super) fn idle(members: &[&Progress]) -> Vec<Problem> {
    let mut by_name = BTreeMap::<(&str, &str), (usize, u64)>::new();
    let endpoints = members.iter().flat_map(|member| &member.endpoints);
    for endpoint in endpoints.filter(|endpoint| endpoint.is_idle) {
        let (idle, taken) = by_name
            .entry((&endpoint.component, &endpoint.name))
            .or_default();
        (*idle, *taken) = (*idle + 1, *taken + endpoint.taken);
    }
    let mut problems = Vec::new();
    for ((component, name), (idle, taken)) in by_name {
        let sinks = members.iter().flat_map(|member| &member.sinks);
        if taken >= SAMPLES_MIN && idle == sinks.filter(|sink| sink.component == component).count()
        {
            let detail = format!(
                "{component}: the rules of the endpoint {name} pass on 0 of {taken} samples"
            );
            problems.push(
                Problem::new(Warning, "Flow stopped", detail, ADVICE).of_component(component),
            );
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::progress::Sink;

    #[test]
    fn an_endpoint_is_listed_only_if_every_member_knows_it_idle() {
        let member = |is_idle: Option<bool>| Progress {
            sinks: vec![Sink {
                component: "c".to_owned(),
                ..Sink::default()
            }],
            endpoints: Vec::from_iter(is_idle.map(|is_idle| Endpoint {
                component: "c".to_owned(),
                name: "second".to_owned(),
                taken: 100,
                is_idle,
            })),
            ..Progress::default()
        };
        let count = |other: Progress| idle(&[&member(Some(true)), &other]).len();
        assert_eq!(count(member(Some(true))), 1);
        assert_eq!(count(Progress::default()), 1, "it has no such component");
        assert_eq!(count(member(Some(false))), 0);
        assert_eq!(count(member(None)), 0, "it is older");
    }
}
