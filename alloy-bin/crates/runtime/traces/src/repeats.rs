//! Recognizes spans that come a second time, by a hash of their bytes.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasherDefault, Hasher};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;

use alloy_formats::telemetry::{OtlpBatch, random};
use alloy_otlp_core::{group_otlp, hash_otlp_spans};

/// The number of spans in a generation. They fit into a table of 2^19 places with 9 bytes each, so both generations
/// take 9 MiB. At 10,000 spans a second, a span is remembered for 40 s at least.
const GENERATION_SPANS_MAX: usize = 400_000;
/// The longest time for which a generation is filled. Clients give up on a request after five minutes.
const GENERATION_AGE_MAX: Duration = Duration::from_secs(300);

/// The spans that a member has taken lately, and those that it is taking.
pub(crate) struct Repeats {
    /// Keeps senders from choosing spans that fall into the same places of the tables.
    salt: u64,
    hashes: Mutex<Hashes>,
}

#[derive(Default)]
struct Hashes {
    /// The spans that are being taken, with the number of their claim. The memory for requests limits them.
    claimed: HashMap<u64, u64, BuildHasherDefault<Folded>>,
    claims: u64,
    /// The spans that were taken: the current generation, and the one before.
    taken: [HashSet<u64, BuildHasherDefault<Folded>>; 2],
    generation_start: Option<Instant>,
}

/// Spans that are being taken. If this is dropped without a call of [`Claim::taken`], they may come again.
pub(crate) struct Claim<'r> {
    repeats: &'r Repeats,
    spans: Vec<u64>,
}

impl Default for Repeats {
    fn default() -> Self {
        Repeats {
            salt: random(),
            hashes: Mutex::default(),
        }
    }
}

impl Repeats {
    /// Returns the spans that were not taken before, and claims them. Returns `None` if one of them has another claim.
    pub(crate) fn claim(&self, spans: &OtlpBatch, now: Instant) -> Option<(OtlpBatch, Claim<'_>)> {
        let all = hash_otlp_spans(spans);
        let mut claim = Claim {
            repeats: self,
            spans: Vec::with_capacity(all.len()),
        };
        let mut is_new = vec![true; all.len()];
        let mut hashes = self.hashes();
        hashes.rotate(now);
        hashes.claims += 1;
        let number = hashes.claims;
        for (hash, is_new) in all.into_iter().zip(&mut is_new) {
            let Some(hash) = hash.map(|hash| hash ^ self.salt) else {
                continue;
            };
            if hashes.taken.iter().any(|taken| taken.contains(&hash)) {
                *is_new = false;
            } else if *hashes.claimed.entry(hash).or_insert(number) == number {
                claim.spans.push(hash);
            } else {
                // The claim needs the lock when it is dropped.
                drop(hashes);
                return None;
            }
        }
        drop(hashes);
        Some((select(spans, &is_new), claim))
    }

    fn hashes(&self) -> MutexGuard<'_, Hashes> {
        self.hashes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Hashes {
    /// Forgets the older generation if the current one is full or old.
    fn rotate(&mut self, now: Instant) {
        let age = now.saturating_duration_since(*self.generation_start.get_or_insert(now));
        if self.taken[0].len() >= GENERATION_SPANS_MAX || age >= GENERATION_AGE_MAX {
            self.taken.swap(0, 1);
            self.taken[0].clear();
            self.generation_start = Some(now);
        }
    }
}

impl Claim<'_> {
    /// Remembers that the spans were taken.
    pub(crate) fn taken(self) {
        self.repeats.hashes().taken[0].extend(&self.spans);
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let mut hashes = self.repeats.hashes();
        for hash in &self.spans {
            hashes.claimed.remove(hash);
        }
    }
}

/// Returns the message with each span once.
pub(crate) fn without_duplicates(spans: &OtlpBatch) -> OtlpBatch {
    let mut seen = HashSet::new();
    let hashes = hash_otlp_spans(spans).into_iter();
    let is_first: Vec<bool> = hashes
        .map(|hash| hash.is_none_or(|hash| seen.insert(hash)))
        .collect();
    select(spans, &is_first)
}

/// Returns the spans for which `is_wanted` is true.
fn select(spans: &OtlpBatch, is_wanted: &[bool]) -> OtlpBatch {
    if !is_wanted.contains(&false) {
        return spans.clone();
    }
    let mut is_wanted = is_wanted.iter().copied();
    let parts = group_otlp(spans, |_, _| is_wanted.next().unwrap_or(true));
    let wanted = parts
        .into_iter()
        .find_map(|(is_wanted, part)| is_wanted.then_some(part));
    wanted.unwrap_or_else(|| OtlpBatch::new(spans.signal, Bytes::new(), 0))
}

/// Mixes a key that is already a hash with one multiplication, which is much faster than the default.
#[derive(Default)]
struct Folded(u64);

impl Hasher for Folded {
    fn write(&mut self, bytes: &[u8]) {
        bytes
            .iter()
            .for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u64(&mut self, key: u64) {
        let product = u128::from(self.0 ^ key) * 0x9e37_79b9_7f4a_7c15;
        self.0 = product as u64 ^ (product >> 64) as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::telemetry::Signal;
    use alloy_otlp_core::otlp_from_json;

    fn spans(ids: &[u64]) -> OtlpBatch {
        let spans: Vec<String> = ids
            .iter()
            .map(|id| format!(r#"{{"spanId":"{id:016x}"}}"#))
            .collect();
        let text = format!(
            r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{}]}}]}}]}}"#,
            spans.join(",")
        );
        otlp_from_json(Signal::Traces, text.as_bytes(), 1 << 20).expect("valid")
    }

    /// Takes spans, and returns the number of new ones.
    fn take(repeats: &Repeats, ids: &[u64], now: Instant) -> Option<u32> {
        let (new, claim) = repeats.claim(&spans(ids), now)?;
        claim.taken();
        Some(new.items)
    }

    #[test]
    fn a_span_is_taken_once_in_whatever_message_it_comes() {
        let (repeats, now) = (Repeats::default(), Instant::now());
        assert_eq!(take(&repeats, &[1, 2], now), Some(2));
        let (new, claim) = repeats
            .claim(&spans(&[3, 2, 4]), now)
            .expect("nothing is claimed");
        assert_eq!(new.body, spans(&[3, 4]).body);
        assert_eq!(
            take(&repeats, &[5, 4], now),
            None,
            "it is not known yet whether span 4 is taken"
        );
        drop(claim);
        assert_eq!(take(&repeats, &[1, 3, 4, 5], now), Some(3));
        assert_eq!(take(&repeats, &[5, 4], now), Some(0));
        assert_eq!(
            [0, 1].map(|_| take(&repeats, &[0, 0], now)),
            [Some(2); 2],
            "spans without an ID differ"
        );
    }

    #[test]
    fn a_span_is_forgotten_after_two_generations() {
        let (repeats, start) = (Repeats::default(), Instant::now());
        let taken = [0, 1, 2].map(|age| take(&repeats, &[1], start + age * GENERATION_AGE_MAX));
        assert_eq!(taken, [Some(1), Some(0), Some(1)]);
    }
}
