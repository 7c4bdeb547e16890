//! A member without a saved version may run no configuration while its files wait for a trial, or are refused. These tests
//! follow the backlog that it has then.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::promise::history::Ms;
use crate::promise::schedule::Schedule;
use crate::targets::learn_offsets;
use crate::world::{Host, World};

const HANDED_OVER: &str = "handed undelivered data to another member";
/// The first member has a backlog of 20 s, and restarts with files that never pass their trial.
const RESTART: &str = "15000 to 70000 ms: Outage (0)
                       30000 to 30000 ms: BadRollout (0)
                       35000 to 36000 ms: Kill (0)";
/// The times of the scrapes in that backlog.
const BACKLOG: Range<Ms> = 15_000..29_000;

#[test]
fn the_samples_of_a_member_that_may_not_start_go_to_another_one() {
    for has_copies in [false, true] {
        let mut world = restarted(8, has_copies, remove_saved_version);
        assert_all_stored(&world, 0, BACKLOG);
        assert!(world.ask(0, "/-/ready").is_none());
        assert_eq!(problems_with_logs(&mut world), [""; 0]);
        // The member sends new samples when it runs again, and none of the old ones.
        let reverted = revert(&mut world);
        assert_all_stored(&world, 0, reverted + 10_000..reverted + 20_000);
        let mut refused = world.evidence.refused.iter();
        assert_eq!(refused.find(|(step, _)| step.at > reverted), None);
    }
}

#[test]
fn a_member_that_may_not_start_holds_no_copy_of_the_backlog_that_it_has_handed_over() {
    // The third member is the only heir. It loses its volume after the second one is back.
    let faults =
        format!("{RESTART}\n31000 to 45000 ms: Restart (1)\n62000 to 99000 ms: LostDisk (2)");
    let mut world = start(8, true, &faults);
    world.run_until(35_500);
    remove_saved_version(&world);
    world.run_until(90_000);
    assert!(world.ask(0, "/-/ready").is_none());
    (0..3).for_each(|host| assert_all_stored(&world, host, BACKLOG));
}

#[test]
fn a_member_with_a_saved_version_keeps_its_backlog() {
    let world = restarted(8, false, |_| ());
    assert_all_stored(&world, 0, BACKLOG);
    assert!(!world.trace.contains(HANDED_OVER));
}

#[test]
fn lines_wait_on_the_volume_and_nobody_is_told_to_remove_them() {
    let mut world = restarted(9, false, remove_saved_version);
    assert_eq!(
        problems_with_logs(&mut world),
        ["WAL without a configuration"]
    );
    revert(&mut world);
    assert_eq!(problems_with_logs(&mut world), [""; 0]);
}

#[test]
fn a_new_member_hands_over_its_backlog_if_its_version_is_refused() {
    let faults = "14000 to 120000 ms: Outage (0)
                  15000 to  15000 ms: Join (0)";
    let mut world = start(3, false, faults);
    world.run_until(14_000);
    world.configuration.break_mirror();
    world.run_until(20_000);
    (0..3).for_each(|host| world.configure(host));
    world.run_until(150_000);
    assert!(world.ask(3, "/-/ready").is_none());
    assert_all_stored(&world, 3, 15_000..150_000);
}

fn start(seed: u64, has_copies: bool, faults: &str) -> World {
    learn_offsets();
    let schedule = Schedule::parse(&format!("seed {seed}, 3 members\n{faults}"));
    let mut world = World::new(&schedule.unwrap());
    world.configuration.has_copies = has_copies;
    world
}

/// Runs [`RESTART`] until 20 s after the outage. `while_down` can change the member's volume.
fn restarted(seed: u64, has_copies: bool, while_down: fn(&World)) -> World {
    let mut world = start(seed, has_copies, RESTART);
    world.run_until(35_500);
    while_down(&world);
    world.run_until(90_000);
    world
}

/// Makes the volume that of a member which has run without staged rollouts so far.
fn remove_saved_version(world: &World) {
    let volume = world.machines[0].folder.join("volume");
    std::fs::remove_file(volume.join("last-good-configuration.json")).unwrap();
}

/// Gives all members their first files, and lets them run for 30 s. Returns the time of the revert.
fn revert(world: &mut World) -> Ms {
    let reverted = world.now;
    world.configuration.drops_all = false;
    (0..3).for_each(|host| world.configure(host));
    world.run_until(reverted + 30_000);
    reverted
}

/// Demands that a member has scraped in this time, and that the endpoint has all these scrapes.
fn assert_all_stored(world: &World, host: Host, times: Range<Ms>) {
    let evidence = &world.evidence;
    let answers = evidence.stored.iter().map(|(_, sample)| sample);
    let answers = answers.filter(|sample| sample.series.name == "answer");
    let stored: BTreeSet<u64> = answers.filter_map(|sample| sample.value()).collect();
    let mut scrapes = Vec::from_iter((0..).zip(&evidence.scrapes));
    scrapes.retain(|(_, scrape)| scrape.host == host && times.contains(&scrape.step.at));
    assert!(!scrapes.is_empty(), "{}", world.trace);
    scrapes.retain(|(number, _)| !stored.contains(number));
    assert_eq!(scrapes, [], "{}", world.trace);
}

/// Returns the titles of the first member's problems with WALs that are not open.
fn problems_with_logs(world: &mut World) -> Vec<String> {
    let page = world.ask_json(0, "/api/v0/problems").unwrap();
    let problems = page["problems"].as_array().unwrap().iter();
    let titles = problems.map(|problem| problem["title"].as_str().unwrap().to_owned());
    titles
        .filter(|title| title.starts_with("WAL without"))
        .collect()
}
