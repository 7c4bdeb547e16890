//! Tests of quiet files whose folder, or a link to it, is replaced. The kernel does not report that to a watch on the file.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_folder_or_a_link_that_is_replaced_every_few_seconds_loses_no_line() {
    for is_link in [false, true] {
        // Files in a tmpfs are watched, also in a container.
        let folder = tempfile::tempdir_in("/dev/shm").unwrap();
        let path = |name: &str| folder.path().join(name);
        let world = World::new(&[]);
        let log = target(&folder, "current/app.log");
        world.change(|arguments| arguments.targets.push(log.into()));
        let running = world.run();
        for round in 0..4 {
            let release = path(&format!("release-{round}"));
            fs::create_dir(&release).unwrap();
            fs::write(release.join("app.log"), format!("{round}\n")).unwrap();
            if is_link {
                std::os::unix::fs::symlink(&release, path("next")).unwrap();
                fs::rename(path("next"), path("current")).unwrap();
            } else {
                if round > 0 {
                    fs::rename(path("current"), path(&format!("old-{round}"))).unwrap();
                }
                fs::rename(&release, path("current")).unwrap();
            }
            pass(4).await;
            world.assert_lines(0..=round);
            pass(6).await;
        }
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_that_returns_gives_only_the_lines_that_were_not_sent() {
    // The first target goes on at once, or is written anew, or is unchanged after minutes.
    for (away, text, last) in [(0, "0\n1\n3\n", 3), (0, "3\n4\n5\n", 5), (200, "", 2)] {
        let folder = tempfile::tempdir_in("/dev/shm").unwrap();
        let path = |name: &str| folder.path().join(name);
        let link_to = |release: &str| {
            std::os::unix::fs::symlink(path(release), path("next")).unwrap();
            fs::rename(path("next"), path("current")).unwrap();
        };
        let world = World::new(&[]);
        let log = target(&folder, "current/app.log");
        world.change(|arguments| arguments.targets.push(log.into()));
        let running = world.run();
        for (release, lines) in [("first", "0\n1\n"), ("second", "2\n")] {
            fs::create_dir(path(release)).unwrap();
            fs::write(path(release).join("app.log"), lines).unwrap();
            link_to(release);
            pass(10).await;
        }
        world.assert_lines(0..=2);
        pass(away).await;
        if !text.is_empty() {
            fs::write(path("first/app.log"), text).unwrap();
        }
        link_to("first");
        pass(10).await;
        world.assert_lines(0..=last);
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_that_returns_to_a_rewritten_file_loses_no_line_in_its_middle() {
    // The file gets a further line after the agent has seen it rewritten, or it grows while it is rewritten. The link returns at once or later.
    for (before, with_it, pause, further) in [
        (0, "", 10, "4\n"),
        (0, "", 0, ""),
        (0, "4\n", 10, ""),
        (30, "4\n", 0, ""),
    ] {
        let folder = tempfile::tempdir_in("/dev/shm").unwrap();
        let path = |name: &str| folder.path().join(name);
        let link_to = |name: &str| {
            std::os::unix::fs::symlink(path(name), path("next")).unwrap();
            fs::rename(path("next"), path("app.log")).unwrap();
        };
        let banner = "9\n".repeat(1024);
        fs::write(path("first"), format!("{banner}1\n{banner}")).unwrap();
        fs::write(path("second"), "2\n").unwrap();
        let world = World::new(&[]);
        let log = target(&folder, "app.log");
        world.change(|arguments| arguments.targets.push(log.into()));
        let running = world.run();
        for name in ["first", "second"] {
            link_to(name);
            pass(10).await;
        }
        pass(before).await;
        let mut first = fs::File::options().write(true).open(path("first")).unwrap();
        write!(first, "{banner}3\n{banner}{with_it}").unwrap();
        // The times of files are too coarse for the pauses of this test.
        let later = std::time::SystemTime::now() + Duration::from_secs(1);
        first.set_modified(later).unwrap();
        pass(pause).await;
        first.write_all(further.as_bytes()).unwrap();
        link_to("first");
        pass(10).await;
        let mut lines = world.receiver.lines();
        lines.retain(|line| line != "9");
        // The further line of a file that lingers is read there, too.
        lines.sort();
        lines.dedup();
        let last = format!("{with_it}{further}");
        assert_eq!(lines.concat(), format!("123{}", last.trim()));
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_that_returns_from_an_older_copy_sends_only_the_lines_of_that_again() {
    let folder = tempfile::tempdir_in("/dev/shm").unwrap();
    let path = |name: &str| folder.path().join(name);
    let link_to = |release: &str| {
        std::os::unix::fs::symlink(path(release), path("next")).unwrap();
        fs::rename(path("next"), path("current")).unwrap();
    };
    let world = World::new(&[]);
    let log = target(&folder, "current/app.log");
    world.change(|arguments| arguments.targets.push(log.into()));
    let running = world.run();
    for (release, count) in [("original", 130), ("copy", 50)] {
        fs::create_dir(path(release)).unwrap();
        let lines: Vec<String> = (0..count).map(|number| format!("{number}\n")).collect();
        fs::write(path(release).join("app.log"), lines.concat()).unwrap();
        link_to(release);
        pass(10).await;
    }
    link_to("original");
    fs::remove_dir_all(path("copy")).unwrap();
    pass(10).await;
    let original = fs::File::options()
        .append(true)
        .open(path("original/app.log"));
    original.unwrap().write_all(b"130\n").unwrap();
    pass(10).await;
    world.assert_lines((0..130).chain(0..50).chain([130]));
    running.stop().await;
}
