//! The metadata of metric families, for endpoints that receive it separately from the samples
//! (remote-write 1.0).

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;

use alloy_delivery::Piece;
use alloy_formats::telemetry::Metadata;
use alloy_formats::{RemoteWriteEncoder, compress};

/// Maximum number of families. With about 200 bytes each they use 20 MiB; no receiver wants more
/// names.
const FAMILIES_MAX: usize = 100_000;
/// The time that a family is remembered after it was last seen on a page.
const MEMORY: Duration = Duration::from_secs(3600);
/// The lane of all metadata of an endpoint.
const LANE: u64 = 0;

/// The families of all targets, each stored once. If targets describe a family differently, the
/// last description counts.
#[derive(Default)]
pub(super) struct Families {
    known: Mutex<BTreeMap<String, (Metadata, Instant)>>,
    recent: Mutex<Recent>,
}

/// The lists of metadata that were noted since a time, by their addresses. The weak pointers keep these from being reused.
#[derive(Default)]
struct Recent {
    lists: HashMap<usize, Weak<Vec<Metadata>>>,
    since: Option<Instant>,
}

impl Families {
    /// Remembers metadata that later batches may share. The same list is read once a minute.
    pub(super) fn note_shared(&self, metadata: &Arc<Vec<Metadata>>, now: Instant) {
        let mut recent = self.recent.lock().expect("no code panics while holding it");
        if recent
            .since
            .is_none_or(|since| now.saturating_duration_since(since) > Duration::from_secs(60))
        {
            *recent = Recent {
                lists: HashMap::new(),
                since: Some(now),
            };
        }
        if recent
            .lists
            .insert(Arc::as_ptr(metadata).addr(), Arc::downgrade(metadata))
            .is_none()
        {
            drop(recent);
            self.note(metadata, now);
        }
    }

    /// Remembers the metadata of a page.
    fn note(&self, metadata: &[Metadata], now: Instant) {
        if metadata.is_empty() {
            return;
        }
        let mut known = self.known.lock().expect("no code panics while holding it");
        for about in metadata.iter().filter(|about| !about.is_internal) {
            let has_room = known.len() < FAMILIES_MAX;
            match known.get_mut(&about.family) {
                Some((same, noted)) if same == about => *noted = now,
                Some(other) => *other = (about.clone(), now),
                None if has_room => {
                    known.insert(about.family.clone(), (about.clone(), now));
                }
                None => {}
            }
        }
    }

    /// Encodes all families as records with at most `max` families each, and returns their number
    /// too. Families that were not seen for an hour are discarded.
    pub(super) fn pieces(&self, max: usize, now: Instant) -> (Vec<Piece>, usize) {
        let mut known = self.known.lock().expect("no code panics while holding it");
        known.retain(|_, (_, noted)| now.duration_since(*noted) < MEMORY);
        let all: Vec<Metadata> = known.values().map(|(about, _)| about.clone()).collect();
        drop(known);
        let piece = |families: &[Metadata]| {
            let mut plain = Vec::new();
            RemoteWriteEncoder::encode_metadata(families, &mut plain);
            Piece {
                lane: LANE,
                items: 0,
                newest_ms: i64::MIN,
                tenant: None,
                origin: None,
                series: None,
                body: Bytes::from(compress(&plain)),
            }
        };
        (all.chunks(max).map(piece).collect(), all.len())
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use alloy_formats::decompress;
    use alloy_testing::messages::WriteRequest;

    fn about(family: &str, help: &str) -> Metadata {
        Metadata {
            family: family.to_owned(),
            help: help.to_owned(),
            ..Metadata::default()
        }
    }

    fn sent(families: &Families, max: usize, now: Instant) -> Vec<Vec<(String, String)>> {
        let (pieces, count) = families.pieces(max, now);
        let decoded = pieces.iter().map(|piece| {
            let request =
                WriteRequest::decode(decompress(&piece.body).unwrap().as_slice()).unwrap();
            request
                .metadata
                .into_iter()
                .map(|about| (about.metric_family_name, about.help))
                .collect()
        });
        let decoded: Vec<Vec<_>> = decoded.collect();
        assert_eq!(decoded.iter().map(Vec::len).sum::<usize>(), count);
        decoded
    }

    #[test]
    fn each_family_is_sent_once_with_what_was_said_last_and_forgotten_when_nobody_says_it() {
        let pair = |family: &str, help: &str| (family.to_owned(), help.to_owned());
        let (families, start) = (Families::default(), Instant::now());
        assert!(sent(&families, 2, start).is_empty());
        families.note(&[about("a", "1"), about("b", "1"), about("c", "1")], start);
        families.note(&[about("a", "2"), about("b", "1")], start + MEMORY / 2);
        let first = [vec![pair("a", "2"), pair("b", "1")], vec![pair("c", "1")]];
        assert_eq!(sent(&families, 2, start + MEMORY / 2), first);
        assert_eq!(sent(&families, 2, start + MEMORY), first[..1]);
        assert!(sent(&families, 2, start + 2 * MEMORY).is_empty());
    }

    #[test]
    fn whoever_makes_up_families_fills_no_memory() {
        let families = Families::default();
        let many: Vec<Metadata> = (0..FAMILIES_MAX + 5)
            .map(|number| about(&number.to_string(), ""))
            .collect();
        families.note(&many, Instant::now());
        assert_eq!(families.pieces(usize::MAX, Instant::now()).1, FAMILIES_MAX);
    }
}
