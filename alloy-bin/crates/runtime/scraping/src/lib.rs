//! Finding targets and scraping them: the time, the request, and the samples of a page.
//!
//! | file | what |
//! | --- | --- |
//! | `discovery/` | the loops that look for targets repeatedly |
//! | `scraper.rs` | scrapes a component's share of the targets, each with its own settings |
//! | `spec.rs` | a target's labels -> its URL and the labels of its samples |
//! | `slots.rs` | the times of the scrapes: a pure function of the target's key |
//! | `schedule.rs` | the choice of the next slot, on a clock that may be set |
//! | `slot_file.rs` | the last slot of each target, for a restart |
//! | `fetch.rs` | one GET request with limits |
//! | `metrics.rs` | metrics |
//! | `in_flight.rs` | memory for pages that are being received |
//! | `inflate.rs` | gzip -> page, in one step |
//! | `known_pages.rs` | the text of pages, which similar targets share |
//! | `page.rs` | page -> samples with the target's labels |
//! | `policy.rs` | the rules for accepting pages |
//! | `known_series.rs` | pages with the series of the page before: only their values are read |
//! | `repeats.rs` | series that occur twice on a page |
//! | `series_rules.rs` | relabeling rules for the series of pages |
//! | `shape.rs` | the order of a series' labels, computed once for many series |
//! | `staleness.rs` | staleness markers for series that have ended |
//! | `settings.rs` | how the targets of a component are scraped, and the series that the agent adds |
//! | `shared_target.rs` | the results that a stalled or cut-off member must not write |
//! | `target.rs` | the main loop of a target: slot after slot |
//! | `target_labels.rs` | the labels that all samples of a target get |
//!
//! Invariant: the code for one target knows no configuration; `scraper.rs` decides which targets
//! are scraped here.
#![forbid(unsafe_code)]

pub mod discovery;
mod fetch;
mod in_flight;
mod inflate;
mod known_pages;
mod known_series;
mod metrics;
mod page;
mod policy;
mod repeats;
mod schedule;
pub mod scraper;
mod series_rules;
mod settings;
mod shape;
mod shared_target;
mod slot_file;
mod slots;
mod spec;
mod staleness;
mod target;
mod target_labels;

pub use fetch::{Compression, Fetcher, Limits};
pub use metrics::{ScrapeMetrics, ScrapeMetrics as ScrapeFigures};
pub use page::PageError;
pub use policy::{LabelPolicy, NamePolicy, Policy, TimestampPolicy};
pub use schedule::now_ms;
pub use series_rules::SeriesRules;
pub use settings::Settings;
pub use slot_file::SlotFile;
pub use slots::{Begin, Slots};
pub use spec::{Common, Spec, SpecError, UrlError};
pub(crate) use target::live_with;
pub use target::{Before, Ended, Outcome, Series, can_scrape, live};
pub use target_labels::TargetLabels;
