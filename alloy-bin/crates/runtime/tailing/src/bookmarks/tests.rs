//! Tests of saving, loading and finding bookmarks.

use super::*;

fn bookmark(path: &str, offset: u64, followed_s: u64) -> Bookmark {
    let position = Position {
        identity: Identity {
            device: 1,
            inode: 2,
        },
        offset,
        intent: (offset % 2 == 1).then_some(Intent {
            to: offset + 5,
            base_ns: 9,
        }),
        ..Position::default()
    };
    Bookmark {
        path: path.into(),
        position,
        followed_s,
    }
}

impl Bookmarks {
    /// Returns a whole snapshot, if anything has changed since the last one.
    pub(crate) fn poll_whole(&mut self, now_s: u64) -> Option<Snapshot> {
        if self.is_changed {
            self.base = None;
        }
        self.poll_changes([], now_s)
    }
}

fn saved(folder: &Path) -> Bookmarks {
    let mut bookmarks = Bookmarks::default();
    bookmarks.set(u64::MAX, bookmark("/a", 10, 5));
    bookmarks.set(7, bookmark("/b", 11, 5));
    bookmarks
        .poll_whole(6)
        .expect("changed")
        .save(folder)
        .expect("saves");
    bookmarks
}

#[test]
fn bookmarks_come_back_as_they_were_saved() {
    let folder = tempfile::tempdir().unwrap();
    let nested = folder.path().join("not/there/yet");
    assert_eq!(Bookmarks::load(&nested).unwrap().iter().count(), 0);
    let mut before = saved(&nested);
    let after = Bookmarks::load(&nested).unwrap();
    assert!(before.iter().eq(after.iter()));
    assert!(before.poll_whole(6).is_none(), "nothing has changed since");
}

/// This text was written before positions had a hash of the preceding bytes.
#[test]
fn bookmarks_of_earlier_agents_are_read() {
    let text = r#"{"version": 1, "checksum": "b2aeafc1d1948930", "files": [{"key": "e96dd40fe00d87a6",
        "path": "/tmp/logs-7y1pvi92/logs/app.log", "device": 65024, "inode": 9995769,
        "fingerprint": "3fbf2de93f7d8e6c", "fingerprint_bytes": 1024, "offset": 3801,
        "last_ns": 1797614382249453088, "followed_s": 1797614382}]}"#;
    let Saved { files, .. } = parse(text.as_bytes()).expect("it is what was written");
    let position = files[&0xe96d_d40f_e00d_87a6].position;
    assert_eq!(
        (
            position.offset,
            position.identity.device,
            position.preceding
        ),
        (3801, 65024, None)
    );
}

#[test]
fn a_position_is_found_by_its_path_when_the_labels_have_changed() {
    let folder = tempfile::tempdir().unwrap();
    let bookmarks = saved(folder.path());
    let offset = |key, path: &str| bookmarks.find(key, path).map(|position| position.offset);
    assert_eq!(offset(7, "/b"), Some(11));
    assert_eq!(offset(8, "/b"), Some(11));
    assert_eq!(offset(8, "/c"), None);
}

#[test]
fn what_was_noted_after_the_last_save_counts_until_it_is_replaced() {
    let folder = tempfile::tempdir().unwrap();
    let mut bookmarks = saved(folder.path());
    let noted = |key, path: &str, offset, last_ns| Noted {
        key,
        path_hash: path_hash(path),
        position: Position {
            last_ns,
            ..bookmark(path, offset, 0).position
        },
    };
    bookmarks.set(
        9,
        Bookmark {
            position: noted(9, "/c", 50, 5).position,
            ..bookmark("/c", 50, 5)
        },
    );
    let journal = vec![
        noted(u64::MAX, "/a", 10, 0),
        noted(7, "/b", 20, 3),
        noted(8, "/b", 30, 4),
        noted(9, "/c", 40, 4),
        noted(10, "/d", 60, 0),
    ];
    bookmarks.recover(journal);
    let offset = |bookmarks: &Bookmarks, key, path: &str| {
        bookmarks.find(key, path).map(|found| found.offset)
    };
    let keys: Vec<u64> = bookmarks.recovered().map(|noted| noted.key).collect();
    assert_eq!(keys, [7, 8, 10], "what is saved, or older, is no news");
    assert_eq!(
        offset(&bookmarks, 7, "/b"),
        Some(20),
        "its own, not the one that has read more of the same path"
    );
    assert_eq!(offset(&bookmarks, 8, "/b"), Some(30));
    assert_eq!(
        offset(&bookmarks, 99, "/b"),
        Some(30),
        "labels have changed: the newest"
    );
    assert_eq!(offset(&bookmarks, 9, "/c"), Some(50));
    assert_eq!(offset(&bookmarks, 10, "/d"), Some(60), "it was never saved");
    assert_eq!(offset(&bookmarks, 10, "/e"), None);
    bookmarks.set(7, bookmark("/b", 5, 6));
    assert_eq!(offset(&bookmarks, 7, "/b"), Some(5));
}

#[test]
fn any_damage_is_an_error_and_never_a_wrong_position() {
    let folder = tempfile::tempdir().unwrap();
    let good = saved(folder.path()).files;
    let path = folder.path().join(FILE);
    let text = fs::read(&path).unwrap();
    for end in 0..text.len() {
        assert!(parse(&text[..end]).is_err(), "cut at {end}");
    }
    for at in 0..text.len() {
        let mut flipped = text.clone();
        flipped[at] ^= 1;
        if let Ok(Saved { files, .. }) = parse(&flipped) {
            assert_eq!(files, good, "flipped at {at}");
        }
    }
    fs::write(&path, b"{\"version\": 2, \"more\": 1}").unwrap();
    assert!(matches!(
        Bookmarks::load(folder.path()),
        Err(LoadError::Version(2))
    ));
    assert!(!path.exists(), "it is left aside");
    assert_eq!(Bookmarks::load(folder.path()).unwrap().iter().count(), 0);
}

#[test]
fn a_crash_while_saving_leaves_the_old_bookmarks() {
    let folder = tempfile::tempdir().unwrap();
    let before = saved(folder.path());
    // Power was lost while the temporary file was being written.
    fs::write(
        folder.path().join(format!("{FILE}.new")),
        b"{\"version\":1,\"chec",
    )
    .unwrap();
    let mut after = Bookmarks::load(folder.path()).unwrap();
    assert!(before.iter().eq(after.iter()));
    after.set(7, bookmark("/b", 20, 6));
    after.poll_whole(6).unwrap().save(folder.path()).unwrap();
    assert_eq!(
        Bookmarks::load(folder.path())
            .unwrap()
            .find(7, "/b")
            .unwrap()
            .offset,
        20
    );
}

#[test]
fn the_position_of_a_quiet_file_is_kept_while_it_is_followed() {
    let mut bookmarks = Bookmarks::default();
    bookmarks.set(1, bookmark("/quiet", 10, 0));
    bookmarks.set(2, bookmark("/gone", 10, 0));
    for day in 1..30 {
        bookmarks.set(3, bookmark("/busy", day, day * 24 * 3600));
        assert!(bookmarks.poll_changes([1, 3], day * 24 * 3600).is_some());
    }
    bookmarks.forget_obsolete(&[1, 2, 3], 29 * 24 * 3600);
    assert_eq!(
        bookmarks.iter().map(|(key, _)| key).collect::<Vec<_>>(),
        [1, 3]
    );
}

/// Saves as a component does. Returns the number of bookmarks that were written.
fn save_changes(bookmarks: &mut Bookmarks, folder: &Path) -> usize {
    let snapshot = bookmarks.poll_changes([], 5).expect("changed");
    snapshot.save(folder).unwrap();
    snapshot.files.len()
}

fn many(count: u64, folder: &Path) -> Bookmarks {
    let mut bookmarks = Bookmarks::default();
    for key in 0..count {
        bookmarks.set(key, bookmark(&format!("/{key}"), 0, 5));
    }
    save_changes(&mut bookmarks, folder);
    bookmarks
}

#[test]
fn saving_costs_what_has_changed() {
    let folder = tempfile::tempdir().unwrap();
    let mut bookmarks = many(20, folder.path());
    let mut written = 0;
    for offset in 1..=45 {
        bookmarks.set(7, bookmark("/7", offset, 5));
        if offset == 3 {
            bookmarks.forget(8);
        }
        written += save_changes(&mut bookmarks, folder.path());
        assert_eq!(
            Bookmarks::load(folder.path()).unwrap().files,
            bookmarks.files
        );
    }
    assert!((46..=2 * 45).contains(&written), "{written}");
    bookmarks.consolidate();
    save_changes(&mut bookmarks, folder.path());
    assert!(!folder.path().join(changes::FILE).exists());
    assert_eq!(
        Bookmarks::load(folder.path()).unwrap().files,
        bookmarks.files
    );
}

#[test]
fn damaged_changes_leave_the_positions_of_an_earlier_save() {
    let folder = tempfile::tempdir().unwrap();
    let mut bookmarks = many(5, folder.path());
    let mut saves = vec![bookmarks.files.clone()];
    for offset in [2, 4] {
        bookmarks.set(1, bookmark("/1", offset, 5));
        save_changes(&mut bookmarks, folder.path());
        saves.push(bookmarks.files.clone());
    }
    let path = folder.path().join(changes::FILE);
    let good = fs::read(&path).unwrap();
    for at in 0..good.len() {
        let mut flipped = good.clone();
        flipped[at] ^= 1;
        for damaged in [&flipped, &good[..at]] {
            fs::write(&path, damaged).unwrap();
            let loaded = Bookmarks::load(folder.path()).unwrap().files;
            assert!(saves[at * 2 / good.len()..].contains(&loaded), "at {at}");
        }
    }
}

#[test]
fn changes_count_only_for_the_file_that_they_follow() {
    let folder = tempfile::tempdir().unwrap();
    let mut bookmarks = many(5, folder.path());
    bookmarks.set(1, bookmark("/1", 2, 5));
    save_changes(&mut bookmarks, folder.path());
    let path = folder.path().join(changes::FILE);
    let outdated = fs::read(&path).unwrap();
    bookmarks.set(1, bookmark("/1", 4, 5));
    bookmarks.handle_failed_save();
    assert_eq!(save_changes(&mut bookmarks, folder.path()), 5);
    // The agent was killed before it removed the changes.
    fs::write(&path, outdated).unwrap();
    assert_eq!(
        Bookmarks::load(folder.path()).unwrap().files,
        bookmarks.files
    );
}

#[test]
fn the_bookmarks_of_a_release_without_changes_are_taken_over() {
    let folder = tempfile::tempdir().unwrap();
    let mut bookmarks = many(5, folder.path());
    let released = bookmarks.files.clone();
    bookmarks.set(1, bookmark("/1", 2, 5));
    save_changes(&mut bookmarks, folder.path());
    // After a rollback, that release has written the file without a generation.
    let path = folder.path().join(FILE);
    let text = fs::read_to_string(&path).unwrap();
    let lines = text.lines().filter(|line| !line.contains("generation"));
    fs::write(&path, lines.collect::<String>()).unwrap();
    let mut bookmarks = Bookmarks::load(folder.path()).unwrap();
    assert_eq!(bookmarks.files, released);
    for offset in [6, 8] {
        bookmarks.set(2, bookmark("/2", offset, 5));
        save_changes(&mut bookmarks, folder.path());
        assert_eq!(
            Bookmarks::load(folder.path()).unwrap().files,
            bookmarks.files
        );
    }
}

#[test]
fn a_position_lasts_as_long_as_its_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let now_s = 100 * KEPT.as_secs();
    let mut bookmarks = Bookmarks::default();
    let files = [
        ("quiet", 0),
        ("gone", 0),
        ("just gone", now_s - 1),
        ("relabelled", 0),
        ("relabelled", now_s),
    ];
    for (key, (name, followed_s)) in (0..).zip(files) {
        bookmarks.set(key, bookmark(&path(name), 10, followed_s));
    }
    fs::write(path("quiet"), "").unwrap();
    fs::write(path("relabelled"), "").unwrap();
    let obsolete = bookmarks.poll_changes([], now_s).unwrap().obsolete(now_s);
    bookmarks.forget_obsolete(&obsolete, now_s);
    assert!(bookmarks.files.keys().eq(&[0, 2, 4]));
}
