//! Reads the keys of components for diagnosis: their number, their names, and the sizes of targets.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::member::shard::Previewed;

use crate::lock::lock;
use crate::member::history::Change;
use crate::member::notes::Note;
use crate::member::sharing::Sharing;
use crate::service::Ownership;

/// The keys of one component in the whole cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyCount {
    /// The number of keys.
    pub count: usize,
    /// True for scrape targets, and false for files and containers.
    pub are_targets: bool,
    /// True if the members divide them.
    pub are_shared: bool,
}

impl Ownership {
    /// Returns the components that have keys, or can have some.
    pub fn key_counts(&self) -> BTreeMap<Arc<str>, KeyCount> {
        let mut counts = BTreeMap::new();
        for core in self.shards().all() {
            let keys = KeyCount {
                count: core.lock().names.len(),
                are_targets: core.labels.get().is_some(),
                are_shared: core.sharing == Sharing::Clustered,
            };
            counts.insert(core.component.clone(), keys);
        }
        counts
    }

    /// Returns the lowest keys of a component with their names.
    pub fn key_names(&self, component: &str, most: usize) -> Vec<(u64, Arc<str>)> {
        let Some(core) = self.shards().find(component) else {
            return Vec::new();
        };
        let inner = core.lock();
        let names = inner.names.iter().take(most);
        names.map(|(key, name)| (*key, name.clone())).collect()
    }

    /// Returns the name of a key.
    pub fn key_name(&self, component: &str, key: u64) -> Option<Arc<str>> {
        let core = self.shards().find(component)?;
        core.lock().names.get(&key).cloned()
    }

    /// Returns the labels of a target; `None` for files.
    pub fn key_labels(&self, component: &str, key: u64) -> Option<Vec<(String, String)>> {
        let core = self.shards().find(component)?;
        core.labels.get()?(key)
    }

    /// Returns the targets that this member scrapes, each with its samples if the last scrape has succeeded.
    pub fn target_sizes(&self, component: &str) -> Vec<(u64, Option<u64>)> {
        let Some(core) = self.shards().find(component) else {
            return Vec::new();
        };
        let notes = lock(&core.notes);
        let size = |(key, note): (&u64, &Note)| match note {
            Note::Fact(fact) => Some((*key, fact.samples.filter(|_| fact.error.is_none()))),
            Note::Time { .. } => None,
        };
        notes.iter().filter_map(size).collect()
    }

    /// Scrapes a target once from this member, whoever owns it.
    pub async fn preview(&self, component: &str, key: u64) -> Result<Previewed, String> {
        let core = self.shards().find(component);
        let scrape = core.and_then(|core| Some(core.preview.get()?(key)));
        scrape.ok_or("its component is gone")?.await
    }

    /// Adds an event of this member to the latest changes.
    pub fn note_change(&self, level: &'static str, what: &'static str, detail: String) {
        self.member().history().keep(Change {
            time: format!("{:.3}", jiff::Timestamp::now()),
            level,
            what,
            member: String::new(),
            detail,
        });
    }
}
