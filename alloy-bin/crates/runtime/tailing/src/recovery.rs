//! The positions that the previous instance of a component left behind: saved bookmarks, and the
//! journal with the later changes.

use std::io;
use std::path::Path;

use super::{Bookmarks, Boot, Journal, LoadError};

/// The data with which a component starts.
#[derive(Debug)]
pub(crate) struct Recovery {
    /// The positions up to which files are delivered.
    pub(crate) bookmarks: Bookmarks,
    /// The reason why existing saved bookmarks cannot be read.
    pub(crate) lost: Option<LoadError>,
    /// A new journal. It begins with the positions that the previous process recorded after its
    /// last save, so they survive a crash at any moment. `None` if the kernel does not name the
    /// boot, because it is then impossible to know when the journal is valid.
    pub(crate) journal: io::Result<Option<Journal>>,
}

impl Recovery {
    /// Reads the files in the folder. Blocks.
    pub(crate) fn open(folder: &Path, boot: Option<&Boot>) -> Self {
        let (mut bookmarks, lost) = match Bookmarks::load(folder) {
            Ok(bookmarks) => (bookmarks, None),
            Err(error) => (Bookmarks::default(), Some(error)),
        };
        let journal = boot.map(|boot| {
            bookmarks.recover(Journal::load(folder, boot)?);
            Journal::create(folder, boot, bookmarks.recovered())
        });
        Recovery {
            bookmarks,
            lost,
            journal: journal.transpose(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tempfile::TempDir;

    use super::*;
    use crate::journal::path_hash;
    use crate::{Bookmark, Noted, Position};

    const KEY: u64 = 7;

    fn at(offset: u64) -> Position {
        Position {
            offset,
            last_ns: offset as i64,
            ..Position::default()
        }
    }

    /// One process with a component that follows one file.
    struct AgentRun {
        bookmarks: Bookmarks,
        journal: Option<Journal>,
    }

    impl AgentRun {
        fn begin(folder: &TempDir, boot: Option<&str>) -> Self {
            let recovery = Recovery::open(folder.path(), boot.and_then(Boot::new).as_ref());
            assert!(recovery.lost.is_none(), "{:?}", recovery.lost);
            AgentRun {
                bookmarks: recovery.bookmarks,
                journal: recovery.journal.unwrap(),
            }
        }

        fn note(&self, offset: u64) {
            let noted = Noted {
                key: KEY,
                path_hash: path_hash("/a"),
                position: at(offset),
            };
            self.journal
                .as_ref()
                .expect("the boot is known")
                .note(noted)
                .unwrap();
        }

        fn save(&mut self, folder: &TempDir, offset: u64) {
            self.bookmarks.set(
                KEY,
                Bookmark {
                    path: "/a".into(),
                    position: at(offset),
                    followed_s: 1,
                },
            );
            if let Some(snapshot) = self.bookmarks.poll_whole(1) {
                snapshot.save(folder.path()).unwrap();
            }
        }

        fn offset(&self) -> Option<u64> {
            self.bookmarks
                .find(KEY, "/a")
                .map(|position| position.offset)
        }
    }

    #[test]
    fn the_journal_counts_only_in_its_boot() {
        let folder = tempfile::tempdir().unwrap();
        let mut run = AgentRun::begin(&folder, Some("one"));
        assert_eq!(run.offset(), None);
        run.note(10);
        run.save(&folder, 10);
        run.note(20);
        assert_eq!(
            AgentRun::begin(&folder, None).offset(),
            Some(10),
            "the kernel names no boot"
        );
        assert_eq!(AgentRun::begin(&folder, Some("one")).offset(), Some(20));
        assert_eq!(
            AgentRun::begin(&folder, Some("one")).offset(),
            Some(20),
            "also after a crash before the first save"
        );
        assert_eq!(AgentRun::begin(&folder, Some("two")).offset(), Some(10));
        assert_eq!(
            AgentRun::begin(&folder, Some("one")).offset(),
            Some(10),
            "back from another machine"
        );
    }

    #[test]
    fn a_journal_that_could_not_be_written_any_more_does_not_hide_what_was_saved() {
        let folder = tempfile::tempdir().unwrap();
        let mut run = AgentRun::begin(&folder, Some("one"));
        run.note(10);
        run.save(&folder, 30);
        let run = AgentRun::begin(&folder, Some("one"));
        assert_eq!(run.offset(), Some(30));
        assert_eq!(run.bookmarks.recovered().len(), 0);
    }

    #[test]
    fn a_journal_that_cannot_be_read_leaves_the_bookmarks() {
        let folder = tempfile::tempdir().unwrap();
        AgentRun::begin(&folder, Some("one")).save(&folder, 10);
        let journal = folder.path().join("bookmarks.journal");
        std::fs::remove_file(&journal).unwrap();
        std::fs::create_dir(&journal).unwrap();
        let recovery = Recovery::open(folder.path(), Boot::new("one").as_ref());
        assert!(recovery.journal.is_err());
        assert_eq!(recovery.bookmarks.find(KEY, "/a"), Some(at(10)));
    }

    proptest! {
        // Each save syncs the disk, so the number of cases is small.
        #![proptest_config(ProptestConfig::with_cases(24))]

        /// The process may die after each of these steps. The next process continues at the last
        /// recorded position or, after a power loss, at the last saved one.
        #[test]
        fn whatever_is_noted_and_saved_in_any_order_is_found(steps in proptest::collection::vec(0u8..8, 1..40)) {
            let folder = tempfile::tempdir().unwrap();
            let (mut boot, mut noted, mut saved) = (0, 0, 0);
            let mut run = AgentRun::begin(&folder, Some("0"));
            for step in steps {
                match step {
                    0..4 => {
                        noted += 1;
                        run.note(noted);
                    }
                    // A save takes time: its positions were recorded before it began, and more have
                    // been recorded since.
                    4 => {
                        saved = noted.saturating_sub(1).max(saved);
                        run.save(&folder, saved);
                    }
                    5 | 6 => run = AgentRun::begin(&folder, Some(&boot.to_string())),
                    _ => {
                        boot += 1;
                        noted = saved;
                        run = AgentRun::begin(&folder, Some(&boot.to_string()));
                    }
                }
                let found = AgentRun::begin(&copy(&folder), Some(&boot.to_string())).offset();
                prop_assert_eq!(found.unwrap_or(0), noted);
            }
        }
    }

    /// Copies the files that the next process would find.
    fn copy(folder: &TempDir) -> TempDir {
        let copy = tempfile::tempdir().unwrap();
        for name in ["bookmarks.json", "bookmarks.journal"] {
            // Some of the files may not exist yet.
            let _ = std::fs::copy(folder.path().join(name), copy.path().join(name));
        }
        copy
    }
}
