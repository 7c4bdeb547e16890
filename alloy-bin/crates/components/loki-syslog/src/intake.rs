//! Converts messages to lines with labels, and forwards them.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;

use alloy_component::log_source::EqualTimes;
use alloy_component::{Current, Fanout, Health};
use alloy_formats::telemetry::{Labels, LogBatch, metrics};
use alloy_formats::utf8;
use alloy_relabel::{LabelSet, Rules};
use alloy_system::{Reason, UniqueTimes, discard};

use crate::arguments::Reading;
use crate::framing::Frame;
use crate::lanes::{LANES, Lanes, Line};
use crate::message::{Format, Message};
use crate::names::SenderNames;

/// Loki refuses lines that are further in the future (`creation_grace_period`).
const AHEAD_NS_MAX: i64 = 600_000_000_000;

const TOO_LONG: Reason = Reason::lost(
    "message_too_long",
    "the end of a syslog message was cut off",
    "Raise max_message_length of the listener.",
);

/// The part of the component that handles messages.
pub(crate) struct Intake {
    pub(crate) id: Arc<str>,
    now: Current<ActiveSettings>,
    pub(crate) lanes: Lanes,
    names: SenderNames,
    times: UniqueTimes,
    /// The timestamps of all senders, because their lines may be in one stream.
    incoming_times: Mutex<EqualTimes>,
    pub(crate) metrics: SyslogMetrics,
}

/// The settings that result from the arguments.
pub(crate) struct ActiveSettings {
    pub(crate) next: Fanout<LogBatch>,
    pub(crate) rules: Rules,
    /// One for each listener.
    pub(crate) readings: Vec<Reading>,
}

metrics! {
    #[derive(Default)]
    pub(crate) struct SyslogMetrics {
        /// Lines that were forwarded.
        entries: AtomicU64 = counter("loki_source_syslog_entries_total"),
        /// Messages without a priority, or with an error in their header. They are forwarded.
        malformed: AtomicU64 = counter("loki_source_syslog_parsing_errors_total"),
        /// Messages without a text.
        empty: AtomicU64 = counter("loki_source_syslog_empty_messages_total"),
        /// Messages that were too long.
        cut: AtomicU64 = counter("alloy_loki_source_syslog_truncated_messages_total"),
        /// Lines that the rules have dropped.
        dropped: AtomicU64 = counter("alloy_loki_source_syslog_dropped_entries_total"),
        /// Open TCP connections.
        pub(crate) connections: AtomicU64 = gauge("alloy_loki_source_syslog_connections"),
    }
}

/// The sender of messages.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Sender {
    pub(crate) address: IpAddr,
    /// The sender's names in DNS, separated by commas, or an empty text.
    pub(crate) names: Arc<str>,
}

impl Intake {
    pub(crate) fn new(id: Arc<str>, health: Health, now: ActiveSettings) -> Self {
        Intake {
            lanes: Lanes::new(&id, health),
            id,
            now: Current::new(now),
            names: SenderNames::default(),
            times: UniqueTimes::default(),
            incoming_times: Mutex::default(),
            metrics: SyslogMetrics::default(),
        }
    }

    pub(crate) fn now(&self) -> Arc<ActiveSettings> {
        self.now.get()
    }

    /// Sets the settings for the next messages.
    pub(crate) fn set(&self, now: ActiveSettings) {
        self.now.set(now);
    }

    /// Returns the sender with this address. Only rules can make a label of its names.
    pub(crate) fn sender(&self, address: IpAddr) -> Sender {
        let names = if self.now().rules.is_empty() {
            Arc::default()
        } else {
            self.names.of(address)
        };
        Sender { address, names }
    }

    /// Forwards messages. Returns when the receivers have accepted all that wait for no continuation: until then, the
    /// sender has to wait.
    pub(crate) async fn take(&self, listener: usize, messages: &[(Sender, Frame)]) {
        let now = self.now();
        let Some(reading) = now.readings.get(listener) else {
            return;
        };
        let first_ns = self.times.reserve(messages.len());
        let mut lanes: [Vec<Line>; LANES] = Default::default();
        for ((sender, frame), taken_ns) in messages.iter().zip(first_ns..) {
            lanes[Lanes::of(sender.address)]
                .extend(self.line(&now.rules, reading, sender, frame, taken_ns));
        }
        let left_out = messages.len() - lanes.iter().map(Vec::len).sum::<usize>();
        if left_out > 0 {
            // These messages are empty, or the rules drop them.
            discard(&Reason::filtered("configuration"), left_out as u64, "");
        }
        for (lane, lines) in lanes
            .into_iter()
            .enumerate()
            .filter(|(_, lines)| !lines.is_empty())
        {
            self.forward(lane, lines).await;
        }
    }

    /// Forwards lines whose continuation has not come in time, until the lanes are closed.
    pub(crate) async fn release_held_lines(&self) {
        let mut is_open = true;
        while is_open {
            is_open = self.lanes.wait_for_held_lines().await;
            for lane in 0..LANES {
                self.forward(lane, Vec::new()).await;
            }
        }
    }

    async fn forward(&self, lane: usize, lines: Vec<Line>) {
        let forwarded = self.lanes.forward(lane, lines, &self.now().next).await;
        self.metrics.entries.fetch_add(forwarded as u64, Relaxed);
    }

    /// Converts a message to a line, or counts why there is none.
    fn line(
        &self,
        rules: &Rules,
        reading: &Reading,
        sender: &Sender,
        frame: &Frame,
        taken_ns: i64,
    ) -> Option<Line> {
        let (bytes, late_line) = match frame {
            Frame::Whole(bytes) => (bytes, None),
            Frame::Late { head, line } => (head, Some(line)),
            Frame::Cut(bytes) => {
                self.metrics.cut.fetch_add(1, Relaxed);
                discard(
                    &TOO_LONG,
                    0,
                    format_args!(
                        "{} has sent more than {} bytes",
                        sender.address,
                        bytes.len()
                    ),
                );
                (bytes, None)
            }
        };
        let whole = utf8::lossy(bytes);
        let whole = whole.trim_end_matches(['\n', '\r', '\0']);
        let message = Message::read(whole, &reading.dialect, taken_ns);
        if message.is_malformed && late_line.is_none() {
            self.metrics.malformed.fetch_add(1, Relaxed);
        }
        if message.text.is_empty() && late_line.is_none() {
            self.metrics.empty.fetch_add(1, Relaxed);
            if !(reading.allow_empty && message.is_5424) {
                return None;
            }
        }
        let Some(labels) = labels(rules, reading, sender, &message) else {
            self.metrics.dropped.fetch_add(1, Relaxed);
            return None;
        };
        let text = match late_line {
            Some(line) => line.trim_ascii_end(),
            None if reading.use_whole_message && message.is_5424 => whole.as_bytes(),
            None => message.text.as_bytes(),
        };
        let is_used = |own_ns: &i64| {
            reading.use_incoming_timestamp && own_ns.saturating_sub(taken_ns) <= AHEAD_NS_MAX
        };
        let timestamp_ns = message
            .timestamp_ns
            .filter(is_used)
            .map_or(taken_ns, |own_ns| {
                self.incoming_times
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .separate(own_ns)
            });
        Some((labels, timestamp_ns, Bytes::copy_from_slice(text)))
    }
}

/// Returns the labels of a line, or `None` if the rules drop it.
fn labels(
    rules: &Rules,
    reading: &Reading,
    sender: &Sender,
    message: &Message<'_>,
) -> Option<Labels> {
    let fixed = reading
        .labels
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    if rules.is_empty() {
        // Without rules, no internal label can become a label.
        return Some(Labels::new(
            fixed.filter(|(name, _)| !name.starts_with("__")),
        ));
    }
    let address = sender.address.to_string();
    let mut set = LabelSet::new([]);
    let internal = [
        ("__syslog_connection_ip_address", address.as_str()),
        ("__syslog_connection_hostname", &sender.names),
        (
            "__syslog_message_severity",
            message.severity().unwrap_or_default(),
        ),
        (
            "__syslog_message_facility",
            message.facility().unwrap_or_default(),
        ),
        ("__syslog_message_hostname", message.hostname),
        ("__syslog_message_app_name", message.app_name),
        ("__syslog_message_proc_id", message.proc_id),
        ("__syslog_message_msg_id", message.msg_id),
        ("__syslog_message_msg_counter", message.counter),
        ("__syslog_message_sequence", message.sequence),
    ];
    fixed
        .chain(internal)
        .filter(|(_, value)| !value.is_empty())
        .for_each(|(name, value)| set.set(name, value));
    for (id, name, value) in message
        .data
        .iter()
        .filter(|_| reading.label_structured_data)
    {
        let name = format!("__syslog_message_sd_{id}_{name}");
        let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        set.set(name, Cow::Borrowed(value.as_ref()));
    }
    if !rules.apply(&mut set) {
        return None;
    }
    Some(Labels::new(
        set.into_pairs()
            .into_iter()
            .filter(|(name, _)| !name.starts_with("__")),
    ))
}

impl Format {
    /// True if the listener takes lines without a priority.
    pub(crate) fn is_raw(self) -> bool {
        self == Format::Raw
    }
}
