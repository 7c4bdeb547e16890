//! The HTTP servers around the agents, and the faults of the endpoints.

use rand::RngExt as _;

use crate::configuration::FAILING_TENANT;
use crate::evidence::Stream;
use crate::http::{Answer, Message};
use crate::network::SOURCES;
use crate::promise::history::{Item, Ms, Process, Step};
use crate::promise::run::{SLOW_ANSWER_MS, SLOW_SENDER_MS};
use crate::promise::schedule::Kind;
use crate::store::targets_of;
use crate::wire::{Packet, PacketKind};
use crate::world::{Event, Host, World};

/// The time in which a connection to a server opens on a healthy network.
const HANDSHAKE_MS: Ms = 2;

/// A request to an endpoint.
pub(crate) struct Visit {
    host: Host,
    by: Process,
    request: Message,
    /// The last packet of the request.
    packet: Packet,
    /// The time that the answer takes from a distant store.
    way_back_ms: Ms,
}

/// The token bucket of a store, which allows a burst of one second, and the requests that it has taken and refused.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct RateLimit {
    /// The time at which the bucket is full again.
    full_at: Ms,
    pub(crate) taken: u64,
    pub(crate) refused: u64,
}

impl RateLimit {
    /// Returns false if the request exceeds the limit.
    fn take(&mut self, now: Ms, per_second: u64) -> bool {
        let full_at = self.full_at.max(now) + 1000 / per_second;
        if full_at > now + 1000 {
            self.refused += 1;
            return false;
        }
        self.full_at = full_at;
        self.taken += 1;
        true
    }
}

impl World {
    pub(crate) fn handle_server_packet(&mut self, (host, by): (Host, Process), packet: Packet) {
        let direction = (packet.from, packet.to);
        match packet.kind {
            PacketKind::Syn => {
                self.opened.insert(direction, self.now);
                self.send(None, packet.reply(PacketKind::SynAck));
            }
            PacketKind::Fin | PacketKind::Reset => _ = self.requests.remove(&direction),
            PacketKind::Data => {
                let received = self.requests.entry(direction).or_default();
                received.extend(&packet.bytes);
                let Some(request) = Message::take(received) else {
                    return;
                };
                let step = Step { at: self.now, by };
                let opened = self.opened.remove(&direction);
                let began = opened.filter(|at| self.now <= at + HANDSHAKE_MS);
                match *packet.to.ip() {
                    SOURCES => {
                        let began = began.unwrap_or(self.now);
                        let answer = self.serve_source(host, step, began, &request.subject);
                        self.send(None, with_answer(&packet, &answer));
                    }
                    _ => self.begin_visit(Visit {
                        host,
                        by,
                        request,
                        packet,
                        way_back_ms: 0,
                    }),
                }
            }
            PacketKind::SynAck | PacketKind::Datagram => unreachable!("a server only listens"),
        }
    }

    /// Serves a request at once, unless the store is distant or busy.
    fn begin_visit(&mut self, mut visit: Visit) {
        if visit.request.subject != "/samples" || self.is_current(Kind::Outage) {
            return self.serve_endpoint(&visit);
        }
        let mut arrival = self.now;
        if let Some(distance) = self.current(Kind::DistantStore) {
            visit.way_back_ms = self.random.random_range(0..distance.choice);
            arrival += distance.choice - visit.way_back_ms;
            self.note_request(visit.by, &visit.request.body, distance.choice);
        }
        if let Some(capacity) = self.current(Kind::LimitedStore) {
            self.store_free_at = self.store_free_at.max(arrival) + 1000 / capacity.choice;
            let wait_ms = self.store_free_at - arrival;
            self.evidence.longest_wait_ms = self.evidence.longest_wait_ms.max(wait_ms);
            arrival += wait_ms;
        }
        match arrival - self.now {
            0 => self.serve_endpoint(&visit),
            delay => self.after(delay, Event::Visit(visit)),
        }
    }

    pub(crate) fn serve_endpoint(&mut self, visit: &Visit) {
        let (host, request, packet) = (visit.host, &visit.request, &visit.packet);
        let step = Step {
            at: self.now,
            by: visit.by,
        };
        let can_fail = !request.subject.starts_with("/mirror");
        let has = |kind| can_fail && self.is_current(kind);
        let (is_slow, loses_answers) = (has(Kind::SlowEndpoint), has(Kind::LostAnswers));
        let (answer, spans) = match can_fail.then(|| self.failure(visit)).flatten() {
            Some(failure) => (failure, Vec::new()),
            None => self.receive(step, request),
        };
        let is_answer_lost = loses_answers && self.random.random_bool(0.2);
        self.trace(format_args!(
            "m{host} sends {} bytes to {}: {} {}{}",
            request.body.len(),
            request.subject,
            answer.status,
            answer.body,
            if is_answer_lost {
                " (the answer is lost)"
            } else {
                ""
            }
        ));
        let delay = match self.has_fault(host, &[Kind::SlowSender]) {
            true => SLOW_SENDER_MS,
            false if is_slow => SLOW_ANSWER_MS,
            false => 2,
        };
        if delay == SLOW_SENDER_MS && request.subject == "/samples" {
            self.note_slow_request(host, &targets_of(&request.body));
        }
        // A member gives up the request of a slow sender when its WAL has to pause.
        let is_given_up =
            delay == SLOW_SENDER_MS || self.evidence.given_up.contains(&(step.by, step.at));
        if !spans.is_empty() && (is_answer_lost || is_given_up) {
            self.evidence.run(Stream::Spans).unanswered.extend(spans);
        }
        let reply = match is_answer_lost {
            true => packet.reply(PacketKind::Reset),
            false => with_answer(packet, &answer),
        };
        self.after(delay + visit.way_back_ms, Event::Answer(reply));
    }

    /// Returns the answer to a request that a fault keeps from being stored.
    fn failure(&mut self, visit: &Visit) -> Option<Answer> {
        let error_percent = self.current(Kind::RareErrors).map(|fault| fault.choice);
        if self.is_current(Kind::Outage)
            || self.is_current(Kind::FlakyEndpoint) && self.random.random_bool(0.5)
            || error_percent.is_some_and(|percent| self.random.random_range(0..100) < percent)
        {
            return Some(Answer::text(503, "unavailable"));
        }
        if let Some(limit) = self.current(Kind::RateLimit)
            && !self.evidence.rate_limit.take(self.now, limit.choice)
        {
            return Some(Answer::text(429, "request rate limit exceeded"));
        }
        // Snappy makes one byte of an empty message.
        if self.has_fault(visit.host, &[Kind::FailingGateway]) && visit.request.body.len() > 1 {
            return Some(Answer::text(500, "no ingester can be reached"));
        }
        let is_closed = visit.request.tenant.as_deref() == Some(FAILING_TENANT);
        (is_closed && self.is_current(Kind::FailingTenant))
            .then(|| Answer::text(429, "ingestion rate limit exceeded"))
    }

    /// Returns the answer, and the stored spans, which are the only items that an endpoint would store again.
    fn receive(&mut self, step: Step, request: &Message) -> (Answer, Vec<Item>) {
        let body = &request.body;
        match request.subject.as_str() {
            "/samples" => (
                self.receive_samples(Stream::Samples, step, body),
                Vec::new(),
            ),
            "/mirror" => (self.receive_samples(Stream::Mirror, step, body), Vec::new()),
            "/lines" => (
                self.receive_lines(Stream::SharedLines, step, body),
                Vec::new(),
            ),
            "/mirror/lines" => (
                self.receive_lines(Stream::MirroredLines, step, body),
                Vec::new(),
            ),
            "/v1/traces" => (Answer::text(200, ""), self.receive_spans(step, body)),
            // The exporter of OTLP also sends empty requests for the signals that it does not get.
            _ => (Answer::text(404, "not found"), Vec::new()),
        }
    }
}

fn with_answer(request: &Packet, answer: &Answer) -> Packet {
    Packet {
        bytes: answer.encode(),
        ..request.reply(PacketKind::Data)
    }
}
