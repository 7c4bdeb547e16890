//! The items of an exposition page, independent of the page's format.

use std::borrow::Cow;

use crate::telemetry::{Extras, MetricType};

/// The bit pattern that replaces every "not a number" on a page, so that no page can send the
/// staleness marker by accident.
pub(super) const NORMAL_NAN: f64 = f64::from_bits(0x7ff8_0000_0000_0001);

/// A label's name and value.
pub type LabelPair<'b> = (Cow<'b, str>, Cow<'b, str>);

/// An item of a page. `'b` is the lifetime of the page, and `'s` lasts until the next item.
#[derive(Debug, Clone, PartialEq)]
pub enum Item<'s, 'b> {
    /// A sample.
    Series(Series<'s, 'b>),
    /// Metadata of the family with this name.
    Metadata(&'s str, Statement<'s>),
}

/// Metadata of a family.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Statement<'s> {
    /// The type of the metric.
    Type(MetricType),
    /// The help text, which describes the metric.
    Help(Cow<'s, str>),
    /// The unit of the values.
    Unit(&'s str),
}

/// One sample. `'b` is the lifetime of the page, and `'s` lasts until the next item.
#[derive(Debug, Clone, PartialEq)]
pub struct Series<'s, 'b> {
    /// The name of the metric, which is never empty.
    pub name: &'s str,
    /// The labels as written: they are unsorted, values may be empty, and names may occur twice.
    pub labels: &'s [LabelPair<'b>],
    /// The value, which is never [`STALE_NAN`](crate::telemetry::STALE_NAN).
    pub value: f64,
    /// Milliseconds since the Unix epoch, if the line has a timestamp.
    pub timestamp_ms: Option<i64>,
    /// Exemplars or a native histogram. The box keeps the struct small for most samples, which have
    /// neither.
    pub extras: Option<Box<Extras>>,
    /// True if a name may be quoted. Only quoted names can contain characters outside the classic
    /// set.
    pub has_quoted_names: bool,
    /// The text that identifies the sample in messages: name and labels as written, or the name of
    /// the family.
    pub text: &'b str,
}
