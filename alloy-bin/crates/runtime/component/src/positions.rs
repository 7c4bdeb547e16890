//! The positions up to which a source has delivered its data. They are saved in one file, and only
//! after the receivers have made the data durable.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::task::JoinHandle;
use twox_hash::XxHash64;

use crate::Fanout;
use alloy_formats::telemetry::LogBatch;
use alloy_system::{now_s, storage};

const FILE: &str = "positions.json";
const WITHOUT_FILE: &str = "saved positions are lost; their sources are read from the beginning";

/// The time after which unused positions are deleted, because their source no longer exists. Only
/// the time while the component runs counts.
const KEPT_S: u64 = 24 * 3600;

/// The time that the last save waits until the data of the receivers is durable. If this save
/// fails, some lines are sent again as identical duplicates.
const LAST_SAVE_MAX: Duration = Duration::from_secs(10);

/// The positions of one component, by the key of the source that they belong to.
pub(crate) struct Saved<P> {
    folder: PathBuf,
    entries: BTreeMap<String, Entry<P>>,
    is_dirty: bool,
    task: Option<JoinHandle<io::Result<()>>>,
}

struct Entry<P> {
    position: P,
    /// The time at which the position was last used, in seconds since the Unix epoch.
    needed_s: u64,
}

/// An entry in the file.
#[derive(Serialize, Deserialize)]
struct Stored {
    position: Value,
    /// The hash of key and position: a changed digit could skip lines. Earlier versions wrote none.
    checksum: Option<String>,
}

impl Stored {
    fn new(key: &str, position: Value) -> Self {
        let checksum = Some(checksum(key, &position));
        Stored { position, checksum }
    }

    fn is_intact(&self, key: &str) -> bool {
        let is_right = |stored: &String| *stored == checksum(key, &self.position);
        self.checksum.as_ref().is_none_or(is_right)
    }
}

fn checksum(key: &str, position: &Value) -> String {
    let text = format!("{key}\n{position}");
    format!("{:016x}", XxHash64::oneshot(0, text.as_bytes()))
}

fn to_json(stored: &BTreeMap<String, Stored>) -> Vec<u8> {
    serde_json::to_vec(stored).expect("numbers and text are always JSON")
}

impl<P: Clone + PartialEq + Serialize + DeserializeOwned + Send + 'static> Saved<P> {
    /// Loads the saved positions. If some or all cannot be read, this is logged, and the error is
    /// returned with the others.
    pub(crate) fn load(folder: &Path) -> (Self, Option<String>) {
        let path = folder.join(FILE);
        let read = storage::load(&path, WITHOUT_FILE, |text| {
            serde_json::from_slice::<BTreeMap<String, Stored>>(&text).ok()
        });
        let mut error = read.as_ref().err().map(io::Error::to_string);
        let mut stored = read.ok().flatten().unwrap_or_default();
        let count = stored.len();
        let mut entries = BTreeMap::new();
        stored.retain(|key, stored| match P::deserialize(&stored.position) {
            Ok(position) if stored.is_intact(key) => {
                // The time starts now, so that positions survive a long downtime.
                let needed_s = now_s();
                entries.insert(key.clone(), Entry { position, needed_s });
                true
            }
            _ => false,
        });
        if stored.len() < count {
            storage::repair(&path, &to_json(&stored), WITHOUT_FILE);
            error = Some(format!("{FILE} is damaged"));
        }
        let saved = Saved {
            folder: folder.to_owned(),
            entries,
            is_dirty: false,
            task: None,
        };
        (saved, error)
    }

    /// Returns true if positions were never saved. Blocks.
    pub(crate) fn is_new(&self) -> bool {
        !self.folder.join(FILE).exists()
    }

    /// Returns a position.
    pub(crate) fn get(&self, key: &str) -> Option<&P> {
        self.entries.get(key).map(|entry| &entry.position)
    }

    /// Iterates over all positions with their keys.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &P)> {
        self.entries
            .iter()
            .map(|(key, entry)| (key.as_str(), &entry.position))
    }

    /// Sets a position. The receivers must have accepted all data before it.
    pub(crate) fn set(&mut self, key: &str, position: P) {
        let entry = Entry {
            position,
            needed_s: now_s(),
        };
        let is_known = self.get(key) == Some(&entry.position);
        self.entries.insert(key.to_owned(), entry);
        self.is_dirty |= !is_known;
    }

    /// Keeps the positions of sources that are still read, even if they have no new data.
    pub(crate) fn keep(&mut self, keys: impl IntoIterator<Item: AsRef<str>>) {
        for key in keys {
            if let Some(entry) = self.entries.get_mut(key.as_ref()) {
                entry.needed_s = now_s();
            }
        }
    }

    /// Starts to save the positions if they have changed and no other save is running. Returns an
    /// error if the last save has failed.
    pub(crate) async fn start_save(&mut self, fanout: &Fanout<LogBatch>) -> io::Result<()> {
        if self.task.as_ref().is_some_and(|task| !task.is_finished()) {
            return Ok(());
        }
        let last = self.end_save().await;
        if self.is_dirty {
            self.is_dirty = false;
            let old_s = now_s().saturating_sub(KEPT_S);
            self.entries.retain(|_, entry| entry.needed_s >= old_s);
            let text = self.encode();
            let (fanout, folder) = (fanout.clone(), self.folder.clone());
            self.task = Some(alloy_system::spawn(async move {
                // IMPORTANT: after a power loss, the saved positions must not be ahead of the
                // receivers' logs.
                fanout.durable().await;
                let save = tokio::task::spawn_blocking(move || {
                    storage::replace(&folder.join(FILE), |file| file.write_all(&text))
                });
                save.await.map_err(io::Error::other).and_then(|saved| saved)
            }));
        }
        last
    }

    /// Saves the positions for the last time.
    pub(crate) async fn finish(mut self, fanout: &Fanout<LogBatch>) {
        let last_save = async {
            // After an error, the save is repeated once immediately.
            let _ = self.end_save().await;
            let _ = self.start_save(fanout).await;
            self.end_save().await
        };
        if !matches!(
            tokio::time::timeout(LAST_SAVE_MAX, last_save).await,
            Ok(Ok(()))
        ) {
            // A late save could overwrite the positions that the next instance has saved.
            if let Some(task) = self.task.take() {
                task.abort();
            }
            tracing::warn!(folder = %self.folder.display(), "positions are not saved, some lines may be sent again");
        }
    }

    fn encode(&self) -> Vec<u8> {
        let mut stored = BTreeMap::new();
        for (key, position) in self.iter() {
            let position = serde_json::to_value(position).expect("a position is always JSON");
            stored.insert(key.to_owned(), Stored::new(key, position));
        }
        to_json(&stored)
    }

    async fn end_save(&mut self) -> io::Result<()> {
        let Some(task) = &mut self.task else {
            return Ok(());
        };
        let saved = task.await.map_err(io::Error::other).and_then(|saved| saved);
        self.task = None;
        self.is_dirty |= saved.is_err();
        saved
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[tokio::test]
    async fn positions_come_back_or_are_said_to_be_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let nested = folder.path().join("not/there/yet");
        let fanout = Fanout::new(Vec::new());
        let (mut saved, error) = Saved::<u64>::load(&nested);
        assert_eq!((saved.get("a"), error), (None, None));
        saved.set("a", 1);
        saved.start_save(&fanout).await.unwrap();
        saved.set("a", 2);
        saved.set("quiet", 3);
        saved.set("gone", 4);
        // More than a day passes.
        saved
            .entries
            .values_mut()
            .for_each(|entry| entry.needed_s -= KEPT_S + 10);
        saved.keep(["a", "quiet"]);
        saved.finish(&fanout).await;
        let saved = Saved::<u64>::load(&nested).0;
        assert_eq!(
            ["a", "quiet", "gone"].map(|key| saved.get(key).copied()),
            [Some(2), Some(3), None]
        );
        fs::write(nested.join(FILE), "{").unwrap();
        assert!(Saved::<u64>::load(&nested).1.unwrap().contains("damaged"));
        assert_eq!(
            fs::read(nested.join("positions.json.damaged")).unwrap(),
            b"{"
        );
    }

    #[test]
    fn a_changed_digit_costs_only_its_position() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(FILE);
        let load = || {
            let (saved, error) = Saved::<u64>::load(folder.path());
            (
                ["a", "b"].map(|key| saved.get(key).copied()),
                error.is_some(),
            )
        };
        // Earlier versions wrote no checksums.
        fs::write(&path, r#"{"a":{"position":10},"b":{"position":20}}"#).unwrap();
        assert_eq!(load(), ([Some(10), Some(20)], false));
        let text = String::from_utf8(Saved::<u64>::load(folder.path()).0.encode()).unwrap();
        fs::write(&path, text.replace(":10", ":90")).unwrap();
        assert_eq!(load(), ([None, Some(20)], true));
        assert_eq!(load(), ([None, Some(20)], false));
    }
}
