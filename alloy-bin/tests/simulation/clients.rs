//! The clients that push spans and deltas to any ready member until one acknowledges them, and the endpoint for spans.

use std::net::SocketAddrV4;

use alloy_cluster::Key;
use rand::RngExt as _;
use serde_json::{Value, json};

use crate::configuration::OTLP_PORT;
use crate::evidence::Stream;
use crate::http::{self, Message};
use crate::network::CLIENTS;
use crate::promise::history::{Item, KEYS, Ms, Process, ROW_MS, Step};
use crate::promise::schedule::FAULTS_BEGIN;
use crate::wire::{EPOCH_MS, Packet, PacketKind};
use crate::world::{Event, World};

/// The keys of the two spans of each trace, and of the deltas. The number of a span is that of its trace.
pub(crate) const FIRST_SPAN: Key = KEYS;
pub(crate) const SECOND_SPAN: Key = KEYS + 1;
pub(crate) const DELTAS: Key = KEYS + 2;
/// The number of deltas in one series. Each has a hexadecimal digit of the sum, which tells how often it was added.
pub(crate) const SERIES_DELTAS: u64 = 10;

const TIMEOUT_MS: Ms = 10_000;
const RETRY_MS: Ms = 200;
const SPAN_PAUSE_MS: Ms = 500;
/// The text before the key and the number in the name of a span.
const SPAN_NAME: &str = "span-";

/// An item that a client has to push.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Push {
    item: Item,
    is_repeated: bool,
}

/// One attempt to push.
pub(crate) struct Call {
    push: Push,
    server: SocketAddrV4,
    is_sent: bool,
    received: Vec<u8>,
}

/// Returns the key of the span that gets a trace sampled. Every third trace has none.
pub(crate) fn error_span(trace: u64) -> Option<Key> {
    [Some(FIRST_SPAN), Some(SECOND_SPAN), None][trace as usize % 3]
}

/// Returns the time at which a client begins to push a trace or a delta.
pub(crate) fn push_time(number: u64) -> Ms {
    number * ROW_MS
}

/// Returns the value of a delta. The values of a series fall, so a sum that begins anew is lower than the last one.
pub(crate) fn delta_value(number: u64) -> u64 {
    16_u64.pow((SERIES_DELTAS - 1 - number % SERIES_DELTAS) as u32)
}

impl World {
    pub(crate) fn start_clients(&mut self) {
        let number = FAULTS_BEGIN / 2 / ROW_MS;
        for key in [FIRST_SPAN, DELTAS] {
            self.push_later(Item { key, number }, push_time(number));
        }
    }

    pub(crate) fn push(&mut self, push: Push) {
        let Item { key, number } = push.item;
        if key == FIRST_SPAN && !push.is_repeated {
            self.push_later(
                Item {
                    key,
                    number: number + 1,
                },
                push_time(number + 1),
            );
        }
        let mut ready = self.running();
        ready.retain(|host| self.machines[*host].member.as_ref().unwrap().is_ready);
        if ready.is_empty() {
            return self.repeat(push);
        }
        let host = ready[self.random.random_range(0..ready.len())];
        let server = SocketAddrV4::new(self.machines[host].address, OTLP_PORT);
        self.last_port += 1;
        let call = Call {
            push,
            server,
            is_sent: false,
            received: Vec::new(),
        };
        self.calls.insert(self.last_port, call);
        let client = SocketAddrV4::new(CLIENTS, self.last_port);
        self.send(None, Packet::empty(client, server, PacketKind::Syn));
        self.after(TIMEOUT_MS, Event::Timeout(self.last_port));
    }

    pub(crate) fn handle_client_packet(&mut self, by: Process, packet: Packet) {
        let port = packet.to.port();
        let Some(call) = self.calls.get_mut(&port) else {
            return;
        };
        match packet.kind {
            PacketKind::SynAck => {
                call.is_sent = true;
                let request = Packet {
                    bytes: request(call.push.item),
                    ..packet.reply(PacketKind::Data)
                };
                self.send(None, request);
            }
            PacketKind::Data => {
                call.received.extend(packet.bytes);
                match Message::take(&mut call.received) {
                    Some(answer) if answer.subject == "200" => self.finish_call(port, by),
                    Some(_) => self.give_up_call(port),
                    None => {}
                }
            }
            _ => self.give_up_call(port),
        }
    }

    pub(crate) fn give_up_call(&mut self, port: u16) {
        let Some(call) = self.close_call(port) else {
            return;
        };
        let item = call.push.item;
        self.trace(format_args!(
            "{} does not acknowledge {item:?}",
            call.server
        ));
        if call.is_sent {
            self.evidence
                .run(Stream::of_push(item))
                .unanswered
                .push(item);
        }
        self.repeat(call.push);
    }

    /// Returns the spans of a request. Their names are found in the protobuf as plain text.
    pub(crate) fn receive_spans(&mut self, step: Step, body: &[u8]) -> Vec<Item> {
        let mut spans = Vec::new();
        for rest in String::from_utf8_lossy(body).split(SPAN_NAME).skip(1) {
            let mut numbers = rest.split('-').map(|text| text.parse().unwrap());
            let (key, number) = (numbers.next().unwrap(), numbers.next().unwrap());
            let item = Item { key, number };
            self.trace(format_args!("  {item:?}"));
            if push_time(number) <= self.evidence.sources_end() {
                self.evidence.run(Stream::Spans).history.store(item, step);
                spans.push(item);
            }
        }
        spans
    }

    fn finish_call(&mut self, port: u16, by: Process) {
        let call = self.close_call(port).unwrap();
        let item @ Item { key, number } = call.push.item;
        self.trace(format_args!("{} acknowledges {item:?}", call.server));
        let is_wanted = key == DELTAS || error_span(number).is_some();
        if is_wanted && push_time(number) <= self.evidence.sources_end() {
            let step = Step { at: self.now, by };
            self.evidence
                .run(Stream::of_push(item))
                .history
                .accept(item, step);
        }
        match key {
            FIRST_SPAN => self.push_later(
                Item {
                    key: SECOND_SPAN,
                    number,
                },
                self.now + SPAN_PAUSE_MS,
            ),
            DELTAS => self.push_later(
                Item {
                    key,
                    number: number + 1,
                },
                push_time(number + 1),
            ),
            _ => {}
        }
    }

    fn close_call(&mut self, port: u16) -> Option<Call> {
        let call = self.calls.remove(&port)?;
        let client = SocketAddrV4::new(CLIENTS, port);
        self.send(None, Packet::empty(client, call.server, PacketKind::Fin));
        Some(call)
    }

    fn push_later(&mut self, item: Item, at: Ms) {
        let push = Push {
            item,
            is_repeated: false,
        };
        self.after(at.saturating_sub(self.now), Event::Push(push));
    }

    fn repeat(&mut self, push: Push) {
        let again = Push {
            is_repeated: true,
            ..push
        };
        self.after(RETRY_MS, Event::Push(again));
    }
}

fn request(Item { key, number }: Item) -> Vec<u8> {
    let nanoseconds = |number| format!("{}000000", EPOCH_MS + push_time(number));
    let resource = json!({"attributes": [attribute("service.name", "shop"), attribute("service.instance.id", "1")]});
    if key == DELTAS {
        let point = json!({
            "startTimeUnixNano": nanoseconds(number - 1),
            "timeUnixNano": nanoseconds(number),
            "asInt": delta_value(number),
            "attributes": [attribute("number", &(number / SERIES_DELTAS).to_string())],
        });
        let sum = json!({"aggregationTemporality": 1, "isMonotonic": true, "dataPoints": [point]});
        let scope = json!({"metrics": [{"name": "orders", "sum": sum}]});
        let message = json!({"resourceMetrics": [{"resource": resource, "scopeMetrics": [scope]}]});
        return http::request("POST", "/v1/metrics", &message.to_string());
    }
    let span = json!({
        "traceId": format!("{:032x}", u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835)),
        "spanId": format!("{key:016x}"),
        "name": format!("{SPAN_NAME}{key}-{number}-"),
        "status": {"code": if error_span(number) == Some(key) { 2 } else { 0 }},
    });
    let message =
        json!({"resourceSpans": [{"resource": resource, "scopeSpans": [{"spans": [span]}]}]});
    http::request("POST", "/v1/traces", &message.to_string())
}

fn attribute(key: &str, value: &str) -> Value {
    json!({"key": key, "value": {"stringValue": value}})
}
