//! Functions that write protobuf fields, as far as the encoders need them. `wire.rs` reads fields.
//!
//! Wire format: <https://protobuf.dev/programming-guides/encoding/>. As in proto3, a scalar field
//! with the value zero is not written.

pub mod tag;

/// Returns the number of bytes that [`put_varint`] writes.
pub(crate) fn varint_len(value: u64) -> usize {
    // Each byte holds seven bits, and zero takes one byte.
    (64 - (value | 1).leading_zeros() as usize).div_ceil(7)
}

/// Writes a base-128 varint.
#[inline]
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Encodes signed numbers so that those close to zero need few bytes: 0, -1, 1, -2 become 0, 1, 2, 3.
pub fn zigzag(value: i64) -> u64 {
    (value << 1 ^ value >> 63) as u64
}

/// Returns [`tag::delimited`] for a number of the type `u8`.
pub const fn delimited(field: u8) -> u8 {
    tag::delimited(field as u64)
}

/// Returns [`tag::varint`] for a number of the type `u8`.
pub const fn varint(field: u8) -> u8 {
    tag::varint(field as u64)
}

/// Returns [`tag::fixed64`] for a number of the type `u8`.
pub const fn fixed64(field: u8) -> u8 {
    tag::fixed64(field as u64)
}

/// Returns the number of bytes that [`put_bytes`] writes.
pub(crate) fn bytes_field_len(length: usize) -> usize {
    1 + varint_len(length as u64) + length
}

/// Writes a string or bytes field, even if it is empty.
#[inline]
pub fn put_bytes(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Returns the number of bytes that [`put_integer`] writes.
pub(crate) fn integer_field_len(value: i64) -> usize {
    if value == 0 {
        0
    } else {
        1 + varint_len(value as u64)
    }
}

/// Writes an int64 or int32 field. Negative values take ten bytes, as the format requires for both
/// types.
pub fn put_integer(out: &mut Vec<u8>, tag: u8, value: i64) {
    if value != 0 {
        out.push(tag);
        put_varint(out, value as u64);
    }
}

/// Returns the number of bytes that [`put_double`] writes.
pub(crate) fn double_field_len(value: f64) -> usize {
    if value.to_bits() == 0 { 0 } else { 9 }
}

/// Writes a double field. Only positive zero is left out, because negative zero is a different
/// value.
pub(crate) fn put_double(out: &mut Vec<u8>, tag: u8, value: f64) {
    if value.to_bits() != 0 {
        out.push(tag);
        out.extend_from_slice(&value.to_le_bytes());
    }
}

/// Writes a message field whose length is not known in advance, and returns that length.
///
/// The function reserves as many bytes for the length as `expected_len` needs. If the real length
/// needs more or fewer bytes, the message is moved once; there is no other cost.
pub fn put_message(
    out: &mut Vec<u8>,
    tag: u8,
    expected_len: usize,
    write: impl FnOnce(&mut Vec<u8>),
) -> usize {
    out.push(tag);
    let length_at = out.len();
    let guessed = varint_len(expected_len as u64);
    out.resize(length_at + guessed, 0);
    let start = out.len();
    write(out);

    let end = out.len();
    let length = end - start;
    let needed = varint_len(length as u64);
    if needed > guessed {
        out.resize(end + needed - guessed, 0);
    }
    if needed != guessed {
        out.copy_within(start..end, length_at + needed);
    }
    out.truncate(length_at + needed + length);

    let mut rest = length as u64;
    for byte in &mut out[length_at..length_at + needed - 1] {
        *byte = rest as u8 | 0x80;
        rest >>= 7;
    }
    out[length_at + needed - 1] = rest as u8;
    length
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_are_what_is_written() {
        for value in [
            0,
            1,
            127,
            128,
            16_383,
            16_384,
            u64::from(u32::MAX),
            u64::MAX,
        ] {
            let mut out = Vec::new();
            put_varint(&mut out, value);
            assert_eq!(out.len(), varint_len(value), "{value}");

            let mut out = Vec::new();
            put_integer(&mut out, varint(1), value as i64);
            assert_eq!(out.len(), integer_field_len(value as i64), "{value}");
        }
    }

    #[test]
    fn a_wrong_guess_of_the_length_changes_nothing() {
        for length in [0, 1, 127, 128, 16_383, 16_384, 100_000] {
            let body = vec![7; length];
            let mut expected = vec![1];
            put_bytes(&mut expected, delimited(2), &body);
            for guess in [0, 127, 128, 20_000, 10_000_000] {
                let mut out = vec![1];
                let written = put_message(&mut out, delimited(2), guess, |out| {
                    out.extend_from_slice(&body)
                });
                assert_eq!(written, length);
                assert!(out == expected, "length {length}, guess {guess}");
            }
        }
    }
}
