//! The parsers: from the text of a field to other fields.

use regex::Regex;
use serde_json::{Map, Number, Value as Json};

use super::details::Details;
use super::entry::{Entry, Field};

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
    pub(super) fn parse(&self, entry: &mut Entry) -> Result<(), String> {
        let text = self
            .from
            .get(entry)
            .ok_or_else(|| format!("the entry has no {}", self.from))?;
        let text = text
            .as_str()
            .ok_or_else(|| format!("{} is not a text", self.from))?;
        let fields = self.format.fields(text)?;
        self.to.set(entry, Json::Object(fields))?;
        if let Some(body) = self.body.as_ref().and_then(|field| field.get(entry)) {
            let body = body.into_owned();
            entry.body = body;
        }
        self.details.set(entry)
    }
}

impl Format {
    fn fields(&self, text: &str) -> Result<Map<String, Json>, String> {
        match self {
            Format::Regex(regex) => {
                let found = regex
                    .captures(text)
                    .ok_or("the regular expression does not match")?;
                let names = regex.capture_names().flatten();
                let value = |name| found.name(name).map_or("", |group| group.as_str());
                Ok(names
                    .map(|name| (name.to_owned(), value(name).into()))
                    .collect())
            }
            Format::Json { parses_ints } => {
                let mut fields: Map<String, Json> = alloy_formats::lenient_json(text)
                    .map_err(|error| format!("it is not a JSON object: {error}"))?;
                if !parses_ints {
                    fields.values_mut().for_each(with_fractions);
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
                    Some((name, value)) => Ok((name.trim().to_owned(), value.trim().into())),
                    None => Err(format!("{pair:?} has no {delimiter:?}")),
                };
                pairs(text, pair_delimiter)?.into_iter().map(pair).collect()
            }
        }
    }
}

/// Turns whole numbers into numbers with a fraction, as the Collector reads JSON.
fn with_fractions(value: &mut Json) {
    match value {
        Json::Number(number) => {
            if let Some(float) = number.as_f64().and_then(Number::from_f64) {
                *number = float;
            }
        }
        Json::Array(members) => members.iter_mut().for_each(with_fractions),
        Json::Object(members) => members.values_mut().for_each(with_fractions),
        Json::Null | Json::Bool(_) | Json::String(_) => {}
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
