//! Files whose bytes give no lines, recognized by their beginning.

use alloy_system::Fault;

const COMPRESSED: Fault = Fault::notice(
    "File compressed",
    "a compressed file is left out",
    "If it is a rotated log file, its lines are read through the original path. Exclude it with `__path_exclude__`, or \
     read it in a component with the block `decompression`.",
);
const CARRIAGE_RETURNS: Fault = Fault::warning(
    "No line ends",
    "the lines of a file end with a carriage return (CR) alone, so they count as one unfinished line",
    "Let the program end its lines with a line feed (LF), or with CR and LF.",
);

/// The first bytes of gzip, Zstandard, xz, LZ4, zip and `compress`, and of zlib at its fastest level.
const MARKS: [&[u8]; 7] = [
    b"\x1f\x8b",
    b"\x28\xb5\x2f\xfd",
    b"\xfd7zXZ\0",
    b"\x04\x22\x4d\x18",
    b"PK\x03\x04",
    b"\x1f\x9d",
    b"\x78\x01",
];

/// Returns the fault of a file that begins with these bytes.
pub(super) fn fault(head: &[u8]) -> Option<&'static Fault> {
    if is_compressed(head) {
        return Some(&COMPRESSED);
    }
    // A line feed may still follow the last character, which has up to two bytes.
    let settled = &head[..head.len().saturating_sub(2)];
    let has_only_returns = !head.contains(&b'\n') && settled.contains(&b'\r');
    has_only_returns.then_some(&CARRIAGE_RETURNS)
}

/// Returns true if a file that begins with these bytes is compressed.
pub(super) fn is_compressed(head: &[u8]) -> bool {
    match head {
        [b'B', b'Z', b'h', b'1'..=b'9', rest @ ..] => rest.starts_with(b"1AY&SY"),
        // Text may begin like zlib, but it has no control characters.
        [0x78, 0x5e | 0x9c | 0xda, ..] => {
            let is_control = |byte: &u8| matches!(byte, 1..=6);
            head.iter().any(is_control) && std::str::from_utf8(head).is_err()
        }
        _ => MARKS.iter().any(|mark| head.starts_with(mark)),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn text_has_no_fault_unless_it_has_only_carriage_returns() {
        for text in [
            "",
            "x^2\n",
            "BZh1 a\n",
            "a\r",
            "a\r\0",
            "a\r\nb\r",
            "1%\r2%\rdone\n",
        ] {
            assert!(fault(text.as_bytes()).is_none(), "{text:?}");
        }
        assert!(fault(b"one\rtwo\r").is_some());
        assert!(!is_compressed(b"one\rtwo\r"));
    }

    #[test]
    fn zlib_is_recognized_at_each_level() {
        let text: String = (0..300).map(|number| format!("line {number}\n")).collect();
        for level in 0..10 {
            let (level, mut packed) = (flate2::Compression::new(level), Vec::new());
            let mut encoder = flate2::read::ZlibEncoder::new(text.as_bytes(), level);
            encoder.read_to_end(&mut packed).unwrap();
            assert!(is_compressed(&packed), "{level:?}");
        }
    }
}
