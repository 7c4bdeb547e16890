//! [`Member`]: one process of the simulation. It is the membership protocol, a handover and an outbox, joined as in a
//! `Pipeline`, with jobs that read the sources.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_cluster::delivery::{DeliveryOptions, KeyEvent, Outbox};
use alloy_cluster::{
    Event, Handover, HandoverOptions, Hint, Key, Node, NodeName, Phase, Rendezvous, Swim,
    SwimConfig, Timing,
};
use bytes::Bytes;

use crate::disk::Disk;
use crate::history::{History, Item, KEYS, Ms, Process, ROW_MS, Step, TARGETS};
use crate::world::Machine;

/// The time of day at the beginning of a simulation.
const WALL_MS: u64 = 1_800_000_000_000;
/// The time for which a new member waits for others before it takes keys.
const JOIN_MS: Ms = 3000;
const SYNC_MS: Ms = 250;
const SLOW_SYNC_MS: Ms = 20_000;
/// The time that a leaving member has for its keys, and for everything.
const HAND_OVER_MS: Ms = 10_000;
pub(crate) const LEAVE_MS: Ms = 20_000;

/// The time of a simulation.
#[derive(Clone, Copy)]
pub(crate) struct Time {
    pub(crate) start: Instant,
    pub(crate) ms: Ms,
}

impl Time {
    pub(crate) fn now(self) -> Instant {
        self.start + Duration::from_millis(self.ms)
    }

    fn ms_of(self, at: Instant) -> Ms {
        at.saturating_duration_since(self.start)
            .as_micros()
            .div_ceil(1000) as Ms
    }
}

/// The receivers of a member's messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Channel {
    Swim,
    Handover,
    Delivery,
}

/// A running process.
pub(crate) struct Member {
    pub(crate) process: Process,
    pub(crate) node: Node,
    pub(crate) swim: Swim,
    pub(crate) outbox: Outbox,
    /// The time by which the wall clock is ahead.
    pub(crate) clock_offset_ms: i64,
    pub(crate) has_slow_disk: bool,
    handover: Handover,
    disk: Disk,
    view_epoch: Option<u64>,
    /// The number of the next item of each key that runs here.
    jobs: BTreeMap<Key, u64>,
    started: Ms,
    leaving_since: Option<Ms>,
    synced: Ms,
    next_push: Ms,
    pushed: u64,
    next_probe: Ms,
}

impl Member {
    pub(crate) fn start(
        time: Time,
        process: Process,
        machine: &Machine,
        options: DeliveryOptions,
        seed: u64,
    ) -> Member {
        let now = time.now();
        let disk = &machine.disk;
        let node = Node {
            name: machine.name.clone(),
            address: machine.address,
            incarnation: process as u64,
        };
        let me = alloy_cluster::Member {
            zone: machine.zone.into(),
            phase: Phase::Joining,
            ..alloy_cluster::Member::new(node.clone())
        };
        let config = SwimConfig {
            cluster: "simulated".into(),
            me,
            timing: Timing::lan(),
            seed,
            keys: None,
        };
        let name = node.name.clone();
        let mut handover = Handover::new(
            name.clone(),
            HandoverOptions::default(),
            Arc::new(Rendezvous),
        );
        let (members, states) = disk.lock().key_states.clone();
        handover.expect_saved_states(now, &members);
        handover.set_keys(now, 0..KEYS);
        handover.restore(now, states);
        Member {
            process,
            node,
            swim: Swim::new(now, config).unwrap(),
            outbox: Outbox::open(now, name, options, seed, disk.clone()).unwrap(),
            clock_offset_ms: machine.clock_offset_ms,
            has_slow_disk: false,
            handover,
            disk: disk.clone(),
            view_epoch: None,
            jobs: BTreeMap::new(),
            started: time.ms,
            leaving_since: None,
            synced: time.ms,
            next_push: time.ms + JOIN_MS,
            pushed: 0,
            next_probe: time.ms,
        }
    }

    pub(crate) fn keys(&self) -> BTreeSet<Key> {
        self.jobs.keys().copied().collect()
    }

    /// Returns the progress that the handover has of each feed, with its version.
    pub(crate) fn feeds(&self) -> String {
        let feed = |key| {
            let (version, state) = self.handover.state(key)?;
            Some(format!(
                "{key}: {} {version:?}",
                Item::decode(key, &state).number
            ))
        };
        Vec::from_iter((TARGETS..KEYS).filter_map(feed)).join(", ")
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving_since.is_some()
    }

    pub(crate) fn begin_leaving(&mut self, time: Time) {
        self.leaving_since.get_or_insert(time.ms);
        self.swim.set_phase(time.now(), Phase::Leaving);
    }

    pub(crate) fn may_exit(&self, time: Time) -> bool {
        self.leaving_since
            .is_some_and(|since| self.outbox.has_left() || time.ms >= since + LEAVE_MS)
    }

    /// Writes the states of the keys to the disk, as a store does several times a second.
    pub(crate) fn save_states(&self) {
        let mut states = Vec::new();
        for key in 0..KEYS {
            states.extend(
                self.handover
                    .state(key)
                    .map(|(version, state)| (key, version, state)),
            );
        }
        self.disk.lock().key_states = (Hint::of(self.swim.view(), &self.node.name), states);
    }

    /// Takes a packet. Returns true if the view has changed.
    pub(crate) fn handle_packet(&mut self, time: Time, from: SocketAddr, bytes: &[u8]) -> bool {
        self.swim.handle_packet(time.now(), from, bytes);
        self.view_epoch != Some(self.swim.view().epoch())
    }

    pub(crate) fn handle_message(
        &mut self,
        time: Time,
        from: &NodeName,
        channel: Channel,
        bytes: Bytes,
    ) {
        let now = time.now();
        self.follow_view(time);
        match channel {
            Channel::Swim => self.swim.handle_message(now, from, &bytes),
            Channel::Handover => {
                self.handover.handle_message(now, from, &bytes);
                self.handover.check_invariants();
            }
            Channel::Delivery => self
                .outbox
                .dispatcher_mut()
                .handle_message(now, from, bytes),
        }
    }

    pub(crate) fn poll_message(&mut self) -> Option<(Channel, (NodeName, Bytes))> {
        let swim = self
            .swim
            .poll_message()
            .map(|message| (Channel::Swim, message));
        swim.or_else(|| Some((Channel::Handover, self.handover.poll_message()?)))
            .or_else(|| {
                Some((
                    Channel::Delivery,
                    self.outbox.dispatcher_mut().poll_message()?,
                ))
            })
    }

    /// Returns the time of the next step.
    pub(crate) fn deadline(&self, time: Time) -> Ms {
        let deadlines = [
            self.swim.poll_deadline(),
            self.handover.poll_deadline(),
            Some(self.outbox.dispatcher().poll_deadline()),
        ];
        let earliest = deadlines.into_iter().flatten().min().unwrap();
        time.ms_of(earliest).max(time.ms + 1)
    }

    /// Does all that is due. The sources have no items after `sources_end`.
    pub(crate) fn step(&mut self, time: Time, sources_end: Ms, history: &mut History) {
        let now = time.now();
        let wall_ms = (WALL_MS + time.ms).saturating_add_signed(self.clock_offset_ms);
        if self.swim.poll_deadline().is_some_and(|at| at <= now) {
            self.swim.handle_timeout(now);
        }
        if self.leaving_since.is_none()
            && (self.swim.is_joined() || time.ms >= self.started + JOIN_MS)
        {
            self.swim.set_phase(now, Phase::Active);
        }
        while self.swim.poll_event().is_some() {}
        self.follow_view(time);
        let dispatcher = self.outbox.dispatcher_mut();
        dispatcher.set_contact(now, &self.swim.lease(), true);
        dispatcher.set_wall_clock(now, wall_ms);
        if self.handover.poll_deadline().is_some_and(|at| at <= now) {
            self.handover.handle_timeout(now);
            self.handover.check_invariants();
        }
        self.follow_handover(time);
        self.read_sources(time, sources_end, history);
        if time.ms
            >= self.synced
                + if self.has_slow_disk {
                    SLOW_SYNC_MS
                } else {
                    SYNC_MS
                }
        {
            self.synced = time.ms;
            // A full disk is noticed by the next write.
            let _ = self.outbox.syncer().sync(wall_ms);
        }
        if self
            .leaving_since
            .is_some_and(|since| self.handover.is_drained() || time.ms >= since + HAND_OVER_MS)
        {
            self.outbox.leave(now);
        }
        self.outbox.advance(now);
        self.follow_outbox(time);
    }

    fn follow_view(&mut self, time: Time) {
        let view = self.swim.view();
        if self.view_epoch.replace(view.epoch()) != Some(view.epoch()) {
            self.handover.set_view(time.now(), view.clone());
            self.handover.check_invariants();
            self.outbox
                .dispatcher_mut()
                .set_view(time.now(), view.clone());
        }
    }

    fn follow_handover(&mut self, time: Time) {
        while let Some(event) = self.handover.poll_event() {
            match event {
                Event::Start { key, state, .. } => {
                    let next = state.map_or(0, |state| Item::decode(key, &state).number + 1);
                    assert_eq!(self.jobs.insert(key, next), None, "{key} starts twice");
                }
                Event::Stop { key } => {
                    self.jobs.remove(&key);
                    self.outbox.stop_key(time.now(), key);
                }
            }
        }
    }

    fn follow_outbox(&mut self, time: Time) {
        let now = time.now();
        while let Some(event) = self.outbox.poll_event() {
            match event {
                KeyEvent::Progress(key, progress) => self.handover.update_state(now, key, progress),
                KeyEvent::Stopped(key) => self.handover.handle_stopped(now, key, None),
            }
            self.handover.check_invariants();
        }
        if time.ms >= self.next_probe {
            self.next_probe = time.ms + 1000;
            match self.outbox.is_failing() {
                true => self.handover.report_failure(now),
                false => self.handover.report_success(now),
            }
            self.handover.check_invariants();
        }
    }

    fn read_sources(&mut self, time: Time, sources_end: Ms, history: &mut History) {
        let now = time.now();
        let step = Step {
            at: time.ms,
            by: self.process,
        };
        let lease = self.swim.lease();
        for (key, next) in &mut self.jobs {
            let latest = Item::latest(*key, time.ms.min(sources_end));
            let Some(latest) = latest.filter(|latest| latest.number >= *next) else {
                continue;
            };
            if !self.handover.may_act(now, *key, &lease) {
                continue;
            }
            let first = if latest.is_of_target() {
                latest.number
            } else {
                *next
            };
            let items = (first..=latest.number).map(|number| Item { key: *key, number });
            let records: Vec<Bytes> = items.clone().map(Item::encode).collect();
            // The slot of a target moves on at once, as in the agent: a second scrape would not repeat the first.
            let progress = Some(latest.encode()).filter(|_| latest.is_of_feed());
            if self.outbox.append(now, *key, &records, progress).is_ok() {
                *next = latest.number + 1;
                items.for_each(|item| history.accept(item, step));
                if latest.is_of_target() {
                    self.handover.update_state(now, *key, latest.encode());
                }
            }
        }
        if time.ms >= self.next_push && time.ms <= sources_end && self.leaving_since.is_none() {
            self.next_push = time.ms + ROW_MS;
            let item = Item {
                key: KEYS + self.process as Key,
                number: self.pushed,
            };
            if self
                .outbox
                .append_unshared(now, item.key, &[item.encode()])
                .is_ok()
            {
                self.pushed += 1;
                history.accept(item, step);
            }
        }
    }
}
