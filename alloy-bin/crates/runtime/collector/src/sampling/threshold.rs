//! Probabilities as thresholds, and the randomness that is compared with them. Both have 56 bits.

use std::hash::Hasher as _;

use hash32::Hasher as _;

/// The number of different random values.
const VALUES: u64 = 1 << 56;
/// The number of hexadecimal digits of a value.
const DIGITS: usize = 14;
/// The number of bits of the hash that the Collector has always used for decisions.
const HASH_BITS: u32 = 14;

/// The number of random values, out of 2^56, with which an item is not sampled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Threshold(u64);

/// A random value that is the same for all items of a trace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Randomness(u64);

impl Threshold {
    /// Everything is sampled.
    pub const ALWAYS: Threshold = Threshold(0);
    /// Nothing is sampled.
    pub const NEVER: Threshold = Threshold(VALUES);
    /// The smallest probability above zero.
    pub const PROBABILITY_MIN: f64 = 1.0 / VALUES as f64;

    /// Returns the threshold of a probability, rounded to this number of hexadecimal digits. Near 0 and
    /// 1, there are more digits. Returns `None` if the probability is out of range.
    pub fn of_probability(probability: f64, digits: usize) -> Option<Self> {
        if !(Self::PROBABILITY_MIN..=1.0).contains(&probability) {
            return None;
        }
        if probability == 1.0 {
            return Some(Threshold::ALWAYS);
        }
        // A binary exponent of -4 means one more zero, or one more `f`, in front.
        let leading = |part: f64| (exponent(part) / -4).max(0) as usize;
        let digits = DIGITS.min(digits + leading(probability).max(leading(1.0 - probability)));
        let exact = VALUES - (probability * VALUES as f64).round() as u64;
        let shift = 4 * (DIGITS - digits);
        let half = if shift == 0 { 0 } else { 1 << (shift - 1) };
        Some(Threshold((exact + half) >> shift << shift))
    }

    /// Returns the threshold of a percentage for [`Randomness::of_hash`], which has 14 bits, or `None` if
    /// nothing is sampled.
    pub fn of_hashed_percentage(percentage: f32) -> Option<Self> {
        // The calculation has to have the precision of the Collector's.
        let accepted = (percentage * ((1 << HASH_BITS) as f32 / 100.0)) as u64;
        (accepted > 0).then(|| Threshold(((1 << HASH_BITS) - accepted) << (56 - HASH_BITS)))
    }

    /// Reads up to 14 hexadecimal digits. Missing ones at the end are zeros.
    pub fn parse(text: &str) -> Option<Self> {
        let value = hexadecimal(text).filter(|_| text.len() <= DIGITS)?;
        Some(Threshold(value << (4 * (DIGITS - text.len()))))
    }

    /// Returns the threshold as text, or an empty string if nothing is sampled.
    pub fn text(self) -> String {
        match self {
            Threshold::ALWAYS => "0".to_owned(),
            Threshold::NEVER => String::new(),
            Threshold(value) => format!("{value:014x}").trim_end_matches('0').to_owned(),
        }
    }

    /// Returns the probability with which an item is sampled.
    pub fn probability(self) -> f64 {
        (VALUES - self.0) as f64 / VALUES as f64
    }

    /// Returns true if an item with this randomness is sampled.
    pub fn samples(self, randomness: Randomness) -> bool {
        self.0 <= randomness.0
    }
}

/// Returns the exponent of a number between 0 and 1 whose fraction is at least one half.
fn exponent(number: f64) -> i32 {
    ((number.to_bits() >> 52) & 0x7ff) as i32 - 1022
}

/// Reads digits without a sign.
fn hexadecimal(text: &str) -> Option<u64> {
    let is_number = !text.is_empty() && text.bytes().all(|digit| digit.is_ascii_hexdigit());
    is_number.then(|| u64::from_str_radix(text, 16).ok())?
}

impl Randomness {
    /// The randomness that is sampled with every probability above zero.
    pub const ALL: Randomness = Randomness(VALUES - 1);

    /// Returns the randomness in the last seven bytes of a trace ID.
    pub fn of_trace_id(id: &[u8]) -> Self {
        let last = id.iter().skip(id.len().saturating_sub(7));
        Randomness(last.fold(0, |value, byte| value << 8 | u64::from(*byte)))
    }

    /// Returns the randomness that the Collector derives from a hash.
    pub fn of_hash(bytes: &[u8], seed: u32) -> Self {
        let hash = u64::from(fnv_1a(&[&seed.to_le_bytes(), bytes]));
        let buckets = 1 << HASH_BITS;
        let bucket = hash & (buckets - 1);
        // The first 14 bits decide. The others come from the rest of the hash, so that later samplers with
        // a finer threshold can use them.
        let rest = hash >> (32 - HASH_BITS);
        let rest = rest ^ (rest << 10);
        Randomness((buckets - 1 - bucket) << 42 | rest << 14 | bucket)
    }

    /// Reads 14 hexadecimal digits.
    pub fn parse(text: &str) -> Option<Self> {
        hexadecimal(text)
            .filter(|_| text.len() == DIGITS)
            .map(Randomness)
    }

    /// Returns the 14 hexadecimal digits.
    pub fn text(self) -> String {
        format!("{:014x}", self.0)
    }
}

/// The hash FNV-1a with 32 bits (<http://www.isthe.com/chongo/tech/comp/fnv/>).
fn fnv_1a(parts: &[&[u8]]) -> u32 {
    let mut hash = hash32::FnvHasher::default();
    parts.iter().for_each(|part| hash.write(part));
    hash.finish32()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_have_the_digits_that_the_specification_gives_them() {
        let check = |probability: f64, digits: usize, text: &str| {
            let threshold = Threshold::of_probability(probability, digits).unwrap();
            assert_eq!(threshold.text(), text, "{probability} {digits}");
            assert_eq!(Threshold::parse(text), Some(threshold));
        };
        check(1.0, 4, "0");
        check(0.5, 4, "8");
        check(0.25, 4, "c");
        check(1.0 / 3.0, 3, "aab");
        check(1.0 / 3.0, 14, "aaaaaaaaaaaaac");
        check(0.01, 4, "fd70a");
        check(0.99, 4, "028f6");
        check(Threshold::PROBABILITY_MIN, 4, "ffffffffffffff");
        assert_eq!(Threshold::of_probability(0.0, 4), None);
        assert_eq!(Threshold::of_probability(1.1, 4), None);
        assert!((Threshold::parse("fd70a").unwrap().probability() - 0.01).abs() < 1e-6);
        for wrong in ["", "g", "+1", "123456789012345"] {
            assert_eq!(Threshold::parse(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn hashes_are_those_of_the_published_function() {
        assert_eq!(fnv_1a(&[b""]), 0x811c_9dc5);
        assert_eq!(fnv_1a(&[b"foo", b"bar"]), 0xbf9c_f968);
        let randomness = Randomness::of_hash(&[1; 16], 22);
        assert_eq!(Randomness::parse(&randomness.text()), Some(randomness));
        assert!(randomness.0 < VALUES);
        let id = [
            0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 2, 3, 4, 5, 6, 7,
        ];
        assert_eq!(Randomness::of_trace_id(&id).text(), "01020304050607");
    }

    #[test]
    fn the_share_of_sampled_hashes_is_the_percentage() {
        for percentage in [0.5_f32, 10.0, 33.3, 90.0, 100.0] {
            let threshold = Threshold::of_hashed_percentage(percentage).unwrap();
            let ids = (0..20_000_u64).map(|id| Randomness::of_hash(&id.to_be_bytes(), 0));
            let share = ids.filter(|id| threshold.samples(*id)).count() as f32 / 200.0;
            assert!(
                (share - percentage).abs() < 1.0,
                "{share} instead of {percentage}"
            );
        }
        assert_eq!(Threshold::of_hashed_percentage(0.001), None);
    }
}
