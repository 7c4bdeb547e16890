//! Tests of files that are read through links, and of files that only look like the one that was
//! read.

use std::os::unix::fs::symlink;

use super::*;

/// Creates `app.log` as a link to a link to `pods/0.log`, like the kubelet and Docker.
fn linked(text: &str) -> World {
    let world = World::new(Begin::Beginning);
    fs::create_dir(world.path("pods")).unwrap();
    fs::create_dir(world.path("containers")).unwrap();
    world.append("pods/0.log", text);
    symlink("../pods/0.log", world.path("containers/link")).unwrap();
    symlink(world.path("containers/link"), world.path("app.log")).unwrap();
    world
}

fn close(world: &mut World) {
    let now = world.now;
    world.tail().close_if_quiet(now, Duration::ZERO);
    assert!(world.tail().state.is_closed());
}

#[test]
fn a_file_that_is_read_through_links_is_found_when_it_is_rotated() {
    for restarts in [false, true] {
        let mut world = linked("1\n");
        assert_eq!(world.lines(), ["1"]);
        close(&mut world);
        let rotate = |world: &World| {
            world.append("pods/0.log", "2\n");
            world.compress("pods/0.log", "pods/0.log.20260101-101010.gz");
            world.append("pods/0.log.20260101-101020", "3\n");
            world.append("pods/0.log", "4\n");
        };
        if restarts {
            world.restart(rotate);
        } else {
            rotate(&world);
        }
        assert_eq!(world.lines(), ["2", "3", "4"], "restarts: {restarts}");
    }
}

#[test]
fn a_link_that_leads_elsewhere_does_not_cost_the_rest_of_the_old_file() {
    for (restarts, new) in [
        (false, "pods/1.log"),
        (true, "pods/1.log"),
        (false, "other/1.log"),
    ] {
        let mut world = linked("1\n");
        assert_eq!(world.lines(), ["1"]);
        close(&mut world);
        let point = |world: &World| {
            world.append("pods/0.log", "2\n");
            fs::create_dir_all(world.path(new).parent().unwrap()).unwrap();
            world.append(new, "3\n");
            fs::remove_file(world.path("containers/link")).unwrap();
            symlink(world.path(new), world.path("containers/link")).unwrap();
        };
        if restarts {
            world.restart(point);
        } else {
            point(&world);
        }
        assert_eq!(world.lines(), ["2", "3"], "{new}, restarts: {restarts}");
        close(&mut world);
        world.append(new, "4\n");
        fs::remove_file(world.path("app.log")).unwrap();
        assert_eq!(
            world.lines(),
            ["4"],
            "the link is gone, what it led to is not"
        );
    }
}

/// Returns rows after a line of column names that is longer than a fingerprint covers.
fn table(rows: std::ops::Range<u32>) -> String {
    let columns = "\"(PDH-CSV 4.0)\",".repeat(100);
    rows.fold(columns + "\n", |text, row| {
        text + &format!("{row},{}\n", "0.5,".repeat(10))
    })
}

fn numbers(lines: &[String]) -> Vec<&str> {
    lines
        .iter()
        .filter_map(|line| line.split_once(",0.5"))
        .map(|(number, _)| number)
        .collect()
}

#[test]
fn a_new_file_with_the_same_long_first_line_is_read_from_its_beginning() {
    type Change = fn(&World);
    let moved: Change = |world| {
        fs::create_dir(world.path("archive")).unwrap();
        world.rename("app.log", "archive/old");
        world.append("app.log", &table(20..60));
    };
    let removed: Change = |world| {
        fs::remove_file(world.path("app.log")).unwrap();
        world.append("other", &table(20..60));
        world.rename("other", "app.log");
    };
    let truncated: Change = |world| fs::write(world.path("app.log"), table(20..60)).unwrap();
    let copied: Change = |world| {
        fs::copy(world.path("app.log"), world.path("app.log.1")).unwrap();
        fs::write(world.path("app.log"), table(20..60)).unwrap();
    };
    for (name, change) in [
        ("moved", moved),
        ("removed", removed),
        ("truncated", truncated),
        ("copied", copied),
    ] {
        for restarts in [false, true] {
            let mut world = World::with(&table(0..20));
            let reading = Reading {
                limits: Limits::default(),
                ..*world.tail().reading
            };
            world.tail().reading = reading.into();
            assert_eq!(numbers(&world.lines()).len(), 20);
            if restarts {
                world.restart(change);
                world.tail().reading = reading.into();
            } else {
                change(&world);
            }
            let lines = world.lines();
            let expected: Vec<String> = (20..60).map(|row| row.to_string()).collect();
            assert_eq!(numbers(&lines), expected, "{name}, restarts: {restarts}");
        }
    }
}

#[test]
fn a_new_file_is_another_one_although_only_the_same_first_line_was_read() {
    let mut world = World::with(&table(0..0));
    let reading = Reading {
        limits: Limits::default(),
        ..*world.tail().reading
    };
    world.tail().reading = reading.into();
    assert_eq!(world.lines().len(), 1);
    fs::create_dir(world.path("archive")).unwrap();
    world.rename("app.log", "archive/old");
    world.append("app.log", &table(0..1));
    assert_eq!(world.lines().len(), 2);
}

#[test]
fn positions_of_agents_that_know_no_preceding_bytes_go_on() {
    let mut world = World::with(&table(0..20));
    let reading = Reading {
        limits: Limits::default(),
        ..*world.tail().reading
    };
    world.tail().reading = reading.into();
    assert_eq!(world.lines().len(), 21);
    let position = world.tail().position().unwrap();
    assert!(position.preceding.is_some());
    world.append("app.log", "20,0.5,\n");
    world.follow(Begin::At(Position {
        preceding: None,
        ..position
    }));
    world.tail().reading = reading.into();
    assert_eq!(numbers(&world.lines()), ["20"]);
    assert!(world.tail().position().unwrap().preceding.is_some());
}

#[test]
fn what_was_rotated_after_the_file_of_the_position_is_read_although_that_one_is_gone() {
    let mut world = World::with("1\n");
    assert_eq!(world.lines(), ["1"]);
    world.restart(|world| {
        fs::remove_file(world.path("app.log")).unwrap();
        world.append("app.log.2", "2\n");
        world.append("app.log.1", "3\n");
        world.append("app-8080.log", "another program's\n");
        world.append("app.log", "4\n");
    });
    assert_eq!(world.lines(), ["2", "3", "4"]);
}

#[test]
fn files_that_were_rotated_to_a_folder_below_are_found() {
    for suffix in ["", ".gz"] {
        let mut world = World::with(&"1\n".repeat(200));
        assert_eq!(world.lines().len(), 200);
        world.restart(|world| {
            fs::create_dir(world.path("old")).unwrap();
            fs::create_dir(world.path("other")).unwrap();
            world.append("other/app.log.1", "another program's\n");
            for (line, day) in [("2\n", "20260101"), ("3\n", "20260102")] {
                world.append("app.log", line);
                world.rename("app.log", &format!("old/app.log-{day}"));
                if suffix == ".gz" {
                    world.compress(
                        &format!("old/app.log-{day}"),
                        &format!("old/app.log-{day}.gz"),
                    );
                }
            }
            world.append("app.log", "4\n");
        });
        assert_eq!(world.lines(), ["2", "3", "4"], "{suffix:?}");
    }
}

#[test]
fn a_long_file_that_was_edited_is_not_read_again() {
    let mut world = World::with(&table(0..400));
    let reading = Reading {
        limits: Limits::default(),
        ..*world.tail().reading
    };
    world.tail().reading = reading.into();
    assert_eq!(world.lines().len(), 401);
    // These steps are the same as those of `sed -i.bak`.
    fs::copy(world.path("app.log"), world.path("new")).unwrap();
    world.rename("app.log", "app.log.bak");
    world.rename("new", "app.log");
    world.append("app.log", "400,0.5,\n");
    assert_eq!(numbers(&world.lines()), ["400"]);
}
