//! The work that a tail has beyond its open file. It has a box of its own, because there may be tens of thousands of
//! quiet files, and hardly any of them has such work.

use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::path::PathBuf;

use super::Begin;
use super::elsewhere::Inquiry;
use super::lingering::{Lingerer, Lingering};
use super::seam::Continuation;
use crate::Position;
use crate::content::Opened;
use crate::disk::{self, Seen};
use alloy_system::Condition;

#[derive(Debug, Default)]
pub(super) struct Parts {
    /// Files to read after the open one, oldest first, each with the place where reading begins.
    pub(super) waiting: VecDeque<(Opened, Begin)>,
    /// The part of the batch in progress that lies in the next file.
    pub(super) continuation: Option<Box<Continuation>>,
    /// The result of the last search, while the file at the path is empty.
    pub(super) empty: Option<EmptyFiles>,
    /// The rotated files that are still read.
    pub(super) lingering: Option<Box<Lingering>>,
    /// This is set if the tail reads such a file instead of following its path.
    pub(super) lingerer: Option<Lingerer>,
    /// Batches that another member may have sent already. They are repeated unchanged: each has a
    /// position and an intent.
    pub(super) repeats: VecDeque<Position>,
    /// The position at which the open file was seen truncated, until the next file is open.
    pub(super) truncated: Option<Position>,
    /// The question to the other members about the file at the path.
    pub(super) inquiry: Option<Box<Inquiry>>,
    /// True once the log reports that NUL bytes are left out.
    pub(super) are_nuls_said: bool,
    /// This is raised while the bytes of the file give no lines.
    pub(super) not_text: Option<Condition>,
}

/// The files that follow the open one, none of which has a line.
#[derive(Debug)]
pub(super) struct EmptyFiles {
    pub(super) at_path: Seen,
    pub(super) rotated: Vec<PathBuf>,
}

impl EmptyFiles {
    /// Returns true if another search would find the same.
    pub(super) fn are_unchanged(&self, at_path: &Seen) -> bool {
        let is_empty = |path: &PathBuf| disk::look(path).is_ok_and(|seen| seen.size == 0);
        self.at_path == *at_path && self.rotated.iter().all(is_empty)
    }
}

static NONE: Parts = Parts {
    waiting: VecDeque::new(),
    continuation: None,
    empty: None,
    lingering: None,
    lingerer: None,
    repeats: VecDeque::new(),
    truncated: None,
    inquiry: None,
    are_nuls_said: false,
    not_text: None,
};

/// The parts. The box is allocated with the first change.
#[derive(Debug, Default)]
pub(super) struct Pending(Option<Box<Parts>>);

impl Pending {
    /// Frees the box if it has nothing.
    pub(super) fn shrink(&mut self) {
        let Parts {
            waiting,
            continuation,
            empty,
            lingering,
            lingerer,
            repeats,
            truncated,
            inquiry,
            are_nuls_said,
            not_text,
        } = &**self;
        let has_work =
            !waiting.is_empty() || !repeats.is_empty() || continuation.is_some() || empty.is_some();
        let lingers = lingering.is_some() || lingerer.is_some();
        let has_work = has_work || inquiry.is_some();
        if !has_work && !lingers && !are_nuls_said && not_text.is_none() && truncated.is_none() {
            self.0 = None;
        }
    }
}

impl Deref for Pending {
    type Target = Parts;

    fn deref(&self) -> &Parts {
        self.0.as_deref().unwrap_or(&NONE)
    }
}

impl DerefMut for Pending {
    fn deref_mut(&mut self) -> &mut Parts {
        self.0.get_or_insert_default()
    }
}
