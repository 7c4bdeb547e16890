//! Files that have not changed for a while.

use super::*;

const WHILE: Duration = Duration::from_secs(10);

#[test]
fn a_file_rests_once_it_is_read_to_its_end_and_old() {
    let mut world = World::with("1\n2\n");
    let now = world.now;
    assert!(matches!(
        world.tail().step(now, 1_000, None),
        Ok(Step::Batch(_))
    ));
    world.date("app.log", 60);
    assert!(
        !world.tail().has_rested(WHILE),
        "there is something to deliver"
    );
    assert_eq!(world.lines_now(), ["1", "2"]);
    assert!(world.tail().has_rested(WHILE));
    world.append("app.log", "3\n");
    assert_eq!(world.lines_now(), ["3"]);
    assert!(!world.tail().has_rested(WHILE), "it was written just now");
}

#[test]
fn a_closed_file_is_known_to_be_read_until_it_changes() {
    let mut world = World::with("1\n");
    assert_eq!(world.lines_now(), ["1"]);
    let (now, path) = (world.now, world.path("app.log"));
    world.tail().close_if_quiet(now, Duration::ZERO);
    assert!(world.tail().state.is_closed());
    assert!(world.tail().is_caught_up(&disk::look(&path).unwrap()));
    world.append("app.log", "2\n");
    assert!(!world.tail().is_caught_up(&disk::look(&path).unwrap()));
    assert_eq!(world.lines_now(), ["2"]);
}
