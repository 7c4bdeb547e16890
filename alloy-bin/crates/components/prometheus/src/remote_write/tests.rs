//! Tests of the block's arguments (defaults and helpful errors), and of the records that endpoints
//! get for a batch.

mod caches;
mod real;
#[cfg(feature = "sums")]
mod tenants;
mod ticks;

use std::time::Duration;

use tokio_util::sync::CancellationToken;

use super::arguments::Queue;
use super::*;
use alloy_delivery::Outbox;
use alloy_formats::telemetry::{Metadata, MetricType};
use alloy_testing::Receiver;

fn decode(body: &str) -> Result<Arguments, String> {
    use alloy_config::syntax::{Sources, ast::Statement, parse};
    use alloy_config::{Scope, decode_block};
    let mut sources = Sources::default();
    let id = sources.add(
        "test.alloy",
        format!("prometheus.remote_write \"x\" {{\n{body}\n}}\n"),
    );
    let (file, _) = parse(&sources, id);
    let Statement::Block(block) = &file.statements[0] else {
        panic!("a block")
    };
    decode_block(block, &Scope::default()).map_err(|errors| errors.render(&sources))
}

fn endpoint(more: &str) -> Result<Arguments, String> {
    decode(&format!(
        "endpoint {{\nurl = \"http://a:9090/api/v1/write\"\n{more}\n}}"
    ))
}

#[test]
fn arguments_have_the_defaults_of_the_page() {
    let arguments = endpoint("").expect("a URL is enough");
    let endpoint = &arguments.endpoints[0];
    assert_eq!(endpoint.queue, Queue::default());
    assert_eq!(endpoint.common.timeout, Duration::from_secs(30));
    assert!(arguments.external_labels.is_empty() && endpoint.rules.is_empty());
    assert_eq!(
        (arguments.wal.limits.max_bytes, arguments.wal.limits.max_age),
        (None, None)
    );
}

#[test]
fn the_defaults_may_be_written_out() {
    let said = "protobuf_message = \"prometheus.WriteRequest\"
        round_robin_dns = false
        send_exemplars = true
        send_native_histograms = true
        metadata_config {
            send = true
            send_interval = \"1m\"
            max_samples_per_send = 2000
        }
        queue_config {
            max_shards = 50
            min_shards = 1
            max_samples_per_send = 2000
            min_backoff = \"30ms\"
            max_backoff = \"5s\"
            retry_on_http_429 = true
            sample_age_limit = \"0s\"
        }";
    assert_eq!(
        endpoint(said).expect("all is as it is"),
        endpoint("").expect("the same")
    );
    // Its default is shorter in a cluster, so it matters whether it is set.
    let deadline = endpoint("queue_config {\nbatch_send_deadline = \"5s\"\n}").expect("a duration");
    assert_eq!(
        deadline.endpoints[0].queue.batch_send_deadline,
        Some(DEADLINE)
    );
    let aged = decode("endpoint {\nurl = \"http://a\"\n}\nwal {\nmax_keepalive_time = \"8h\"\n}");
    assert_eq!(
        aged.expect("an age").wal.limits.max_age,
        Some(Duration::from_secs(8 * 3600))
    );
}

#[test]
fn what_cannot_be_is_an_error_that_says_why() {
    let check = |result: Result<Arguments, String>, expected: &str| {
        let Err(errors) = result else {
            panic!("accepted, not refused with {expected}")
        };
        assert!(errors.contains(expected), "{errors}");
        assert_eq!(
            errors.matches("Error: ").count(),
            1,
            "one thing is wrong: {errors}"
        );
    };
    let message = "protobuf_message = \"io.prometheus.write.v3.Request\"";
    check(
        endpoint(message),
        "the messages are \"prometheus.WriteRequest\" and \"io.prometheus.write.v2.Request\"",
    );
    check(
        endpoint("send_native_histograms = 1"),
        "send_native_histograms",
    );
    check(
        endpoint("headers = {\"a b\" = \"x\"}"),
        "is not a header's name",
    );
    check(
        endpoint("azuread { }"),
        if cfg!(feature = "cloud") {
            "exactly one of the blocks"
        } else {
            "without the feature"
        },
    );
    let keys = "access_key = \"a\"\nsecret_key = \"b\"";
    assert!(endpoint(&format!("sigv4 {{\n{keys}\n}}")).is_ok());
    check(
        endpoint("sigv4 {\naccess_key = \"a\"\n}"),
        "access_key and secret_key must be set together",
    );
    let both = format!("bearer_token = \"t\"\nsigv4 {{\n{keys}\n}}");
    check(endpoint(&both), "remove sigv4 or the others");
    let wal = |line: &str| {
        decode(&format!(
            "endpoint {{\nurl = \"http://a\"\n}}\nwal {{\n{line}\n}}"
        ))
    };
    check(wal("segment_bytes = \"1KiB\""), "must be at least 1MiB");
    let twice = "endpoint {\nurl = \"http://a\"\n}\nendpoint {\nurl = \"http://a\"\n}";
    check(decode(twice), "two endpoints are called");
    let alike = "endpoint {\nurl = \"http://a\"\nname = \"a/b\"\n}\nendpoint {\nurl = \"http://b\"\nname = \"a_b\"\n}";
    check(decode(alike), "give each its own name");
}

#[test]
fn what_an_endpoint_wants_beside_plain_samples_is_encoded_with_and_without_rules() {
    use alloy_formats::decompress;
    use alloy_formats::telemetry::{
        Exemplar, Extras, HistogramCounts, NativeHistogram, ResetHint, Span,
    };
    use alloy_testing::messages::WriteRequest;
    use prost::Message as _;

    let histogram = NativeHistogram {
        schema: 0,
        sum: 1.0,
        zero_threshold: 0.0,
        positive_spans: vec![Span {
            offset: 0,
            length: 1,
        }],
        negative_spans: Vec::new(),
        counts: HistogramCounts::Integer {
            count: 1,
            zero_count: 0,
            positive: vec![1],
            negative: Vec::new(),
        },
        reset_hint: ResetHint::Unknown,
        custom_values: Vec::new(),
    };
    let exemplars = vec![Exemplar {
        labels: Labels::new([("id", "7")]),
        value: 1.0,
        timestamp_ms: None,
    }];
    let mut batch = SampleBatch::new(0);
    batch.push([("__name__", "a")], 10, 1.0);
    batch.add_extras(Extras {
        histogram: None,
        exemplars,
    });
    batch.push([("__name__", "h")], 10, 1.0);
    batch.add_extras(Extras {
        histogram: Some(histogram),
        exemplars: Vec::new(),
    });

    let check = |said: &str, expected: (usize, usize)| {
        for rules in [
            "",
            "write_relabel_config {\ntarget_label = \"b\"\nreplacement = \"c\"\n}",
        ] {
            let arguments = endpoint(&format!("{said}\n{rules}")).expect("it is right");
            let shaping = Shaping::new(&arguments.endpoints[0], &Labels::new([("z", "1")]));
            let mut made = Made::default();
            let body = &shaping.pieces(&[&batch], Message::First, &mut made)[0].body;
            let request = WriteRequest::decode(decompress(body).unwrap().as_slice()).unwrap();
            let count = |of: fn(&alloy_testing::messages::TimeSeries) -> usize| {
                request.timeseries.iter().map(of).sum::<usize>()
            };
            let found = (
                count(|series| series.exemplars.len()),
                count(|series| series.histograms.len()),
            );
            assert_eq!(found, expected, "{said} {rules}");
            assert!(
                request
                    .timeseries
                    .iter()
                    .all(|series| series.labels.iter().any(|label| label.name == "z"))
            );
        }
    };
    check("", (1, 1));
    check("send_exemplars = false", (0, 1));
    check("send_native_histograms = false", (1, 0));
}

/// Records are created only once for endpoints with the same requirements, however many endpoints
/// there are.
#[test]
fn a_batch_is_encoded_once_for_all_endpoints_that_want_the_same() {
    let mut batch = SampleBatch::new(3);
    for number in 0..5 {
        batch.push(
            [("__name__", "a"), ("n", number.to_string().as_str())],
            10,
            1.0,
        );
    }
    let shaping = |said: &str| {
        Shaping::new(
            &endpoint(said).expect("it is right").endpoints[0],
            &Labels::new([("z", "1")]),
        )
    };
    let few = "queue_config {\nmax_samples_per_send = 2\n}";
    let rules = "write_relabel_config {\ntarget_label = \"b\"\nreplacement = \"c\"\n}";
    let all = ["", few, rules, "send_exemplars = false", "", few, rules].map(shaping);
    let mut made = Made::default();
    let mut places = Vec::new();
    let records = all
        .each_ref()
        .map(|shaping| shaping.pieces(&[&batch], Message::First, &mut made));
    for pieces in &records {
        assert_eq!(pieces.iter().map(|piece| piece.items).sum::<u32>(), 5);
        places.push((pieces.len(), pieces[0].body.as_ptr()));
    }
    assert_eq!((places[0], places[1]), (places[4], places[5]));
    assert_eq!((places[0].0, places[1].0), (1, 3));
    let mut others = vec![places[0], places[1], places[2], places[3], places[6]];
    others.sort();
    others.dedup();
    assert_eq!(
        others.len(),
        5,
        "rules change what is sent, so nobody shares it"
    );
    let newer = all[0].pieces(&[&batch], Message::Second, &mut made);
    assert!(is_remote_write_2(&newer[0].body) && newer[0].items == 5);
}

/// Creates the receiver of a component with one endpoint. `said` are further arguments of the
/// endpoint.
fn endpoints(url: &str, said: &str, storage: &Path) -> Arc<Endpoints> {
    let arguments =
        decode(&format!("endpoint {{\nurl = {url:?}\n{said}\n}}")).expect("it is right");
    let external = Labels::new([("z", "1")]);
    let (options, state) = arguments.endpoints[0]
        .options(&arguments.wal, &external, storage, DEADLINE)
        .unwrap();
    let all = Group::new(
        vec![(Outbox::open(options).expect("the log can be opened"), state)],
        Vec::new(),
    );
    Arc::new(Endpoints {
        rules: Vec::new(),
        id: "test".into(),
        all,
        families: Families::default(),
        taken: Taken::default(),
        destination: String::new(),
        paths: Vec::new(),
    })
}

fn described(timestamp_ms: i64) -> SampleBatch {
    let mut batch = SampleBatch::new(3);
    for name in ["a_total", "b_total"] {
        batch.push([("__name__", name)], timestamp_ms, 1.0);
    }
    let metric_type = MetricType::Counter;
    for family in ["a", "b", "c"] {
        let (family, help) = (family.to_owned(), "h".to_owned());
        batch.add_metadata(Metadata {
            family,
            help,
            unit: String::new(),
            metric_type,
            is_internal: false,
        });
    }
    batch
}

const PATIENCE: Duration = Duration::from_secs(20);

/// In version 1.0 each turn sends the metadata of all families, also of those without a sample. In
/// version 2.0 the metadata is sent with each series. With `send = false` none is sent.
#[tokio::test]
async fn families_are_described_as_the_configuration_says() {
    let check = async |said: &str, turns: u64, described_series: u64| {
        let (receiver, folder) = (
            Receiver::start().await.unwrap(),
            tempfile::tempdir().unwrap(),
        );
        let endpoints = endpoints(&receiver.write_url(), said, folder.path());
        let stop = CancellationToken::new();
        let running = tokio::spawn({
            let (endpoints, stop) = (endpoints.clone(), stop.clone());
            async move { endpoints.all.run(stop).await }
        });
        let telling = tokio::spawn({
            let endpoints = endpoints.clone();
            async move { endpoints.send_metadata(0).await }
        });
        endpoints.store(&described(10)).await.unwrap();
        let told = async {
            while receiver.counts().metadata < 3 * turns + described_series {
                endpoints.all.flush().await;
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(PATIENCE, told)
            .await
            .expect("it is told in time");
        telling.abort();
        let _ = telling.await;
        endpoints.all.flush().await;
        let counts = receiver.counts();
        assert_eq!(
            (counts.samples, counts.malformed_requests),
            (2, 0),
            "{said}"
        );
        // The turn that was aborted may have arrived without being counted.
        let known = &endpoints.all.iter().next().expect("one").1;
        let sent = known.sent_metadata.load(Ordering::Relaxed) + described_series;
        assert!(
            (sent..=sent + 3 * turns).contains(&counts.metadata),
            "{said}: {sent} of {}",
            counts.metadata
        );
        stop.cancel();
        running.await.unwrap();
    };
    check(
        "metadata_config {\nsend_interval = \"20ms\"\nmax_samples_per_send = 2\n}",
        2,
        0,
    )
    .await;
    check(
        "metadata_config {\nsend_interval = \"20ms\"\nsend = false\n}",
        0,
        0,
    )
    .await;
    let newer = "protobuf_message = \"io.prometheus.write.v2.Request\"";
    check(newer, 0, 2).await;
    check(
        &format!("{newer}\nmetadata_config {{\nsend = false\n}}"),
        0,
        0,
    )
    .await;
}

/// The samples that an endpoint gets, in order.
fn sent(pieces: &[alloy_delivery::Piece]) -> Vec<(String, i64, u64)> {
    use prost::Message as _;
    let mut sent = Vec::new();
    for piece in pieces {
        let plain = alloy_formats::decompress(&piece.body).expect("a whole block");
        let request =
            alloy_testing::messages::WriteRequest::decode(plain.as_slice()).expect("a request");
        assert_eq!(request.timeseries.len(), piece.items as usize);
        for series in request.timeseries {
            let labels: Vec<_> = series
                .labels
                .into_iter()
                .map(|label| format!("{}={}", label.name, label.value))
                .collect();
            sent.push((
                labels.join(","),
                series.samples[0].timestamp,
                series.samples[0].value.to_bits(),
            ));
        }
    }
    sent
}

#[test]
fn known_series_are_encoded_once_and_get_their_new_samples() {
    const NOW: i64 = 1_700_000_000_000;
    let shaping = |more: &str| {
        let arguments = endpoint(more).expect("valid arguments");
        Shaping::new(&arguments.endpoints[0], &Labels::new([("cluster", "eu")]))
    };
    let batch = |numbers: std::ops::Range<usize>, turn: i64| {
        let mut batch = SampleBatch::new(3);
        for number in numbers {
            let value = (number as i64 * turn % 7) as f64;
            // Records are ordered by such long labels.
            let uid = format!("{:036}", number % 7);
            batch.push(
                [("__name__", "a"), ("n", &number.to_string()), ("uid", &uid)],
                NOW + turn,
                value,
            );
        }
        batch
    };
    let points = |batch: &SampleBatch| -> Vec<_> {
        batch
            .iter()
            .map(|sample| (sample.timestamp_ms, sample.value))
            .collect()
    };
    let rule =
        "write_relabel_config {\nregex = \"n\"\nreplacement = \"m\"\naction = \"labelmap\"\n}";
    for more in ["", rule] {
        // The second one has seen nothing before, so it encodes each batch.
        let known = shaping(more);
        let check = |batch: &SampleBatch| {
            let pieces = known
                .pieces(&[batch], Message::First, &mut Made::default())
                .to_vec();
            let expected = shaping(more)
                .pieces(&[batch], Message::First, &mut Made::default())
                .to_vec();
            assert_eq!(sent(&pieces), sent(&expected));
            let series = |pieces: &[alloy_delivery::Piece]| {
                let series = pieces
                    .iter()
                    .map(|piece| piece.series.clone().expect("plain samples"));
                series
                    .map(|series| (series.fingerprint, series.points))
                    .collect::<Vec<_>>()
            };
            assert_eq!(series(&pieces), series(&expected));
        };
        (1..4).for_each(|turn| check(&batch(0..1500, turn)));
        let id = alloy_formats::telemetry::SeriesId::new();
        let mut first = batch(0..1500, 4);
        first.set_series_id(id);
        let pieces = known.pieces(&[&first], Message::First, &mut Made::default());
        assert_eq!(
            sent(&pieces),
            sent(&shaping(more).pieces(
                &[&batch(0..1500, 4)],
                Message::First,
                &mut Made::default()
            ))
        );
        for turn in 5..7 {
            let expected = batch(0..1500, turn);
            let read = std::sync::Arc::new(move || batch(0..1500, 4));
            let again = SampleBatch::again(3, id, points(&expected), read);
            let pieces = known
                .pieces(&[&again], Message::First, &mut Made::default())
                .to_vec();
            assert!(!again.was_read());
            assert_eq!(
                sent(&pieces),
                sent(&shaping(more).pieces(&[&expected], Message::First, &mut Made::default()))
            );
        }
        check(&batch(0..1600, 7));
        check(&batch(700..1600, 8));
    }
}

#[tokio::test]
async fn samples_from_the_future_and_custom_buckets_in_version_1_are_counted_as_lost() {
    use alloy_formats::telemetry::{
        CUSTOM_BUCKETS_SCHEMA, Extras, HistogramCounts, NativeHistogram, ResetHint,
    };
    let mut batch = SampleBatch::new(0);
    batch.push([("__name__", "ahead")], i64::MAX, 1.0);
    batch.push([("__name__", "plain")], 5, 1.0);
    batch.push([("__name__", "custom")], 5, 0.0);
    let histogram = NativeHistogram {
        schema: CUSTOM_BUCKETS_SCHEMA,
        sum: 0.0,
        zero_threshold: 0.0,
        positive_spans: Vec::new(),
        negative_spans: Vec::new(),
        counts: HistogramCounts::Integer {
            count: 0,
            zero_count: 0,
            positive: Vec::new(),
            negative: Vec::new(),
        },
        reset_hint: ResetHint::Unknown,
        custom_values: vec![1.0],
    };
    batch.add_extras(Extras {
        histogram: Some(histogram),
        exemplars: Vec::new(),
    });
    let check = async |more: &str, stored: u64, expected: &[&str]| {
        let (receiver, folder) = (
            Receiver::start().await.unwrap(),
            tempfile::tempdir().unwrap(),
        );
        let endpoints = endpoints(&receiver.write_url(), more, folder.path());
        let account = alloy_system::Account::new("a".into(), Endpoints::FLOW);
        account.scope(endpoints.store(&batch)).await.unwrap();
        let mut lost: Vec<_> = account
            .discarded()
            .iter()
            .map(|one| format!("{} {}", one.items, one.reason.name))
            .collect();
        lost.sort();
        assert_eq!(lost, expected);
        let mut page = Page::default();
        endpoints.collect(&mut page);
        assert_eq!(
            page.series("prometheus_remote_storage_samples_in_total")[0].1,
            stored as f64
        );
    };
    check("", 1, &["1 custom_buckets", "1 timestamp_ahead"]).await;
    check(
        "protobuf_message = \"io.prometheus.write.v2.Request\"",
        2,
        &["1 timestamp_ahead"],
    )
    .await;
    let drops = "write_relabel_config {\nsource_labels = [\"__name__\"]\nregex = \"custom\"\naction = \"drop\"\n}";
    check(drops, 1, &["1 timestamp_ahead"]).await;
}
