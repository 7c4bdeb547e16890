//! Lists of target groups in JSON and YAML, in the format of Prometheus' discovery by file and by
//! HTTP.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::Context as _;
use serde::de::{Deserialize, Deserializer, Error, MapAccess, Visitor};

use alloy_component::Target;
use alloy_config::{decode_text, from_yaml};

/// Maximum size of a list. Larger lists are refused: tens of thousands of targets need a few MiB.
pub const BYTES_MAX: usize = 64 << 20;

/// The format of a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// JSON.
    Json,
    /// YAML, if the agent is built with it.
    Yaml,
}

/// One element of a list. Programs write `null` for empty values, and C# writes keys with capital
/// letters: both are accepted, as Go accepts them in JSON. If a key occurs twice in JSON, the last
/// one counts.
#[derive(Default)]
struct Group {
    targets: Vec<Option<String>>,
    labels: BTreeMap<String, Option<String>>,
}

impl<'de> Deserialize<'de> for Group {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Fields;
        impl<'de> Visitor<'de> for Fields {
            type Value = Group;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a group with \"targets\" and \"labels\"")
            }

            fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Group, M::Error> {
                let mut group = Group::default();
                while let Some(key) = map.next_key::<String>()? {
                    match key.to_ascii_lowercase().as_str() {
                        "targets" => {
                            group.targets = map.next_value::<Option<_>>()?.unwrap_or_default()
                        }
                        "labels" => {
                            group.labels = map.next_value::<Option<_>>()?.unwrap_or_default()
                        }
                        _ => return Err(Error::unknown_field(&key, &["targets", "labels"])),
                    }
                }
                Ok(group)
            }
        }
        deserializer.deserialize_map(Fields)
    }
}

/// Creates one target per address, with the group's labels and a label that names the origin. A
/// label without a value is left out, and so is an address without a text.
pub fn targets(list: &[u8], format: Format, origin: (&str, &str)) -> anyhow::Result<Vec<Target>> {
    let text =
        decode_text(list).context("the list is neither UTF-8 nor UTF-16 with a byte-order mark")?;
    let groups: Option<Vec<Option<Group>>> = match format {
        Format::Json => {
            serde_json::from_str(&text).context("not a list of target groups in JSON")?
        }
        Format::Yaml if text.trim().is_empty() => None,
        Format::Yaml => from_yaml(&text)
            .map_err(anyhow::Error::msg)
            .context("not a list of target groups in YAML")?,
    };
    let mut targets = Vec::new();
    for group in groups.into_iter().flatten().flatten() {
        let labels = group
            .labels
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        let labels: BTreeMap<String, String> =
            labels.filter(|(_, value)| !value.is_empty()).collect();
        for address in group
            .targets
            .into_iter()
            .flatten()
            .filter(|address| !address.is_empty())
        {
            let mut labels = labels.clone();
            labels.insert("__address__".to_owned(), address);
            labels.insert(origin.0.to_owned(), origin.1.to_owned());
            targets.push(Target(labels));
        }
    }
    Ok(targets)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares the list's targets, written as `address{labels}`, or the error text with
    /// `expected`.
    fn check(format: Format, list: impl AsRef<[u8]>, expected: &str) {
        let shown = match targets(list.as_ref(), format, ("from", "here")) {
            Err(error) => format!("{error:#}"),
            Ok(targets) => {
                let show = |Target(mut labels): Target| {
                    let address = labels.remove("__address__").unwrap();
                    assert_eq!(labels.remove("from").as_deref(), Some("here"));
                    let labels: Vec<_> = labels
                        .iter()
                        .map(|(name, value)| format!("{name}={value}"))
                        .collect();
                    format!("{address}{{{}}}", labels.join(","))
                };
                targets.into_iter().map(show).collect::<Vec<_>>().join(" ")
            }
        };
        let list = String::from_utf8_lossy(list.as_ref());
        assert!(
            if expected.is_empty() {
                shown.is_empty()
            } else {
                shown.contains(expected)
            },
            "{list}\n{shown}"
        );
    }

    #[test]
    fn what_programs_write_for_nothing_is_nothing() {
        let json = |list: &str, expected| check(Format::Json, list, expected);
        json("null", "");
        json("[null]", "");
        json(
            r#"[{"targets": null, "labels": null}, {"targets": ["a:1"]}]"#,
            "a:1{}",
        );
        json(
            r#"[{"targets": ["a:1", null, ""], "labels": {"team": null, "x": "", "y": "1"}}]"#,
            "a:1{y=1}",
        );
        let yaml = |list: &str, expected| check(Format::Yaml, list, expected);
        yaml("", "");
        yaml("~", "");
        yaml("-\n- targets:\n  labels:\n- targets: ['a:1']\n", "a:1{}");
        yaml(
            "- targets: ['a:1', ~]\n  labels:\n    team:\n    x: ''\n    y: 1\n    z: 'null'\n",
            "a:1{y=1,z=null}",
        );
    }

    #[test]
    fn keys_have_any_letter_case_and_labels_keep_theirs() {
        check(
            Format::Json,
            r#"[{"Targets": ["a:1"], "LABELS": {"Team": "A"}}]"#,
            "a:1{Team=A}",
        );
        check(
            Format::Yaml,
            "- Targets: ['a:1']\n  Labels: {Team: A}",
            "a:1{Team=A}",
        );
        check(
            Format::Json,
            r#"[{"targets": ["a:1"], "targets": ["b:1"]}]"#,
            "b:1{}",
        );
    }

    #[test]
    fn a_list_may_have_a_byte_order_mark_and_be_utf_16() {
        let list = r#"[{"targets": ["ä:1"]}]"#;
        let utf_16: Vec<u8> = "\u{feff}"
            .encode_utf16()
            .chain(list.encode_utf16())
            .flat_map(u16::to_le_bytes)
            .collect();
        for format in [Format::Json, Format::Yaml] {
            check(format, format!("\u{feff}{list}\r\n"), "ä:1{}");
            check(format, &utf_16, "ä:1{}");
            check(
                format,
                b"[{\"targets\": [\"\xe4:1\"]}]",
                "neither UTF-8 nor UTF-16",
            );
        }
    }

    #[test]
    fn an_error_says_where_it_is_and_what_was_expected() {
        check(
            Format::Json,
            "[{\n\"target\": []}]",
            "unknown field `target`, expected `targets` or `labels` at line 2",
        );
        check(
            Format::Json,
            r#"[{"targets": "a:1"}]"#,
            "expected a sequence at line 1 column",
        );
        check(
            Format::Json,
            r#"[{"targets": [], "labels": {"a": 1}}]"#,
            "expected a string at line 1 column",
        );
        check(
            Format::Json,
            "[1]",
            "expected a group with \"targets\" and \"labels\"",
        );
        check(
            Format::Yaml,
            "- targets: ['a:1']\n  target: []",
            "unknown field `target`",
        );
        check(
            Format::Yaml,
            "- targets: ['a:1']\n  targets: []",
            "duplicate",
        );
    }
}
