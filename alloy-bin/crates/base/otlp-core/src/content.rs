//! The bytes of a name or of a value: those that were received, or others. Short ones are kept in place, because a
//! constant is copied into thousands of spans.

use std::ops::Deref;

/// With the length and the kind, the content has 32 bytes.
const SHORT_BYTES: usize = 30;

#[derive(Debug, Clone)]
pub(super) enum Content<'b> {
    Received(&'b [u8]),
    Short(u8, [u8; SHORT_BYTES]),
    Long(Vec<u8>),
}

impl Content<'_> {
    /// Returns a copy that does not borrow.
    pub(super) fn copy(bytes: &[u8]) -> Content<'static> {
        let mut short = [0; SHORT_BYTES];
        match short.get_mut(..bytes.len()) {
            Some(room) => {
                room.copy_from_slice(bytes);
                Content::Short(bytes.len() as u8, short)
            }
            None => Content::Long(bytes.to_vec()),
        }
    }

    pub(super) fn into_owned(self) -> Content<'static> {
        match self {
            Content::Received(bytes) => Content::copy(bytes),
            Content::Short(length, bytes) => Content::Short(length, bytes),
            Content::Long(bytes) => Content::Long(bytes),
        }
    }
}

impl From<Vec<u8>> for Content<'_> {
    fn from(bytes: Vec<u8>) -> Self {
        if bytes.len() <= SHORT_BYTES {
            Content::copy(&bytes)
        } else {
            Content::Long(bytes)
        }
    }
}

impl Deref for Content<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Content::Received(bytes) => bytes,
            Content::Short(length, bytes) => &bytes[..usize::from(*length)],
            Content::Long(bytes) => bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_of_every_length_stays_the_same() {
        for length in [0, 1, SHORT_BYTES - 1, SHORT_BYTES, SHORT_BYTES + 1, 1000] {
            let bytes: Vec<u8> = (0..length).map(|index| index as u8).collect();
            let received = Content::Received(&bytes);
            assert_eq!(*received.clone().into_owned(), bytes[..], "{length}");
            assert_eq!(
                *Content::from(bytes.clone()).into_owned(),
                bytes[..],
                "{length}"
            );
        }
        assert_eq!(size_of::<Content<'_>>(), 32);
    }
}
