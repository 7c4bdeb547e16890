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

fn saved(folder: &Path) -> Bookmarks {
    let mut bookmarks = Bookmarks::default();
    bookmarks.set(u64::MAX, bookmark("/a", 10, 5));
    bookmarks.set(7, bookmark("/b", 11, 5));
    bookmarks
        .poll_save(6)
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
    assert!(before.poll_save(6).is_none(), "nothing has changed since");
}

/// This text was written before positions had a hash of the preceding bytes.
#[test]
fn bookmarks_of_earlier_agents_are_read() {
    let text = r#"{"version": 1, "checksum": "b2aeafc1d1948930", "files": [{"key": "e96dd40fe00d87a6",
        "path": "/tmp/logs-7y1pvi92/logs/app.log", "device": 65024, "inode": 9995769,
        "fingerprint": "3fbf2de93f7d8e6c", "fingerprint_bytes": 1024, "offset": 3801,
        "last_ns": 1797614382249453088, "followed_s": 1797614382}]}"#;
    let (files, _) = parse(text.as_bytes()).expect("it is what was written");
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
        if let Ok((files, _)) = parse(&flipped) {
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
    after.poll_save(6).unwrap().save(folder.path()).unwrap();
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
fn positions_that_nobody_follows_are_dropped_after_a_week() {
    let mut bookmarks = Bookmarks::default();
    bookmarks.set(1, bookmark("/a", 10, 0));
    bookmarks.set(2, bookmark("/b", 10, 100));
    assert!(bookmarks.poll_save(KEPT.as_secs()).is_some());
    assert_eq!(
        bookmarks.iter().map(|(key, _)| key).collect::<Vec<_>>(),
        [2]
    );
}

#[test]
fn the_position_of_a_quiet_file_is_kept_while_it_is_followed() {
    let mut bookmarks = Bookmarks::default();
    bookmarks.set(1, bookmark("/quiet", 10, 0));
    bookmarks.set(2, bookmark("/gone", 10, 0));
    for day in 1..30 {
        bookmarks.set(3, bookmark("/busy", day, day * 24 * 3600));
        assert!(
            bookmarks
                .poll_save_following([1, 3], day * 24 * 3600)
                .is_some()
        );
    }
    assert_eq!(
        bookmarks.iter().map(|(key, _)| key).collect::<Vec<_>>(),
        [1, 3]
    );
}
