//! Properties that must hold for any pushed bytes.

use alloy_formats::telemetry::{Labels, LogBatch, LogStream};
use alloy_formats::{LokiPushEncoder, PushedStream, read_loki_json, read_loki_push};
use bytes::Bytes;

/// The limit for streams and entries together. It is far below the number that the bytes could
/// claim to contain.
const MOST: usize = 1000;

/// Reads the bytes as protobuf and as JSON. They are accepted or refused. Accepted data is encoded,
/// and reading the result must return the same data.
pub fn check_push(body: &[u8]) {
    let body = Bytes::copy_from_slice(body);
    for streams in [read_loki_push(&body, MOST), read_loki_json(&body, MOST)]
        .into_iter()
        .flatten()
    {
        let held = |stream: &PushedStream| 1 + stream.entries.len();
        assert!(streams.iter().map(held).sum::<usize>() <= MOST);
        let sound = streams.into_iter().filter_map(|stream| {
            let labels = Labels::new(stream.labels.ok()?);
            Some(LogStream {
                labels,
                entries: stream.entries,
            })
            .filter(|stream| !stream.entries.is_empty())
        });
        let streams: Vec<LogStream> = sound.collect();
        let mut piece = Vec::new();
        let batch = LogBatch {
            streams,
            ..LogBatch::default()
        };
        LokiPushEncoder::new(&Labels::new::<&str, &str>([])).encode(&batch, &mut piece);
        let again = read_loki_push(&piece.into(), MOST).expect("the encoder's own");
        assert_eq!(again.len(), batch.streams.len());
        for (again, before) in again.into_iter().zip(batch.streams) {
            // The encoder leaves out labels that are internal to the agent.
            let sent = before
                .labels
                .iter()
                .filter(|(name, _)| !name.starts_with("__"));
            assert_eq!(
                Labels::new(again.labels.expect("the encoder's own")),
                Labels::new(sent)
            );
            assert_eq!(again.entries, before.entries);
        }
    }
}
