//! A JSON value whose texts borrow from the line that it was parsed from. Parsers of log lines make one for each line.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::{Serialize, Serializer};
use serde_json::Number;

use alloy_formats::mended_json;

/// The number of members for which a parsed object has room at first.
const USUAL_MEMBERS: usize = 8;

/// A JSON value. It is displayed as JSON.
#[derive(Debug, Clone, Default, PartialEq)]
pub enum JsonValue<'t> {
    /// No value.
    #[default]
    Null,
    /// True or false.
    Bool(bool),
    /// A whole number, or one with a fraction.
    Number(Number),
    /// A text.
    String(Cow<'t, str>),
    /// A list.
    Array(Vec<JsonValue<'t>>),
    /// An object.
    Object(JsonObject<'t>),
}

/// A name with its value.
pub type JsonMember<'t> = (Cow<'t, str>, JsonValue<'t>);

/// The members of an object, sorted by name. If a name is given twice, the last value counts.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct JsonObject<'t>(Vec<JsonMember<'t>>);

impl<'t> JsonValue<'t> {
    /// Parses a text. One that is refused gets a second try after the repairs that Go makes.
    pub fn parse(text: &Cow<'t, str>) -> serde_json::Result<Self> {
        let parsed = match text {
            Cow::Borrowed(text) => JsonValue::parse_strictly(text),
            Cow::Owned(text) => JsonValue::parse_strictly(text).map(JsonValue::into_owned),
        };
        parsed.or_else(|error| {
            let mended = mended_json(text.as_bytes()).ok_or(error)?;
            JsonValue::parse_strictly(&String::from_utf8_lossy(&mended)).map(JsonValue::into_owned)
        })
    }

    fn parse_strictly(text: &'t str) -> serde_json::Result<Self> {
        serde_json::from_str(text)
    }

    /// Returns a value that does not borrow.
    pub fn into_owned(self) -> JsonValue<'static> {
        match self {
            JsonValue::Null => JsonValue::Null,
            JsonValue::Bool(value) => JsonValue::Bool(value),
            JsonValue::Number(number) => JsonValue::Number(number),
            JsonValue::String(text) => text.into_owned().into(),
            JsonValue::Array(members) => {
                JsonValue::Array(members.into_iter().map(JsonValue::into_owned).collect())
            }
            JsonValue::Object(members) => {
                let members = members.into_iter();
                let owned =
                    members.map(|(name, value)| (name.into_owned().into(), value.into_owned()));
                JsonValue::Object(JsonObject(owned.collect()))
            }
        }
    }

    /// Turns all whole numbers into numbers with a fraction, as the Collector reads JSON.
    pub fn make_numbers_floats(&mut self) {
        match self {
            JsonValue::Number(number) => {
                if let Some(float) = number.as_f64().and_then(Number::from_f64) {
                    *number = float;
                }
            }
            JsonValue::Array(members) => members.iter_mut().for_each(Self::make_numbers_floats),
            JsonValue::Object(members) => {
                for (_, value) in &mut members.0 {
                    value.make_numbers_floats();
                }
            }
            JsonValue::Null | JsonValue::Bool(_) | JsonValue::String(_) => {}
        }
    }

    /// Returns a member, if this is an object that has it.
    pub fn get(&self, name: &str) -> Option<&Self> {
        match self {
            JsonValue::Object(members) => members.get(name),
            _ => None,
        }
    }

    /// Returns the members, if this is an object.
    pub fn as_object_mut(&mut self) -> Option<&mut JsonObject<'t>> {
        match self {
            JsonValue::Object(members) => Some(members),
            _ => None,
        }
    }

    /// Returns the text, if this is one.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            JsonValue::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the number, if this is a whole one that fits.
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            JsonValue::Number(number) => number.as_i64(),
            _ => None,
        }
    }

    /// Returns the number, if this is one.
    pub fn as_f64(&self) -> Option<f64> {
        match self {
            JsonValue::Number(number) => number.as_f64(),
            _ => None,
        }
    }

    /// Returns true if there is no value.
    pub fn is_null(&self) -> bool {
        matches!(self, JsonValue::Null)
    }
}

impl<'t> JsonObject<'t> {
    /// Creates an object without members.
    pub const fn new() -> Self {
        JsonObject(Vec::new())
    }

    /// Returns the number of members.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if there are no members.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the members in the order of their names.
    pub fn members(&self) -> &[JsonMember<'t>] {
        &self.0
    }

    /// Returns the value of a member.
    pub fn get(&self, name: &str) -> Option<&JsonValue<'t>> {
        self.place(name).ok().map(|at| &self.0[at].1)
    }

    /// Returns the value of a member, to change it.
    pub fn get_mut(&mut self, name: &str) -> Option<&mut JsonValue<'t>> {
        self.place(name).ok().map(|at| &mut self.0[at].1)
    }

    /// Returns the value of a member, to change it. A missing member is added with `null`.
    pub fn at(&mut self, name: &'t str) -> &mut JsonValue<'t> {
        let at = self.place(name).unwrap_or_else(|at| {
            self.0.insert(at, (name.into(), JsonValue::Null));
            at
        });
        &mut self.0[at].1
    }

    /// Sets a member.
    pub fn insert(&mut self, name: &'t str, value: JsonValue<'t>) {
        *self.at(name) = value;
    }

    /// Removes a member and returns its value.
    pub fn remove(&mut self, name: &str) -> Option<JsonValue<'t>> {
        self.place(name).ok().map(|at| self.0.remove(at).1)
    }

    /// Sets all members that the other object has.
    pub fn merge(&mut self, other: JsonObject<'t>) {
        let mut merged = Vec::with_capacity(self.len() + other.len());
        let mut own = std::mem::take(&mut self.0).into_iter().peekable();
        for member in other.0 {
            while let Some(earlier) = own.next_if(|(name, _)| *name <= member.0) {
                if earlier.0 != member.0 {
                    merged.push(earlier);
                }
            }
            merged.push(member);
        }
        merged.extend(own);
        self.0 = merged;
    }

    fn place(&self, name: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|(other, _)| (**other).cmp(name))
    }
}

impl<'t> From<Vec<JsonMember<'t>>> for JsonObject<'t> {
    fn from(mut members: Vec<JsonMember<'t>>) -> Self {
        members.sort_by(|(one, _), (other, _)| one.cmp(other));
        members.dedup_by(|later, kept| {
            let is_repeated = later.0 == kept.0;
            if is_repeated {
                std::mem::swap(later, kept);
            }
            is_repeated
        });
        JsonObject(members)
    }
}

impl<'t> FromIterator<JsonMember<'t>> for JsonObject<'t> {
    fn from_iter<I: IntoIterator<Item = JsonMember<'t>>>(members: I) -> Self {
        Vec::from_iter(members).into()
    }
}

impl<'t> IntoIterator for JsonObject<'t> {
    type Item = JsonMember<'t>;
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'t> From<&'t str> for JsonValue<'t> {
    fn from(text: &'t str) -> Self {
        JsonValue::String(text.into())
    }
}

impl From<String> for JsonValue<'_> {
    fn from(text: String) -> Self {
        JsonValue::String(text.into())
    }
}

impl From<bool> for JsonValue<'_> {
    fn from(value: bool) -> Self {
        JsonValue::Bool(value)
    }
}

impl From<i64> for JsonValue<'_> {
    fn from(number: i64) -> Self {
        JsonValue::Number(number.into())
    }
}

impl From<f64> for JsonValue<'_> {
    /// Numbers that JSON can't represent become `null`.
    fn from(number: f64) -> Self {
        Number::from_f64(number).map_or(JsonValue::Null, JsonValue::Number)
    }
}

impl fmt::Display for JsonValue<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

impl Serialize for JsonValue<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            JsonValue::Null => serializer.serialize_unit(),
            JsonValue::Bool(value) => value.serialize(serializer),
            JsonValue::Number(number) => number.serialize(serializer),
            JsonValue::String(text) => serializer.serialize_str(text),
            JsonValue::Array(members) => serializer.collect_seq(members),
            JsonValue::Object(members) => {
                serializer.collect_map(members.0.iter().map(|(name, value)| (name, value)))
            }
        }
    }
}

impl<'t> Deserialize<'t> for JsonValue<'t> {
    fn deserialize<D: Deserializer<'t>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ValueVisitor)
    }
}

struct ValueVisitor;

/// The name of a member. serde's own `Cow` never borrows.
#[derive(serde::Deserialize)]
#[serde(transparent)]
struct Name<'t>(#[serde(borrow)] Cow<'t, str>);

impl<'t> Visitor<'t> for ValueVisitor {
    type Value = JsonValue<'t>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(JsonValue::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Self::Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, number: i64) -> Result<Self::Value, E> {
        Ok(number.into())
    }

    fn visit_u64<E>(self, number: u64) -> Result<Self::Value, E> {
        Ok(JsonValue::Number(number.into()))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Self::Value, E> {
        Ok(number.into())
    }

    fn visit_borrowed_str<E>(self, text: &'t str) -> Result<Self::Value, E> {
        Ok(text.into())
    }

    fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
        Ok(text.to_owned().into())
    }

    fn visit_seq<A: SeqAccess<'t>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some(member) = list.next_element()? {
            members.push(member);
        }
        Ok(JsonValue::Array(members))
    }

    fn visit_map<A: MapAccess<'t>>(self, mut object: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some((Name(name), value)) = object.next_entry()? {
            if members.is_empty() {
                members.reserve(USUAL_MEMBERS);
            }
            members.push((name, value));
        }
        Ok(JsonValue::Object(members.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(text: &str) -> JsonObject<'_> {
        match JsonValue::parse(&text.into()) {
            Ok(JsonValue::Object(members)) => members,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_text_has_the_value_that_serde_json_reads() {
        for text in [
            r#"{"z":1,"a\n":[true,null,-2,0.5,"\u00e4"],"z":{"b":18446744073709551615,"a":{}},"m":1e3,"z":{"y":2,"x":1}}"#,
            "\u{feff}{\"cut\":\"\\ud83d\"}",
            "[1,",
            "{} {}",
            &"[".repeat(1000),
        ] {
            let expected = alloy_formats::lenient_json::<serde_json::Value>(text);
            let expected = expected.map(|value| value.to_string()).ok();
            for text in [Cow::Borrowed(text), Cow::Owned(text.to_owned())] {
                let parsed = JsonValue::parse(&text).map(|value| value.to_string());
                assert_eq!(parsed.ok(), expected, "{text}");
            }
        }
    }

    #[test]
    fn texts_without_escapes_are_not_copied() {
        let members = Vec::from_iter(object(r#"{"a":"b"}"#));
        assert!(matches!(
            members[..],
            [(Cow::Borrowed("a"), JsonValue::String(Cow::Borrowed("b")))]
        ));
    }

    #[test]
    fn members_stay_sorted_and_the_newer_value_counts() {
        let mut members = object(r#"{"a":1,"c":1,"d":1,"g":1}"#);
        members.merge(object(r#"{"b":2,"d":2,"e":2}"#));
        members.insert("f", 3.into());
        members.insert("c", 3.into());
        assert_eq!(members.remove("a"), Some(1.into()));
        assert_eq!(members, object(r#"{"b":2,"c":3,"d":2,"e":2,"f":3,"g":1}"#));
    }
}
