//! The interface between the component and a [`LogShard`]: the files of this member, and the state for
//! their next owners.

use std::collections::BTreeMap;
use std::future::Future;

use bytes::Bytes;

use super::targets::Named;
use crate::tail::Slot;
use crate::{Bookmarks, Position};
use alloy_ownership::{BegunPeriod, Keeper, LogShard, OwnPositions, Turn};

/// The functions of a [`LogShard`] that the component needs.
pub(super) trait Turns: Send + Sync {
    fn restore(&mut self, bookmarks: &Bookmarks);
    fn set_files(&self, files: &BTreeMap<u64, Named>);
    fn next(&mut self) -> impl Future<Output = Turn> + Send;
    /// Returns a keeper if the positions belong to a cluster.
    fn keeper(&self) -> Option<Keeper>;
    fn begin(&self, key: u64, state: Option<&Bytes>, from_ns: i64) -> Option<BegunPeriod>;
    fn progress(&self, key: u64, position: Position, sequence: u64);
    fn stopped(&self, key: u64, state: Option<Bytes>);
    fn stopped_for_good(&self, key: u64, state: Option<Bytes>);
    fn report_unreadable(&mut self, errors: Vec<(u64, String)>) -> Vec<u64>;
    fn can(&self, key: u64) -> bool;
    fn close(self) -> impl Future<Output = ()> + Send;
}

impl Turns for LogShard {
    fn restore(&mut self, bookmarks: &Bookmarks) {
        LogShard::restore(self, || own_positions(bookmarks));
    }

    fn set_files(&self, files: &BTreeMap<u64, Named>) {
        LogShard::set_files(
            self,
            files
                .iter()
                .map(|(key, file)| (*key, &file.path, &file.source.labels)),
        );
    }

    fn next(&mut self) -> impl Future<Output = Turn> + Send {
        LogShard::next(self)
    }

    fn keeper(&self) -> Option<Keeper> {
        self.shares_positions().then(|| self.shard().keeper())
    }

    fn begin(&self, key: u64, state: Option<&Bytes>, from_ns: i64) -> Option<BegunPeriod> {
        self.begin_period(key, state, from_ns)
    }

    fn progress(&self, key: u64, position: Position, sequence: u64) {
        let offered = position.intent.map(|intent| (sequence, intent.base_ns));
        self.shard()
            .note_custody(key, position.encode(), position.last_ns, offered);
    }

    fn stopped(&self, key: u64, state: Option<Bytes>) {
        self.shard().end_period(key, state);
    }

    fn stopped_for_good(&self, key: u64, state: Option<Bytes>) {
        self.shard().stopped_for_good(key, state);
    }

    fn report_unreadable(&mut self, errors: Vec<(u64, String)>) -> Vec<u64> {
        LogShard::report_unreadable(self, errors)
    }

    fn can(&self, key: u64) -> bool {
        self.shard().can(key)
    }

    fn close(self) -> impl Future<Output = ()> + Send {
        LogShard::close(self)
    }
}

/// Returns the bookmarks as positions for the cluster.
fn own_positions(bookmarks: &Bookmarks) -> OwnPositions {
    let mut own = OwnPositions::default();
    if bookmarks.were_saved_alone() {
        own.replace_states();
    }
    // The journal has no paths. For a file that also has a bookmark, the entry below replaces this one.
    for noted in bookmarks.recovered() {
        own.add(noted.key, &noted.position.encode(), noted.position.last_ns);
    }
    for (key, bookmark) in bookmarks
        .iter()
        .filter(|(_, bookmark)| !Slot::has_path(&bookmark.path))
    {
        let position = bookmarks
            .find(key, &bookmark.path)
            .unwrap_or(bookmark.position);
        own.add_file(key, &bookmark.path, &position.encode(), position.last_ns);
    }
    own
}
