//! Tests of copies that a glob finds, and of different files that only look like copies.

use super::*;

/// Returns the lines with these numbers. 200 of them are longer than a fingerprint.
fn text(numbers: std::ops::Range<u32>) -> String {
    numbers.map(|number| format!("line {number}\n")).collect()
}

impl World {
    /// Follows a glob, and reads this text from `logs/app.log`.
    async fn with_original(text: &str) -> (World, Running) {
        let world = World::with_glob("logs/**/*.log*");
        fs::create_dir_all(world.path("logs/archive")).unwrap();
        world.append("logs/app.log", text);
        let running = world.run();
        world.receiver.wait_for(text.lines().count()).await;
        (world, running)
    }

    fn copy(&self, name: &str) {
        fs::copy(self.path("logs/app.log"), self.path(name)).unwrap();
    }

    fn truncate(&self) {
        fs::write(self.path("logs/app.log"), "").unwrap();
    }

    fn remove(&self, name: &str) {
        fs::remove_file(self.path(name)).unwrap();
    }

    /// Waits until all waits are over, and compares the lines in any order.
    async fn assert_all(&self, running: Running, expected: &str) {
        pass(70).await;
        running.stop().await;
        let (mut lines, mut expected) = (self.receiver.lines(), Vec::from_iter(expected.lines()));
        lines.sort();
        expected.sort_unstable();
        assert_eq!(lines.len(), expected.len());
        assert_eq!(lines, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn copytruncate_within_a_glob_doubles_nothing() {
    for (lines, copy_s) in [(3, 3), (200, 0), (200, 10)] {
        for is_busy in [false, true] {
            let (world, running) = World::with_original(&text(0..lines)).await;
            let mut written = lines;
            let mut write = |count| {
                world.append("logs/app.log", &text(written..written + count));
                written += count;
            };
            for round in 0..3 {
                if round > 0 {
                    world.rename("logs/app.log.1", &format!("logs/app.log.{}", 4 - round));
                }
                write(1);
                world.copy("logs/app.log.1");
                if copy_s > 0 {
                    pass(copy_s).await;
                    write(u32::from(is_busy));
                    pass(2).await;
                }
                world.truncate();
                write(lines);
                pass(5).await;
            }
            world.assert_all(running, &text(0..written)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_log_that_repeats_its_text_loses_and_doubles_nothing() {
    // The rounds are equal, or only their banners are.
    for (lines, own) in [(3, 0), (200, 0), (1200, 0), (200, 10)] {
        // A file is closed after 300 s.
        for (copy_s, empty_s) in [(0, 5), (3, if (lines, own) == (200, 0) { 310 } else { 5 })] {
            let round = |at: u32| text(0..lines) + &text(10_000 * at..10_000 * at + own);
            let (world, running) = World::with_original(&round(1)).await;
            for at in 2..5 {
                for number in (1..at - 1).rev() {
                    let name = |number| format!("logs/app.log.{number}");
                    world.rename(&name(number), &name(number + 1));
                }
                next_tick();
                world.copy("logs/app.log.1");
                pass(copy_s).await;
                world.truncate();
                pass(empty_s).await;
                next_tick();
                world.append("logs/app.log", &round(at));
                pass(10).await;
                assert_eq!(
                    world.receiver.lines().len() as u32,
                    at * (lines + own),
                    "{lines} and {own} lines, pauses of {copy_s} and {empty_s} s, round {at}"
                );
            }
            let expected: String = (1..5).map(round).collect();
            world.assert_all(running, &expected).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_is_found_after_its_original_was_read_beyond_it_is_not_read() {
    let (world, running) = World::with_original(&text(0..200)).await;
    world.copy("hidden");
    world.append("logs/app.log", &text(200..210));
    world.receiver.wait_for(210).await;
    world.truncate();
    world.rename("hidden", "logs/app.log.1");
    world.assert_all(running, &text(0..210)).await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_is_found_while_it_is_written_is_not_read() {
    let (world, running) = World::with_original(&text(0..400)).await;
    for part in [0..0, 0..200, 200..300, 300..400] {
        world.append("logs/app.log.1", &text(part));
        pass(40).await;
    }
    world.truncate();
    world.assert_all(running, &text(0..400)).await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_keeps_the_position_through_a_restart() {
    // The order of the two targets depends on the name of the folder, so the second case is repeated.
    for is_truncated_while_down in [false, true, true, true] {
        let (world, running) = World::with_original(&text(0..200)).await;
        world.copy("logs/app.log.1");
        pass(3).await;
        running.kill().await;
        if is_truncated_while_down {
            world.truncate();
        }
        let running = world.run();
        pass(3).await;
        world.truncate();
        pass(3).await;
        running.kill().await;
        world.append("logs/app.log", &text(200..205));
        world.assert_all(world.run(), &text(0..205)).await;
    }
}

/// The copy is younger than the last line that was read.
#[tokio::test(start_paused = true)]
async fn the_copy_of_a_quiet_file_keeps_its_position_when_it_is_rotated_again() {
    let (world, running) = World::with_original(&text(0..200)).await;
    next_tick();
    world.copy("logs/app.log.1");
    pass(3).await;
    world.truncate();
    world.append("logs/app.log", &text(200..205));
    pass(400).await;
    running.stop().await;
    let running = world.run();
    pass(3).await;
    world.rename("logs/app.log.1", "logs/app.log.2");
    world.copy("logs/app.log.1");
    world.truncate();
    world.assert_all(running, &text(0..205)).await;
}

#[tokio::test(start_paused = true)]
async fn a_file_that_resembles_a_removed_one_is_read_whole() {
    for name in ["logs/archive/app.log", "logs/app.log.bak"] {
        let (world, running) = World::with_original(&text(0..200)).await;
        world.copy(name);
        world.remove("logs/app.log");
        world.assert_all(running, &text(0..200).repeat(2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn files_with_one_banner_are_read_whole_and_at_once() {
    for banner in [text(0..1), text(0..200)] {
        for name in ["logs/app.log.1", "logs/archive/app.log", "logs/b.log"] {
            let (first, second) = (banner.clone() + "a\n", banner.clone() + "b\n");
            let (world, running) = World::with_original(&first).await;
            world.append(name, &second);
            pass(3).await;
            assert_eq!(world.receiver.lines().len(), 2 * first.lines().count());
            world.truncate();
            world.assert_all(running, &(first + &second)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_with_the_content_of_one_that_stays_is_read() {
    for (lines, name, within_s) in [
        (1, "logs/archive/app.log", 2),
        (200, "logs/b.log", 2),
        (200, "logs/archive/app.log", 2),
        (1, "logs/app.log.1", 65),
    ] {
        let (world, running) = World::with_original(&text(0..lines)).await;
        world.copy(name);
        pass(within_s).await;
        assert_eq!(world.receiver.lines().len(), 2 * lines as usize, "{name}");
        world.assert_all(running, &text(0..lines).repeat(2)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_that_waits_for_its_original_is_read_although_it_is_removed() {
    let (world, running) = World::with_original(&text(0..200)).await;
    world.copy("logs/app.log.1");
    pass(3).await;
    world.remove("logs/app.log.1");
    world.assert_all(running, &text(0..200).repeat(2)).await;
}

#[tokio::test(start_paused = true)]
async fn equal_output_of_another_run_is_read() {
    // The name is another one, or the content is short.
    for (lines, name) in [(200, "logs/b.log"), (3, "logs/archive/app.log")] {
        let (world, running) = World::with_original(&text(0..lines)).await;
        world.copy(name);
        world.remove("logs/app.log");
        world.assert_all(running, &text(0..lines).repeat(2)).await;
    }
    // The file is created when the first one is gone, and may get its inode.
    for (lines, name) in [(200, "logs/archive/app.log"), (1, "logs/app.log.1")] {
        let (world, running) = World::with_original(&text(0..lines)).await;
        world.remove("logs/app.log");
        pass(5).await;
        next_tick();
        world.append(name, &text(0..lines));
        world.assert_all(running, &text(0..lines).repeat(2)).await;
    }
}

/// The first file is closed by then, so that the file system can use its inode again.
#[tokio::test(start_paused = true)]
async fn a_file_with_the_inode_and_the_content_of_a_removed_one_is_read() {
    let (world, running) = World::with_original("done\n").await;
    pass(400).await;
    next_tick();
    world.remove("logs/app.log");
    world.append("logs/b.log", "done\n");
    world.assert_all(running, "done\ndone\n").await;
}

#[tokio::test(start_paused = true)]
async fn a_banner_is_read_although_a_file_that_had_only_this_banner_is_renamed() {
    let (world, running) = World::with_original(&text(0..200)).await;
    world.append("logs/archive/app.log", &text(0..201));
    world.rename("logs/app.log", "logs/app.old");
    world
        .assert_all(running, &(text(0..200) + &text(0..201)))
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_banner_is_read_although_a_longer_file_with_it_is_removed() {
    let (world, running) = World::with_original(&text(0..300)).await;
    world.append("logs/archive/app.log", &text(0..200));
    pass(3).await;
    world.remove("logs/app.log");
    world
        .assert_all(running, &(text(0..300) + &text(0..200)))
        .await;
}

#[tokio::test(start_paused = true)]
async fn the_shorter_copy_of_content_that_nobody_has_seen_is_read() {
    let (world, running) = World::with_original(&text(0..300)).await;
    running.stop().await;
    next_tick();
    world.copy("logs/app.log.2");
    world.append("logs/app.log.1", &(text(0..200) + "unseen\n"));
    world.truncate();
    let expected = text(0..300) + &text(0..200) + "unseen\n";
    world.assert_all(world.run(), &expected).await;
}

#[tokio::test(start_paused = true)]
async fn empty_files_are_no_copies_of_each_other() {
    let (world, running) = World::with_original("").await;
    world.copy("logs/app.log.1");
    pass(3).await;
    world.append("logs/app.log", "a\n");
    world.append("logs/app.log.1", "b\n");
    pass(3).await;
    assert_eq!(world.receiver.lines().len(), 2);
    world.assert_all(running, "a\nb\n").await;
}

#[tokio::test(start_paused = true)]
async fn a_copy_with_other_labels_is_read() {
    let (world, running) = World::with_original(&text(0..200)).await;
    let mut other = target(&world.folder, "app.log.1");
    other.0.insert("job".to_owned(), "archive".to_owned());
    world.change(|arguments| arguments.targets.push(other.into()));
    world.copy("app.log.1");
    world.truncate();
    world.assert_all(running, &text(0..200).repeat(2)).await;
}

#[tokio::test(start_paused = true)]
async fn renamecopy_within_a_glob_doubles_nothing() {
    for copy_s in [0, 5] {
        let (world, running) = World::with_original(&text(0..200)).await;
        world.rename("logs/app.log", "logs/app.log.tmp");
        world.append("logs/app.log", "");
        pass(copy_s).await;
        world.append("logs/app.log.tmp", &text(200..210));
        next_tick();
        world.append("logs/app.log.1", &text(0..150));
        pass(copy_s).await;
        next_tick();
        world.append("logs/app.log.1", &text(150..210));
        world.remove("logs/app.log.tmp");
        world.append("logs/app.log", &text(210..220));
        world.assert_all(running, &text(0..220)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_that_is_never_copied_does_not_hold_up_the_next_one() {
    let (world, running) = World::with_original(&text(0..200)).await;
    world.rename("logs/app.log", "logs/app.log.tmp");
    world.append("logs/app.log", &text(200..210));
    pass(3).await;
    assert_eq!(world.receiver.lines().len(), 210);
    world.truncate();
    world.assert_all(running, &text(0..210)).await;
}

#[tokio::test(start_paused = true)]
async fn a_file_with_a_rotated_name_is_read_unless_its_long_original_is_deleted() {
    let (world, running) = World::with_original(&text(0..3)).await;
    world.copy("logs/app.log.1");
    world.remove("logs/app.log");
    world.assert_all(running, &text(0..3).repeat(2)).await;

    let (world, running) = World::with_original(&text(0..200)).await;
    world.copy("logs/app.log.1");
    world.rename("logs/app.log", "logs/app.old");
    world.assert_all(running, &text(0..200).repeat(2)).await;

    let (world, running) = World::with_original(&text(0..200)).await;
    world.remove("logs/app.log");
    pass(3).await;
    next_tick();
    world.append("logs/app.log.1", &text(0..200));
    world.assert_all(running, &text(0..200).repeat(2)).await;
}

#[tokio::test(start_paused = true)]
async fn a_number_before_the_extension_marks_only_a_long_and_later_file_as_a_copy() {
    for (lines, name, times) in [
        (200, "logs/app.1.log", 1),
        (3, "logs/app.1.log", 2),
        (200, "logs/app.2.log", 2),
        (200, "logs/app-1.log", 2),
    ] {
        let (world, running) = World::with_original(&text(0..lines)).await;
        world.copy(name);
        // A file that is found before the truncation is no copy.
        pass(3 * (times as u64 - 1)).await;
        world.truncate();
        let expected = text(0..lines).repeat(times);
        world.assert_all(running, &expected).await;
    }

    // Another worker's log has the same lines, and does not wait for a truncation.
    let (world, running) = World::with_original(&text(0..200)).await;
    world.copy("logs/app.1.log");
    pass(3).await;
    assert_eq!(world.receiver.lines().len(), 400);
    world.assert_all(running, &text(0..200).repeat(2)).await;

    // Another worker's log has the same banner, and is older than the lines of `app.log`.
    let world = World::with_glob("logs/*.log");
    fs::create_dir(world.path("logs")).unwrap();
    world.append("logs/app.1.log", "");
    next_tick();
    world.append("logs/app.log", &text(0..200));
    let running = world.run();
    world.receiver.wait_for(200).await;
    world.append("logs/app.1.log", &text(0..200));
    pass(3).await;
    world.truncate();
    world.assert_all(running, &text(0..200).repeat(2)).await;
}
