//! Reads YAML. Builds without the feature `yaml` refuse it.

use serde::de::DeserializeOwned;

/// The treatment of values whose type the reader does not know.
#[derive(Clone, Copy, PartialEq)]
enum Scalars {
    /// `yes` and `off` are booleans, as in the files of Prometheus.
    Typed,
    /// These words are strings and `010` is octal, as in Alloy's `encoding.from_yaml`.
    Untyped,
}

/// Reads the first YAML document of a text.
///
/// # Errors
/// A human-readable description with the position, but with none of the text, which may contain a secret.
pub fn from_yaml<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    read(first_document(text), Scalars::Typed)
}

/// Reads the first YAML document of a text for an expression.
pub(super) fn untyped(text: &str) -> Result<serde_json::Value, String> {
    read(first_document(text), Scalars::Untyped)
}

/// Returns the text up to the end of its first document, which is all that Go's libraries read. A marker at the
/// beginning of a line ends a document wherever it stands.
fn first_document(text: &str) -> &str {
    let (mut end, mut has_begun) = (0, false);
    for whole in text.split_inclusive('\n') {
        let line = whole.trim_start_matches('\u{feff}');
        let is_marker = |marker: &str| {
            let rest = line.strip_prefix(marker);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '\t', '\r', '\n']))
        };
        if has_begun && (is_marker("---") || is_marker("...")) {
            break;
        }
        let content = line.trim();
        has_begun |= !(content.is_empty() || content.starts_with('#') || line.starts_with('%'));
        end += whole.len();
    }
    &text[..end]
}

#[cfg(feature = "yaml")]
fn read<T: DeserializeOwned>(text: &str, scalars: Scalars) -> Result<T, String> {
    /// The nodes and the bytes that aliases may add to a document: 100,000 groups of targets that share nine labels.
    const ALIASED_NODES_MAX: usize = 2_000_000;
    const ALIASED_BYTES_MAX: usize = 64 << 20;
    const DEPTH_MAX: usize = 64;
    // The library's own limits refuse ordinary files. Without aliases, a text has at most about one node for each byte.
    let nodes_max = text.len().saturating_add(ALIASED_NODES_MAX);
    let options = serde_saphyr::options! {
        budget: serde_saphyr::budget! {
            max_events: nodes_max.saturating_mul(2),
            max_nodes: nodes_max,
            max_aliases: usize::MAX,
            max_anchors: usize::MAX,
            max_merge_keys: usize::MAX,
            max_recorded_anchor_events: nodes_max,
            max_recorded_anchor_bytes: text.len().saturating_add(ALIASED_BYTES_MAX),
            max_total_scalar_bytes: text.len().saturating_add(ALIASED_BYTES_MAX),
            max_depth: DEPTH_MAX,
            enforce_alias_anchor_ratio: false,
        },
        // Templates often quote numbers and booleans.
        coerce_quoted_scalars: true,
        reject_tagged_field_names: false,
        strict_booleans: scalars == Scalars::Untyped,
        legacy_octal_numbers: scalars == Scalars::Untyped,
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: nodes_max },
    };
    serde_saphyr::from_str_with_options(text, options)
        .map_err(|error| error.without_snippet().to_string())
}

#[cfg(not(feature = "yaml"))]
fn read<T: DeserializeOwned>(_text: &str, _scalars: Scalars) -> Result<T, String> {
    Err("this build reads no YAML: it was built without the feature \"yaml\"".to_owned())
}

#[cfg(all(test, feature = "yaml"))]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn quoted_numbers_and_booleans_are_read_where_one_is_expected_and_stay_text_elsewhere() {
        let text = r#"["16", "true", "16"]"#;
        let expected = (16, true, Value::from("16"));
        assert_eq!(from_yaml::<(u16, bool, Value)>(text), Ok(expected));
    }

    #[test]
    fn long_files_and_many_aliases_are_read_and_a_bomb_is_not() {
        let common: Vec<String> = (0..10).map(|at| format!("a{at}: b")).collect();
        let text = format!(
            "- &common {{{}}}\n{}",
            common.join(", "),
            "- <<: *common\n".repeat(12_000)
        );
        assert_eq!(
            from_yaml::<Vec<Value>>(&text).map(|groups| groups.len()),
            Ok(12_001)
        );
        let level = |at: usize| {
            format!(
                "a{at}: &a{at} [{}]\n",
                vec![format!("*a{}", at - 1); 10].join(",")
            )
        };
        let bomb =
            format!("a0: &a0 {}\n", "x".repeat(10_000)) + &(1..9).map(level).collect::<String>();
        assert!(from_yaml::<Value>(&bomb).is_err());
    }
}
