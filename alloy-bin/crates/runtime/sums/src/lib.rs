//! Sums over scraped targets, and budgets of series.
//!
//! Each member writes the sums of its own targets, under a label that names it. So the members exchange nothing but the state
//! that moves with a target. `docs/decisions/0027-each-member-writes-its-part-of-a-sum.md` has the reasons.
//!
//! | file | content |
//! | --- | --- |
//! | `arguments.rs`, `rule.rs` | the arguments; one `aggregate` block |
//! | `reduction.rs`, `schedule.rs` | the task of a component, which writes the sums; its times |
//! | `engine.rs` | the state of a component behind its lock |
//! | `reducer.rs` | the traits of `alloy-scraping`, for one version of the arguments |
//! | `kinds.rs` | the types on a page -> the way in which a series is added |
//! | `plan.rs` | the labels of new series -> their sums |
//! | `target.rs`, `followed.rs` | the series of one target; one group of them |
//! | `first_values.rs` | the counters that count from zero |
//! | `way_out.rs` | the labels that sums need at the endpoints |
//! | `sums.rs`, `written.rs` | the totals; their samples |
//! | `buckets.rs` | the arithmetic of native histograms |
//! | `budgets.rs`, `target/admission.rs` | the room of each group; the series that get it |
//! | `unit.rs`, `growth.rs` | the series that belong together; the metric and label that grow |
//! | `state.rs`, `state_file.rs` | a target's state for its next owner, and for a restart |
//! | `replicas.rs` | the pods of a Deployment that share no targets |
//! | `problems.rs` | the entries for `alloy doctor` |
//!
//! Invariant: an increase lies between two values of a series, and only one run of the target has both.

#![forbid(unsafe_code)]

mod arguments;
mod buckets;
mod budgets;
mod engine;
mod first_values;
mod followed;
mod growth;
mod kinds;
mod plan;
mod problems;
mod reducer;
mod reduction;
mod replicas;
mod rule;
mod schedule;
mod state;
mod state_file;
mod sums;
mod target;
mod unit;
mod way_out;
mod written;

pub use arguments::Arguments;
pub use reduction::{Reduction, Trial};
pub use replicas::sharing_for;

#[cfg(test)]
mod tests;
