//! `stage.json`: evaluates JMESPath expressions on a line that is a JSON object.

use std::collections::BTreeMap;

use bytes::Bytes;
use regex::Regex;

use super::jmespath;
use super::json_node::Node;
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
        self.apply_if(line, |_| true)
    }

    /// Does the same as `apply`, but leaves a line alone whose object is not wanted. That object has only the needed fields.
    pub(super) fn apply_if<'p>(
        &'p self,
        line: &mut Line<'p>,
        is_wanted: fn(&Node<'_>) -> bool,
    ) -> Result<bool, Malformed> {
        let Some(input) = input(line, self.source.as_deref()) else {
            return Ok(false);
        };
        let mut read = |json: &[u8]| {
            let json = text(json);
            let object = Node::parse(&json, self.fields.as_deref());
            let object = object.filter(|node| matches!(node, Node::Object(_) | Node::Null))?;
            let is_wanted = is_wanted(&object);
            if is_wanted {
                self.extract(&object, &input, line);
            }
            Some(is_wanted)
        };
        match read(&input).or_else(|| read(&mended_json(&input)?)) {
            None if self.drop_malformed => Err(Malformed),
            is_wanted => Ok(is_wanted == Some(true)),
        }
    }

    /// Evaluates the expressions on an object. Texts that are slices of `input` are not copied.
    pub(super) fn extract<'p>(&'p self, object: &Node<'_>, input: &Bytes, line: &mut Line<'p>) {
        for (name, expression) in &self.expressions {
            if let Some(value) = expression.search(object, input) {
                line.extracted.set(name.as_str(), value);
            }
        }
        if let Some(regex) = &self.regex {
            let mut selected = BTreeMap::new();
            for (name, field) in object
                .fields()
                .iter()
                .filter(|(name, _)| regex.is_match(name))
            {
                selected.insert(&**name, field);
            }
            for (name, field) in selected.into_iter().take(SELECTED_MAX) {
                line.extracted.set(name.to_owned(), value(field, input));
            }
        }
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
    fn search(&self, object: &Node<'_>, input: &Bytes) -> Option<Value> {
        match self {
            Expression::Path(path) => {
                let found = path.iter().try_fold(object, |value, name| value.get(name));
                Some(found.map_or(Value::Null, |found| value(found, input)))
            }
            Expression::Query(query) => {
                let found = query.search(object).ok()?;
                Some(value(
                    &Node::of(&serde_json::to_value(&*found).ok()?),
                    input,
                ))
            }
        }
    }
}

/// Converts a JSON value. Scalars keep their type, and everything else becomes JSON text.
fn value(json: &Node<'_>, input: &Bytes) -> Value {
    match json {
        Node::Null => Value::Null,
        Node::Bool(value) => Value::Bool(*value),
        Node::Number(number) => match whole(number) {
            Some(number) => Value::Integer(number),
            None => Value::Number(number.as_f64().unwrap_or_default()),
        },
        Node::Text(text) => Value::found_in(input, text),
        other => {
            let document = serde_json::to_value(other).expect("all names are texts");
            Value::Text(go_json(&document).into())
        }
    }
}

/// Returns a whole number with all its digits. A float would lose some beyond 2^53.
fn whole(number: &serde_json::Number) -> Option<i128> {
    number
        .as_i64()
        .map(i128::from)
        .or_else(|| number.as_u64().map(i128::from))
}
