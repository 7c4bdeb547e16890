//! [`Settings`]: how the targets of a component are scraped.

use std::time::Duration;

use super::fetch::Limits;
use super::policy::Policy;
use super::series_rules::SeriesRules;
use alloy_formats::Protocol;
use alloy_http::HttpClientOptions;

/// The settings for scraping all targets of a component.
#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    /// The time between two slots.
    pub interval: Duration,
    /// Credentials, TLS and proxies.
    pub http: HttpClientOptions,
    /// The limits of one request.
    pub limits: Limits,
    /// The value of the `Accept` header.
    pub accept: String,
    /// The format of pages without a usable content type.
    pub fallback: Option<Protocol>,
    /// The rules for accepting pages.
    pub policy: Policy,
    /// The relabeling rules for the series of the pages.
    pub rules: SeriesRules,
    /// True if additional series such as `scrape_timeout_seconds` are written (`extra_metrics`).
    pub extra_metrics: bool,
    /// The reason why no target is scraped, if there are too many targets.
    pub refusal: Option<String>,
}

impl Settings {
    /// The names of the series that the agent writes for each scrape.
    pub(super) fn own_series(&self) -> &'static [&'static str] {
        &OWN_SERIES[..if self.extra_metrics {
            OWN_SERIES.len()
        } else {
            USUAL_SERIES
        }]
    }
}

/// The series that the agent writes for each scrape, in addition to the series of the page. The last ones need `extra_metrics`.
const OWN_SERIES: [&str; 8] = [
    "scrape_duration_seconds",
    "scrape_samples_post_metric_relabeling",
    "scrape_samples_scraped",
    "scrape_series_added",
    "up",
    "scrape_body_size_bytes",
    "scrape_sample_limit",
    "scrape_timeout_seconds",
];
const USUAL_SERIES: usize = 5;
