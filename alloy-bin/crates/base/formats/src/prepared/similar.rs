//! Prepares requests that differ only in the labels that all their series have, such as those of targets that run the same
//! program. The other labels are kept once.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use super::{Common, PreparedRequest, parts};
use crate::SharedValues;

/// The requests to which later ones may be similar.
///
/// ```
/// use alloy_formats::telemetry::{Labels, SampleBatch};
/// use alloy_formats::{RemoteWriteEncoder, SimilarRequests};
///
/// let similar = SimilarRequests::default();
/// let prepared = ["node-1", "node-2"].map(|instance| {
///     let mut batch = SampleBatch::new(0);
///     for name in ["requests_total", "errors_total", "up"] {
///         batch.push([("__name__", name), ("instance", instance)], 1_700_000_000_000, 1.0);
///     }
///     let mut plain = Vec::new();
///     RemoteWriteEncoder::new(&Labels::new::<&str, &str>([])).encode(batch.iter(), &mut plain);
///     similar.prepare_plain(&plain).expect("it has samples")
/// });
/// assert!(prepared[1].bytes() < similar.bytes());
/// ```
#[derive(Debug, Default)]
pub struct SimilarRequests {
    known: Mutex<SharedValues<Common>>,
    /// The bytes of all that requests have in common.
    bytes: Arc<AtomicUsize>,
}

/// A part of [`SimilarRequests::bytes`], until it is dropped.
#[derive(Debug)]
pub(super) struct Counted {
    all: Arc<AtomicUsize>,
    bytes: usize,
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl SimilarRequests {
    /// Does the same as [`PreparedRequest::new`] for a request that is not compressed.
    pub fn prepare_plain(&self, plain: &[u8]) -> Option<PreparedRequest> {
        let (parts, own, head) = parts::read(plain)?;
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let common = known
            .get(&parts)
            .filter(|known| known.parts == parts)
            .unwrap_or_else(|| {
                let counted = Counted {
                    all: self.bytes.clone(),
                    bytes: parts.bytes(),
                };
                self.bytes.fetch_add(counted.bytes, Ordering::Relaxed);
                let common = Arc::new(Common {
                    parts,
                    counted: Some(counted),
                });
                known.insert(&common.parts, &common);
                common
            });
        Some(PreparedRequest { common, own, head })
    }

    /// Returns the number of bytes that the requests have in common, and that none of them counts.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}
