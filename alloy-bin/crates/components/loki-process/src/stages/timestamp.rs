//! `stage.timestamp`: sets the time of the line from an extracted text.
//!
//! With `fudge`, a line without a time gets that of the previous line in its stream plus one
//! nanosecond, also from an earlier batch. Lines before the very first time of a stream get the time
//! of the next line minus one nanosecond, if that line is in their batch.

use std::collections::HashMap;

use alloy_go_compat::time::TimeFormat;
use foldhash::fast::RandomState;

use super::carried::{Earlier, Updates};
use super::line::Line;
use alloy_formats::telemetry::Labels;

/// The stage's arguments.
#[derive(Debug, Clone)]
pub struct Timestamp {
    /// The name of the extracted value.
    pub source: String,
    /// The formats, which are tried in their order.
    pub formats: Vec<TimeFormat>,
    /// The reaction to a text that is not a time.
    pub on_failure: OnFailure,
    /// The reaction to another line of the stream with the same time.
    pub on_duplicate: OnDuplicate,
}

/// The reaction to lines whose texts have the same time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OnDuplicate {
    /// Each later line is moved by a nanosecond.
    #[default]
    Fudge,
    /// All lines keep that time. Loki keeps only one of several equal lines.
    Keep,
}

/// The reaction to a text that is not a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OnFailure {
    /// The line gets a time next to those of the lines around it.
    #[default]
    Fudge,
    /// The line keeps its own time.
    Skip,
}

/// The last time of each stream in the batch, and the lines that wait for the first one.
pub(super) struct Clocks<'p> {
    earlier: Earlier<'p>,
    last: HashMap<usize, (Labels, i64), RandomState>,
    waiting: HashMap<usize, Vec<Line<'p>>>,
    /// The streams with waiting lines, in the order in which they appeared.
    order: Vec<usize>,
}

impl Timestamp {
    /// Returns the time in the line. The error is a text that matches no format.
    pub(super) fn find(&self, line: &Line<'_>) -> Result<Option<i64>, String> {
        let Some(text) = line.extracted.text(&self.source) else {
            return Ok(None);
        };
        let found = self
            .formats
            .iter()
            .find_map(|format| format.parse(&text, line.timestamp_ns));
        if found.is_none() {
            Err(text.into_owned())
        } else {
            Ok(found)
        }
    }
}

impl<'p> Clocks<'p> {
    pub(super) fn new(earlier: Earlier<'p>) -> Self {
        Clocks {
            earlier,
            last: HashMap::default(),
            waiting: HashMap::new(),
            order: Vec::new(),
        }
    }

    /// Sets the time of the line. Returns the lines that can continue, in their order.
    pub(super) fn set(
        &mut self,
        mut line: Line<'p>,
        found: Option<i64>,
        on_failure: OnFailure,
    ) -> Waited<'p> {
        if on_failure == OnFailure::Skip {
            line.timestamp_ns = found.unwrap_or(line.timestamp_ns);
            return (Vec::new(), Some(line));
        }
        let stream = line.labels.address();
        let Some(time) = found.or_else(|| Some(self.previous(&line.labels)?.saturating_add(1)))
        else {
            let waiting = self.waiting.entry(stream).or_default();
            if waiting.is_empty() {
                self.order.push(stream);
            }
            waiting.push(line);
            return (Vec::new(), None);
        };
        line.timestamp_ns = time;
        (self.note(&line), Some(line))
    }

    /// Records the time of a line. Returns the lines of its stream that have waited for the first
    /// time.
    pub(super) fn note(&mut self, line: &Line<'_>) -> Vec<Line<'p>> {
        let (stream, time) = (line.labels.address(), line.timestamp_ns);
        if let Some((_, last)) = self.last.get_mut(&stream) {
            *last = time;
            return Vec::new();
        }
        self.last.insert(stream, (line.labels.clone(), time));
        if self.waiting.is_empty() {
            return Vec::new();
        }
        let mut earlier = self.waiting.remove(&stream).unwrap_or_default();
        self.order.retain(|other| *other != stream);
        for (index, line) in earlier.iter_mut().rev().enumerate() {
            line.timestamp_ns = time.saturating_sub(index as i64 + 1);
        }
        earlier
    }

    /// Returns the time of the previous line of the stream.
    fn previous(&self, labels: &Labels) -> Option<i64> {
        match self.last.get(&labels.address()) {
            Some((_, time)) => Some(*time),
            None if self.waiting.contains_key(&labels.address()) => None,
            None => self.earlier.time(labels),
        }
    }

    /// Adds the last time of each stream to the state for the next batch.
    pub(super) fn carry(&self, updates: &mut Updates) {
        for (labels, time) in self.last.values() {
            updates
                .times
                .push((self.earlier.place(labels), Some(*time)));
        }
    }

    /// Returns the lines whose stream never had a time. They keep their own.
    pub(super) fn rest(&mut self) -> Vec<Line<'p>> {
        let streams = std::mem::take(&mut self.order);
        streams
            .iter()
            .flat_map(|stream| self.waiting.remove(stream).unwrap_or_default())
            .collect()
    }
}

/// The lines that have waited, and the current line unless it has to wait.
pub(super) type Waited<'p> = (Vec<Line<'p>>, Option<Line<'p>>);
