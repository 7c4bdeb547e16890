//! The policies of tail sampling. They look at all spans of a trace.

use std::hash::Hasher as _;
use std::ops::RangeInclusive;
use std::time::Instant;

use crate::TraceId;
use crate::attribute::Attribute;
use crate::limit::{Composite, Limit};
use alloy_formats::telemetry::OtlpBatch;
use alloy_otlp_core::{OtlpItem, for_each_otlp_item};
use alloy_ottl::{Conditions, Fault, Report, holds};

/// A policy with its name in metrics.
#[derive(Debug)]
pub struct Policy {
    /// The name.
    pub name: String,
    /// The condition.
    pub rule: Rule,
    /// True if traces for which the condition holds are dropped, whatever other policies say.
    pub drops: bool,
}

/// A condition for a trace.
#[derive(Debug)]
pub enum Rule {
    /// Holds for all traces.
    Always,
    /// Holds if the trace takes longer than `above_ms`, and not longer than `up_to_ms`. The time is that between the
    /// first start and the last end of a span.
    Latency {
        /// The limit that must be exceeded, in milliseconds.
        above_ms: i64,
        /// The limit that must not be exceeded, in milliseconds.
        up_to_ms: Option<i64>,
    },
    /// Holds depending on an attribute.
    Attribute(Attribute),
    /// Holds for a share of the traces, which a hash of the ID selects.
    Probabilistic {
        /// Is hashed before the ID.
        salt: String,
        /// The largest hash; see [`trace_id_threshold`].
        threshold: u64,
    },
    /// Holds if a span has one of these status codes.
    StatusCode(Vec<u64>),
    /// Holds if the trace has so many spans.
    SpanCount(RangeInclusive<u32>),
    /// Holds as long as there is room for the spans.
    Spans(Limit),
    /// Holds as long as there is room for the bytes.
    Bytes(Limit),
    /// Holds if the trace state of a span has one of these values under this key.
    TraceState {
        /// The key.
        key: String,
        /// The values.
        values: Vec<String>,
    },
    /// Holds if a span has the trace flag `sampled`.
    TraceFlags,
    /// Holds if a condition holds for a span or an event.
    Ottl(Vec<Conditions>),
    /// Holds if the other does not.
    Not(Box<Rule>),
    /// Holds if all others do.
    And(Vec<Rule>),
    /// Holds for a limited number of spans.
    Composite(Composite),
}

/// A trace as policies see it.
#[derive(Debug, Clone, Copy)]
pub struct Trace<'t> {
    /// The ID of the trace.
    pub id: TraceId,
    /// All spans that have arrived.
    pub spans: &'t OtlpBatch,
}

impl Rule {
    /// Returns true if the condition holds.
    pub fn holds(
        &mut self,
        trace: &Trace<'_>,
        now: Instant,
        report: &mut Report<'_>,
    ) -> Result<bool, Fault> {
        let spans = trace.spans;
        Ok(match self {
            Rule::Always => true,
            Rule::Latency { above_ms, up_to_ms } => {
                let latency_ms = latency_ms(spans);
                latency_ms > *above_ms && up_to_ms.is_none_or(|limit| latency_ms <= limit)
            }
            Rule::Attribute(attribute) => attribute.holds(spans),
            Rule::Probabilistic { salt, threshold } => hash(salt, trace.id) <= *threshold,
            Rule::StatusCode(codes) => any(spans, |span| codes.contains(&span.span_status().0)),
            Rule::SpanCount(range) => range.contains(&spans.items),
            Rule::Spans(limit) => limit.takes(now, spans.items.into()),
            Rule::Bytes(limit) => limit.takes(now, spans.body.len() as u64),
            Rule::TraceState { key, values } => any(spans, |span| {
                value_of(span.trace_state(), key).is_some_and(|value| {
                    !value.is_empty() && values.iter().any(|wanted| wanted == value)
                })
            }),
            Rule::TraceFlags => any(spans, |span| span.trace_flags() & 1 == 1),
            Rule::Ottl(conditions) => holds(spans, conditions, report)?,
            Rule::Not(other) => !other.holds(trace, now, report)?,
            Rule::And(others) => {
                for other in others {
                    if !other.holds(trace, now, report)? {
                        return Ok(false);
                    }
                }
                true
            }
            Rule::Composite(composite) => composite.holds(trace, now, report)?,
        })
    }
}

/// Returns true if the condition holds for a span.
pub(crate) fn any(spans: &OtlpBatch, mut condition: impl FnMut(&OtlpItem<'_, '_>) -> bool) -> bool {
    let mut is_found = false;
    for_each_otlp_item(spans, |span| is_found = is_found || condition(span));
    is_found
}

fn latency_ms(spans: &OtlpBatch) -> i64 {
    let (mut first_ns, mut last_ns) = (0, 0);
    for_each_otlp_item(spans, |span| {
        let (start_ns, end_ns) = span.span_times();
        // A span without times has zeros, and zero is not the first time.
        if first_ns == 0 || start_ns < first_ns {
            first_ns = start_ns;
        }
        last_ns = end_ns.max(last_ns);
    });
    (last_ns as i64).wrapping_sub(first_ns as i64) / 1_000_000
}

/// Returns the value under a key of a W3C trace state, such as `vendor=value,other=value`.
fn value_of<'s>(state: &'s str, key: &str) -> Option<&'s str> {
    let mut members = state
        .split(',')
        .map(str::trim)
        .filter(|member| !member.is_empty());
    members
        .find_map(|member| member.split_once('=').filter(|(name, _)| *name == key))
        .map(|(_, value)| value)
}

/// Returns the largest hash of an ID that is sampled with this percentage.
pub fn trace_id_threshold(percentage: f64) -> u64 {
    let ratio = percentage / 100.0;
    // The conversion limits the result to the range of the type.
    if ratio >= 1.0 {
        u64::MAX
    } else {
        (ratio * u64::MAX as f64) as u64
    }
}

/// Returns the hash that the OpenTelemetry Collector uses: FNV-1a with 64 bits.
fn hash(salt: &str, id: TraceId) -> u64 {
    let mut hash = fnv::FnvHasher::default();
    hash.write(salt.as_bytes());
    hash.write(&id.0);
    hash.finish()
}

#[cfg(test)]
pub(crate) mod tests;
