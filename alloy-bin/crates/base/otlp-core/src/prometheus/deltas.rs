//! Adds up deltas, because Prometheus expects totals.
//!
//! The additions of a message are kept apart until the receivers have accepted its samples.
//! Therefore a message that is refused and sent again counts only once. A message that was
//! accepted, but is sent again because the sender did not get the answer, also counts only once: a
//! point with the same timestamp as the last one is taken for the same point.

use std::collections::HashMap;
use std::ops::Range;
use std::time::{Duration, Instant};

use super::exponential::Exponential;
use super::milliseconds;

/// The highest limit for the totals of all streams, in cells of eight bytes. This is enough for
/// 600,000 sums, or for half as many histograms with ten buckets.
const CELLS_MAX: usize = 16 << 20;
/// The memory for a cell: half of the table may be empty.
const CELL_BYTES: usize = 16;
/// The size of a stream's entry in the table, without its numbers.
const CELLS_OF_STREAM: usize = 24;

/// Tells whether other agents may write to the same series.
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

impl Total {
    /// Adds a delta. If the buckets don't match, the stream starts again with the delta, which
    /// readers see as a counter reset.
    fn plus(&self, delta: Total) -> Total {
        match (self, &delta) {
            (Total::Sum(total), Total::Sum(delta)) => Total::Sum(total + delta),
            (Total::Explicit(total), Total::Explicit(delta)) if total.bounds == delta.bounds => {
                let counts = total.counts.iter().zip(&delta.counts);
                Total::Explicit(Explicit {
                    count: total.count.saturating_add(delta.count),
                    sum: total.sum.zip(delta.sum).map(|(total, delta)| total + delta),
                    counts: counts
                        .map(|(total, delta)| total.saturating_add(*delta))
                        .collect(),
                    bounds: total.bounds.clone(),
                })
            }
            (Total::Exponential(total), Total::Exponential(part)) => {
                total.plus(part).map_or(delta, Total::Exponential)
            }
            _ => delta,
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
}

/// The totals of all streams, by the hash of their names and labels.
#[derive(Debug, Default)]
pub struct Deltas {
    streams: HashMap<u64, Stream>,
    cells: usize,
    /// The limit, if it is not [`CELLS_MAX`].
    cells_max: Option<usize>,
    /// Another member may have written the points that were added before this time, too.
    copied_until: Option<Instant>,
}

/// The changes that one message makes to the totals.
#[derive(Debug, Default)]
pub struct Additions {
    streams: HashMap<u64, Option<Stream>>,
    cells: usize,
}

impl Deltas {
    /// Ends a stream if the series may have a value of another writer between the stream's last point and a delta for
    /// this interval. Returns true if so, and also for a new stream: the series then has to start at zero.
    pub(super) fn restart(
        &self,
        additions: &mut Additions,
        key: u64,
        interval_ns: Range<u64>,
        writer: Writer,
    ) -> bool {
        if writer == Writer::Single {
            return false;
        }
        let Some(stream) = self.stream(additions, key) else {
            return true;
        };
        let was_single = matches!(writer, Writer::SingleSince(since) if since <= stream.seen);
        let has_room_between = milliseconds(interval_ns.end) > milliseconds(stream.last_ns) + 1;
        let may_be_copied = self.copied_until.is_some_and(|until| stream.seen < until);
        let follows_own_point = interval_ns.start == stream.last_ns && !may_be_copied;
        if was_single || follows_own_point || !has_room_between {
            return false;
        }
        Deltas::end(additions, key);
        true
    }

    fn stream<'a>(&'a self, additions: &'a Additions, key: u64) -> Option<&'a Stream> {
        match additions.streams.get(&key) {
            Some(added) => added.as_ref(),
            None => self.streams.get(&key),
        }
    }

    /// Adds a delta to its stream. Returns the new total, or the reason why the delta can't be
    /// added.
    pub(super) fn add<'a>(
        &self,
        additions: &'a mut Additions,
        (key, time_ns): (u64, u64),
        delta: Total,
        now: Instant,
    ) -> Result<&'a Total, &'static str> {
        let before = self.stream(additions, key);
        let total = match before {
            Some(before) if time_ns < before.last_ns => {
                return Err("a delta is older than the one before it");
            }
            Some(before) if time_ns == before.last_ns => before.total.clone(),
            Some(before) => before.total.plus(delta),
            None if self.cells + additions.cells + delta.cells()
                > self.cells_max.unwrap_or(CELLS_MAX) =>
            {
                return Err("there is no memory for more streams of deltas");
            }
            None => delta,
        };
        let more_cells = total
            .cells()
            .saturating_sub(before.map_or(0, |before| before.total.cells()));
        additions.cells += more_cells;
        let stream = additions.streams.entry(key).insert_entry(Some(Stream {
            last_ns: time_ns,
            seen: now,
            total,
        }));
        Ok(&stream.into_mut().as_ref().expect("just inserted").total)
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
    #[doc(hidden)]
    pub fn expect_copies_until(&mut self, until: Instant) {
        self.copied_until = Some(until);
    }

    /// Returns the memory of all streams.
    #[doc(hidden)]
    pub fn bytes(&self) -> usize {
        self.cells * CELL_BYTES
    }

    /// Sets the memory above which new streams are refused.
    #[doc(hidden)]
    pub fn set_bytes_max(&mut self, bytes: usize) {
        self.cells_max = Some(CELLS_MAX.min(bytes / CELL_BYTES));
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
        let (mut deltas, now) = (Deltas::default(), Instant::now());
        let mut additions = Additions::default();
        assert_eq!(
            deltas.add(&mut additions, (1, 1), Total::Sum(1.0), now),
            Ok(&Total::Sum(1.0))
        );
        deltas.commit(additions);
        assert_eq!(deltas.cells, CELLS_OF_STREAM + 1);
        deltas.cells = CELLS_MAX;
        let mut additions = Additions::default();
        let refused = deltas.add(&mut additions, (2, 1), Total::Sum(1.0), now);
        assert_eq!(
            refused,
            Err("there is no memory for more streams of deltas")
        );
        assert_eq!(
            deltas.add(&mut additions, (1, 2), Total::Sum(1.0), now),
            Ok(&Total::Sum(2.0))
        );
        Deltas::end(&mut additions, 1);
        deltas.commit(additions);
        assert_eq!(
            (deltas.cells, deltas.len()),
            (CELLS_MAX - CELLS_OF_STREAM - 1, 0)
        );
    }
}
