//! [`StateFile`]: the file `states.log`, in which a member saves states.
//!
//! ```text
//! | ALSTATE1 | record ...
//! record: | length of the state (u32) | key (u64) | term (u64) | sequence (u64) | state | XXH64 of all before (u64) |
//! ```
//! Changed states are appended, and the last record of a key is valid. After damage, reading continues at the next
//! intact record. The file is written anew at each start, and whenever most of it is outdated. A damaged file is first
//! kept as `states.log.HASH.damaged`.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use bytes::{Buf, BufMut, Bytes};
use twox_hash::XxHash64;

use super::SavedState;
use crate::handover::{STATE_BYTES_MAX, Version};

pub(super) const FILE: &str = "states.log";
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
    /// True once the file of an earlier process is known to be intact, or is kept under another name.
    may_overwrite: bool,
}

/// The intact records of a file.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) records: Vec<SavedState>,
    /// True if the file has other bytes too, or lacks its first ones.
    pub(super) is_damaged: bool,
}

impl StateFile {
    /// Names the file `states.log` in a folder, without touching either.
    pub fn new(folder: &Path) -> Self {
        StateFile {
            path: folder.join(FILE),
            file: None,
            appended_bytes: 0,
            may_overwrite: false,
        }
    }

    /// Returns the intact records, oldest first. The last record of a key is valid. A missing file has none.
    ///
    /// # Errors
    /// The file cannot be read, or nothing in it is intact. [`replace`](StateFile::replace) works even then.
    pub fn load(&self) -> io::Result<Vec<SavedState>> {
        let Some(bytes) = self.bytes()? else {
            return Ok(Vec::new());
        };
        let records = decode(&bytes).records;
        if records.is_empty() && !bytes.starts_with(MAGIC) {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!("{FILE} is damaged"),
            ));
        }
        Ok(records)
    }

    /// Returns the path of the file.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns true if the file was damaged. It is then kept under a name that ends in `.damaged`, and written anew with
    /// its intact records. If that fails, the first [`replace`](StateFile::replace) does it. Call this before any write.
    ///
    /// # Errors
    /// The file cannot be read.
    pub fn repair(&mut self) -> io::Result<bool> {
        let contents = self.read()?;
        if contents.is_damaged {
            let _tried_again_later = self.replace(contents.records);
            // The caller's first write replaces the file, as it does without damage.
            self.file = None;
        }
        Ok(contents.is_damaged)
    }

    /// Returns the intact records, and tells whether the file is damaged.
    pub(super) fn read(&self) -> io::Result<Contents> {
        Ok(self.bytes()?.as_deref().map(decode).unwrap_or_default())
    }

    fn bytes(&self) -> io::Result<Option<Vec<u8>>> {
        match fs::read(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            bytes => bytes.map(Some),
        }
    }

    /// Gives a damaged file a second name, which depends on its content. A link needs no space.
    fn keep_if_damaged(&self) -> io::Result<()> {
        let bytes = self.bytes()?.unwrap_or_default();
        if bytes.iter().all(|&byte| byte == 0) || !decode(&bytes).is_damaged {
            return Ok(());
        }
        let hash = XxHash64::oneshot(0, &bytes);
        let kept = with_suffix(&self.path, &format!(".{hash:016x}.damaged"));
        if kept.exists() {
            return Ok(());
        }
        fs::hard_link(&self.path, &kept).or_else(|_| replace(&kept, |file| file.write_all(&bytes)))
    }

    /// Returns true if the next write has to be [`StateFile::replace`]. `valid_bytes` is the length of all states.
    pub fn needs_replacing(&self, valid_bytes: usize) -> bool {
        self.file.is_none() || self.appended_bytes > 4 * valid_bytes + SLACK_BYTES
    }

    /// Replaces the file atomically and durably. If an earlier process has left it damaged, it is kept under a name that
    /// ends in `.damaged`.
    pub fn replace(&mut self, records: impl IntoIterator<Item = SavedState>) -> io::Result<()> {
        self.file = None;
        if !self.may_overwrite {
            self.keep_if_damaged()?;
            self.may_overwrite = true;
        }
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
        let length = file.metadata()?.len();
        file.write_all(&bytes).inspect_err(|_| {
            // A full disk can take a part of a record, which the next start would report as damage.
            let _ = file.set_len(length);
        })?;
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
pub(crate) fn replace(
    path: &Path,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let folder = path
        .parent()
        .filter(|folder| !folder.as_os_str().is_empty())
        .unwrap_or(Path::new("."));
    create_folder(folder)?;
    let temporary = with_suffix(path, ".new");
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
    sync_folder(folder)
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Creates a folder and its missing parents durably.
pub(crate) fn create_folder(folder: &Path) -> io::Result<()> {
    let missing = folder.ancestors().take_while(|path| !path.exists()).count();
    if missing == 0 {
        return Ok(());
    }
    fs::create_dir_all(folder)?;
    let folder = folder.canonicalize()?;
    for parent in folder.ancestors().skip(1).take(missing) {
        match sync_folder(parent) {
            // A user may be allowed to add to a folder, but not to open it.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            synced => synced?,
        }
    }
    Ok(())
}

/// Makes the names in a folder durable. Systems other than Unix cannot open a folder.
fn sync_folder(folder: &Path) -> io::Result<()> {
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

fn decode(bytes: &[u8]) -> Contents {
    let mut contents = Contents {
        records: Vec::new(),
        is_damaged: !bytes.starts_with(MAGIC),
    };
    let mut rest = bytes.get(MAGIC.len()..).unwrap_or_default();
    let mut length_max = usize::MAX;
    while !rest.is_empty() {
        if let Some(record) = take_record(&mut rest, length_max) {
            contents.records.push(record);
            length_max = usize::MAX;
        } else {
            // The search tries each byte, so it computes no checksum of more than a handover's longest state.
            contents.is_damaged = true;
            length_max = STATE_BYTES_MAX;
            rest = &rest[1..];
        }
    }
    contents
}

fn take_record(rest: &mut &[u8], length_max: usize) -> Option<SavedState> {
    let length = u32::from_le_bytes(*rest.first_chunk()?) as usize;
    if length > length_max {
        return None;
    }
    let (mut record, mut after) = rest.split_at_checked(HEAD_BYTES.checked_add(length)?)?;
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
    fn a_file_that_is_cut_or_damaged_gives_its_other_records() {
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
            let mut others = records.to_vec();
            others.remove(before.len());
            assert_eq!(file.load().unwrap(), others, "damaged at {at}");
        }
        fs::write(&file.path, "other").unwrap();
        assert!(file.load().is_err());
    }

    #[test]
    fn a_repair_keeps_the_damaged_file_and_reports_it_once() {
        let folder = tempfile::tempdir().unwrap();
        let new = || StateFile::new(folder.path());
        assert!(!new().repair().unwrap());
        new().replace([record(1, 1), record(2, 2)]).unwrap();
        let mut bytes = fs::read(new().path()).unwrap();
        bytes[MAGIC.len() + HEAD_BYTES] ^= 1;
        fs::write(new().path(), bytes).unwrap();
        let mut file = new();
        assert!(file.repair().unwrap() && file.needs_replacing(0));
        assert!(!new().repair().unwrap());
        assert_eq!(file.load().unwrap(), [record(2, 2)]);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 2);
    }

    #[test]
    #[ignore = "needs root, to mount a file system"]
    fn a_full_disk_leaves_no_damage() {
        let folder = tempfile::tempdir().unwrap();
        let run = |program, arguments: &[&str]| {
            let mut command = std::process::Command::new(program);
            let status = command.args(arguments).arg(folder.path()).status();
            assert!(status.unwrap().success(), "{program}");
        };
        run("mount", &["-t", "tmpfs", "-o", "size=64k", "tmpfs"]);
        let mut file = StateFile::new(folder.path());
        file.replace([record(1, 1)]).unwrap();
        let appended = file.append(vec![record(2, 2); 10_000]);
        let contents = file.read().unwrap();
        run("umount", &["--lazy"]);
        assert_eq!(appended.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert!(!contents.is_damaged);
        assert_eq!(contents.records, [record(1, 1)]);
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
