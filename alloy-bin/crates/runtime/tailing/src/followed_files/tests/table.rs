//! A stand-in for the shard.

use super::*;

/// A cluster with one member. The test can also create turns itself, and see the reports of the
/// component.
#[derive(Clone, Default)]
pub(super) struct Table(pub(super) Arc<Seats>);

#[derive(Default)]
pub(super) struct Seats {
    turns: Mutex<VecDeque<Turn>>,
    pub(super) keys: Mutex<BTreeSet<u64>>,
    pub(super) states: Mutex<BTreeMap<u64, Bytes>>,
    pub(super) stopped: Mutex<BTreeSet<u64>>,
    changed: Notify,
}

impl Table {
    pub(super) fn give(&self, turn: Turn) {
        self.0.turns.lock().unwrap().push_back(turn);
        self.0.changed.notify_waiters();
        self.0.changed.notify_one();
    }

    pub(super) async fn wait_for_stopped(&self, key: u64) {
        let wait = async {
            while !self.0.stopped.lock().unwrap().contains(&key) {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        tokio::time::timeout(PATIENCE, wait)
            .await
            .expect("it stops");
    }
}

impl Turns for Table {
    fn restore(&mut self, _bookmarks: &Bookmarks, _predecessors: &mut Predecessors) {}

    fn set_files(&self, files: &BTreeMap<u64, Named>) {
        let new: BTreeSet<u64> = files.keys().copied().collect();
        let old = std::mem::replace(&mut *self.0.keys.lock().unwrap(), new.clone());
        for key in new.difference(&old) {
            self.give(Turn::Start {
                key: *key,
                state: None,
                origin: Origin::Fresh,
            });
        }
        for key in old.difference(&new) {
            self.give(Turn::Stop { key: *key });
        }
    }

    async fn next(&mut self) -> Turn {
        loop {
            let changed = self.0.changed.notified();
            if let Some(turn) = self.0.turns.lock().unwrap().pop_front() {
                return turn;
            }
            changed.await;
        }
    }

    fn begin(&self, _key: u64, _state: Option<&Bytes>, _from_ns: i64) -> Option<BegunPeriod> {
        None
    }

    fn keeper(&self) -> Option<Keeper> {
        None
    }

    fn can(&self, _key: u64) -> bool {
        false
    }

    fn report_unreadable(&mut self, _errors: Vec<(u64, String)>) -> Vec<u64> {
        Vec::new()
    }

    async fn close(self) {}

    fn stopped_for_good(&self, key: u64, state: Option<Bytes>) {
        self.stopped(key, state);
    }

    fn stopped(&self, key: u64, state: Option<Bytes>) {
        self.0.stopped.lock().unwrap().insert(key);
        if let Some(state) = state {
            self.0.states.lock().unwrap().insert(key, state);
        }
    }

    fn progress(&self, key: u64, position: Position, _sequence: u64) {
        self.0.states.lock().unwrap().insert(key, position.encode());
    }
}
