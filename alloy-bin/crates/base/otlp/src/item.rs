//! A span, a log record or a data point, read in place.

use super::attributes::{AnyValue, Attributes, read_attributes};
use super::value::{all, fields, last, text};
use alloy_formats::telemetry::Signal;
use alloy_formats::wire::Field;

/// The number of the field with a span's trace state.
pub(super) const TRACE_STATE: u64 = 3;

/// A span, a log record or a data point.
#[derive(Debug)]
pub struct OtlpItem<'i, 'b> {
    /// The attributes of the item.
    pub attributes: Attributes<'b>,
    /// The attributes of the resource.
    pub resource: &'i Attributes<'b>,
    pub(super) signal: Signal,
    pub(super) scope: &'b [u8],
    /// The metric of a data point. It is empty for other items.
    pub(super) metric: &'b [u8],
    pub(super) bytes: &'b [u8],
    pub(super) new_trace_state: Option<String>,
}

impl<'b> OtlpItem<'_, 'b> {
    /// Returns the name of the instrumentation scope.
    pub fn scope_name(&self) -> &'b str {
        text(last(self.scope, 1))
    }

    /// Returns the version of the instrumentation scope.
    pub fn scope_version(&self) -> &'b str {
        text(last(self.scope, 2))
    }

    /// Returns the name of a span, or the name of a data point's metric. Log records have none.
    pub fn name(&self) -> &'b str {
        match self.signal {
            Signal::Metrics => text(last(self.metric, 1)),
            Signal::Traces => text(last(self.bytes, 5)),
            Signal::Logs => "",
        }
    }

    /// Returns the ID of the trace of a span or a log record, or an empty slice.
    pub fn trace_id(&self) -> &'b [u8] {
        match self.signal {
            Signal::Metrics => &[],
            Signal::Traces => last(self.bytes, 1),
            Signal::Logs => last(self.bytes, 9),
        }
    }

    /// Returns the ID of a span, or an empty slice.
    pub fn span_id(&self) -> &'b [u8] {
        match self.signal {
            Signal::Metrics => &[],
            Signal::Traces => last(self.bytes, 2),
            Signal::Logs => last(self.bytes, 10),
        }
    }

    /// Returns the ID of a span's parent, or an empty slice.
    pub fn parent_span_id(&self) -> &'b [u8] {
        if self.signal == Signal::Traces { last(self.bytes, 4) } else { &[] }
    }

    /// Returns the W3C trace state of a span.
    pub fn trace_state(&self) -> &'b str {
        if self.signal == Signal::Traces { text(last(self.bytes, TRACE_STATE)) } else { "" }
    }

    /// Replaces the W3C trace state of a span.
    pub fn set_trace_state(&mut self, state: String) {
        debug_assert_eq!(self.signal, Signal::Traces);
        self.new_trace_state = Some(state);
    }

    /// Returns the number of a span's kind.
    pub fn span_kind(&self) -> u64 {
        if self.signal == Signal::Traces { self.number(6) } else { 0 }
    }

    /// Returns the start and the end of a span, in nanoseconds since the Unix epoch.
    pub fn span_times(&self) -> (u64, u64) {
        if self.signal == Signal::Traces { (self.number(7), self.number(8)) } else { (0, 0) }
    }

    /// Returns the W3C trace flags of a span. Bit 0 means that the trace is sampled.
    pub fn trace_flags(&self) -> u8 {
        let flags = |(number, field)| match field {
            Field::Fixed32(flags) if number == 16 => Some(flags as u8),
            _ => None,
        };
        let span = if self.signal == Signal::Traces { self.bytes } else { &[] };
        fields(span).filter_map(flags).last().unwrap_or_default()
    }

    /// Returns the code and the message of a span's status.
    pub fn span_status(&self) -> (u64, &'b str) {
        if self.signal != Signal::Traces {
            return (0, "");
        }
        let status = last(self.bytes, 15);
        (number(status, 3), text(last(status, 2)))
    }

    /// Returns the names and attributes of a span's events.
    pub fn span_events(&self) -> impl Iterator<Item = (&'b str, Attributes<'b>)> + use<'b> {
        let events = if self.signal == Signal::Traces { self.bytes } else { &[] };
        all(events, 11).map(|event| (text(last(event, 2)), read_attributes(event, 3)))
    }

    /// Returns the severity number and the severity text of a log record.
    pub fn severity(&self) -> (u64, &'b str) {
        if self.signal == Signal::Logs { (self.number(2), text(last(self.bytes, 3))) } else { (0, "") }
    }

    /// Returns the body of a log record.
    pub fn body(&self) -> AnyValue<'b> {
        AnyValue::encoded(if self.signal == Signal::Logs { last(self.bytes, 5) } else { &[] })
    }

    fn number(&self, wanted: u64) -> u64 {
        number(self.bytes, wanted)
    }
}

/// Returns the value of a numeric field, or 0.
fn number(message: &[u8], wanted: u64) -> u64 {
    let value = |(number, field)| match field {
        Field::Varint(value) | Field::Fixed64(value) if number == wanted => Some(value),
        _ => None,
    };
    fields(message).filter_map(value).last().unwrap_or_default()
}
