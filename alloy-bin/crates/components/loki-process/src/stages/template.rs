//! `stage.template`: sets an extracted value to the text of a template.

use std::borrow::Cow;
use std::collections::BTreeMap;

use alloy_template::Fields;

use super::line::{Extracted, Line, Value, text};

/// The stage's arguments.
#[derive(Debug, Clone)]
pub struct Template {
    /// The name of the value that is set.
    pub source: String,
    /// The text of the value.
    pub template: alloy_template::Template,
}

impl Template {
    /// Sets the value. An empty text removes it, and the result is false. The error is the reason why the
    /// template has no result; then nothing changes.
    pub(super) fn apply<'p>(&'p self, line: &mut Line<'p>) -> Result<bool, String> {
        let made = {
            let (value, entry) = (line.extracted.text(&self.source), text(&line.text));
            let fields = Values {
                extracted: &line.extracted,
                value: value.as_deref(),
                entry: Some(&entry),
            };
            self.template.expand(&fields)?
        };
        if made.is_empty() {
            line.extracted.remove(&self.source);
            return Ok(false);
        }
        line.extracted
            .set(self.source.as_str(), Value::Text(made.into()));
        Ok(true)
    }
}

/// The fields of a template: the extracted values with two more.
pub(super) struct Values<'a> {
    pub(super) extracted: &'a Extracted<'a>,
    /// `{{ .Value }}`
    pub(super) value: Option<&'a str>,
    /// `{{ .Entry }}`
    pub(super) entry: Option<&'a str>,
}

impl Fields for Values<'_> {
    fn field(&self, name: &str) -> Option<Cow<'_, str>> {
        let own = match name {
            "Value" => self.value,
            "Entry" => self.entry,
            _ => None,
        };
        own.map(Cow::Borrowed).or_else(|| self.extracted.text(name))
    }

    fn all(&self) -> BTreeMap<String, String> {
        let own = [self.value.map(|_| "Value"), self.entry.map(|_| "Entry")];
        let names = self.extracted.names().chain(own.into_iter().flatten());
        names
            .filter_map(|name| Some((name.to_owned(), self.field(name)?.into_owned())))
            .collect()
    }
}
