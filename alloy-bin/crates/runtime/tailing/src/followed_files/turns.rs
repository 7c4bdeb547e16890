//! The interface between the component and a [`LogShard`]: the files of this member, and the state for
//! their next owners.

use std::collections::BTreeMap;
use std::future::Future;

use bytes::Bytes;

use super::targets::Named;
use crate::predecessors::{Predecessors, is_behind};
use crate::tail::Slot;
use crate::{Bookmarks, Position};
use alloy_ownership::{Answerer, BegunPeriod, Keeper, LogShard, OwnPositions, Readers, Turn};

/// The functions of a [`LogShard`] that the component needs.
pub(super) trait Turns: Send + Sync {
    fn restore(&mut self, bookmarks: &Bookmarks, predecessors: &mut Predecessors);
    /// Notes a removed component whose shared files this one reads.
    fn add_predecessor(&self, _component: &str) {}
    /// Returns the readers of the other members, if the positions belong to a cluster.
    fn readers(&self, _answerer: Box<Answerer>) -> Option<Readers> {
        None
    }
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
    fn restore(&mut self, bookmarks: &Bookmarks, predecessors: &mut Predecessors) {
        LogShard::restore(self, || {
            let mut own = own_positions(bookmarks);
            own.inherit(predecessors.shared_states(), is_encoded_behind);
            own
        });
    }

    fn add_predecessor(&self, component: &str) {
        LogShard::add_predecessor(self, component);
    }

    fn readers(&self, answerer: Box<Answerer>) -> Option<Readers> {
        LogShard::readers(self, answerer)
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

fn is_encoded_behind(one: &[u8], other: &[u8]) -> bool {
    let both = Position::decode(one).zip(Position::decode(other));
    both.is_some_and(|(one, other)| is_behind(&one, &other))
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
