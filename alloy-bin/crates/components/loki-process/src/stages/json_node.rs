//! [`Node`]: a JSON value whose texts are slices of its source. `serde_json::Value` would copy each name and each text.

use std::borrow::Cow;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde::{Serialize, Serializer};
use serde_json::{Number, Value as Document};

/// A JSON value.
#[derive(Debug)]
pub(super) enum Node<'a> {
    Null,
    Bool(bool),
    Number(Number),
    Text(Cow<'a, str>),
    Array(Vec<Node<'a>>),
    /// The fields in their order. Of several with one name, the last one counts.
    Object(Vec<(Cow<'a, str>, Node<'a>)>),
}

impl<'a> Node<'a> {
    /// Parses a text. If `fields` is set, an outermost object gets only those with these names.
    pub(super) fn parse(text: &'a str, fields: Option<&[String]>) -> Option<Self> {
        let mut reader = serde_json::Deserializer::from_str(text);
        let node = Reader { fields }.deserialize(&mut reader).ok()?;
        reader.end().ok().map(|()| node)
    }

    /// Returns the same value as a document.
    pub(super) fn of(document: &'a Document) -> Self {
        WHOLE
            .deserialize(document)
            .expect("a document has only JSON's types")
    }

    /// Returns a field of an object.
    pub(super) fn get(&self, name: &str) -> Option<&Self> {
        let mut fields = self.fields().iter();
        fields
            .rfind(|(other, _)| other == name)
            .map(|(_, value)| value)
    }

    /// Returns the fields of an object. Other values have none.
    pub(super) fn fields(&self) -> &[(Cow<'a, str>, Self)] {
        match self {
            Node::Object(fields) => fields,
            _ => &[],
        }
    }
}

impl Serialize for Node<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Node::Null => serializer.serialize_unit(),
            Node::Bool(value) => serializer.serialize_bool(*value),
            Node::Number(number) => number.serialize(serializer),
            Node::Text(text) => serializer.serialize_str(text),
            Node::Array(elements) => serializer.collect_seq(elements),
            Node::Object(fields) => {
                serializer.collect_map(fields.iter().map(|(name, value)| (name, value)))
            }
        }
    }
}

/// Builds a node from what serde_json has parsed.
#[derive(Clone, Copy)]
struct Reader<'f> {
    fields: Option<&'f [String]>,
}

const WHOLE: Reader<'static> = Reader { fields: None };

impl<'de> DeserializeSeed<'de> for Reader<'_> {
    type Value = Node<'de>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node<'de>, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Reader<'_> {
    type Value = Node<'de>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Node<'de>, E> {
        Ok(Node::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Node<'de>, E> {
        Ok(Node::Bool(value))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Node<'de>, E> {
        Ok(Node::Number(number.into()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Node<'de>, E> {
        Ok(Node::Number(number.into()))
    }

    fn visit_f64<E>(self, number: f64) -> Result<Node<'de>, E> {
        Ok(Number::from_f64(number).map_or(Node::Null, Node::Number))
    }

    fn visit_borrowed_str<E>(self, text: &'de str) -> Result<Node<'de>, E> {
        Ok(Node::Text(Cow::Borrowed(text)))
    }

    fn visit_str<E>(self, text: &str) -> Result<Node<'de>, E> {
        Ok(Node::Text(Cow::Owned(text.to_owned())))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Node<'de>, A::Error> {
        let mut elements = Vec::new();
        while let Some(element) = list.next_element_seed(WHOLE)? {
            elements.push(element);
        }
        Ok(Node::Array(elements))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Node<'de>, A::Error> {
        let mut fields = Vec::with_capacity(self.fields.map_or(0, <[String]>::len));
        while let Some(name) = map.next_key_seed(WHOLE)? {
            let Node::Text(name) = name else {
                return Err(A::Error::custom("the name of a field is no text"));
            };
            if self
                .fields
                .is_none_or(|wanted| wanted.iter().any(|field| *field == name))
            {
                fields.push((name, map.next_value_seed(WHOLE)?));
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(Node::Object(fields))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_the_value_that_serde_json_reads() {
        for text in [
            r#"{"a":1,"b":{"c":[true,null,-2,0.5,18446744073709551615]},"\u0061":"x\ny"}"#,
            r#"{"a":{"b":1},"a":{"c":2}}"#,
            r#"{"a":1e999}"#,
            r#"{"a":"\ud800"}"#,
            r#"{"a":1} x"#,
            "null",
        ] {
            let (node, expected) = (Node::parse(text, None), text.parse::<Document>().ok());
            let document = |node: &Node<'_>| serde_json::to_value(node).unwrap();
            assert_eq!(node.as_ref().map(document), expected, "{text}");
            let field = node.as_ref().and_then(|node| node.get("a")).map(document);
            assert_eq!(
                field.as_ref(),
                expected.as_ref().and_then(|all| all.get("a"))
            );
            assert_eq!(
                expected.as_ref().map(Node::of).as_ref().map(document),
                expected
            );
        }
    }
}
