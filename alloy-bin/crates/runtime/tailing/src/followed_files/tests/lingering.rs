//! Tests of programs that go on writing to a rotated file.

use proptest::prelude::*;

use super::*;
use crate::given_up::LATE_LINES;

impl World {
    /// Reads `1` from a file that is then rotated, and `2` from the new one.
    async fn rotated(files: &[&str]) -> (World, Running) {
        let world = World::new(files);
        world.append("app.log", "1\n");
        let running = world.run();
        world.receiver.wait_for(1).await;
        world.rename("app.log", "app.log.1");
        world.append("app.log", "2\n");
        world.receiver.wait_for(2).await;
        (world, running)
    }

    /// Writes the line with that number, and waits until it is the last one that has arrived.
    async fn arrives(&self, name: &str, number: usize) {
        let began = Instant::now();
        self.append(name, &format!("{number}\n"));
        self.receiver.wait_for(number).await;
        assert!(began.elapsed() < Duration::from_secs(6), "line {number}");
    }

    /// Creates an empty file that is too old to be a copy in progress.
    fn create_old(&self, name: &str) {
        let file = fs::File::create(self.folder.path().join(name)).unwrap();
        file.set_modified(SystemTime::now() - Duration::from_secs(10))
            .unwrap();
    }

    /// Reads `1` from a file of a glob that is then renamed, and waits until the glob has lost the path.
    async fn rotated_without_new_file(glob: &str) -> (World, Running) {
        let world = World::with_glob(glob);
        let running = world.run();
        world.arrives("app.log", 1).await;
        world.rename("app.log", "app.log.1");
        pass(10).await;
        (world, running)
    }

    /// Returns the text of the warnings about lines that were given up, after the next check.
    async fn warnings(&self) -> String {
        pass(10).await;
        let problems = self.account.problems().into_iter();
        let texts = problems.map(|problem| format!("{problem:?}"));
        texts
            .filter(|text| text.contains(LATE_LINES.message))
            .collect()
    }

    fn files_active(&self) -> u64 {
        self.base.metrics.files_active.load(Relaxed)
    }

    async fn assert_no_more_than(&self, running: Running, last: usize) {
        tokio::time::sleep(Duration::from_secs(10)).await;
        running.stop().await;
        let expected: Vec<_> = (1..=last).map(|number| number.to_string()).collect();
        assert_eq!(self.receiver.lines(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rotated_file_is_read_until_it_is_quiet_for_five_minutes() {
    let (world, running) = World::rotated(&["app.log"]).await;
    for number in [3, 5] {
        tokio::time::sleep(Duration::from_secs(280)).await;
        world.arrives("app.log.1", number).await;
        world.arrives("app.log", number + 1).await;
    }
    tokio::time::sleep(Duration::from_secs(310)).await;
    assert_eq!(world.warnings().await, "");
    world.append("app.log.1", "too late\n");
    // The older file was written last, but it is not read again.
    world.rename("app.log.1", "app.log.2");
    world.rename("app.log", "app.log.1");
    world.arrives("app.log", 7).await;
    assert!(world.warnings().await.contains("app.log.2: 9 bytes"));
    world.assert_no_more_than(running, 7).await;
    let saved = Bookmarks::load(&world.base.storage).unwrap();
    assert_eq!(saved.iter().count(), 2, "only the last file lingers");
}

#[tokio::test(start_paused = true)]
async fn a_busy_rotated_file_and_the_new_one_both_arrive_once_through_a_crash() {
    let world = World::new(&["app.log"]);
    let mut running = world.run();
    world.arrives("app.log", 1).await;
    world.rename("app.log", "app.log.1");
    for number in (2..=120).step_by(2) {
        world.append("app.log.1", &format!("{number}\n"));
        world.append("app.log", &format!("{}\n", number + 1));
        tokio::time::sleep(Duration::from_millis(400)).await;
        if number == 80 {
            assert!(world.receiver.lines().contains(&"71".to_owned()));
            running.kill().await;
            running = world.run();
        }
    }
    pass(10).await;
    running.stop().await;
    let lines = world.receiver.lines().into_iter();
    let mut numbers = Vec::from_iter(lines.map(|line| line.parse::<usize>().unwrap()));
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter(1..=121));
}

#[tokio::test(start_paused = true)]
async fn a_rotated_file_that_becomes_a_target_is_read_once() {
    let (world, running) = World::rotated(&["app.log"]).await;
    world.arrives("app.log.1", 3).await;
    world.change(|arguments| {
        arguments
            .targets
            .push(target(&world.folder, "app.log.1").into())
    });
    tokio::time::sleep(Duration::from_secs(5)).await;
    world.arrives("app.log.1", 4).await;
    running.kill().await;
    let running = world.run();
    world.arrives("app.log.1", 5).await;
    world.assert_no_more_than(running, 5).await;
}

#[tokio::test(start_paused = true)]
async fn a_target_that_gets_a_rotated_file_after_a_restart_does_not_read_it_again() {
    let world = World::new(&["app.log", "other.log"]);
    world.append("app.log", "");
    world.append("other.log", "1\n");
    let running = world.run();
    world.receiver.wait_for(1).await;
    world.arrives("app.log", 2).await;
    world.rename("app.log", "app.log.1");
    world.arrives("app.log", 3).await;
    running.stop().await;
    world.rename("app.log.1", "other.log");
    let running = world.run();
    world.arrives("other.log", 4).await;
    world.assert_no_more_than(running, 4).await;
}

#[tokio::test(start_paused = true)]
async fn a_rotated_file_goes_on_under_new_labels() {
    let (world, running) = World::rotated(&["app.log"]).await;
    let relabel = |job: &str| {
        let mut target = target(&world.folder, "app.log");
        target.0.insert("job".to_owned(), job.to_owned());
        world.change(|arguments| arguments.targets = vec![target.into()]);
    };
    relabel("other");
    tokio::time::sleep(Duration::from_secs(5)).await;
    world.arrives("app.log.1", 3).await;
    running.stop().await;
    relabel("test");
    let running = world.run();
    world.arrives("app.log.1", 4).await;
    world.assert_no_more_than(running, 4).await;
}

#[tokio::test(start_paused = true)]
async fn lines_of_a_file_that_was_rotated_empty_arrive_at_once() {
    for has_new_line in [false, true] {
        let world = World::new(&["app.log"]);
        let running = world.run();
        world.arrives("app.log", 1).await;
        world.rename("app.log", "app.log-20260101");
        world.create_old("app.log-20260102");
        world.append("app.log", "");
        tokio::time::sleep(Duration::from_secs(5)).await;
        let name = if has_new_line {
            "app.log"
        } else {
            "app.log-20260102"
        };
        world.arrives(name, 2).await;
        world.arrives("app.log-20260102", 3).await;
        world.arrives("app.log", 4).await;
        world.assert_no_more_than(running, 4).await;
    }
}

#[tokio::test(start_paused = true)]
async fn late_lines_are_found_in_a_file_that_was_compressed_while_the_agent_was_down() {
    let (world, running) = World::rotated(&["app.log"]).await;
    running.stop().await;
    crate::packed::pack(&world.folder.path().join("app.log.1.gz"), b"1\n3\n");
    fs::remove_file(world.folder.path().join("app.log.1")).unwrap();
    let running = world.run();
    world.receiver.wait_for(3).await;
    world.assert_no_more_than(running, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_rotated_file_is_read_while_its_path_is_empty() {
    for glob in ["*.log", "*.log*"] {
        let (world, running) = World::rotated_without_new_file(glob).await;
        for number in 2..=4 {
            world.arrives("app.log.1", number).await;
            pass(200).await;
        }
        assert_eq!(world.files_active(), 1, "{glob}");
        world.arrives("app.log", 5).await;
        world.arrives("app.log.1", 6).await;
        assert_eq!(world.warnings().await, "");
        world.assert_no_more_than(running, 6).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_rotated_file_is_read_while_its_path_is_empty_although_it_is_compressed() {
    let world = World::with_glob("*.log");
    let running = world.run();
    world.arrives("app.log", 1).await;
    let mut writer = fs::File::options()
        .append(true)
        .open(world.path("app.log"))
        .unwrap();
    crate::packed::pack(&world.path("app.log.1.gz"), b"1\n");
    fs::remove_file(world.path("app.log")).unwrap();
    pass(10).await;
    writer.write_all(b"2\n").unwrap();
    world.assert_no_more_than(running, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_rotated_file_with_an_empty_path_is_closed_when_it_is_quiet_or_removed() {
    let (world, running) = World::rotated_without_new_file("*.log").await;
    pass(300).await;
    assert_eq!(
        (world.files_active(), world.warnings().await),
        (0, String::new())
    );
    world.append("app.log.1", "late\n");
    assert!(world.warnings().await.contains("app.log.1: 5 bytes"));
    running.stop().await;

    let (world, running) = World::rotated_without_new_file("*.log").await;
    world.append("app.log.1", "2");
    fs::remove_file(world.path("app.log.1")).unwrap();
    assert_eq!(
        (world.warnings().await, world.files_active()),
        (String::new(), 0)
    );
    world.assert_no_more_than(running, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_file_is_not_read_on_when_its_link_or_its_target_is_removed() {
    for is_link_removed in [false, true] {
        let world = World::with_glob("*.log");
        std::os::unix::fs::symlink(world.path("real"), world.path("app.log")).unwrap();
        let running = world.run();
        world.arrives("real", 1).await;
        if is_link_removed {
            fs::remove_file(world.path("app.log")).unwrap();
        } else {
            world.change(|arguments| arguments.targets.clear());
        }
        pass(5).await;
        world.append("real", "unwanted\n");
        assert_eq!(world.warnings().await, "");
        world.assert_no_more_than(running, 1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn lines_in_a_file_that_was_rotated_five_times_get_a_warning() {
    let (world, running) = World::rotated(&["app.log"]).await;
    for number in 2..=5 {
        for old in (1..number).rev() {
            world.rename(&format!("app.log.{old}"), &format!("app.log.{}", old + 1));
        }
        world.rename("app.log", "app.log.1");
        world.arrives("app.log", number + 1).await;
    }
    world.arrives("app.log.4", 7).await;
    assert_eq!(world.warnings().await, "");
    world.append("app.log.5", "late\n");
    assert!(world.warnings().await.contains("app.log.5: 5 bytes"));
    world.assert_no_more_than(running, 7).await;
}

/// Writes to the old or the new file in each round, and ends the agent in the way of that round.
async fn check_ends(rounds: &[(bool, u8)]) {
    let (world, mut running) = World::rotated(&["app.log"]).await;
    for (number, (is_late, end)) in (3..).zip(rounds) {
        let death = [Death::BeforeTaken, Death::AfterTaken]
            .get(usize::from(*end))
            .copied();
        *world.receiver.dies.lock().unwrap() = death.map(|death| (0, death));
        world.append(
            if *is_late { "app.log.1" } else { "app.log" },
            &format!("{number}\n"),
        );
        if death.is_some() {
            world
                .receiver
                .wait(|receiver| receiver.is_dead.load(Relaxed))
                .await;
            world.receiver.is_dead.store(false, Relaxed);
            running.kill().await;
        } else {
            running.stop().await;
        }
        running = world.run();
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    running.stop().await;
    // Loki keeps a line once that is repeated with its time.
    let mut taken = world.receiver.taken.lock().unwrap().clone();
    taken.dedup();
    let lines: Vec<_> = taken.into_iter().map(|(_, _, line)| line).collect();
    let expected: Vec<_> = (1..rounds.len() + 3)
        .map(|number| number.to_string())
        .collect();
    assert_eq!(lines, expected);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(12))]

    #[test]
    fn late_lines_arrive_once_through_kills_and_restarts(rounds in prop::collection::vec((any::<bool>(), 0u8..3), 1..6)) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_all().start_paused(true).build().unwrap().block_on(check_ends(&rounds));
    }
}
