//! Batches that another member may have sent already. They are read again with the same ranges and times.

use std::io;

use super::{Begin, State, Tail};
use crate::Position;

impl Tail {
    /// Sets the batches that follow the first one and have to be repeated unchanged. A last position without an intent
    /// is the end of the lines that the previous owner has in its log.
    pub(crate) fn repeat(&mut self, batches: Vec<Position>) {
        if !batches.is_empty() {
            self.pending.repeats = batches.into();
        }
    }

    /// Prepares the next batch that has to be repeated unchanged, once the one before it is
    /// accepted.
    pub(super) fn begin_repeat(&mut self) {
        let Some(next) = self.pending.repeats.front().copied() else {
            return;
        };
        let Some(open) = self.state.open_mut() else {
            return;
        };
        let position = open.follower.position();
        if position.intent.is_some() {
            return;
        }
        let Some(intent) = next.intent else {
            return self.pending.repeats.clear();
        };
        // A file that was truncated, or replaced by one with the same inode, begins again.
        let is_next_file =
            position.identity.inode != next.identity.inode || next.offset < position.offset;
        if is_next_file && self.accepted > 0 {
            // The previous owner had finished this file.
            self.pending.repeats.pop_front();
            self.continue_at(next);
        } else if open.passes_nuls_to(next.offset) {
            self.pending.repeats.pop_front();
            open.follower.handle_intent(intent);
        } else {
            // The file has changed, so no batch can be repeated unchanged.
            self.pending.repeats.clear();
        }
    }

    /// Handles a file that was opened in the place of one that is gone, although batches of that one were to be
    /// repeated. The previous owner sends those from its log. If it has read this file too, the repeats go on with its
    /// batches of this file.
    pub(super) fn skip_gone_repeats(&mut self) -> io::Result<()> {
        let Some(open) = self.state.open_mut() else {
            return Ok(());
        };
        let position = open.follower.position();
        if self.pending.repeats.is_empty() || position.offset > 0 || position.intent.is_some() {
            return Ok(());
        }
        let is_in_this_file = |batch: &Position| {
            let is_same = batch.identity.inode == position.identity.inode
                && batch.fingerprint.matches(&open.head);
            is_same && batch.intent.is_some()
        };
        let begins_this_file = |batch: &Position| batch.offset == 0 && is_in_this_file(batch);
        if let Some(at) = self.pending.repeats.iter().rposition(begins_this_file) {
            self.pending.repeats.drain(..at);
            if let Some(intent) = self
                .pending
                .repeats
                .pop_front()
                .and_then(|batch| batch.intent)
            {
                open.follower.handle_intent(intent);
            }
            return Ok(());
        }
        // The first lines of this file may have been in the last batch of the file that is gone.
        if let Some(at) = self.pending.repeats.iter().position(is_in_this_file) {
            let batch = self.pending.repeats[at];
            self.pending.repeats.drain(..=at);
            self.continue_at(batch);
            return self.open_next();
        }
        // Only so many batches are announced, and the previous owner may have read further.
        match std::mem::take(&mut self.pending.repeats)
            .pop_back()
            .filter(|last| last.intent.is_none())
        {
            Some(end) => {
                self.continue_at(end);
                self.open_next()
            }
            None => Ok(()),
        }
    }

    /// Leaves the open file for another position.
    fn continue_at(&mut self, position: Position) {
        if let Some(open) = self.state.open() {
            self.claims.leave(open.follower.position());
        }
        self.pending.waiting.clear();
        self.state = State::Closed(Begin::At(position));
    }
}
