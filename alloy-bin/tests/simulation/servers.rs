//! The HTTP servers around the agents, and the faults of the endpoints.

use rand::RngExt as _;

use crate::evidence::Stream;
use crate::http::{Answer, Message};
use crate::network::SOURCES;
use crate::promise::history::{Item, Process, Step};
use crate::promise::run::{SLOW_ANSWER_MS, SLOW_SENDER_MS};
use crate::promise::schedule::Kind;
use crate::wire::{Packet, PacketKind};
use crate::world::{Event, Host, World};

impl World {
    pub(crate) fn handle_server_packet(&mut self, (host, by): (Host, Process), packet: Packet) {
        let direction = (packet.from, packet.to);
        match packet.kind {
            PacketKind::Syn => self.send(None, packet.reply(PacketKind::SynAck)),
            PacketKind::Fin | PacketKind::Reset => _ = self.requests.remove(&direction),
            PacketKind::Data => {
                let received = self.requests.entry(direction).or_default();
                received.extend(&packet.bytes);
                let Some(request) = Message::take(received) else {
                    return;
                };
                let step = Step { at: self.now, by };
                match *packet.to.ip() {
                    SOURCES => {
                        let answer = self.serve_source(host, step, &request.subject);
                        self.send(None, with_answer(&packet, &answer));
                    }
                    _ => self.serve_endpoint(host, step, &request, &packet),
                }
            }
            PacketKind::SynAck | PacketKind::Datagram => unreachable!("a server only listens"),
        }
    }

    fn serve_endpoint(&mut self, host: Host, step: Step, request: &Message, packet: &Packet) {
        let can_fail = !request.subject.starts_with("/mirror");
        let has = |kind| can_fail && self.is_current(kind);
        let (is_away, is_flaky) = (has(Kind::Outage), has(Kind::FlakyEndpoint));
        let (is_slow, loses_answers) = (has(Kind::SlowEndpoint), has(Kind::LostAnswers));
        let (answer, spans) = match is_away || is_flaky && self.random.random_bool(0.5) {
            true => (Answer::text(503, "unavailable"), Vec::new()),
            false => self.receive(step, request),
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
        self.after(delay, Event::Answer(reply));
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
