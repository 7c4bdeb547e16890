//! The exporter's own series, and the reasons for which it drops a sample.

use std::collections::BTreeMap;

use alloy_formats::telemetry::Page;
use alloy_system::{Reason, discard};

use super::line::Kind;

const UNREADABLE: Reason = Reason::lost(
    "invalid_statsd",
    "dropped samples that are no counter, gauge or timer of StatsD",
    "Correct the client. Sets, events and service checks are not supported; a mapping can drop sets.",
);
const CONFLICT: Reason = Reason::lost(
    "conflicting_name",
    "dropped samples whose name belongs to a metric of another type",
    "Give one of the two metrics another name, in the client or with a mapping.",
);
const NO_ROOM: Reason = Reason::lost(
    "too_many_series",
    "dropped samples of new series, because the limit of series is reached",
    "Drop or join the names with a mapping, or give them a `ttl`.",
);

/// The counters, in the order of their names in [`NAMES`].
#[derive(Debug, Clone, Copy)]
pub(super) enum Count {
    UdpPackets,
    UnixPackets,
    Connections,
    TooLongLines,
    Lines,
    Samples,
    Tagged,
    BadTags,
    Unmapped,
    Mapped,
    Dropped,
    Counters,
    Gauges,
    Observers,
}

/// The name and the label of each counter.
const NAMES: [(&str, Option<(&str, &str)>); 14] = [
    ("udp_packets", None),
    ("unixgram_packets", None),
    ("tcp_connections", None),
    ("tcp_too_long_lines", None),
    ("lines", None),
    ("samples", None),
    ("tags", None),
    ("tag_errors", None),
    ("events_unmapped", None),
    ("events_actions", Some(("action", "map"))),
    ("events_actions", Some(("action", "drop"))),
    ("events", Some(("type", "counter"))),
    ("events", Some(("type", "gauge"))),
    ("events", Some(("type", "observer"))),
];

/// The reason why a line or a sample is dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    Line,
    TooLong,
    NoType,
    Type,
    Value,
    Rate,
    MixedTags,
    NegativeCounter,
    InvalidName,
    Conflict(Kind),
    NoRoom,
}

#[derive(Default)]
pub(super) struct Statistics {
    counts: [u64; NAMES.len()],
    /// The number of failures, by the name and the label of their metric.
    failures: BTreeMap<(&'static str, (&'static str, &'static str)), u64>,
}

impl Statistics {
    pub(super) fn add(&mut self, count: Count, number: u64) {
        self.counts[count as usize] += number;
    }

    /// Counts a failure, and lists it as a problem. `name` is that of the sample, if it has one.
    pub(super) fn fail(&mut self, failure: Failure, name: &str) {
        let of_sample = |reason| ("sample_errors", ("reason", reason), &UNREADABLE);
        let of_event = |reason, listed| ("events_error", ("reason", reason), listed);
        let (metric, label, reason) = match failure {
            Failure::Line => of_sample("malformed_line"),
            Failure::TooLong => of_sample("too_long_line"),
            Failure::NoType => of_sample("not_enough_parts_after_colon"),
            Failure::Type => of_sample("illegal_event"),
            Failure::Value => of_sample("malformed_value"),
            Failure::Rate => of_sample("invalid_sample_factor"),
            Failure::MixedTags => of_sample("mixed_tagging_styles"),
            Failure::NegativeCounter => of_event("illegal_negative_counter", &UNREADABLE),
            Failure::InvalidName => of_event("invalid_name", &UNREADABLE),
            Failure::NoRoom => of_event("too_many_series", &NO_ROOM),
            Failure::Conflict(kind) => {
                let kind = ["counter", "gauge", "observer"][kind as usize];
                ("events_conflict", ("type", kind), &CONFLICT)
            }
        };
        *self.failures.entry((metric, label)).or_default() += 1;
        discard(reason, 1, format_args!("{}: {name:.100}", label.1));
    }

    pub(super) fn write(&self, page: &mut Page) {
        let counts = NAMES.into_iter().zip(self.counts);
        let failures = self
            .failures
            .iter()
            .map(|((name, label), count)| ((*name, Some(*label)), *count));
        for ((name, label), count) in counts.chain(failures) {
            let name = format!("statsd_exporter_{name}_total");
            page.counter(
                &name,
                "A count of the StatsD receiver.",
                label.as_slice(),
                count,
            );
        }
    }
}
