//! [`Job`]: all that is needed to start a discovered target. A member keeps the URL, the labels and the HTTP client only
//! for the targets that it scrapes.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::preparation::{Preparation, Prepared};
use super::{Options, Pace, Way};
use alloy_component::{Fanout, SharedTarget};
use alloy_formats::telemetry::SampleBatch;

/// The settings of a `prometheus.scrape` component, or of one endpoint of a monitor.
pub(super) struct Job {
    pub(super) preparation: Preparation,
    clients: Mutex<Clients>,
}

/// The settings that can change without changing the keys of the targets.
#[derive(Clone)]
pub(super) struct JobSettings {
    pub(super) options: Arc<Options>,
    pub(super) receivers: Fanout<SampleBatch>,
    /// The number of targets, if it is above `target_limit`.
    pub(super) excess: Option<usize>,
}

struct Clients {
    settings: JobSettings,
    by_pace: HashMap<Pace, Arc<Way>>,
    /// The newest client. The next one takes over its connections if it can.
    last: Option<Arc<Way>>,
}

impl Job {
    /// Creates a job, which takes over the connections of `before`.
    pub(super) fn new(
        preparation: Preparation,
        settings: JobSettings,
        before: Option<&Job>,
    ) -> Self {
        let clients = Mutex::new(Clients {
            settings,
            by_pace: HashMap::new(),
            last: before.and_then(|job| job.clients().last.clone()),
        });
        Job {
            preparation,
            clients,
        }
    }

    /// Replaces the settings. Returns true if they have changed.
    pub(super) fn configure(&self, settings: JobSettings) -> bool {
        let mut clients = self.clients();
        let old = &clients.settings;
        let is_same = old.options == settings.options
            && old.receivers.leads_to(&settings.receivers)
            && old.excess == settings.excess;
        clients.settings = settings;
        if !is_same {
            clients.by_pace.clear();
        }
        !is_same
    }

    /// Prepares a target that this job has accepted before.
    pub(super) fn prepare_again(&self, target: &SharedTarget) -> Prepared {
        let prepared = self.preparation.prepare(target).ok().flatten();
        prepared.expect("neither a target nor a preparation ever changes")
    }

    /// Returns the client for the targets with this pace.
    pub(super) fn way(&self, pace: Pace) -> Arc<Way> {
        let mut clients = self.clients();
        if let Some(way) = clients.by_pace.get(&pace) {
            return way.clone();
        }
        let JobSettings {
            options,
            receivers,
            excess,
        } = &clients.settings;
        let settings = options.settings_for(excess.unwrap_or(0), pace);
        let way = Arc::new(Way::new(
            settings,
            receivers.clone(),
            clients.last.as_deref(),
        ));
        clients.by_pace.retain(|_, way| Arc::strong_count(way) > 1);
        clients.by_pace.insert(pace, way.clone());
        clients.last = Some(way.clone());
        way
    }

    fn clients(&self) -> MutexGuard<'_, Clients> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
