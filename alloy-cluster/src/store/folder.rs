//! [`StateFolder`]: a [`StateStore`] in a folder.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::file::{StateFile, replace};
use super::{SavedState, StateStore};
use crate::{Hint, Key};

const MEMBERS: &str = "members";
const LOCK: &str = "lock";

/// Keeps states in a folder, and syncs each change. Each worker of each member needs its own folder.
///
/// The folder has the files `states.log` (a [`StateFile`]), `members` (a [`Hint`]) and `lock`. It takes about six times
/// the size of the states at most, plus 72 bytes for each key and 1 MiB. After a crash or a failed write, the states of the last successful write are there.
#[derive(Debug)]
pub struct StateFolder {
    path: PathBuf,
    file: StateFile,
    /// The valid states, from which the file is written anew. Their bytes are shared with the handover.
    states: BTreeMap<Key, SavedState>,
    _lock: File,
}

impl StateFolder {
    /// Opens a folder, and creates it if it is missing.
    ///
    /// # Errors
    /// The folder cannot be created or read, or another store has opened it. The error names the folder.
    pub fn open(path: impl AsRef<Path>) -> io::Result<StateFolder> {
        let path = path.as_ref();
        let open = || {
            fs::create_dir_all(path)?;
            let lock = File::options()
                .create(true)
                .append(true)
                .open(path.join(LOCK))?;
            lock.try_lock().map_err(|error| match error {
                TryLockError::WouldBlock => io::Error::new(
                    io::ErrorKind::ResourceBusy,
                    "another worker keeps its states here: give each worker its own folder",
                ),
                TryLockError::Error(error) => error,
            })?;
            let file = StateFile::new(path);
            let states = file
                .load()?
                .into_iter()
                .map(|state| (state.0, state))
                .collect();
            Ok(StateFolder {
                path: path.to_owned(),
                file,
                states,
                _lock: lock,
            })
        };
        open().map_err(|error| with_path(path, &error))
    }
}

impl StateStore for StateFolder {
    fn load(&mut self) -> io::Result<(Hint, Vec<SavedState>)> {
        let members = match fs::read(self.path.join(MEMBERS)) {
            Ok(bytes) => Hint::decode(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Hint::default(),
            Err(error) => return Err(with_path(&self.path, &error)),
        };
        Ok((members, self.states.values().cloned().collect()))
    }

    fn save(&mut self, changed: &[SavedState], removed: &[Key]) -> io::Result<()> {
        self.states
            .extend(changed.iter().map(|state| (state.0, state.clone())));
        for key in removed {
            self.states.remove(key);
        }
        let valid_bytes = self.states.values().map(|(_, _, state)| state.len()).sum();
        let result = if !removed.is_empty() || self.file.needs_replacing(valid_bytes) {
            self.file.replace(self.states.values().cloned())
        } else {
            self.file
                .append(changed.iter().cloned())
                .and_then(|()| self.file.sync())
        };
        result.map_err(|error| with_path(&self.path, &error))
    }

    fn save_members(&mut self, members: &Hint) -> io::Result<()> {
        replace(&self.path.join(MEMBERS), |file| {
            file.write_all(&members.encode())
        })
        .map_err(|error| with_path(&self.path, &error))
    }
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Version;

    fn state(key: Key, text: &'static str) -> SavedState {
        (
            key,
            Version {
                term: 1,
                sequence: 1,
            },
            text.into(),
        )
    }

    #[test]
    fn a_folder_is_opened_by_one_store_at_a_time() {
        let folder = tempfile::tempdir().unwrap();
        let first = StateFolder::open(folder.path()).unwrap();
        let error = StateFolder::open(folder.path()).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ResourceBusy);
        assert!(
            error
                .to_string()
                .starts_with(folder.path().to_str().unwrap()),
            "{error}"
        );
        drop(first);
        StateFolder::open(folder.path()).unwrap();
    }

    #[test]
    fn a_failed_write_keeps_the_saved_states_and_the_next_one_adds_the_rest() {
        let folder = tempfile::tempdir().unwrap();
        let on_disk = || StateFile::new(folder.path()).load().unwrap();
        StateFolder::open(folder.path())
            .unwrap()
            .save(&[state(1, "old")], &[])
            .unwrap();
        let obstacle = folder.path().join("states.log.new");
        fs::create_dir(&obstacle).unwrap();
        let mut store = StateFolder::open(folder.path()).unwrap();
        assert!(store.save(&[state(1, "new")], &[]).is_err());
        assert_eq!(on_disk(), [state(1, "old")]);
        fs::remove_dir(&obstacle).unwrap();
        store.save(&[state(2, "other")], &[]).unwrap();
        assert_eq!(on_disk(), [state(1, "new"), state(2, "other")]);
    }
}
