//! Remote-write 2.0 with endpoints that take it, and 1.0 with the others.

use super::*;
use alloy_formats::{
    REMOTE_WRITE_2_HEADERS, RemoteWrite2Encoder, Sends, is_remote_write_2, join_remote_write_2,
    older_remote_write,
};
use alloy_testing::Newer;
use alloy_testing::messages::WriteRequest;

async fn world() -> World {
    let mut world = World::new().await;
    speak_newer(&mut world.options);
    world
}

/// Configures the outbox to try version 2.0 first.
pub(super) fn speak_newer(options: &mut Options) {
    options.batching.form.newer = Some(NewerForm {
        is: is_remote_write_2,
        splice: join_remote_write_2,
        older: older_remote_write,
        written_headers: &["x-prometheus-remote-write-samples-written"],
    });
    let mut headers = options.endpoint.headers.clone();
    for (name, value) in REMOTE_WRITE_2_HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
    options.endpoint.newer_headers = Some(headers);
}

/// Converts a record into version 2.0.
pub(super) fn in_newer(older: Piece) -> Piece {
    let plain = alloy_formats::decompress(&older.body).unwrap();
    let request = <WriteRequest as prost::Message>::decode(plain.as_slice()).unwrap();
    let mut batch = SampleBatch::new(older.lane);
    for series in &request.timeseries {
        let labels = series
            .labels
            .iter()
            .map(|label| (label.name.as_str(), label.value.as_str()));
        batch.push(labels, series.samples[0].timestamp, series.samples[0].value);
    }
    let mut plain = Vec::new();
    let encoder = RemoteWrite2Encoder::new(&Labels::new::<&str, &str>([]), Sends::default());
    assert_eq!(encoder.encode(batch.iter(), &[], &mut plain), older.items);
    Piece {
        body: Bytes::from(compress(&plain)),
        ..older
    }
}

/// A record with two series. If `name` is empty, the first series has no metric name and the
/// receiver refuses it.
fn newer_record(name: &str, number: i64) -> Piece {
    let mut batch = SampleBatch::new(7);
    let labels = [("__name__", name), ("lane", "7")];
    batch.push(
        labels.into_iter().filter(|(_, value)| !value.is_empty()),
        number,
        number as f64,
    );
    batch.push([("__name__", "other")], number, 1.0);
    in_newer(Piece {
        items: 2,
        ..piece(&batch, number)
    })
}

async fn accept_newer(outbox: &Outbox, numbers: std::ops::Range<i64>) {
    for number in numbers {
        outbox
            .accept(&[newer_record("test", number)])
            .await
            .unwrap();
    }
}

#[tokio::test]
async fn an_endpoint_that_takes_2_0_gets_it_in_full_requests() {
    let world = world().await;
    let outbox = world.open().await;
    accept_newer(&outbox, 0..10).await;
    let sending = send(&outbox);
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    let counts = world.receiver.counts();
    assert_eq!(
        (
            counts.requests,
            counts.newer_requests,
            counts.malformed_requests
        ),
        (2, 2, 0)
    );
    assert_eq!(arrived(&world.receiver, 7), Vec::from_iter(0..10));
    assert_eq!(
        (count(&outbox.figures().sent_items), outbox.wants_newer()),
        (20, true)
    );
}

/// The endpoint either refuses version 2.0 or finds nothing in the request. All records in the log
/// arrive in version 1.0, whichever version they were stored in.
#[tokio::test]
async fn an_endpoint_that_does_not_take_2_0_gets_1_0_until_the_next_start() {
    for newer in [Newer::Refuses, Newer::Ignores] {
        let world = world().await;
        world.receiver.newer(newer);
        let outbox = world.open().await;
        accept(&outbox, 0..3).await;
        accept_newer(&outbox, 3..10).await;
        accept(&outbox, 10..12).await;
        accept_newer(&outbox, 12..40).await;
        let sending = send(&outbox);
        bounded(outbox.flush(LONG)).await;
        sending.stop().await;
        let counts = world.receiver.counts();
        assert_eq!(
            arrived(&world.receiver, 7),
            Vec::from_iter(0..40),
            "{newer:?}"
        );
        assert_eq!(
            (
                counts.newer_requests,
                counts.duplicate_samples,
                counts.malformed_requests
            ),
            (0, 0, 0)
        );
        assert_eq!(
            counts.requests,
            counts.recorded_requests + 1,
            "{newer:?}: it is asked once"
        );
        assert_eq!(count(&outbox.figures().sent_items), 5 + 2 * 35);
        assert!(!outbox.wants_newer());
        drop(outbox);
        world.receiver.newer(Newer::Takes);
        let outbox = world.open().await;
        assert!(outbox.wants_newer());
        accept_newer(&outbox, 40..41).await;
        let sending = send(&outbox);
        bounded(outbox.flush(LONG)).await;
        sending.stop().await;
        assert_eq!(world.receiver.counts().newer_requests, 1);
    }
}

/// Receivers of version 1.0 that cannot read a request answer 400 and do not report how much they
/// have written.
#[tokio::test]
async fn an_endpoint_that_says_400_to_2_0_gets_1_0_if_it_takes_that() {
    let world = world().await;
    world
        .receiver
        .answer_next([Answer::RefuseSaying(400, "proto: illegal wireType 6")]);
    let outbox = world.open().await;
    accept_newer(&outbox, 0..20).await;
    let sending = send(&outbox);
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    let counts = world.receiver.counts();
    assert_eq!(arrived(&world.receiver, 7), Vec::from_iter(0..20));
    assert_eq!(
        (
            counts.newer_requests,
            count(&outbox.figures().rejected_items)
        ),
        (0, 0)
    );
    assert!(!outbox.wants_newer());
}

#[tokio::test]
async fn an_endpoint_that_refuses_bad_data_in_both_forms_still_gets_2_0() {
    let world = world().await;
    let bad = Answer::RefuseSaying(400, "invalid");
    // The refused requests are the whole and each of the two series, in 2.0 and in 1.0.
    world.receiver.answer_next(vec![bad; 6]);
    let outbox = world.open().await;
    accept_newer(&outbox, 0..1).await;
    let sending = send(&outbox);
    bounded(outbox.flush(LONG)).await;
    accept_newer(&outbox, 1..2).await;
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    assert_eq!(
        (world.receiver.counts().newer_requests, outbox.wants_newer()),
        (1, true)
    );
    assert_eq!(
        (
            arrived(&world.receiver, 7),
            count(&outbox.figures().rejected_items)
        ),
        (vec![1], 2)
    );
}

#[tokio::test]
async fn records_of_2_0_reach_an_endpoint_that_is_configured_for_1_0_again() {
    let mut world = world().await;
    world.options.endpoint.newer_headers = None;
    let outbox = world.open().await;
    accept_newer(&outbox, 0..10).await;
    let sending = send(&outbox);
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    assert_eq!(arrived(&world.receiver, 7), Vec::from_iter(0..10));
    assert_eq!(world.receiver.counts().newer_requests, 0);
}

/// A receiver of version 2.0 takes the good series and reports their number, so nothing is sent
/// again.
#[tokio::test]
async fn what_the_endpoint_has_written_of_a_refused_request_is_counted_as_sent() {
    let world = world().await;
    let outbox = world.open().await;
    accept_newer(&outbox, 0..2).await;
    outbox.accept(&[newer_record("", 2)]).await.unwrap();
    accept_newer(&outbox, 3..5).await;
    let sending = send(&outbox);
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    let counts = world.receiver.counts();
    assert_eq!(
        (counts.requests, counts.samples, counts.duplicate_samples),
        (1, 9, 0)
    );
    let metrics = outbox.figures();
    assert_eq!(
        (count(&metrics.sent_items), count(&metrics.rejected_items)),
        (9, 1)
    );
    assert_eq!(outbox.log().lag_records, 0);
}

/// Beside an error, Mimir's header has the number of samples that it has received.
#[tokio::test]
async fn a_header_that_counts_all_samples_does_not_override_an_error() {
    for (text, expected) in [("(err-mimir-max-series-per-user)", (1, 1)), ("no", (2, 0))] {
        let mut world = world().await;
        let store = super::store::Store::of(&mut world).await;
        store.answer_with_written(400, text, 2);
        let outbox = world.open().await;
        accept_newer(&outbox, 0..1).await;
        let sending = send(&outbox);
        bounded(outbox.flush(LONG)).await;
        sending.stop().await;
        let uncertain = count(&outbox.sender.delivery.client.uncertain_items);
        assert_eq!(
            (count(&outbox.figures().rejected_items), uncertain),
            expected
        );
    }
}

/// The texts are those of Prometheus 3. The request has two samples.
#[tokio::test]
async fn an_error_about_an_exemplar_refuses_no_sample() {
    const OLD: &str = "out of order exemplar for series {a=\"b\"}\n";
    const ALONE: &str =
        "TimeSeries must contain at least one sample or histogram for series {a=\"b\"}\n";
    const SAMPLE: &str = "duplicate sample for timestamp for series {a=\"b\"}\n";
    let too_long_to_read = OLD.repeat(1000);
    for (text, written, refused) in [
        (OLD.to_owned(), 2, 0),
        (format!("{OLD}{ALONE}"), 2, 0),
        (too_long_to_read.clone(), 2, 0),
        ("(err-mimir-exemplar-labels-missing)".to_owned(), 2, 0),
        (format!("{OLD}{SAMPLE}"), 1, 1),
        (format!("{too_long_to_read}{SAMPLE}"), 1, 1),
    ] {
        let mut world = world().await;
        let store = super::store::Store::of(&mut world).await;
        store.answer_with_written(400, text.clone().leak(), written);
        let outbox = world.open().await;
        accept_newer(&outbox, 0..1).await;
        let sending = send(&outbox);
        bounded(outbox.flush(LONG)).await;
        sending.stop().await;
        let figures = outbox.figures();
        let counts = [&figures.sent_items, &figures.rejected_items].map(count);
        assert_eq!(
            (counts, store.requests()),
            ([2 - refused, refused], 1),
            "{text}"
        );
    }
}

/// If the receiver reports that it has written nothing, the request is split as in version 1.0.
#[tokio::test]
async fn a_record_of_2_0_is_taken_apart_where_nothing_of_it_was_written() {
    let world = world().await;
    world
        .receiver
        .answer_next([Answer::RefuseSaying(400, "out of order sample")]);
    let outbox = world.open().await;
    outbox.accept(&[newer_record("test", 1)]).await.unwrap();
    let sending = send(&outbox);
    bounded(outbox.flush(LONG)).await;
    sending.stop().await;
    let counts = world.receiver.counts();
    assert_eq!(
        (counts.requests, counts.newer_requests, counts.samples),
        (3, 2, 2)
    );
    assert_eq!(count(&outbox.figures().rejected_items), 0);
}
