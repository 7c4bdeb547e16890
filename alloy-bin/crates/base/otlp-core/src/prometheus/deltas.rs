//! Adds up deltas, because Prometheus expects totals.
//!
//! The additions of a message are kept apart until the receivers have accepted its samples.
//! Therefore a message that is refused and sent again counts only once. A message that was
//! accepted, but is sent again because the sender did not get the answer, also counts only once: a
//! point with the same timestamp as the last one is taken for the same point.
//!
//! A total begins with a sample of zero, and has its writer in a label.

use std::collections::HashMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use alloy_formats::telemetry::NativeHistogram;

use super::exponential::Exponential;
use super::milliseconds;

/// The highest limit for the totals of all streams, in cells of eight bytes. This is enough for
/// 600,000 sums, or for half as many histograms with ten buckets.
const CELLS_MAX: usize = 16 << 20;
/// The memory for a cell: half of the table may be empty.
const CELL_BYTES: usize = 16;
/// The size of a stream's entry in the table, without its numbers.
const CELLS_OF_STREAM: usize = 24;

/// The label for the writer of a total. The connectors' attribute `collector.instance.id` becomes the same one.
pub(super) const WRITER_LABEL: &str = "collector_instance_id";

/// Returns the time for the zero of a total whose first point has the time `time_ns`. The series has no sample after
/// `since_ns`. The zero comes early, because `irate` divides the first value by the distance between them.
pub fn time_of_zero(since_ns: u64, time_ns: u64) -> u64 {
    const MILLISECOND_NS: u64 = 1_000_000;
    /// The longest distance. Stores refuse old samples, and SDKs export at least this often by default.
    const DISTANCE_NS_MAX: u64 = 60_000 * MILLISECOND_NS;
    let earliest = since_ns.max(time_ns.saturating_sub(DISTANCE_NS_MAX));
    let latest = time_ns.saturating_sub(MILLISECOND_NS);
    earliest.saturating_add(MILLISECOND_NS).min(latest)
}

/// Tells whether other members may add up the same streams. Without [`WRITER_LABEL`], they write to the same series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Writer {
    /// No other agent does.
    Single,
    /// Another member of the cluster may have done so until this time, which can be in the future.
    SingleSince(Instant),
    /// Another member of the cluster may do so at any time.
    OneOfSeveral,
}

/// The total of one stream.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Total {
    Sum(f64),
    Explicit(Explicit),
    Exponential(Exponential),
}

/// The data point of a histogram with explicit bounds.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Explicit {
    pub(super) count: u64,
    pub(super) sum: Option<f64>,
    pub(super) counts: Vec<u64>,
    pub(super) bounds: Vec<f64>,
}

impl Explicit {
    /// Returns the native histogram with the same buckets.
    pub(super) fn native(&self) -> Option<NativeHistogram> {
        let bounds = self.bounds.iter().filter(|bound| **bound < f64::INFINITY);
        let mut below = 0_u64;
        let buckets = bounds.zip(&self.counts).map(|(bound, count)| {
            below = below.saturating_add(*count);
            (*bound, below as f64)
        });
        NativeHistogram::of_classic(buckets, self.count as f64, self.sum.unwrap_or_default())
    }
}

impl Total {
    /// Adds a delta. Returns `None` if the buckets don't match.
    fn plus(&self, delta: &Total) -> Option<Total> {
        match (self, delta) {
            (Total::Sum(total), Total::Sum(delta)) => Some(Total::Sum(total + delta)),
            (Total::Explicit(total), Total::Explicit(delta)) if total.bounds == delta.bounds => {
                let counts = total.counts.iter().zip(&delta.counts);
                Some(Total::Explicit(Explicit {
                    count: total.count.saturating_add(delta.count),
                    sum: total.sum.zip(delta.sum).map(|(total, delta)| total + delta),
                    counts: counts
                        .map(|(total, delta)| total.saturating_add(*delta))
                        .collect(),
                    bounds: total.bounds.clone(),
                }))
            }
            (Total::Exponential(total), Total::Exponential(part)) => {
                total.plus(part).map(Total::Exponential)
            }
            _ => None,
        }
    }

    /// Returns a total with the same buckets and without observations.
    pub(super) fn zero(&self) -> Total {
        match self {
            Total::Sum(_) => Total::Sum(0.0),
            Total::Explicit(total) => Total::Explicit(Explicit {
                count: 0,
                sum: total.sum.map(|_| 0.0),
                counts: vec![0; total.counts.len()],
                bounds: total.bounds.clone(),
            }),
            Total::Exponential(total) => Total::Exponential(Exponential {
                scale: total.scale,
                zero_threshold: total.zero_threshold,
                ..Exponential::default()
            }),
        }
    }

    fn cells(&self) -> usize {
        CELLS_OF_STREAM
            + match self {
                Total::Sum(_) => 1,
                Total::Explicit(total) => total.counts.len() + total.bounds.len(),
                Total::Exponential(total) => {
                    total.buckets.iter().map(|side| side.counts.len()).sum()
                }
            }
    }
}

#[derive(Debug, Clone)]
struct Stream {
    last_ns: u64,
    seen: Instant,
    total: Total,
    /// True if the series has [`WriterLabel::of_run`].
    is_of_run: bool,
    /// The start of the total and its extreme observations. Only [`Additions::widen`] sets them.
    start_ns: u64,
    range: Option<(f64, f64)>,
}

impl Stream {
    /// Returns true if a sample of zero fits between the last point and one at this time.
    fn has_room_before(&self, time_ns: u64) -> bool {
        milliseconds(time_ns) > milliseconds(self.last_ns) + 1
    }
}

/// The values of [`WRITER_LABEL`].
#[derive(Debug)]
struct WriterLabel {
    /// The value that stays the same after a restart.
    lasting: String,
    /// The value for streams that begin with a point from before `started_ns`. The last run may have written that point
    /// already. In its series, the zero would come before its last total, which readers would then count again.
    of_run: String,
    started_ns: u64,
}

/// The totals of all streams, by the hash of their names and labels.
#[derive(Debug, Default)]
pub struct Deltas {
    streams: HashMap<u64, Stream>,
    cells: usize,
    /// The limit, if it is not [`CELLS_MAX`].
    cells_max: Option<usize>,
    streams_max: Option<usize>,
    /// Another member may have written the points that were added before this time, too.
    copied_until: Option<Instant>,
    label: Option<WriterLabel>,
}

/// The changes that one message makes to the totals.
#[derive(Debug, Default)]
pub struct Additions {
    streams: HashMap<u64, Option<Stream>>,
    cells: usize,
    new_streams: usize,
}

impl Deltas {
    /// Gives all totals a label with the name of their writer, which has started at this time.
    pub fn label_with(&mut self, name: String, started_ns: u64) {
        self.label = Some(WriterLabel {
            of_run: format!("{name}@{}", milliseconds(started_ns)),
            lasting: name,
            started_ns,
        });
    }

    /// Returns the value of [`WRITER_LABEL`] for a point of a stream, if totals have that label.
    pub(super) fn label(&self, additions: &Additions, key: u64, time_ns: u64) -> Option<&str> {
        let label = self.label.as_ref()?;
        Some(match self.is_of_run(additions, key, time_ns) {
            true => &label.of_run,
            false => &label.lasting,
        })
    }

    fn is_of_run(&self, additions: &Additions, key: u64, time_ns: u64) -> bool {
        match self.stream(additions, key) {
            Some(stream) => stream.is_of_run,
            None => self
                .label
                .as_ref()
                .is_some_and(|label| time_ns < label.started_ns),
        }
    }

    /// Returns true if the series may have a value of another member between the stream's last point and a delta for
    /// this interval.
    fn is_interrupted(&self, stream: &Stream, interval_ns: &Range<u64>, writer: Writer) -> bool {
        let was_single = matches!(writer, Writer::SingleSince(since) if since <= stream.seen);
        let may_be_copied = self.copied_until.is_some_and(|until| stream.seen < until);
        let follows_own_point = interval_ns.start == stream.last_ns && !may_be_copied;
        writer != Writer::Single
            && !was_single
            && !follows_own_point
            && stream.has_room_before(interval_ns.end)
    }

    fn stream<'a>(&'a self, additions: &'a Additions, key: u64) -> Option<&'a Stream> {
        match additions.streams.get(&key) {
            Some(added) => added.as_ref(),
            None => self.streams.get(&key),
        }
    }

    /// Adds a delta for an interval to its stream. Returns the new total, and the time of its zero if it begins with this
    /// delta. An error is the reason why the delta can't be added.
    pub(super) fn add(
        &self,
        additions: &mut Additions,
        (key, interval_ns): (u64, Range<u64>),
        delta: Total,
        (writer, now): (Writer, Instant),
    ) -> Result<(Total, Option<u64>), &'static str> {
        let (before, time_ns) = (self.stream(additions, key), interval_ns.end);
        let is_of_run = self.is_of_run(additions, key, time_ns);
        let (total, needs_zero) = match before {
            Some(before) if time_ns < before.last_ns => {
                return Err("a delta is older than the one before it");
            }
            Some(before) if time_ns == before.last_ns => (before.total.clone(), false),
            Some(before) if self.is_interrupted(before, &interval_ns, writer) => (delta, true),
            Some(before) => match before.total.plus(&delta) {
                Some(total) => (total, false),
                None => (delta, before.has_room_before(time_ns)),
            },
            None if self.cells + additions.cells + delta.cells()
                > self.cells_max.unwrap_or(CELLS_MAX) =>
            {
                return Err("there is no memory for more streams of deltas");
            }
            None if self
                .streams_max
                .is_some_and(|most| self.streams.len() + additions.new_streams >= most) =>
            {
                return Err("there are more streams of deltas than max_streams allows");
            }
            None => (delta, true),
        };
        let is_new = before.is_none();
        // Without the label, the series may have newer samples of other writers.
        let label = self.label.as_ref().filter(|_| interval_ns.start > 0);
        let zero_ns = needs_zero.then(|| {
            let since_ns = label.map_or(time_ns, |label| {
                let started_ns = if is_of_run { 0 } else { label.started_ns };
                let last_ns = before.map_or(started_ns, |before| before.last_ns);
                interval_ns.start.max(last_ns)
            });
            time_of_zero(since_ns, time_ns)
        });
        let more_cells = total
            .cells()
            .saturating_sub(before.map_or(0, |before| before.total.cells()));
        let stream = Stream {
            last_ns: time_ns,
            seen: now,
            total: total.clone(),
            is_of_run,
            start_ns: before.map_or(0, |before| before.start_ns),
            range: before.and_then(|before| before.range),
        };
        additions.cells += more_cells;
        additions.new_streams += usize::from(is_new);
        additions.streams.insert(key, Some(stream));
        Ok((total, zero_ns))
    }

    /// Ends a stream.
    pub(super) fn end(additions: &mut Additions, key: u64) {
        additions.streams.insert(key, None);
    }

    /// Applies the additions to the totals.
    pub fn commit(&mut self, additions: Additions) {
        for (key, stream) in additions.streams {
            self.cells += stream.as_ref().map_or(0, |stream| stream.total.cells());
            let before = match stream {
                Some(stream) => self.streams.insert(key, stream),
                None => self.streams.remove(&key),
            };
            self.cells -= before.map_or(0, |before| before.total.cells());
        }
    }

    /// Removes the streams that got no delta for longer than `age`. If such a stream returns, it
    /// starts at zero.
    pub fn forget(&mut self, now: Instant, age: Duration) {
        self.streams
            .retain(|_, stream| now.saturating_duration_since(stream.seen) <= age);
        self.streams.shrink_to(2 * self.streams.len());
        self.cells = self
            .streams
            .values()
            .map(|stream| stream.total.cells())
            .sum();
    }

    /// Notes that another member may write the points that are added before this time, too, each with a total that starts at
    /// zero. A reader would count this member's whole total again if it went on.
    pub fn expect_copies_until(&mut self, until: Instant) {
        self.copied_until = Some(until);
    }

    /// Returns the memory of all streams.
    pub fn bytes(&self) -> usize {
        self.cells * CELL_BYTES
    }

    /// Sets the memory above which new streams are refused.
    pub fn set_bytes_max(&mut self, bytes: usize) {
        self.cells_max = Some(CELLS_MAX.min(bytes / CELL_BYTES));
    }

    /// Sets the number of streams above which new ones are refused.
    pub fn set_streams_max(&mut self, streams: Option<usize>) {
        self.streams_max = streams;
    }

    /// Returns the number of streams.
    pub fn len(&self) -> usize {
        self.streams.len()
    }

    /// Returns true if there are no streams.
    pub fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }
}

impl Additions {
    /// Notes the extreme observations of the delta that was just added, and its start if the total begins with it. Returns those of the total.
    pub(super) fn widen(
        &mut self,
        key: u64,
        start_ns: Option<u64>,
        range: Option<(f64, f64)>,
    ) -> (u64, Option<(f64, f64)>) {
        let Some(Some(stream)) = self.streams.get_mut(&key) else {
            unreachable!("the delta is added");
        };
        if let Some(start_ns) = start_ns {
            (stream.start_ns, stream.range) = (start_ns, None);
        }
        let wider = stream
            .range
            .zip(range)
            .map(|(one, other)| (one.0.min(other.0), one.1.max(other.1)));
        stream.range = wider.or(range).or(stream.range);
        (stream.start_ns, stream.range)
    }

    /// Returns true if there are no additions.
    pub fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_stream_is_refused_when_there_is_no_room_and_a_known_one_goes_on() {
        let (mut deltas, now) = (Deltas::default(), (Writer::Single, Instant::now()));
        let mut additions = Additions::default();
        assert_eq!(
            deltas.add(&mut additions, (1, 0..1), Total::Sum(1.0), now),
            Ok((Total::Sum(1.0), Some(0)))
        );
        deltas.commit(additions);
        assert_eq!(deltas.cells, CELLS_OF_STREAM + 1);
        deltas.cells = CELLS_MAX;
        let mut additions = Additions::default();
        let refused = deltas.add(&mut additions, (2, 0..1), Total::Sum(1.0), now);
        assert_eq!(
            refused,
            Err("there is no memory for more streams of deltas")
        );
        assert_eq!(
            deltas.add(&mut additions, (1, 1..2), Total::Sum(1.0), now),
            Ok((Total::Sum(2.0), None))
        );
        Deltas::end(&mut additions, 1);
        deltas.commit(additions);
        assert_eq!(
            (deltas.cells, deltas.len()),
            (CELLS_MAX - CELLS_OF_STREAM - 1, 0)
        );
    }
}
