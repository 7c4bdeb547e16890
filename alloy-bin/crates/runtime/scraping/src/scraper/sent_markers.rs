//! Remembers the staleness markers that this member has just sent, and tells them to a member that asks about these targets.
//! A target that moves while it is removed can end on two members, and an endpoint refuses the older markers.
//!
//! ```text
//! entry: | key (u64) | time in ms (i64) | hash of the series (u64) |
//! ```

use std::collections::HashMap;
use std::time::{Duration, Instant};

use alloy_formats::telemetry::SampleBatch;

/// The time for which an end is kept at least. A member whose markers wait asks about once a second, or more often.
const KEEP_MIN: Duration = Duration::from_secs(10);

/// The time and the series of the markers of one target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct End {
    pub(super) at_ms: i64,
    series: u64,
}

/// The ends of the targets that were removed last.
#[derive(Default)]
pub(super) struct SentMarkers {
    ends: HashMap<u64, (End, Instant)>,
}

impl End {
    pub(super) fn of(markers: &SampleBatch) -> Self {
        let mut end = End {
            at_ms: i64::MIN,
            series: 0,
        };
        for marker in markers.iter() {
            end.at_ms = end.at_ms.max(marker.timestamp_ms);
            end.series = end.series.wrapping_add(marker.labels.fingerprint());
        }
        end
    }

    /// Returns true if these markers end the same series as `other`, and not earlier.
    pub(super) fn replaces(self, other: End) -> bool {
        self.series == other.series && self.at_ms >= other.at_ms
    }
}

impl SentMarkers {
    pub(super) fn insert(&mut self, key: u64, end: End, now: Instant) {
        self.ends.insert(key, (end, now));
    }

    pub(super) fn contains(&self, key: u64) -> bool {
        self.ends.contains_key(&key)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.ends.retain(|_, (_, since)| now < *since + KEEP_MIN);
        self.ends.shrink_to_fit();
    }

    /// Appends an entry for each of the keys that has ended here.
    pub(super) fn encode(&self, keys: &[u64], out: &mut Vec<u8>) {
        for key in keys {
            if let Some((end, _)) = self.ends.get(key) {
                out.extend(key.to_le_bytes());
                out.extend(end.at_ms.to_le_bytes());
                out.extend(end.series.to_le_bytes());
            }
        }
    }
}

/// Reads the entries of another member.
pub(super) fn decode(bytes: &[u8]) -> impl Iterator<Item = (u64, End)> {
    let entries = bytes.as_chunks::<8>().0.as_chunks::<3>().0;
    entries.iter().map(|[key, at_ms, series]| {
        let end = End {
            at_ms: i64::from_le_bytes(*at_ms),
            series: u64::from_le_bytes(*series),
        };
        (u64::from_le_bytes(*key), end)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::telemetry::STALE_NAN;

    fn end(names: &[&str], at_ms: i64) -> End {
        let mut markers = SampleBatch::new(0);
        for name in names {
            markers.push([("__name__", *name)], at_ms, STALE_NAN);
        }
        End::of(&markers)
    }

    #[test]
    fn only_markers_of_the_same_series_that_are_not_older_replace_others() {
        let own = end(&["a", "up"], 100);
        assert!(end(&["up", "a"], 100).replaces(own));
        assert!(end(&["a", "up"], 101).replaces(own));
        assert!(!end(&["a", "up"], 99).replaces(own));
        assert!(!end(&["up"], 101).replaces(own));
        assert!(!end(&["b", "up"], 101).replaces(own));
    }

    #[test]
    fn a_member_tells_the_recent_ends_of_the_keys_in_a_question() {
        let (start, mut sent) = (Instant::now(), SentMarkers::default());
        sent.insert(1, end(&["old"], 1), start);
        sent.insert(2, end(&["a"], 2), start + KEEP_MIN / 2);
        sent.insert(3, end(&["b"], 3), start + KEEP_MIN / 2);
        sent.expire(start + KEEP_MIN);
        let mut bytes = Vec::new();
        sent.encode(&[1, 2, 4], &mut bytes);
        assert_eq!(decode(&bytes).collect::<Vec<_>>(), [(2, end(&["a"], 2))]);
        assert_eq!(decode(&bytes[..23]).count(), 0);
    }
}
