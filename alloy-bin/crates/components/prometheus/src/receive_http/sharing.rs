//! Gives each pushed series one writer in a cluster. A hash of its labels selects a lane, and each lane has an owner. These
//! lanes are shared ones, so a new owner's samples wait for the backlog of the last one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::join_all;
use twox_hash::XxHash3_64;

use super::relayed;
use alloy_component::{
    Attempt, ConsumeError, Current, Fanout, LocalWriter, MetricsReceiver, Share,
};
use alloy_formats::telemetry::{SampleBatch, pushed_lane};
use alloy_ownership::Route;
use alloy_system::memory::{Budget, Reservation};

/// The number of lanes, which all members must agree on. More would spread the load more evenly, but Prometheus sends 2,000
/// samples at once, and small records compress badly.
const LANES: usize = 32;
/// The number of samples above which those for one member are sent in several requests, of a few MiB each.
const REQUEST_SAMPLES: usize = 20_000;

/// The batches of a request, or some of them.
#[derive(Clone, Default)]
pub(super) struct Batches {
    all: Vec<Arc<SampleBatch>>,
    /// The memory of batches that another member has sent.
    _memory: Option<Arc<Reservation>>,
}

impl FromIterator<SampleBatch> for Batches {
    fn from_iter<I: IntoIterator<Item = SampleBatch>>(batches: I) -> Self {
        Batches {
            all: batches.into_iter().map(Arc::new).collect(),
            _memory: None,
        }
    }
}

/// Passes the series of this member to its receivers.
pub(super) struct Forwarder {
    id: Arc<str>,
    next: Current<Fanout<SampleBatch>>,
    /// The key of the first lane, as it was when the receivers were last asked.
    first_key: Mutex<Option<u64>>,
    /// A lock for each lane, which is held while a batch of the lane is forwarded.
    turns: [tokio::sync::Mutex<()>; LANES],
}

impl Forwarder {
    pub(super) fn new(id: Arc<str>, receivers: Vec<MetricsReceiver>) -> Self {
        Forwarder {
            id,
            next: Current::new(Fanout::new(receivers)),
            first_key: Mutex::default(),
            turns: Default::default(),
        }
    }

    pub(super) fn set_receivers(&self, receivers: Vec<MetricsReceiver>) {
        self.next.set(Fanout::new(receivers));
    }

    /// Returns the lanes. `None` means that the samples reach no endpoint of remote write. Other receivers do not describe
    /// their destination, so no member can tell whether another one may write for it.
    ///
    /// Members with other external labels have other lanes, and do not wait for each other's backlogs. The rest of the
    /// destination does not count: after a reload, new samples must stay behind the backlog of their series.
    pub(super) fn lanes(&self) -> Option<[u64; LANES]> {
        let paths = self.next.get().paths();
        let mut first_key = self
            .first_key
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if let Some(paths) = paths {
            *first_key = paths.first().map(|path| {
                let labels = path.external_labels().as_ref().fingerprint();
                XxHash3_64::oneshot_with_seed(labels, self.id.as_bytes())
            });
        }
        first_key
            .map(|key| std::array::from_fn(|index| pushed_lane(key.wrapping_add(index as u64))))
    }

    async fn forward(
        &self,
        next: &Fanout<SampleBatch>,
        batch: &SampleBatch,
    ) -> Result<(), ConsumeError> {
        let _turn = self.turns[(batch.lane() % LANES as u64) as usize]
            .lock()
            .await;
        next.hand_on(batch).await
    }
}

#[async_trait]
impl LocalWriter for Forwarder {
    type Data = Batches;

    const IS_REPEATABLE: bool = true;

    fn uncopied_age(&self) -> Duration {
        self.next.get().uncopied_age()
    }

    fn destination(&self) -> Option<u64> {
        Some(XxHash3_64::oneshot(
            self.next.get().destination()?.as_bytes(),
        ))
    }

    fn items(batches: &Batches) -> u64 {
        batches.all.iter().map(|batch| batch.len() as u64).sum()
    }

    fn split(batches: &Batches, route: &Route) -> Vec<(Option<usize>, Batches)> {
        let (mut parts, mut open) = (Vec::new(), BTreeMap::<_, Batches>::new());
        for batch in &batches.all {
            let owner = route.owner(batch.lane());
            let part = open.entry(owner).or_default();
            part.all.push(batch.clone());
            if Self::items(part) >= REQUEST_SAMPLES as u64 {
                parts.extend(open.remove_entry(&owner));
            }
        }
        parts.extend(open);
        parts
    }

    fn encode(batches: &Batches, request: &mut Vec<u8>) {
        for batch in &batches.all {
            relayed::encode(batch, request);
        }
    }

    fn decode(&self, content: Bytes) -> Result<Batches, String> {
        let mut memory = Budget::shared().reservation();
        let batches = relayed::decode(&content, &mut memory)?;
        Ok(Batches {
            _memory: Some(Arc::new(memory)),
            ..Batches::from_iter(batches)
        })
    }

    /// If the first batch is refused, nothing was taken. The others may use the receivers' reserve, and go at the same time,
    /// so that a WAL writes them at once.
    async fn write(&self, batches: &Batches, _: Share) -> Result<(), ConsumeError> {
        let Some((first, others)) = batches.all.split_first() else {
            return Ok(());
        };
        let next = self.next.get();
        self.forward(&next, first).await?;
        let others = join_all(others.iter().map(|batch| self.forward(&next, batch)));
        Attempt::Committed.scope(others).await.into_iter().collect()
    }

    async fn flush_receivers(&self) {
        self.next.get().flush().await;
    }
}
