//! Tests of a rotated file that does not become quiet, while the new one has lines too.

use super::*;

impl World {
    /// Reads `1` from a file that is then rotated. The new file has `new`.
    fn rotated(new: &str) -> World {
        let mut world = World::with("1\n");
        assert_eq!(world.lines(), ["1"]);
        world.rename("app.log", "app.log.1");
        world.append("app.log", new);
        world
    }

    /// Writes to the rotated file twice a second, always up to the middle of a line. Returns the time after which the new
    /// file is read, unless that takes more than ten minutes.
    fn wait_of_new_file(&mut self) -> Option<Duration> {
        let began = self.now;
        self.append("app.log.1", "o");
        while self.now < began + 2 * LINGER {
            self.append("app.log.1", "ld\no");
            let lines = self.lines_now();
            if lines != ["old"] {
                assert_eq!(lines, ["old", "new"]);
                return Some(self.now - began);
            }
            self.now += ROTATION_GRACE / 2;
        }
        None
    }
}

#[test]
fn the_new_file_is_read_beside_a_busy_rotated_one_whose_lines_stay_whole() {
    let mut world = World::rotated("new\n");
    assert_eq!(world.wait_of_new_file(), Some(ROTATION_WAIT_MAX));
    world.append("app.log.1", "ld\n");
    let (slot, _) = world.tail().lingering_positions().next().unwrap();
    let mut rotated = world.tail().lend(slot).unwrap();
    let step = rotated.step(world.now, 1_000, None);
    assert!(matches!(step, Ok(Step::Batch(chunk)) if chunk.lines == ["old"]));
}

#[test]
fn a_shared_file_waits_as_long_as_the_old_workers_of_a_server_may_write() {
    let mut world = World::rotated("new\n");
    world.ledger.set_shared();
    assert_eq!(world.wait_of_new_file(), Some(LINGER));
}

#[test]
fn a_busy_rotated_file_is_not_left_for_an_empty_one() {
    assert_eq!(World::rotated("").wait_of_new_file(), None);
}

#[test]
fn a_busy_rotated_file_is_not_left_if_it_could_not_be_read_on() {
    let mut world = World::rotated("new\n");
    let _seats = Vec::from_iter(std::iter::from_fn(|| world.tail().claims.take_seat()));
    assert_eq!(world.wait_of_new_file(), None);
}

#[test]
fn a_busy_rotated_file_keeps_the_last_seat_from_other_files() {
    let mut world = World::rotated("new\n");
    let mut seats = Vec::from_iter(std::iter::from_fn(|| world.tail().claims.take_seat()));
    assert_eq!(world.wait_of_new_file(), None);
    seats.pop();
    let now = world.now;
    assert!(world.tail().reserve_seat_after_wait(now));
    assert!(world.tail().claims.take_seat().is_none());
    world.append("app.log.1", "ld\n");
    assert_eq!(world.lines_now(), ["old", "new"]);
    assert_eq!(world.tail().lingering_positions().count(), 1);
}
