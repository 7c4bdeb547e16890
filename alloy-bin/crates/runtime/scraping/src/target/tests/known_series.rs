//! Tests of pages with the series of the page before: only their values are read.

use super::*;

/// Keeps batches without reading their labels.
#[derive(Default)]
struct Keeper {
    batches: watch::Sender<Vec<SampleBatch>>,
}

#[async_trait]
impl Consumer<SampleBatch> for Keeper {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        self.batches.send_modify(|batches| batches.push(batch.clone()));
        Ok(())
    }
}

#[tokio::test]
async fn of_a_page_with_known_series_only_the_values_are_read() {
    for behaviour in [Behaviour::Text, Behaviour::OpenMetrics, Behaviour::Gzip] {
        let (world, keeper) = (World::new().await, Arc::new(Keeper::default()));
        world.targets.behave(0, behaviour);
        let living = world.begin_with(None, keeper.clone());
        let mut batches = keeper.batches.subscribe();
        let enough = batches.wait_for(|batches| batches.len() >= 8);
        let batches =
            tokio::time::timeout(PATIENCE, enough).await.expect("they come in time").unwrap().clone();
        living.end().await;
        let is_known: Vec<bool> = batches.iter().map(|batch| batch.points().is_some()).collect();
        assert_eq!(is_known[..4], [false, false, true, true], "the second page has the series of the first");
        assert!(is_known[2..].iter().all(|is_known| *is_known), "{is_known:?}");
        let read: Vec<Vec<Seen>> = batches.iter().map(Seen::all).collect();
        let names = |batch: &[Seen]| batch.iter().map(|seen| seen.labels.clone()).collect::<Vec<_>>();
        for (number, (batch, seen)) in batches.iter().zip(&read).enumerate() {
            assert_eq!((batch.len(), names(seen)), (seen.len(), names(&read[0])), "{behaviour:?}");
            let value = |name: &str| seen.iter().find(|seen| seen.name == name).expect(name).value;
            assert_eq!(value("test_scrapes_total"), number as f64 + 1.0);
            assert_eq!((value("up"), value("scrape_samples_scraped")), (1.0, 3.0));
            assert!(seen.iter().all(|one| one.timestamp_ms == seen[0].timestamp_ms));
            assert!(number == 0 || seen[0].timestamp_ms > read[number - 1][0].timestamp_ms);
        }
    }
}

#[tokio::test]
async fn a_receiver_that_needs_labels_gets_pages_that_were_read_whole() {
    let world = World::new().await;
    let recorder = Arc::new(Recorder::default());
    let both = [recorder.clone() as Arc<dyn Consumer<SampleBatch>>, Arc::new(Keeper::default())];
    let known = Arc::new(AtomicU64::new(0));
    /// Counts batches whose labels have not been read, and passes all on.
    struct Counting(Arc<AtomicU64>, [Arc<dyn Consumer<SampleBatch>>; 2]);
    #[async_trait]
    impl Consumer<SampleBatch> for Counting {
        async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
            self.0.fetch_add(u64::from(!batch.was_read()), Ordering::Relaxed);
            self.1[0].consume(batch).await?;
            self.1[1].consume(batch).await
        }
    }
    let living = world.begin_with(None, Arc::new(Counting(known.clone(), both)));
    let mut samples = recorder.samples.subscribe();
    let enough = samples.wait_for(|all| all.iter().filter(|seen| seen.name == "up").count() >= 7);
    tokio::time::timeout(PATIENCE, enough).await.expect("they come in time").unwrap();
    living.end().await;
    assert_eq!(count(&known), 1, "the next ones are not worth another try so soon");
}
