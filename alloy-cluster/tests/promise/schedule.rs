//! [`Schedule`]: the faults of one simulation, from a seed.
//!
//! Faults of the endpoint overlap with all others. Those of members and of the network follow each other without a pause,
//! and two of them can last at the same time.

use std::fmt;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::history::{Item, Ms, SLOT_MS, TARGETS};
use super::run::Host;
use super::times::{PAUSE_MS, TAKEOVER_MS};

/// The time of the first fault, the end of the last one, the end of the sources, and the end of the simulation.
/// After a restart of all, the members may wait a minute for saved states, and then have to catch up.
pub(crate) const FAULTS_BEGIN: Ms = 15_000;
pub(crate) const FAULTS_END: Ms = 240_000;
pub(crate) const SOURCES_END: Ms = 275_000;
pub(crate) const END: Ms = 315_000;
/// The time that a healthy endpoint takes to answer.
pub(crate) const ANSWER_MS: Ms = 5;

/// A fault. It hits the running member with the number `choice`, counted in a circle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) at: Ms,
    pub(crate) lasts: Ms,
    pub(crate) kind: Kind,
    pub(crate) choice: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    /// The endpoint refuses all requests.
    Outage,
    /// The endpoint takes 3 s for a request.
    SlowEndpoint,
    /// The endpoint refuses half of all requests.
    FlakyEndpoint,
    /// The endpoint fails the requests that have one of some series or streams. Only whole agents get this fault.
    DeadShard,
    /// The endpoint fails the requests that have one series or one stream. Only listed schedules of whole agents have this fault.
    FailingStream,
    /// The endpoint stores some requests without an answer.
    LostAnswers,
    /// A member is killed, and starts again with its disk at the end of the fault.
    Kill,
    PowerFailure,
    /// A member is killed, and a bit on its disk changes.
    Damage,
    /// A member is killed, and starts again with an empty disk.
    LostDisk,
    /// A member dies with its disk. One with a new name gets its address.
    LostNode,
    /// A member leaves, and starts again with its disk.
    Restart,
    /// A member leaves with its disk, and one with a new name starts.
    Replacement,
    Join,
    /// A new member finds no other until the fault ends.
    LoneStart,
    /// All members are killed, and start again one after the other.
    KillAll,
    Stall,
    /// A member reaches neither the others nor the endpoint.
    CutOff,
    /// The smaller half of the members does not reach the other half.
    Split,
    /// The packets of one member do not reach one other.
    OneWayLink,
    /// A member does not reach the endpoint.
    NoEndpoint,
    /// Each sync of a member takes 20 s.
    SlowDisk,
    FullDisk,
    /// The wall clock of a member is 30 s ahead or behind, from now on.
    WrongClock,
    /// A member is split off, but its link is back for a moment every few seconds.
    FlappingLink,
    /// Messages between members take up to a second, and some come again up to 3 s later.
    LateMessages,
    /// The log of a member has room for the pushes of a few seconds.
    SmallLog,
    /// A new member joins, and dies with its disk at the end of the fault.
    Newcomer,
    /// Each request of one member takes 20 s.
    SlowSender,
    /// The discovery of one member lists no targets. Only whole agents get this fault, and those below.
    Unlisted,
    /// A member leaves, and stays away.
    Leave,
    /// The writes and syncs of a member return only at the end of the fault.
    HangingDisk,
    /// Each sync of a member takes 2 to 6 s.
    SlowSyncs,
    /// Other files fill the volume of a member. Its WALs still have room in their segments.
    FullVolume,
    /// The gateway of a member answers 500 to the requests with data, and 204 to empty ones.
    FailingGateway,
    /// One of a member's two files of `discovery.file` has a syntax error.
    BadTargetFile,
    /// The configuration of a member lacks the component that scrapes.
    NoScraper,
    /// The configuration of a member lacks the component that reads the shared files.
    NoSharedFiles,
    /// The configuration of a member has another `group_by`.
    OtherGroups,
    /// Discovery fails for all members.
    DiscoveryAway,
    /// The page of one target has a series that the endpoint refuses.
    BadSeries,
    /// All log files are rotated.
    Rotation,
    /// The members get a new configuration at different times during the fault.
    Rollout,
    /// A rollout gives all targets a new label.
    NewLabel,
    /// A rollout gives the scraping component a new name.
    NewName,
    /// A rollout brings a rule that drops all samples.
    BadRollout,
    /// The join address has no answer in DNS.
    DnsAway,
    /// DNS repeats the answer that the join address had at the beginning of the fault.
    OldDns,
    /// The members restart in turn, spread over the fault. Each waits until all others are ready.
    RollingRestart,
    /// The same, but each member is replaced by one with a new name, a new address and an empty volume.
    RollingReplacement,
    /// Members that start from now on have a `batch_send_deadline` of 5 s, and requests that fill up at once, as on a busy agent.
    LongBatchWait,
    /// A request has at most `choice` samples, in the whole run.
    SmallRequests,
    /// The page of the first target has `choice` further series.
    LargePage,
    /// Discovery lists further targets that live for 20 s, and a new one each second.
    Churn,
    /// A request with samples takes `choice` ms. The store handles it at a random moment of that time.
    DistantStore,
    /// The store handles `choice` requests in a second, one after the other.
    LimitedStore,
    /// The store takes `choice` requests in a second, and answers 429 to further ones.
    RateLimit,
    /// The store answers 503 to `choice` requests of a hundred.
    RareErrors,
    /// The first target has its own tenant in the whole run. The store answers that tenant with 429 during the fault.
    FailingTenant,
}

/// The kinds that no seed of the library chooses.
const LISTED_ONLY: [Kind; 23] = [
    Kind::FailingStream,
    Kind::Leave,
    Kind::HangingDisk,
    Kind::DnsAway,
    Kind::OldDns,
    Kind::RollingRestart,
    Kind::RollingReplacement,
    Kind::LongBatchWait,
    Kind::SlowSyncs,
    Kind::FullVolume,
    Kind::FailingGateway,
    Kind::BadTargetFile,
    Kind::NoScraper,
    Kind::NoSharedFiles,
    Kind::OtherGroups,
    Kind::SmallRequests,
    Kind::LargePage,
    Kind::Churn,
    Kind::DistantStore,
    Kind::LimitedStore,
    Kind::RateLimit,
    Kind::RareErrors,
    Kind::FailingTenant,
];

pub(crate) const ROLLOUTS: [Kind; 4] = [
    Kind::Rollout,
    Kind::NewLabel,
    Kind::NewName,
    Kind::BadRollout,
];

/// The changes in the schedules of whole agents, in the proportion in which they are chosen.
pub(crate) const CHANGES: [Kind; 6] = [
    Kind::DiscoveryAway,
    Kind::BadSeries,
    Kind::Rotation,
    Kind::Rotation,
    Kind::Rollout,
    Kind::Rollout,
];

/// The kinds of faults of the endpoint, in the proportion in which they are chosen.
const ENDPOINT_FAULTS: [Kind; 6] = [
    Kind::FlakyEndpoint,
    Kind::Outage,
    Kind::Outage,
    Kind::Outage,
    Kind::SlowEndpoint,
    Kind::LostAnswers,
];

/// The kinds of faults of members, each with its shortest and its longest duration in seconds.
const MEMBER_FAULTS: [(Kind, Ms, Ms); 24] = [
    (Kind::Kill, 0, 90),
    (Kind::PowerFailure, 0, 40),
    (Kind::Damage, 0, 20),
    (Kind::LostDisk, 0, 20),
    (Kind::LostNode, 0, 20),
    (Kind::Restart, 0, 20),
    (Kind::Replacement, 0, 20),
    (Kind::Join, 0, 0),
    (Kind::LoneStart, 5, 45),
    (Kind::KillAll, 1, 10),
    (Kind::Stall, 1, 30),
    (Kind::CutOff, 3, 90),
    (Kind::Split, 5, 45),
    (Kind::OneWayLink, 5, 20),
    (Kind::NoEndpoint, 5, 90),
    (Kind::SlowDisk, 20, 45),
    (Kind::FullDisk, 3, 30),
    (Kind::WrongClock, 0, 0),
    (Kind::FlappingLink, 10, 60),
    (Kind::LateMessages, 5, 30),
    (Kind::SmallLog, 20, 60),
    (Kind::Newcomer, 1, 5),
    (Kind::Newcomer, 1, 15),
    (Kind::SlowSender, 10, 90),
];

/// The input of a simulation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Schedule {
    pub(crate) seed: u64,
    pub(crate) members: usize,
    /// False if backlogs get no copies. The budgets for a lost disk do not hold then.
    pub(crate) has_copies: bool,
    /// The time after which a request with records fails if it does not reach the endpoint.
    pub(crate) timeout_ms: Ms,
    /// The time of the last items that are judged. A listed schedule of whole agents can end before `SOURCES_END`.
    pub(crate) sources_end: Ms,
    pub(crate) faults: Vec<Fault>,
}

impl Kind {
    pub(crate) fn is_of_endpoint(self) -> bool {
        self <= Kind::LostAnswers
    }

    /// Returns true if the fault is a change around the members, which may cost nothing.
    #[allow(dead_code, reason = "only whole agents get such faults")]
    pub(crate) fn is_change(self) -> bool {
        self >= Kind::DiscoveryAway
    }

    /// Returns true if the fault hits a new machine.
    pub(crate) fn is_start(self) -> bool {
        matches!(self, Kind::Join | Kind::LoneStart | Kind::Newcomer)
    }

    /// Returns true if the members that are hit lose their contact with all others, and go on working.
    pub(crate) fn is_partition(self) -> bool {
        matches!(
            self,
            Kind::CutOff | Kind::Split | Kind::LoneStart | Kind::FlappingLink
        )
    }
}

impl Fault {
    pub(crate) fn end(&self) -> Ms {
        self.at + self.lasts
    }

    /// Returns the machines that the fault hits, or `None` if too few run.
    pub(crate) fn choose_hosts(&self, mut running: Vec<Host>) -> Option<Vec<Host>> {
        let first = (self.choice as usize).checked_rem(running.len())?;
        running.rotate_left(first);
        let count = match self.kind {
            Kind::KillAll => running.len(),
            Kind::Split => running.len() / 2,
            Kind::OneWayLink => 2,
            _ => 1,
        };
        let hosts = running.get(..count).filter(|hosts| !hosts.is_empty())?;
        Some(hosts.to_vec())
    }

    /// Returns true if this fault of these machines keeps the packets of one machine from another.
    pub(crate) fn cuts(&self, hosts: &[Host], [from, to]: [Host; 2], now: Ms) -> bool {
        match self.kind {
            Kind::OneWayLink => hosts == [from, to],
            Kind::FlappingLink if self.is_link_up(now) => false,
            kind => kind.is_partition() && hosts.contains(&from) != hosts.contains(&to),
        }
    }

    /// Returns the error of a wrong clock.
    pub(crate) fn clock_offset_ms(&self) -> i64 {
        [-30_000, 30_000][self.choice as usize / 16 % 2]
    }

    /// A flapping link is down for 2 to 18 s, and then up for 0.3 to 2.3 s.
    fn is_link_up(&self, now: Ms) -> bool {
        let down_ms = 2000 + self.choice / 16 % 16_000;
        let up_ms = 300 + self.choice % 2000;
        (now - self.at) % (down_ms + up_ms) >= down_ms
    }

    fn parse(line: &str) -> Option<Fault> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [at, "to", end, "ms:", name, choice] = words[..] else {
            return None;
        };
        let mut kinds = MEMBER_FAULTS
            .map(|(kind, ..)| kind)
            .into_iter()
            .chain(ENDPOINT_FAULTS)
            .chain([Kind::DeadShard, Kind::Unlisted])
            .chain(CHANGES)
            .chain(ROLLOUTS)
            .chain(LISTED_ONLY);
        let at = at.parse().ok()?;
        Some(Fault {
            at,
            lasts: end.parse::<Ms>().ok()?.checked_sub(at)?,
            kind: kinds.find(|kind| format!("{kind:?}") == name)?,
            choice: choice.trim_matches(['(', ')']).parse().ok()?,
        })
    }
}

impl Schedule {
    pub(crate) fn random(seed: u64) -> Schedule {
        let mut random = StdRng::seed_from_u64(seed);
        let members =
            [3, 3, 3, 3, 3, 4, 4, 5, 5, random.random_range(6..=12)][random.random_range(0..10)];
        let mut faults = Vec::new();
        let mut at = FAULTS_BEGIN + random.random_range(0..30_000);
        while at < FAULTS_END {
            let kind = ENDPOINT_FAULTS[random.random_range(0..ENDPOINT_FAULTS.len())];
            let longest = if matches!(kind, Kind::Outage | Kind::FlakyEndpoint) {
                80_000
            } else {
                20_000
            };
            let lasts = random.random_range(500..longest).min(FAULTS_END - at);
            faults.push(Fault {
                at,
                lasts,
                kind,
                choice: 0,
            });
            at += lasts + random.random_range(5000..50_000);
        }
        let mut at = FAULTS_BEGIN + random.random_range(0..20_000);
        let mut busy_until = 0;
        while at < FAULTS_END {
            let (kind, shortest, longest) =
                MEMBER_FAULTS[random.random_range(0..MEMBER_FAULTS.len())];
            let lasts = random
                .random_range(shortest * 1000..=longest * 1000)
                .min(FAULTS_END - at);
            let choice = random.random_range(0..1 << 20);
            let fault = Fault {
                at,
                lasts,
                kind,
                choice,
            };
            faults.push(fault);
            let first_end = busy_until.min(fault.end()).max(at);
            busy_until = busy_until.max(fault.end());
            at = match random.random_range(0..4) {
                0 => first_end + random.random_range(0..5000),
                1 | 2 => busy_until + random.random_range(0..3000),
                _ => busy_until + random.random_range(0..2 * PAUSE_MS),
            };
        }
        faults.sort_by_key(|fault| fault.at);
        Schedule {
            seed,
            members,
            has_copies: true,
            timeout_ms: ANSWER_MS,
            sources_end: SOURCES_END,
            faults,
        }
    }

    /// Returns the schedule of a seed without the faults of members that come too soon after another. They have the
    /// smallest budgets.
    pub(crate) fn spaced(seed: u64) -> Schedule {
        let mut schedule = Schedule::random(seed);
        let mut free_at = 0;
        schedule.faults.retain(|fault| {
            let is_kept = !fault.kind.is_of_endpoint() && fault.at > free_at;
            if is_kept {
                free_at = fault.end() + PAUSE_MS;
            }
            is_kept || fault.kind.is_of_endpoint()
        });
        schedule
    }

    /// Returns the end markers of the three targets that end during the faults.
    pub(crate) fn markers(&self) -> Vec<Item> {
        let mut random = StdRng::seed_from_u64(!self.seed);
        let end = FAULTS_END.min(self.sources_end - TAKEOVER_MS);
        let mut markers = Vec::new();
        for key in TARGETS - 3..TARGETS {
            let number = random.random_range(FAULTS_BEGIN..end) / SLOT_MS;
            markers.push(Item { key, number });
        }
        markers
    }

    /// Reads a schedule as it is printed. Lines that begin with `#` are comments.
    pub(crate) fn parse(text: &str) -> Option<Schedule> {
        let mut lines = text.trim().lines().filter(|line| !line.starts_with('#'));
        let (seed, rest) = lines.next()?.strip_prefix("seed ")?.split_once(", ")?;
        let (members, sources_end) = match rest.split_once(", until ") {
            Some((members, end)) => (members, end.strip_suffix(" ms")?.parse().ok()?),
            None => (rest, SOURCES_END),
        };
        Some(Schedule {
            seed: seed.parse().ok()?,
            members: members.strip_suffix(" members")?.parse().ok()?,
            has_copies: true,
            timeout_ms: ANSWER_MS,
            sources_end,
            faults: lines.map(Fault::parse).collect::<Option<_>>()?,
        })
    }

    /// Returns the schedule without the faults that `fails` does not need.
    pub(crate) fn shrunk(mut self, fails: impl Fn(&Schedule) -> bool) -> Schedule {
        for index in (0..self.faults.len()).rev() {
            let mut smaller = self.clone();
            smaller.faults.remove(index);
            if fails(&smaller) {
                self = smaller;
            }
        }
        self
    }
}

impl fmt::Display for Schedule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "seed {}, {} members", self.seed, self.members)?;
        if self.sources_end != SOURCES_END {
            write!(formatter, ", until {} ms", self.sources_end)?;
        }
        writeln!(formatter)?;
        for fault in &self.faults {
            let Fault {
                at, kind, choice, ..
            } = fault;
            writeln!(
                formatter,
                "  {at:>6} to {:>6} ms: {kind:?} ({choice})",
                fault.end()
            )?;
        }
        Ok(())
    }
}
