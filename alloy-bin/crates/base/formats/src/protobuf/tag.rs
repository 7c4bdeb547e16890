//! Tags: the number of a field together with its wire type. The numbers are in [`crate::proto`].

/// The wire type of integers, booleans and enums.
pub const VARINT: u8 = 0;
/// The wire type of `fixed64`, `sfixed64` and `double`.
pub const I64: u8 = 1;
/// The wire type of strings, bytes, messages and packed lists.
pub const LEN: u8 = 2;
/// The wire type of `fixed32`.
pub const I32: u8 = 5;

/// Returns the tag of any field, which is written as a varint.
#[inline]
pub const fn of(field: u64, wire_type: u8) -> u64 {
    field << 3 | wire_type as u64
}

/// Returns the tag of a length-delimited field below 16.
#[inline]
pub const fn delimited(field: u64) -> u8 {
    one_byte(field, LEN)
}

/// Returns the tag of a varint field below 16.
#[inline]
pub const fn varint(field: u64) -> u8 {
    one_byte(field, VARINT)
}

/// Returns the tag of a 64-bit field below 16.
#[inline]
pub const fn fixed64(field: u64) -> u8 {
    one_byte(field, I64)
}

/// Returns the tag of a 32-bit field below 16.
#[inline]
pub const fn fixed32(field: u64) -> u8 {
    one_byte(field, I32)
}

#[inline]
const fn one_byte(field: u64, wire_type: u8) -> u8 {
    assert!(field < 16);
    of(field, wire_type) as u8
}
