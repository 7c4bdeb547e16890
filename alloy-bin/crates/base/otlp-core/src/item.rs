//! A span, a log record or a data point, read in place.

use super::attributes::{AnyValue, Attributes, read_attributes};
use super::schema::NUMBERS;
use super::value::{all, fields, last, text};
use alloy_formats::proto::otlp::{event, link, log_record, metric, scope, span, status};
use alloy_formats::telemetry::Signal;
use alloy_formats::wire::{Field, Fields};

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
    /// The offset of the last field with each number, or the end of the item if it has none.
    offsets: [usize; NUMBERS],
    pub(super) new_trace_state: Option<String>,
}

/// The messages that an item is in.
#[derive(Clone, Copy)]
pub(super) struct Surroundings<'i, 'b> {
    pub(super) signal: Signal,
    pub(super) resource: &'i Attributes<'b>,
    pub(super) scope: &'b [u8],
    pub(super) metric: &'b [u8],
}

impl<'i, 'b> OtlpItem<'i, 'b> {
    /// Reads an item in one pass. Its attributes are in the field `attributes_at`, and get the memory of `spare`.
    #[inline]
    pub(super) fn read(
        around: Surroundings<'i, 'b>,
        bytes: &'b [u8],
        attributes_at: u64,
        spare: Attributes<'b>,
    ) -> Self {
        let (mut attributes, mut offsets, mut offset) =
            (spare.emptied(), [bytes.len(); NUMBERS], 0);
        for field in Fields::whole(bytes).flatten() {
            match field.value {
                Field::Bytes(pair) if field.number == attributes_at => {
                    attributes.push_received(pair)
                }
                _ if field.number < NUMBERS as u64 => offsets[field.number as usize] = offset,
                _ => {}
            }
            offset += field.whole.len();
        }
        OtlpItem {
            attributes,
            resource: around.resource,
            signal: around.signal,
            scope: around.scope,
            metric: around.metric,
            bytes,
            offsets,
            new_trace_state: None,
        }
    }

    /// Returns the name of the instrumentation scope.
    pub fn scope_name(&self) -> &'b str {
        text(last(self.scope, scope::NAME))
    }

    /// Returns the version of the instrumentation scope.
    pub fn scope_version(&self) -> &'b str {
        text(last(self.scope, scope::VERSION))
    }

    /// Returns the name of a span, or the name of a data point's metric. Log records have none.
    pub fn name(&self) -> &'b str {
        match self.signal {
            Signal::Metrics => text(last(self.metric, metric::NAME)),
            Signal::Traces => text(self.content(span::NAME)),
            Signal::Logs => "",
        }
    }

    /// Returns the ID of the trace of a span or a log record, or an empty slice.
    pub fn trace_id(&self) -> &'b [u8] {
        match self.signal {
            Signal::Metrics => &[],
            Signal::Traces => self.content(span::TRACE_ID),
            Signal::Logs => self.content(log_record::TRACE_ID),
        }
    }

    /// Returns the ID of a span, or an empty slice.
    pub fn span_id(&self) -> &'b [u8] {
        match self.signal {
            Signal::Metrics => &[],
            Signal::Traces => self.content(span::SPAN_ID),
            Signal::Logs => self.content(log_record::SPAN_ID),
        }
    }

    /// Returns the ID of a span's parent, or an empty slice.
    pub fn parent_span_id(&self) -> &'b [u8] {
        if self.signal == Signal::Traces {
            self.content(span::PARENT_SPAN_ID)
        } else {
            &[]
        }
    }

    /// Returns the IDs of the trace and the span to which each link of a span leads.
    pub fn span_links(&self) -> impl Iterator<Item = (&'b [u8], &'b [u8])> {
        let span = if self.signal == Signal::Traces {
            self.bytes
        } else {
            &[]
        };
        all(span, span::LINKS).map(|one| (last(one, link::TRACE_ID), last(one, link::SPAN_ID)))
    }

    /// Returns the W3C trace state of a span.
    pub fn trace_state(&self) -> &'b str {
        if self.signal == Signal::Traces {
            text(self.content(span::TRACE_STATE))
        } else {
            ""
        }
    }

    /// Replaces the W3C trace state of a span.
    pub fn set_trace_state(&mut self, state: String) {
        debug_assert_eq!(self.signal, Signal::Traces);
        self.new_trace_state = Some(state);
    }

    /// Returns the number of a span's kind.
    pub fn span_kind(&self) -> u64 {
        if self.signal == Signal::Traces {
            self.number(span::KIND)
        } else {
            0
        }
    }

    /// Returns the start and the end of a span, in nanoseconds since the Unix epoch.
    pub fn span_times(&self) -> (u64, u64) {
        if self.signal == Signal::Traces {
            (
                self.number(span::START_TIME_UNIX_NANO),
                self.number(span::END_TIME_UNIX_NANO),
            )
        } else {
            (0, 0)
        }
    }

    /// Returns the W3C trace flags of a span. Bit 0 means that the trace is sampled.
    pub fn trace_flags(&self) -> u8 {
        match self.field(span::FLAGS) {
            Some(Field::Fixed32(flags)) if self.signal == Signal::Traces => flags as u8,
            _ => 0,
        }
    }

    /// Returns the code and the message of a span's status.
    pub fn span_status(&self) -> (u64, &'b str) {
        if self.signal != Signal::Traces {
            return (0, "");
        }
        let status = self.content(span::STATUS);
        (
            number(status, status::CODE),
            text(last(status, status::MESSAGE)),
        )
    }

    /// Returns the names and attributes of a span's events.
    pub fn span_events(&self) -> impl Iterator<Item = (&'b str, Attributes<'b>)> + use<'b> {
        let events = if self.signal == Signal::Traces {
            self.bytes
        } else {
            &[]
        };
        all(events, span::EVENTS).map(|event| {
            (
                text(last(event, event::NAME)),
                read_attributes(event, event::ATTRIBUTES),
            )
        })
    }

    /// Returns the severity number and the severity text of a log record.
    pub fn severity(&self) -> (u64, &'b str) {
        if self.signal == Signal::Logs {
            (
                self.number(log_record::SEVERITY_NUMBER),
                text(self.content(log_record::SEVERITY_TEXT)),
            )
        } else {
            (0, "")
        }
    }

    /// Returns the body of a log record.
    pub fn body(&self) -> AnyValue<'b> {
        AnyValue::encoded(if self.signal == Signal::Logs {
            self.content(log_record::BODY)
        } else {
            &[]
        })
    }

    pub(super) fn number(&self, wanted: u64) -> u64 {
        match self.field(wanted) {
            Some(Field::Varint(value) | Field::Fixed64(value)) => value,
            _ => 0,
        }
    }

    fn content(&self, number: u64) -> &'b [u8] {
        match self.field(number) {
            Some(Field::Bytes(content)) => content,
            _ => &[],
        }
    }

    /// Returns the last field with this number, which is the valid one.
    fn field(&self, number: u64) -> Option<Field<'b>> {
        let rest = &self.bytes[self.offsets[number as usize]..];
        fields(rest).next().map(|(_, field)| field)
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
