//! One scrape whose page is given instead of fetched, for `alloy test`.

use std::sync::Arc;

use anyhow::{bail, ensure};

use super::target_scraper::{TargetScraper, reading};
use crate::body::Body;
use crate::fetch::{Fetcher, TooLarge};
use crate::page::{Counts, Found, Reading};
use crate::{Settings, Spec};
use alloy_formats::telemetry::SampleBatch;
use alloy_formats::{Format, TextFormat};
use alloy_http::{HttpClient, HttpClientOptions};

/// Returns the samples of the first scrape of a target that answers with `page`, and the reason if the target is down.
/// The page is OpenMetrics if it ends with `# EOF`. The scrape takes no time and sends no request.
#[doc(hidden)]
pub fn scrape_given_page(
    spec: Spec,
    settings: Settings,
    page: &str,
    time_ms: i64,
) -> (SampleBatch, Option<String>) {
    let mut scraper = TargetScraper::new(
        Arc::new(spec),
        Arc::new(settings),
        Fetcher::new(HttpClient::new(&HttpClientOptions::default())),
        Arc::default(),
    );
    let mut counts = Counts::default();
    let read = read(&mut scraper, page, time_ms, &mut counts);
    scraper.note_left_out(counts);
    let error = read.as_ref().err().map(|error| format!("{error:#}"));
    let own = match &read {
        Ok(_) => [0.0, 1.0, page.len() as f64],
        Err(error) if error.is::<TooLarge>() => [0.0, 0.0, -1.0],
        Err(_) => [0.0; 3],
    };
    (scraper.batch(read.ok(), time_ms, counts, own).0, error)
}

fn read(
    scraper: &mut TargetScraper,
    page: &str,
    time_ms: i64,
    counts: &mut Counts,
) -> anyhow::Result<Found> {
    if let Some(refusal) = &scraper.settings.refusal {
        bail!("{refusal}");
    }
    scraper.spec.url.as_ref().map_err(Clone::clone)?;
    let limit = scraper.settings.limits.body_bytes;
    ensure!(page.len() < limit, TooLarge(limit));
    let format = if page.trim_end().ends_with("# EOF") {
        TextFormat::OpenMetrics
    } else {
        TextFormat::Prometheus
    };
    let reading = Reading {
        format: Format::Text(format),
        ..reading(&scraper.spec, &scraper.settings, time_ms)
    };
    let mut body = Body::plain(page.as_bytes());
    scraper.series.read(&mut body, reading, counts)
}
