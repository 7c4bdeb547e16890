//! The ways of data through the graph, and the readings of its components.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alloy_ownership::Ownership;
use alloy_system::{Attempts, Flow, SCRAPES, SENT_ELSEWHERE};

use crate::live::Live;
use crate::node::{self, Node};
use crate::normal::{Effect, Measure, Reading, Role};
use crate::shown::references;

/// The components, each after those that it refers to. So a receiver comes before its senders.
pub(crate) struct Pipelines(Vec<Place>);

struct Place {
    live: Arc<Live>,
    /// The components to which this one sends data.
    receivers: Vec<usize>,
    /// The components from which this one gets targets or other values.
    suppliers: Vec<usize>,
    /// The sinks that its data reaches. A sink reaches itself.
    sinks: BTreeSet<usize>,
    /// True if it is a source, or data of a source reaches it.
    is_fed: bool,
}

impl Pipelines {
    pub(crate) fn of(nodes: &[Node]) -> Self {
        let (mut places, mut place_of) = (Vec::<Place>::new(), BTreeMap::new());
        for (index, node) in nodes.iter().enumerate() {
            let node::Role::Component(live) = &node.role else {
                continue;
            };
            let referred = references(nodes, index).into_iter();
            let referred = referred.filter_map(|other| place_of.get(&other).copied());
            // A component that leads nowhere may be used only for its rules.
            let (receivers, suppliers): (Vec<usize>, Vec<usize>) =
                referred.partition(|other: &usize| places[*other].takes_data());
            let mut sinks = BTreeSet::new();
            for receiver in &receivers {
                sinks.extend(&places[*receiver].sinks);
            }
            if is_sink(live) {
                sinks.insert(places.len());
            }
            place_of.insert(index, places.len());
            places.push(Place {
                is_fed: live.account().flow() == Flow::Source,
                live: live.clone(),
                receivers,
                suppliers,
                sinks,
            });
        }
        for index in (0..places.len()).rev() {
            for receiver in places[index].receivers.clone() {
                places[receiver].is_fed |= places[index].is_fed;
            }
        }
        Pipelines(places)
    }

    pub(super) fn components(&self) -> impl Iterator<Item = &Arc<Live>> {
        self.0.iter().map(|place| &place.live)
    }

    pub(super) fn component(&self, index: usize) -> &Arc<Live> {
        &self.0[index].live
    }

    pub(super) fn receivers(&self, index: usize) -> &[usize] {
        &self.0[index].receivers
    }

    pub(super) fn sinks(&self, index: usize) -> &BTreeSet<usize> {
        &self.0[index].sinks
    }

    /// Returns the components from which one gets its targets, directly or through others.
    pub(super) fn suppliers(&self, index: usize) -> impl Iterator<Item = &Arc<Live>> {
        let mut all = BTreeSet::from_iter(self.0[index].suppliers.iter().copied());
        for other in (0..index).rev() {
            if all.contains(&other) {
                all.extend(&self.0[other].suppliers);
            }
        }
        all.into_iter().map(|other| self.component(other))
    }

    pub(super) fn is_connected(&self, index: usize) -> bool {
        self.0[index].is_fed && !self.0[index].sinks.is_empty()
    }

    pub(super) fn role(&self, index: usize) -> Role {
        let Place { live, sinks, .. } = &self.0[index];
        match live.account().flow() {
            _ if is_sink(live) => Role::Sink,
            Flow::Source if !sinks.is_empty() => Role::Source,
            _ => Role::Other,
        }
    }

    /// Reads all components. `changed` are those that a reload has just started or given new arguments.
    pub(super) fn read(&self, ownership: &Ownership, changed: &BTreeSet<Arc<str>>) -> Vec<Reading> {
        let (keys, has_others) = (ownership.key_counts(), ownership.has_cluster());
        let unanswered_sinks = ownership.unanswered_sinks();
        let mut readings: Vec<Reading> = Vec::with_capacity(self.0.len());
        for (index, place) in self.0.iter().enumerate() {
            let mut reading = read_own(&place.live);
            reading.role = self.role(index);
            reading.is_unanswered = unanswered_sinks.contains(&reading.id);
            reading.is_connected = self.is_connected(index);
            reading.has_suppliers = !place.suppliers.is_empty();
            let is_idle = |sink: &usize| readings.get(*sink).is_some_and(|sink| sink.taken == 0);
            // A sink with rules is idle if these drop all that it takes.
            reading.leads_to_idle_sinks = place.live.account().flow() == Flow::FiltersAndStores
                || place.sinks.iter().all(is_idle);
            if let Some(own) = keys.get(&reading.id) {
                (reading.keys, reading.origins) = (Some(own.count), Some(own.count));
                reading.is_shared = own.are_shared && has_others;
                if own.are_targets {
                    reading.targets = ownership.target_sizes(&reading.id);
                }
            }
            let is_affected = |other: &usize| readings[*other].effect != Effect::None;
            if changed.contains(&reading.id) {
                reading.effect = Effect::Direct;
            } else if place.suppliers.iter().any(is_affected) {
                reading.effect = Effect::Indirect;
            }
            readings.push(reading);
        }
        let mut has_sender = vec![false; readings.len()];
        for (index, place) in self.0.iter().enumerate().rev() {
            let (before, rest) = readings.split_at_mut(index);
            for &receiver in place.receivers.iter().filter(|_| place.is_fed) {
                let sender = &rest[0];
                if !std::mem::replace(&mut has_sender[receiver], true) {
                    before[receiver].interval = sender.interval;
                    before[receiver].origins = Some(0);
                }
                add_sender(&mut before[receiver], sender);
            }
        }
        let mut leads_to_change = Vec::<bool>::with_capacity(readings.len());
        for (place, reading) in self.0.iter().zip(&mut readings) {
            let is_before_change = place.receivers.iter().any(|other| leads_to_change[*other]);
            leads_to_change.push(is_before_change || reading.effect == Effect::Direct);
            if is_before_change && reading.role == Role::Source {
                reading.effect = reading.effect.max(Effect::Receivers);
            }
        }
        readings
    }
}

impl Place {
    fn takes_data(&self) -> bool {
        let is_source = self.live.account().flow() == Flow::Source;
        is_sink(&self.live) || !is_source && !self.receivers.is_empty()
    }
}

fn is_sink(live: &Live) -> bool {
    matches!(
        live.account().flow(),
        Flow::Stores | Flow::FiltersAndStores | Flow::Ends
    )
}

/// Adds what is known about the data of one sender to the reading of its receiver.
fn add_sender(receiver: &mut Reading, sender: &Reading) {
    let intervals = receiver.interval.zip(sender.interval);
    receiver.interval = intervals.map(|(own, other)| own.max(other));
    let origins = receiver.origins.zip(sender.origins);
    receiver.origins = origins.map(|(own, other)| own + other);
    receiver.is_shared |= sender.is_shared;
    receiver.effect = receiver.effect.max(sender.effect.min(Effect::Indirect));
}

/// Reads what a component's account and health say.
fn read_own(live: &Live) -> Reading {
    let (account, health) = (live.account(), &live.context.health);
    let mut balance = account.balance();
    // No rule has dropped the data that another member delivers.
    let handed_over = account.count(&SENT_ELSEWHERE);
    balance.filtered = balance.filtered.saturating_sub(handed_over);
    let left = balance.sent + balance.delivered + handed_over;
    let passed = match account.flow() {
        Flow::FiltersAndStores => balance.received.saturating_sub(balance.filtered),
        _ => left,
    };
    let of = |succeeded, failed| Attempts {
        tried: succeeded + failed,
        succeeded,
    };
    let mut attempts = vec![
        (Measure::Passed, of(passed, balance.filtered)),
        (Measure::Kept, of(left, balance.lost)),
    ];
    if account.flow() == Flow::Source {
        attempts.push((Measure::Arrived, account.arrivals()));
    }
    let (trouble, delay) = (health.trouble(), health.delays().pop());
    let counts = account.counts();
    for (name, counted) in counts.attempts() {
        let measure = match name.as_str() {
            SCRAPES => Measure::Scrapes,
            stage => Measure::Stage(stage.to_owned()),
        };
        attempts.push((measure, *counted));
    }
    Reading {
        id: live.id().clone(),
        interval: counts.interval(),
        taken: balance.received,
        attempts,
        streams: counts.streams(),
        trouble,
        delay,
        delivered: balance.delivered,
        waiting: balance.waiting,
        ..Reading::default()
    }
}
