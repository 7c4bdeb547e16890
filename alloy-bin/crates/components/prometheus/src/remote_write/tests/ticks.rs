//! The batches of a tick have the same effects together as one by one.

use alloy_component::{Consumer, Fanout, MetricsReceiver};
use alloy_config::{FromValue, Value};
use alloy_system::Account;
use async_trait::async_trait;

use super::*;

/// Passes batches to the endpoints, as the component's export does.
struct Input(Arc<Endpoints>);

#[async_trait]
impl Consumer<SampleBatch> for Input {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        self.0.store(batch).await
    }

    fn takes_several(&self) -> bool {
        self.0.stores_several()
    }

    async fn consume_several(&self, batches: &[SampleBatch]) -> Result<(), ConsumeError> {
        self.0.store_several(batches).await
    }
}

/// Returns the batches of three targets. The second has a sample from the future.
fn tick() -> Vec<SampleBatch> {
    let batch = |number: u64| {
        let (mut batch, instance) = (SampleBatch::new(number), number.to_string());
        batch.set_source(number);
        for (name, time_ms) in [("a", 5), ("b", if number == 1 { i64::MAX } else { 5 })] {
            batch.push([("__name__", name), ("instance", &instance)], time_ms, 1.0);
        }
        batch
    };
    (0..3).map(batch).collect()
}

/// Offers the batches with `offer`, and describes the accounts and the metrics that result.
async fn effects(said: &str, offer: impl AsyncFnOnce(&Fanout<SampleBatch>)) -> String {
    let folder = tempfile::tempdir().unwrap();
    let source = Account::new("source".into(), Flow::Stores);
    let sink = Account::new("sink".into(), Endpoints::FLOW);
    let endpoints = sink.enter(|| endpoints("http://127.0.0.1:1/", said, folder.path()));
    let input: MetricsReceiver = Arc::new(Input(endpoints.clone()));
    let export: Value = sink.enter(|| input.into());
    let receivers = Fanout::new(vec![MetricsReceiver::from_value(&export).unwrap()]);
    source.scope(offer(&receivers)).await;
    let mut page = Page::default();
    endpoints.collect(&mut page);
    let value = |name| page.series(name)[0].1;
    format!(
        "{} stored, {} active, {} lost, {} of {} batches, {:?} {:?}",
        value("prometheus_remote_storage_samples_in_total"),
        value("prometheus_remote_write_wal_storage_active_series"),
        sink.balance().lost,
        source.arrivals().succeeded,
        source.arrivals().tried,
        source.balance(),
        sink.balance(),
    )
}

#[tokio::test]
async fn batches_are_stored_and_counted_together_as_one_by_one() {
    let drops_one = "write_relabel_config {\nsource_labels = [\"instance\"]\nregex = \"2\"\naction = \"drop\"\n}";
    for (said, expected) in [
        ("", "5 stored, 5 active, 1 lost, 3 of 3 batches"),
        (drops_one, "3 stored, 5 active, 1 lost, 2 of 3 batches"),
    ] {
        let together = effects(said, async |receivers| {
            let results = receivers.offer_all(&tick()).await;
            assert!(results.len() == 3 && results.iter().all(Result::is_ok));
        })
        .await;
        let one_by_one = effects(said, async |receivers| {
            for batch in tick() {
                receivers.offer(&batch).await.unwrap();
            }
        })
        .await;
        assert_eq!(together, one_by_one);
        assert!(together.starts_with(expected), "{together}");
    }
}
