//! The rollout on a simulated cluster: statuses travel by the real membership protocol.

use std::collections::{BTreeMap, BTreeSet};

use alloy_cluster::testing::{Network, NetworkOptions};
use twox_hash::XxHash3_64;

use super::super::announcement::{Announcement, statuses};
use super::*;

const TICK: Duration = Duration::from_millis(500);
/// The agent's times with short scrape intervals: until it knows what is normal or finds a fault, and of a trial.
const WINDOW: Duration = Duration::from_secs(15);
const TRIAL: Duration = Duration::from_secs(40);
const PROMISED: Duration = Duration::from_secs(120);

const OLD: &str = "old";
const GOOD: &str = "good";
/// This version stops the component with the bit `BROKEN_WORK`.
const BAD: &str = "bad";
const BROKEN_WORK: u64 = 1;

/// An agent. Its files and its saved version outlive the process.
struct Agent {
    work: u64,
    files: &'static str,
    saved: &'static str,
    running: &'static str,
    loaded_at: Instant,
    /// `None` in an older member, which loads its files at once.
    rollout: Option<Rollout>,
    announced: String,
}

struct World {
    seed: u64,
    draws: u64,
    network: Network,
    agents: BTreeMap<String, Agent>,
    /// The members with the protocol that have loaded each version.
    loaded: BTreeMap<&'static str, BTreeSet<String>>,
    passed: BTreeSet<&'static str>,
    forced: BTreeSet<&'static str>,
}

impl World {
    /// Starts a member for each entry of `work`, and lets them observe.
    fn new(options: NetworkOptions, work: &[u64]) -> World {
        let mut world = World {
            seed: options.seed,
            draws: 0,
            network: Network::new(options, 0),
            agents: BTreeMap::new(),
            loaded: BTreeMap::new(),
            passed: BTreeSet::new(),
            forced: BTreeSet::new(),
        };
        let names: Vec<String> = (0..work.len()).map(|index| format!("m{index}")).collect();
        world.network.start_together(&names);
        for (name, work) in names.into_iter().zip(work) {
            let agent = Agent {
                work: *work,
                files: OLD,
                saved: OLD,
                running: OLD,
                loaded_at: world.network.now(),
                rollout: Some(Rollout::new(&name, OLD)),
                announced: String::new(),
            };
            world.agents.insert(name, agent);
        }
        world.run_for(WINDOW);
        world
    }

    fn draw(&mut self, below: u64) -> u64 {
        self.draws += 1;
        XxHash3_64::oneshot_with_seed(self.seed, &self.draws.to_le_bytes()) % below
    }

    fn any_name(&mut self) -> String {
        format!("m{}", self.draw(self.agents.len() as u64))
    }

    fn agent(&mut self, name: &str) -> &mut Agent {
        self.agents.get_mut(name).unwrap()
    }

    /// Gives the members new files, one after the other with pauses of up to `skew_ms`.
    fn write(&mut self, version: &'static str, skew_ms: u64) {
        let mut names: Vec<String> = self.agents.keys().cloned().collect();
        while !names.is_empty() {
            let name = names.swap_remove(self.draw(names.len() as u64) as usize);
            self.agent(&name).files = version;
            let pause = Duration::from_millis(self.draw(skew_ms + 1));
            self.run_for(pause);
        }
    }

    fn restart(&mut self, name: &str) {
        self.network.start(name);
        let now = self.network.now();
        let agent = self.agent(name);
        agent.running = agent.saved;
        agent.loaded_at = now;
        agent.announced.clear();
        if agent.rollout.is_some() {
            agent.rollout = Some(Rollout::new(name, agent.saved));
        }
    }

    fn run_for(&mut self, time: Duration) {
        let end = self.network.now() + time;
        while self.network.now() < end {
            self.network.run_for(TICK, |_| {});
            for name in self.network.names() {
                self.step(name.as_str());
            }
        }
    }

    fn run_until(&mut self, what: &str, within: Duration, is_so: impl Fn(&World) -> bool) {
        let end = self.network.now() + within;
        while !is_so(self) {
            let stages: Vec<_> = self.live().map(|(_, agent)| &agent.announced).collect();
            assert!(
                self.network.now() < end,
                "seed {}: not within {within:?}: {what}: {stages:?}\n{}",
                self.seed,
                self.network.describe()
            );
            self.run_for(TICK);
        }
    }

    /// Does what the agent's task does at each tick.
    fn step(&mut self, name: &str) {
        let (now, members) = (self.network.now(), statuses(self.network.view(name)));
        let agent = self.agents.get_mut(name).unwrap();
        let Some(rollout) = &mut agent.rollout else {
            agent.running = agent.files;
            return self.announce(name);
        };
        rollout.handle_files(Some(agent.files));
        let age = now - agent.loaded_at;
        if age >= WINDOW {
            rollout.handle_observed(now, agent.work);
        }
        let is_trying = rollout.status().map(|status| status.stage) == Some(Stage::Trying);
        if is_trying && agent.running == BAD && agent.work & BROKEN_WORK != 0 && age >= WINDOW {
            rollout.handle_verdict(Err("nothing passes; ".repeat(50)));
        } else if is_trying && age >= TRIAL {
            rollout.handle_verdict(Ok(()));
            self.passed.insert(agent.running);
        }
        while let Some(action) = rollout.poll_action(now, &members) {
            let next = match action {
                Action::Try | Action::Accept => agent.files,
                Action::GoBack => agent.saved,
            };
            if agent.running != next {
                (agent.running, agent.loaded_at) = (next, now);
                self.loaded.entry(next).or_default().insert(name.to_owned());
            }
            if action == Action::Accept {
                assert!(
                    self.passed.contains(next) || self.forced.contains(next),
                    "seed {}: {name} accepts {next} without a trial",
                    self.seed
                );
                agent.saved = next;
                rollout.handle_accepted();
            }
        }
        self.announce(name);
    }

    fn announce(&mut self, name: &str) {
        let agent = self.agents.get_mut(name).unwrap();
        let announcement = Announcement {
            hash: format!("{:0>64}", agent.running),
            status: agent.rollout.as_ref().and_then(Rollout::status).cloned(),
        };
        let metadata = announcement.encode();
        if agent.announced != metadata {
            self.network.set_metadata(name, metadata.as_bytes());
            agent.announced = metadata;
        }
    }

    /// Returns the running members that have the protocol.
    fn live(&self) -> impl Iterator<Item = (&String, &Agent)> {
        let names = self.network.names();
        self.agents.iter().filter(move |(name, agent)| {
            agent.rollout.is_some() && names.iter().any(|known| known.as_str() == *name)
        })
    }

    fn in_stage(&self, stage: Stage) -> Vec<String> {
        let has_stage = |agent: &Agent| {
            let status = agent.rollout.as_ref().and_then(Rollout::status);
            status.is_some_and(|status| status.stage == stage)
        };
        let members = self.live().filter(|(_, agent)| has_stage(agent));
        members.map(|(name, _)| name.clone()).collect()
    }

    fn all_run(&self, version: &str) -> bool {
        self.live()
            .all(|(_, agent)| agent.running == version && agent.saved == version)
    }

    fn all_refuse(&self) -> bool {
        self.all_run(OLD) && self.in_stage(Stage::Refused).len() == self.live().count()
    }

    fn loads_of(&self, version: &str) -> usize {
        self.loaded.get(version).map_or(0, BTreeSet::len)
    }

    /// Waits for the first trial, and returns its member.
    fn first(&mut self) -> String {
        self.run_until("a trial begins", PROMISED, |world| {
            !world.in_stage(Stage::Trying).is_empty()
        });
        self.in_stage(Stage::Trying).remove(0)
    }
}

/// Returns the seeds: 20, or as many as `SEEDS` says.
fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("SEEDS").map_or(20, |count| count.parse().unwrap())
}

/// Creates a cluster of one to six members that all have the same work.
fn even_world(seed: u64) -> World {
    let members = 1 + seed as usize % 6;
    World::new(NetworkOptions::healthy(seed), &vec![0b11; members])
}

#[test]
fn a_good_version_runs_on_one_member_first_and_then_on_all() {
    for seed in seeds() {
        let mut world = even_world(seed);
        world.write(GOOD, 0);
        world.first();
        world.run_for(TRIAL - TICK);
        assert_eq!(world.loads_of(GOOD), 1, "seed {seed}");
        world.run_until("all follow", WINDOW, |world| world.all_run(GOOD));
    }
}

#[test]
fn a_bad_version_runs_on_one_member_only_until_it_is_forced() {
    for seed in seeds() {
        let mut world = even_world(seed);
        world.write(BAD, seed % 4 * 5000);
        world.run_until("all refuse", PROMISED, World::all_refuse);
        world.run_for(TRIAL);
        assert_eq!(world.loads_of(BAD), 1, "seed {seed}");

        let name = world.any_name();
        let rollout = world.agent(&name).rollout.as_mut().unwrap();
        assert!(!rollout.handle_force(GOOD) && rollout.handle_force(BAD));
        world.forced.insert(BAD);
        world.run_until("all obey", WINDOW, |world| world.all_run(BAD));
    }
}

#[test]
fn work_that_the_first_member_does_not_have_is_tried_before_all_follow() {
    for seed in seeds() {
        let work = [0b1110, 0b0010, 0b0001, 0b0001, 0b1_0000];
        let mut world = World::new(NetworkOptions::healthy(seed), &work);
        world.write(BAD, 0);
        world.run_until("all refuse", PROMISED, World::all_refuse);
        assert_eq!(Vec::from_iter(&world.loaded[BAD]), ["m0", "m2", "m4"]);

        world.write(GOOD, 0);
        world.run_until("all follow", PROMISED, |world| world.all_run(GOOD));
    }
}

#[test]
fn the_death_of_the_first_member_decides_nothing() {
    for seed in seeds() {
        let version = [GOOD, BAD][seed as usize % 2];
        let mut world = World::new(NetworkOptions::healthy(seed), &[0b11; 4]);
        world.write(version, 0);
        let first = world.first();
        let lifetime = Duration::from_millis(world.draw(14_000));
        world.run_for(lifetime);
        world.network.crash(&first);
        assert_ne!(world.first(), first);
        assert_eq!(world.loads_of(version), 2, "seed {seed}");
        world.restart(&first);
        world.run_until(
            "the second trial decides",
            PROMISED,
            |world| match version {
                GOOD => world.all_run(GOOD),
                _ => world.all_refuse(),
            },
        );
    }
}

#[test]
fn a_refusal_outlives_the_member_that_found_it() {
    for seed in seeds() {
        let mut world = World::new(NetworkOptions::healthy(seed), &[0b11; 3]);
        world.write(BAD, 0);
        let first = world.first();
        world.run_until("all refuse", PROMISED, World::all_refuse);
        for name in ["m0", "m1", "m2"] {
            world.restart(name);
            world.run_until("it learns the refusal", WINDOW, World::all_refuse);
            world.run_for(SETTLE);
        }
        assert_eq!(Vec::from_iter(&world.loaded[BAD]), [&first]);
    }
}

#[test]
fn an_older_member_neither_approves_a_version_nor_delays_it() {
    for seed in seeds() {
        let mut world = World::new(NetworkOptions::healthy(seed), &[0b11; 4]);
        world.agent("m0").rollout = None;
        world.write(BAD, 2000);
        world.run_until("all others refuse", PROMISED, World::all_refuse);
        assert_eq!(world.loads_of(BAD), 1, "seed {seed}");
        world.write(GOOD, 2000);
        world.run_until("all follow", PROMISED, |world| world.all_run(GOOD));
    }
}

#[test]
fn a_change_that_is_taken_back_ends_its_trial() {
    let mut world = even_world(2);
    world.write(GOOD, 0);
    world.first();
    world.write(OLD, 0);
    world.run_for(TICK);
    assert!(world.all_run(OLD) && world.in_stage(Stage::Trying).is_empty());
}

#[test]
fn of_two_trials_that_began_in_a_split_one_ends() {
    for seed in seeds() {
        let mut world = World::new(NetworkOptions::healthy(seed), &[0b11; 4]);
        world.network.partition(&["m0", "m1"]);
        world.write(GOOD, 0);
        world.run_until("both sides try", PROMISED, |world| {
            world.in_stage(Stage::Trying).len() == 2
        });
        world.network.heal();
        world.run_until("the sides meet", TRIAL, |world| world.network.agrees());
        world.run_until("one goes on", SETTLE, |world| {
            world.in_stage(Stage::Trying) == ["m0"]
        });
    }
}

/// `World::step` also checks that no member accepts a version without a trial.
#[test]
fn kills_splits_and_restarts_never_let_a_bad_version_in_or_keep_a_good_one_out() {
    for seed in seeds() {
        let members = 3 + seed % 4;
        let work: Vec<u64> = (0..members).map(|index| 1 | 2 << (index % 3)).collect();
        let mut world = World::new(NetworkOptions::bad(seed), &work);
        if seed % 3 == 0 {
            world.agent("m1").rollout = None;
        }
        for _ in 0..12 {
            let name = world.any_name();
            match world.draw(8) {
                0 => world.write(BAD, 3000),
                1 => world.write(GOOD, 3000),
                2 => world.write(OLD, 3000),
                3 => world.network.crash(&name),
                4 => world.network.leave(&name),
                5 => world.restart(&name),
                6 => world.network.partition(&[&name, "m0"]),
                _ => world.network.heal(),
            }
            let pause = Duration::from_secs(world.draw(30));
            world.run_for(pause);
            let is_safe = world.agents.values().all(|agent| agent.saved != BAD);
            assert!(is_safe, "seed {seed}");
        }
        world.network.heal();
        for name in world.agents.keys().cloned().collect::<Vec<_>>() {
            if !world.network.names().iter().any(|up| up.as_str() == name) {
                world.restart(&name);
            }
        }
        world.write(GOOD, 0);
        world.run_until("all follow", PROMISED + WINDOW, |world| world.all_run(GOOD));
    }
}
