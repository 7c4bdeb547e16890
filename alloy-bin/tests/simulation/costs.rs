//! The budgets of the items that only agents have. They add to those of the library's `budgets.rs`, and name their events in its table.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use crate::clients::{SECOND_SPAN, SERIES_DELTAS, error_span, push_time};
use crate::configuration::{DECISION_WAIT_MS, REFRESH_MS};
use crate::evidence::Stream;
use crate::files::SHARED_FILES;
use crate::promise::budgets::table::{self, Cause, DAMAGE, NO_POSITION, OVERLAP, SPLIT};
use crate::promise::budgets::{self, Budget, Harm, Rules};
use crate::promise::history::{Item, Ms, ROW_MS, SLOT_MS, Step, TARGETS};
use crate::promise::run::{Hit, Run};
use crate::promise::schedule::Kind;
use crate::promise::times::{ABSENCE_MS, DETECTION_MS, LAST_MS, PAUSE_MS, TAKEOVER_MS};

/// The number of members that save the position of a shared file.
const POSITION_HOLDERS: usize = 3;

/// The time in which the members learn which targets another one lists.
const ROUND_MS: Ms = 2000;

const WRONG_CLOCK: &str = "Smaller cases: a clock is wrong";
const RELISTED: &str = "Smaller cases: a member lists a target again as its owner fails";
const REMOVED: &str = "Smaller cases: a target is removed while it moves";
const UNSYNCED: &str = "Lines of files: the power fails beside a slow disk, or right after a kill";

const _: () = assert!(DECISION_WAIT_MS == table::DECISION_WAIT_MS);

pub(crate) fn rules(stream: Stream) -> Rules {
    let (keys, budgets): (_, fn(&Run) -> Vec<Budget>) = match stream {
        Stream::Samples | Stream::Mirror => (0..TARGETS, of_samples),
        Stream::SharedLines | Stream::MirroredLines => (SHARED_FILES, of_shared_lines),
        Stream::LocalLines => (0..0, of_local_lines),
        Stream::Spans => (0..0, of_spans),
        Stream::Deltas => (0..0, of_deltas),
    };
    let data: fn(Item) -> &'static str = match stream {
        Stream::SharedLines | Stream::MirroredLines | Stream::LocalLines => |_| "lines",
        _ => budgets::data,
    };
    Rules {
        keys,
        data,
        budgets,
    }
}

impl Hit {
    /// Returns true if members work without each other. One blocked direction is enough if no third member is left.
    fn splits(&self, run: &Run) -> bool {
        self.fault.kind.is_partition() || self.fault.kind == Kind::OneWayLink && self.overlaps(run)
    }

    fn loses_volume(&self) -> bool {
        matches!(self.fault.kind, Kind::LostDisk | Kind::LostNode)
    }

    /// Returns true if all members are killed, and as many volumes as hold a position are gone while the members may still wait
    /// for each other. No file is read in that wait, so no position gets new copies.
    fn loses_positions(&self, run: &Run) -> bool {
        let wait = self.fault.at..=self.fault.end() + ABSENCE_MS;
        let lost = run.hits.iter().filter(|hit| {
            (hit.loses_volume() || hit.fault.kind == Kind::Replacement)
                && wait.contains(&hit.fault.at)
        });
        let hosts: BTreeSet<_> = lost.flat_map(|hit| &hit.hosts).collect();
        self.fault.kind == Kind::KillAll && hosts.len() >= POSITION_HOLDERS
    }

    /// Returns true if the members lose their keys without a handover.
    pub(crate) fn is_failure(&self) -> bool {
        use Kind::{
            Damage, FullDisk, Kill, KillAll, LostDisk, LostNode, OneWayLink, PowerFailure, Stall,
        };
        let kind = self.fault.kind;
        matches!(
            kind,
            Kill | PowerFailure | Damage | LostDisk | LostNode | KillAll | Stall | FullDisk
        ) || kind.is_partition()
            || kind == OneWayLink
    }
}

/// A scrape that is late has its own timestamp. So the receiver keeps both scrapes of a slot that two members take around a failure.
fn of_samples(run: &Run) -> Vec<Budget> {
    let mut budgets = budgets::budgets(run);
    let (cause, slots) = (Cause::at_any_time(REMOVED), run.due_in_handover.clone());
    budgets.push(Budget::new(cause, Harm::Missed, slots));
    for hit in run.hits.iter().filter(|hit| hit.is_failure()) {
        let (at, end) = (hit.fault.at, hit.fault.end());
        // A member that returns from a stall asks the others before it scrapes.
        let is_plain_stall = hit.fault.kind == Kind::Stall && !hit.overlaps(run);
        let until = if is_plain_stall {
            at + DETECTION_MS
        } else {
            end + TAKEOVER_MS
        };
        let twice = items(run, |item| {
            let steps = &run.history.items[&item].accepted;
            let is_near = (at - SLOT_MS..=until).contains(&item.due());
            is_near && steps.len() > 1 && steps.iter().any(|step| hit.processes.contains(&step.by))
        });
        let mut thrice = twice.clone();
        thrice.retain(|item| is_taken_after_relisting(run, *item));
        budgets.push(Budget::new(hit.failure(), Harm::Doubled, twice));
        budgets.push(Budget::new(hit.cause(RELISTED), Harm::Doubled, thrice));
    }
    for hit in run
        .hits
        .iter()
        .filter(|hit| hit.fault.kind == Kind::WrongClock)
    {
        let budget = |harm, items| Budget::new(hit.cause(WRONG_CLOCK), harm, items);
        budgets.push(budget(Harm::Lost, run.passed_by_clocks.clone()));
        // `clocks.rs` notes the slots that a sample from ahead has filled as waits.
        budgets.push(budget(Harm::Missed, budgets::waiting(run)));
        // A new owner whose clock is ahead scrapes at once, because the slot is a new one by its clock. So does one that
        // claims its target again after a failure.
        let follows_failure = |at: Ms| {
            let mut failures = run.hits.iter().filter(|other| other.is_failure());
            failures.any(|other| (other.fault.at..=other.fault.end() + DETECTION_MS).contains(&at))
        };
        let moved = items(run, |item| {
            let steps = &run.history.items[&item].accepted;
            steps.windows(2).any(|pair| {
                let is_restarted = pair[0].by != pair[1].by || follows_failure(pair[1].at);
                is_restarted && pair[1].at >= hit.fault.at
            })
        });
        budgets.push(budget(Harm::Doubled, moved));
        budgets.push(budget(Harm::Missed, passed_during_moves(run, hit.fault.at)));
        // All targets can move there and back when the sides of a split meet.
        let splits = run.hits.iter().filter(|other| other.splits(run));
        for met in splits
            .map(|split| split.fault.end())
            .filter(|met| *met >= hit.fault.at)
        {
            for key in 0..TARGETS {
                let slots = [met, met + SLOT_MS].map(|at| Item::latest(key, at));
                budgets
                    .push(budget(Harm::Missed, slots.into_iter().flatten().collect()).at_most(1));
            }
        }
    }
    budgets
}

/// Returns true if a slot was scraped three times, once by a member whose discovery had just listed the target again. Such a
/// member has no copy of the target's state, and the other members do not know yet that it can own the target.
fn is_taken_after_relisting(run: &Run, item: Item) -> bool {
    let steps = &run.history.items[&item].accepted;
    let is_relisting = |hit: &Hit| {
        let times = hit.fault.end()..=hit.fault.end() + REFRESH_MS + ROUND_MS;
        let mut own = steps.iter().filter(|step| hit.processes.contains(&step.by));
        hit.fault.kind == Kind::Unlisted && own.any(|step| times.contains(&step.at))
    };
    steps.len() > 2 && run.hits.iter().any(is_relisting)
}

/// Returns the single slots between two owners of a target. One whose clock is behind does not catch up on them.
fn passed_during_moves(run: &Run, since: Ms) -> Vec<Item> {
    let scraped: Vec<_> = run.history.items.iter().collect();
    let mut passed = Vec::new();
    for pair in scraped.windows(2) {
        let [(last, before), (next, after)] = [pair[0], pair[1]];
        let between = Item {
            number: last.number + 1,
            ..*last
        };
        let is_single_gap = next.key == last.key && next.number == last.number + 2;
        if is_single_gap && between.due() >= since && before.accepted[0].by != after.accepted[0].by
        {
            passed.push(between);
        }
    }
    passed
}

/// No line is lost or out of order, and none is shown twice when a member fails. Both sides of a split read the files, and a side
/// that has no position begins at the beginning.
fn of_shared_lines(run: &Run) -> Vec<Budget> {
    let mut budgets = Vec::new();
    for hit in run.hits.iter().filter(|hit| hit.splits(run)) {
        let kind = hit.fault.kind;
        if kind == Kind::CutOff && !hit.overlaps(run) {
            let lines = read_after_absence(hit, run);
            budgets.push(Budget::new(hit.cause(SPLIT), Harm::Reread, lines));
            continue;
        }
        budgets.extend(budgets::of_partition(hit, run));
        if kind == Kind::LoneStart || hit.overlaps(run) || hit.holders.len() >= POSITION_HOLDERS {
            let cause = hit.cause(NO_POSITION);
            let window = cause.window("lines", Harm::Reread);
            let lines = items(run, |item| window.contains(&item.due()));
            budgets.push(Budget::new(cause, Harm::Reread, lines));
        }
    }
    budgets.retain(|budget| matches!(budget.harm, Harm::Reread | Harm::Reordered));
    for hit in run.hits.iter().filter(|hit| hit.loses_positions(run)) {
        let cause = hit.cause(NO_POSITION);
        let window = cause.window("lines", Harm::Reread);
        let lines = items(run, |item| window.contains(&item.due()));
        budgets.push(Budget::new(cause, Harm::Reread, lines));
    }
    budgets
}

/// Returns the lines that a member sends as its network returns, if it has been cut off for so long that it reads all files.
fn read_after_absence(hit: &Hit, run: &Run) -> Vec<Item> {
    let meeting = hit.fault.end()..=hit.fault.end() + DETECTION_MS;
    let is_own = |step: &Step| hit.processes.contains(&step.by) && meeting.contains(&step.at);
    items(run, |item| {
        hit.fault.lasts > ABSENCE_MS && run.history.items[&item].stored.iter().any(is_own)
    })
}

/// Lines are lost only with a volume or before the agent has seen any, and read again only after a power failure.
fn of_local_lines(run: &Run) -> Vec<Budget> {
    let cause = Cause::at_any_time("Lines of files: `copytruncate` rotates the first lines");
    let mut budgets = vec![Budget::new(cause, Harm::Lost, run.truncated_unseen.clone())];
    for hit in &run.hits {
        let last_lines = |event, harm| {
            let cause = hit.cause(event);
            let window = cause.window("lines", harm);
            let lines = items(run, |item| {
                let written = run.history.items[&item].accepted[0];
                hit.processes.contains(&written.by) && window.contains(&written.at)
            });
            Budget::new(cause, harm, lines)
        };
        let backlog = |event| Budget::new(hit.cause(event), Harm::Lost, hit.backlog(run));
        budgets.push(match hit.fault.kind {
            Kind::PowerFailure => last_lines("Lines of files: the power fails", Harm::Doubled),
            Kind::LostDisk | Kind::LostNode if hit.exposes_backlog(run) => backlog(OVERLAP),
            Kind::LostDisk | Kind::LostNode | Kind::Replacement => {
                let event = "Lines of files: a local file goes with the volume";
                last_lines(event, Harm::Lost)
            }
            Kind::Damage => backlog(DAMAGE).at_most(1),
            _ => continue,
        });
        if hit.fault.kind == Kind::PowerFailure && hit.overlaps(run) {
            let lines = without_synced_position(hit, run);
            budgets.push(Budget::new(hit.cause(UNSYNCED), Harm::Doubled, lines));
        }
    }
    budgets
}

/// Returns the lines whose position a machine has not synced when its power fails: its disk is slow, or its agent was killed
/// and has only just started again.
fn without_synced_position(hit: &Hit, run: &Run) -> Vec<Item> {
    let mut since = hit.unsynced_since(run);
    let mut processes = hit.processes.clone();
    for earlier in run.hits.iter().filter(|other| other.is_failure()) {
        let recovery = earlier.fault.end()..earlier.fault.end() + PAUSE_MS;
        if earlier.hosts.contains(&hit.hosts[0]) && recovery.contains(&hit.fault.at) {
            since = since.min(earlier.fault.at);
            processes.extend(&earlier.processes);
        }
    }
    items(run, |item| {
        let written = run.history.items[&item].accepted[0];
        processes.contains(&written.by) && (since - LAST_MS..=hit.fault.at).contains(&written.at)
    })
}

fn of_spans(run: &Run) -> Vec<Budget> {
    let mut budgets = budgets::budgets(run);
    // An error that comes after the decision does not change it.
    let undecided = items(run, |item| {
        let error = Item {
            key: SECOND_SPAN,
            ..item
        };
        let is_in_time = |at: Ms| at + 1000 < push_time(item.number) + DECISION_WAIT_MS;
        let life = run.history.items.get(&error);
        error_span(item.number) == Some(SECOND_SPAN)
            && !life.is_some_and(|life| life.accepted.iter().any(|step| is_in_time(step.at)))
    });
    let cause = Cause::at_any_time("Smaller cases: a span comes after the decision");
    budgets.push(Budget::new(cause, Harm::Lost, undecided));
    for hit in run.hits.iter().filter(|hit| hit.is_failure()) {
        let mut cause = hit.cause("A member fails while it samples traces");
        let from = *cause.window("pushes", Harm::Lost).start();
        if hit.splits(run) {
            cause = hit.cause(SPLIT);
        }
        let mut open = pushed(run, from..=*cause.window("pushes", Harm::Lost).end());
        if hit.overlaps(run) {
            budgets.push(at_least_once(hit, run));
        }
        // The span with the error is safe in the WAL of its member. The other one may be decided without it.
        if !matches!(
            hit.fault.kind,
            Kind::LostDisk | Kind::LostNode | Kind::PowerFailure | Kind::Damage
        ) {
            open.retain(|item| error_span(item.number) != Some(item.key));
        }
        budgets.push(Budget::new(cause, Harm::Lost, open));
    }
    budgets
}

/// The observer does not see which member adds the deltas up, so each failure counts as that member's.
fn of_deltas(run: &Run) -> Vec<Budget> {
    let mut budgets = budgets::budgets(run);
    for hit in run.hits.iter().filter(|hit| hit.is_failure()) {
        let (at, end) = (hit.fault.at, hit.fault.end());
        let mut harmed = pushed(run, at - LAST_MS..=at + DETECTION_MS);
        if hit.splits(run) {
            // Both sides write their own sums of a series.
            let series_ms = SERIES_DELTAS * ROW_MS;
            harmed = pushed(run, at.saturating_sub(series_ms)..=end + DETECTION_MS);
            harmed.extend(&hit.pending);
        }
        if hit.overlaps(run) {
            budgets.push(at_least_once(hit, run));
        }
        budgets.push(Budget::new(hit.failure(), Harm::Lost, harmed.clone()));
        budgets.push(Budget::new(hit.failure(), Harm::Doubled, harmed));
    }
    budgets
}

/// Returns the pushes that overlapping faults may double: those that are undelivered, or come before the cluster has recovered.
fn at_least_once(hit: &Hit, run: &Run) -> Budget {
    let cause = hit.cause(OVERLAP);
    let until = *cause.window("pushes", Harm::Doubled).end();
    let mut doubled = pushed(run, hit.fault.at - DECISION_WAIT_MS - LAST_MS..=until);
    doubled.extend(&hit.pending);
    Budget::new(cause, Harm::Doubled, doubled)
}

/// Returns the items that were acknowledged in this time.
pub(crate) fn pushed(run: &Run, times: RangeInclusive<Ms>) -> Vec<Item> {
    items(run, |item| {
        let steps = &run.history.items[&item].accepted;
        steps.iter().any(|step| times.contains(&step.at))
    })
}

pub(crate) fn items(run: &Run, is_wanted: impl Fn(Item) -> bool) -> Vec<Item> {
    run.history
        .items
        .keys()
        .copied()
        .filter(|item| is_wanted(*item))
        .collect()
}
