//! Bytes as text, for code that handles telemetry. The standard library reads text with accents byte by byte.

use std::borrow::Cow;

/// Returns the bytes as text, if they are UTF-8.
#[inline]
pub fn checked(bytes: &[u8]) -> Option<&str> {
    simdutf8::basic::from_utf8(bytes).ok()
}

/// Returns true if the bytes are UTF-8. Most names are short and ASCII, and then this calls nothing.
#[inline]
pub fn is_valid(bytes: &[u8]) -> bool {
    bytes.is_ascii() || checked(bytes).is_some()
}

/// Returns the bytes as text, with U+FFFD in place of invalid ones.
pub fn lossy(bytes: &[u8]) -> Cow<'_, str> {
    checked(bytes).map_or_else(|| String::from_utf8_lossy(bytes), Cow::Borrowed)
}

/// Returns the number of bytes before the first invalid one.
pub fn valid_bytes(bytes: &[u8]) -> usize {
    simdutf8::compat::from_utf8(bytes).map_or_else(|error| error.valid_up_to(), str::len)
}
