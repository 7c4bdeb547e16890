//! Scrapes whose pages are given instead of fetched, for `alloy test`.

use std::sync::Arc;

use anyhow::{bail, ensure};

use super::target_scraper::TargetScraper;
use crate::body::Body;
use crate::fetch::{Fetcher, TooLarge};
use crate::known_series::KnownSeries;
use crate::page::{Counts, Found, Reading};
use crate::reducer::{Arrival, Reducer, StateDetail};
use crate::{Settings, Spec};
use alloy_formats::telemetry::SampleBatch;
use alloy_formats::{Format, TextFormat};
use alloy_http::{HttpClient, HttpClientOptions};

/// One run of a target whose pages are given. Its scrapes take no time and send no request.
pub struct GivenTarget(TargetScraper);

impl GivenTarget {
    /// Begins a run. `handed` is the result of [`GivenTarget::hand_over`] of the last one.
    pub fn start(
        spec: Spec,
        settings: Settings,
        reducer: Option<&dyn Reducer>,
        handed: Option<&[u8]>,
        arrival: Arrival,
    ) -> Self {
        let mut scraper = TargetScraper::new(
            Arc::new(spec),
            Arc::new(settings),
            Fetcher::new(HttpClient::new(&HttpClientOptions::default())),
            Arc::default(),
        );
        scraper.series = handed.map(KnownSeries::inherit).unwrap_or_default();
        if let Some(reducer) = reducer {
            scraper.start_reducer(reducer, None, arrival);
        }
        GivenTarget(scraper)
    }

    /// Returns the samples of the target if it answers with `page`, and the reason if it is down. The page is OpenMetrics if it
    /// ends with `# EOF`.
    pub fn scrape(&mut self, page: &str, time_ms: i64) -> (SampleBatch, Option<String>) {
        scrape(&mut self.0, page, time_ms)
    }

    /// Returns the staleness markers of all series.
    pub fn farewell(mut self, time_ms: i64) -> SampleBatch {
        self.0.farewell(time_ms)
    }

    /// Returns the last page with the state of the reducer, if there is one.
    pub fn hand_over(&self) -> Option<Vec<u8>> {
        let state = self.0.reducer.as_ref()?.state(StateDetail::Values);
        self.0.series.copy_with_state(&state, usize::MAX)
    }
}

fn scrape(scraper: &mut TargetScraper, page: &str, time_ms: i64) -> (SampleBatch, Option<String>) {
    let mut counts = Counts::default();
    let read = read(scraper, page, time_ms, &mut counts);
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
        ..scraper.page_reading(time_ms)
    };
    let mut body = Body::plain(page.as_bytes());
    let found = scraper.series.read(&mut body, reading, counts)?;
    scraper.check_room(&found)?;
    Ok(found)
}
