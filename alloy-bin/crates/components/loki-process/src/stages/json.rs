//! `stage.json`: evaluates JMESPath expressions on a line that is a JSON object.

use std::collections::BTreeMap;

use regex::Regex;
use serde::de::{Deserializer as _, IgnoredAny, MapAccess, Visitor};
use serde_json::Value as Document;

use super::jmespath;
use super::line::{Line, SELECTED_MAX, Value, input, text};
use alloy_formats::{go_json, mended_json};

/// The stage's arguments.
pub struct Json {
    /// The names of the extracted values, each with its expression.
    expressions: Vec<(String, Expression)>,
    source: Option<String>,
    drop_malformed: bool,
    /// The only fields that the expressions need, or `None` if an expression may need any field.
    fields: Option<Vec<String>>,
    /// Selects further fields, which are extracted under their own names.
    regex: Option<Regex>,
}

enum Expression {
    /// A path such as `a.b.c`, which is the most frequent form.
    Path(Vec<String>),
    Query(Box<::jmespath::Expression<'static>>),
}

/// The error for a line that is not JSON and has to be dropped.
#[derive(Debug, PartialEq)]
pub(super) struct Malformed;

impl Json {
    /// Compiles the expressions. An empty expression stands for the name of its value. The error is
    /// human-readable.
    pub fn new(
        expressions: BTreeMap<String, String>,
        source: Option<String>,
        drop_malformed: bool,
    ) -> Result<Self, String> {
        if expressions.is_empty() {
            return Err("at least one expression is needed".to_owned());
        }
        Json::with_regex(expressions, None, source, drop_malformed)
    }

    /// Does the same as `new`, for a stage that may have a regular expression instead of expressions.
    pub(crate) fn with_regex(
        expressions: BTreeMap<String, String>,
        regex: Option<Regex>,
        source: Option<String>,
        drop_malformed: bool,
    ) -> Result<Self, String> {
        let mut compiled = Vec::new();
        for (name, text) in expressions {
            let text = if text.is_empty() { name.clone() } else { text };
            compiled.push((name, Expression::new(&text)?));
        }
        let first = |(_, expression): &(String, Expression)| match expression {
            Expression::Path(path) => Some(path[0].clone()),
            Expression::Query(_) => None,
        };
        let fields: Option<Vec<String>> = compiled.iter().map(first).collect();
        Ok(Json {
            expressions: compiled,
            source,
            drop_malformed,
            fields: fields.filter(|_| regex.is_none()),
            regex,
        })
    }

    /// Returns true if the line is a JSON object.
    pub(super) fn apply<'p>(&'p self, line: &mut Line<'p>) -> Result<bool, Malformed> {
        let object = self.read(line)?;
        if let Some(object) = &object {
            self.extract(object, line);
        }
        Ok(object.is_some())
    }

    /// Returns the JSON object in the line, with only the needed fields, or `None` if there is no
    /// object.
    pub(super) fn read(&self, line: &Line<'_>) -> Result<Option<Document>, Malformed> {
        let Some(input) = input(line, self.source.as_deref()) else {
            return Ok(None);
        };
        let object = self.parse(&text(&input)).or_else(|| {
            let mended = mended_json(&input)?;
            self.parse(&text(&mended))
        });
        if object.is_none() && self.drop_malformed {
            Err(Malformed)
        } else {
            Ok(object)
        }
    }

    pub(super) fn extract<'p>(&'p self, object: &Document, line: &mut Line<'p>) {
        for (name, expression) in &self.expressions {
            if let Some(value) = expression.search(object) {
                line.extracted.set(name.as_str(), value);
            }
        }
        if let (Some(regex), Some(fields)) = (&self.regex, object.as_object()) {
            let selected = fields.iter().filter(|(name, _)| regex.is_match(name));
            for (name, field) in selected.take(SELECTED_MAX) {
                line.extracted.set(name.clone(), value(field));
            }
        }
    }

    fn parse(&self, text: &str) -> Option<Document> {
        let Some(fields) = &self.fields else {
            let value: Document = serde_json::from_str(text).ok()?;
            return (value.is_object() || value.is_null()).then_some(value);
        };
        let mut reader = serde_json::Deserializer::from_str(text);
        let object = reader.deserialize_any(Fields(fields)).ok()?;
        reader.end().ok()?;
        Some(object)
    }
}

/// Deserializes only some fields of an object.
struct Fields<'a>(&'a [String]);

impl<'de> Visitor<'de> for Fields<'_> {
    type Value = Document;

    fn expecting(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_unit<E>(self) -> Result<Document, E> {
        Ok(Document::Null)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Document, A::Error> {
        let mut object = serde_json::Map::new();
        while let Some(name) = map.next_key::<std::borrow::Cow<'de, str>>()? {
            if self.0.iter().any(|field| *field == name) {
                object.insert(name.into_owned(), map.next_value()?);
            } else {
                map.next_value::<IgnoredAny>()?;
            }
        }
        Ok(Document::Object(object))
    }
}

impl Expression {
    fn new(text: &str) -> Result<Self, String> {
        let is_name = |part: &str| {
            part.bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
                && part
                    .bytes()
                    .next()
                    .is_some_and(|first| !first.is_ascii_digit())
        };
        if text.split('.').all(is_name) {
            return Ok(Expression::Path(
                text.split('.').map(str::to_owned).collect(),
            ));
        }
        Ok(Expression::Query(Box::new(jmespath::compile(text)?)))
    }

    /// Evaluates the expression. Returns `None` if it requests an impossible operation.
    fn search(&self, object: &Document) -> Option<Value> {
        match self {
            Expression::Path(path) => {
                let found = path.iter().try_fold(object, |value, name| value.get(name));
                Some(found.map_or(Value::Null, value))
            }
            Expression::Query(query) => {
                let found = query.search(object).ok()?;
                Some(value(&serde_json::to_value(&*found).ok()?))
            }
        }
    }
}

/// Converts a JSON value. Scalars keep their type, and everything else becomes JSON text.
fn value(json: &Document) -> Value {
    match json {
        Document::Null => Value::Null,
        Document::Bool(value) => Value::Bool(*value),
        Document::Number(number) => match whole(number) {
            Some(number) => Value::Integer(number),
            None => Value::Number(number.as_f64().unwrap_or_default()),
        },
        Document::String(text) => Value::copy(text),
        other => Value::Text(go_json(other).into()),
    }
}

/// Returns a whole number with all its digits. A float would lose some beyond 2^53.
fn whole(number: &serde_json::Number) -> Option<i128> {
    number
        .as_i64()
        .map(i128::from)
        .or_else(|| number.as_u64().map(i128::from))
}
