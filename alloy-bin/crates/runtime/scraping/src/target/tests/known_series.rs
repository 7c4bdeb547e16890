//! Tests of pages with the series of the page before: only their values are read.

use super::*;

/// Keeps batches without reading their labels.
#[derive(Default)]
struct Collector {
    batches: watch::Sender<Vec<SampleBatch>>,
}

#[async_trait]
impl Consumer<SampleBatch> for Collector {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        self.batches
            .send_modify(|batches| batches.push(batch.clone()));
        Ok(())
    }
}

#[tokio::test]
async fn of_a_page_with_known_series_only_the_values_are_read() {
    for behaviour in [Behaviour::Text, Behaviour::OpenMetrics, Behaviour::Gzip] {
        let (world, collector) = (World::new().await, Arc::new(Collector::default()));
        world.targets.behave(0, behaviour);
        let living = world.begin_with(None, collector.clone());
        let mut batches = collector.batches.subscribe();
        let enough = batches.wait_for(|batches| batches.len() >= 8);
        let batches = tokio::time::timeout(PATIENCE, enough)
            .await
            .expect("they come in time")
            .unwrap()
            .clone();
        living.end().await;
        let series: Vec<_> = batches.iter().map(SampleBatch::series_id).collect();
        assert!(
            series.iter().all(|one| one.is_some() && *one == series[0]),
            "{series:?}"
        );
        assert!(!batches[1..].iter().any(SampleBatch::was_read));
        let read: Vec<Vec<Seen>> = batches.iter().map(Seen::all).collect();
        let names = |batch: &[Seen]| {
            batch
                .iter()
                .map(|seen| seen.labels.clone())
                .collect::<Vec<_>>()
        };
        for (number, (batch, seen)) in batches.iter().zip(&read).enumerate() {
            assert_eq!(
                (batch.len(), names(seen)),
                (seen.len(), names(&read[0])),
                "{behaviour:?}"
            );
            let value = |name: &str| {
                seen.iter()
                    .find(|seen| seen.name == name)
                    .expect(name)
                    .value
            };
            assert_eq!(value("test_scrapes_total"), number as f64 + 1.0);
            assert_eq!((value("up"), value("scrape_samples_scraped")), (1.0, 3.0));
            assert!(
                seen.iter()
                    .all(|one| one.timestamp_ms == seen[0].timestamp_ms)
            );
            assert!(number == 0 || seen[0].timestamp_ms > read[number - 1][0].timestamp_ms);
        }
    }
}
