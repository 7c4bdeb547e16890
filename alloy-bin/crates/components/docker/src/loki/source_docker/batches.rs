//! Collects lines into batches. No I/O.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::containers::Streams;
use super::lines::Line;
use super::pieces::Source;
use super::position::Position;
use alloy_component::Fanout;
use alloy_formats::telemetry::{LogBatch, LogEntry, LogStream};

/// The maximum number of lines and bytes in a batch. A batch contains the lines that are available
/// at once.
const BATCH_LINES: usize = 2000;
const BATCH_BYTES: usize = 512 << 10;
/// The maximum number of already delivered lines that are shown again to receivers that depend on
/// earlier lines.
const EARLIER_LINES: usize = 1 << 15;

/// Lines that were read but not delivered yet.
#[derive(Debug, Default)]
pub(super) struct Batches {
    lines: Vec<Line>,
    bytes: usize,
    /// Lines that were delivered by an earlier process, if a receiver has to know them.
    earlier: Vec<Line>,
    remembers: bool,
    /// The time until which the first line waits for those that continue it.
    waits_until: Option<Instant>,
}

/// The next lines to deliver.
pub(super) struct Offer {
    /// The batch, which is empty if no line is forwarded.
    pub(super) batch: LogBatch,
    /// The number of lines that are done after the delivery.
    pub(super) lines: usize,
    pub(super) behind: Option<Position>,
}

impl Batches {
    /// `remembers` is true if the receivers have to see the lines before the first new one.
    pub(super) fn new(remembers: bool) -> Self {
        Batches { remembers, ..Batches::default() }
    }

    pub(super) fn add(&mut self, line: Line) {
        if line.is_new {
            self.bytes += line.text.len();
            self.lines.push(line);
        } else if self.remembers {
            self.earlier.push(line);
            if self.earlier.len() > 2 * EARLIER_LINES {
                self.earlier.drain(..EARLIER_LINES);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.lines.len() >= BATCH_LINES || self.bytes >= BATCH_BYTES
    }

    /// Returns the time after which waiting lines are delivered as they are.
    pub(super) fn patience(&self, now: Instant) -> Option<Duration> {
        self.waits_until.map(|until| until.saturating_duration_since(now))
    }

    /// Returns the lines before the first new one, once.
    pub(super) fn earlier(&mut self, labels: &Streams, lane: u64) -> Option<LogBatch> {
        let earlier = std::mem::take(&mut self.earlier);
        let last = &earlier[earlier.len().saturating_sub(EARLIER_LINES)..];
        Some(batch(last, labels, lane).0).filter(|batch| !batch.is_empty())
    }

    /// Returns the lines to deliver next. Lines that a receiver may join with those that follow are
    /// kept for some time, unless the log has ended.
    pub(super) fn offer(
        &mut self,
        fanout: &Fanout<LogBatch>,
        labels: &Streams,
        lane: u64,
        has_ended: bool,
    ) -> Option<Offer> {
        let (whole, places) = batch(&self.lines, labels, lane);
        let mut count = self.lines.len();
        let may_wait = !has_ended && fanout.joins();
        if let Some(unfinished) = may_wait.then(|| fanout.unfinished(&whole)).flatten() {
            count = places[unfinished.from..].iter().copied().min().unwrap_or(count);
            while count > 0 && self.lines[count - 1].behind.is_none() {
                count -= 1;
            }
            if count == 0 {
                let now = Instant::now();
                if now < *self.waits_until.get_or_insert(now + unfinished.wait) && !self.is_full() {
                    return None;
                }
                // The end has not come in time, or there is no room for it.
                count = self.lines.len();
            }
        }
        let behind = self.lines[..count].last()?.behind;
        let batch =
            if count == self.lines.len() { whole } else { batch(&self.lines[..count], labels, lane).0 };
        Some(Offer { batch, lines: count, behind })
    }

    /// Removes lines that were delivered.
    pub(super) fn handle_delivered(&mut self, lines: usize) {
        self.bytes -= self.lines.drain(..lines).map(|line| line.text.len()).sum::<usize>();
        self.waits_until = None;
    }
}

/// Returns the lines as a batch, and for each entry its place among the lines. Empty lines are left
/// out, as in Alloy, and those that a rule drops.
fn batch(lines: &[Line], labels: &Streams, lane: u64) -> (LogBatch, Vec<usize>) {
    let [stdout, stderr] = [Source::Stdout, Source::Stderr].map(|source| labels.labels(source));
    let mut streams: [(Vec<LogEntry>, Vec<usize>); 2] = Default::default();
    for (place, line) in lines.iter().enumerate() {
        let text = text(&line.text);
        if labels.labels(line.source).is_none() || text.is_empty() {
            continue;
        }
        // Streams with equal labels are one stream, in the order of the log.
        let at = if stdout == stderr { 0 } else { line.source as usize };
        streams[at].0.push(LogEntry::new(line.time_ns, text));
        streams[at].1.push(place);
    }
    let taken_ns = lines.iter().map(|line| line.time_ns).max().unwrap_or_default();
    let mut batch = LogBatch { streams: Vec::new(), lane, taken_ns, origin: None };
    let mut places = Vec::new();
    for ((entries, its_places), labels) in streams.into_iter().zip([stdout, stderr]) {
        if let Some(labels) = labels.filter(|_| !entries.is_empty()) {
            batch.streams.push(LogStream { labels: labels.clone(), entries });
            places.extend(its_places);
        }
    }
    (batch, places)
}

/// Returns the text without a carriage return at its end, which terminals add.
fn text(text: &Bytes) -> Bytes {
    let text = text.strip_suffix(b"\r").map_or_else(|| text.clone(), |rest| text.slice(..rest.len()));
    match std::str::from_utf8(&text) {
        Ok(_) => text,
        Err(_) => String::from_utf8_lossy(&text).into_owned().into(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use async_trait::async_trait;

    use super::*;
    use crate::loki::source_docker::containers::tests::streams;
    use alloy_component::{ConsumeError, Consumer, Unfinished};

    /// Joins each line that begins with a space with the one before it.
    struct Joins;

    #[async_trait]
    impl Consumer<LogBatch> for Joins {
        async fn consume(&self, _: &LogBatch) -> Result<(), ConsumeError> {
            Ok(())
        }

        fn joins(&self) -> bool {
            true
        }

        fn unfinished(&self, batch: &LogBatch) -> Option<Unfinished> {
            let entries: Vec<&LogEntry> = batch.streams.iter().flat_map(|stream| &stream.entries).collect();
            let from = entries.iter().rposition(|entry| !entry.line.starts_with(b" "))?;
            Some(Unfinished { from, wait: Duration::from_secs(3) })
        }
    }

    fn line(text: &'static str, source: Source, at: i64) -> Line {
        let behind = Some(Position { last_ns: at, nth: 1, max_ns: at, from_ns: at, end: None });
        Line { source, time_ns: at, text: text.into(), behind, is_new: true }
    }

    /// Returns the lines that are delivered now.
    fn deliver(batches: &mut Batches, fanout: &Fanout<LogBatch>, has_ended: bool) -> Vec<String> {
        let mut delivered = Vec::new();
        while let Some(offer) = batches.offer(fanout, &streams("a", "b"), 1, has_ended) {
            assert_eq!(
                offer.behind.map(|position| position.last_ns),
                batches.lines.get(offer.lines - 1).map(|line| line.time_ns)
            );
            batches.handle_delivered(offer.lines);
            for stream in offer.batch.streams {
                delivered.extend(
                    stream.entries.into_iter().map(|entry| String::from_utf8(entry.line.to_vec()).unwrap()),
                );
            }
        }
        delivered
    }

    #[tokio::test(start_paused = true)]
    async fn lines_wait_for_those_that_continue_them() {
        let fanout = Fanout::new(vec![Arc::new(Joins) as Arc<dyn Consumer<LogBatch>>]);
        let mut batches = Batches::default();
        batches.add(line("one", Source::Stdout, 1));
        batches.add(line("two\r", Source::Stdout, 2));
        assert_eq!(deliver(&mut batches, &fanout, false), ["one"]);
        tokio::time::advance(Duration::from_secs(2)).await;
        batches.add(line(" more", Source::Stdout, 3));
        assert_eq!(deliver(&mut batches, &fanout, false), [""; 0]);
        assert_eq!(batches.patience(Instant::now()), Some(Duration::from_secs(1)));
        batches.add(line("three", Source::Stdout, 4));
        assert_eq!(deliver(&mut batches, &fanout, false), ["two", " more"]);
        tokio::time::advance(Duration::from_secs(3)).await;
        assert_eq!(deliver(&mut batches, &fanout, false), ["three"], "nothing has followed");
        batches.add(line("four", Source::Stdout, 5));
        assert_eq!(deliver(&mut batches, &fanout, true), ["four"], "nothing will follow");
    }

    #[test]
    fn both_streams_advance_together() {
        let fanout = Fanout::new(vec![Arc::new(Joins) as Arc<dyn Consumer<LogBatch>>]);
        let mut batches = Batches::default();
        // The last line of stderr may go on, and lines of stdout after it wait as well.
        batches.add(line("out", Source::Stdout, 1));
        batches.add(line("err", Source::Stderr, 2));
        batches.add(line("out too", Source::Stdout, 3));
        batches.add(line("", Source::Stdout, 4));
        assert_eq!(deliver(&mut batches, &fanout, false), ["out"]);
        assert_eq!(deliver(&mut batches, &fanout, true), ["out too", "err"]);
        assert_eq!((batches.lines.len(), batches.bytes), (0, 0));
    }
}
