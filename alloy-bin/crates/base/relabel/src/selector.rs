//! PromQL's selectors of series, such as `up{job=~"node.*", zone!="a"}`.

use std::str::FromStr;

use alloy_formats::telemetry::LabelsRef;
use alloy_go_compat::regex::anchored_go_regex;
use regex::Regex;

const EXPECTED: &str = r#"expected a selector such as up{job="node", instance=~"db.*"}"#;

/// The conditions that a series must all meet.
#[derive(Debug, Clone)]
pub struct Selector(Vec<Matcher>);

#[derive(Debug, Clone)]
struct Matcher {
    label: String,
    pattern: Regex,
    /// The text with which every value begins that the pattern matches.
    beginning: String,
    is_negated: bool,
}

impl Selector {
    /// Returns true if the series is selected. A missing label counts as an empty one.
    pub fn matches(&self, labels: LabelsRef<'_>) -> bool {
        self.0.iter().all(|matcher| {
            matcher
                .pattern
                .is_match(labels.get(&matcher.label).unwrap_or_default())
                != matcher.is_negated
        })
    }

    /// Returns the labels that a selected series must have, each with the beginning of its value.
    pub fn required(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.0.iter();
        all.filter(|matcher| matcher.pattern.is_match("") == matcher.is_negated)
            .map(|matcher| (matcher.label.as_str(), matcher.beginning.as_str()))
    }
}

impl FromStr for Selector {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (metric, rest) = split_name(text);
        let mut matchers = Vec::new();
        if !metric.is_empty() {
            matchers.push(matcher("__name__", "=", metric)?);
            if rest.is_empty() {
                return Ok(Selector(matchers));
            }
        }
        let mut rest = rest
            .strip_prefix('{')
            .and_then(|rest| rest.strip_suffix('}'))
            .ok_or(EXPECTED)?
            .trim();
        while !rest.is_empty() {
            let (label, after) = split_name(rest);
            let operator = ["=~", "!~", "!=", "="]
                .into_iter()
                .find(|operator| after.starts_with(operator));
            let operator = operator.filter(|_| !label.is_empty()).ok_or(EXPECTED)?;
            let (value, after) = split_text(after[operator.len()..].trim()).ok_or(EXPECTED)?;
            matchers.push(matcher(label, operator, &value)?);
            rest = if after.is_empty() {
                after
            } else {
                after.strip_prefix(',').ok_or(EXPECTED)?.trim()
            };
        }
        Ok(Selector(matchers))
    }
}

fn matcher(label: &str, operator: &str, value: &str) -> Result<Matcher, String> {
    let pattern = match operator.ends_with('~') {
        true => anchored_go_regex(value)?,
        false => {
            Regex::new(&format!("^{}$", regex::escape(value))).map_err(|error| error.to_string())?
        }
    };
    let beginning = match operator {
        "=" => value,
        "=~" if !value.contains(['|', '?', '{']) => {
            let is_special = |character: char| !character.is_alphanumeric() && character != '_';
            let (literal, rest) = value.split_at(value.find(is_special).unwrap_or(value.len()));
            if rest.starts_with('*') { "" } else { literal }
        }
        _ => "",
    };
    Ok(Matcher {
        beginning: beginning.to_owned(),
        label: label.to_owned(),
        pattern,
        is_negated: operator.starts_with('!'),
    })
}

/// Splits the name at the beginning, which may be empty, from the rest.
fn split_name(text: &str) -> (&str, &str) {
    let text = text.trim();
    // The attributes of OTLP have dots.
    let end = text
        .find(|c: char| !c.is_ascii_alphanumeric() && !"_:.".contains(c))
        .unwrap_or(text.len());
    (&text[..end], text[end..].trim())
}

/// Splits the text in quotes at the beginning from the rest.
fn split_text(text: &str) -> Option<(String, &str)> {
    let mut characters = text.chars();
    let quote = characters.next().filter(|quote| "\"'`".contains(*quote))?;
    let mut value = String::new();
    loop {
        match characters.next()? {
            end if end == quote => return Some((value, characters.as_str().trim())),
            '\\' if quote != '`' => value.push(match characters.next()? {
                'n' => '\n',
                't' => '\t',
                same @ ('\\' | '"' | '\'') => same,
                _ => return None,
            }),
            other => value.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_formats::telemetry::Labels;

    fn check(text: &str, expected: Option<bool>) {
        let labels = Labels::new([("__name__", "up"), ("job", "a.\"b,}")]);
        assert_eq!(
            text.parse::<Selector>()
                .ok()
                .map(|selector| selector.matches(labels.as_ref())),
            expected,
            "{text}"
        );
    }

    #[test]
    fn series_are_selected_as_in_promql() {
        for text in [
            "{}",
            "up",
            r#" up { job = "a.\"b,}" , zone='' , } "#,
            r"{job=~`a\..*`}",
            "{job!~'a'}",
        ] {
            check(text, Some(true));
        }
        for text in [
            "u",
            "{job='a'}",
            "{job='a..b,}'}",
            "up{job!=`a.\"b,}`}",
            "{zone=~'.+'}",
        ] {
            check(text, Some(false));
        }
        for text in [
            "",
            "up{",
            "{job}",
            "{='a'}",
            "{job=a}",
            "{job='a' zone='b'}",
            "{job=~'('}",
            "up[1m]",
        ] {
            check(text, None);
        }
    }
}
