//! A line on its way through the stages.

use std::borrow::Cow;

use bytes::Bytes;

use alloy_formats::telemetry::Labels;

/// The current state of a line.
#[derive(Debug, Clone)]
pub(super) struct Line<'p> {
    pub(super) timestamp_ns: i64,
    /// True if the time was read from a text. Other lines may have the same text, so the time may
    /// be changed slightly.
    pub(super) may_move: bool,
    /// The text in UTF-8.
    pub(super) text: Bytes,
    pub(super) labels: Labels,
    pub(super) metadata: Option<Labels>,
    pub(super) extracted: Extracted<'p>,
    /// The first of the batch's entries from which the line was made, counted across all streams.
    pub(super) from: usize,
    /// The last of these entries.
    pub(super) to: usize,
}

/// The values that the stages have extracted, by name. The original labels of the line count as
/// extracted, too.
#[derive(Debug, Clone)]
pub(super) struct Extracted<'p> {
    /// `None` hides an original label that was removed.
    pairs: Vec<(Cow<'p, str>, Option<Value>)>,
    initial: Labels,
}

/// The maximum number of values that the `regex` of a stage extracts from one line. Setting a value compares its name
/// with all others, so a line with a million keys would stop the pipeline.
pub(super) const SELECTED_MAX: usize = 1000;

/// The number of values for which a line gets room at once. The format of an access log has about as many.
const PAIRS_USUAL: usize = 10;

/// An extracted value.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Value {
    /// Text in UTF-8, usually a slice of the line.
    Text(Bytes),
    Number(f64),
    /// A whole number with all its digits.
    Integer(i128),
    Bool(bool),
    Null,
}

/// An extracted value, or a label.
#[derive(Debug, Clone, Copy)]
pub(super) enum FieldValue<'a> {
    Value(&'a Value),
    Label(&'a str),
}

impl Line<'_> {
    /// Returns the time, labels and values of the line without its text. They keep no buffer of the batch alive.
    pub(super) fn detached(&self) -> Line<'static> {
        let pair = |(name, value): &(Cow<'_, str>, Option<Value>)| {
            let value = match value {
                Some(Value::Text(text)) => Some(Value::Text(Bytes::copy_from_slice(text))),
                other => other.clone(),
            };
            (Cow::Owned(name.to_string()), value)
        };
        Line {
            timestamp_ns: self.timestamp_ns,
            may_move: self.may_move,
            text: Bytes::new(),
            labels: self.labels.clone(),
            metadata: self.metadata.clone(),
            extracted: Extracted {
                pairs: self.extracted.pairs.iter().map(pair).collect(),
                initial: self.extracted.initial.clone(),
            },
            from: 0,
            to: 0,
        }
    }
}

impl<'p> Extracted<'p> {
    pub(super) fn new(initial: Labels) -> Self {
        Extracted {
            pairs: Vec::new(),
            initial,
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<FieldValue<'_>> {
        match self.pairs.iter().find(|(other, _)| other == name) {
            Some((_, value)) => value.as_ref().map(FieldValue::Value),
            None => self.initial.get(name).map(FieldValue::Label),
        }
    }

    /// Returns the names of all values. A name may occur twice.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.initial
            .iter()
            .map(|(name, _)| name)
            .chain(self.pairs.iter().map(|(name, _)| name.as_ref()))
    }

    /// Returns the extracted value as text, or `None` if there is no value or it has no text.
    pub(super) fn text(&self, name: &str) -> Option<Cow<'_, str>> {
        self.get(name)?.text()
    }

    pub(super) fn set(&mut self, name: impl Into<Cow<'p, str>>, value: Value) {
        let name = name.into();
        match self.pairs.iter_mut().find(|(other, _)| *other == name) {
            Some((_, old)) => *old = Some(value),
            None => {
                if self.pairs.is_empty() {
                    self.pairs.reserve(PAIRS_USUAL);
                }
                self.pairs.push((name, Some(value)));
            }
        }
    }

    pub(super) fn remove(&mut self, name: &'p str) {
        match self.pairs.iter_mut().find(|(other, _)| other == name) {
            Some((_, old)) => *old = None,
            None => self.pairs.push((name.into(), None)),
        }
    }

    /// Adds the current labels to the extracted values. This happens at the beginning of a pipeline
    /// inside a pipeline.
    pub(super) fn see(&mut self, labels: &Labels) {
        for (name, value) in labels.iter() {
            if self.text(name).as_deref() != Some(value) {
                self.set(name.to_owned(), Value::copy(value));
            }
        }
    }
}

impl Value {
    pub(super) fn copy(text: &str) -> Self {
        Value::Text(Bytes::copy_from_slice(text.as_bytes()))
    }

    /// Returns a text that a stage has found in its input. It is copied only if it is no slice of these bytes, for example
    /// because it had escapes.
    pub(super) fn found_in(input: &Bytes, text: &str) -> Self {
        let (outer, inner) = (input.as_ptr_range(), text.as_bytes().as_ptr_range());
        if outer.start <= inner.start && inner.end <= outer.end {
            Value::Text(input.slice_ref(text.as_bytes()))
        } else {
            Value::copy(text)
        }
    }
}

impl<'a> FieldValue<'a> {
    /// Formats the value like Go's `strconv`. Returns `None` for null, which has no text.
    pub(super) fn text(self) -> Option<Cow<'a, str>> {
        Some(match self {
            FieldValue::Label(text) => Cow::Borrowed(text),
            FieldValue::Value(Value::Text(bytes)) => text(bytes),
            FieldValue::Value(Value::Number(number)) => Cow::Owned(number.to_string()),
            FieldValue::Value(Value::Integer(number)) => Cow::Owned(number.to_string()),
            FieldValue::Value(Value::Bool(true)) => Cow::Borrowed("true"),
            FieldValue::Value(Value::Bool(false)) => Cow::Borrowed("false"),
            FieldValue::Value(Value::Null) => return None,
        })
    }

    /// Returns the text. Existing text is not copied.
    pub(super) fn bytes(self) -> Option<Bytes> {
        match self {
            FieldValue::Value(Value::Text(text)) => Some(text.clone()),
            other => other
                .text()
                .map(|text| Bytes::copy_from_slice(text.as_bytes())),
        }
    }
}

/// Returns the input of a stage that reads text: an extracted value, or the line itself.
pub(super) fn input(line: &Line<'_>, source: Option<&str>) -> Option<Bytes> {
    match source {
        None => Some(line.text.clone()),
        Some(name) => line.extracted.get(name)?.bytes(),
    }
}

/// Converts bytes to text. The sources ensure that lines are UTF-8; invalid bytes are replaced
/// nevertheless.
pub(super) fn text(bytes: &[u8]) -> Cow<'_, str> {
    alloy_formats::utf8::lossy(bytes)
}
