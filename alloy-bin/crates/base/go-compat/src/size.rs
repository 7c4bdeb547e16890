//! Sizes as the Go module `github.com/alecthomas/units` reads them for Alloy: `10MiB`, `1.5GB`, `4MiB786KiB`.

use std::fmt;

use crate::quantity::{multiply, sum};

/// A number of bytes. Units are powers of 1024, written `KiB` or `KB`: configurations use both with
/// the same meaning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ByteSize(pub u64);

const PREFIXES: &[u8; 6] = b"KMGTPE";

impl ByteSize {
    /// Reads `10MiB`, `10MB`, `1.5GiB`, `4MiB786KiB832B`, `512B` or `512`.
    pub fn parse(text: &str) -> Option<ByteSize> {
        let text = text.trim();
        let text = text.strip_prefix('+').unwrap_or(text);
        multiply(text, 1)
            .or_else(|| sum(text, unit_bytes))
            .map(ByteSize)
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let power = (self.0.max(1).trailing_zeros() / 10).min(6);
        let count = self.0 >> (10 * power);
        match power {
            0 => write!(f, "{count}B"),
            _ => write!(f, "{count}{}iB", char::from(PREFIXES[power as usize - 1])),
        }
    }
}

fn unit_bytes(unit: &str) -> Option<u64> {
    match unit.trim_start().as_bytes() {
        [b'B'] => Some(1),
        [prefix, b'B'] | [prefix, b'i', b'B'] => {
            let power = PREFIXES.iter().position(|known| known == prefix)?;
            Some(1 << (10 * (power + 1)))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables;

    /// A row has a text, and its bytes unless Go refuses it.
    #[test]
    fn sizes_are_read_as_in_go() {
        tables::check(
            include_str!("../fixtures/size.jsonl"),
            |(text, go): (String, Option<u64>)| (ByteSize::parse(&text), go.map(ByteSize)),
        );
    }

    #[test]
    fn some_sizes_differ_from_go_on_purpose() {
        // Go refuses a number without a unit, a blank, and both spellings of units in one text.
        check_size("512", Some("512B"));
        check_size("8 GiB", Some("8GiB"));
        check_size("1MiB1KB", Some("1025KiB"));
        // Go accepts a negative size.
        check_size("-1MB", None);
    }

    fn check_size(text: &str, expected: Option<&str>) {
        assert_eq!(
            ByteSize::parse(text)
                .map(|size| size.to_string())
                .as_deref(),
            expected,
            "{text}"
        );
    }

    #[test]
    fn sizes_count_in_powers_of_1024() {
        check_size("1MiB", Some("1MiB"));
        check_size("10MB", Some("10MiB"));
        check_size("1.5KiB", Some("1536B"));
        check_size("4MiB786KiB832B", Some("5000000B"));
        check_size("0", Some("0B"));
        for text in ["", "MiB", "1XB", "1mb", "1MiB2", "99999999999EiB"] {
            check_size(text, None);
        }
    }

    proptest::proptest! {
        #[test]
        fn a_written_size_is_read_again(size: u64) {
            proptest::prop_assert_eq!(ByteSize::parse(&ByteSize(size).to_string()), Some(ByteSize(size)));
        }

        #[test]
        fn no_text_panics(text: String) {
            ByteSize::parse(&text);
        }
    }
}
