//! Lines that belong together arrive in one batch, wherever reads end and rotations fall.

use proptest::prelude::*;

use super::*;

#[test]
fn a_character_is_joined_across_a_rotation() {
    let mut world = World::with("");
    fs::write(world.path("app.log"), b"t stdout P \xe2").unwrap();
    world.append("app.log", "\n");
    let parts = |chunk: &Chunk| {
        let wait = Duration::from_secs(3);
        crate::is_cri_part(chunk.lines.last()?).then_some(Unfinished { from: 0, wait })
    };
    let now = world.now;
    assert!(matches!(
        world.tail().step(now, 1, Some(&parts)),
        Ok(Step::Idle)
    ));
    world.rename("app.log", "app.log.1");
    fs::write(world.path("app.log"), b"t stdout F \x82\xac\n").unwrap();
    let step = world.tail().step(now + ROTATION_GRACE, 1, Some(&parts));
    let Ok(Step::Batch(chunk)) = step else {
        panic!("{step:?}")
    };
    assert_eq!(chunk.lines, ["t stdout P €", "t stdout F "]);
}

#[test]
fn the_lines_of_the_old_file_are_repeated_alone_if_the_new_one_is_gone() {
    let mut world = World::with("1+\n");
    assert!(world.joined().is_empty());
    world.rename("app.log", "app.log.1");
    world.append("app.log", "2\n");
    let now = world.now + ROTATION_GRACE;
    let step = world.tail().step(now, 7, Some(&goes_on));
    assert!(matches!(step, Ok(Step::Batch(chunk)) if chunk.lines == ["1+", "2"]));
    world.restart(|world| fs::remove_file(world.path("app.log")).unwrap());
    let step = world.tail().step(now, 9, Some(&goes_on));
    assert!(matches!(step, Ok(Step::Batch(chunk)) if chunk.lines == ["1+"] && chunk.base_ns == 7));
}

#[test]
fn lines_go_on_in_the_copy_of_a_file_that_was_truncated_while_it_waited() {
    let mut world = World::with("1+\n");
    assert!(world.joined().is_empty());
    world.restart(|world| {
        world.rename("app.log", "app.log-20260101");
        world.append("app.log", "2\n");
    });
    assert!(world.joined().is_empty());
    fs::copy(world.path("app.log"), world.path("app.log-20260102")).unwrap();
    fs::write(world.path("app.log"), "3\n").unwrap();
    world.now += ROTATION_GRACE;
    assert_eq!(world.joined(), ["1+", "2"]);
    assert_eq!(world.lines(), ["3"]);
}

#[test]
fn another_member_repeats_the_batches_around_a_rotation_exactly() {
    /// Steps as a reader does. Returns each batch with its position.
    fn batches(world: &mut World, now_ns: i64) -> Vec<(Position, Chunk)> {
        let mut batches = Vec::new();
        for _ in 0..2 {
            world.now += ROTATION_GRACE;
            let (now, tail) = (world.now, world.tail());
            while tail.open(now).is_ok()
                && let Step::Batch(chunk) = tail.step(now, now_ns, Some(&goes_on)).unwrap()
            {
                batches.push((tail.offered().unwrap(), chunk.clone()));
                tail.handle_accepted(&chunk);
            }
        }
        batches
    }
    let mut world = World::with("1\n2+\n");
    let mut sent = batches(&mut world, 1000);
    world.rename("app.log", "app.log.1");
    world.append("app.log", "3\n");
    sent.extend(batches(&mut world, 2000));
    for (line, now_ns) in [("4\n", 3000), ("5\n", 4000)] {
        world.append("app.log", line);
        sent.extend(batches(&mut world, now_ns));
    }
    assert_eq!(sent[1].1.lines, ["2+", "3"]);
    let take_over = |world: &mut World, first: usize| {
        world.follow(Begin::At(sent[first].0));
        world.tail().repeat(
            sent[first + 1..]
                .iter()
                .map(|(position, _)| *position)
                .collect(),
        );
        batches(world, 9000)
    };
    for first in 0..sent.len() {
        assert_eq!(take_over(&mut world, first), sent[first..], "from {first}");
    }
    fs::remove_file(world.path("app.log.1")).unwrap();
    assert_eq!(take_over(&mut world, 0), sent[2..]);
}

/// The event that follows the writing of a line.
#[derive(Debug, Clone, Copy)]
enum Then {
    Nothing,
    Read,
    /// The agent is killed before it knows that its batch was accepted.
    ReadAndKill,
    Rename,
    Compress,
}

/// The batches that a receiver has taken, without those that were repeated exactly.
#[derive(Default)]
struct Taken {
    batches: Vec<Chunk>,
    clock_ns: i64,
}

impl Taken {
    fn step(&mut self, world: &mut World) -> Option<Chunk> {
        self.clock_ns += 1_000_000;
        let now = world.now;
        let step = world.tail().step(now, self.clock_ns, Some(&goes_on));
        let Step::Batch(chunk) = step.unwrap() else {
            return None;
        };
        if self.batches.last() != Some(&chunk) {
            self.batches.push(chunk.clone());
        }
        Some(chunk)
    }

    fn read(&mut self, world: &mut World) {
        while let Some(chunk) = self.step(world) {
            world.tail().handle_accepted(&chunk);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn no_batch_ends_inside_an_entry_whatever_is_read_rotated_or_killed(
        script in prop::collection::vec(
            (any::<bool>(), prop::sample::select(&[
                Then::Nothing, Then::Nothing, Then::Read, Then::ReadAndKill, Then::Rename, Then::Compress,
            ])),
            1..30,
        ),
        block_bytes in 8usize..100,
    ) {
        let mut world = World::with("first\n");
        world.limits = Limits::new(8, block_bytes).with_long_lines(1000);
        world.follow(Begin::Beginning);
        let (mut taken, mut written) = (Taken::default(), vec!["first".to_owned()]);
        taken.read(&mut world);
        // An entry may lie in two files, but not in three.
        let mut may_rotate = true;
        for (number, (continues, then)) in script.into_iter().enumerate() {
            written.push(format!("line {number}{}", if continues { "+" } else { "" }));
            world.append("app.log", &format!("{}\n", written[number + 1]));
            may_rotate |= !continues;
            let rotated = format!("app.log-202601{:02}", number + 1);
            match then {
                Then::Read => taken.read(&mut world),
                Then::ReadAndKill => {
                    taken.step(&mut world);
                    world.now += ROTATION_GRACE;
                    taken.step(&mut world);
                    world.restart(|_| ());
                }
                Then::Rename if may_rotate => world.rename("app.log", &rotated),
                Then::Compress if may_rotate => world.compress("app.log", &format!("{rotated}.zst")),
                _ => {}
            }
            may_rotate &= !continues || world.path("app.log").exists();
        }
        written.push("last".to_owned());
        world.append("app.log", "last\n");
        for _ in 0..5 {
            taken.read(&mut world);
            world.now += ROTATION_GRACE;
        }
        let lines: Vec<_> = taken.batches.iter().flat_map(|batch| batch.lines.clone()).collect();
        prop_assert_eq!(lines, written);
        for batch in &taken.batches {
            prop_assert!(goes_on(batch).is_none(), "{:?}", taken.batches);
        }
    }
}
