//! Finding targets and scraping them: the time, the request, and the samples of a page.
//!
//! | file | what |
//! | --- | --- |
//! | `discovery/` | the loops that look for targets repeatedly |
//! | `scraper.rs` | scrapes a component's share of the targets, each with its own settings |
//! | `spec.rs` | a target's labels -> its URL and the labels of its samples |
//! | `slots.rs` | the times of the scrapes: a pure function of the target's key |
//! | `schedule.rs` | the choice of the next slot, on a clock that may be set |
//! | `scrape_loop.rs`, `waiting.rs` | the task that has a component's waiting targets |
//! | `tick.rs` | scrapes that are due together, in one task |
//! | `slot_file.rs` | the last slot of each target, for a restart |
//! | `fetch.rs` | one GET request with limits |
//! | `metrics.rs` | metrics |
//! | `in_flight.rs` | memory for pages that are being received |
//! | `body.rs` | a page as it was received -> its parts, within the memory budget |
//! | `inflate.rs` | gzip -> page, in one step or in parts |
//! | `page.rs` | page -> samples with the target's labels |
//! | `policy.rs` | the rules for accepting pages |
//! | `known_series.rs` | the series of the last page: those that come, stay and end |
//! | `group.rs` | series that came together, which similar targets share |
//! | `group_text.rs` | the compressed lines of a group |
//! | `handed_page.rs` | the series of the last page, for the next owner |
//! | `owed_markers.rs` | the staleness markers that receivers have refused |
//! | `merged_targets.rs` | the warning about different targets that `excluded_labels` makes one |
//! | `series_rules.rs` | relabeling rules for the series of pages |
//! | `reducer.rs` | the traits through which sums and budgets change the samples of targets |
//! | `shape.rs` | the order of a series' labels, computed once for many series |
//! | `settings.rs` | how the targets of a component are scraped, and the series that the agent adds |
//! | `shared_target.rs` | the results that a stalled or cut-off member must not write |
//! | `target.rs` | a target and its scrapes, slot after slot |
//! | `target_labels.rs` | the labels that all samples of a target get |
//!
//! Invariant: the code for one target knows no configuration; `scraper.rs` decides which targets
//! are scraped here.
#![forbid(unsafe_code)]

mod body;
pub mod discovery;
mod fetch;
mod group;
mod group_text;
mod handed_page;
mod in_flight;
mod inflate;
mod known_series;
mod merged_targets;
mod metrics;
mod owed_markers;
mod page;
mod policy;
mod reducer;
mod schedule;
mod scrape_loop;
pub mod scraper;
mod series_rules;
mod settings;
mod shape;
mod shared_target;
mod slot_file;
mod slots;
mod spec;
mod target;
mod target_labels;
mod tick;
mod waiting;

pub use fetch::{Compression, Fetcher, Limits};
pub use merged_targets::MergedTargets;
pub use metrics::ScrapeMetrics;
pub use policy::{LabelPolicy, MetadataAudience, NamePolicy, Policy, TimestampPolicy};
pub use reducer::{Arrival, BatchKind, Reducer, ScrapeResult, Start, StateDetail, TargetReducer};
pub use schedule::now_ms;
pub use scraper::grouping::Grouping;
pub use scraper::job_targets::JobTargets;
pub use scraper::preparation::{Preparation, Prepared};
pub use scraper::table::TargetChanges;
pub use series_rules::SeriesRules;
pub use settings::Settings;
use slot_file::SlotFile;
pub use slots::{Begin, Slots};
pub use spec::{Common, Spec, SpecError, UrlError};
use target::can_scrape;
pub use target::given_page::GivenTarget;
pub use target::{Before, Ended, Outcome, Series};
pub use target_labels::TargetLabels;
