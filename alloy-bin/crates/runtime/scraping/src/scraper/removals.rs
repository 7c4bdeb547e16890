//! The staleness markers of a shared target wait until a second member's discovery has dropped it, too. If this member's
//! alone has lost the target, another member goes on with its series.
//!
//! A question has keys of 8 bytes, and its answer has one [`Listing`] for each. The entries of `sent_markers.rs` follow.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::Notify;

use super::Scraper;
use super::sent_markers::{self, End, SentMarkers};
use super::updates::{Current, lock};
use super::waiting_markers::MARKER_BYTES;
use alloy_component::Context;
use alloy_formats::telemetry::SampleBatch;
use alloy_ownership::{Keeper, Ownership, Recipient, Relay, Undelivered};
use alloy_system::memory::StateShare;

/// The longest wait for a member's answer.
const ANSWER_PATIENCE: Duration = Duration::from_secs(1);
/// The interval of the questions while markers wait.
const ASK_INTERVAL: Duration = Duration::from_millis(250);
/// The time after which queries no longer find a series even without a marker.
const WAIT_MAX: Duration = Duration::from_secs(300);

/// A member's answer about one target. Of several answers, the highest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Listing {
    NoAnswer = 0,
    Listed = 1,
    Dropped = 2,
    /// The member scrapes the target, or has already ended its series.
    Scraped = 3,
}

/// The removed targets whose markers wait.
pub(super) struct Removals {
    relay: Relay,
    keeper: Keeper,
    ownership: Ownership,
    current: Weak<Mutex<Current>>,
    waiting: Mutex<HashMap<u64, Removal>>,
    sent: Mutex<SentMarkers>,
    added: Notify,
}

struct Removal {
    /// The lane of the target's labels.
    lane: u64,
    markers: SampleBatch,
    end: End,
    /// The series of the target. If it comes back, those that have ended meanwhile still need their markers.
    series: Option<Bytes>,
    since: Instant,
    _memory: StateShare,
}

impl Removals {
    pub(super) fn new(
        context: &Context,
        keeper: Keeper,
        current: Weak<Mutex<Current>>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|removals: &Weak<Removals>| Removals {
            relay: context
                .ownership
                .relay(&format!("{} removals", context.id), removals.clone()),
            keeper,
            ownership: context.ownership.clone(),
            current,
            waiting: Mutex::default(),
            sent: Mutex::default(),
            added: Notify::new(),
        })
    }

    /// Keeps the markers of a removed target. Returns them if there is no other member, or no memory.
    pub(super) fn hold(
        &self,
        key: u64,
        lane: u64,
        markers: SampleBatch,
        series: Option<Bytes>,
    ) -> Option<SampleBatch> {
        let mut memory = StateShare::default();
        let bytes = markers.len() * MARKER_BYTES + series.as_ref().map_or(0, Bytes::len);
        if self.relay.route().others().next().is_none() || !memory.try_add(bytes) {
            return Some(markers);
        }
        self.waiting().insert(
            key,
            Removal {
                lane,
                end: End::of(&markers),
                markers,
                series,
                since: Instant::now(),
                _memory: memory,
            },
        );
        self.added.notify_one();
        None
    }

    pub(super) fn is_waiting(&self, key: u64) -> bool {
        self.waiting().contains_key(&key)
    }

    /// Returns true if the receivers have just taken the markers of a target.
    pub(super) fn has_ended(&self, key: u64) -> bool {
        self.sent().contains(key)
    }

    /// Drops the markers of series that go on, because targets with the same labels were added. These inherit the series.
    /// Returns the series of those that have another key now, with the times of their ends.
    pub(super) fn handle_added(
        &self,
        added: &[u64],
        current: &mut Current,
    ) -> Vec<(u64, Bytes, i64)> {
        let (mut waiting, mut replaced) = (self.waiting(), Vec::new());
        if waiting.is_empty() {
            return replaced;
        }
        let with_lane = |key: &u64| Some((current.table.entry(*key)?.lane, *key));
        let keys: HashMap<u64, u64> = added.iter().filter_map(with_lane).collect();
        for (old_key, removal) in waiting.extract_if(|_, removal| keys.contains_key(&removal.lane))
        {
            let page = removal.series.map(|series| (keys[&removal.lane], series));
            let moved = page.clone().filter(|(key, _)| *key != old_key);
            replaced.extend(moved.map(|(key, series)| (key, series, removal.end.at_ms)));
            current.inherited_pages.extend(page);
        }
        replaced
    }

    /// Sends or drops the markers as the answers of the members come. This never ends.
    pub(super) async fn run(&self, scraper: &Scraper) {
        loop {
            self.added.notified().await;
            while !self.waiting().is_empty() {
                self.sent().expire(Instant::now());
                let keys: Vec<u64> = self.waiting().keys().copied().collect();
                for (key, listing) in keys.iter().zip(self.ask(&keys).await) {
                    self.settle(scraper, *key, listing).await;
                }
                tokio::time::sleep(ASK_INTERVAL).await;
            }
        }
    }

    /// Settles all markers, because the component stops. A member that still lists a target goes on with its series, unless
    /// the component is removed.
    pub(super) async fn finish(&self, scraper: &Scraper) {
        let keys: Vec<u64> = self.waiting().keys().copied().collect();
        let listings = if keys.is_empty() || scraper.removal.is_announced() {
            vec![Listing::NoAnswer; keys.len()]
        } else {
            self.ask(&keys).await
        };
        for (key, listing) in keys.into_iter().zip(listings) {
            self.settle(scraper, key, listing).await;
        }
    }

    async fn settle(&self, scraper: &Scraper, key: u64, listing: Listing) {
        let may_wait = self
            .waiting()
            .get(&key)
            .is_some_and(|removal| removal.since.elapsed() < WAIT_MAX);
        if listing == Listing::Listed && may_wait {
            return;
        }
        let Some(removal) = self.waiting().remove(&key) else {
            return;
        };
        if scraper.is_listed(key) {
            return;
        }
        if matches!(listing, Listing::Dropped | Listing::NoAnswer) {
            let markers = &scraper.waiting_markers;
            if markers.offer(scraper, removal.lane, removal.markers).await {
                self.sent().insert(key, removal.end, Instant::now());
            }
        }
        scraper.withdraw_copy(key);
    }

    async fn ask(&self, keys: &[u64]) -> Vec<Listing> {
        let question: Bytes = keys.iter().flat_map(|key| key.to_le_bytes()).collect();
        let count = keys.len();
        let mut asking = tokio::task::JoinSet::new();
        for (member, _) in self.relay.route().others() {
            let (relay, member, question) =
                (self.relay.clone(), member.to_owned(), question.clone());
            asking.spawn(alloy_system::inherit(async move {
                match tokio::time::timeout(ANSWER_PATIENCE, relay.ask(&member, &question)).await {
                    Ok(Ok(answer)) => answer,
                    Ok(Err(Undelivered::Unknown)) => Bytes::new(),
                    // A member that is slow, or still starts, may list all of them.
                    _ => vec![Listing::Listed as u8; count].into(),
                }
            }));
        }
        let mut listings = vec![Listing::NoAnswer; keys.len()];
        let mut ended = HashSet::new();
        for answer in asking.join_all().await {
            for (key, theirs) in sent_markers::decode(answer.get(count..).unwrap_or_default()) {
                let own = self.waiting().get(&key).map(|removal| removal.end);
                if own.is_some_and(|own| theirs.replaces(own)) {
                    ended.insert(key);
                }
            }
            for (listing, byte) in listings.iter_mut().zip(answer) {
                let all = [Listing::Listed, Listing::Dropped, Listing::Scraped];
                *listing = all
                    .into_iter()
                    .filter(|theirs| *theirs as u8 == byte)
                    .fold(*listing, Listing::max);
            }
        }
        for (listing, key) in listings.iter_mut().zip(keys) {
            if ended.contains(key) {
                *listing = Listing::Scraped;
            }
        }
        listings
    }

    fn sent(&self) -> MutexGuard<'_, SentMarkers> {
        self.sent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn waiting(&self) -> MutexGuard<'_, HashMap<u64, Removal>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl Recipient for Removals {
    async fn receive(&self, _question: Bytes) -> Result<(), String> {
        Ok(())
    }

    async fn receive_and_reply(&self, question: Bytes) -> Result<Bytes, String> {
        if self.ownership.is_joining() {
            return Err("its discovery has not answered yet".to_owned());
        }
        let current = self.current.upgrade().ok_or("the component has ended")?;
        let mut answer = Vec::new();
        let keys = question.as_chunks().0.iter().copied();
        let keys: Vec<u64> = keys.map(u64::from_le_bytes).collect();
        for &key in &keys {
            let is_listed = lock(&current).table.contains(key);
            answer.push(match is_listed {
                true if self.keeper.may_act(key) => Listing::Scraped,
                true => Listing::Listed,
                false => Listing::Dropped,
            } as u8);
        }
        self.sent().encode(&keys, &mut answer);
        Ok(answer.into())
    }
}
