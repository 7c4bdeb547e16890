//! Tests of one path across its rotations, with and without a running tail.

use std::fs;
use std::io::Write;
use std::path::PathBuf;

use tempfile::TempDir;

use super::*;
use crate::ledger::Ledger;
use crate::packed::pack;
use alloy_component::Unfinished;
use alloy_component::log_source::Question;
use alloy_formats::telemetry::Labels;

mod busy;
mod copies;
mod holes;
mod interleavings;
mod links;
mod resting;
mod seams;
mod takeover;

/// A folder with `app.log`, and the tail that follows it. The test moves its clock.
struct World {
    folder: TempDir,
    tail: Option<Tail>,
    now: Instant,
    limits: Limits,
    ledger: Arc<Ledger>,
    metrics: Arc<Metrics>,
}

impl World {
    fn new(begin: Begin) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let mut world = World {
            folder,
            tail: None,
            now: Instant::now(),
            limits: Limits::new(64, 64),
            ledger: Arc::default(),
            metrics: Arc::default(),
        };
        world.follow(begin);
        world
    }

    /// Creates a file with these lines and follows it from the beginning.
    fn with(text: &str) -> Self {
        let world = World::new(Begin::Beginning);
        world.append("app.log", text);
        world
    }

    fn follow(&mut self, begin: Begin) {
        self.tail = Some(self.another("app.log", begin));
    }

    fn another(&self, name: &str, begin: Begin) -> Tail {
        let reading = Reading {
            limits: self.limits,
            ..Reading::default()
        };
        let (path, metrics) = (Arc::from(self.path(name)), self.metrics.clone());
        let claims = Claims::new(
            self.ledger.clone(),
            &Labels::new([("filename", name)]),
            &path,
        );
        Tail::new(begin, reading, self.now, claims, metrics)
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn append(&self, name: &str, text: &str) {
        let mut file = fs::File::options()
            .append(true)
            .create(true)
            .open(self.path(name))
            .unwrap();
        file.write_all(text.as_bytes()).unwrap();
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    fn tail(&mut self) -> &mut Tail {
        self.tail.as_mut().expect("followed")
    }

    /// Compresses a file as rotation does: the original is removed.
    fn compress(&self, from: &str, to: &str) {
        pack(&self.path(to), &fs::read(self.path(from)).unwrap());
        fs::remove_file(self.path(from)).unwrap();
    }

    /// Reads everything that is available, including lines that are available only after a grace
    /// period.
    fn lines(&mut self) -> Vec<String> {
        let mut lines = self.lines_now();
        for _ in 0..8 {
            self.now += ROTATION_GRACE;
            lines.extend(self.lines_now());
        }
        lines
    }

    /// Changes the times of all files as if they had been written some time ago.
    fn age(&self) {
        for entry in fs::read_dir(self.folder.path()).unwrap() {
            self.date(entry.unwrap().file_name().to_str().unwrap(), 60);
        }
    }

    /// Changes the time of a file as if it had been written `ago_s` seconds before the test.
    fn date(&self, name: &str, ago_s: u64) {
        let time =
            fs::metadata(&self.folder).unwrap().created().unwrap() - Duration::from_secs(ago_s);
        fs::File::options()
            .append(true)
            .open(self.path(name))
            .unwrap()
            .set_modified(time)
            .unwrap();
    }

    /// Reads everything that is available without moving the clock.
    fn lines_now(&mut self) -> Vec<String> {
        let (now, mut lines) = (self.now, Vec::new());
        loop {
            match self.tail().step(now, 1_000, None) {
                Ok(Step::Batch(chunk)) => {
                    self.tail().handle_accepted(&chunk);
                    lines.extend(
                        chunk
                            .lines
                            .iter()
                            .map(|line| String::from_utf8(line.to_vec()).unwrap()),
                    );
                }
                // No other member knows the file.
                Ok(Step::Idle) if self.tail().question().is_some() => {
                    self.tail().handle_answers(&[]);
                }
                Ok(Step::Idle) => return lines,
                Err(error) if error.kind() == io::ErrorKind::NotFound => return lines,
                Err(error) => panic!("{error}"),
            }
        }
    }

    /// Stops the tail. Another node, which sees the same files under another device number, then
    /// continues at the same position.
    fn restart(&mut self, meanwhile: impl FnOnce(&World)) {
        let position = self.tail().position().expect("it was opened");
        self.tail = None;
        meanwhile(self);
        let mut position = Position::decode(&position.encode()).expect("it is sound");
        position.identity.device += 1;
        self.follow(Begin::At(position));
    }
}

#[test]
fn a_rotated_file_is_read_to_its_end_first() {
    let mut world = World::with("1\n2\n");
    assert_eq!(world.lines(), ["1", "2"]);
    world.append("app.log", "3\n");
    world.rename("app.log", "app.log.1");
    world.append("app.log", "5\n");
    assert_eq!(
        world.lines_now(),
        ["3"],
        "the program may not have opened the new file yet"
    );
    world.append("app.log.1", "4\nno end");
    assert_eq!(world.lines(), ["4", "no end", "5"]);
    assert_eq!(world.metrics.rotations.load(Relaxed), 1);
}

#[test]
fn a_new_file_without_content_does_not_end_the_old_one() {
    let mut world = World::with("1\n");
    assert_eq!(world.lines(), ["1"]);
    world.rename("app.log", "app.log.1");
    world.append("app.log", "");
    assert_eq!(world.lines(), [""; 0]);
    world.append("app.log.1", "2\n");
    assert_eq!(world.lines(), ["2"]);
}

#[test]
fn several_rotations_between_two_looks_lose_nothing() {
    let mut world = World::with("1\n");
    assert_eq!(world.lines(), ["1"]);
    world.append("app.log", "2\n");
    world.rename("app.log", "app.log.2");
    world.append("app.log.1", "3\n");
    world.append("app.log", "4\n");
    world.append("app.log.3", "older, from before\n");
    world.date("app.log.3", 60);
    assert_eq!(world.lines(), ["2", "3", "4"]);
}

#[test]
fn a_file_that_is_removed_is_followed_until_another_comes() {
    let mut world = World::with("1\nno end");
    assert_eq!(world.lines(), ["1"]);
    fs::remove_file(world.path("app.log")).unwrap();
    assert_eq!(world.lines(), [""; 0]);
    world.append("app.log", "2\n");
    assert_eq!(world.lines(), ["no end", "2"]);
}

#[test]
fn the_end_is_where_the_first_incomplete_line_begins() {
    let check = |text: &str, expected: &[&str]| {
        let mut world = World::new(Begin::End);
        world.append("app.log", text);
        assert_eq!(world.lines(), [""; 0]);
        world.append("app.log", "x\n");
        assert_eq!(world.lines(), expected, "{text:?}");
    };
    check("1\n2\n", &["x"]);
    check("1\n2", &["2x"]);
    check("1", &["1x"]);
    check("", &["x"]);
}

#[test]
fn the_end_of_a_file_in_utf_16_is_found() {
    for (text, to_bytes) in [
        ("old\r\n", u16::to_le_bytes as fn(u16) -> [u8; 2]),
        ("\u{a0a}\nno end", u16::to_be_bytes),
    ] {
        let mut world = World::new(Begin::End);
        let path = world.path("app.log");
        let append = |text: &str| {
            let bytes: Vec<u8> = text.encode_utf16().flat_map(to_bytes).collect();
            let mut file = fs::File::options()
                .append(true)
                .create(true)
                .open(&path)
                .unwrap();
            file.write_all(&bytes).unwrap();
        };
        append("\u{feff}");
        append(text);
        let now = world.now;
        assert!(matches!(
            world.tail.as_mut().unwrap().step(now, 1, None),
            Ok(Step::Idle)
        ));
        append(" yet\r\n");
        let begin = if text.ends_with('\n') { "" } else { "no end" };
        assert_eq!(world.lines(), [format!("{begin} yet")]);
    }
}

#[test]
fn what_was_rotated_while_nobody_looked_is_found() {
    let check = |name: &str, meanwhile: fn(&World), expected: &[&str]| {
        let mut world = World::with("1\n2\n");
        assert_eq!(world.lines(), ["1", "2"]);
        world.restart(meanwhile);
        assert_eq!(world.lines(), expected, "{name}");
        world.append("app.log", "last\n");
        assert_eq!(world.lines(), ["last"], "{name}");
    };
    check("nothing happened", |_| {}, &[]);
    check("grown", |world| world.append("app.log", "3\n"), &["3"]);
    check(
        "renamed",
        |world| {
            world.append("app.log", "3\n");
            world.rename("app.log", "app.log.1");
            world.append("app.log", "4\n");
        },
        &["3", "4"],
    );
    check(
        "renamed three times, the newest by date",
        |world| {
            world.append("app.log", "3\n");
            world.rename("app.log", "app.log-20260101");
            world.append("app.log-20260102", "4\n");
            world.append("app.log-20260103", "5\n");
            world.append("app.log-20251231", "older\n");
            world.append("app.log", "6\n");
        },
        &["3", "4", "5", "6"],
    );
    check(
        "renamed three times, with numbers that go up",
        |world| {
            world.append("app.log", "3\n");
            world.rename("app.log", "app.log.8");
            for (name, line, ago_s) in [("7", "older", 90), ("9", "4", 60), ("10", "5", 50)] {
                world.append(&format!("app.log.{name}"), &format!("{line}\n"));
                world.date(&format!("app.log.{name}"), ago_s);
            }
            world.date("app.log.8", 70);
            world.compress("app.log.8", "app.log.8.gz");
            world.append("app.log", "6\n");
        },
        &["3", "4", "5", "6"],
    );
    check(
        "copied and truncated",
        |world| {
            world.append("app.log", "3\n");
            fs::copy(world.path("app.log"), world.path("app.log.1")).unwrap();
            fs::write(world.path("app.log"), "4\n").unwrap();
        },
        &["3", "4"],
    );
    check(
        "renamed and compressed",
        |world| {
            world.append("app.log", "3\n");
            world.compress("app.log", "app.log.1.gz");
            world.append("app.log", "4\n");
        },
        &["3", "4"],
    );
    check(
        "several times, and compressed in different ways",
        |world| {
            world.append("app.log", "3\n");
            world.compress("app.log", "app.log.3.zst");
            world.append("4", "4\n");
            world.compress("4", "app.log.2.bz2");
            world.append("older", "older\n");
            world.compress("older", "app.log.4.gz");
            world.append("app.log.1", "5\n");
            world.append("app.log", "6\n");
        },
        &["3", "4", "5", "6"],
    );
    check(
        "renamed to what is no compressed file",
        |world| {
            world.rename("app.log", "app.log.1.gz");
            world.append("app.log", "4\n");
        },
        &["4"],
    );
    check(
        "rewritten",
        |world| fs::write(world.path("app.log"), "other\nlines\n").unwrap(),
        &["other", "lines"],
    );
}

#[test]
fn a_batch_that_was_under_way_is_repeated_exactly_by_the_next() {
    let mut world = World::with("1\n2\n");
    let now = world.now;
    let Ok(Step::Batch(first)) = world.tail().step(now, 1_000, None) else {
        panic!("two lines")
    };
    world.restart(|world| world.append("app.log", "3\n"));
    let Ok(Step::Batch(second)) = world.tail().step(now, 9_000, None) else {
        panic!("two lines")
    };
    assert_eq!(first, second);
    world.tail().handle_accepted(&second);
    let Ok(Step::Batch(third)) = world.tail().step(now, 9_000, None) else {
        panic!("one line")
    };
    assert_eq!((third.lines.len(), third.base_ns), (1, 9_000));
}

#[test]
fn the_lines_before_the_first_batch_can_be_looked_at() {
    let mut world = World::with("a\r\nb\n");
    assert_eq!(world.lines(), ["a", "b"]);
    world.restart(|world| world.append("app.log", "c\n"));
    let now = world.now;
    let step = world.tail().step(now, 9, None).unwrap();
    assert!(matches!(step, Step::Batch(chunk) if chunk.lines == ["c"]));
    let earlier = world.tail().read_earlier().unwrap().unwrap();
    assert_eq!((earlier.from, earlier.to), (0, 5));
    assert_eq!(earlier.lines, ["a", "b"]);
}

#[test]
fn quiet_files_are_closed_and_found_again() {
    let mut world = World::with("1\n");
    assert_eq!(world.lines(), ["1"]);
    world.now += CLOSE_AFTER;
    let now = world.now;
    world.tail().close_if_quiet(now, CLOSE_AFTER);
    assert!(world.tail().state.is_closed());
    let seen = disk::look(&world.path("app.log")).unwrap();
    assert!(
        world.tail().is_caught_up(&seen),
        "an idle closed file costs no more than a look"
    );
    world.append("app.log", "2\n");
    world.rename("app.log", "app.log.1");
    world.append("app.log", "3\n");
    assert_eq!(world.lines(), ["2", "3"]);
}

#[test]
fn timestamps_grow_by_line_over_rotations_and_restarts() {
    let mut world = World::with("1\n2\n");
    assert_eq!(world.lines(), ["1", "2"]);
    assert_eq!(world.tail().position().unwrap().last_ns, 1_001);
    world.restart(|world| {
        world.rename("app.log", "app.log.1");
        world.append("app.log", "3\n");
    });
    assert_eq!(world.lines(), ["3"]);
    assert_eq!(world.tail().position().unwrap().last_ns, 1_002);
}

#[test]
fn a_rotated_file_that_is_a_target_too_is_not_read_again() {
    let mut world = World::with("1\n");
    assert_eq!(world.lines(), ["1"]);
    world.append("app.log", "2\n");
    world.rename("app.log", "app.log.1");
    // The glob finds the file under its new name while it is still being read under the old one.
    let mut first = world.tail.take().unwrap();
    world.tail = Some(world.another("app.log.1", Begin::Beginning));
    assert_eq!(world.lines(), [""; 0]);
    // The first tail reads the rest and continues with its next file. Only then the second tail
    // gets this file.
    world.append("app.log", "3\n");
    std::mem::swap(world.tail(), &mut first);
    assert_eq!(world.lines(), ["2", "3"]);
    std::mem::swap(world.tail(), &mut first);
    world.append("app.log.1", "late\n");
    assert_eq!(world.lines(), ["late"]);
}

/// The glob finds the file under its new name before the tail of the old name has looked.
#[test]
fn a_rotated_file_is_left_to_the_tail_of_its_new_name() {
    let mut world = World::with("1\n");
    assert_eq!(world.lines(), ["1"]);
    world.rename("app.log", "app.log.2");
    world.append("app.log.1", "2\n");
    world.append("app.log", "3\n");
    let mut first = world.tail.take().unwrap();
    world.tail = Some(world.another("app.log.1", Begin::Beginning));
    assert_eq!(world.lines(), ["2"]);
    std::mem::swap(world.tail(), &mut first);
    assert_eq!(world.lines(), ["3"]);
}

#[test]
fn a_file_with_two_names_is_read_under_both() {
    let mut world = World::with("1\n");
    assert_eq!(world.lines(), ["1"]);
    fs::hard_link(world.path("app.log"), world.path("link.log")).unwrap();
    let first = world.tail.take();
    world.tail = Some(world.another("link.log", Begin::Beginning));
    assert_eq!(world.lines(), ["1"]);
    drop(first);
}

/// Returns the lines at the end of the chunk that continue in the next line: those that end with
/// `+`.
fn goes_on(chunk: &Chunk) -> Option<Unfinished> {
    let open = chunk
        .lines
        .iter()
        .rev()
        .take_while(|line| line.ends_with(b"+"))
        .count();
    let from = match Question::current() {
        Question::LastLine => chunk.lines.len() - 1,
        _ => chunk.lines.len() - open,
    };
    (open > 0).then_some(Unfinished {
        from,
        wait: Duration::from_secs(3),
    })
}

impl World {
    /// Runs one step with a receiver that joins lines. The result is empty if there are no lines to
    /// accept.
    fn joined(&mut self) -> Vec<String> {
        let now = self.now;
        match self.tail().step(now, 1_000, Some(&goes_on)).unwrap() {
            Step::Idle => Vec::new(),
            Step::Batch(chunk) => {
                self.tail().handle_accepted(&chunk);
                chunk
                    .lines
                    .iter()
                    .map(|line| String::from_utf8(line.to_vec()).unwrap())
                    .collect()
            }
        }
    }
}

/// Lines that are left for later are neither accepted nor before the position. After a crash, the
/// next process reads them again.
#[test]
fn unfinished_lines_stay_in_the_file_until_they_go_on() {
    let mut world = World::with("1\n2+\n");
    assert_eq!(world.joined(), ["1"]);
    assert_eq!(world.tail().position().unwrap().offset, 2);
    assert!(world.joined().is_empty());
    world.restart(|_| ());
    assert!(world.joined().is_empty());
    world.append("app.log", "3\n4+\n");
    assert_eq!(world.joined(), ["2+", "3"]);
    assert!(world.joined().is_empty());
}

#[test]
fn unfinished_lines_are_taken_as_they_are_when_nothing_follows() {
    let mut world = World::with("1+\n");
    assert!(world.joined().is_empty());
    world.now += Duration::from_millis(2999);
    assert!(world.joined().is_empty());
    world.now += Duration::from_millis(1);
    assert_eq!(world.joined(), ["1+"]);
    world.append("app.log", "2+\n");
    assert!(world.joined().is_empty(), "the next has a wait of its own");
    // There is no waiting when the file is no longer a target.
    assert_eq!(world.lines_now(), ["2+"]);
}

#[test]
fn unfinished_lines_at_the_end_of_a_full_block_begin_the_next_one() {
    let mut world = World::with(&("1234567\n".repeat(7) + "123456+\nend\n"));
    assert_eq!(world.joined().len(), 7);
    assert_eq!(world.joined(), ["123456+", "end"]);
}

#[test]
fn the_wait_counts_from_the_last_line_that_continues_the_others() {
    let mut world = World::with("");
    for _ in 0..5 {
        world.append("app.log", "1+\n");
        assert!(world.joined().is_empty());
        world.now += Duration::from_secs(2);
        assert!(world.joined().is_empty());
    }
    world.now += Duration::from_secs(1);
    assert_eq!(world.joined(), ["1+"; 5]);
}

#[test]
fn a_block_grows_for_a_long_line_and_for_many_unfinished_ones() {
    let long = "x".repeat(1000);
    let mut world = World::with(&format!("{long}\n{}end\n", "1+\n".repeat(300)));
    world.limits = Limits::new(64, 64).with_long_lines(1000);
    world.follow(Begin::Beginning);
    assert_eq!(world.joined(), [long.as_str()]);
    assert_eq!(world.joined().len(), 301);
    world.append("app.log", &"1234567\n".repeat(9));
    assert_eq!(world.joined().len(), 8, "the block is small again");
    world.append("app.log", &format!("{long}y\n"));
    assert_eq!(world.lines(), ["1234567", long.as_str(), "y"]);
}

#[test]
fn a_last_line_without_its_end_can_have_a_limited_wait() {
    let mut world = World::with("1\n2");
    let limits = Limits::new(64, 64).with_line_end_wait(Duration::from_secs(2));
    world.tail().reading = Arc::new(Reading {
        limits,
        ..Reading::default()
    });
    assert_eq!([world.joined(), world.joined()].concat(), ["1"]);
    world.now += Duration::from_secs(2);
    world.append("app.log", "3");
    assert!(world.joined().is_empty(), "the line has grown");
    world.now += Duration::from_secs(2);
    assert_eq!([world.joined(), world.joined()].concat(), ["23"]);
    assert!(!world.tail().is_waiting());
}

#[test]
fn a_block_that_has_no_room_for_more_is_taken_as_it_is_and_a_rotated_file_goes_on() {
    let mut world = World::with(&"123456+\n".repeat(9));
    assert_eq!(world.joined().len(), 8, "64 bytes are read at once");
    assert!(world.joined().is_empty());
    world.rename("app.log", "app.log.1");
    world.append("app.log", "new\n");
    world.now += ROTATION_GRACE;
    assert_eq!(world.joined(), ["123456+", "new"]);
}

#[test]
fn a_batch_that_was_under_way_is_repeated_with_its_unfinished_lines() {
    let mut world = World::with("1+\n");
    assert!(world.joined().is_empty());
    world.now += Duration::from_secs(3);
    let now = world.now;
    let Ok(Step::Batch(first)) = world.tail().step(now, 1_000, Some(&goes_on)) else {
        panic!("one line")
    };
    world.restart(|world| world.append("app.log", "2\n"));
    let Ok(Step::Batch(second)) = world.tail().step(now, 9_000, Some(&goes_on)) else {
        panic!("one line")
    };
    assert_eq!(first, second);
}
