//! Joins the announced batches with the handover and the lease: decides whether this member may send a record. No I/O.

use std::time::{Duration, Instant};

use alloy_cluster::handovers::Trust;
use alloy_cluster::membership::Lease;
use alloy_cluster::{Handover, HandoverOptions};

use super::{Intents, Verdict};
use alloy_cluster::timeouts::ABSENCE_TIMEOUT;
use alloy_formats::telemetry::Origin as Lines;

/// The interval between two messages to a successor. A new announcement waits at most this long.
const ANNOUNCE_INTERVAL: Duration = Duration::from_millis(20);

/// A record with lines of a shared file that waits to be sent.
pub(crate) struct Waiting<'a> {
    pub(crate) lines: &'a Lines,
    /// The endpoint, if the record is the next one of its file there.
    pub(crate) first_at: Option<usize>,
    /// The time for which the record has held up those behind it.
    pub(crate) waited: Option<Duration>,
    pub(crate) has_component_ended: bool,
}

impl Waiting<'_> {
    /// Decides about the record. `lease` is `None` without a cluster.
    pub(crate) fn decide(
        &self,
        handover: &mut Handover,
        intents: &mut Intents,
        lease: Option<&Lease>,
        now: Instant,
    ) -> Verdict {
        let lines = self.lines;
        // A component that has ended does not claim its keys again, so its records must not wait for that.
        let is_current = !self.has_component_ended && intents.is_current(lines);
        let is_cut_off = lease.is_some_and(|lease| waits_for_contact(lease, now));
        let may_act = lease.is_none_or(|lease| handover.may_act(now, lines.key, lease));
        if is_current && (is_cut_off || !may_act) {
            return Verdict::Wait;
        }
        if is_cut_off || handover.awaited().next().is_some() {
            intents.unanswerable_at = Some(now);
        }
        if intents.handle_waits(now, lines, self.first_at) {
            put(handover, intents, now, lines.key);
        }
        intents.verdict(handover, now, lines, self.waited)
    }
}

/// Returns the options for the handover of shared files.
pub(crate) fn handover_options() -> HandoverOptions {
    HandoverOptions {
        replicate_interval: ANNOUNCE_INTERVAL,
        trust: Trust::Members,
        ..HandoverOptions::default()
    }
}

/// Updates the state of a key for its replication to the successor.
pub(crate) fn put(handover: &mut Handover, intents: &mut Intents, now: Instant, key: u64) {
    let Some(state) = intents.state(key) else {
        return;
    };
    handover.update_state(now, key, state);
    if let Some((version, _)) = handover.state(key) {
        intents.handle_version(key, version);
    }
}

/// Returns true if this node has recently lost the contact with several members at once. A single member that is
/// silent has more likely died.
pub(crate) fn waits_for_contact(lease: &Lease, now: Instant) -> bool {
    let since = lease.cut_off_since(now);
    lease.is_cut_off_from_several(now) && since.is_some_and(|since| now < since + ABSENCE_TIMEOUT)
}
