//! [`Rule`]: an `aggregate` block, which says which series are added up, and the labels of their sums.

use crate::kinds::Addition;
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{Labels, LabelsRef};
use alloy_relabel::Selector;

/// The label that names the member and the component whose part of a sum a series is.
pub(crate) const PART_LABEL: &str = "summed_by";

const QUANTILES: &str =
    "quantiles cannot be added up: sum `_sum` and `_count` of the summary, or use a histogram";

pub(crate) const COMMA: &str =
    "a name has a comma: give each label its own quotes, as in [\"namespace\", \"job\"]";

/// An `aggregate` block.
#[derive(Debug, Clone)]
pub(crate) struct Rule {
    /// The text of `match`, by which selectors are compared.
    pub(crate) text: String,
    /// `None`: the text is invalid.
    selector: Option<Selector>,
    labels: Kept,
    pub(crate) keeps_raw: bool,
    pub(crate) suffix: String,
    /// The result of `type` or `operation`, which overrides the page.
    pub(crate) addition: Option<Addition>,
    /// True if the block names its `operation`.
    pub(crate) has_operation: bool,
}

/// The labels that the sums of a rule keep.
#[derive(Debug, Clone, PartialEq)]
enum Kept {
    By(Vec<String>),
    Without(Vec<String>),
}

impl Rule {
    pub(crate) fn matches(&self, series: LabelsRef<'_>) -> bool {
        let selector = self.selector.as_ref();
        selector.is_some_and(|selector| selector.matches(series))
    }

    /// Returns the labels of the sum to which a series is added. It also keeps the labels for which `is_needed` is true.
    pub(crate) fn sum_of(
        &self,
        series: LabelsRef<'_>,
        part: &str,
        is_needed: impl Fn(&str) -> bool,
    ) -> Labels {
        let name = [series.get("__name__").unwrap_or_default(), &self.suffix].concat();
        let is_kept = |(label, _): &(&str, &str)| self.labels.keeps(label) || is_needed(label);
        let kept = series.iter().filter(is_kept);
        Labels::new(kept.chain([("__name__", &*name), (PART_LABEL, part)]))
    }
}

impl Kept {
    fn keeps(&self, label: &str) -> bool {
        match self {
            // A label that begins with `__` is for later components, and may name the tenant.
            Kept::By(names) => {
                label == "le" || label.starts_with("__") || names.iter().any(|name| name == label)
            }
            Kept::Without(names) => names.iter().all(|name| name != label),
        }
    }

    fn read(body: &mut Body<'_>) -> Self {
        let (argument, kept) = match (body.optional("by", None), body.optional("without", None)) {
            (Some(names), None) => ("by", Kept::By(names)),
            (None, Some(names)) => ("without", Kept::Without(names)),
            _ => {
                // A value of the wrong type has its own error.
                if body.has("by") == body.has("without") {
                    body.error(
                        "set one of `by` and `without`, such as without = [\"instance\", \"pod\"]",
                    );
                }
                return Kept::By(Vec::new());
            }
        };
        let (Kept::By(names) | Kept::Without(names)) = &kept;
        for name in names {
            let message = match (argument, name.as_str()) {
                (_, "quantile") => QUANTILES,
                (_, name) if name.contains(',') => COMMA,
                ("without", "le") => {
                    "the buckets of a histogram cannot be added to each other: remove \"le\", or drop the buckets with a rule"
                }
                ("without", "__name__") => {
                    "a sum keeps the name of its metric: remove \"__name__\""
                }
                _ => continue,
            };
            body.error_at(argument, message);
        }
        kept
    }
}

impl Decode for Rule {
    fn decode(body: &mut Body<'_>) -> Self {
        let text: String = body.required("match");
        let selector = read_selector(body, &text);
        let labels = Kept::read(body);
        let keeps_raw = body.optional("keep_raw", false);
        let operation: Option<String> = body.optional("operation", None);
        let has_operation = operation.is_some();
        let operation = operation.unwrap_or_else(|| "sum".to_owned());
        let addition = read_addition(body, &operation);
        let suffix: Option<String> = body.optional("suffix", None);
        // A number of series is another quantity than their values.
        let needs_suffix = keeps_raw || addition == Some(Addition::Count);
        let suffix = suffix.or_else(|| needs_suffix.then(|| format!(":{operation}")));
        let suffix = suffix.unwrap_or_default();
        if keeps_raw && suffix.is_empty() {
            body.error_at("suffix", "with keep_raw, sums need another name than their series, or queries would count both");
        }
        let is_of_name = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == ':';
        if !suffix.chars().all(is_of_name) {
            body.error_at("suffix", "may only have letters, digits, `_` and `:`");
        }
        Rule {
            text,
            selector,
            labels,
            keeps_raw,
            suffix,
            addition,
            has_operation,
        }
    }
}

fn read_addition(body: &mut Body<'_>, operation: &str) -> Option<Addition> {
    let stated: Option<String> = body.optional("type", None);
    let (argument, message) = match (operation, stated.as_deref()) {
        ("sum", None) => return None,
        ("sum", Some("counter")) => return Some(Addition::Increases),
        ("sum", Some("gauge")) => return Some(Addition::Values),
        ("max", None | Some("gauge")) => return Some(Addition::Max),
        ("min", None | Some("gauge")) => return Some(Addition::Min),
        ("count", None | Some("gauge")) => return Some(Addition::Count),
        ("sum", _) => (
            "type",
            "must be \"counter\" or \"gauge\"; histograms are counters",
        ),
        ("max" | "min" | "count", _) => (
            "type",
            "this operation gives a gauge for series of any type: remove `type`",
        ),
        _ => (
            "operation",
            "must be \"sum\", \"max\", \"min\" or \"count\"; for an average, divide a sum by a count in the query",
        ),
    };
    body.error_at(argument, message);
    None
}

fn read_selector(body: &mut Body<'_>, text: &str) -> Option<Selector> {
    match text.parse::<Selector>() {
        Ok(selector) if selector.required().any(|(label, _)| label == "quantile") => {
            body.error_at("match", QUANTILES);
            None
        }
        Ok(selector) => Some(selector),
        Err(reason) => {
            // A missing argument has its own error.
            if body.has("match") {
                body.error_at("match", reason);
            }
            None
        }
    }
}

impl PartialEq for Rule {
    fn eq(&self, other: &Self) -> bool {
        (&self.text, &self.labels, &self.suffix) == (&other.text, &other.labels, &other.suffix)
            && (self.keeps_raw, self.addition) == (other.keeps_raw, other.addition)
            && self.has_operation == other.has_operation
    }
}
