//! Converts messages to lines with labels, and forwards them.

use std::borrow::Cow;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use twox_hash::XxHash64;

use alloy_component::{ConsumeError, Current, Fanout, Health};
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream, metrics};
use alloy_relabel::{LabelSet, Rules};
use alloy_system::UniqueTimes;

use crate::arguments::Reading;
use crate::framing::Frame;
use crate::message::{Format, Message};

/// The number of batches that can be forwarded at the same time. A sender always has the same lane,
/// which keeps its lines in order.
const LANES: usize = 8;
/// The shortest time between two warnings about messages that were refused.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// The most bytes of a refused message in a warning.
const SHOWN_MAX: usize = 200;

/// The part of the component that handles messages.
pub(crate) struct Intake {
    pub(crate) id: Arc<str>,
    health: Health,
    now: Current<ActiveSettings>,
    /// A lock for each lane, which is held while a batch of the lane is forwarded.
    turns: [tokio::sync::Mutex<()>; LANES],
    times: UniqueTimes,
    warned: Mutex<Option<Instant>>,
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
        /// Messages that were refused: they are no syslog.
        refused: AtomicU64 = counter("loki_source_syslog_parsing_errors_total"),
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

/// The lines of a batch, by their labels.
#[derive(Default)]
struct Streams {
    list: Vec<LogStream>,
    places: HashMap<Labels, usize>,
}

impl Intake {
    pub(crate) fn new(id: Arc<str>, health: Health, now: ActiveSettings) -> Self {
        Intake {
            id,
            health,
            now: Current::new(now),
            turns: std::array::from_fn(|_| tokio::sync::Mutex::default()),
            times: UniqueTimes::default(),
            warned: Mutex::default(),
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

    /// Forwards messages. Returns when the receivers have accepted all of them: until then, the
    /// sender has to wait.
    pub(crate) async fn take(&self, listener: usize, messages: &[(Sender, Frame)]) {
        let now = self.now();
        let Some(reading) = now.readings.get(listener) else { return };
        let first_ns = self.times.reserve(messages.len());
        // The messages of one sender stay in order.
        let mut lanes: [Streams; LANES] = std::array::from_fn(|_| Streams::default());
        for ((sender, frame), taken_ns) in messages.iter().zip(first_ns..) {
            if let Some((labels, entry)) = self.line(&now.rules, reading, sender, frame, taken_ns) {
                lanes[lane(sender.address)].push(labels, entry);
            }
        }
        for (lane, Streams { list: streams, .. }) in lanes.into_iter().enumerate() {
            if streams.is_empty() {
                continue;
            }
            let key = XxHash64::oneshot(lane as u64, self.id.as_bytes());
            let batch = LogBatch { streams, lane: key, taken_ns: first_ns, origin: None };
            let _turn = self.turns[lane].lock().await;
            let was_refused = AtomicBool::new(false);
            let refused = |error: &ConsumeError| {
                was_refused.store(true, Relaxed);
                self.health.unhealthy(error.to_string());
            };
            now.next.deliver(&batch, refused).await;
            if was_refused.load(Relaxed) {
                self.health.ok();
            }
            self.metrics.entries.fetch_add(batch.len() as u64, Relaxed);
        }
    }

    /// Converts a message to a line, or counts why there is none.
    fn line(
        &self,
        rules: &Rules,
        reading: &Reading,
        sender: &Sender,
        frame: &Frame,
        taken_ns: i64,
    ) -> Option<(Labels, LogEntry)> {
        let bytes = match frame {
            Frame::Whole(bytes) => bytes,
            Frame::Cut(bytes) => {
                self.metrics.cut.fetch_add(1, Relaxed);
                self.warn(sender, "a syslog message is too long and was cut (max_message_length)", "", bytes);
                bytes
            }
            Frame::Stray(bytes) => {
                self.refuse(sender, "it has neither a priority such as <13> nor a length before it", bytes);
                return None;
            }
        };
        let whole = String::from_utf8_lossy(bytes);
        let whole = whole.trim_end_matches(['\n', '\r', '\0']);
        let message = match Message::read(whole, reading.format, reading.cisco, taken_ns) {
            Ok(message) => message,
            Err(reason) => {
                self.refuse(sender, &reason, bytes);
                return None;
            }
        };
        if message.text.is_empty() {
            self.metrics.empty.fetch_add(1, Relaxed);
            if !(reading.allow_empty && message.is_5424) {
                return None;
            }
        }
        let Some(labels) = labels(rules, reading, sender, &message) else {
            self.metrics.dropped.fetch_add(1, Relaxed);
            return None;
        };
        let text = if reading.use_whole_message && message.is_5424 { whole } else { message.text };
        let own_ns = message.timestamp_ns.filter(|_| reading.use_incoming_timestamp);
        Some((labels, LogEntry::new(own_ns.unwrap_or(taken_ns), Bytes::copy_from_slice(text.as_bytes()))))
    }

    fn refuse(&self, sender: &Sender, reason: &str, message: &[u8]) {
        self.metrics.refused.fetch_add(1, Relaxed);
        self.warn(sender, "a syslog message was refused", reason, message);
    }

    /// Logs a message that was refused or cut. Others are only counted for a while.
    fn warn(&self, sender: &Sender, what: &str, reason: &str, message: &[u8]) {
        let mut warned = self.warned.lock().unwrap_or_else(PoisonError::into_inner);
        if warned.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            return;
        }
        *warned = Some(Instant::now());
        let text = String::from_utf8_lossy(&message[..message.len().min(SHOWN_MAX)]);
        let (component, sender) = (&*self.id, sender.address);
        tracing::warn!(component_id = component, %sender, reason, message = ?text, "{what}");
    }
}

impl Streams {
    fn push(&mut self, labels: Labels, entry: LogEntry) {
        let place = *self.places.entry(labels.clone()).or_insert_with(|| {
            self.list.push(LogStream { labels, entries: Vec::new() });
            self.list.len() - 1
        });
        self.list[place].entries.push(entry);
    }
}

fn lane(address: IpAddr) -> usize {
    let hash = match address {
        IpAddr::V4(address) => XxHash64::oneshot(0, &address.octets()),
        IpAddr::V6(address) => XxHash64::oneshot(0, &address.octets()),
    };
    (hash % LANES as u64) as usize
}

/// Returns the labels of a line, or `None` if the rules drop it.
fn labels(rules: &Rules, reading: &Reading, sender: &Sender, message: &Message<'_>) -> Option<Labels> {
    let fixed = reading.labels.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    if rules.is_empty() {
        // Without rules, no internal label can become a label.
        return Some(Labels::new(fixed.filter(|(name, _)| !name.starts_with("__"))));
    }
    let address = sender.address.to_string();
    let mut set = LabelSet::new([]);
    let internal = [
        ("__syslog_connection_ip_address", address.as_str()),
        ("__syslog_connection_hostname", &sender.names),
        ("__syslog_message_severity", message.severity().unwrap_or_default()),
        ("__syslog_message_facility", message.facility().unwrap_or_default()),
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
    for (id, name, value) in message.data.iter().filter(|_| reading.label_structured_data) {
        let name = format!("__syslog_message_sd_{}_{name}", id.replace('@', "_"));
        set.set(name, Cow::Borrowed(value.as_ref()));
    }
    if !rules.apply(&mut set) {
        return None;
    }
    Some(Labels::new(set.into_pairs().into_iter().filter(|(name, _)| !name.starts_with("__"))))
}

impl Format {
    /// True if the listener takes lines without a priority.
    pub(crate) fn is_raw(self) -> bool {
        self == Format::Raw
    }
}
