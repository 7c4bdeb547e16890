//! The request of a target, which is encoded once for all its scrapes.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use anyhow::bail;

use crate::fetch::{Fetched, Fetcher};
use crate::settings::Settings;
use crate::spec::Spec;
use alloy_http::KeptRequest;

/// Everything that a request needs, so that it can move to another task without its target.
pub(super) struct PageRequest {
    spec: Arc<Spec>,
    settings: Arc<Settings>,
    fetcher: Fetcher,
    kept: OnceLock<KeptRequest>,
    /// The size of the last page as it was received.
    received_bytes: AtomicUsize,
}

impl PageRequest {
    pub(super) fn new(spec: Arc<Spec>, settings: Arc<Settings>, fetcher: Fetcher) -> Self {
        PageRequest {
            spec,
            settings,
            fetcher,
            kept: OnceLock::new(),
            received_bytes: AtomicUsize::new(0),
        }
    }

    /// Gets the page. The caller applies the timeout.
    pub(super) async fn send(&self) -> anyhow::Result<Fetched> {
        if let Some(refusal) = &self.settings.refusal {
            bail!("{refusal}");
        }
        let url = self.spec.url.as_ref().map_err(Clone::clone)?;
        let Settings { accept, limits, .. } = &*self.settings;
        let kept = match self.kept.get() {
            Some(kept) => kept,
            None => {
                let kept = self.fetcher.keep_request(url, accept, limits)?;
                self.kept.get_or_init(|| kept)
            }
        };
        let last_bytes = self.received_bytes.load(Ordering::Relaxed);
        let getting = self.fetcher.get(url, accept, limits, kept, last_bytes);
        let fetched = getting.await?;
        self.received_bytes
            .store(fetched.received_bytes(), Ordering::Relaxed);
        Ok(fetched)
    }
}
