//! An entry, and the fields that operators name: `body.level`, `attributes["log.file.path"]`.

use std::borrow::Cow;

use alloy_config::{ConversionError, FromValue, Value};
use alloy_otlp_core::{JsonObject, JsonValue};

/// A log record while it passes through the operators. Its texts borrow from the line and from the operators, if they can.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Entry<'t> {
    pub(super) time_ns: Option<i64>,
    pub(super) severity: u8,
    pub(super) severity_text: Cow<'t, str>,
    pub(super) scope: Cow<'t, str>,
    pub(super) trace_id: Vec<u8>,
    pub(super) span_id: Vec<u8>,
    pub(super) flags: u8,
    pub(super) body: JsonValue<'t>,
    pub(super) attributes: JsonObject<'t>,
    pub(super) resource: JsonObject<'t>,
    /// The index of the first line of the batch that is part of the entry.
    pub(super) from: usize,
}

/// The part of an entry in which a field is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Root {
    Body,
    Attributes,
    Resource,
}

/// A field of an entry. Without keys it is a whole part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Field {
    pub(super) root: Root,
    pub(super) keys: Vec<String>,
}

impl Field {
    pub(super) fn body() -> Self {
        Field {
            root: Root::Body,
            keys: Vec::new(),
        }
    }

    pub(super) fn attribute(name: &str) -> Self {
        Field {
            root: Root::Attributes,
            keys: vec![name.to_owned()],
        }
    }

    /// Returns true if this is all attributes, or the whole resource.
    pub(super) fn is_whole_map(&self) -> bool {
        self.root != Root::Body && self.keys.is_empty()
    }

    pub(super) fn get<'e, 't>(&self, entry: &'e Entry<'t>) -> Option<Cow<'e, JsonValue<'t>>> {
        let map = match self.root {
            Root::Body => {
                return self
                    .keys
                    .iter()
                    .try_fold(&entry.body, |value, key| value.get(key))
                    .map(Cow::Borrowed);
            }
            Root::Attributes => &entry.attributes,
            Root::Resource => &entry.resource,
        };
        let Some((first, rest)) = self.keys.split_first() else {
            return Some(Cow::Owned(JsonValue::Object(map.clone())));
        };
        rest.iter()
            .try_fold(map.get(first)?, |value, key| value.get(key))
            .map(Cow::Borrowed)
    }

    /// Returns the field if it is a text.
    pub(super) fn text<'t>(&self, entry: &Entry<'t>) -> Option<Cow<'t, str>> {
        match &*self.get(entry)? {
            JsonValue::String(text) => Some(text.clone()),
            _ => None,
        }
    }

    /// Sets the field. The members of an object are added to those that the field has.
    pub(super) fn set<'t>(
        &'t self,
        entry: &mut Entry<'t>,
        value: JsonValue<'t>,
    ) -> Result<(), String> {
        if let JsonValue::Object(members) = value {
            self.object(entry, &self.keys).merge(members);
            return Ok(());
        }
        let Some((last, path)) = self.keys.split_last() else {
            if self.root != Root::Body {
                return Err(format!("{self} can only be an object"));
            }
            entry.body = value;
            return Ok(());
        };
        self.object(entry, path).insert(last, value);
        Ok(())
    }

    /// Removes the field and returns its value.
    pub(super) fn remove<'t>(&self, entry: &mut Entry<'t>) -> Option<JsonValue<'t>> {
        let Some((last, path)) = self.keys.split_last() else {
            return Some(match self.root {
                Root::Body => std::mem::take(&mut entry.body),
                Root::Attributes => JsonValue::Object(std::mem::take(&mut entry.attributes)),
                Root::Resource => JsonValue::Object(std::mem::take(&mut entry.resource)),
            });
        };
        let map = match self.root {
            Root::Body => entry.body.as_object_mut()?,
            Root::Attributes => &mut entry.attributes,
            Root::Resource => &mut entry.resource,
        };
        let map = path
            .iter()
            .try_fold(map, |map, key| map.get_mut(key)?.as_object_mut())?;
        map.remove(last)
    }

    /// Returns the object to which the keys lead from the root of the field. Each value on the way becomes an object.
    pub(super) fn object<'e, 't>(
        &self,
        entry: &'e mut Entry<'t>,
        keys: &'t [String],
    ) -> &'e mut JsonObject<'t> {
        let root = match self.root {
            Root::Body => object(&mut entry.body),
            Root::Attributes => &mut entry.attributes,
            Root::Resource => &mut entry.resource,
        };
        keys.iter().fold(root, |map, key| object(map.at(key)))
    }

    /// Parses a field such as `attributes.a["b.c"]`.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let keys = split(text).ok_or_else(|| {
            format!("{text:?} is not a field such as attributes[\"log.file.name\"]")
        })?;
        let (root, keys) = keys.split_first().ok_or("a field has a name")?;
        let root = match root.as_str() {
            "body" | "$" => Root::Body,
            "attributes" => Root::Attributes,
            "resource" => Root::Resource,
            _ => {
                return Err(format!(
                    "the field {text:?} must begin with body, attributes or resource"
                ));
            }
        };
        Ok(Field {
            root,
            keys: keys.to_vec(),
        })
    }
}

fn object<'m, 't>(value: &'m mut JsonValue<'t>) -> &'m mut JsonObject<'t> {
    if value.as_object_mut().is_none() {
        *value = JsonValue::Object(JsonObject::new());
    }
    match value {
        JsonValue::Object(map) => map,
        _ => unreachable!("it was made an object"),
    }
}

/// Splits the text at dots and brackets. Returns `None` if a bracket or quote is not closed.
fn split(text: &str) -> Option<Vec<String>> {
    let (mut keys, mut rest) = (Vec::new(), text.trim());
    while !rest.is_empty() {
        if let Some(quoted) = rest.strip_prefix('[') {
            let quote = quoted
                .chars()
                .next()
                .filter(|quote| matches!(quote, '"' | '\''))?;
            let (key, after) = quoted[1..].split_once(quote)?;
            keys.push(key.to_owned());
            rest = after.strip_prefix(']')?;
            rest = rest.strip_prefix('.').unwrap_or(rest);
        } else {
            let end = rest.find(['.', '[']).unwrap_or(rest.len());
            if end == 0 {
                return None;
            }
            keys.push(rest[..end].to_owned());
            rest = rest[end..].strip_prefix('.').unwrap_or(&rest[end..]);
        }
    }
    (!keys.is_empty()).then_some(keys)
}

impl FromValue for Field {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        Field::parse(&String::from_value(value)?).map_err(ConversionError::new)
    }
}

impl std::fmt::Display for Field {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self.root {
            Root::Body => "body",
            Root::Attributes => "attributes",
            Root::Resource => "resource",
        })?;
        self.keys.iter().try_for_each(|key| write!(f, "[{key:?}]"))
    }
}

/// Returns `part`, which is a slice of `text` or a constant. The result borrows from the line if `text` does.
pub(super) fn part_of<'t>(text: &Cow<'t, str>, part: &str) -> Cow<'t, str> {
    if let Cow::Borrowed(text) = text
        && let Some(range) = text.substr_range(part)
    {
        return text[range].into();
    }
    part.to_owned().into()
}

/// Returns a value as text. A number has all its digits, without an exponent or `.0`, because JSON's whole numbers become floats.
pub(super) fn text_of(value: &JsonValue<'_>) -> String {
    match value {
        JsonValue::String(text) => text.to_string(),
        JsonValue::Number(number) if number.is_f64() => {
            number.as_f64().unwrap_or_default().to_string()
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_has_its_digits() {
        for (value, text) in [
            (JsonValue::from(503.0), "503"),
            (JsonValue::from(1.5), "1.5"),
            (JsonValue::from(1.799e18), "1799000000000000000"),
            (JsonValue::from(-7), "-7"),
        ] {
            assert_eq!(text_of(&value), text);
        }
    }
}
