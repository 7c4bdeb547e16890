//! [`Member`]: one process of the simulation. It is the membership protocol, a handover and an outbox, joined as in a
//! `Pipeline`, with jobs that read the sources.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_cluster::delivery::{DeliveryOptions, KeyEvent, Outbox, Request};
use alloy_cluster::membership::{Hint, Swim, SwimConfig, Timing};
use alloy_cluster::{Handover, Key, Node, NodeName, Phase, Rendezvous};
use bytes::Bytes;

use super::disk::Disk;
use super::history::{History, Ms, Process};
use super::jobs::{Jobs, Parts};
use super::run::SYNC_MS;
use super::world::Machine;

/// The time of day at the beginning of a simulation.
const WALL_MS: u64 = 1_800_000_000_000;
/// The time for which a new member waits for others before it takes keys.
pub(crate) const JOIN_MS: Ms = 3000;
const SLOW_SYNC_MS: Ms = 20_000;
/// The time that a leaving member has for its keys, and for everything.
const HAND_OVER_MS: Ms = 10_000;
pub(crate) const LEAVE_MS: Ms = 20_000;
/// The number of inputs after which a handover is checked. Most are copies of states, and a check ranks every key.
const CHECK_INPUTS: u64 = 16;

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
    Jobs,
}

/// A running process.
pub(crate) struct Member {
    pub(crate) node: Node,
    pub(crate) parts: Parts,
    /// The time by which the wall clock is ahead.
    pub(crate) clock_offset_ms: i64,
    pub(crate) has_slow_disk: bool,
    disk: Disk,
    view_epoch: Option<u64>,
    jobs: Box<dyn Jobs>,
    pub(crate) started: Ms,
    leaving_since: Option<Ms>,
    synced: Ms,
    next_probe: Ms,
    /// True if the outbox has had an input since its last turn.
    has_input: bool,
    /// The number of keys on which the handover acted at that turn.
    acting: usize,
    handover_inputs: u64,
}

impl Member {
    pub(crate) fn start(
        time: Time,
        process: Process,
        machine: &Machine,
        options: DeliveryOptions,
        seed: u64,
        mut jobs: Box<dyn Jobs>,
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
        let mut handover =
            Handover::new(name.clone(), jobs.handover_options(), Arc::new(Rendezvous));
        let (members, states) = disk.lock().key_states.clone();
        handover.expect_saved_states(now, &members);
        let mut parts = Parts {
            process,
            swim: Swim::new(now, config).unwrap(),
            outbox: Outbox::open(now, name.clone(), options, seed, disk.clone()).unwrap(),
            name,
            handover,
            wall_ms: 0,
            has_large_pushes: false,
        };
        jobs.restore(time, &mut parts, states);
        Member {
            node,
            parts,
            clock_offset_ms: machine.clock_offset_ms,
            has_slow_disk: false,
            disk: disk.clone(),
            view_epoch: None,
            jobs,
            started: time.ms,
            leaving_since: None,
            synced: time.ms,
            next_probe: time.ms,
            has_input: true,
            acting: 0,
            handover_inputs: 0,
        }
    }

    pub(crate) fn keys(&self) -> BTreeSet<Key> {
        self.jobs.keys()
    }

    pub(crate) fn next_row(&self, key: Key) -> Option<u64> {
        self.jobs.next_row(&self.parts, key)
    }

    pub(crate) fn describe_jobs(&self) -> String {
        self.jobs.describe(&self.parts)
    }

    pub(crate) fn is_leaving(&self) -> bool {
        self.leaving_since.is_some()
    }

    pub(crate) fn begin_leaving(&mut self, time: Time) {
        self.leaving_since.get_or_insert(time.ms);
        self.parts.swim.set_phase(time.now(), Phase::Leaving);
    }

    pub(crate) fn may_exit(&self, time: Time) -> bool {
        self.leaving_since
            .is_some_and(|since| self.parts.outbox.has_left() || time.ms >= since + LEAVE_MS)
    }

    /// Writes the states of the keys to the disk. After a power failure they are up to a second old.
    pub(crate) fn save_states(&self) {
        if self.disk.lock().is_full {
            return;
        }
        let states = self.jobs.saved_states(&self.parts);
        self.disk.lock().key_states = (Hint::of(self.parts.swim.view(), &self.node.name), states);
    }

    /// Takes a packet. Returns true if the view has changed.
    pub(crate) fn handle_packet(&mut self, time: Time, from: SocketAddr, bytes: &[u8]) -> bool {
        self.parts.swim.handle_packet(time.now(), from, bytes);
        self.view_epoch != Some(self.parts.swim.view().epoch())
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
        self.has_input |= matches!(channel, Channel::Delivery | Channel::Jobs);
        match channel {
            Channel::Swim => self.parts.swim.handle_message(now, from, &bytes),
            Channel::Handover => {
                self.parts.handover.handle_message(now, from, &bytes);
                self.check_handover();
            }
            Channel::Jobs => self.jobs.handle_message(time, &self.parts, from, &bytes),
            Channel::Delivery => self
                .parts
                .outbox
                .dispatcher_mut()
                .handle_message(now, from, bytes),
        }
    }

    pub(crate) fn poll_message(&mut self) -> Option<(Channel, (NodeName, Bytes))> {
        if let Some(message) = self.parts.swim.poll_message() {
            return Some((Channel::Swim, message));
        }
        if let Some(message) = self.parts.handover.poll_message() {
            return Some((Channel::Handover, message));
        }
        if let Some(message) = self.parts.outbox.dispatcher_mut().poll_message() {
            return Some((Channel::Delivery, message));
        }
        Some((Channel::Jobs, self.jobs.poll_message()?))
    }

    pub(crate) fn poll_request(&mut self, time: Time) -> Option<Request> {
        self.jobs.poll_request(time, &mut self.parts)
    }

    pub(crate) fn handle_answer(&mut self, time: Time, id: u64, is_taken: bool) {
        self.has_input = true;
        self.jobs.handle_answer(time, &mut self.parts, id, is_taken);
    }

    /// Returns the time of the next step.
    pub(crate) fn deadline(&self, time: Time) -> Ms {
        let deadlines = [
            self.parts.swim.poll_deadline(),
            self.parts.handover.poll_deadline(),
            self.jobs.poll_deadline(),
            Some(self.parts.outbox.dispatcher().poll_deadline()),
        ];
        let earliest = deadlines.into_iter().flatten().min().unwrap();
        time.ms_of(earliest).max(time.ms + 1)
    }

    /// Does all that is due in the membership protocol and in the handover.
    pub(crate) fn step(&mut self, time: Time) {
        let now = time.now();
        if self.parts.swim.poll_deadline().is_some_and(|at| at <= now) {
            self.parts.swim.handle_timeout(now);
        }
        if self.leaving_since.is_none()
            && (self.parts.swim.is_joined() || time.ms >= self.started + JOIN_MS)
        {
            self.parts.swim.set_phase(now, Phase::Active);
        }
        while self.parts.swim.poll_event().is_some() {}
        self.follow_view(time);
        if self
            .parts
            .handover
            .poll_deadline()
            .is_some_and(|at| at <= now)
        {
            self.parts.handover.handle_timeout(now);
            self.check_handover();
        }
    }

    /// Returns true if the jobs or the outbox have work. As in a pipeline, other messages do not wake them.
    pub(crate) fn needs_turn(&self, time: Time) -> bool {
        self.has_input
            || self.is_leaving()
            || self.jobs.watches_handover()
            || self.parts.handover.acting() != self.acting
            || self.parts.outbox.dispatcher().poll_deadline() <= time.now()
    }

    /// Lets the jobs and the outbox work.
    pub(crate) fn take_turn(&mut self, time: Time, history: &mut History) {
        let now = time.now();
        let wall_ms = (WALL_MS + time.ms).saturating_add_signed(self.clock_offset_ms);
        self.has_input = false;
        self.acting = self.parts.handover.acting();
        let dispatcher = self.parts.outbox.dispatcher_mut();
        dispatcher.set_contact(now, &self.parts.swim.lease(), true);
        dispatcher.set_wall_clock(now, wall_ms);
        self.parts.wall_ms = wall_ms;
        self.jobs.work(time, &mut self.parts, history);
        let sync_ms = if self.has_slow_disk {
            SLOW_SYNC_MS
        } else {
            SYNC_MS
        };
        if time.ms >= self.synced + sync_ms {
            self.synced = time.ms;
            // A full disk is noticed by the next write.
            let _ = self.parts.outbox.syncer().sync(wall_ms);
        }
        if self.leaving_since.is_some_and(|since| {
            self.parts.handover.is_drained() || time.ms >= since + HAND_OVER_MS
        }) {
            self.parts.outbox.leave(now);
        }
        self.parts.outbox.advance(now);
        self.follow_outbox(time);
    }

    /// Checks the handover after each input that starts or stops a key, and after some of the others.
    fn check_handover(&mut self) {
        self.handover_inputs += 1;
        let handover = &self.parts.handover;
        if handover.acting() != self.acting || self.handover_inputs.is_multiple_of(CHECK_INPUTS) {
            handover.check_invariants();
        }
    }

    fn follow_view(&mut self, time: Time) {
        let view = self.parts.swim.view();
        if self.view_epoch.replace(view.epoch()) != Some(view.epoch()) {
            self.has_input = true;
            self.parts.handover.set_view(time.now(), view.clone());
            self.parts.handover.check_invariants();
            self.parts
                .outbox
                .dispatcher_mut()
                .set_view(time.now(), view.clone());
        }
    }

    fn follow_outbox(&mut self, time: Time) {
        let now = time.now();
        while let Some(event) = self.parts.outbox.poll_event() {
            match event {
                KeyEvent::Progress(key, progress) => {
                    self.parts.handover.update_state(now, key, progress)
                }
                KeyEvent::Stopped(key) => {
                    self.parts.handover.handle_stopped(now, key, None);
                    self.parts.handover.check_invariants();
                }
            }
        }
        if time.ms >= self.next_probe {
            self.next_probe = time.ms + 1000;
            self.save_states();
            self.parts.outbox.dispatcher().check_invariants();
            match self.parts.outbox.is_failing() {
                true => self.parts.handover.report_failure(now),
                false => self.parts.handover.report_success(now),
            }
            self.parts.handover.check_invariants();
        }
    }
}
