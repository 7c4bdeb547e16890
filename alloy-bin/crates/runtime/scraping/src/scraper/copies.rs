//! The successor of a shared target has a copy of its series. So they get their staleness markers also if they end together
//! with the target's owner, as when a node dies with its pods.
//!
//! | file | what |
//! | --- | --- |
//! | `sent.rs` | the copies of this member's targets |
//! | `held.rs` | the copies of other members' targets |
//! | `message.rs` | their format between members |
//!
//! The copies are no part of a key's state, because that is sent again after each scrape. Members of earlier versions
//! answer that they have no such component.

mod held;
mod message;
mod sent;

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;

use self::held::{Held, Orphan};
use self::sent::Sent;
use super::{Scraper, decode};
use crate::reducer::Arrival;
use crate::target::{TakenSlot, markers_of_copy};
use crate::{Slots, now_ms};
use alloy_component::Context;
use alloy_ownership::{Keeper, Recipient, Relay, Route, Undelivered};
use alloy_system::internal::Ticks;

/// The interval at which copies are sent, and at which those of failed members are looked for.
const TICK: Duration = Duration::from_secs(1);

/// The copies of one component.
pub(super) struct Copies {
    me: String,
    keeper: Keeper,
    relay: Relay,
    sent: Sent,
    ticks: Arc<Ticks>,
    held: Arc<Held>,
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

    /// Removes and returns the copy of a target that starts or stops here.
    pub(super) fn take(&self, key: u64) -> Option<(Bytes, Arrival)> {
        self.held.take(key)
    }

    /// Tells the successor that a target has stopped here, and has ended its series or passed them on.
    pub(super) fn withdraw(&self, key: u64) {
        self.sent.withdraw(key);
    }

    /// Sends copies, and ends the series of targets that were removed while their owner failed. This never ends.
    pub(super) async fn run(&self, scraper: &Scraper) {
        let sending = async {
            loop {
                self.ticks.next(TICK).await;
                self.send().await;
            }
        };
        let ending = async {
            loop {
                self.ticks.next(TICK).await;
                self.end_orphans(scraper).await;
            }
        };
        tokio::join!(sending, ending);
    }

    async fn send(&self) {
        let mut unsent = self.sent.take_unsent();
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
        let listed = |key| scraper.current().listed(key);
        let orphans = self.held.take_orphans(listed, &self.keeper, Instant::now());
        if orphans.is_empty() {
            return;
        }
        let lanes = scraper.current().table.lanes();
        for Orphan { target, series } in orphans {
            let (spec, way) = target.resolve();
            let lane = spec.labels.lane();
            // Another target goes on with the series.
            if lanes.contains(&lane) {
                continue;
            }
            let slots = Slots::new(spec.key, way.settings.interval.as_millis() as i64);
            let done_ms = self
                .keeper
                .state(spec.key)
                .and_then(|state| decode(state).done_ms);
            // The owner may have taken one more slot than its state tells.
            let at_ms =
                done_ms.map_or_else(now_ms, |done_ms| slots.end(slots.after(done_ms), now_ms()));
            let reducer = scraper.current().reducer.clone();
            let client = (way.settings.clone(), way.fetcher.clone());
            let markers = markers_of_copy(spec.clone(), client, reducer.as_deref(), &series, at_ms);
            let series = reducer.is_none().then_some(series);
            scraper
                .end_unless_listed(spec.key, lane, markers, series)
                .await;
        }
    }
}
