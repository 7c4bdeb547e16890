//! Invariant: planned moves (a leave, a join, a rolling restart) cause no key to miss a turn or to
//! take one twice.
//!
//! Each key has one turn per second, at its own offset. In a bad network, where a stream may take 2
//! s longer than usual, it has one turn every 10 s. The node that acts on the key takes the turn.
//! If the key is moving at that time, the next owner takes the turn as soon as it starts, because
//! the state that it receives contains the last turn. So a turn is missed if no node acts between
//! its time and that of the next turn. A turn is doubled if two nodes act at its time.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Key, Phase};

use super::{Chaos, NODES, ms, seeds};

/// Statistics about the turns of all keys.
#[derive(Debug, Default)]
struct Turns {
    interval: Duration,
    began: Option<Instant>,
    /// The number of each key's latest turn, and whether a node has taken it.
    last: BTreeMap<Key, (u128, bool)>,
    taken: u64,
    late_max: Duration,
    missed: u64,
    doubled: u64,
}

impl Turns {
    fn look(&mut self, network: &Network) {
        let now = network.now();
        let since = now - *self.began.get_or_insert(now);
        for (key, actors) in network.actors() {
            let phase = self.interval / 30 * (key as u32 % 30);
            let Some(age) = since.checked_sub(phase) else {
                continue;
            };
            let number = age.as_millis() / self.interval.as_millis();
            let late = age - self.interval * number as u32;
            let last = self.last.entry(key).or_insert((number, true));
            if last.0 != number {
                self.missed += u64::from(!last.1);
                *last = (number, false);
                self.doubled += u64::from(actors.len() > 1);
            }
            if !last.1 && !actors.is_empty() {
                last.1 = true;
                self.taken += 1;
                self.late_max = self.late_max.max(late);
            }
        }
    }
}

/// Returns the options for a seed. Odd seeds have a bad network.
fn options(seed: u64) -> (NetworkOptions, Duration) {
    match seed.is_multiple_of(2) {
        true => (NetworkOptions::healthy(seed), ms(1000)),
        false => (NetworkOptions::bad(seed), ms(10_000)),
    }
}

/// Hands over all keys of a node and then stops it.
fn leave(chaos: &mut Chaos, name: &str, turns: &mut Turns) {
    chaos.network.set_phase(name, Phase::Leaving);
    let begin = chaos.network.now();
    while !chaos.network.handover(name).is_drained() {
        chaos.run(ms(20), |network| turns.look(network));
        assert!(
            chaos.network.now() - begin < ms(40_000),
            "{}",
            chaos.describe()
        );
    }
    chaos.network.leave(name);
}

fn check(what: &str, act: impl Fn(&mut Chaos, &mut Turns)) {
    let mut sum = Turns::default();
    for seed in seeds(40) {
        let (options, interval) = options(seed);
        let mut chaos = Chaos::settled(seed, options);
        let mut turns = Turns {
            interval,
            ..Turns::default()
        };
        chaos.run(ms(2000), |network| turns.look(network));
        act(&mut chaos, &mut turns);
        chaos.run(2 * interval, |network| turns.look(network));
        assert_eq!(
            (turns.missed, turns.doubled),
            (0, 0),
            "{what}: {turns:?}\n{}",
            chaos.describe()
        );
        sum.taken += turns.taken;
        sum.late_max = sum.late_max.max(turns.late_max);
    }
    println!(
        "{what}: {} turns taken, 0 missed, 0 doubled, the latest {:?} late",
        sum.taken, sum.late_max
    );
    assert!(sum.taken > 1000, "{what}: turns were taken at all");
}

#[test]
#[ignore = "a long seeded run"]
fn a_leave_costs_no_turn() {
    check("leave", |chaos, turns| {
        let name = chaos.some();
        leave(chaos, &name, turns);
    });
}

#[test]
#[ignore = "a long seeded run"]
fn a_join_costs_no_turn() {
    check("join", |chaos, turns| {
        chaos.network.start("newcomer");
        chaos.run(ms(5000), |network| turns.look(network));
    });
}

#[test]
#[ignore = "a long seeded run"]
fn a_rolling_restart_costs_no_turn() {
    check("rolling restart", |chaos, turns| {
        for index in 0..NODES {
            let name = format!("node-{index}");
            leave(chaos, &name, turns);
            chaos.run(ms(500), |network| turns.look(network));
            chaos.network.start(&name);
            chaos.run(ms(3000), |network| turns.look(network));
        }
    });
}
