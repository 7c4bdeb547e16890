//! The fields of a line, and the line in logfmt or JSON, as Go's libraries write both.

use std::collections::HashMap;
use std::fmt::Write as _;

use serde_json::Value;

use alloy_formats::go_json;
use alloy_go_compat::float::shortest;

/// The format of lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LineFormat {
    Logfmt,
    Json,
}

/// Texts and numbers with their names, in the order in which the names were first set.
#[derive(Debug, Default)]
pub(super) struct Fields {
    pairs: Vec<(String, Value)>,
    places: HashMap<String, usize>,
}

impl Fields {
    /// Sets a field unless the text is empty.
    pub(super) fn add(&mut self, name: &str, text: impl Into<String>) {
        let text = text.into();
        if !text.is_empty() {
            self.set(name.to_owned(), Value::String(text));
        }
    }

    /// Sets a field. If there is one of this name, the new value takes its place.
    pub(super) fn set(&mut self, name: String, value: Value) {
        match self.places.get(&name) {
            Some(place) => self.pairs[*place].1 = value,
            None => {
                self.places.insert(name.clone(), self.pairs.len());
                self.pairs.push((name, value));
            }
        }
    }

    fn get(&self, name: &str) -> Option<&Value> {
        self.places.get(name).map(|place| &self.pairs[*place].1)
    }
}

/// The fields of one line: those of a signal, followed by those that all signals of a request share.
pub(super) struct Line<'f> {
    pub(super) own: &'f Fields,
    pub(super) shared: &'f Fields,
}

impl Line<'_> {
    /// Returns a field as text. A shared field replaces one of the signal.
    pub(super) fn text(&self, name: &str) -> Option<String> {
        self.shared
            .get(name)
            .or_else(|| self.own.get(name))
            .map(text)
    }

    /// Writes the line.
    pub(super) fn write(&self, format: LineFormat) -> String {
        let own = self
            .own
            .pairs
            .iter()
            .map(|(name, value)| (name, self.shared.get(name).unwrap_or(value)));
        let shared = self.shared.pairs.iter().map(|(name, value)| (name, value));
        let fields = own.chain(shared.filter(|(name, _)| self.own.get(name).is_none()));
        match format {
            LineFormat::Json => go_json(&Value::Object(
                fields
                    .map(|(name, value)| (name.clone(), value.clone()))
                    .collect(),
            )),
            LineFormat::Logfmt => {
                let mut line = String::new();
                fields.for_each(|(name, value)| put_logfmt(&mut line, name, &text(value)));
                line
            }
        }
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Number(number) => shortest(number.as_f64().unwrap_or_default()),
        other => other.to_string(),
    }
}

/// Appends `name=value`. Characters that a name cannot have are left out.
fn put_logfmt(line: &mut String, name: &str, value: &str) {
    let is_special = |character: char| {
        character <= ' ' || matches!(character, '=' | '"' | '\u{7f}' | '\u{fffd}')
    };
    if name.chars().all(is_special) {
        return;
    }
    if !line.is_empty() {
        line.push(' ');
    }
    line.extend(name.chars().filter(|character| !is_special(*character)));
    line.push('=');
    if value != "null" && !value.contains(is_special) {
        line.push_str(value);
        return;
    }
    line.push('"');
    for character in value.chars() {
        match character {
            '"' | '\\' => line.extend(['\\', character]),
            '\n' => line.push_str("\\n"),
            '\r' => line.push_str("\\r"),
            '\t' => line.push_str("\\t"),
            '\0'..' ' | '\u{7f}' | '\u{fffd}' => {
                _ = write!(line, "\\u{:04x}", u32::from(character))
            }
            other => line.push(other),
        }
    }
    line.push('"');
}
