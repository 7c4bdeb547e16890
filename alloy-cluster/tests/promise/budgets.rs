//! The budget of each fault: the items that it may cost, and the age that data may reach. These are the rows of
//! `docs/concepts/what-can-be-lost.md`. A budget names processes or keys, and a number of items; a time alone excuses nothing.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use alloy_cluster::Key;

use super::history::{History, KEYS, Ms, Process, ROW_MS, SLOT_MS, TARGETS};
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
/// The time that requests lose by their back-off if some answers are lost.
const BACKOFF_MS: Ms = 3000;
/// The time in which others deliver for a member that cannot.
const RELIEF_MS: Ms = 45_000;

/// The most records in a request of an outbox.
const REQUEST_RECORDS: u64 = 256;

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
            missed(end + TAKEOVER_MS),
            last_requests(at),
            last_rows,
        ],
        Kind::CutOff | Kind::Split => {
            [death(at + DETECTION_MS), vec![far_side, near_side, meeting]].concat()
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

/// Returns the time for which a fault may keep fresh data from the receiver.
pub(crate) fn delay(hit: &Hit, run: &Run) -> Option<Delay> {
    let all = &run.hits;
    let (at, end) = (hit.fault.at, hit.fault.end());
    let own = Some(hit.keys.clone());
    let has_backlog = all.iter().any(|Hit { fault, .. }| {
        fault.kind.is_of_endpoint()
            && fault.at <= at + DETECTION_MS
            && at <= fault.end() + TAKEOVER_MS
    });
    let (keys, until) = match hit.fault.kind {
        // A backlog and its copy are both out of reach, so the others wait for them, for up to a minute.
        Kind::Split if has_backlog && hit.processes.len() > 1 => (
            Some(keys_with_backlog(hit, &run.history)),
            end + TAKEOVER_MS,
        ),
        // Two members that cannot exchange reports wait for the last ones that they have.
        Kind::OneWayLink if has_backlog => (own, end + TAKEOVER_MS),
        Kind::Outage | Kind::SlowEndpoint | Kind::LostAnswers | Kind::KillAll => {
            (None, end + TAKEOVER_MS)
        }
        Kind::Kill | Kind::PowerFailure | Kind::Damage | Kind::LostDisk | Kind::LostNode => {
            (own, at + TAKEOVER_MS)
        }
        Kind::Stall | Kind::CutOff | Kind::Split | Kind::FullDisk => (own, at + TAKEOVER_MS),
        Kind::NoEndpoint => (own, (end + TAKEOVER_MS).min(at + RELIEF_MS)),
        _ => return None,
    };
    let longest = match hit.fault.kind {
        // The endpoint still takes data. A key that moves waits for a request of each owner.
        Kind::SlowEndpoint => (2 + requests_after_meeting(hit, all)) * SLOW_ANSWER_MS,
        Kind::LostAnswers => BACKOFF_MS,
        _ => until - at,
    };
    Some(Delay {
        keys,
        times: at..=until,
        longest,
    })
}

/// Returns the keys that the processes own, and those of which they still have records: as their last owner, or in an
/// adopted log.
fn keys_with_backlog(hit: &Hit, history: &History) -> BTreeSet<Key> {
    let mut keys = hit.keys.clone();
    for (item, life) in &history.items {
        if let (Some(accepted), Some(stored)) = (life.accepted.first(), life.stored.first())
            && (accepted.at..stored.at).contains(&hit.fault.at)
            && hit.processes.contains(&stored.by)
        {
            keys.insert(item.key);
        }
    }
    keys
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
