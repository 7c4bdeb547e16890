//! A store for the objects of one selection. A watcher keeps it up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use tokio_util::sync::{CancellationToken, DropGuard};

use super::api::Api;
use super::object::{Object, Selection};
use super::stored::Stored;
use super::watcher::{Change, Watcher};

/// The objects by `namespace/name`, or by name for cluster-wide objects.
type Objects<T> = BTreeMap<Arc<str>, Slot<T>>;

/// The kinds and keys of the objects that have changed since their reader last took them.
pub(crate) type ChangedKeys = Mutex<BTreeSet<(&'static str, Arc<str>)>>;

struct Slot<T> {
    stored: Stored<T>,
    /// The object that callers have got. While one holds it, the others get the same, so they can compare pointers.
    lent: Weak<T>,
}

/// The current state of the selected objects. The watch ends when the last handle is dropped.
pub struct Store<T> {
    inner: Arc<Inner<T>>,
    _watch: DropGuard,
}

struct Inner<T> {
    api: Weak<Api>,
    contents: Mutex<Contents<T>>,
    tally: Tally,
}

struct Contents<T> {
    objects: Objects<T>,
    /// The objects from the pages of a list that is not complete yet.
    listed: Objects<T>,
    is_complete: bool,
    /// True if the server has listed the objects or refused to, at least once.
    has_answered: bool,
    trouble: Option<String>,
    /// A number that increases with each change of an object.
    generation: u64,
    subscribers: Vec<Weak<ChangedKeys>>,
}

/// Counters for the changes of objects.
#[derive(Debug, Default)]
pub struct Tally {
    /// The number of objects that were added.
    pub added: AtomicU64,
    /// The number of updates.
    pub updated: AtomicU64,
    /// The number of objects that were deleted.
    pub deleted: AtomicU64,
}

impl<T: Object> Store<T> {
    pub(super) fn start(api: &Arc<Api>, selection: Selection) -> Self {
        let contents = Contents {
            objects: BTreeMap::new(),
            listed: BTreeMap::new(),
            is_complete: false,
            has_answered: false,
            trouble: None,
            generation: 0,
            subscribers: Vec::new(),
        };
        let inner = Arc::new(Inner {
            api: Arc::downgrade(api),
            contents: Mutex::new(contents),
            tally: Tally::default(),
        });
        let stop = CancellationToken::new();
        let (kept, stopped) = (inner.clone(), stop.clone());
        // The watcher keeps the API alive, but only until the store is dropped, which stops this
        // task.
        let mut watcher = Watcher::<T>::new(api.clone(), selection, None);
        alloy_system::spawn(alloy_system::essential(async move {
            loop {
                tokio::select! {
                    () = stopped.cancelled() => return,
                    change = watcher.next() => {
                        kept.lock().has_answered |= watcher.is_refused();
                        kept.handle(change);
                    }
                }
            }
        }));
        Store {
            inner,
            _watch: stop.drop_guard(),
        }
    }

    /// Returns a number that increases with each change of an object.
    pub fn generation(&self) -> u64 {
        self.inner.lock().generation
    }

    /// Returns true if all objects are known.
    pub fn is_complete(&self) -> bool {
        self.inner.lock().is_complete
    }

    /// Returns true if all objects are known, or the server has refused to list them. Readiness waits for this, and not
    /// for [`Store::is_complete`], because a refusal lasts until a person acts.
    pub fn has_answered(&self) -> bool {
        self.inner.lock().has_answered
    }

    /// Returns the reason why the store may be out of date, if there is one.
    pub fn trouble(&self) -> Option<String> {
        self.inner.lock().trouble.clone()
    }

    /// Returns the object with this key.
    pub fn get(&self, key: &str) -> Option<Arc<T>> {
        self.inner.lock().objects.get_mut(key).map(Slot::lend)
    }

    /// Returns all objects with their keys.
    pub fn all(&self) -> Vec<(Box<str>, Arc<T>)> {
        self.inner
            .lock()
            .objects
            .iter_mut()
            .map(|(key, slot)| (Box::from(&**key), slot.lend()))
            .collect()
    }

    pub(crate) fn stored(&self, key: &str) -> Option<Stored<T>> {
        Some(self.inner.lock().objects.get(key)?.stored.clone())
    }

    pub(crate) fn keys(&self) -> Vec<Arc<str>> {
        self.inner.lock().objects.keys().cloned().collect()
    }

    /// Applies a change as if the watcher had reported it.
    #[cfg(test)]
    pub(crate) fn handle(&self, change: Change<T>) {
        self.inner.handle(change);
    }

    /// Notes each further change in `changed`, as long as that exists.
    pub(crate) fn subscribe(&self, changed: &Arc<ChangedKeys>) {
        let subscribers = &mut self.inner.lock().subscribers;
        subscribers.retain(|other| other.strong_count() > 0);
        subscribers.push(Arc::downgrade(changed));
    }

    /// Returns the counters for the changes of objects.
    pub(crate) fn tally(&self) -> &Tally {
        &self.inner.tally
    }
}

impl<T: Object> Inner<T> {
    fn handle(&self, change: Change<T>) {
        let mut contents = self.lock();
        let generation = contents.generation;
        let is_event = matches!(change, Change::Applied(..) | Change::Deleted(..));
        let trouble = match change {
            Change::Page {
                is_first,
                items,
                complete,
            } => {
                if is_first {
                    contents.listed.clear();
                }
                for (object, _) in items {
                    let (key, object) = contents.share(object);
                    contents.listed.insert(key, object);
                }
                if complete.is_some() {
                    self.replace(&mut contents);
                }
                None
            }
            Change::Applied(object, _) => {
                let (key, object) = contents.share(object);
                let old = contents.objects.remove(&key);
                self.count(&mut contents, &key, old.as_ref(), Some(&object));
                contents.objects.insert(key, object);
                None
            }
            Change::Deleted(mut object, _) => {
                let key = key(&mut object);
                let old = contents.objects.remove(&key);
                self.count(&mut contents, &key, old.as_ref(), None);
                None
            }
            Change::Reached(_) => None,
            Change::Trouble(error) => {
                if contents.trouble.is_none() {
                    tracing::warn!(
                        problem = false,
                        kind = T::PLURAL,
                        error,
                        "cannot watch the Kubernetes API, trying again"
                    );
                }
                Some(error)
            }
        };
        if trouble.is_none() && contents.trouble.is_some() {
            tracing::info!(kind = T::PLURAL, "the Kubernetes API is watched again");
        }
        if is_event && contents.generation == generation && contents.trouble.is_none() {
            // Only fields that nobody reads have changed.
            return;
        }
        contents.trouble = trouble;
        drop(contents);
        if let Some(api) = self.api.upgrade() {
            api.handle_change();
        }
    }

    /// Replaces the objects by those of a complete list. Objects that are not in the list no longer
    /// exist.
    fn replace(&self, contents: &mut Contents<T>) {
        let new = std::mem::take(&mut contents.listed);
        let old = std::mem::take(&mut contents.objects);
        for (key, object) in &new {
            self.count(contents, key, old.get(key), Some(object));
        }
        for (key, object) in &old {
            if !new.contains_key(key) {
                self.count(contents, key, Some(object), None);
            }
        }
        // A map that is collected at once has no room to spare.
        contents.objects = new.into_iter().collect();
        contents.is_complete = true;
        contents.has_answered = true;
    }

    fn count(
        &self,
        contents: &mut Contents<T>,
        key: &Arc<str>,
        old: Option<&Slot<T>>,
        new: Option<&Slot<T>>,
    ) {
        let counter = match (old, new) {
            (Some(old), Some(new)) if old.stored == new.stored => return,
            (Some(_), Some(_)) => &self.tally.updated,
            (None, Some(_)) => &self.tally.added,
            (Some(_), None) => &self.tally.deleted,
            (None, None) => return,
        };
        counter.fetch_add(1, Relaxed);
        contents.generation += 1;
        for changed in contents.subscribers.iter().filter_map(Weak::upgrade) {
            let mut changed = changed.lock().unwrap_or_else(PoisonError::into_inner);
            changed.insert((T::PLURAL, key.clone()));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Contents<T>> {
        // The data is consistent after every step, so a poisoned lock can be used.
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T: Object> Contents<T> {
    /// Returns the object with its key. If none of the used fields has changed, the old object is
    /// returned.
    fn share(&self, mut object: T) -> (Arc<str>, Slot<T>) {
        let mut key = key(&mut object);
        // The replicas of a workload have similar names.
        let neighbours = [&self.objects, &self.listed]
            .into_iter()
            .flat_map(|objects| {
                let next = objects.range(key.clone()..).next();
                next.into_iter()
                    .chain(objects.range(..key.clone()).next_back())
            });
        let mut slot = Slot {
            stored: Stored::new(object, neighbours.map(|(_, slot)| &slot.stored)),
            lent: Weak::new(),
        };
        if let Some((old_key, old)) = self.objects.get_key_value(&key) {
            key = old_key.clone();
            if old.stored == slot.stored {
                slot.stored = old.stored.clone();
                slot.lent = old.lent.clone();
            }
        }
        (key, slot)
    }
}

impl<T: Object> Slot<T> {
    fn lend(&mut self) -> Arc<T> {
        self.lent.upgrade().unwrap_or_else(|| {
            let object = self.stored.read();
            self.lent = Arc::downgrade(&object);
            object
        })
    }
}

fn key<T: Object>(object: &mut T) -> Arc<str> {
    let meta = object.meta();
    key_of(&meta.namespace, &meta.name).into()
}

/// Returns the key of an object. For cluster-wide objects, the namespace is empty.
pub(crate) fn key_of(namespace: &str, name: &str) -> String {
    if namespace.is_empty() {
        name.to_owned()
    } else {
        format!("{namespace}/{name}")
    }
}
