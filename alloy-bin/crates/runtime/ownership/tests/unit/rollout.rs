//! The rollout on a simulated cluster: statuses travel by the real membership protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use alloy_cluster::testing::{Network, NetworkOptions};
use twox_hash::XxHash3_64;

use super::*;
use crate::rollout::announcement::{Announcement, statuses};

const TICK: Duration = Duration::from_millis(500);
/// The agent's times with short scrape intervals: until it knows what is normal or finds a fault, and of a trial.
const WINDOW: Duration = Duration::from_secs(15);
const TRIAL: Duration = Duration::from_secs(40);
const JOINING: Duration = Duration::from_secs(3);
/// The time in which news reaches all members.
const MOMENT: Duration = Duration::from_secs(3);
const PROMISED: Duration = Duration::from_secs(120);

const OLD: &str = "old";
const GOOD: &str = "good";
/// This version gives all targets other keys.
const RELABELED: &str = "relabeled";
/// This version stops the component with the bit `BROKEN_WORK`.
const BAD: &str = "bad";
/// This version fails in each trial as an outage would make it fail.
const UNREACHABLE: &str = "unreachable";
/// This version fails like `UNREACHABLE` on members that lack its variable.
const WITH_VARIABLE: &str = "variable";
const NOTHING: &str = "nothing";
const VERSIONS: [&str; 6] = [OLD, GOOD, RELABELED, BAD, UNREACHABLE, WITH_VARIABLE];
const BROKEN_WORK: u64 = 1;

/// An agent. Its files and its saved version outlive the process.
struct Agent {
    work: u64,
    files: &'static str,
    /// All versions that its files have had.
    had: BTreeSet<&'static str>,
    saved: Option<&'static str>,
    /// The version that runs, or `NOTHING`.
    running: &'static str,
    has_variable: bool,
    loaded_at: Instant,
    /// The start, until the agent has looked for running members.
    started_at: Option<Instant>,
    /// `None` in a member without the flag, which loads its files at once.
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
    has_outage: bool,
}

impl World {
    /// Starts a member for each entry of `work`, and lets them observe.
    fn new(options: NetworkOptions, work: &[u64]) -> World {
        let (seed, network) = (options.seed, Network::new(options, 0));
        let mut world = World {
            seed,
            draws: 0,
            network,
            agents: BTreeMap::new(),
            loaded: BTreeMap::new(),
            has_outage: false,
        };
        let names: Vec<String> = (0..work.len()).map(|index| format!("m{index}")).collect();
        world.network.start_together(&names);
        for (name, work) in names.into_iter().zip(work) {
            let agent = Agent {
                work: *work,
                files: OLD,
                saved: Some(OLD),
                has_variable: false,
                had: BTreeSet::from([OLD]),
                running: OLD,
                loaded_at: world.network.now(),
                started_at: None,
                rollout: Some(Rollout::new(&name, OLD, Some(OLD))),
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
        agent.started_at = Some(now);
        agent.running = NOTHING;
        agent.announced.clear();
        if agent.rollout.is_some() {
            let first = agent.saved.unwrap_or(agent.files);
            agent.rollout = Some(Rollout::new(name, first, agent.saved));
        }
    }

    /// Replaces a member by one with an empty volume, and lets it start.
    fn replace(&mut self, name: &str) {
        self.agent(name).saved = None;
        self.restart(name);
        self.run_for(JOINING + MOMENT);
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
        agent.had.insert(agent.files);
        let unset_variables = u64::from(agent.files == WITH_VARIABLE && !agent.has_variable);
        rollout.handle_files(Some((agent.files, unset_variables)));
        if let Some(started_at) = agent.started_at {
            if rollout.others(&members).next().is_none() && now < started_at + JOINING {
                return;
            }
            agent.started_at = None;
        }
        let age = now - agent.loaded_at;
        let lacks_variable = agent.running == WITH_VARIABLE && !agent.has_variable;
        if age >= WINDOW {
            rollout.handle_work(agent.work);
            if agent.running == BAD && agent.work & BROKEN_WORK != 0 {
                rollout.handle_verdict(Verdict::Failed("nothing passes; ".repeat(50)));
            } else if agent.running == UNREACHABLE || lacks_variable || self.has_outage {
                rollout.handle_verdict(Verdict::Doubtful("no answer (503)".to_owned()));
            } else if age >= TRIAL {
                rollout.handle_verdict(Verdict::Passed);
            }
        }
        let status = rollout.status();
        let beginning = match status.version == RELABELED || status.has_accepted(RELABELED) {
            true => Beginning::All,
            false => Beginning::One,
        };
        rollout.handle_members(now, &members, beginning);
        rollout.handle_files(Some((agent.files, unset_variables)));
        let known = |name: &str| {
            assert!(agent.had.contains(name), "seed {}: {name}", self.seed);
            VERSIONS.into_iter().find(|one| *one == name).unwrap()
        };
        agent.saved = rollout.status().accepted.as_deref().map(known);
        let next = rollout.wanted().map_or(NOTHING, known);
        if agent.running != next {
            (agent.running, agent.loaded_at) = (next, now);
            self.loaded.entry(next).or_default().insert(name.to_owned());
        }
        self.announce(name);
    }

    fn announce(&mut self, name: &str) {
        let agent = self.agents.get_mut(name).unwrap();
        let announcement = Announcement {
            hash: format!("{:0>64}", agent.running),
            status: agent.rollout.as_ref().map(Rollout::status).cloned(),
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
            let status = agent.rollout.as_ref().map(Rollout::status);
            status.is_some_and(|status| status.stage == stage)
        };
        let members = self.live().filter(|(_, agent)| has_stage(agent));
        members.map(|(name, _)| name.clone()).collect()
    }

    fn all_run(&self, version: &str) -> bool {
        self.live().all(|(_, agent)| agent.running == version)
    }

    fn all_accept(&self, version: &str) -> bool {
        self.all_run(version) && self.live().all(|(_, agent)| agent.saved == Some(version))
    }

    fn all_refuse(&self) -> bool {
        self.all_accept(OLD) && self.in_stage(Stage::Refused).len() == self.live().count()
    }

    fn running(&self) -> Vec<&str> {
        self.agents.values().map(|agent| agent.running).collect()
    }

    fn rollout(&mut self, name: &str) -> &mut Rollout {
        self.agent(name).rollout.as_mut().unwrap()
    }

    fn roll_out(&mut self, version: &'static str) {
        self.write(version, 0);
        self.run_until("all accept", PROMISED, |world| world.all_accept(version));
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
        world.run_until("all follow", MOMENT, |world| world.all_run(GOOD));
        world.run_until("all accept", TRIAL + MOMENT, |world| world.all_accept(GOOD));
    }
}

#[test]
fn other_keys_are_loaded_and_reverted_by_all_members_together_whenever_their_files_come() {
    for seed in seeds() {
        let mut world = World::new(NetworkOptions::healthy(seed), &[0b11; 3]);
        for name in ["m0", "m1", "m2"] {
            world.run_for(TRIAL);
            assert!(world.all_run(OLD), "seed {seed}");
            world.agent(name).files = RELABELED;
        }
        world.run_until("all try", MOMENT, |world| world.all_run(RELABELED));
        world.run_until("all accept", PROMISED, |world| world.all_accept(RELABELED));
        for name in ["m2", "m0", "m1"] {
            world.run_for(TRIAL);
            assert!(world.all_run(RELABELED), "seed {seed}");
            world.agent(name).files = OLD;
        }
        world.run_until("all go back", MOMENT, |world| world.all_accept(OLD));
    }
}

#[test]
fn any_other_revert_loads_at_once_on_each_member_that_gets_it() {
    let mut world = World::new(NetworkOptions::healthy(1), &[0b11; 3]);
    world.roll_out(GOOD);
    world.agent("m1").files = OLD;
    world.run_for(MOMENT);
    assert_eq!(world.running(), [GOOD, OLD, GOOD]);
}

#[test]
fn a_bad_version_runs_on_one_member_only_until_it_is_forced() {
    for seed in seeds() {
        let mut world = even_world(seed);
        world.write(BAD, seed % 4 * 20_000);
        world.run_until("all refuse", PROMISED, World::all_refuse);
        world.run_for(TRIAL);
        assert_eq!(world.loads_of(BAD), 1, "seed {seed}");

        let name = world.any_name();
        world.rollout(&name).handle_force(BAD);
        world.run_until("all obey", MOMENT, |world| world.all_accept(BAD));
    }
}

#[test]
fn a_fault_that_the_first_member_cannot_see_takes_all_back() {
    for seed in seeds() {
        let mut world = World::new(NetworkOptions::healthy(seed), &[0b110, 0b010, 0b001]);
        world.write(BAD, 0);
        assert_eq!(world.first(), "m0");
        world.run_until("all refuse", PROMISED, World::all_refuse);
        world.roll_out(GOOD);
    }
}

#[test]
fn an_outage_repeats_the_trial_and_a_fault_in_both_trials_refuses() {
    for seed in seeds() {
        let mut world = even_world(seed);
        world.write(UNREACHABLE, 0);
        world.run_until("all refuse", PROMISED, World::all_refuse);
        let name = world.any_name();
        world.rollout(&name).handle_retry();
        world.first();

        world.write(OLD, 0);
        world.run_for(MOMENT);
        let version = [GOOD, RELABELED][seed as usize / 6 % 2];
        world.write(version, 0);
        world.first();
        world.has_outage = true;
        world.run_until("all go back", TRIAL, |world| world.all_run(OLD));
        world.has_outage = false;
        world.run_until("all accept", PROMISED, |world| world.all_accept(version));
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
                GOOD => world.all_accept(GOOD),
                _ => world.all_refuse(),
            },
        );
    }
}

#[test]
fn a_member_without_a_saved_version_runs_nothing_while_its_files_are_refused() {
    for seed in seeds() {
        let mut world = World::new(NetworkOptions::healthy(seed), &[0b11; 3]);
        world.write(BAD, 0);
        world.run_until("all refuse", PROMISED, World::all_refuse);
        // If this member has found the fault, another one has to find it again.
        let name = world.any_name();
        world.replace(&name);
        world.run_for(2 * PROMISED);
        assert_eq!(world.in_stage(Stage::Refused).len(), 3, "seed {seed}");

        for (other, agent) in &mut world.agents {
            if *other != name {
                agent.files = OLD;
            }
        }
        world.run_for(PROMISED);
        assert_eq!(world.agent(&name).running, NOTHING, "seed {seed}");
        world.agent(&name).files = OLD;
        world.run_until("it starts", MOMENT, |world| world.all_accept(OLD));
    }
}

#[test]
fn a_waiting_member_starts_untried_files_only_when_nobody_has_had_them_for_five_minutes() {
    for has_other_files in [false, true] {
        let mut world = World::new(NetworkOptions::healthy(1), &[0b11; 2]);
        world.write(BAD, 0);
        world.run_until("all refuse", PROMISED, World::all_refuse);
        world.replace("m1");
        match has_other_files {
            true => world.agent("m1").files = UNREACHABLE,
            false => world.network.leave("m0"),
        }
        world.run_for(FILES_PATIENCE - MOMENT);
        assert_eq!(world.agent("m1").running, NOTHING);
        world.run_for(WINDOW);
        let agent = world.agent("m1");
        assert_eq!(agent.running, agent.files);
    }
}

#[test]
fn a_member_without_a_saved_version_waits_for_the_first_trial() {
    for seed in seeds() {
        let mut world = World::new(NetworkOptions::healthy(seed), &[0b11; 3]);
        world.write(GOOD, 0);
        world.first();
        world.replace("m2");
        assert_eq!(world.running(), [GOOD, OLD, NOTHING], "seed {seed}");
        world.run_until("all follow", TRIAL, |world| world.all_run(GOOD));
        world.run_until("all accept", PROMISED, |world| world.all_accept(GOOD));
    }
}

#[test]
fn a_refusal_stops_a_member_that_has_got_the_files_first_unless_it_has_run_them_for_long() {
    for (lead, wanted) in [(TRIAL, NOTHING), (PROVISIONAL_TIME, BAD)] {
        let mut world = World::new(NetworkOptions::healthy(1), &[0b11; 3]);
        world.agent("m2").files = BAD;
        world.replace("m2");
        world.run_for(lead);
        assert_eq!(world.running(), [OLD, OLD, BAD]);
        world.write(BAD, 0);
        world.run_for(PROMISED);
        assert_eq!(world.running(), [OLD, OLD, wanted]);
    }
}

#[test]
fn a_version_that_only_a_new_member_has_run_is_no_revert() {
    let mut world = World::new(NetworkOptions::healthy(1), &[0b11; 3]);
    world.agent("m2").files = BAD;
    world.replace("m2");
    world.roll_out(OLD);
    world.write(BAD, 0);
    world.run_until("all refuse", PROMISED, World::all_refuse);
}

#[test]
fn files_that_have_changed_during_a_restart_are_tried_unless_nobody_runs_the_saved_version() {
    for (others, wanted) in [(OLD, OLD), (RELABELED, GOOD)] {
        let mut world = World::new(NetworkOptions::healthy(1), &[0b11; 3]);
        world.network.crash("m2");
        world.roll_out(others);
        world.agent("m2").files = GOOD;
        world.restart("m2");
        world.agent("m2").rollout = Some(Rollout::new("m2", GOOD, Some(OLD)));
        world.run_for(TRIAL);
        assert_eq!(world.running(), [others, others, wanted]);
    }
}

#[test]
fn a_version_that_needs_a_variable_runs_when_all_members_have_it() {
    for seed in seeds() {
        let mut world = World::new(NetworkOptions::healthy(seed), &[0b11; 3]);
        world.write(WITH_VARIABLE, 0);
        world.run_until("all refuse", PROMISED, World::all_refuse);
        let mut names = ["m0", "m1", "m2"];
        names.rotate_left(seed as usize % 3);
        for name in names {
            world.agent(name).has_variable = true;
            match seed % 2 {
                0 => world.restart(name),
                _ => world.replace(name),
            }
            let pause = JOINING + Duration::from_secs(world.draw(100));
            world.run_for(pause);
            assert_ne!(world.agent(name).running, NOTHING, "seed {seed}");
        }
        world.run_until("all accept", PROMISED, |world| {
            world.all_accept(WITH_VARIABLE)
        });
    }
}

#[test]
fn an_outdated_member_takes_nobody_back_and_follows_with_its_files() {
    for seed in seeds() {
        let mut world = World::new(NetworkOptions::healthy(seed), &[0b11; 3]);
        world.network.crash("m0");
        world.roll_out(GOOD);
        world.agent("m0").files = OLD;
        world.restart("m0");
        world.network.partition(&["m0"]);
        world.run_for(TRIAL);
        world.network.heal();
        world.run_for(TRIAL);
        assert_eq!(world.running(), [OLD, GOOD, GOOD], "seed {seed}");
        world.agent("m0").files = GOOD;
        world.run_until("it follows", MOMENT, |world| world.all_accept(GOOD));
    }
}

#[test]
fn members_with_files_of_their_own_decide_alone() {
    let mut world = World::new(NetworkOptions::healthy(1), &[0b11; 3]);
    world.agent("m0").files = GOOD;
    world.run_for(FILES_PATIENCE - MOMENT);
    assert!(world.all_run(OLD));
    world.run_for(PROMISED);
    assert_eq!(world.agent("m0").saved, Some(GOOD));

    world.rollout("m0").handle_force(GOOD);
    world.agent("m0").files = RELABELED;
    world.run_for(PROMISED);
    assert_eq!(world.agent("m0").saved, Some(RELABELED));
    assert_eq!(world.running(), [RELABELED, OLD, OLD]);
}

#[test]
fn a_member_without_the_flag_neither_approves_a_version_nor_delays_it() {
    for seed in seeds() {
        let mut world = World::new(NetworkOptions::healthy(seed), &[0b11; 4]);
        world.agent("m0").rollout = None;
        world.write(BAD, 2000);
        world.run_until("all others refuse", PROMISED, World::all_refuse);
        assert_eq!(world.loads_of(BAD), 1, "seed {seed}");
        world.roll_out(GOOD);
    }
}

#[test]
fn only_a_revert_interrupts_a_trial_on_all_members() {
    for (next, wanted) in [(OLD, OLD), (BAD, RELABELED)] {
        let mut world = even_world(2);
        world.write(RELABELED, 0);
        world.run_until("all try", PROMISED, |world| world.all_run(RELABELED));
        world.write(next, 0);
        world.run_for(MOMENT);
        assert!(world.all_run(wanted));
        world.run_for(PROMISED);
        assert!(world.all_accept(wanted));
    }
}

#[test]
fn the_sides_of_a_split_keep_their_verdicts_until_a_revert() {
    for seed in seeds() {
        let mut world = World::new(NetworkOptions::healthy(seed), &[0b10, 0b10, 0b11, 0b11]);
        world.network.partition(&["m0", "m1"]);
        world.write(BAD, 0);
        world.run_until("one side accepts", PROMISED, |world| {
            world.in_stage(Stage::Accepted).len() == 2
        });
        world.network.heal();
        world.run_for(PROMISED);
        assert_eq!(world.running(), [BAD, BAD, OLD, OLD], "seed {seed}");
        world.write(OLD, 0);
        world.run_until("all go back", MOMENT, |world| world.all_accept(OLD));
    }
}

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
            match world.draw(9) {
                0 => world.write(BAD, 3000),
                1 => world.write(GOOD, 3000),
                2 => world.write(OLD, 3000),
                3 => world.write(RELABELED, 3000),
                4 => world.network.crash(&name),
                5 => world.network.leave(&name),
                6 => world.restart(&name),
                7 => world.network.partition(&[&name, "m0"]),
                _ => world.network.heal(),
            }
            let pause = Duration::from_secs(world.draw(60));
            world.run_for(pause);
            let is_safe = world.agents.values().all(|agent| agent.saved != Some(BAD));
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
        world.run_until("all accept", PROMISED, |world| world.all_accept(GOOD));
    }
}
