//! Lines between their reading and their delivery. No I/O.

use std::borrow::Cow;
use std::collections::HashMap;

use bytes::Bytes;
use tokio::time::Instant;

use super::EqualTimes;
use super::question::Question;
use crate::Fanout;
use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream};
use alloy_formats::utf8;
use alloy_system::{Reason, UniqueTimes, discard};

/// The number of new lines, and their bytes, that fill a batch.
const BATCH_LINES: usize = 2000;
const BATCH_BYTES: usize = 512 << 10;
/// The limits for lines that wait for their continuation. Beyond them, all are delivered as they are.
const HELD_LINES_MAX: usize = 10_000;
const HELD_BYTES_MAX: usize = 4 << 20;
const HELD_STREAMS_MAX: usize = 1000;
/// The most delivered lines that are shown again to receivers that depend on earlier lines.
const EARLIER_LINES: usize = 1 << 15;

/// The lines that [`LineQueue::take`] returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Release {
    /// Lines that a receiver may join with later ones stay in the queue, for as long as that receiver says.
    Finished,
    /// All lines, because the writer has ended or the source stops.
    All,
}

/// Lines that a source has read, but not delivered yet. `P` is a position at which the source can continue.
///
/// Each stream waits for its own unfinished lines, and delays no other stream.
#[derive(Debug)]
pub struct LineQueue<P> {
    lane: u64,
    streams: Vec<Stream<P>>,
    places: HashMap<Labels, usize>,
    /// The place of the last line's stream, which saves a lookup for most lines.
    last_place: usize,
    /// The number of all lines so far.
    pushed: u64,
    /// The lines, and their bytes, since the last batch.
    new_lines: usize,
    new_bytes: usize,
    /// The lines that were left out since the last batch.
    left_out: u64,
    /// The position after all lines.
    end: Option<P>,
    earlier: Vec<(Labels, LogEntry)>,
    equal_times: EqualTimes,
    clock: UniqueTimes,
}

#[derive(Debug)]
struct Stream<P> {
    labels: Labels,
    entries: Vec<LogEntry>,
    /// The start of each entry: its number among all lines, and the position before it.
    starts: Vec<(u64, Option<P>)>,
    has_new_lines: bool,
    /// The time until which the first line waits for those that continue it.
    waits_until: Option<Instant>,
    /// The number of the line from which that wait counts.
    waits_after: u64,
}

impl<P: Clone> LineQueue<P> {
    /// Creates an empty queue for batches of this lane.
    pub fn new(lane: u64) -> Self {
        LineQueue {
            lane,
            streams: Vec::new(),
            places: HashMap::new(),
            last_place: 0,
            pushed: 0,
            new_lines: 0,
            new_bytes: 0,
            left_out: 0,
            end: None,
            earlier: Vec::new(),
            equal_times: EqualTimes::default(),
            clock: UniqueTimes::default(),
        }
    }

    /// Adds a line whose parts are joined. Bytes that are not UTF-8 are replaced.
    pub fn push(&mut self, labels: &Labels, timestamp_ns: i64, text: Bytes) {
        let entry = self.entry(timestamp_ns, text);
        if self
            .streams
            .get(self.last_place)
            .is_none_or(|stream| stream.labels != *labels)
        {
            self.last_place = *self
                .places
                .entry(labels.clone())
                .or_insert(self.streams.len());
        }
        if self.last_place == self.streams.len() {
            let (labels, entries, starts) = (labels.clone(), Vec::new(), Vec::new());
            self.streams.push(Stream {
                labels,
                entries,
                starts,
                has_new_lines: true,
                waits_until: None,
                waits_after: 0,
            });
        }
        self.new_lines += 1;
        self.new_bytes += entry.line.len();
        self.pushed += 1;
        let stream = &mut self.streams[self.last_place];
        stream.entries.push(entry);
        stream.starts.push((self.pushed, self.end.clone()));
        stream.has_new_lines = true;
    }

    /// Counts a line that is empty, or that the rules of the source drop.
    pub fn leave_out(&mut self) {
        self.left_out += 1;
    }

    /// Passes a line that was delivered before, so that the lines after it get the same timestamps as without a restart.
    pub fn skip(&mut self, timestamp_ns: i64) {
        self.equal_times.separate(timestamp_ns);
    }

    /// Works like [`LineQueue::skip`], and shows the line to receivers that depend on earlier lines.
    pub fn push_earlier(&mut self, labels: &Labels, timestamp_ns: i64, text: Bytes) {
        let entry = self.entry(timestamp_ns, text);
        self.earlier.push((labels.clone(), entry));
        if self.earlier.len() > 2 * EARLIER_LINES {
            self.earlier.drain(..EARLIER_LINES);
        }
    }

    /// Sets the position after all lines so far.
    pub fn mark(&mut self, position: P) {
        self.end = Some(position);
    }

    /// Returns the position before the first line in the queue. It is valid once all batches that were taken are delivered.
    pub fn position(&self) -> Option<&P> {
        let firsts = self
            .streams
            .iter()
            .filter_map(|stream| stream.starts.first());
        firsts
            .min_by_key(|(number, _)| *number)
            .map_or(&self.end, |(_, position)| position)
            .as_ref()
    }

    /// Returns the number of lines.
    pub fn len(&self) -> usize {
        self.streams.iter().map(|stream| stream.entries.len()).sum()
    }

    /// True if there are no lines.
    pub fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// True if the source has to take a batch before it reads on.
    pub fn is_full(&self) -> bool {
        self.new_lines >= BATCH_LINES || self.new_bytes >= BATCH_BYTES
    }

    /// Returns the time at which [`LineQueue::take`] has a batch even without further lines.
    pub fn deadline(&self) -> Option<Instant> {
        self.streams
            .iter()
            .filter_map(|stream| stream.waits_until)
            .min()
    }

    /// Removes the lines to deliver next. Returns `None` if there are none.
    pub fn take(&mut self, fanout: &Fanout<LogBatch>, release: Release) -> Option<LogBatch> {
        if self.left_out > 0 {
            discard(
                &Reason::filtered("configuration"),
                std::mem::take(&mut self.left_out),
                "",
            );
        }
        if self.is_empty() {
            return None;
        }
        let taken_ns = self.clock.reserve(self.len());
        let mut batch = LogBatch {
            streams: Vec::new(),
            lane: self.lane,
            taken_ns,
            origin: None,
        };
        self.show_earlier(fanout, &batch);
        let mut counts: Vec<usize> = Vec::new();
        if release == Release::Finished && fanout.joins() {
            let now = Instant::now();
            counts.extend(
                self.streams
                    .iter_mut()
                    .map(|stream| stream.finished(fanout, &batch, now)),
            );
        }
        if counts.is_empty() || self.holds_too_much(&counts) {
            counts = self
                .streams
                .iter()
                .map(|stream| stream.entries.len())
                .collect();
        }
        for (stream, count) in self
            .streams
            .iter_mut()
            .zip(counts)
            .filter(|(_, count)| *count > 0)
        {
            let rest = stream.entries.split_off(count);
            let entries = std::mem::replace(&mut stream.entries, rest);
            stream.starts = stream.starts.split_off(count);
            batch.streams.push(LogStream {
                labels: stream.labels.clone(),
                entries,
            });
        }
        if self.streams.iter().any(|stream| stream.entries.is_empty()) {
            self.streams.retain(|stream| !stream.entries.is_empty());
            self.places = self
                .streams
                .iter()
                .map(|stream| stream.labels.clone())
                .zip(0..)
                .collect();
        }
        (self.new_lines, self.new_bytes) = (0, 0);
        Some(batch).filter(|batch| !batch.streams.is_empty())
    }

    fn entry(&mut self, timestamp_ns: i64, text: Bytes) -> LogEntry {
        let text = match utf8::lossy(&text) {
            Cow::Borrowed(_) => text,
            Cow::Owned(mended) => mended.into(),
        };
        LogEntry::new(self.equal_times.separate(timestamp_ns), text)
    }

    /// True if the lines that would be left after taking so many of each stream are beyond the limits.
    fn holds_too_much(&self, counts: &[usize]) -> bool {
        let (mut streams, mut lines, mut bytes) = (0, 0, 0);
        for (stream, count) in self.streams.iter().zip(counts) {
            let held = &stream.entries[*count..];
            streams += usize::from(!held.is_empty());
            lines += held.len();
            bytes += held.iter().map(|entry| entry.line.len()).sum::<usize>();
        }
        streams > HELD_STREAMS_MAX || lines > HELD_LINES_MAX || bytes > HELD_BYTES_MAX
    }

    /// Shows the receivers the lines before the first new one, once.
    fn show_earlier(&mut self, fanout: &Fanout<LogBatch>, empty: &LogBatch) {
        let earlier = std::mem::take(&mut self.earlier);
        let too_old = earlier.len().saturating_sub(EARLIER_LINES);
        let mut streams: Vec<LogStream> = Vec::new();
        for (labels, entry) in earlier.into_iter().skip(too_old) {
            match streams.last_mut().filter(|stream| stream.labels == labels) {
                Some(stream) => stream.entries.push(entry),
                None => streams.push(LogStream {
                    labels,
                    entries: vec![entry],
                }),
            }
        }
        if !streams.is_empty() {
            fanout.remember(&empty.with_streams(streams));
        }
    }
}

impl<P> Stream<P> {
    /// Returns the number of lines that need not wait any longer.
    fn finished(&mut self, fanout: &Fanout<LogBatch>, empty: &LogBatch, now: Instant) -> usize {
        if std::mem::take(&mut self.has_new_lines) {
            let alone = LogStream {
                labels: self.labels.clone(),
                entries: std::mem::take(&mut self.entries),
            };
            let mut batch = empty.with_streams(vec![alone]);
            let unfinished = fanout.unfinished(&batch);
            let last =
                unfinished.and_then(|_| Question::LastLine.scope(|| fanout.unfinished(&batch)));
            self.entries = batch.streams.remove(0).entries;
            let Some(unfinished) = unfinished else {
                return self.entries.len();
            };
            let last = last.and_then(|last| self.starts.get(last.from));
            let last_number = last.map_or(self.waits_after, |(number, _)| *number);
            let has_grown = last_number > self.waits_after;
            if unfinished.from > 0 || has_grown || self.waits_until.is_none() {
                self.waits_after = last_number;
                self.waits_until = Some(now + unfinished.wait);
                return unfinished.from.min(self.entries.len());
            }
        }
        if self.waits_until.is_some_and(|until| now < until) {
            0
        } else {
            self.entries.len()
        }
    }
}

#[cfg(test)]
mod tests;
