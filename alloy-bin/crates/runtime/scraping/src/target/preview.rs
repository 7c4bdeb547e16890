//! A single scrape outside the slots, for the page that shows the largest metrics of a job.

use std::sync::Arc;

use super::{Fetcher, Reducer, Settings, Spec, TargetScraper, now_ms};
use crate::page::Counts;
use alloy_component::SeriesPath;
use alloy_formats::telemetry::SampleBatch;
use alloy_ownership::Previewed;
use alloy_system::Account;

/// Scrapes the target once, and returns its samples. If sums or the rules on these paths change them, it also returns
/// those that are sent.
pub(crate) async fn preview(
    spec: Arc<Spec>,
    settings: Arc<Settings>,
    fetcher: Fetcher,
    reducer: Option<Arc<dyn Reducer>>,
    paths: &[SeriesPath],
) -> Result<Previewed, String> {
    let mut scraper = TargetScraper::new(spec, settings, fetcher, Arc::default());
    let reducer = reducer.filter(|reducer| reducer.has_sums());
    if let Some(reducer) = &reducer {
        scraper.read_types_for(&**reducer);
    }
    let (time_ms, mut counts) = (now_ms(), Counts::default());
    // Anything that this scrape leaves out is no loss of a component.
    let scraped = Account::default()
        .scope(Box::pin(scraper.page(time_ms, &mut counts)))
        .await;
    let page = scraped.map_err(|error| format!("{error:#}"))?;
    let (scraped, _) = scraper.batch(Some(page.found), time_ms, counts, [0.0; 3]);
    let summed = reducer.map(|reducer| reducer.preview(&scraped, &scraper.own_fingerprints()));
    if !paths.iter().any(SeriesPath::has_rules) {
        return Ok((scraped, summed));
    }
    let before = summed.as_ref().unwrap_or(&scraped);
    let mut sent = SampleBatch::with_room_of(before);
    for sample in before.iter() {
        if paths
            .iter()
            .any(|path| path.follow(sample.labels).is_some())
        {
            sent.push_as(sample.labels, &sample);
        }
    }
    Ok((scraped, Some(sent)))
}
