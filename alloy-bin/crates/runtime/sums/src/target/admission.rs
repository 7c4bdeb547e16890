//! Decides which series of a target have room in its budget.
//!
//! A page that fits may use the room of any series that has ended. Another one may only use that of its own target, so that
//! a failed scrape does not give the room of a healthy pod to one whose labels explode.
//!
//! Small metrics get room first, and a histogram gets it whole. In a full budget, a series that is sent loses its room only
//! if its target is incomplete anyway, and only to a metric or a target that is at most half as large.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};

use super::{Shared, Target};
use crate::budgets::{Demand, Excess, Lender, Presence};
use crate::plan::Role;
use crate::sums::{SumId, Sums};
use crate::unit::{UNKNOWN_METRIC, Unit};
use alloy_formats::telemetry::SeriesId;

/// A raw series or a sum of the target.
#[derive(Clone, Copy)]
struct Output {
    /// `None`: it is the raw series.
    sum: Option<SumId>,
    is_sent: bool,
    /// The index of the group, and the place in it. An older series has a lower pair.
    at: (usize, u32),
}

/// The demand of each metric of a target.
#[derive(Default)]
struct Demands(HashMap<u32, Demand>);

/// Something that gives its room up as a whole.
enum Holder<'a> {
    Absent(u64),
    Unit(&'a [Output]),
}

impl Target {
    /// Gives room to the series that have none. Returns the number of raw ones that get none, and adds the places of
    /// those that give way.
    pub(super) fn admit(
        &mut self,
        now_ms: i64,
        withdrawn: &mut Vec<(SeriesId, u32)>,
        shared: &mut Shared,
    ) -> usize {
        // The room may belong to series of targets that have just left, or have not arrived yet.
        let waits = self.has_dropped
            && shared.budgets.limit.is_some()
            && now_ms < shared.budgets.of(self.group).settles_ms;
        let mut lacking = self.lacking(&shared.sums);
        if !waits && lacking.len() <= shared.budgets.room(self.group) {
            self.grant(&lacking, shared);
            self.has_dropped = false;
            return 0;
        }
        if !waits {
            if self.share_room(lacking, shared) {
                withdrawn.extend(self.withdraw_excess(now_ms, shared));
            }
            lacking = self.lacking(&shared.sums);
        }
        self.has_dropped = !lacking.is_empty();
        lacking.iter().filter(|one| one.sum.is_none()).count()
    }

    /// Offers the target's room to smaller ones, if its last page did not fit. That also holds while it is down.
    pub(super) fn offer_room(&self, shared: &mut Shared) {
        if !self.has_dropped {
            return;
        }
        let demands = self.demands(&self.outputs(&shared.sums));
        if demands.whole().sent > 0 {
            shared.budgets.of(self.group).offer(Lender {
                run: self.run,
                whole: demands.whole(),
                metric: demands.largest_incomplete(|_| true),
            });
        }
    }

    /// Stops sending series while the group is above its limit. Returns the places of the raw ones.
    pub(super) fn withdraw_excess(
        &mut self,
        now_ms: i64,
        shared: &mut Shared,
    ) -> Vec<(SeriesId, u32)> {
        let mut withdrawn = Vec::new();
        if shared.budgets.excess(self.group, 0) == Excess::default() {
            return withdrawn;
        }
        let mut outputs = self.outputs(&shared.sums);
        let demands = self.demands(&outputs);
        outputs.retain(|one| one.is_sent);
        outputs.sort_by_key(|one| self.unit_of(one));
        for holder in self.holders(&outputs, &demands, &shared.sums) {
            let excess = shared.budgets.excess(self.group, 0);
            match holder {
                _ if excess == Excess::default() => break,
                Holder::Absent(_) if excess.all == 0 => continue,
                Holder::Absent(fingerprint) => {
                    let absent = self.absent.get_mut(&fingerprint).expect("it was listed");
                    let held_sums = absent.held_sums.clone();
                    absent.free_room(self.group, shared);
                    // If these kept their room until the next write, more series than the excess would give way.
                    for id in held_sums {
                        shared.sums.sum(id).withdraw_if_unused(&mut shared.budgets);
                    }
                }
                Holder::Unit(unit) => {
                    for output in unit {
                        withdrawn.extend(self.withdraw(output, shared));
                        shared.budgets.note_displaced(self.group, now_ms);
                    }
                }
            }
            self.revision += 1;
        }
        withdrawn
    }

    /// Gives the free room, and that of larger metrics, to whole units. Returns true if the target has to give up an excess.
    fn share_room(&mut self, mut lacking: Vec<Output>, shared: &mut Shared) -> bool {
        let outputs = self.outputs(&shared.sums);
        let demands = self.demands(&outputs);
        let (whole, largest) = (
            demands.whole(),
            demands.largest_incomplete(|metric| metric != UNKNOWN_METRIC),
        );
        let sent = outputs
            .iter()
            .filter(|one| one.is_sent && one.sum.is_none());
        let begun: HashSet<_> = sent.map(|one| self.unit_of(one)).collect();
        lacking.sort_by_key(|one| self.unit_of(one));
        let mut units =
            Vec::from_iter(lacking.chunk_by(|one, other| self.unit_of(one) == self.unit_of(other)));
        let demand = |unit: &[Output]| demands.of(self.unit_of(&unit[0]).0.metric);
        units.sort_by_cached_key(|unit| (demand(unit).size(), unit[0].sum.is_none(), unit[0].at));
        let not_of_others = shared
            .budgets
            .unused_room(self.group)
            .saturating_add(whole.sent - whole.living);
        let mut room = shared.budgets.room(self.group).min(not_of_others);
        let mut own_spare = largest.sent;
        let mut granted = Vec::new();
        for unit in units {
            let missing = unit.len().saturating_sub(room);
            let further = granted.len() + unit.len();
            let missing_living = shared.budgets.excess(self.group, further).living;
            let budget = shared.budgets.of(self.group);
            // A histogram that has got a further bucket is completed, and a whole unit goes instead.
            if begun.contains(&self.unit_of(&unit[0]))
                || largest.dwarfs(demand(unit))
                    && !demand(unit).churns()
                    && missing <= own_spare
                    && missing_living <= largest.living
            {
                own_spare = own_spare.saturating_sub(missing);
            } else if missing == 0
                || budget.can_lend([whole, demand(unit)], missing, missing_living)
            {
                budget.borrow(missing);
            } else {
                continue;
            }
            room = room.saturating_sub(unit.len());
            granted.extend_from_slice(unit);
        }
        self.grant(&granted, shared);
        shared.budgets.excess(self.group, 0) != Excess::default()
    }

    /// Returns the absent series and the units in the order in which they give way. `sent` is sorted by its units.
    fn holders<'a>(&self, sent: &'a [Output], demands: &Demands, sums: &Sums) -> Vec<Holder<'a>> {
        // Incomplete metrics go first. A sum with many inputs is needed by other targets, too.
        let rank = |metric, inputs: Option<u32>, at| {
            let demand = demands.of(metric);
            let incomplete = if demand.dropped > 0 { demand.size() } else { 0 };
            (
                Reverse(incomplete),
                inputs.is_some(),
                Reverse(demand.size()),
                inputs,
                Reverse(at),
            )
        };
        let mut all = Vec::new();
        for (fingerprint, absent) in self.absent.iter().filter(|(_, absent)| absent.room() > 0) {
            all.push((
                rank(absent.metric, None, (0, 0)),
                Holder::Absent(*fingerprint),
            ));
        }
        for unit in sent.chunk_by(|one, other| self.unit_of(one) == self.unit_of(other)) {
            let inputs = unit[0].sum.map_or(1, |id| sums.get(id).inputs());
            let metric = self.unit_of(&unit[0]).0.metric;
            all.push((rank(metric, Some(inputs), unit[0].at), Holder::Unit(unit)));
        }
        all.sort_by_key(|(rank, _)| *rank);
        all.into_iter().map(|(_, holder)| holder).collect()
    }

    fn grant(&mut self, outputs: &[Output], shared: &mut Shared) {
        let mut raw = 0;
        for Output { sum, at, .. } in outputs {
            match sum {
                Some(id) => shared.sums.sum(*id).admit(self.group, &mut shared.budgets),
                None => self.groups[at.0].set_sent(at.1, true),
            }
            raw += usize::from(sum.is_none());
        }
        shared.budgets.of(self.group).add(Presence::Living, raw);
        self.revision += outputs.len() as u64;
    }

    /// Takes the room of an output away. Returns the place of a raw series, which needs a marker.
    fn withdraw(&mut self, output: &Output, shared: &mut Shared) -> Option<(SeriesId, u32)> {
        if let Some(id) = output.sum {
            shared.sums.sum(id).withdraw(&mut shared.budgets);
            return None;
        }
        let (index, place) = output.at;
        self.groups[index].set_sent(place, false);
        shared.budgets.of(self.group).remove(Presence::Living, 1);
        Some((self.groups[index].id, place))
    }

    /// Returns the raw series and the different sums that have no room.
    fn lacking(&self, sums: &Sums) -> Vec<Output> {
        self.collect_outputs(sums, |is_sent| !is_sent)
    }

    /// Returns the raw series and the different sums, apart from those that have room in another budget.
    fn outputs(&self, sums: &Sums) -> Vec<Output> {
        self.collect_outputs(sums, |_| true)
    }

    fn collect_outputs(&self, sums: &Sums, is_wanted: impl Fn(bool) -> bool) -> Vec<Output> {
        let (mut all, mut seen) = (Vec::new(), HashSet::new());
        for (index, group) in self.groups.iter().enumerate() {
            for (at, place) in (0..).zip(&group.places) {
                if place.role == Role::Raw && is_wanted(place.is_sent) {
                    all.push(Output {
                        sum: None,
                        is_sent: place.is_sent,
                        at: (index, at),
                    });
                }
            }
            for input in group.inputs() {
                let sum = sums.get(input.sum);
                let is_own = !sum.is_sent || sum.group == self.group;
                if is_wanted(sum.is_sent) && is_own && seen.insert(input.sum) {
                    all.push(Output {
                        sum: Some(input.sum),
                        is_sent: sum.is_sent,
                        at: (index, input.place),
                    });
                }
            }
        }
        all
    }

    fn demands(&self, outputs: &[Output]) -> Demands {
        let mut all = Demands::default();
        let metric = |one: &Output| self.unit_of(one).0.metric;
        for run in outputs.chunk_by(|one, other| metric(one) == metric(other)) {
            let demand = all.0.entry(metric(&run[0])).or_default();
            let sent = run.iter().filter(|one| one.is_sent).count();
            demand.sent += sent;
            demand.living += sent;
            demand.dropped += run.len() - sent;
        }
        for absent in self.absent.values() {
            all.0.entry(absent.metric).or_default().sent += absent.room();
        }
        all
    }

    /// Returns the unit of an output. Sums get their room apart from the raw series.
    fn unit_of(&self, output: &Output) -> (Unit, bool) {
        let (index, place) = output.at;
        // The group of a run that is being replaced may be from before the budget.
        let unknown = Unit {
            metric: UNKNOWN_METRIC,
            labels: place,
        };
        let unit = self.groups[index].units.get(place as usize);
        (unit.copied().unwrap_or(unknown), output.sum.is_some())
    }
}

impl Demands {
    fn of(&self, metric: u32) -> Demand {
        self.0.get(&metric).copied().unwrap_or_default()
    }

    fn whole(&self) -> Demand {
        Demand {
            sent: self.0.values().map(|one| one.sent).sum(),
            living: self.0.values().map(|one| one.living).sum(),
            dropped: self.0.values().map(|one| one.dropped).sum(),
        }
    }

    /// Returns the largest metric that has both room and dropped series. The metric of inherited series may be such a one.
    fn largest_incomplete(&self, is_allowed: impl Fn(u32) -> bool) -> Demand {
        let is_candidate = |(metric, one): &(&u32, &Demand)| {
            is_allowed(**metric) && one.sent > 0 && (one.dropped > 0 || **metric == UNKNOWN_METRIC)
        };
        let candidates = self.0.iter().filter(is_candidate).map(|(_, one)| *one);
        candidates
            .max_by_key(|one| (one.size(), one.sent))
            .unwrap_or_default()
    }
}
