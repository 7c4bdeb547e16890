//! `stage.replace`: replaces each group of a regular expression with the result of a template. Without a group, it
//! replaces the whole match.

use bytes::Bytes;

use super::groups;
use super::line::{Line, Value, input, text};
use super::template::Values;
use alloy_template::Template;

/// The stage's arguments.
#[derive(Debug, Clone)]
pub struct Replace {
    regex: regex::Regex,
    source: Option<String>,
    template: Template,
}

impl Replace {
    /// Compiles the expression and the template. The error is human-readable.
    pub fn new(expression: &str, template: &str, source: Option<String>) -> Result<Self, String> {
        let template = Template::new(template).map_err(|mistake| mistake.message)?;
        Self::with_template(expression, template, source)
    }

    /// Compiles the expression. The error is human-readable.
    pub(crate) fn with_template(
        expression: &str,
        template: Template,
        source: Option<String>,
    ) -> Result<Self, String> {
        if expression.is_empty() {
            return Err("the expression must not be empty".to_owned());
        }
        Ok(Replace {
            regex: groups::compile(expression)?,
            source,
            template,
        })
    }

    pub(super) fn reads_extracted(&self) -> bool {
        let is_other = |fields: &[String]| fields.iter().any(|name| name != "Value");
        self.source.is_some() || self.template.fields().is_none_or(is_other)
    }

    /// Replaces the groups, and returns true if the expression matches. The error is the reason why the
    /// template has no result; then nothing changes.
    pub(super) fn apply<'p>(&'p self, line: &mut Line<'p>) -> Result<bool, String> {
        let Some(input) = input(line, self.source.as_deref()) else {
            return Ok(false);
        };
        let whole = text(&input);
        let mut found = self.regex.captures_iter(&whole).peekable();
        let Some(first) = found.peek() else {
            return Ok(false);
        };
        let names: Vec<(&str, &str)> = groups::names(&self.regex)
            .map(|(index, name)| (name, first.get(index).map_or("", |group| group.as_str())))
            .collect();

        let mut result = String::with_capacity(whole.len());
        let mut done = 0;
        // The captured texts with their replacements. If a text was captured several times, the
        // last one counts.
        let mut captured: Vec<(&str, String)> = Vec::new();
        let first_group = usize::from(self.regex.captures_len() > 1);
        for groups in found {
            for group in groups.iter().skip(first_group).flatten() {
                let fields = Values {
                    extracted: &line.extracted,
                    value: Some(group.as_str()),
                    entry: None,
                };
                let replaced = self.template.expand(&fields)?;
                // A group inside another group is not replaced again.
                if done == 0 || done <= group.start() {
                    result.push_str(&whole[done..group.start()]);
                    result.push_str(&replaced);
                    done = group.end();
                }
                captured.retain(|(text, _)| *text != group.as_str());
                captured.push((group.as_str(), replaced));
            }
        }
        result.push_str(&whole[done..]);

        let became = |text: &str| {
            captured
                .iter()
                .find(|(other, _)| *other == text)
                .map(|(_, new)| new)
        };
        let values: Vec<_> = names
            .iter()
            .filter_map(|(name, text)| Some((*name, became(text)?)))
            .collect();
        match &self.source {
            Some(source) => line
                .extracted
                .set(source.as_str(), Value::Text(result.into())),
            None => line.text = Bytes::from(result),
        }
        for (name, value) in values {
            // The name comes from the expression, which lives as long as the pipeline.
            let name = self
                .regex
                .capture_names()
                .flatten()
                .find(|own| *own == name)
                .unwrap_or_default();
            line.extracted.set(name, Value::copy(value));
        }
        Ok(true)
    }
}
