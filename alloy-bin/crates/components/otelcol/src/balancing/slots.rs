//! Slots: each trace or service belongs to one of them, and each slot to one endpoint.

use std::sync::{Arc, Mutex, PoisonError};

use http::Uri;

use alloy_config::{ConversionError, FromValue, Value};
use alloy_delivery::Backends;
use alloy_formats::telemetry::{OtlpBatch, Signal, random};
use alloy_otlp_core::group_otlp;

/// The number of slots. Each slot has its own requests, at most five in a second while they are small. With 10 endpoints,
/// each of them has 6 or 7 slots.
pub(crate) const SLOTS: usize = 64;

/// The argument `routing_key`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Routing {
    TraceId,
    Service,
}

impl FromValue for Routing {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        ConversionError::one_of(
            value,
            &[("traceID", Routing::TraceId), ("service", Routing::Service)],
        )
    }

    fn told(&self) -> Option<String> {
        Some(
            if *self == Routing::TraceId {
                "\"traceID\""
            } else {
                "\"service\""
            }
            .to_owned(),
        )
    }
}

impl Routing {
    /// Returns the function that splits a message by slots.
    pub(crate) fn split(self) -> fn(&OtlpBatch) -> Vec<(u64, OtlpBatch)> {
        match self {
            Routing::Service => |batch| {
                group_otlp(batch, |resource, _| {
                    slot_of(resource.text("service.name").unwrap_or_default().as_bytes())
                })
            },
            Routing::TraceId => |batch| {
                // Log records without a trace may go anywhere.
                let other = random() % SLOTS as u64;
                group_otlp(batch, |_, id| {
                    if id.iter().all(|byte| *byte == 0) {
                        other
                    } else {
                        slot_of(id)
                    }
                })
            },
        }
    }
}

fn slot_of(key: &[u8]) -> u64 {
    twox_hash::XxHash64::oneshot(0, key) % SLOTS as u64
}

/// The URLs of an endpoint, in the order of [`Signal::ALL`].
pub(crate) type Urls = [Uri; 3];

/// The endpoints that are known now, by slot.
#[derive(Debug, Default)]
pub(crate) struct Slots(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    names: Vec<String>,
    /// Empty as long as no endpoint is known.
    slots: Vec<Arc<Urls>>,
}

impl Slots {
    /// Sets the endpoints. Returns true if they have changed.
    pub(crate) fn set(&self, mut endpoints: Vec<(String, Urls)>) -> bool {
        endpoints.sort_by(|(one, _), (other, _)| one.cmp(other));
        endpoints.dedup_by(|(one, _), (other, _)| one == other);
        let names: Vec<String> = endpoints.iter().map(|(name, _)| name.clone()).collect();
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.names == names {
            return false;
        }
        let urls: Vec<Arc<Urls>> = endpoints
            .into_iter()
            .map(|(_, urls)| Arc::new(urls))
            .collect();
        state.slots = assign(&names)
            .into_iter()
            .map(|index| urls[index].clone())
            .collect();
        state.names = names;
        true
    }

    /// Returns the names of the endpoints.
    pub(crate) fn names(&self) -> Vec<String> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .names
            .clone()
    }

    fn url(&self, slot: u64, signal: Signal) -> Option<Uri> {
        let state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Some(state.slots.get(slot as usize % SLOTS)?[signal as usize].clone())
    }
}

/// Returns an endpoint for each slot. All agents with the same endpoints get the same result, no endpoint has more than
/// its share, and most slots stay when an endpoint comes or goes.
fn assign(names: &[String]) -> Vec<usize> {
    if names.is_empty() {
        return Vec::new();
    }
    let share = SLOTS.div_ceil(names.len());
    let mut counts = vec![0; names.len()];
    let choose = |slot: usize| {
        let draw =
            |index: &usize| twox_hash::XxHash64::oneshot(slot as u64, names[*index].as_bytes());
        let free = (0..names.len()).filter(|index| counts[*index] < share);
        let best = free
            .max_by_key(draw)
            .expect("the shares of all endpoints are enough for all slots");
        counts[best] += 1;
        best
    };
    (0..SLOTS).map(choose).collect()
}

/// The endpoints of one signal.
#[derive(Debug)]
pub(crate) struct OfSignal {
    pub(crate) slots: Arc<Slots>,
    pub(crate) signal: Signal,
    /// The settings of the resolver, as text.
    pub(crate) source: String,
}

impl Backends for OfSignal {
    fn url(&self, lane: u64) -> Option<Uri> {
        self.slots.url(lane, self.signal)
    }

    fn source(&self) -> String {
        self.source.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_tools::{message, span};

    fn names(count: usize) -> Vec<String> {
        (0..count)
            .map(|index| format!("10.0.0.{index}:4317"))
            .collect()
    }

    #[test]
    fn endpoints_have_equal_shares_and_keep_most_of_them() {
        for count in 1..=20 {
            let before = assign(&names(count));
            let slots_of = |index| before.iter().filter(|owner| **owner == index).count();
            assert!(
                (0..count).all(|index| slots_of(index) <= SLOTS.div_ceil(count)),
                "{count}"
            );
            let after = assign(&names(count + 1));
            let moved = before
                .iter()
                .zip(&after)
                .filter(|(before, after)| before != after)
                .count();
            assert!(
                moved <= 2 * SLOTS / (count + 1) + 8,
                "{moved} slots have moved from {count} endpoints"
            );
        }
        assert!(assign(&[]).is_empty());
        assert!(
            assign(&names(SLOTS + 9))
                .iter()
                .all(|index| *index < SLOTS + 9)
        );
    }

    #[test]
    fn a_trace_has_one_slot_and_so_has_a_service() {
        let one = span(r#""traceId":"01010101010101010101010101010101","name":"a""#);
        let other = span(r#""traceId":"01010101010101010101010101010101","name":"b""#);
        let split = Routing::TraceId.split();
        assert_eq!(split(&one)[0].0, split(&other)[0].0);
        let service = |name: &str| {
            let text = format!(
                r#"{{"resourceLogs":[{{"resource":{{"attributes":[{{"key":"service.name","value":{{"stringValue":"{name}"}}}}]}},"scopeLogs":[{{"logRecords":[{{}},{{}}]}}]}}]}}"#
            );
            Routing::Service.split()(&message(Signal::Logs, &text))
        };
        assert_eq!(
            (service("a").len(), service("a")[0].0),
            (1, service("a")[0].0)
        );
        let slots: std::collections::BTreeSet<u64> = (0..200)
            .map(|index| service(&index.to_string())[0].0)
            .collect();
        assert!(slots.len() > 40, "{slots:?}");
    }
}
