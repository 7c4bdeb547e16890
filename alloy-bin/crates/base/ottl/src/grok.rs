//! Grok patterns: regular expressions in which `%{NAME:key:type}` stands for a known expression.
//!
//! The known expressions are those of Logstash, from the crate `grok` (see `build.rs`). They run on the same engine as all
//! other expressions, in linear time, so their assertions about neighbouring characters are left out.

use std::borrow::Cow;

use alloy_go_compat::number::parse_float;
use alloy_go_compat::regex::go_regex;
use regex::Regex;

use crate::map::Map;
use crate::value::Value;

/// The known expressions: a name, a blank and the expression, with a tab before the next name.
const KNOWN: &str = env!("GROK_PATTERNS");

/// Expressions that the Collector has in addition, or that need another form for this engine.
const OWN: [(&str, &str); 5] = [
    ("BOOL", "true|false"),
    ("RUUID", "[[:xdigit:]]{32}"),
    ("UNIXPATH", r"(?:/[\w%!$@:.,+~-]*)+"),
    // Without an assertion after them, the longest numbers have to come first.
    (
        "IPV4",
        r"(?:(?:25[0-5]|2[0-4]\d|[01]?\d?\d)\.){3}(?:25[0-5]|2[0-4]\d|[01]?\d?\d)",
    ),
    ("SECOND", r"(?:60|[0-5]?\d)(?:[:.,]\d+)?"),
];

/// The limits of a pattern with all names replaced. The longest known one has about 20 KiB.
const DEPTH_MAX: usize = 32;
const BYTES_MAX: usize = 256 << 10;

/// The beginning of the names of groups. A key cannot be the name, because it may have dots and occur twice.
const GROUP: &str = "grok_";

/// A compiled pattern.
#[derive(Debug)]
pub(crate) struct Grok {
    regex: Regex,
    /// The number of each group that has a key, with that key and the type of its value.
    groups: Vec<(usize, String, Type)>,
}

#[derive(Debug, Clone, Copy)]
enum Type {
    Text,
    Int,
    Double,
    Bool,
}

/// A pattern while its names are replaced.
struct Expansion<'p> {
    definitions: &'p [(&'p str, &'p str)],
    /// True if `%{NAME}` has its name as its key.
    keeps_unnamed: bool,
    expression: String,
    keys: Vec<(String, Type)>,
}

impl Grok {
    /// Compiles a pattern. `definitions` are further known expressions. The error is human-readable.
    pub(crate) fn new(
        pattern: &str,
        definitions: &[(&str, &str)],
        keeps_unnamed: bool,
    ) -> Result<Self, String> {
        let mut expansion = Expansion {
            definitions,
            keeps_unnamed,
            expression: String::new(),
            keys: Vec::new(),
        };
        expansion.add(pattern, 0)?;
        let regex = go_regex(&expansion.expression).map_err(|error| {
            format!(
                "{pattern:?} is not a valid pattern: {}",
                error.rsplit(": ").next().unwrap_or_default()
            )
        })?;
        let groups = regex
            .capture_names()
            .enumerate()
            .filter_map(|(number, name)| {
                let own = name?
                    .strip_prefix(GROUP)
                    .and_then(|index| expansion.keys.get(index.parse::<usize>().ok()?));
                let (key, kind) = own.cloned().unwrap_or((name?.to_owned(), Type::Text));
                Some((number, key, kind))
            });
        let groups: Vec<_> = groups.collect();
        if groups.is_empty() && !keeps_unnamed {
            return Err("the pattern has no key, such as %{WORD:name}".to_owned());
        }
        Ok(Grok { regex, groups })
    }

    /// Returns the values of the first match. Empty ones are left out.
    pub(crate) fn extract<'b>(&self, text: &str) -> Result<Map<'b>, String> {
        let mut map = Map::default();
        let Some(found) = self.regex.captures(text) else {
            return Ok(map);
        };
        for (number, key, kind) in &self.groups {
            let Some(text) = found
                .get(*number)
                .map(|group| group.as_str())
                .filter(|text| !text.is_empty())
            else {
                continue;
            };
            let value = match kind {
                Type::Text => Some(Value::text(text.to_owned())),
                Type::Int => text.parse().ok().map(Value::Int),
                Type::Double => parse_float(text).map(Value::Double),
                Type::Bool => match text {
                    "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(Value::Bool(true)),
                    "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(Value::Bool(false)),
                    _ => None,
                },
            };
            map.set(
                key,
                value.ok_or_else(|| format!("{key} has not the type that the pattern names"))?,
            );
        }
        Ok(map)
    }
}

impl Expansion<'_> {
    fn add(&mut self, pattern: &str, depth: usize) -> Result<(), String> {
        if depth > DEPTH_MAX || self.expression.len() > BYTES_MAX {
            return Err("the pattern refers to itself, or is too large".to_owned());
        }
        let mut rest = pattern;
        while let Some((before, behind)) = rest.split_once("%{") {
            self.expression.push_str(before);
            let is_reference = |(inside, _): &(&str, &str)| {
                inside.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            };
            rest = match behind.split_once('}').filter(is_reference) {
                Some((reference, behind)) => {
                    self.add_reference(reference, depth).map(|()| behind)?
                }
                None => {
                    self.expression.push_str("%{");
                    behind
                }
            };
        }
        self.expression.push_str(rest);
        Ok(())
    }

    /// Adds the expression for `NAME`, `NAME:key` or `NAME:key:type`.
    fn add_reference(&mut self, reference: &str, depth: usize) -> Result<(), String> {
        let mut parts = reference.splitn(3, ':');
        let name = parts.next().unwrap_or_default();
        let key = parts.next().or(self.keeps_unnamed.then_some(name));
        let kind = match parts.next() {
            None | Some("string") => Type::Text,
            Some("int" | "long") => Type::Int,
            Some("float" | "double") => Type::Double,
            Some("bool" | "boolean") => Type::Bool,
            Some(other) => return Err(format!("{other:?} is no type such as int, float or bool")),
        };
        let given = self
            .definitions
            .iter()
            .rev()
            .chain(&OWN)
            .find(|(known, _)| *known == name);
        let pattern = given
            .map(|(_, pattern)| Cow::Borrowed(*pattern))
            .or_else(|| known(name).map(Cow::Owned));
        let pattern = pattern
            .ok_or_else(|| format!("there is no pattern {name}; define it as \"{name}=...\""))?;
        match key {
            Some(key) => {
                self.expression
                    .push_str(&format!("(?P<{GROUP}{}>", self.keys.len()));
                self.keys.push((key.to_owned(), kind));
            }
            None => self.expression.push_str("(?:"),
        }
        self.add(&pattern, depth + 1)?;
        self.expression.push(')');
        Ok(())
    }
}

/// Returns a known expression in Go's syntax: without assertions about neighbours, and with plain groups for atomic ones.
fn known(name: &str) -> Option<String> {
    let mut rest = KNOWN
        .split('\t')
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(' '))?;
    let mut plain = String::new();
    while let Some(at) = ["(?!", "(?=", "(?<!", "(?<="]
        .iter()
        .filter_map(|begin| rest.find(begin))
        .min()
    {
        plain.push_str(&rest[..at]);
        rest = after_group(&rest[at..]);
    }
    Some((plain + rest).replace("(?>", "(?:"))
}

/// Returns the text after the group with which it begins.
fn after_group(text: &str) -> &str {
    let (mut depth, mut characters) = (0, text.chars());
    while let Some(character) = characters.next() {
        match character {
            '\\' => drop(characters.next()),
            '(' => depth += 1,
            ')' if depth == 1 => break,
            ')' => depth -= 1,
            _ => {}
        }
    }
    characters.as_str()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn extract(pattern: &str, keeps_unnamed: bool, text: &str) -> Result<String, String> {
        let map = Grok::new(
            pattern,
            &[("ID", r"#%{INT:id:int}"), ("LOOP", "%{LOOP}")],
            keeps_unnamed,
        )?
        .extract(text)?;
        Ok(Value::Map(map).to_json().unwrap())
    }

    #[test]
    fn values_get_their_keys_and_types() {
        let check = |pattern: &str, text: &str, expected: &str| {
            assert_eq!(
                extract(pattern, false, text).unwrap_or_else(|error| error),
                expected,
                "{pattern}"
            );
        };
        check(
            "%{IP:client.ip} %{WORD} %{NUMBER:s:float}",
            "10.0.0.250 GET 0.5",
            r#"{"client.ip":"10.0.0.250","s":0.5}"#,
        );
        check(
            "%{ID} (?P<rest>.*)",
            "#12 left",
            r#"{"id":12,"rest":"left"}"#,
        );
        check("%{INT:a}|%{WORD:a}", "word", r#"{"a":"word"}"#);
        check(
            "%{TIMESTAMP_ISO8601:at} %{QS:q}",
            r#"2024-01-02T03:04:05.6Z "a \" b""#,
            r#"{"at":"2024-01-02T03:04:05.6Z","q":"\"a \\\" b\""}"#,
        );
        check("%{INT:a}", "none", "{}");
        check(
            "%{WORD:a:int}",
            "x",
            "a has not the type that the pattern names",
        );
        check(
            "%{WORD}",
            "x",
            "the pattern has no key, such as %{WORD:name}",
        );
        check(
            "%{NONE:a}",
            "x",
            "there is no pattern NONE; define it as \"NONE=...\"",
        );
        check(
            "%{LOOP:a}",
            "x",
            "the pattern refers to itself, or is too large",
        );
        assert_eq!(extract("%{WORD}", true, "x").unwrap(), r#"{"WORD":"x"}"#);
    }

    #[test]
    fn every_known_pattern_compiles() {
        let names = KNOWN.split('\t').filter_map(|line| line.split(' ').next());
        let wrong: Vec<String> = names
            .filter_map(|name| Grok::new(&format!("%{{{name}:all}}"), &[], false).err())
            .collect();
        assert_eq!(wrong, [""; 0]);
    }
}
