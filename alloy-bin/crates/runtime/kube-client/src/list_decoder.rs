//! Decodes the JSON of a list piece by piece, so that its whole text is never in memory.
//!
//! This file reads only the punctuation of the list and of its `items`. serde reads all values.

use anyhow::{Context, bail, ensure};
use bytes::{Buf, BytesMut};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

/// The maximum number of objects in a page.
pub(super) const PAGE: usize = 500;
/// The amount of text that is collected before it is decoded. It holds about 200 pods, which take
/// a few milliseconds.
const STEP_BYTES: usize = 1 << 20;
/// The maximum size of one value. By default, etcd accepts 1.5 MiB for an object.
const VALUE_BYTES_MAX: usize = 16 << 20;

/// The state of one reply that is being decoded.
#[derive(Default)]
pub(super) struct ListDecoder {
    /// The text that is not decoded yet.
    text: BytesMut,
    /// The length of `text` when it last turned out to be too short.
    tried_bytes: usize,
    /// True if the last page was full, so that `text` may hold further objects.
    has_more: bool,
    has_ended: bool,
    expected: Expected,
    meta: ListMeta,
}

/// Some objects of a reply.
pub(super) struct Page<T> {
    pub(super) items: Vec<T>,
    /// The metadata, which comes with the last page of the reply.
    pub(super) end: Option<ListMeta>,
}

/// The metadata of a list.
#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct ListMeta {
    pub(super) resource_version: Box<str>,
    /// The token with which the rest of the list is requested, if there is a rest.
    pub(super) r#continue: String,
    pub(super) remaining_item_count: Option<u64>,
}

/// The part of the list that comes next in the text.
#[derive(Clone, Copy, PartialEq, Default)]
enum Expected {
    #[default]
    List,
    FirstKey,
    Key,
    Colon(Field),
    Value(Field),
    AfterValue,
    FirstItem,
    Item,
    AfterItem,
    Nothing,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(field_identifier, rename_all = "lowercase")]
enum Field {
    Items,
    Metadata,
    #[serde(other)]
    Other,
}

impl ListDecoder {
    /// Returns true if more text should be added before the next page is polled.
    pub(super) fn wants_text(&self) -> bool {
        !self.has_ended && !self.has_more && self.text.len() < self.tried_bytes + STEP_BYTES
    }

    /// Adds the next piece of the text.
    pub(super) fn handle_text(&mut self, text: &[u8]) {
        self.text.extend_from_slice(text);
    }

    /// Notes that no further text will come.
    pub(super) fn handle_end(&mut self) {
        self.has_ended = true;
    }

    /// Decodes up to [`PAGE`] objects. The page is empty if no object is complete.
    pub(super) fn poll_page<T: DeserializeOwned>(&mut self) -> anyhow::Result<Page<T>> {
        let mut items = Vec::new();
        while items.len() < PAGE {
            let Some(expected) = self.step(&mut items)? else {
                self.tried_bytes = self.text.len();
                break;
            };
            self.expected = expected;
        }
        self.has_more = items.len() == PAGE;
        if self.has_more || !self.has_ended {
            return Ok(Page { items, end: None });
        }
        ensure!(self.expected == Expected::Nothing, "the list is cut off");
        let end = Some(std::mem::take(&mut self.meta));
        Ok(Page { items, end })
    }

    /// Reads one sign or value. Returns what follows it, or `None` if the text is too short.
    fn step<T: DeserializeOwned>(
        &mut self,
        items: &mut Vec<T>,
    ) -> anyhow::Result<Option<Expected>> {
        let spaces = self.text.len() - self.text.trim_ascii_start().len();
        self.text.advance(spaces);
        let Some(&byte) = self.text.first() else {
            return Ok(None);
        };
        if let Some(expected) = self.expected.after_sign(byte) {
            self.text.advance(1);
            return Ok(Some(expected));
        }
        Ok(match self.expected {
            Expected::FirstKey | Expected::Key => self.value()?.map(Expected::Colon),
            Expected::FirstItem | Expected::Item => self.value()?.map(|item| {
                items.push(item);
                Expected::AfterItem
            }),
            Expected::Value(Field::Metadata) => self.value()?.map(|meta| {
                self.meta = meta;
                Expected::AfterValue
            }),
            // Go sometimes writes an empty array as `null`.
            Expected::Value(Field::Items) => self.value()?.map(|()| Expected::AfterValue),
            Expected::Value(Field::Other) => self.value()?.map(|IgnoredAny| Expected::AfterValue),
            _ => bail!("the list has an unexpected `{}`", byte.escape_ascii()),
        })
    }

    /// Reads one value, or returns `None` if more text may complete it.
    fn value<V: DeserializeOwned>(&mut self) -> anyhow::Result<Option<V>> {
        let text = &self.text[..self.text.len().min(VALUE_BYTES_MAX + 1)];
        let is_at_limit = text.len() > VALUE_BYTES_MAX;
        let mut values = serde_json::Deserializer::from_slice(text).into_iter();
        match (values.next(), values.byte_offset()) {
            // A number at the end of the text may have further digits.
            (Some(Ok(value)), length) if length < text.len() => {
                self.text.advance(length);
                Ok(Some(value))
            }
            // NOTE: serde calls a number invalid if it is cut after its sign or point. So an error
            // counts only when more text cannot help.
            (Some(Err(error)), _) if !error.is_eof() && (self.has_ended || is_at_limit) => {
                Err(error).context("the list has an invalid value")
            }
            _ if is_at_limit => bail!("an object is longer than {VALUE_BYTES_MAX} bytes"),
            _ => Ok(None),
        }
    }
}

impl Expected {
    /// Returns what follows this byte, if it is punctuation that may stand here.
    fn after_sign(self, byte: u8) -> Option<Self> {
        Some(match (self, byte) {
            (Self::List, b'{') => Self::FirstKey,
            (Self::Colon(field), b':') => Self::Value(field),
            (Self::Value(Field::Items), b'[') => Self::FirstItem,
            (Self::AfterItem, b',') => Self::Item,
            (Self::FirstItem | Self::AfterItem, b']') => Self::AfterValue,
            (Self::AfterValue, b',') => Self::Key,
            (Self::FirstKey | Self::AfterValue, b'}') => Self::Nothing,
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Custom resources have their metadata after the items.
    const LIST: &str = r#" {"count": -12.5e3, "other": {"items": [1]}, "items" : [
        {"name": "a]}\"\u00e4", "more": [-1.5, null]} , {"name": "ö"}
    ], "metadata": {"resourceVersion": "7"}}"#;

    #[derive(Deserialize)]
    struct Named {
        name: String,
    }

    /// Decodes the text in pieces of this size. Returns the names, and then the version.
    fn decode(text: &[u8], piece_bytes: usize) -> anyhow::Result<Vec<String>> {
        let (mut decoder, mut found) = (ListDecoder::default(), Vec::new());
        let mut pieces = text.chunks(piece_bytes);
        loop {
            match pieces.next() {
                Some(piece) => decoder.handle_text(piece),
                None => decoder.handle_end(),
            }
            let page = decoder.poll_page::<Named>()?;
            found.extend(page.items.into_iter().map(|item| item.name));
            if let Some(meta) = page.end {
                found.push(meta.resource_version.into());
                return Ok(found);
            }
        }
    }

    #[test]
    fn the_size_of_the_pieces_makes_no_difference() {
        let check = |text: &str, expected: &[&str]| {
            for size in 1..=text.len() {
                assert_eq!(decode(text.as_bytes(), size).unwrap(), expected, "{size}");
            }
        };
        check(LIST, &["a]}\"ä", "ö", "7"]);
        check(r#"{"metadata":{"resourceVersion":"1"},"items":[]}"#, &["1"]);
        check(r#"{"items":null}"#, &[""]);
        check("{}\n", &[""]);
    }

    #[test]
    fn a_list_that_is_cut_off_is_never_complete() {
        for length in 0..LIST.len() {
            assert!(decode(&LIST.as_bytes()[..length], 7).is_err(), "{length}");
        }
    }

    #[test]
    fn what_is_no_list_is_refused() {
        let check = |text: &str, expected: &str| {
            let error = decode(text.as_bytes(), 6 << 20).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        };
        check("<html>", "unexpected `<`");
        check("{}{}", "unexpected `{`");
        check(r#"{"items": [{"name": ""} {}]}"#, "unexpected `{`");
        check(r#"{"items": [{"name": ""},]}"#, "invalid value");
        check(r#"{"items": [{"name": 1}]}"#, "invalid value");
        check(r#"{"items": {}}"#, "invalid value");
        let name = "x".repeat(VALUE_BYTES_MAX);
        check(&format!(r#"{{"items": [{{"name": "{name}"}}]}}"#), "longer");
    }
}
