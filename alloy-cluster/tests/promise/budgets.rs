//! The budget of each fault: the items that it may cost. A budget lists its items; a time alone excuses nothing. It also
//! names its event in `budgets.md`, whose row bounds them.

pub(crate) mod table;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use alloy_cluster::Key;

use self::table::{Cause, DAMAGE, DEATH, NO_POSITION, OVERLAP, SPLIT, UNABLE};
use super::freshness::{REPORT_MS, interruption};
use super::history::{Item, KEYS, Ms, Process, REPLAYED, ROW_MS, SLOT_MS, Step, TARGETS};
use super::run::{Hit, LOOK_MS, Run, SLOW_ANSWER_MS, SYNC_MS};
use super::schedule::{ANSWER_MS, Kind};
use super::times::{ABSENCE_MS, DETECTION_MS, ISOLATION_MS, LAST_MS, PAUSE_MS};

/// The rules for targets, feeds and pushes.
pub(crate) const RULES: Rules = Rules {
    keys: 0..KEYS,
    data,
    budgets,
};

/// The rules by which a run is judged.
pub(crate) struct Rules {
    /// The keys whose items have to arrive.
    pub(crate) keys: Range<Key>,
    /// Returns the word of `budgets.md` for the kind of an item.
    pub(crate) data: fn(Item) -> &'static str,
    pub(crate) budgets: fn(&Run) -> Vec<Budget>,
}

/// The ways in which an item can go wrong.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Harm {
    /// A member has accepted the item, and the receiver does not have it.
    Lost,
    /// No member has scraped the slot.
    Missed,
    /// The receiver has stored the item once more.
    Doubled,
    /// A member has read a row of a feed once more, and the receiver has stored it.
    Reread,
    /// The receiver has stored a later row of a feed first.
    Reordered,
}

/// The items that may come to harm once. An item can be listed several times.
#[derive(Debug, Clone)]
pub(crate) struct Budget {
    pub(crate) cause: Cause,
    pub(crate) harm: Harm,
    pub(crate) items: Vec<Item>,
    /// The most of these items that are harmed.
    pub(crate) count: usize,
}

impl Budget {
    pub(crate) fn new(cause: Cause, harm: Harm, items: Vec<Item>) -> Self {
        Budget {
            cause,
            harm,
            count: items.len(),
            items,
        }
    }

    /// Returns a budget for those of the items to which this harm can happen in the library.
    fn of_kinds(cause: Cause, harm: Harm, items: impl IntoIterator<Item = Item>) -> Self {
        let mut items: Vec<Item> = items.into_iter().collect();
        // No fault may cost a row of a feed that is replayed, or its order.
        items.retain(|item| match harm {
            Harm::Missed => item.is_of_target(),
            Harm::Doubled => !item.is_of_target(),
            Harm::Reread => item.is_of_feed(),
            Harm::Reordered => (TARGETS..REPLAYED).contains(&item.key),
            Harm::Lost => !(REPLAYED..KEYS).contains(&item.key),
        });
        Budget::new(cause, harm, items)
    }

    pub(crate) fn at_most(self, count: usize) -> Self {
        Budget {
            count: count.min(self.count),
            ..self
        }
    }

    /// Removes the items that were neither due nor accepted within the times of the budget's row. For one that is stored
    /// twice, the time at which it was stored counts, too.
    pub(crate) fn keep_within_row(&mut self, run: &Run, rules: &Rules) {
        let (cause, harm) = (self.cause, self.harm);
        let mut windows = BTreeMap::new();
        self.items.retain(|item| {
            let window = &*windows
                .entry((rules.data)(*item))
                .or_insert_with_key(|data| cause.window(data, harm));
            let is_within = |steps: &[Step]| steps.iter().any(|step| window.contains(&step.at));
            item.key < KEYS && window.contains(&item.due())
                || run.history.items.get(item).is_some_and(|life| {
                    is_within(&life.accepted) || harm == Harm::Doubled && is_within(&life.stored)
                })
        });
        self.count = self.count.min(self.items.len());
    }
}

impl Hit {
    /// Returns this fault as an event of `budgets.md`.
    pub(crate) fn cause(&self, event: &'static str) -> Cause {
        Cause {
            event,
            begin: self.fault.at,
            end: self.fault.end(),
        }
    }

    /// Returns the event of a fault by which members lose their keys without a handover.
    pub(crate) fn failure(&self) -> Cause {
        self.cause(match self.fault.kind {
            Kind::FullDisk => UNABLE,
            kind if kind.is_partition() || kind == Kind::OneWayLink => SPLIT,
            _ => DEATH,
        })
    }

    /// Returns the event for which the members' targets are not scraped.
    fn interruption(&self, run: &Run) -> Cause {
        self.cause(match self.fault.kind {
            Kind::KillAll => "… and no other member can work",
            _ if self.overlaps(run) => OVERLAP,
            Kind::FullDisk | Kind::Unlisted => UNABLE,
            Kind::OneWayLink => "… in one direction",
            _ => DEATH,
        })
    }

    /// Returns false for a death or a full log, if no other fault of a member is near. The others take over within an
    /// interval, and make up for the slot that has passed.
    fn may_miss_slots(&self, run: &Run) -> bool {
        use Kind::{Damage, Kill, LostDisk, LostNode, PowerFailure, SmallLog, Stall};
        let is_made_up = matches!(
            self.fault.kind,
            Kill | PowerFailure | Damage | LostDisk | LostNode | Stall | SmallLog
        );
        !is_made_up || self.overlaps(run)
    }

    /// Returns true if another fault of a member comes before the cluster has recovered from this one, or the reverse.
    pub(crate) fn overlaps(&self, run: &Run) -> bool {
        let mut others = run.hits.iter().map(|other| other.fault);
        self.fault.kind == Kind::FlappingLink
            || others.any(|other| {
                let is_harmless = other.kind.is_of_endpoint() || other.kind == Kind::WrongClock;
                other != self.fault
                    && !is_harmless
                    && other.at < self.fault.end() + PAUSE_MS
                    && self.fault.at < other.end() + PAUSE_MS
            })
    }

    /// Returns true if the holder of the members' backlog is hit, too, before it can adopt its copy.
    pub(crate) fn loses_holder(&self, run: &Run) -> bool {
        run.hits.iter().any(|Hit { fault, hosts, .. }| {
            let is_meanwhile = fault.at <= self.fault.at + ISOLATION_MS + DETECTION_MS
                && self.fault.at <= fault.end() + DETECTION_MS;
            is_meanwhile && hosts.iter().any(|host| self.holders.contains(host))
        })
    }

    /// Returns true if other faults have left the members' backlog without a whole copy.
    pub(crate) fn exposes_backlog(&self, run: &Run) -> bool {
        self.overlaps(run) && (self.lacks_copy || self.loses_holder(run))
    }

    /// Returns the time from which the fault takes back the notes of deliveries. A slow disk has not synced them. A disk
    /// that takes no writes has none, which matters only if the holder of the backlog's copy cannot tell them either.
    pub(crate) fn unsynced_since(&self, run: &Run) -> Ms {
        let at = self.fault.at;
        let lacks_notes = |disk: &Hit| match disk.fault.kind {
            Kind::SlowDisk => self.fault.kind == Kind::PowerFailure,
            Kind::FullDisk => self.fault.kind == Kind::Kill && disk.loses_holder(run),
            _ => false,
        };
        // A disk that is fast again has the notes only after its next sync.
        let synced_at = |disk: &Hit| match disk.fault.kind {
            Kind::SlowDisk => disk.fault.end() + SYNC_MS,
            _ => disk.fault.end(),
        };
        let disk = run.hits.iter().find(|other| {
            other.hosts == self.hosts
                && (other.fault.at..=synced_at(other)).contains(&at)
                && lacks_notes(other)
        });
        disk.map_or(at, |disk| disk.fault.at)
    }

    /// Returns the undelivered items that the members may have had when they were hit.
    pub(crate) fn backlog(&self, run: &Run) -> Vec<Item> {
        let is_theirs = |item: &Item| {
            let mut steps = run.history.items[item].accepted.iter();
            self.backlog_keys.contains(&item.key)
                || self.has_inherited && item.key >= KEYS
                || steps.any(|step| self.processes.contains(&step.by))
        };
        self.pending.iter().copied().filter(is_theirs).collect()
    }
}

/// Returns the items that the faults of a run may cost.
pub(crate) fn budgets(run: &Run) -> Vec<Budget> {
    let mut budgets = Vec::new();
    for hit in &run.hits {
        budgets.extend(of_fault(hit, run));
    }
    let waiting = waiting(run);
    for hit in run
        .hits
        .iter()
        .filter(|hit| !hit.fault.kind.is_of_endpoint())
    {
        let cause = hit.cause("… and members wait for one that stays away");
        budgets.push(Budget::new(cause, Harm::Missed, waiting.clone()));
    }
    budgets.extend(of_old_states(run));
    budgets
}

/// Returns the kind of an item of a target, a feed or a sender.
pub(crate) fn data(item: Item) -> &'static str {
    match item.key {
        ..TARGETS => "scrapes",
        TARGETS..KEYS => "feeds",
        KEYS.. => "pushes",
    }
}

/// Returns the slots in which their target has waited.
pub(crate) fn waiting(run: &Run) -> Vec<Item> {
    let mut slots = BTreeSet::new();
    for wait in run.waits.iter().filter(|wait| wait.key < TARGETS) {
        let times = wait.at.saturating_sub(SLOT_MS + LOOK_MS)..=wait.at + LOOK_MS;
        slots.extend(due([wait.key], times));
    }
    slots.into_iter().collect()
}

/// Returns the number of delivered records that slow disks had not synced when their power failed. Such a record can be torn,
/// and then counts as lost, because the note of its delivery is gone, too.
pub(crate) fn delivered_without_sync(run: &Run) -> usize {
    let mut items = Vec::new();
    for hit in &run.hits {
        let (since, at) = (hit.unsynced_since(run), hit.fault.at);
        if hit.fault.kind == Kind::PowerFailure && since < at {
            items.extend(accepted(run, &hit.processes, since - SYNC_MS..=at));
        }
    }
    items.retain(|item| !run.history.items[item].stored.is_empty());
    items.len()
}

/// Returns the size of the backlogs whose holders have lost their power as the owners died. A copy is synced late, so its records
/// can be torn. They then count as lost, although the receiver may have them.
pub(crate) fn records_in_torn_copies(run: &Run) -> u64 {
    const DEATHS: [Kind; 4] = [
        Kind::Kill,
        Kind::PowerFailure,
        Kind::LostDisk,
        Kind::LostNode,
    ];
    let is_torn = |owner: &&Hit| {
        run.hits.iter().any(|holder| {
            let times = holder.fault.at.saturating_sub(DETECTION_MS)..=holder.fault.end();
            holder.fault.kind == Kind::PowerFailure
                && holder.hosts.iter().any(|host| owner.holders.contains(host))
                && times.contains(&owner.fault.at)
        })
    };
    let owners = (run.hits.iter()).filter(|hit| DEATHS.contains(&hit.fault.kind));
    owners.filter(is_torn).map(|hit| hit.backlog_records).sum()
}

/// Returns the items that one fault may cost.
fn of_fault(hit: &Hit, run: &Run) -> Vec<Budget> {
    let (at, end) = (hit.fault.at, hit.fault.end());
    let mut budgets = Vec::new();
    if let Some(until) = interruption(hit, run).filter(|_| hit.may_miss_slots(run)) {
        let cause = hit.interruption(run);
        let from = *cause.window("scrapes", Harm::Missed).start();
        let slots = due(hit.keys.clone(), from..=until);
        budgets.push(Budget::of_kinds(cause, Harm::Missed, slots));
    }
    match hit.fault.kind {
        Kind::Kill
        | Kind::PowerFailure
        | Kind::LostDisk
        | Kind::LostNode
        | Kind::Stall
        | Kind::KillAll => budgets.extend(of_death(hit, run, at)),
        Kind::Damage => {
            budgets.extend(of_death(hit, run, at));
            budgets.push(
                Budget::of_kinds(hit.cause(DAMAGE), Harm::Lost, hit.pending.clone()).at_most(1),
            );
        }
        Kind::CutOff | Kind::Split | Kind::FlappingLink => {
            budgets.extend(of_death(hit, run, at + DETECTION_MS));
            budgets.extend(of_partition(hit, run));
        }
        Kind::LoneStart => budgets.extend(of_partition(hit, run)),
        Kind::OneWayLink if hit.overlaps(run) => budgets.extend(of_partition(hit, run)),
        // A key that moves between the two runs on both.
        Kind::OneWayLink => budgets.push(Budget::of_kinds(
            hit.cause(SPLIT),
            Harm::Reread,
            due(hit.keys.clone(), at - LAST_MS..=end + LAST_MS),
        )),
        Kind::LateMessages => budgets.extend(of_slow_moves(hit, run)),
        // The records that find the disk full are written when it has room again.
        Kind::FullDisk => {
            let lives = run.history.items.values();
            let steps = lives.flat_map(|life| &life.accepted);
            let writes = steps.filter(|step| step.at >= at && hit.processes.contains(&step.by));
            let first_write = writes
                .map(|step| step.at)
                .min()
                .filter(|first| *first <= end);
            budgets.extend(of_death(
                hit,
                run,
                first_write.unwrap_or(at).max(at + ROW_MS),
            ));
        }
        _ => {}
    }
    budgets
}

/// A late member and one with a slow disk give up their work while messages are late. A target can then change its owner twice
/// before it runs again, which takes longer than an interval.
fn of_slow_moves(messages: &Hit, run: &Run) -> Vec<Budget> {
    let hits_of = |kind| run.hits.iter().filter(move |hit| hit.fault.kind == kind);
    let cause = messages.cause("Smaller cases: a target moves twice while messages are late");
    let mut budgets = Vec::new();
    for late in hits_of(Kind::SlowSender).chain(hits_of(Kind::NoEndpoint)) {
        for slow in hits_of(Kind::SlowDisk).filter(|slow| slow.hosts != late.hosts) {
            let times = late.fault.at.max(slow.fault.at)..=late.last_effect().min(slow.fault.end());
            for &key in late.keys.range(..TARGETS) {
                budgets
                    .push(Budget::new(cause, Harm::Missed, due([key], times.clone())).at_most(1));
            }
        }
    }
    budgets
}

/// The last records of a member are not copied yet, and the others do not know of its last requests and its last progress.
fn of_death(hit: &Hit, run: &Run, until: Ms) -> Vec<Budget> {
    let at = hit.fault.at;
    let is_endpoint_slow = run.hits.iter().any(|Hit { fault, .. }| {
        let last_answer = fault.end() + SLOW_ANSWER_MS;
        fault.kind == Kind::SlowEndpoint && (fault.at..=last_answer + LAST_MS).contains(&at)
    });
    let answer_ms = if is_endpoint_slow { SLOW_ANSWER_MS } else { 0 };
    let mut last = accepted(run, &hit.processes, at - LAST_MS..=until);
    last.retain(|item| was_waiting(run, *item, at));
    let unsynced_since = hit.unsynced_since(run);
    let sent = stored(
        run,
        &hit.processes,
        unsynced_since - LAST_MS - answer_ms..=until + 10,
    );
    let (cause, overlap) = (hit.failure(), hit.cause(OVERLAP));
    // A slow endpoint or disk is a second fault, which leaves older requests in doubt.
    let is_slow = is_endpoint_slow || unsynced_since < at;
    let mut budgets = vec![
        // The progress of a feed is never ahead of the rows that are safe.
        Budget::of_kinds(
            cause,
            Harm::Lost,
            last.iter().copied().filter(|item| !item.is_of_feed()),
        ),
        Budget::of_kinds(
            cause,
            Harm::Reread,
            accepted(run, &hit.processes, at - LAST_MS - ROW_MS..=until),
        ),
        Budget::of_kinds(if is_slow { overlap } else { cause }, Harm::Doubled, sent),
    ];
    if hit.fault.kind != Kind::FullDisk {
        budgets.push(Budget::of_kinds(cause, Harm::Reordered, last));
    }
    // The confirmation of a member that returns can overtake the news that its copy is adopted.
    let returns_to_late_messages = run.hits.iter().any(|Hit { fault, .. }| {
        fault.kind == Kind::LateMessages && (fault.at..=fault.end()).contains(&hit.fault.end())
    });
    let loses_power = hit.overlaps(run) && hit.fault.kind == Kind::PowerFailure;
    if hit.exposes_backlog(run) || loses_power || returns_to_late_messages {
        budgets.push(Budget::of_kinds(
            overlap,
            Harm::Doubled,
            sent_from_backlogs(hit, run),
        ));
    }
    budgets.push(Budget::of_kinds(
        overlap,
        Harm::Doubled,
        resent_after_lone_return(hit, run),
    ));
    budgets.push(Budget::of_kinds(
        overlap,
        Harm::Doubled,
        adopted_just_before(hit, run),
    ));
    if hit.exposes_backlog(run) {
        let mut backlog = hit.backlog(run);
        if !matches!(hit.fault.kind, Kind::LostDisk | Kind::LostNode) {
            // The member brings its records back, so they come to harm only if the others have given up waiting.
            backlog.retain(|item| !was_waiting(run, *item, hit.fault.end() + DETECTION_MS));
        }
        budgets.push(Budget::of_kinds(overlap, Harm::Lost, backlog.clone()));
        budgets.push(Budget::of_kinds(overlap, Harm::Reordered, backlog));
    }
    budgets
}

/// Returns the records of a member's own log and of its copies that others have delivered, if that member returns while all
/// others are down. It has nobody to ask, and cannot tell them from records that only it still has.
fn resent_after_lone_return(hit: &Hit, run: &Run) -> Vec<Item> {
    let (at, end) = (hit.fault.at, hit.fault.end());
    let mut items = Vec::new();
    for Hit { fault, .. } in &run.hits {
        let is_alone =
            fault.kind == Kind::KillAll && at < fault.at && (fault.at..fault.end()).contains(&end);
        let adoptions = || {
            let all = run.adoptions.iter();
            all.filter(|one| (end..fault.end()).contains(&one.at))
        };
        let is_own = |accepted: &Step, stored: &Step| {
            hit.processes.contains(&accepted.by)
                && stored.by != accepted.by
                && stored.at <= fault.at
        };
        for (item, life) in run.history.items.iter().filter(|_| is_alone) {
            if let (Some(first), Some(stored)) = (life.accepted.first(), life.stored.first())
                && first.at <= at
                && stored.at + LAST_MS >= at
                && (is_own(first, stored) || adoptions().any(|one| one.may_have(*item, first.at)))
            {
                items.push(*item);
            }
        }
    }
    items
}

/// Returns the records of a late member that a dying holder has delivered since its last report, if it has adopted them
/// in that time. The late member has no confirmation and hands them over again. The next holder sends them, too.
fn adopted_just_before(hit: &Hit, run: &Run) -> Vec<Item> {
    let times = hit.fault.at - REPORT_MS..=hit.fault.at;
    let is_late = |step: &Step| {
        run.hits.iter().any(|late| {
            matches!(late.fault.kind, Kind::NoEndpoint | Kind::SlowSender)
                && (late.fault.at..=late.last_effect()).contains(&hit.fault.at)
                && late.processes.contains(&step.by)
                && !hit.processes.contains(&step.by)
        })
    };
    let adoptions = Vec::from_iter(run.adoptions.iter().filter(|one| {
        times.contains(&one.at) && one.by.is_some_and(|by| hit.processes.contains(&by))
    }));
    let mut items = stored(run, &hit.processes, times);
    items.retain(|item| {
        let is_adopted = |step: &Step| adoptions.iter().any(|one| one.may_have(*item, step.at));
        let mut steps = run.history.items[item].accepted.iter();
        steps.any(|step| is_late(step) && is_adopted(step))
    });
    items
}

/// Both sides work, and each may overtake the other's backlog or deliver its copy.
pub(crate) fn of_partition(hit: &Hit, run: &Run) -> Vec<Budget> {
    let (at, end) = (hit.fault.at, hit.fault.end());
    let blind_until = if hit.overlaps(run) {
        end + DETECTION_MS
    } else {
        at + ISOLATION_MS + DETECTION_MS
    };
    let mut backlog = hit.pending.clone();
    for (item, life) in &run.history.items {
        let Some(first) = life
            .accepted
            .first()
            .filter(|first| (at..=blind_until).contains(&first.at))
        else {
            continue;
        };
        if was_waiting(run, *item, first.at + ANSWER_MS) {
            backlog.insert(*item);
        }
    }
    // The sides put those items in order that are still undelivered when they meet.
    // A member that restarts meanwhile forgets how its clock differs from theirs.
    let has_wrong_clock = run
        .hits
        .iter()
        .any(|Hit { fault, .. }| fault.kind == Kind::WrongClock && fault.at <= end);
    if !(has_wrong_clock && hit.overlaps(run)) {
        backlog.retain(|item| !was_waiting(run, *item, end + DETECTION_MS));
    }
    // Two splits make up to four sides.
    let sides = run
        .hits
        .iter()
        .filter(|Hit { fault, .. }| {
            fault.kind.is_partition() && (fault.at..=fault.end()).contains(&at)
        })
        .count()
        .max(1);
    // Both sides may end a wait at different times, so that only the one that is cut off takes a slot.
    let taken = accepted(run, &hit.processes, at..=end);
    let is_cut_off = hit.fault.kind == Kind::CutOff;
    let awaited = waiting(run).into_iter();
    backlog.extend(awaited.filter(|slot| is_cut_off && taken.contains(slot)));
    let targets = backlog.iter().copied().filter(|item| item.is_of_target());
    let cause = hit.cause(SPLIT);
    let rows = due(TARGETS..KEYS, cause.window("feeds", Harm::Reread));
    let mut budgets = vec![
        Budget::of_kinds(cause, Harm::Reread, rows.repeat(sides)),
        Budget::of_kinds(cause, Harm::Lost, targets),
        Budget::of_kinds(cause, Harm::Reordered, backlog),
        Budget::of_kinds(cause, Harm::Doubled, sent_from_backlogs(hit, run)),
    ];
    budgets.extend(of_stalled_side(hit, run));
    budgets
}

/// A member that is a side of its own, and stalls before the sides have met, is still alone when it continues. It reads
/// the rows of the meantime before it hears of the others.
fn of_stalled_side(hit: &Hit, run: &Run) -> Option<Budget> {
    let end = hit.fault.end();
    let stall = run.hits.iter().find(|Hit { fault, .. }| {
        let is_apart = (hit.fault.at..=end + DETECTION_MS).contains(&fault.at);
        fault.kind == Kind::Stall && is_apart && end < fault.end()
    })?;
    let continues = stall.fault.end();
    let rows = accepted(run, &stall.processes, continues..=continues + ANSWER_MS);
    let cause = Cause {
        end: continues,
        ..hit.cause(SPLIT)
    };
    Some(Budget::of_kinds(cause, Harm::Reread, rows))
}

/// Returns the records that were stored late while the members were apart, and that an adopted copy may have had.
fn sent_from_backlogs(hit: &Hit, run: &Run) -> Vec<Item> {
    let meeting_ms = if hit.overlaps(run) {
        PAUSE_MS
    } else {
        DETECTION_MS
    };
    let mut until = hit.fault.end() + meeting_ms;
    for Hit { fault, .. } in &run.hits {
        // A copy of a copy can wait until the endpoint is back.
        if fault.kind == Kind::Outage && fault.at <= until && hit.overlaps(run) {
            until = until.max(fault.end() + DETECTION_MS);
        }
    }
    let adoptions = &run.adoptions[..run.adoptions.partition_point(|one| one.at <= until)];
    // It also waits while its holder alone cannot reach the endpoint, or is slow.
    let is_in_time = |step: &Step| {
        let has_waited = |Hit {
                              fault, processes, ..
                          }: &Hit| {
            matches!(fault.kind, Kind::NoEndpoint | Kind::SlowSender)
                && fault.at <= until
                && processes.contains(&step.by)
                && (fault.end()..=fault.end() + DETECTION_MS).contains(&step.at)
        };
        (hit.fault.at..=until).contains(&step.at)
            || hit.overlaps(run) && run.hits.iter().any(has_waited)
    };
    let mut items = Vec::new();
    for (item, life) in &run.history.items {
        let is_at_once = |stored: &Step| {
            let mut own = life.accepted.iter().filter(|step| step.by == stored.by);
            own.any(|step| (step.at..=step.at + ANSWER_MS).contains(&stored.at))
        };
        let is_copied = life.accepted.first().is_some_and(|first| {
            first.at <= hit.fault.end() + DETECTION_MS
                && adoptions.iter().any(|one| one.may_have(*item, first.at))
        });
        if is_copied
            && life
                .stored
                .iter()
                .any(|step| is_in_time(step) && !is_at_once(step))
        {
            items.extend(life.accepted.iter().map(|_| *item));
        }
    }
    items
}

/// Returns true if the receiver had neither this item nor a later one of its key before this time.
fn was_waiting(run: &Run, item: Item, at: Ms) -> bool {
    let next = run.history.advances.range(item..).next();
    next.is_none_or(|(next, step)| next.key != item.key || step.at >= at)
}

/// A feed starts from an old state if the members with newer ones are out of reach. It is read again from there.
pub(crate) fn of_old_states(run: &Run) -> Vec<Budget> {
    let mut budgets = Vec::new();
    for restart in &run.restarts {
        let at = restart.step.at;
        let has_reason = run.hits.iter().any(|hit| {
            let is_current = (hit.fault.at..=hit.fault.end() + ABSENCE_MS + PAUSE_MS).contains(&at);
            is_current
                && !hit.fault.kind.is_of_endpoint()
                && (hit.fault.kind.is_partition() || hit.overlaps(run))
        });
        // The state that a member had while it was apart from the others can have the higher term, and outrank a later one.
        let is_of_rival = run.hits.iter().any(|hit| {
            let is_apart = hit.fault.kind.is_partition()
                || matches!(hit.fault.kind, Kind::Stall | Kind::OneWayLink);
            let times = hit.fault.at - LAST_MS - ROW_MS..=hit.fault.end() + PAUSE_MS;
            // The state of a feed that is replayed stays at its first undelivered row.
            let is_replayed = restart.first.key >= REPLAYED && hit.pending.contains(&restart.first);
            // It also stays at an older row, if the other side has started there for lack of a newer state.
            let is_of_other_side = run.restarts.iter().any(|other| {
                let is_earlier = (hit.fault.at..at.min(hit.fault.end())).contains(&other.step.at);
                is_earlier && other.first == restart.first && !other.has_state_in_reach
            });
            let is_its_state =
                times.contains(&restart.first.due()) || is_replayed || is_of_other_side;
            is_apart && hit.overlaps(run) && is_its_state
        });
        if has_reason && !restart.has_state_in_reach || is_of_rival {
            let cause = Cause {
                event: NO_POSITION,
                begin: at,
                end: at,
            };
            budgets.push(Budget::of_kinds(
                cause,
                Harm::Reread,
                due([restart.first.key], restart.first.due()..=at),
            ));
        }
    }
    budgets
}

fn due(keys: impl IntoIterator<Item = Key>, times: RangeInclusive<Ms>) -> Vec<Item> {
    let mut items = Vec::new();
    for key in keys {
        let first = Item::latest(key, *times.start()).map_or(0, |item| item.number);
        let from_first = (first..).map(|number| Item { key, number });
        items.extend(
            from_first
                .take_while(|item| item.due() <= *times.end())
                .filter(|item| times.contains(&item.due())),
        );
    }
    items
}

fn accepted(run: &Run, processes: &BTreeSet<Process>, times: RangeInclusive<Ms>) -> Vec<Item> {
    let mut items = Vec::new();
    for (item, life) in &run.history.items {
        let steps = life
            .accepted
            .iter()
            .filter(|step| times.contains(&step.at) && processes.contains(&step.by));
        items.extend(steps.map(|_| *item));
    }
    items
}

fn stored(run: &Run, processes: &BTreeSet<Process>, times: RangeInclusive<Ms>) -> Vec<Item> {
    let mut items = Vec::new();
    for (item, life) in &run.history.items {
        let steps = life
            .stored
            .iter()
            .filter(|step| times.contains(&step.at) && processes.contains(&step.by));
        items.extend(steps.map(|_| *item));
    }
    items
}
