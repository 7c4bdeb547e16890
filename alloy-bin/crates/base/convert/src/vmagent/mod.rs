//! The additions of vmagent to the configuration of Prometheus. `prometheus/` converts the rest of its files.
//!
//! | file | content |
//! | --- | --- |
//! | `aggregation.rs` | stream aggregation |
//! | `flags.rs` | the flags `-remoteWrite.*`, which stand for `remote_write` |
//! | `job.rs` | further settings of a job, and URLs as targets |
//! | `labels.rs` | labels that only vmagent knows |
//! | `rules.rs` | further actions of rules, and `if` |
//! | `selector.rs` | the series selectors of `if` |

mod aggregation;
mod flags;
mod job;
mod labels;
mod rules;
mod selector;

pub(crate) use aggregation::{Aggregation, file_of_aggregation};
pub(crate) use flags::{files_of_rules, is_converted_flag, settings_of_flags};
pub(crate) use job::{SERIES_LIMIT, SETTINGS, address_rules};
pub(crate) use labels::{report_own_labels, report_replaced_labels};
pub(crate) use rules::{conditions, is_refused, translate};
