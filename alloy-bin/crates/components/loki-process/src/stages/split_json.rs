//! `stage.split_json`: makes a line of each element of a JSON array.

use bytes::Bytes;
use serde_json::value::RawValue;

use super::line::{Line, input};

/// Returns the elements as they are written, or `None` if the line, or its value `source`, is no array.
pub(super) fn elements(line: &Line<'_>, source: Option<&str>) -> Option<Vec<Bytes>> {
    let text = input(line, source).filter(|text| text.trim_ascii_start().starts_with(b"["))?;
    let elements: Vec<&RawValue> = serde_json::from_slice(&text).ok()?;
    let parts = elements
        .iter()
        .map(|element| text.slice_ref(element.get().as_bytes()));
    Some(parts.collect())
}
