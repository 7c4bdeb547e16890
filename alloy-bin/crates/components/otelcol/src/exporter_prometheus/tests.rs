//! Tests of the answers to senders, and of repeated messages, which must count only once.

use super::*;
use alloy_otlp_core::otlp_from_json;

mod members;

#[derive(Default)]
struct Script {
    taken: Mutex<Vec<(String, f64)>>,
    lanes: Mutex<Vec<u64>>,
    refuses: Mutex<bool>,
}

#[async_trait]
impl Consumer<SampleBatch> for Script {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        if *self.refuses.lock().unwrap()
            && batch
                .iter()
                .any(|sample| sample.labels.get("job") == Some("two"))
        {
            return Err(ConsumeError::Full {
                by: "script".to_owned(),
                reason: "full".to_owned(),
            });
        }
        let all = batch.iter().map(|sample| {
            (
                sample.labels.get("job").unwrap_or_default().to_owned(),
                sample.value,
            )
        });
        self.taken.lock().unwrap().extend(all);
        self.lanes.lock().unwrap().push(batch.lane());
        Ok(())
    }
}

/// Returns a message with two resources, each with a delta of one and a point without a time.
fn message(second: u64) -> OtlpBatch {
    let resource = |name: &str| {
        format!(
            r#"{{"resource":{{"attributes":[{{"key":"service.name","value":{{"stringValue":"{name}"}}}}]}},"scopeMetrics":[{{"metrics":[
            {{"name":"s","sum":{{"aggregationTemporality":1,"isMonotonic":true,"dataPoints":[{{"timeUnixNano":"{second}000000000","asInt":1}}]}}}},
            {{"name":"g","gauge":{{"dataPoints":[{{"asInt":1}}]}}}}]}}]}}"#
        )
    };
    let text = format!(
        r#"{{"resourceMetrics":[{},{}]}}"#,
        resource("one"),
        resource("two")
    );
    otlp_from_json(Signal::Metrics, text.as_bytes(), 1 << 20).expect("valid")
}

#[tokio::test(start_paused = true)]
async fn a_later_resource_waits_for_room_and_what_the_sender_repeats_counts_once() {
    let script = Arc::new(Script::default());
    let options = PrometheusOptions {
        target_info: true,
        scope_info: false,
        scope_labels: true,
        suffixes: true,
        resource_labels: false,
        keep_identifying: false,
        custom_buckets: false,
    };
    let now = ActiveSettings {
        options,
        next: Fanout::new(vec![script.clone() as MetricsReceiver]),
    };
    let bridge = Bridge::new(Arguments {
        now,
        gc_frequency: Duration::from_secs(1),
        sharing: Sharing::Alone,
        has_instance: false,
    });
    *script.refuses.lock().unwrap() = true;
    let first = message(1);
    assert!(
        tokio::time::timeout(Duration::from_secs(10), bridge.consume(&first))
            .await
            .is_err()
    );
    assert_eq!(
        first.dropped.so_far(),
        (0, String::new()),
        "nothing is said of what was not taken"
    );
    *script.refuses.lock().unwrap() = false;
    let again = message(1);
    assert!(bridge.consume(&again).await.is_ok());
    assert_eq!(
        again.dropped.so_far(),
        (2, "a point has no time".to_owned())
    );
    *script.refuses.lock().unwrap() = true;
    let making_room = async {
        tokio::time::sleep(Duration::from_secs(10)).await;
        *script.refuses.lock().unwrap() = false;
    };
    let second = message(2);
    assert!(tokio::join!(bridge.consume(&second), making_room).0.is_ok());
    let taken: Vec<(String, f64)> = std::mem::take(&mut script.taken.lock().unwrap());
    let expected = [
        ("one", 0.0),
        ("one", 1.0),
        ("one", 1.0),
        ("two", 0.0),
        ("two", 1.0),
        ("one", 2.0),
        ("two", 2.0),
    ];
    assert_eq!(taken, expected.map(|(job, value)| (job.to_owned(), value)));

    let spans = OtlpBatch::new(Signal::Traces, bytes::Bytes::new(), 3);
    assert!(bridge.consume(&spans).await.is_ok());
    assert_eq!(spans.dropped.so_far().0, 3);
}

/// Takes samples as `prometheus.remote_write` does, or reads their labels, too.
#[derive(Default)]
struct Points {
    reads_labels: AtomicBool,
    taken: Mutex<Vec<(f64, bool)>>,
}

#[async_trait]
impl Consumer<SampleBatch> for Points {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        let is_again = batch.points().is_some();
        if self.reads_labels.load(Ordering::Relaxed) {
            let names: Vec<_> = batch
                .iter()
                .map(|sample| sample.labels.get("__name__") == Some("g"))
                .collect();
            assert_eq!(names, [true]);
        }
        let value = match batch.points() {
            Some(points) => points[0].1,
            None => batch.iter().next().expect("a sample").value,
        };
        self.taken.lock().unwrap().push((value, is_again));
        Ok(())
    }
}

#[tokio::test]
async fn known_series_come_without_labels_unless_somebody_reads_them() {
    let receiver = Arc::new(Points::default());
    let options = PrometheusOptions {
        target_info: false,
        scope_info: false,
        scope_labels: false,
        suffixes: false,
        resource_labels: false,
        keep_identifying: false,
        custom_buckets: false,
    };
    let now = ActiveSettings {
        options,
        next: Fanout::new(vec![receiver.clone() as MetricsReceiver]),
    };
    let bridge = Bridge::new(Arguments {
        now,
        gc_frequency: Duration::from_secs(1),
        sharing: Sharing::Alone,
        has_instance: false,
    });
    let send = async |values: std::ops::Range<u32>| {
        for value in values {
            let text = format!(
                r#"{{"resourceMetrics":[{{"resource":{{"attributes":[{{"key":"service.name","value":{{"stringValue":"shop"}}}}]}}}},{{"scopeMetrics":[{{"metrics":[{{"name":"g","gauge":{{"dataPoints":[{{"timeUnixNano":"{value}000000","asInt":{value}}}]}}}}]}}]}}]}}"#
            );
            let batch = otlp_from_json(Signal::Metrics, text.as_bytes(), 1 << 20).expect("valid");
            bridge.consume(&batch).await.expect("it is taken");
        }
        std::mem::take(&mut *receiver.taken.lock().unwrap())
    };
    let again = |number: u32, of: std::ops::Range<u32>| (f64::from(number), of.contains(&number));
    assert_eq!(
        send(1..9).await,
        (1..9).map(|number| again(number, 3..9)).collect::<Vec<_>>()
    );
    receiver.reads_labels.store(true, Ordering::Relaxed);
    // One message is read later than others, which costs more; so the next ones come with labels.
    assert_eq!(
        send(9..13).await,
        (9..13)
            .map(|number| again(number, 9..10))
            .collect::<Vec<_>>()
    );
    assert_eq!(bridge.samples.load(Ordering::Relaxed), 12);
}

fn bridge_to(next: Vec<MetricsReceiver>) -> Bridge {
    let mut arguments: Arguments = crate::test_tools::decode("forward_to = []").unwrap();
    arguments.now.next = Fanout::new(next);
    Bridge::new(arguments)
}

/// Returns a message with a metric of this type, and these points.
fn of_points(kind: &str, points: &[String]) -> OtlpBatch {
    let text = format!(
        r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{{"name":"m","{kind}":
        {{"aggregationTemporality":1,"isMonotonic":true,"dataPoints":[{}]}}}}]}}]}}]}}"#,
        points.join(",")
    );
    otlp_from_json(Signal::Metrics, text.as_bytes(), usize::MAX).expect("valid")
}

fn point(id: &str, time_ns: u64, more: &str) -> String {
    format!(
        r#"{{"attributes":[{{"key":"id","value":{{"stringValue":"{id}"}}}}],"timeUnixNano":"{time_ns}",{more}}}"#
    )
}

#[tokio::test]
async fn a_resource_that_becomes_more_than_the_limit_of_one_conversion_is_converted_in_parts() {
    let buckets = format!(
        r#""explicitBounds":{:?},"bucketCounts":{:?}"#,
        Vec::from_iter(1..17),
        [0; 17]
    );
    let points: Vec<String> = (0..4000)
        .map(|id| point(&format!("{id:02000}"), 1_000_000, &buckets))
        .collect();
    let (bridge, batch) = (bridge_to(Vec::new()), of_points("histogram", &points));
    bridge.consume(&batch).await.unwrap();
    assert_eq!(batch.dropped.so_far(), (0, String::new()));
    // Each series has its zero and its total.
    assert_eq!(bridge.samples.load(Ordering::Relaxed), 4000 * 18 * 2);
}

#[tokio::test]
async fn a_delta_from_the_future_does_not_block_its_stream() {
    let script = Arc::new(Script::default());
    let bridge = bridge_to(vec![script.clone()]);
    for (time_ns, dropped) in [(u64::MAX / 2, 1), (1_000_000, 0)] {
        let batch = of_points("sum", &[point("a", time_ns, r#""asInt":3"#)]);
        bridge.consume(&batch).await.unwrap();
        assert_eq!(batch.dropped.so_far().0, dropped);
    }
    assert_eq!(
        *script.taken.lock().unwrap(),
        [(String::new(), 0.0), (String::new(), 3.0)]
    );
}

#[tokio::test]
async fn streams_of_deltas_follow_the_memory_that_others_leave() {
    let (bridge, pool) = (
        bridge_to(Vec::new()),
        alloy_system::memory::StatePool::new(16_000),
    );
    let mut other = pool.share();
    other.set(10_000);
    *bridge.deltas_memory.lock().unwrap() = pool.share();
    let points: Vec<String> = (0..100)
        .map(|id| point(&id.to_string(), 1_000_000, r#""asInt":1"#))
        .collect();
    for streams in [10, 35] {
        bridge.change_deltas(|_| ());
        let batch = of_points("sum", &points);
        bridge.consume(&batch).await.unwrap();
        assert_eq!(batch.dropped.so_far().0, 100 - streams);
        other.set(0);
    }
}
