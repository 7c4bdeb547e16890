//! A single scrape outside the slots, for the page that shows the largest metrics of a job.

use std::sync::Arc;

use super::{Fetcher, SampleBatch, Settings, Spec, TargetScraper, now_ms};
use crate::page::Counts;
use alloy_component::Account;

/// Scrapes the target once, and returns the samples that its component would pass on.
pub(crate) async fn preview(
    spec: Arc<Spec>,
    settings: Arc<Settings>,
    fetcher: Fetcher,
) -> Result<SampleBatch, String> {
    let mut scraper = TargetScraper::new(spec, settings, fetcher, Arc::default());
    let (time_ms, mut counts) = (now_ms(), Counts::default());
    // Anything that this scrape leaves out is no loss of a component.
    let scraped = Account::default()
        .scope(Box::pin(scraper.page(time_ms, &mut counts)))
        .await;
    let page = scraped.map_err(|error| format!("{error:#}"))?;
    Ok(scraper.batch(Some(page.found), time_ms, counts, [0.0; 3]).0)
}
