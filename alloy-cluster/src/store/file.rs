//! [`StateFile`]: the file `states.log`, in which a member saves states.
//!
//! ```text
//! | ALSTATE1 | record ...
//! record: | length of the state (u32) | key (u64) | term (u64) | sequence (u64) | state | XXH64 of all before (u64) |
//! ```
//! Changed states are appended, and the last record of a key is valid. The file ends at the first damaged record. It is
//! written anew at each start, and whenever most of it is outdated.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut, Bytes};
use twox_hash::XxHash64;

use super::SavedState;
use crate::Version;

const FILE: &str = "states.log";
/// The first bytes of the file. The digit is the version of the format.
const MAGIC: &[u8] = b"ALSTATE1";
/// The length of a record before its state.
const HEAD_BYTES: usize = 28;
/// The file is written anew when it is four times as long as its valid states, plus this length.
const SLACK_BYTES: usize = 1 << 20;

/// A file of states, to which changes are appended. All functions block. [`StateFolder`](crate::StateFolder) is built on
/// it; use the file itself if you choose the times of writes and syncs.
#[derive(Debug)]
pub struct StateFile {
    path: PathBuf,
    /// `None` until the file is written anew, because its end may be damaged.
    file: Option<File>,
    appended_bytes: usize,
}

impl StateFile {
    /// Names the file `states.log` in a folder, without touching either.
    pub fn new(folder: &Path) -> Self {
        StateFile {
            path: folder.join(FILE),
            file: None,
            appended_bytes: 0,
        }
    }

    /// Returns the records up to the first damaged one, oldest first. The last record of a key is valid. A missing file
    /// has none.
    pub fn load(&self) -> io::Result<Vec<SavedState>> {
        let content = match fs::read(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            content => content?,
        };
        let Some(mut rest) = content.strip_prefix(MAGIC) else {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("{FILE} is damaged"),
            ));
        };
        Ok(std::iter::from_fn(|| take_record(&mut rest)).collect())
    }

    /// Returns true if the next write has to be [`StateFile::replace`]. `valid_bytes` is the length of all states.
    pub fn needs_replacing(&self, valid_bytes: usize) -> bool {
        self.file.is_none() || self.appended_bytes > 4 * valid_bytes + SLACK_BYTES
    }

    /// Replaces the file atomically and durably.
    pub fn replace(&mut self, records: impl IntoIterator<Item = SavedState>) -> io::Result<()> {
        self.file = None;
        replace(&self.path, |file| {
            let mut file = BufWriter::new(file);
            file.write_all(MAGIC)?;
            records
                .into_iter()
                .try_for_each(|record| file.write_all(&encode([record])))?;
            file.flush()
        })?;
        self.file = Some(File::options().append(true).open(&self.path)?);
        self.appended_bytes = 0;
        Ok(())
    }

    /// Appends records without a sync: they survive the death of the process.
    pub fn append(&mut self, records: impl IntoIterator<Item = SavedState>) -> io::Result<()> {
        let mut file = self.file.take().ok_or(io::ErrorKind::NotFound)?;
        let bytes = encode(records);
        file.write_all(&bytes)?;
        self.appended_bytes += bytes.len();
        self.file = Some(file);
        Ok(())
    }

    /// Returns a second handle, with which another thread can sync the file while records are appended.
    pub fn handle(&self) -> Option<File> {
        self.file.as_ref()?.try_clone().ok()
    }

    /// Makes the appended records durable. After a failure, the file has to be replaced.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        let file = self.file.take().ok_or(io::ErrorKind::NotFound)?;
        file.sync_data()?;
        self.file = Some(file);
        Ok(())
    }
}

/// Replaces a file atomically and durably, and creates its folder if it is missing.
pub(super) fn replace(
    path: &Path,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let folder = path
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    fs::create_dir_all(folder)?;
    let temporary = path.with_added_extension("new");
    let written = File::create(&temporary).and_then(|mut file| {
        write(&mut file)?;
        file.sync_all()
    });
    written
        .and_then(|()| fs::rename(&temporary, path))
        .inspect_err(|_| {
            // If this fails as well, the next attempt overwrites the file.
            let _ = fs::remove_file(&temporary);
        })?;
    // The new name is durable only after its folder is synced. Other systems cannot open a folder.
    if cfg!(unix) {
        File::open(folder)?.sync_all()
    } else {
        Ok(())
    }
}

fn encode(records: impl IntoIterator<Item = SavedState>) -> Vec<u8> {
    let mut out = Vec::new();
    for (key, version, state) in records {
        let begin = out.len();
        out.put_u32_le(state.len() as u32);
        out.put_u64_le(key);
        out.put_u64_le(version.term);
        out.put_u64_le(version.sequence);
        out.put_slice(&state);
        out.put_u64_le(XxHash64::oneshot(0, &out[begin..]));
    }
    out
}

fn take_record(rest: &mut &[u8]) -> Option<SavedState> {
    let length = u32::from_le_bytes(*rest.first_chunk()?) as usize;
    let (mut record, mut after) = rest.split_at_checked(HEAD_BYTES + length)?;
    if after.try_get_u64_le().ok()? != XxHash64::oneshot(0, record) {
        return None;
    }
    *rest = after;
    record.advance(4);
    let key = record.get_u64_le();
    let version = Version {
        term: record.get_u64_le(),
        sequence: record.get_u64_le(),
    };
    Some((key, version, Bytes::copy_from_slice(record)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(key: u64, sequence: u64) -> SavedState {
        (
            key,
            Version { term: 3, sequence },
            vec![sequence as u8; 9].into(),
        )
    }

    #[test]
    fn a_file_that_is_cut_or_damaged_gives_the_records_before_that_place() {
        let folder = tempfile::tempdir().unwrap();
        let mut file = StateFile::new(&folder.path().join("not/there/yet"));
        assert_eq!(file.load().unwrap(), []);
        let records = [record(1, 1), record(2, 2), record(1, 3)];
        file.replace(records[..1].to_vec()).unwrap();
        file.append(records[1..].to_vec()).unwrap();
        assert_eq!(file.load().unwrap(), records);
        let whole = fs::read(&file.path).unwrap();
        for at in MAGIC.len()..whole.len() {
            let before = &records[..(at - MAGIC.len()) / (HEAD_BYTES + 9 + 8)];
            fs::write(&file.path, &whole[..at]).unwrap();
            assert_eq!(file.load().unwrap(), before, "cut at {at}");
            let mut damaged = whole.clone();
            damaged[at] ^= 0x80;
            fs::write(&file.path, damaged).unwrap();
            assert_eq!(file.load().unwrap(), before, "damaged at {at}");
        }
        fs::write(&file.path, "other").unwrap();
        assert!(file.load().is_err());
    }

    #[test]
    fn a_file_is_replaced_at_first_and_when_most_of_it_is_outdated() {
        let folder = tempfile::tempdir().unwrap();
        let mut file = StateFile::new(folder.path());
        assert!(file.needs_replacing(9));
        file.replace([]).unwrap();
        assert!(!file.needs_replacing(9));
        file.append(vec![record(1, 1); SLACK_BYTES / 40]).unwrap();
        assert!(file.needs_replacing(9) && !file.needs_replacing(SLACK_BYTES));
    }
}
