//! The parsers: from the text of a field to other fields.

use std::borrow::Cow;

use regex::Regex;

use super::details::Details;
use super::entry::{Entry, Field, part_of};
use alloy_otlp_core::{JsonObject, JsonValue};

/// The operators whose names end with `_parser`.
#[derive(Debug, Clone)]
pub(super) struct Parser {
    pub(super) format: Format,
    pub(super) from: Field,
    pub(super) to: Field,
    /// The field that becomes the body.
    pub(super) body: Option<Field>,
    pub(super) details: Details,
}

#[derive(Debug, Clone)]
pub(super) enum Format {
    Regex(Regex),
    /// A JSON object. Numbers have a fraction, unless `parses_ints`.
    Json {
        parses_ints: bool,
    },
    KeyValue {
        delimiter: String,
        pair_delimiter: String,
    },
}

impl Parser {
    pub(super) fn parse<'t>(&'t self, entry: &mut Entry<'t>) -> Result<(), String> {
        let from = &self.from;
        let text = from.text(entry).ok_or_else(|| match from.get(entry) {
            Some(_) => format!("{from} is not a text"),
            None => format!("the entry has no {from}"),
        })?;
        let fields = self.format.fields(&text)?;
        self.to.set(entry, fields)?;
        if let Some(body) = self.body.as_ref().and_then(|field| field.get(entry)) {
            let body = body.into_owned();
            entry.body = body;
        }
        self.details.set(entry)
    }
}

impl Format {
    /// Returns an object.
    fn fields<'t>(&'t self, text: &Cow<'t, str>) -> Result<JsonValue<'t>, String> {
        match self {
            Format::Regex(regex) => {
                let found = regex
                    .captures(text)
                    .ok_or("the regular expression does not match")?;
                let mut fields = Vec::with_capacity(found.len());
                for (name, group) in regex.capture_names().zip(found.iter()) {
                    if let Some(name) = name {
                        let value = part_of(text, group.map_or("", |group| group.as_str()));
                        fields.push((name.into(), JsonValue::String(value)));
                    }
                }
                Ok(JsonValue::Object(fields.into()))
            }
            Format::Json { parses_ints } => {
                let object = json_object(text)
                    .map_err(|error| format!("it is not a JSON object: {error}"))?;
                let mut fields = JsonValue::Object(object);
                if !parses_ints {
                    fields.make_numbers_floats();
                }
                Ok(fields)
            }
            Format::KeyValue {
                delimiter,
                pair_delimiter,
            } => {
                if text.is_empty() {
                    return Err("the text is empty".to_owned());
                }
                let pair = |pair: String| match pair.split_once(delimiter) {
                    Some((name, value)) => Ok((
                        name.trim().to_owned().into(),
                        value.trim().to_owned().into(),
                    )),
                    None => Err(format!("{pair:?} has no {delimiter:?}")),
                };
                let fields: Result<_, _> =
                    pairs(text, pair_delimiter)?.into_iter().map(pair).collect();
                fields.map(JsonValue::Object)
            }
        }
    }
}

/// Parses a JSON object.
pub(super) fn json_object<'t>(text: &Cow<'t, str>) -> Result<JsonObject<'t>, String> {
    match JsonValue::parse(text).map_err(|error| error.to_string())? {
        JsonValue::Object(members) => Ok(members),
        _ => Err("it has another type of value".to_owned()),
    }
}

/// Splits the text at delimiters that are not in quotes, and removes the quotes.
fn pairs(text: &str, delimiter: &str) -> Result<Vec<String>, String> {
    let (mut pairs, mut pair, mut quote, mut is_escaped) = (Vec::new(), String::new(), None, false);
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        if quote.is_none()
            && let Some(after) = rest.strip_prefix(delimiter)
        {
            pairs.extend((!pair.is_empty()).then(|| std::mem::take(&mut pair)));
            rest = after;
            continue;
        }
        rest = &rest[c.len_utf8()..];
        if !is_escaped && quote == Some(c) {
            quote = None;
        } else if !is_escaped && quote.is_none() && matches!(c, '"' | '\'') {
            quote = Some(c);
        } else {
            is_escaped = !is_escaped && c == '\\';
            pair.push(c);
        }
    }
    if quote.is_some() {
        return Err("a quote is not closed".to_owned());
    }
    pairs.extend((!pair.is_empty()).then_some(pair));
    Ok(pairs)
}
