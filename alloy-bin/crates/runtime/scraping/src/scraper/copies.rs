//! The successor of a shared target has a copy of its series. So they get their staleness markers also if they end together
//! with the target's owner, as when a node dies with its pods.
//!
//! | file | what |
//! | --- | --- |
//! | `sent.rs` | the copies of this member's targets |
//! | `held.rs` | the copies of other members' targets |
//! | `arriving.rs` | targets that are removed while they move to this member |
//! | `replaced.rs` | targets whose replacement belongs to another member |
//! | `message.rs` | their format between members |
//!
//! The copies are no part of a key's state, because that is sent again after each scrape. Members of earlier versions
//! answer that they have no such component.

mod arriving;
mod held;
mod message;
mod replaced;
mod sent;

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;

use self::arriving::Arriving;
use self::held::Held;
use self::replaced::Replaced;
use self::sent::{Sent, Unsent};
use super::listed::Listed;
use super::{Scraper, decode};
use crate::reducer::Arrival;
use crate::target::{TakenSlot, markers_of_copy};
use crate::{Slots, now_ms};
use alloy_component::Context;
use alloy_ownership::{Keeper, Recipient, Relay, Route, Undelivered};
use alloy_system::Ticks;

/// The interval at which copies are sent, and at which those of failed members are looked for.
const TICK: Duration = Duration::from_secs(1);
/// The time for which this member waits to learn whether it has to end the series of a target. After this time, queries no
/// longer find a series even without a marker.
const DOUBT_MAX: Duration = Duration::from_secs(300);
/// The largest copy. A series takes 2 to 12 bytes.
const COPY_BYTES_MAX: usize = 1 << 20;

/// The copies of one component.
pub(super) struct Copies {
    me: String,
    keeper: Keeper,
    relay: Relay,
    sent: Sent,
    ticks: Arc<Ticks>,
    held: Arc<Held>,
    arriving: Arriving,
    replaced: Arc<Replaced>,
}

/// A removed target whose last owner has not ended its series.
struct Orphan {
    key: u64,
    target: Listed,
    series: Bytes,
    last_slot: LastSlot,
}

/// The last slot of an orphan, as far as this member knows it.
enum LastSlot {
    /// The owner has stopped after this slot.
    Exact(i64),
    /// The owner has failed, and may have taken one more slot than the copy of its state tells.
    Copied,
}

/// One run of another member.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Member {
    name: Arc<str>,
    incarnation: u64,
}

impl Member {
    /// Returns the present run of the member with this name.
    fn find(route: &Route, name: &str) -> Option<Self> {
        let (_, incarnation) = route.others().find(|(other, _)| *other == name)?;
        Some(Member {
            name: name.into(),
            incarnation,
        })
    }

    fn all(route: &Route) -> Vec<Self> {
        let member = |(name, incarnation): (&str, u64)| Member {
            name: name.into(),
            incarnation,
        };
        route.others().map(member).collect()
    }

    fn is_in(&self, route: &Route) -> bool {
        route
            .others()
            .any(|other| other == (&*self.name, self.incarnation))
    }
}

impl Copies {
    pub(super) fn new(context: &Context, keeper: Keeper) -> Self {
        let held = Arc::new_cyclic(|held: &Weak<Held>| {
            let recipient: Weak<dyn Recipient> = held.clone();
            Held::new(context.ownership.relay(&context.id, recipient))
        });
        Copies {
            me: context.ownership.me().to_string(),
            keeper,
            relay: held.relay().clone(),
            sent: Sent::default(),
            ticks: context.ownership.shared(),
            held,
            arriving: Arriving::default(),
            replaced: Replaced::new(context),
        }
    }

    /// Notes the series that a target has after a scrape.
    pub(super) fn note(&self, slot: &TakenSlot<'_>) {
        let key = slot.spec.key;
        let holder = self.keeper.replica_holder(key);
        if let Some(holder) = holder.and_then(|name| Member::find(&self.relay.route(), &name)) {
            self.sent
                .note(key, holder, (slot.series, slot.reducer), Instant::now());
        }
    }

    /// Notes that the targets with these keys were added, changed or removed.
    pub(super) fn note_changed(&self, keys: impl Iterator<Item = u64>) {
        self.held.note_changed(keys);
    }

    /// Notes the targets that were removed. The handover must not know of that yet.
    pub(super) fn note_removed(&self, targets: &HashMap<u64, Listed>) {
        for (key, target) in targets {
            self.arriving
                .note_removed(*key, target, &self.keeper, Instant::now());
        }
    }

    /// Notes the last series of a target that stops here, because the one with `key` replaces it.
    pub(super) fn note_replaced(&self, key: u64, series: &[u8], ended_ms: i64) {
        self.replaced.note(key, series, ended_ms);
    }

    /// Removes and returns the series of the target that this one replaces, if another member has sent them.
    pub(super) fn take_replaced(&self, key: u64) -> Option<Bytes> {
        self.replaced.take(key)
    }

    /// Removes and returns the copy of a target that starts here.
    pub(super) fn take(&self, key: u64) -> Option<(Bytes, Arrival)> {
        self.held.take(key)
    }

    /// Notes that a run of the target stops here. That run ends the series or passes them on, so nothing else must end them.
    pub(super) fn note_stopping(&self, key: u64) {
        self.held.take(key);
        self.arriving.forget(key);
    }

    /// Tells the successor that a target has stopped here, and has ended its series or passed them on.
    pub(super) fn withdraw(&self, key: u64) {
        self.sent.withdraw(key);
    }

    /// Sends copies, and ends the series of targets that were removed while they moved, or while their owner failed. This never ends.
    pub(super) async fn run(&self, scraper: &Scraper) {
        let sending = async {
            loop {
                self.ticks.next(TICK).await;
                self.send(self.sent.take_unsent()).await;
            }
        };
        let ending = async {
            loop {
                self.ticks.next(TICK).await;
                self.end_orphans(scraper).await;
            }
        };
        let replacing = async {
            loop {
                self.ticks.next(TICK).await;
                scraper.touch(self.replaced.received_keys());
                self.replaced.send(&self.keeper).await;
            }
        };
        tokio::join!(sending, ending, replacing);
    }

    /// Withdraws the copies of the targets that have ended here, because the component stops before the next tick. The
    /// successors would end them a second time.
    pub(super) async fn finish(&self, has_ended: impl Fn(u64) -> bool) {
        let mut unsent = self.sent.take_unsent();
        for copies in unsent.values_mut() {
            copies.retain(|key, series| series.is_empty() && has_ended(*key));
        }
        // A second marker is harmless, so a silent member must not delay the stop for long.
        let _ = tokio::time::timeout(TICK, self.send(unsent)).await;
    }

    async fn send(&self, mut unsent: Unsent) {
        // A withdrawal for an earlier run of a member must not reach its present run.
        let route = self.relay.route();
        unsent.retain(|member, _| member.is_in(&route));
        for (member, copies) in unsent {
            for message in message::encode(&self.me, &copies) {
                let result = self.relay.send(&member.name, &message).await;
                if !matches!(result, Ok(()) | Err(Undelivered::Unknown)) {
                    self.sent.forget(copies.keys());
                    break;
                }
            }
        }
    }

    async fn end_orphans(&self, scraper: &Scraper) {
        // The owners probably live, and end the series themselves.
        if self.keeper.is_cut_off_from_several() {
            return;
        }
        let (listed, now) = (|key| scraper.current().listed(key), Instant::now());
        let is_listed = |key| scraper.is_listed(key);
        let mut orphans = self.arriving.take_orphans(is_listed, &self.keeper, now);
        // An old owner that has left may not have withdrawn its copy.
        for orphan in &orphans {
            self.held.take(orphan.key);
        }
        orphans.extend(self.held.take_orphans(listed, &self.keeper, now));
        if orphans.is_empty() {
            return;
        }
        let lanes = scraper.current().table.lanes();
        for orphan in orphans {
            let (spec, way) = orphan.target.resolve();
            let lane = spec.labels.lane();
            // Another target goes on with the series.
            if lanes.contains(&lane) {
                continue;
            }
            let slots = Slots::new(spec.key, way.settings.interval.as_millis() as i64);
            let done_ms = match orphan.last_slot {
                LastSlot::Exact(done_ms) => Some(done_ms),
                LastSlot::Copied => {
                    let state = self.keeper.state(spec.key);
                    state.and_then(|state| Some(slots.after(decode(state).done_ms?)))
                }
            };
            let at_ms = done_ms.map_or_else(now_ms, |done_ms| slots.end(done_ms, now_ms()));
            let (reducer, series) = (scraper.current().reducer.clone(), orphan.series);
            let client = (way.settings.clone(), way.fetcher.clone());
            let markers = markers_of_copy(spec.clone(), client, reducer.as_deref(), &series, at_ms);
            let series = reducer.is_none().then_some(series);
            scraper
                .end_unless_listed(spec.key, lane, markers, series)
                .await;
        }
    }
}
