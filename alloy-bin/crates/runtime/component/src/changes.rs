//! Events of components that the graph has not handled yet, by the components' full ids.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use tokio::sync::Notify;

/// Collects events and wakes the graph.
#[derive(Default)]
pub struct Changes {
    news: Mutex<News>,
    changed: Notify,
}

/// The events since the graph last looked, as the ids of the components concerned.
#[derive(Default, PartialEq)]
pub struct News {
    /// Components whose exports have changed.
    pub exports: BTreeSet<Arc<str>>,
    /// Components that have ended although nobody has told them to stop.
    pub ended: BTreeSet<Arc<str>>,
    /// Components whose back-off is over, so that they can be built again.
    pub due: BTreeSet<Arc<str>>,
    /// New texts that `import` blocks have fetched, with their names, if they differ from the previous
    /// ones.
    pub imports: BTreeMap<String, Vec<(String, Arc<str>)>>,
    /// The time of the first event.
    pub since: Option<Instant>,
}

impl Changes {
    /// Adds an event and wakes the graph.
    pub fn note(&self, write: impl FnOnce(&mut News)) {
        let mut news = self.news.lock().expect("no code panics while holding it");
        write(&mut news);
        news.since.get_or_insert_with(Instant::now);
        drop(news);
        self.changed.notify_one();
    }

    /// Returns true if the component's exports have changed and the graph has not taken this event yet.
    pub fn has_exports_of(&self, id: &str) -> bool {
        self.news
            .lock()
            .expect("no code panics while holding it")
            .exports
            .contains(id)
    }

    /// Waits for events and takes all of them. Cancelling this loses none.
    pub async fn next(&self) -> News {
        loop {
            let news =
                std::mem::take(&mut *self.news.lock().expect("no code panics while holding it"));
            if news != News::default() {
                return news;
            }
            self.changed.notified().await;
        }
    }
}
