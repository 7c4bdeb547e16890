//! Tests of files with holes: truncated while the program continues at the old offset, sparse, or
//! preallocated.

use std::io::{Seek, SeekFrom};

use super::*;

/// Writes at this offset, which may be after the end of the file.
fn write_at(world: &World, at: u64, text: &str) {
    let mut file = fs::File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(world.path("app.log"))
        .unwrap();
    file.seek(SeekFrom::Start(at)).unwrap();
    file.write_all(text.as_bytes()).unwrap();
}

#[test]
fn holes_are_left_out_wherever_they_are() {
    for size in [1, 17, 63, 64, 65, 200, 5000, 1 << 20, 1 << 34] {
        let mut world = World::with("");
        write_at(&world, size, "1\n2\n");
        let now = world.now;
        assert!(matches!(
            world.tail().step(now, 1_000, None),
            Ok(Step::Batch(_))
        ));
        world.restart(|_| ());
        assert_eq!(world.lines(), ["1", "2"], "{size} in front");
        write_at(&world, 2 * size + 100, "3\n");
        assert_eq!(world.lines(), ["3"], "{size} in the middle");
        world.restart(|world| write_at(world, 4 * size + 200, "4\n"));
        assert_eq!(world.lines(), ["4"], "{size} after a restart");
    }
}

#[test]
fn nothing_is_sent_of_a_file_that_is_a_hole_and_what_is_written_into_it_is_read() {
    let mut world = World::with("1\n");
    assert_eq!(world.lines(), ["1"]);
    fs::File::options()
        .write(true)
        .open(world.path("app.log"))
        .unwrap()
        .set_len(1 << 30)
        .unwrap();
    assert_eq!(world.lines(), [""; 0]);
    write_at(&world, 2, "2\n3");
    assert_eq!(
        world.lines(),
        ["2"],
        "the program had made room for what it writes"
    );
    write_at(&world, 5, "3\n");
    assert_eq!(world.lines(), ["33"]);
    world.rename("app.log", "app.log.1");
    world.append("app.log", "4\n");
    assert_eq!(world.lines(), ["4"], "the rest of the room is no line");
}

#[test]
fn a_hole_within_a_line_ends_it() {
    let mut world = World::with("torn");
    write_at(&world, 40, "2\n\0x\0y\n");
    assert_eq!(world.lines(), ["torn", "2", "x\0y"]);
}

#[test]
fn a_program_that_goes_on_where_it_was_after_a_truncation_loses_nothing() {
    let mut world = World::with("1\n2\n");
    assert_eq!(world.lines(), ["1", "2"]);
    write_at(&world, 4, "3\n");
    fs::copy(world.path("app.log"), world.path("app.log.1")).unwrap();
    fs::write(world.path("app.log"), "").unwrap();
    write_at(&world, 6, "4\n");
    assert_eq!(world.lines(), ["3", "4"]);
}
