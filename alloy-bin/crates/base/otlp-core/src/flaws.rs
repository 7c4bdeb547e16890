//! Finds items that are well-formed, but harm a backend or make it refuse the whole request.

use super::schema::{self, Kind, Message};
use alloy_formats::proto::otlp::data_point;
use alloy_formats::protobuf::put_message;
use alloy_formats::protobuf::tag::delimited;
use alloy_formats::telemetry::{AHEAD_MS_MAX, OtlpBatch, Signal};
use alloy_formats::wire::{Field, Fields};

/// A message without its flawed items, and their numbers.
#[derive(Debug)]
pub struct Screened {
    /// The other items. Those that its consumers drop are reported to the sender of the whole message.
    pub batch: OtlpBatch,
    /// The number of data points that are more than ten minutes ahead.
    pub ahead: u32,
    /// The number of items with an ID of a wrong length, also in a link or an exemplar.
    pub invalid_ids: u32,
}

/// Removes the flawed items of a message that was checked before. Returns `None` if there are none.
pub fn screen_otlp(batch: &OtlpBatch, now_ms: i64) -> Option<Screened> {
    let latest_ms = u64::try_from(now_ms + AHEAD_MS_MAX).unwrap_or_default();
    let mut screen = Screen {
        // Loki and the stores of traces refuse at most the item itself.
        latest_ns: (batch.signal == Signal::Metrics).then_some(latest_ms.saturating_mul(1_000_000)),
        kept: 0,
        ahead: 0,
        invalid_ids: 0,
    };
    let request = schema::request(batch.signal);
    if !screen.has_flaw(request, &batch.body) {
        return None;
    }
    let mut body = Vec::with_capacity(batch.body.len());
    screen.copy(request, &batch.body, &mut body);
    Some(Screened {
        batch: OtlpBatch {
            body: body.into(),
            items: screen.kept,
            ..batch.clone()
        },
        ahead: screen.ahead,
        invalid_ids: screen.invalid_ids,
    })
}

enum Flaw {
    Ahead,
    InvalidId,
}

/// The rule for one message, and the numbers of the items that were copied or left out.
struct Screen {
    latest_ns: Option<u64>,
    kept: u32,
    ahead: u32,
    invalid_ids: u32,
}

impl Screen {
    fn has_flaw(&self, message: &'static Message, bytes: &[u8]) -> bool {
        if message.is_item() {
            return self.flaw(message, bytes).is_some();
        }
        Fields::of(bytes).flatten().any(|(number, value)| {
            holding_items(message, number, value)
                .is_some_and(|(inner, inside)| self.has_flaw(inner, inside))
        })
    }

    /// Returns the first flaw of an item, or of a message in it.
    fn flaw(&self, message: &'static Message, bytes: &[u8]) -> Option<Flaw> {
        for (number, value) in Fields::of(bytes).flatten() {
            let Some(field) = message.field(number) else {
                continue;
            };
            let flaw = match (field.kind, value) {
                (Kind::Id, Field::Bytes(id)) => (!field.takes_id(id)).then_some(Flaw::InvalidId),
                (Kind::Fixed64, Field::Fixed64(time_ns))
                    if message.is_item() && number == data_point::TIME_UNIX_NANO =>
                {
                    self.latest_ns
                        .is_some_and(|latest_ns| time_ns > latest_ns)
                        .then_some(Flaw::Ahead)
                }
                (Kind::Message(inner), Field::Bytes(inside)) if inner.is_link_or_exemplar() => {
                    self.flaw(inner, inside)
                }
                _ => None,
            };
            if flaw.is_some() {
                return flaw;
            }
        }
        None
    }

    /// Copies a message without its flawed items, and without the messages in it that have no other items.
    fn copy(&mut self, message: &'static Message, bytes: &[u8], out: &mut Vec<u8>) {
        for field in Fields::whole(bytes).flatten() {
            match holding_items(message, field.number, field.value) {
                None => out.extend_from_slice(field.whole),
                Some((inner, inside)) if inner.is_item() => match self.flaw(inner, inside) {
                    Some(Flaw::Ahead) => self.ahead += 1,
                    Some(Flaw::InvalidId) => self.invalid_ids += 1,
                    None => {
                        self.kept += 1;
                        out.extend_from_slice(field.whole);
                    }
                },
                Some((inner, inside)) => {
                    let (begin, kept) = (out.len(), self.kept);
                    put_message(out, delimited(field.number), inside.len(), |out| {
                        self.copy(inner, inside, out)
                    });
                    if self.kept == kept {
                        out.truncate(begin);
                    }
                }
            }
        }
    }
}

/// Returns the type and the content of a field that is an item, or may have items.
fn holding_items<'b>(
    message: &'static Message,
    number: u64,
    value: Field<'b>,
) -> Option<(&'static Message, &'b [u8])> {
    match (message.field(number)?.kind, value) {
        (Kind::Message(inner), Field::Bytes(inside)) if inner.is_item() || inner.has_items() => {
            Some((inner, inside))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{otlp_from_json, print_otlp};

    const NOW_MS: i64 = 1_000;

    /// Checks that of two items, which stand for `ITEMS` in the message, only the flawed one is removed.
    #[track_caller]
    fn check(signal: Signal, around: &str, [flawed, sound]: [&str; 2], expected: (u32, u32)) {
        let message = |items: &str| {
            otlp_from_json(signal, around.replace("ITEMS", items).as_bytes(), 1 << 20).unwrap()
        };
        assert!(screen_otlp(&message(sound), NOW_MS).is_none());
        let both = screen_otlp(&message(&format!("{flawed},{sound}")), NOW_MS).unwrap();
        assert_eq!((both.ahead, both.invalid_ids), expected);
        assert_eq!(
            (print_otlp(&both.batch), both.batch.items),
            (print_otlp(&message(sound)), 1)
        );
        let alone = screen_otlp(&message(flawed), NOW_MS).unwrap();
        assert!(alone.batch.body.is_empty());
    }

    fn metric(kind: &str) -> String {
        format!(
            r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{{"name":"m","{kind}":{{"dataPoints":[ITEMS]}}}}]}}]}}]}}"#
        )
    }

    #[test]
    fn points_of_each_type_are_removed_if_they_are_more_than_ten_minutes_ahead() {
        let points = [
            r#"{"timeUnixNano":601000000001}"#,
            r#"{"timeUnixNano":601000000000}"#,
        ];
        for kind in [
            "gauge",
            "sum",
            "histogram",
            "exponentialHistogram",
            "summary",
        ] {
            check(Signal::Metrics, &metric(kind), points, (1, 0));
        }
    }

    #[test]
    fn items_of_each_signal_are_removed_if_an_id_has_a_wrong_length() {
        let spans = r#"{"resourceSpans":[{"scopeSpans":[{"spans":[ITEMS]}]}]}"#;
        let logs = r#"{"resourceLogs":[{"scopeLogs":[{"logRecords":[ITEMS]}]}]}"#;
        let sound = r#"{"traceId":"0102030405060708090a0b0c0d0e0f10","spanId":"0102030405060708","parentSpanId":""}"#;
        let (trace, span) = (r#"{"traceId":"0102030405060708"}"#, r#"{"spanId":"01"}"#);
        let link = format!(r#"{{"links":[{trace}]}}"#);
        for flawed in [trace, span, r#"{"parentSpanId":"01"}"#, &link] {
            check(Signal::Traces, spans, [flawed, sound], (0, 1));
        }
        check(Signal::Logs, logs, [trace, sound], (0, 1));
        let points = [span, sound].map(|exemplar| format!(r#"{{"exemplars":[{exemplar}]}}"#));
        check(
            Signal::Metrics,
            &metric("sum"),
            [&points[0], &points[1]],
            (0, 1),
        );
    }
}
