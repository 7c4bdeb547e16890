//! The questions that the members of a cluster ask each other's ledgers, and their answers.
//!
//! ```text
//! question: | inode (u64) | stream (u64) | time of creation, or 0 (u64) | hash of the path (u64) |
//! answer:   | same time of creation (u8) | position, or nothing (u8 + bytes) | path of the reader ...
//! ```
//! A ledger that does not know the file gives an empty answer.

use std::ffi::OsStr;
use std::num::NonZeroU64;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use bytes::{Buf as _, BufMut as _};
use twox_hash::XxHash64;

use super::{Claims, Ledger, lock};
use crate::Position;

/// The question whether a file was read under another path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Question {
    pub(crate) inode: u64,
    stream: u64,
    birth: Option<NonZeroU64>,
    path_hash: u64,
}

/// The entry that a member has for the file.
#[derive(Debug)]
pub(crate) struct Answer {
    /// The path under which it was read.
    pub(crate) reader: PathBuf,
    /// The position at which it was left; `None` while it is being read.
    pub(crate) left_at: Option<Position>,
    /// True if both members know the time of its creation. It is the same then.
    pub(crate) has_same_birth: bool,
}

impl Ledger {
    /// Answers the question of another member. A file that was left belongs to that member from now on.
    pub(crate) fn answer(&self, question: &[u8]) -> Vec<u8> {
        let Some(question) = Question::decode(question) else {
            return Vec::new();
        };
        let mut files = lock(&self.files);
        let Some(entry) = files.get_mut(&(question.inode, question.stream)) else {
            return Vec::new();
        };
        let births = entry.birth.zip(question.birth);
        let is_other_file = births.is_some_and(|(own, asked)| own != asked);
        // The state of a path says where it continues. The lines behind that may never be delivered.
        if is_other_file || hash_of(&entry.reader) == question.path_hash {
            return Vec::new();
        }
        entry.is_taken = entry.left_at.is_some();
        let position = entry.left_at.as_deref().map(|position| Position {
            intent: None,
            ..*position
        });
        let position = position
            .map(|position| position.encode())
            .unwrap_or_default();
        let mut answer = vec![u8::from(births.is_some()), position.len() as u8];
        answer.put_slice(&position);
        answer.put_slice(entry.reader.as_os_str().as_bytes());
        answer
    }
}

impl Claims {
    /// Returns the question about the file at this tail's path.
    pub(crate) fn question(&self, inode: u64, birth: Option<NonZeroU64>) -> Question {
        Question {
            inode,
            stream: self.stream,
            birth,
            path_hash: hash_of(&self.path),
        }
    }

    /// Returns true if another member reads on in the file with these first bytes, from this position or an earlier one.
    pub(crate) fn is_taken(&self, position: &Position, head: &[u8]) -> bool {
        let files = self.lock();
        let entry = files.get(&(position.identity.inode, self.stream));
        let left_at = entry
            .filter(|entry| entry.is_taken)
            .and_then(|entry| entry.left_at.as_ref());
        left_at.is_some_and(|at| {
            (1..=position.offset).contains(&at.offset) && at.fingerprint.matches(head)
        })
    }
}

impl Question {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let birth = self.birth.map_or(0, NonZeroU64::get);
        let numbers = [self.inode, self.stream, birth, self.path_hash];
        numbers.into_iter().flat_map(u64::to_le_bytes).collect()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        Some(Question {
            inode: bytes.try_get_u64_le().ok()?,
            stream: bytes.try_get_u64_le().ok()?,
            birth: NonZeroU64::new(bytes.try_get_u64_le().ok()?),
            path_hash: bytes.try_get_u64_le().ok()?,
        })
    }
}

impl Answer {
    /// Returns `None` for an empty or damaged answer.
    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        let has_same_birth = bytes.try_get_u8().ok()? == 1;
        let length = usize::from(bytes.try_get_u8().ok()?);
        let left_at = match bytes.split_off(..length)? {
            [] => None,
            position => Some(Position::decode(position)?),
        };
        Some(Answer {
            reader: OsStr::from_bytes(bytes).into(),
            left_at,
            has_same_birth,
        })
    }
}

fn hash_of(path: &Path) -> u64 {
    XxHash64::oneshot(0, path.as_os_str().as_bytes())
}
