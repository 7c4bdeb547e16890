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
    /// The time at which the series was created, if the page is protobuf and has one.
    pub created_ms: Option<i64>,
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

/// Bytes of a page that is not in memory as a whole. A parser returns how many of them it has read, and the next part
/// begins with the others.
#[derive(Debug, Clone, Copy)]
pub struct PagePart<'b> {
    /// The bytes, which may end anywhere.
    pub bytes: &'b [u8],
    /// True if the page ends with them.
    pub is_last: bool,
}

/// Receives the content of a page. A sink that knows series from an earlier page saves the parser most of its work.
pub trait PageSink<'b> {
    /// Takes metadata, or a sample whose series was parsed.
    fn item(&mut self, item: Item<'_, 'b>);

    /// Returns true if the sink knows any series.
    fn knows_series(&self) -> bool {
        false
    }

    /// Returns true if the sink knows these bytes from a page of the same format, and does not need the labels of their
    /// series again. The sample then goes to [`point`](PageSink::point).
    ///
    /// In text, the bytes are a guess of [`Series::text`], and some lines have none. In protobuf they stand for the name
    /// and the labels, and the parser asks before each sample.
    fn recognize(&mut self, _series: &[u8]) -> bool {
        false
    }

    /// Takes the sample of the series that was recognized last.
    fn point(&mut self, _value: f64, _timestamp_ms: Option<i64>, _extras: Option<Box<Extras>>) {}
}

/// A sink that knows no series.
pub(super) struct AllItems<S>(pub(super) S);

impl<'b, S: FnMut(Item<'_, 'b>)> PageSink<'b> for AllItems<S> {
    fn item(&mut self, item: Item<'_, 'b>) {
        self.0(item);
    }
}
