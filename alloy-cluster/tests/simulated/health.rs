//! Members that cannot deliver or sync: their keys move only while they are better off elsewhere.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use alloy_cluster::delivery::{DeliveryOptions, Directory, Outbox};
use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Bytes, Handover, Key, Outgoing};
use tempfile::TempDir;

const KEYS: Key = 30;
const NAMES: [&str; 3] = ["a", "b", "c"];
const STEP_MS: u64 = 100;

thread_local! {
    /// The time of the world, for the functions that decide about its requests.
    static NOW_MS: Cell<u64> = const { Cell::new(0) };
    static BROKEN: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    static KEYS_OF_A: RefCell<Vec<Key>> = const { RefCell::new(Vec::new()) };
}

/// Members whose outboxes get one record a second for each of their keys.
struct World {
    network: Network,
    outboxes: Vec<Outbox>,
    began: Instant,
    ms: u64,
    /// Returns true if the request of a member fails.
    fails: fn(&str, &[Outgoing]) -> bool,
    /// Returns true if a message of the first member to the second one is lost.
    loses: fn(&str, &str) -> bool,
    /// Only the keys below this one get records.
    busy: Key,
    /// The time that one sync takes on each member.
    sync_ms: [u64; 3],
    /// The time at which the newest delivered record of each key was appended.
    delivered_ms: BTreeMap<Key, u64>,
    /// The number of records that have arrived after a newer one of their key.
    overtaken: usize,
    /// The number of appended records, and the contents of the delivered ones.
    appended: usize,
    delivered: BTreeSet<Bytes>,
    _folder: TempDir,
}

impl World {
    fn new() -> World {
        World::with_window(alloy_wal::Options::default().window)
    }

    fn with_window(window: u64) -> World {
        World::start(window, KEYS, |_| {})
    }

    /// Returns members that send no empty requests, as those of a pipeline. Only key 0 gets records.
    fn with_one_busy_key() -> World {
        World::start(1 << 40, 1, Outbox::turn_off_probes)
    }

    fn start(window: u64, busy: Key, prepare: fn(&mut Outbox)) -> World {
        let mut network = Network::new(NetworkOptions::healthy(1), KEYS);
        NAMES.into_iter().for_each(|name| network.start(name));
        network.run_for(Duration::from_secs(10), |_| {});
        let folder = tempfile::tempdir().expect("a temporary folder");
        let open = |(name, seed): (&str, u64)| {
            let options = alloy_wal::Options {
                segment_bytes: 1 << 20,
                window,
                ..Default::default()
            };
            let logs = Directory::new(folder.path().join(name), options);
            let options = DeliveryOptions::default();
            Outbox::open(network.now(), name.into(), options, seed, logs).expect("it opens")
        };
        let mut world = World {
            outboxes: NAMES.into_iter().zip(1..).map(open).collect(),
            began: network.now(),
            network,
            ms: 0,
            fails: |_, _| false,
            loses: |_, _| false,
            busy,
            sync_ms: [2000; 3],
            delivered_ms: BTreeMap::new(),
            overtaken: 0,
            appended: 0,
            delivered: BTreeSet::new(),
            _folder: folder,
        };
        world.outboxes.iter_mut().for_each(prepare);
        world.run(15, |_| {});
        assert_eq!(world.stale(), 0);
        world
    }

    /// Runs for some seconds, and calls `check` after each.
    fn run(&mut self, seconds: u64, mut check: impl FnMut(&World)) {
        for _ in 0..seconds {
            for _ in 0..1000 / STEP_MS {
                self.network.run_for(Duration::from_millis(STEP_MS), |_| {});
                self.ms += STEP_MS;
                NOW_MS.set(self.ms);
                (0..NAMES.len()).for_each(|index| self.take_turn(index));
            }
            check(self);
        }
    }

    fn take_turn(&mut self, index: usize) {
        let (name, now) = (NAMES[index], self.began + Duration::from_millis(self.ms));
        let wall_ms = 1_700_000_000_000 + self.ms;
        let keys = self.keys_of(name);
        let outbox = &mut self.outboxes[index];
        let dispatcher = outbox.dispatcher_mut();
        dispatcher.set_view(now, self.network.view(name).clone());
        dispatcher.set_contact(now, &self.network.swim(name).lease(), true);
        dispatcher.set_wall_clock(now, wall_ms);
        // The members work at different moments of each second.
        if self.ms % 1000 == 3 * STEP_MS * index as u64 {
            for key in keys.into_iter().filter(|key| *key < self.busy) {
                let record = self.ms.to_le_bytes().to_vec().into();
                outbox.append(now, key, &[record], None).expect("room");
                self.appended += 1;
            }
            let report = match outbox.is_failing() {
                true => Handover::report_failure,
                false => Handover::report_success,
            };
            self.network.with_handover(name, report);
        }
        if self.ms.is_multiple_of(self.sync_ms[index]) {
            outbox.syncer().sync(wall_ms).expect("the disk works");
        }
        outbox.advance(now);
        while let Some(request) = outbox.poll_request(now) {
            let is_taken = !(self.fails)(name, &request.records);
            for record in request.records.iter().filter(|_| is_taken) {
                let appended = record.bytes[..].try_into().expect("a time");
                let appended = u64::from_le_bytes(appended);
                let newest = self.delivered_ms.entry(record.key).or_default();
                self.overtaken += usize::from(appended < *newest);
                *newest = appended.max(*newest);
            }
            if is_taken {
                self.delivered
                    .extend(request.records.iter().map(|record| record.bytes.clone()));
            }
            outbox.handle_answer(now, request.id, is_taken);
        }
        while let Some((to, message)) = self.outboxes[index].dispatcher_mut().poll_message() {
            if (self.loses)(name, to.as_str()) {
                continue;
            }
            let to = NAMES.iter().position(|other| *other == to.as_str());
            let receiver = self.outboxes[to.expect("a member")].dispatcher_mut();
            receiver.handle_message(now, &name.into(), message);
        }
    }

    fn keys_of(&self, name: &str) -> BTreeSet<Key> {
        let mut actors = self.network.actors();
        actors.retain(|_, actors| actors.contains(&name.into()));
        actors.into_keys().collect()
    }

    /// Runs for some seconds. Returns those in which key 0 has come to another member.
    fn moves_within(&mut self, seconds: u64) -> Vec<u64> {
        let owner = |world: &World| {
            NAMES
                .into_iter()
                .find(|name| world.keys_of(name).contains(&0))
        };
        let (began, mut last, mut moves) = (self.ms, owner(self), Vec::new());
        self.run(seconds, |world| {
            if let Some(owner) = owner(world).filter(|owner| Some(*owner) != last) {
                last = Some(owner);
                moves.push((world.ms - began) / 1000);
            }
        });
        moves
    }

    /// Makes the requests of the first members in the rank of key 0 fail.
    fn break_first(&mut self, count: usize) {
        let ranking = self
            .network
            .with_handover("a", |handover, _| handover.placement(0).ranking);
        BROKEN.set(ranking[..count].iter().map(ToString::to_string).collect());
        self.fails = |name, _| BROKEN.with_borrow(|broken| broken.iter().any(|one| one == name));
    }

    /// Ends the fault, and asserts that the one busy key has lost nothing.
    fn assert_whole_after_repair(&mut self) {
        self.fails = |_, _| false;
        self.run(10, |_| {});
        assert_eq!((self.delivered.len(), self.overtaken), (self.appended, 0));
    }

    fn shares(&self) -> [usize; 3] {
        NAMES.map(|name| self.keys_of(name).len())
    }

    /// Returns the number of keys without a record of the last 10 s at the destination.
    fn stale(&self) -> usize {
        let is_stale = |key: &Key| self.delivered_ms.get(key).unwrap_or(&0) + 10_000 < self.ms;
        (0..self.busy).filter(is_stale).count()
    }
}

#[test]
fn a_member_whose_records_fail_gives_up_its_keys_although_empty_requests_pass() {
    let mut world = World::new();
    let usual = world.shares();
    world.fails = |name, records| name == "a" && !records.is_empty();
    world.run(25, |_| {});
    assert_eq!((world.shares()[0], world.stale()), (0, 0));
    world.fails = |_, _| false;
    world.run(55, |world| assert_eq!(world.stale(), 0));
    assert_eq!(world.shares(), usual);
}

#[test]
fn a_member_counts_as_unanswered_only_without_its_keys_and_while_empty_requests_fail() {
    let mut world = World::new();
    let is_unanswered = |world: &World| world.outboxes[0].dispatcher().is_unanswered();
    world.fails = |name, records| name == "a" && !records.is_empty();
    world.run(5, |world| assert!(!is_unanswered(world)));
    world.run(20, |_| {});
    assert!(world.shares()[0] == 0 && !is_unanswered(&world));
    world.fails = |name, _| name == "a";
    world.run(3, |_| {});
    assert!(is_unanswered(&world));
}

#[test]
fn a_member_that_cannot_connect_to_anybody_gives_up_its_keys_to_members_that_it_hears() {
    let mut world = World::new();
    world.fails = |name, _| name == "a";
    // The others learn of the failure, so they keep reporting.
    world.run(2, |_| {});
    world.loses = |from, _| from == "a";
    world.run(30, |_| {});
    assert_eq!(world.shares()[0], 0);
}

#[test]
fn a_member_that_hears_nobody_in_an_outage_keeps_its_keys() {
    // The outage reaches the others so much later, so their last reports show deliveries on time.
    for seconds in [6, 8] {
        let mut world = World::new();
        let usual = world.shares();
        world.fails = |name, _| name == "a";
        world.run(seconds, |_| {});
        world.fails = |_, _| true;
        world.loses = |_, to| to == "a";
        world.run(25, |world| assert_eq!(world.shares(), usual, "{seconds} s"));
    }
}

#[test]
fn a_member_whose_tenants_are_refused_keeps_its_keys_while_empty_requests_pass() {
    let mut world = World::new();
    let usual = world.shares();
    world.outboxes[0].dispatcher_mut().set_tenants_refused(true);
    world.fails = |name, records| name == "a" && !records.is_empty();
    world.run(40, |world| assert_eq!(world.shares(), usual));
    world.fails = |name, _| name == "a";
    world.run(15, |_| {});
    assert_eq!(world.shares()[0], 0);
}

/// Returns true if a request has a record that the member "a" has made after the first 15 s. They stand for a queue in which
/// one bad record stops all others.
fn has_record_of_a(records: &[Outgoing]) -> bool {
    records.iter().any(|record| {
        let ms = u64::from_le_bytes(record.bytes[..].try_into().expect("a time"));
        ms > 15_000 && ms.is_multiple_of(1000)
    })
}

#[test]
fn records_that_fail_on_every_member_move_no_key_and_stop_no_other_member() {
    let mut world = World::new();
    let usual = world.shares();
    world.fails = |_, records| has_record_of_a(records);
    world.run(120, |world| {
        assert_eq!(world.shares(), usual);
        assert!(world.stale() <= usual[0]);
    });
    let adopted = |outbox: &Outbox| outbox.dispatcher().status().adopted_records;
    assert!(world.outboxes.iter().map(adopted).sum::<u64>() > 0);
}

/// Lets "a" give up its keys without a trial, because even its empty requests fail. Its backlog then fails on every member.
/// Returns the seconds until all keys are fresh, if that takes at most 100 s.
fn fresh_again_after(window: u64) -> Option<u64> {
    let mut world = World::with_window(window);
    world.fails = |name, records| name == "a" || has_record_of_a(records);
    while world.shares()[0] > 0 {
        world.run(1, |_| {});
    }
    (0..100).find(|_| {
        world.run(1, |_| {});
        world.stale() == 0
    })
}

#[test]
fn a_backlog_that_stands_still_is_awaited_until_it_is_about_to_stop_the_other_keys() {
    // Each key has a record a second. One of the two members has adopted the backlog, and the other waits for its reports.
    assert_eq!(fresh_again_after(65_536), None);
    let seconds = fresh_again_after(200);
    assert!(matches!(seconds, Some(25..=45)), "{seconds:?}");
}

#[test]
fn a_backlog_that_is_delivered_slowly_is_not_overtaken_although_the_window_is_full() {
    let mut world = World::with_window(200);
    KEYS_OF_A.set(Vec::from_iter(world.keys_of("a")));
    // The store takes the backlog of one more key every 10 s, so the last one waits for longer than a standstill may last.
    world.fails = |name, records| {
        let taken = (NOW_MS.get().saturating_sub(30_000) / 10_000) as usize;
        let is_early = |record: &Outgoing| {
            let is_later = |keys: &Vec<Key>| keys.iter().skip(taken).any(|key| *key == record.key);
            has_record_of_a(std::slice::from_ref(record)) && KEYS_OF_A.with_borrow(is_later)
        };
        name == "a" || records.iter().any(is_early)
    };
    world.run(60, |_| {});
    assert!(world.stale() > 0);
    world.run(80, |_| {});
    assert_eq!((world.overtaken, world.stale()), (0, 0));
}

#[test]
fn a_member_that_cannot_reach_the_store_gets_no_keys_back_in_an_outage() {
    let mut world = World::new();
    let usual = world.shares();
    world.fails = |name, _| name == "a";
    world.run(30, |_| {});
    world.fails = |_, _| true;
    world.run(60, |world| assert_eq!(world.shares()[0], 0));
    world.fails = |name, _| name == "a";
    world.run(10, |_| {});
    assert_eq!((world.shares()[0], world.stale()), (0, 0));
    world.fails = |_, _| false;
    world.run(20, |_| {});
    assert_eq!(world.shares(), usual);
}

#[test]
fn two_of_three_members_give_up_their_keys_if_even_empty_requests_fail() {
    let mut world = World::new();
    world.fails = |name, _| name == "a";
    world.run(25, |_| {});
    world.fails = |name, _| name != "c";
    world.run(60, |_| {});
    assert_eq!((world.shares(), world.stale()), ([0, 0, KEYS as usize], 0));
}

#[test]
fn an_outage_that_reaches_the_members_one_after_another_leaves_each_its_share() {
    let mut world = World::new();
    let usual = world.shares();
    world.fails = |name, _| name == "a";
    world.run(25, |_| {});
    world.fails = |name, _| name != "c";
    world.run(60, |_| {});
    world.fails = |_, _| true;
    world.run(35, |_| {});
    world.run(60, |world| assert_eq!(world.shares(), usual));
    world.fails = |_, _| false;
    world.run(30, |world| assert_eq!(world.shares(), usual));
    assert_eq!(world.stale(), 0);
}

#[test]
fn gateways_that_fail_one_after_another_leave_each_member_its_share() {
    let mut world = World::new();
    let usual = world.shares();
    world.fails = |name, records| name == "a" && !records.is_empty();
    world.run(25, |_| {});
    world.fails = |_, records| !records.is_empty();
    world.run(35, |_| {});
    world.run(90, |world| assert_eq!(world.shares(), usual));
}

#[test]
fn slow_syncs_move_nothing_and_a_sync_that_hangs_moves_all_keys() {
    let mut world = World::new();
    let usual = world.shares();
    world.sync_ms = [6000, 4000, 2000];
    world.run(40, |world| {
        assert!(world.outboxes.iter().all(|outbox| !outbox.is_failing()));
        assert_eq!(world.shares(), usual);
    });
    world.sync_ms[1] = u64::MAX;
    world.run(15, |_| {});
    assert_eq!(world.shares()[1], 0);
}

#[test]
fn one_busy_key_leaves_broken_members_for_an_idle_one() {
    for (broken, seconds) in [(1, 25), (2, 45)] {
        let mut world = World::with_one_busy_key();
        world.break_first(broken);
        assert_eq!(world.moves_within(seconds).len(), broken);
        assert_eq!(world.stale(), 0, "{broken} broken members");
        world.assert_whole_after_repair();
    }
}

#[test]
fn one_busy_key_leaves_a_member_that_stays_broken_as_quickly_each_time() {
    let mut world = World::with_one_busy_key();
    world.break_first(1);
    let moves = world.moves_within(500);
    let (_, returns) = moves.split_first().expect("the key moves");
    let (visits, _) = returns.as_chunks();
    assert!((2..=3).contains(&visits.len()), "{moves:?}");
    assert!(
        visits.iter().all(|[came, left]| left - came <= 25),
        "{moves:?}"
    );
    world.assert_whole_after_repair();
}

#[test]
fn an_outage_or_a_bad_record_moves_one_busy_key_ever_more_rarely() {
    let is_bad: fn(&str, &[Outgoing]) -> bool = |_, records| {
        records.iter().any(|record| {
            let ms = u64::from_le_bytes(record.bytes[..].try_into().expect("a time"));
            ms / 1000 == 16
        })
    };
    for fails in [|_: &str, _: &[Outgoing]| true, is_bad] {
        let mut world = World::with_one_busy_key();
        world.fails = fails;
        let moves = world.moves_within(900);
        println!("{moves:?}");
        let count = |from| {
            moves
                .iter()
                .filter(|at| (from..from + 300).contains(*at))
                .count()
        };
        assert!((1..=6).contains(&count(0)), "{moves:?}");
        assert!(count(300) + count(600) <= 2, "{moves:?}");
        world.assert_whole_after_repair();
    }
}

#[test]
fn one_busy_key_stays_through_a_short_outage_and_on_a_member_that_delivers_some_records() {
    let rules: [fn(&str, &[Outgoing]) -> bool; 2] = [
        |_, _| NOW_MS.get() < 27_000,
        |_, _| NOW_MS.get() % 9000 > 2500,
    ];
    for fails in rules {
        let mut world = World::with_one_busy_key();
        world.fails = fails;
        assert_eq!(world.moves_within(60), [0; 0]);
    }
}
