//! The owners of up to a million keys under each method. With load, each member has the [`Balancer`] that the agent runs.
//!
//! A thousand handovers with a million keys each do not fit into memory, so one table of owners stands for all of them, and
//! each move is charged an assumed time and assumed bytes. Modulo has no real handovers at any size.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_cluster::ownership::{Balancer, KeyCost, Load, Workload};
use alloy_cluster::{Key, Member, NodeName, Rendezvous, Ring, Sharder, View};

use super::WATCHED;
use super::events::{Script, Step};
use super::outcome::{Outcome, fewest_moves};

/// The time in which the keys stop and their states arrive, as in the simulated network.
pub(crate) const HANDOVER_TIME: Duration = Duration::from_millis(300);
/// The bytes for a key with a state of 8 bytes: reminder, claim and confirmation (8 each), answer (49) and copy (48).
pub(crate) const HANDOVER_BYTES: u64 = 121;
/// The bytes of one pin. A member sends all its pins to all others whenever it takes keys.
pub(crate) const PIN_BYTES: u64 = 12;
/// A ring has 256 tokens for a weight of 100.
pub(crate) const RING_WEIGHT: u16 = 200;
/// The balancers have all begun this long after a change. The cluster counts as settled when five rounds move nothing.
const FIRST_MOVES: Duration = Duration::from_secs(38);
const QUIET: Duration = Duration::from_secs(10);
const TICK: Duration = Duration::from_millis(100);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Method {
    Rendezvous,
    RendezvousWithLoad,
    Ring,
    Modulo,
}

/// The number of each key's owner in each view of a script.
type Owners = Vec<Vec<u16>>;

impl Method {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Method::Rendezvous => "rendezvous",
            Method::RendezvousWithLoad => "rendezvous with load",
            Method::Ring => "ring, 512 tokens",
            Method::Modulo => "modulo",
        }
    }

    /// Returns the owners that the method's hashing gives.
    pub(crate) fn owners(self, script: &Script, keys: &[Key]) -> Owners {
        // The members are the same after each restart.
        let mut known = BTreeMap::new();
        let owners = script.views().map(|view| {
            known
                .entry(numbers(view))
                .or_insert_with(|| self.hash(view, keys))
                .clone()
        });
        owners.collect()
    }

    fn hash(self, view: &View, keys: &[Key]) -> Vec<u16> {
        let (mut owners, mut draws) = (vec![0; keys.len()], vec![0; keys.len()]);
        let mut numbers = numbers(view);
        match self {
            Method::Rendezvous | Method::RendezvousWithLoad => {
                Rendezvous.assign(keys, view, &mut owners, &mut draws)
            }
            Method::Ring => {
                let members = view.members().iter().map(|member| Member {
                    weight: RING_WEIGHT,
                    ..member.clone()
                });
                Ring::new().assign(
                    keys,
                    &View::new(1, members.collect()),
                    &mut owners,
                    &mut draws,
                );
            }
            Method::Modulo => {
                numbers.sort_unstable();
                owners = keys
                    .iter()
                    .map(|key| (key % numbers.len() as u64) as u32)
                    .collect();
            }
        }
        owners
            .into_iter()
            .map(|index| numbers[index as usize])
            .collect()
    }
}

/// A cluster under one method. Its keys are their indexes in `costs`.
pub(crate) struct Model<'a> {
    method: Method,
    now: Instant,
    view: Arc<View>,
    balancers: BTreeMap<NodeName, Balancer>,
    table: Table<'a>,
}

/// The owners of the keys.
struct Table<'a> {
    costs: &'a [f64],
    /// The owners by hash, and the members that have taken keys from them.
    hashed: &'a [u16],
    pins: BTreeMap<usize, u16>,
    owners: Vec<u16>,
    /// The keys and the load of each member, by its number.
    keys: Vec<Vec<usize>>,
    loads: Vec<f64>,
    members: u64,
    moved: usize,
    bytes: u64,
}

impl<'a> Model<'a> {
    /// Returns the outcome of each event.
    pub(crate) fn run(
        method: Method,
        script: &Script,
        owners: &'a Owners,
        costs: &'a [f64],
    ) -> Vec<Outcome> {
        let numbers = script.first.members().len() + 1;
        let table = Table {
            costs,
            hashed: &[],
            pins: BTreeMap::new(),
            owners: owners[0].clone(),
            keys: vec![Vec::new(); numbers],
            loads: vec![0.0; numbers],
            members: 0,
            moved: 0,
            bytes: 0,
        };
        let (now, view) = (Instant::now(), script.first.clone());
        let mut model = Model {
            method,
            now,
            view,
            balancers: BTreeMap::new(),
            table,
        };
        let mut owners = owners.iter();
        model.set_view(&script.first, owners.next().expect("each view has owners"));
        model.balance(WATCHED, &mut Outcome::default());
        script
            .events
            .iter()
            .map(|steps| model.event(steps, &mut owners))
            .collect()
    }

    fn event(
        &mut self,
        steps: &[Step],
        owners: &mut impl Iterator<Item = &'a Vec<u16>>,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        (self.table.moved, self.table.bytes) = (0, 0);
        let begin = self.now;
        for step in steps {
            let (before, after) = (self.view.members().len(), step.view.members().len());
            outcome.fewest += fewest_moves(self.table.costs.len(), before, after);
            self.now += step.time + HANDOVER_TIME;
            self.table.bytes += step.bytes;
            self.set_view(&step.view, owners.next().expect("each view has owners"));
        }
        (outcome.time, outcome.bytes) = (self.now - begin, self.table.bytes);
        self.balance(WATCHED, &mut outcome);
        let loads = &self.table.loads;
        let mean = loads.iter().sum::<f64>() / self.table.members as f64;
        Outcome {
            moved: self.table.moved,
            is_assumed: true,
            busiest: loads.iter().copied().fold(0.0, f64::max) / mean,
            ..outcome
        }
    }

    fn set_view(&mut self, view: &Arc<View>, hashed: &'a [u16]) {
        self.view = view.clone();
        self.table
            .set_members(&BTreeSet::from_iter(numbers(view)), hashed);
        if self.method == Method::RendezvousWithLoad {
            self.balancers.retain(|name, _| view.member(name).is_some());
            for name in view.members().iter().map(|member| &member.node.name) {
                let balancer = self
                    .balancers
                    .entry(name.clone())
                    .or_insert_with(|| Balancer::new(self.now, name.clone()));
                balancer.set_view(self.now, view.clone());
            }
        }
    }

    /// Runs the balancers. The time and the bytes of the outcome end with the last move.
    fn balance(&mut self, duration: Duration, outcome: &mut Outcome) {
        let (begin, before) = (self.now, outcome.time);
        let mut messages = Vec::new();
        let mut quiet_from = begin + FIRST_MOVES;
        while self.now < (begin + duration).min(quiet_from + QUIET) {
            self.now += TICK;
            let (now, moved) = (self.now, self.table.moved);
            for (name, balancer) in self
                .balancers
                .iter_mut()
                .filter(|(_, one)| one.poll_deadline() <= now)
            {
                balancer.handle_timeout(
                    now,
                    &mut Share {
                        table: &mut self.table,
                        member: number(name),
                    },
                );
                messages.extend(
                    std::iter::from_fn(|| balancer.poll_message()).map(|sent| (name.clone(), sent)),
                );
            }
            while let Some((from, (to, message))) = messages.pop() {
                self.table.bytes += message.len() as u64;
                let balancer = self.balancers.get_mut(&to).expect("all have the same view");
                balancer.handle_message(
                    now,
                    &from,
                    &message,
                    &mut Share {
                        table: &mut self.table,
                        member: number(&to),
                    },
                );
                let answers: Vec<_> = std::iter::from_fn(|| balancer.poll_message()).collect();
                messages.extend(answers.into_iter().rev().map(|sent| (to.clone(), sent)));
            }
            if self.table.moved > moved {
                quiet_from = quiet_from.max(now);
                (outcome.time, outcome.bytes) =
                    (before + (now - begin) + HANDOVER_TIME, self.table.bytes);
            }
        }
    }
}

impl<'a> Table<'a> {
    fn set_members(&mut self, members: &BTreeSet<u16>, hashed: &'a [u16]) {
        self.pins
            .retain(|key, member| members.contains(member) && hashed[*key] != *member);
        let mut owners = hashed.to_vec();
        self.pins
            .iter()
            .for_each(|(key, member)| owners[*key] = *member);
        let moved = owners
            .iter()
            .zip(&self.owners)
            .filter(|(new, old)| new != old)
            .count();
        self.moved += moved;
        self.bytes += moved as u64 * HANDOVER_BYTES;
        self.keys.iter_mut().for_each(Vec::clear);
        self.loads.fill(0.0);
        for (key, owner) in owners.iter().enumerate() {
            self.keys[usize::from(*owner)].push(key);
            self.loads[usize::from(*owner)] += self.costs[key];
        }
        (self.owners, self.hashed, self.members) = (owners, hashed, members.len() as u64);
    }
}

/// The keys of one member.
struct Share<'a, 'b> {
    table: &'b mut Table<'a>,
    member: u16,
}

impl Workload for Share<'_, '_> {
    fn measure(&mut self, _now: Instant) -> Load {
        Load::steady(self.table.loads[usize::from(self.member)])
    }

    fn movable(&self) -> Vec<KeyCost> {
        let keys = self.table.keys[usize::from(self.member)].iter();
        keys.map(|key| KeyCost::steady(*key as Key, self.table.costs[*key]))
            .collect()
    }

    fn take(&mut self, _now: Instant, from: &NodeName, keys: &[KeyCost]) -> f64 {
        let (table, from, to) = (&mut *self.table, number(from), self.member);
        let keys = keys.iter().map(|key| key.key() as usize);
        let keys: Vec<usize> = keys.filter(|key| table.owners[*key] == from).collect();
        let cost: f64 = keys.iter().map(|key| table.costs[*key]).sum();
        for key in &keys {
            table.owners[*key] = to;
            match table.hashed[*key] == to {
                true => table.pins.remove(key),
                false => table.pins.insert(*key, to),
            };
        }
        table.keys[usize::from(from)].retain(|key| table.owners[*key] == from);
        table.keys[usize::from(to)].extend(&keys);
        table.loads[usize::from(from)] -= cost;
        table.loads[usize::from(to)] += cost;
        table.moved += keys.len();
        if !keys.is_empty() {
            let pins = table.keys[usize::from(to)]
                .iter()
                .filter(|key| table.hashed[**key] != to)
                .count();
            table.bytes +=
                keys.len() as u64 * HANDOVER_BYTES + pins as u64 * PIN_BYTES * (table.members - 1);
        }
        cost
    }
}

fn numbers(view: &View) -> Vec<u16> {
    view.members()
        .iter()
        .map(|member| number(&member.node.name))
        .collect()
}

fn number(name: &NodeName) -> u16 {
    name.as_str()["alloy-".len()..]
        .parse()
        .expect("names end in a number")
}
