//! The counts of a member's components: their items, their rates, and their stages.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Answers, Question, ask_all};
use crate::routes::State;
use alloy_component::StageCounts;
use alloy_system::{Account, Fate};

/// The components of one member.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Activities {
    pub(crate) components: BTreeMap<String, Activity>,
    pub(crate) has_live_debugging: bool,
}

/// The counts of one component. The first are those of [`alloy_system::Balance`].
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Activity {
    pub(crate) received: u64,
    pub(crate) added: i64,
    pub(crate) sent: u64,
    pub(crate) delivered: u64,
    pub(crate) waiting: u64,
    /// The filtered items, and the lost ones, by their reasons.
    pub(crate) filtered: BTreeMap<String, u64>,
    pub(crate) lost: BTreeMap<String, u64>,
    /// The lost items that the list of problems still has.
    pub(crate) recently_lost: u64,
    /// The items per second from each sender.
    pub(crate) rates: BTreeMap<String, f64>,
    /// The items per second that the component takes or, if it has no senders, sends.
    pub(crate) per_second: f64,
    pub(crate) stages: Vec<StageCounts>,
}

/// Returns the component with this id on each member, with its stages. Without an id, it returns all components.
pub(crate) async fn of_cluster(state: &State, id: Option<&str>) -> Answers<Activities> {
    let question = Question::Activity(id.map(str::to_owned));
    ask_all(state, &question, || read(state, id)).await
}

pub(super) fn read(state: &State, wanted: Option<&str>) -> Activities {
    let accounts = state.components.accounts();
    let by_id: BTreeMap<&str, &Account> = accounts
        .iter()
        .map(|account| (&**account.id(), account))
        .collect();
    let mut components = BTreeMap::new();
    for component in state.components.list() {
        let id = component.id();
        let Some(account) = by_id
            .get(&*id)
            .filter(|_| wanted.is_none_or(|wanted| wanted == id))
        else {
            continue;
        };
        let mut activity = Activity::of(account);
        if component.takes_data {
            let rate = |sender: &String| (sender.clone(), account.rate_from(sender));
            activity.rates = component.referenced_by.iter().map(rate).collect();
            activity.per_second = activity.rates.values().sum();
        } else {
            let receivers = component
                .references_to
                .iter()
                .filter_map(|id| by_id.get(&**id));
            activity.per_second = receivers
                .map(|other| other.rate_from(&id))
                .fold(0.0, f64::max);
        }
        if wanted.is_some() {
            activity.stages = state.components.stages(&id);
        }
        components.insert(id, activity);
    }
    Activities {
        components,
        has_live_debugging: state.tail.is_allowed(),
    }
}

impl Activity {
    fn of(account: &Account) -> Self {
        let (balance, discarded) = (account.balance(), account.discarded());
        let by_reason = |fate| {
            let mut counts = BTreeMap::new();
            for one in discarded
                .iter()
                .filter(|one| one.reason.fate == fate && one.items > 0)
            {
                *counts.entry(one.reason.name.to_owned()).or_default() += one.items;
            }
            counts
        };
        let problems = account.problems().into_iter();
        let losses = problems.filter(|problem| problem.fate == Some(Fate::Lost));
        Activity {
            received: balance.received,
            added: balance.added,
            sent: balance.sent,
            delivered: balance.delivered,
            waiting: balance.waiting,
            filtered: by_reason(Fate::Filtered),
            lost: by_reason(Fate::Lost),
            recently_lost: losses.map(|loss| loss.items).sum(),
            ..Activity::default()
        }
    }

    /// Returns the sum of these counts, without stages.
    pub(crate) fn sum<'a>(all: impl IntoIterator<Item = &'a Activity>) -> Self {
        let mut sum = Activity::default();
        for one in all {
            sum.received += one.received;
            sum.added += one.added;
            sum.sent += one.sent;
            sum.delivered += one.delivered;
            sum.waiting += one.waiting;
            sum.recently_lost += one.recently_lost;
            sum.per_second += one.per_second;
            add(&mut sum.filtered, &one.filtered);
            add(&mut sum.lost, &one.lost);
            add(&mut sum.rates, &one.rates);
        }
        sum
    }
}

impl Answers<Activities> {
    /// Returns the members that run this component, each with its counts.
    pub(crate) fn running<'a>(
        &'a self,
        id: &'a str,
    ) -> impl Iterator<Item = (&'a str, &'a Activity)> {
        let all = self.of.iter();
        all.filter_map(move |(name, member)| Some((name.as_str(), member.components.get(id)?)))
    }
}

fn add<T: Copy + Default + std::ops::AddAssign>(
    sums: &mut BTreeMap<String, T>,
    more: &BTreeMap<String, T>,
) {
    for (name, value) in more {
        *sums.entry(name.clone()).or_default() += *value;
    }
}
