//! Relabelling, with exactly the same results as Prometheus.
//!
//! | file | content |
//! | --- | --- |
//! | `rules.rs` | a `rule` block: its arguments, their invalid combinations, and its effect |
//! | `label_set.rs` | a set of labels that rules work on |
//! | `pattern.rs` | a regular expression in Go's syntax, anchored at both ends |
//! | `explained.rs` | the effect of each rule on one set of labels, for status pages |
//! | `rule_counts.rs` | the items that each rule has dropped |
//! | `series_cache.rs` | the result for each series, so that the rules run only once per series |
//! | `known_series.rs` | the results for groups of series that come again |
//! | `renames.rs` | the metadata of metrics that rules have renamed |
//! | `selector.rs` | PromQL's selectors of series |
//!
//! Source: <https://prometheus.io/docs/prometheus/latest/configuration/configuration/#relabel_config>.
//! Invariant: this crate depends on no component and no async runtime.
#![forbid(unsafe_code)]

mod explained;
mod known_series;
mod label_set;
mod pattern;
mod renames;
mod rule_counts;
mod rules;
mod selector;
mod series_cache;

pub use explained::{Explained, Labels, Step};
pub use label_set::LabelSet;
pub use renames::{NewRenames, Renames};
pub use rule_counts::{Drops, RuleCounts};
pub use rules::Rules;
pub use selector::Selector;
pub use series_cache::{CacheLimit, Outcome, Relabeler};

#[cfg(test)]
mod tests;
