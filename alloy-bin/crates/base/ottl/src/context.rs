//! Contexts: for what a statement is executed, and what it can reach from there.

use alloy_formats::proto::otlp::metric;
use alloy_formats::telemetry::Signal;

use crate::map::Map;
use crate::message::Message;

/// The items for which statements are executed one by one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Context {
    /// Each resource.
    Resource,
    /// Each instrumentation scope.
    Scope,
    /// Each span.
    Span,
    /// Each event of a span.
    SpanEvent,
    /// Each metric.
    Metric,
    /// Each data point.
    DataPoint,
    /// Each log record.
    Log,
}

impl Context {
    /// All contexts. A context comes after those that it can reach.
    pub const ALL: [Context; 7] = [
        Context::Resource,
        Context::Scope,
        Context::Span,
        Context::SpanEvent,
        Context::Metric,
        Context::DataPoint,
        Context::Log,
    ];

    /// Returns the name, which is also the first part of paths.
    pub fn name(self) -> &'static str {
        match self {
            Context::Resource => "resource",
            Context::Scope => "scope",
            Context::Span => "span",
            Context::SpanEvent => "spanevent",
            Context::Metric => "metric",
            Context::DataPoint => "datapoint",
            Context::Log => "log",
        }
    }

    /// Returns the context of a path's first part.
    pub(crate) fn named(name: &str) -> Option<Self> {
        // The second name of the scope is deprecated and still in use.
        let name = if name == "instrumentation_scope" {
            "scope"
        } else {
            name
        };
        Context::ALL
            .into_iter()
            .find(|context| context.name() == name)
    }

    /// Returns the contexts of a signal, from the outermost on.
    pub fn of(signal: Signal) -> &'static [Context] {
        match signal {
            Signal::Traces => &[
                Context::Resource,
                Context::Scope,
                Context::Span,
                Context::SpanEvent,
            ],
            Signal::Metrics => &[
                Context::Resource,
                Context::Scope,
                Context::Metric,
                Context::DataPoint,
            ],
            Signal::Logs => &[Context::Resource, Context::Scope, Context::Log],
        }
    }

    /// Returns the contexts whose fields can be reached from here, this one first.
    pub(crate) fn reach(self) -> &'static [Context] {
        match self {
            Context::Resource => &[Context::Resource],
            Context::Scope => &[Context::Scope, Context::Resource],
            Context::Span => &[Context::Span, Context::Scope, Context::Resource],
            Context::SpanEvent => &[
                Context::SpanEvent,
                Context::Span,
                Context::Scope,
                Context::Resource,
            ],
            Context::Metric => &[Context::Metric, Context::Scope, Context::Resource],
            Context::DataPoint => &[
                Context::DataPoint,
                Context::Metric,
                Context::Scope,
                Context::Resource,
            ],
            Context::Log => &[Context::Log, Context::Scope, Context::Resource],
        }
    }

    /// Returns the index of the message in [`Scene::places`] that has the fields of this context.
    pub(crate) fn place(self) -> usize {
        match self {
            Context::Resource => 0,
            Context::Scope => 1,
            Context::Span | Context::Metric | Context::Log => 2,
            Context::SpanEvent | Context::DataPoint => 3,
        }
    }
}

/// The kinds of data points, which have different fields. They are the indexes of
/// [`crate::paths::Number::PerPoint`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Point {
    Number,
    Histogram,
    Exponential,
    Summary,
}

impl Point {
    /// Returns the kind of the data points in this field of a metric.
    pub(crate) fn in_field(number: u64) -> Option<Self> {
        match number {
            metric::GAUGE | metric::SUM => Some(Point::Number),
            metric::HISTOGRAM => Some(Point::Histogram),
            metric::EXPONENTIAL_HISTOGRAM => Some(Point::Exponential),
            metric::SUMMARY => Some(Point::Summary),
            _ => None,
        }
    }
}

/// The kind of item that a statement works on.
pub(crate) struct Scene<'s, 'b> {
    /// The message with the resource, the message with the scope, the span, log record or metric, and
    /// the span event or data point. Those that the context cannot reach are empty.
    pub(crate) places: [&'s mut Message<'b>; 4],
    /// The kind of the data point.
    pub(crate) point: Point,
    /// Values that statements keep for those that follow.
    pub(crate) cache: Map<'b>,
    /// Metrics that were created.
    pub(crate) created: Vec<Message<'b>>,
    /// The number of metrics that may still be created.
    pub(crate) room: usize,
}
