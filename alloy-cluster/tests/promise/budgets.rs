//! The budget of each fault: the items that it may cost, and the age that data may reach. These are the rows of
//! `docs/concepts/what-can-be-lost.md`. A budget names processes or keys, and a number of items; a time alone excuses nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use alloy_cluster::Key;

use super::history::{History, KEYS, Ms, Process, ROW_MS, SLOT_MS, Step, TARGETS};
use super::schedule::Kind;
use super::world::{Hit, Run, SLOW_ANSWER_MS};

/// The last time of a member whose items may be lost with it.
const LAST_MS: Ms = 3000;
/// The time in which the others notice that a member is gone.
const DETECTION_MS: Ms = 4000;
/// The time by which data may be later than its interval without any fault.
pub(crate) const DELAY_MS: Ms = 2000;
/// The time after a takeover, or after the end of a fault, in which all is fresh again.
const TAKEOVER_MS: Ms = 10_000;
/// The part of that time which is for requests.
pub(crate) const REQUESTS_MS: Ms = 4000;
/// The time that requests lose by their back-off if some answers are lost.
const BACKOFF_MS: Ms = 3000;
/// The time in which others deliver for a member that cannot.
const RELIEF_MS: Ms = 45_000;
/// The longest wait for a member that may have saved states, after a restart of all.
const SAVED_STATES_MS: Ms = 60_000;

/// The most records in a request of an outbox.
const REQUEST_RECORDS: u64 = 256;

/// The rules for targets, feeds and pushes.
pub(crate) const RULES: Rules = Rules {
    keys: 0..KEYS,
    delay_ms: DELAY_MS,
    budgets,
    delays,
};

/// The rules by which a run is judged.
pub(crate) struct Rules {
    /// The keys whose items have to arrive.
    pub(crate) keys: Range<Key>,
    /// The time by which any data may be late.
    pub(crate) delay_ms: Ms,
    pub(crate) budgets: fn(&Hit, &[Hit]) -> Vec<Budget>,
    pub(crate) delays: fn(&Hit, &Run) -> Vec<Delay>,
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
    /// A member has read a row of a feed once more.
    Reread,
}

/// A number of items that may come to harm.
#[derive(Debug, Clone)]
pub(crate) struct Budget {
    pub(crate) harm: Harm,
    /// The processes that have accepted or sent the items. `None` for slots that no process has touched.
    pub(crate) processes: Option<BTreeSet<Process>>,
    /// The keys of the items. `None` for any key of those processes.
    pub(crate) keys: Option<BTreeSet<Key>>,
    pub(crate) times: RangeInclusive<Ms>,
    pub(crate) items: u64,
}

/// A time in which keys get no fresh data.
#[derive(Debug, Clone)]
pub(crate) struct Delay {
    /// `None` for all keys.
    pub(crate) keys: Option<BTreeSet<Key>>,
    pub(crate) times: RangeInclusive<Ms>,
    /// The longest time for which the fault delays one item.
    pub(crate) longest: Ms,
    /// True if requests take longer. This time follows the delays of other faults, because their items need requests, too.
    pub(crate) is_of_requests: bool,
}

impl Delay {
    fn of_requests(hit: &Hit, keys: Option<BTreeSet<Key>>, longest: Ms) -> Delay {
        Delay {
            keys,
            times: hit.fault.at..=hit.fault.end() + TAKEOVER_MS,
            longest,
            is_of_requests: true,
        }
    }

    /// Returns the end of the delay for an item that is ready at this time.
    pub(crate) fn end_for(&self, ready: Ms) -> Ms {
        let begin = ready.max(*self.times.start());
        (begin + self.longest).min(*self.times.end())
    }
}

/// Returns the items that a fault may cost.
pub(crate) fn budgets(hit: &Hit, all: &[Hit]) -> Vec<Budget> {
    let (at, end) = (hit.fault.at, hit.fault.end());
    let keys = hit.keys.len() as u64 + hit.processes.len() as u64;
    let of_processes = |harm, times: RangeInclusive<Ms>, keys: u64| Budget {
        harm,
        processes: Some(hit.processes.clone()),
        keys: None,
        items: keys * ((times.end() - times.start()) / ROW_MS + 1),
        times,
    };
    let missed = |until: Ms| Budget {
        harm: Harm::Missed,
        processes: None,
        keys: Some(hit.keys.clone()),
        times: at - SLOT_MS..=until,
        items: hit.keys.range(..TARGETS).count() as u64 * (until - at).div_ceil(SLOT_MS),
    };
    let is_endpoint_slow = all.iter().any(|Hit { fault, .. }| {
        fault.kind == Kind::SlowEndpoint && fault.at <= at && at <= fault.end() + SLOW_ANSWER_MS
    });
    let answer_ms = if is_endpoint_slow { SLOW_ANSWER_MS } else { 0 };
    // The request in flight is repeated, and so are those that the holder of a copy has not heard of.
    let last_requests = |until| Budget {
        items: 512 * hit.processes.len() as u64,
        ..of_processes(Harm::Doubled, at - LAST_MS - answer_ms..=until + 10, 0)
    };
    let last_rows = of_processes(Harm::Reread, at - LAST_MS - ROW_MS..=at, keys);
    let death = |lost_until| {
        let lost = of_processes(Harm::Lost, at - LAST_MS..=lost_until, keys);
        vec![
            lost,
            missed(at + DETECTION_MS),
            last_requests(lost_until),
            last_rows.clone(),
        ]
    };
    // Both sides read the feeds, from the beginning if they have no progress.
    let far_side = Budget {
        items: (KEYS - TARGETS) * (end + TAKEOVER_MS) / ROW_MS,
        ..of_processes(Harm::Reread, at..=end + TAKEOVER_MS, 0)
    };
    let near_side = Budget {
        processes: None,
        keys: Some(hit.keys.clone()),
        ..far_side.clone()
    };
    // When they meet, a feed goes on from the progress of either side.
    let meeting = Budget {
        processes: None,
        ..of_processes(Harm::Reread, end - LAST_MS..=end + LAST_MS, KEYS - TARGETS)
    };
    match hit.fault.kind {
        Kind::Kill | Kind::PowerFailure | Kind::LostDisk | Kind::LostNode | Kind::Stall => {
            death(at)
        }
        Kind::Damage => [
            death(at),
            vec![Budget {
                processes: None,
                items: 1,
                ..of_processes(Harm::Lost, 0..=at, 0)
            }],
        ]
        .concat(),
        Kind::KillAll => vec![
            of_processes(Harm::Lost, at - LAST_MS..=at, keys),
            missed(end_of_restart(hit, all) + TAKEOVER_MS),
            last_requests(at),
            last_rows,
        ],
        Kind::CutOff | Kind::Split => {
            [death(at + DETECTION_MS), vec![far_side, near_side, meeting]].concat()
        }
        // A key that moves between the two runs on both.
        Kind::OneWayLink => {
            let feeds = hit.keys.range(TARGETS..).count() as u64;
            vec![of_processes(
                Harm::Reread,
                at - LAST_MS..=end + LAST_MS,
                feeds,
            )]
        }
        Kind::LoneStart => vec![far_side, meeting],
        // The records that find the disk full are written when it has room again.
        Kind::FullDisk => vec![
            missed(end.min(at + TAKEOVER_MS)),
            of_processes(Harm::Lost, at..=at + ROW_MS, keys),
            of_processes(Harm::Reread, at - LAST_MS..=at + ROW_MS, keys),
        ],
        _ => Vec::new(),
    }
}

/// Returns the times for which a fault may keep fresh data from the receiver.
pub(crate) fn delays(hit: &Hit, run: &Run) -> Vec<Delay> {
    let all = &run.hits;
    let (at, end) = (hit.fault.at, hit.fault.end());
    let own = Some(touched_keys(hit, run));
    let has_backlog = backlog_since(hit, all).is_some();
    let (keys, until) = match hit.fault.kind {
        // A backlog and its copy are both out of reach, so the others wait for them, for up to a minute.
        Kind::Split if has_backlog && hit.processes.len() > 1 => (own, end + TAKEOVER_MS),
        // Two members that cannot exchange reports wait for the last ones that they have.
        Kind::OneWayLink if has_backlog => (own, end + TAKEOVER_MS),
        // With a few lost packets besides, one of the two can be taken for dead.
        Kind::OneWayLink => {
            return vec![Delay {
                keys: own,
                times: at..=end + DETECTION_MS,
                longest: TAKEOVER_MS,
                is_of_requests: false,
            }];
        }
        Kind::KillAll => (None, end_of_restart(hit, all) + TAKEOVER_MS),
        Kind::Outage => (None, end + TAKEOVER_MS),
        Kind::SlowEndpoint => return delays_of_slow_endpoint(hit, run),
        Kind::LostAnswers => return vec![Delay::of_requests(hit, None, BACKOFF_MS)],
        Kind::Kill | Kind::PowerFailure | Kind::Damage | Kind::LostDisk | Kind::LostNode => {
            (own, at + TAKEOVER_MS)
        }
        Kind::Stall | Kind::CutOff | Kind::Split | Kind::FullDisk => (own, at + TAKEOVER_MS),
        Kind::NoEndpoint => (own, (end + TAKEOVER_MS).min(at + RELIEF_MS)),
        _ => return Vec::new(),
    };
    vec![Delay {
        keys,
        times: at..=until,
        longest: until - at,
        is_of_requests: false,
    }]
}

/// The endpoint still takes data. Each log with records of a key waits for the request in flight, and for its own.
fn delays_of_slow_endpoint(slow: &Hit, run: &Run) -> Vec<Delay> {
    let requests = 2 + requests_after_meeting(slow, &run.hits);
    let times = slow.fault.at - TAKEOVER_MS..=slow.fault.end() + TAKEOVER_MS;
    let moved = moved_keys(&run.history, times);
    let further_requests = 2 * moves_of_a_key(slow, &run.hits);
    vec![
        Delay::of_requests(slow, None, requests * SLOW_ANSWER_MS),
        Delay::of_requests(slow, Some(moved), further_requests * SLOW_ANSWER_MS),
    ]
}

/// Returns the keys that more than one process has worked on in this time.
fn moved_keys(history: &History, times: RangeInclusive<Ms>) -> BTreeSet<Key> {
    let mut first_processes = BTreeMap::new();
    let mut moved = BTreeSet::new();
    for (item, life) in &history.items {
        for step in life.accepted.iter().chain(&life.stored) {
            if times.contains(&step.at)
                && *first_processes.entry(item.key).or_insert(step.by) != step.by
            {
                moved.insert(item.key);
            }
        }
    }
    moved
}

/// Returns the time from which keys can start after a kill of all members. A member that has been down since another
/// one went for good still expects that one, which may have the newest states for all that the members know.
fn end_of_restart(restart: &Hit, all: &[Hit]) -> Ms {
    let faults = || all.iter().map(|hit| hit.fault);
    let was_down = faults().find(|fault| {
        fault.kind == Kind::Kill && (fault.at..=fault.end()).contains(&restart.fault.at)
    });
    let has_missed_a_departure = was_down.is_some_and(|down| {
        faults().any(|fault| {
            matches!(fault.kind, Kind::LostNode | Kind::Replacement)
                && (down.at..restart.fault.at).contains(&fault.at)
        })
    });
    restart.fault.end()
        + if has_missed_a_departure {
            SAVED_STATES_MS
        } else {
            0
        }
}

/// Returns the beginning of the endpoint's fault that members may have a backlog from when they are hit.
fn backlog_since(hit: &Hit, all: &[Hit]) -> Option<Ms> {
    let at = hit.fault.at;
    let cause = all.iter().find(|Hit { fault, .. }| {
        fault.kind.is_of_endpoint()
            && fault.at <= at + DETECTION_MS
            && at <= fault.end() + TAKEOVER_MS
    });
    cause.map(|cause| cause.fault.at)
}

/// Returns the keys that the processes own, and those of which their backlogs have records: as an earlier owner, or in
/// an adopted log. The keys of a member that starts meanwhile count, too, because it waits for the reports of all.
fn touched_keys(hit: &Hit, run: &Run) -> BTreeSet<Key> {
    let at = hit.fault.at;
    // A member without the endpoint can still get keys.
    let until = if hit.fault.kind == Kind::NoEndpoint {
        hit.fault.end()
    } else {
        at
    };
    let times = backlog_since(hit, &run.hits).unwrap_or(at)..=until;
    let is_of_newcomer =
        |step: &Step| step.by > hit.newest_process && step.at <= at + DETECTION_MS + DELAY_MS;
    let mut keys = hit.keys.clone();
    for (item, life) in &run.history.items {
        let is_of_backlog = life.accepted.iter().any(|step| times.contains(&step.at));
        let mut steps = life.accepted.iter().chain(&life.stored);
        let is_own = is_of_backlog && steps.any(|step| hit.processes.contains(&step.by));
        if is_own || life.accepted.iter().any(is_of_newcomer) {
            keys.insert(item.key);
        }
    }
    if hit.has_adopted_logs {
        keys.extend(moved_keys(
            &run.history,
            times.start() - SLOT_MS..=at + RELIEF_MS,
        ));
    }
    keys
}

/// Returns how often a key can move while the endpoint is slow: at the beginning of a member's fault, and at its end.
fn moves_of_a_key(slow: &Hit, all: &[Hit]) -> u64 {
    let mut moves = 0;
    for Hit { fault, .. } in all.iter().filter(|hit| !hit.fault.kind.is_of_endpoint()) {
        let move_ms = if fault.kind == Kind::NoEndpoint {
            RELIEF_MS
        } else {
            TAKEOVER_MS + DETECTION_MS
        };
        let times = slow.fault.at.saturating_sub(move_ms)..=slow.fault.end() + SLOW_ANSWER_MS;
        moves += u64::from(times.contains(&fault.at)) + u64::from(times.contains(&fault.end()));
    }
    moves
}

/// Returns the requests for the records that the far side of a split brings, if the sides meet while the endpoint is
/// slow. Newer records wait for them.
fn requests_after_meeting(slow: &Hit, all: &[Hit]) -> u64 {
    let meets_meanwhile = |Hit { fault, .. }: &&Hit| {
        matches!(fault.kind, Kind::CutOff | Kind::Split | Kind::LoneStart)
            && (slow.fault.at.saturating_sub(DETECTION_MS)..=slow.fault.end())
                .contains(&fault.end())
    };
    let requests = |Hit { fault, .. }: &Hit| {
        let records = TARGETS * fault.lasts / SLOT_MS + (KEYS - TARGETS) * fault.end() / ROW_MS;
        // One more request is in flight when the sides meet.
        records.div_ceil(REQUEST_RECORDS) + 1
    };
    all.iter().filter(meets_meanwhile).map(requests).sum()
}
