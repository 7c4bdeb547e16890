//! Packets and states of released versions: this version reads them, and writes the same packets to nodes whose versions it
//! does not know yet.

use std::net::IpAddr;
use std::num::NonZeroU8;
use std::time::{Duration, Instant};

use foca::{Member as Known, Message, State};

use super::screen::screen;
use super::sync::{FullState, SyncKind};
use crate::membership::node::{Identity, Life};
use crate::membership::wire::codec::{self, Attributes};
use crate::membership::wire::packet::{self, Head, PacketKind, cluster_hash};
use crate::membership::wire::recorded::{
    Received, SESSION_0_2_0, SESSION_0_3_0, SESSION_0_4_0, SESSION_0_5_0, SESSION_0_6_0,
    SESSION_20F842F, recorded, session,
};
use crate::membership::wire::seal::{KeyRing, Sealer};
use crate::membership::wire::versions::Versions;
use crate::membership::{ClusterEvent, Member, Node, Phase, Refused, Swim, SwimConfig, Timing};

const CLUSTER: &str = "recorded";

fn identity(name: &str, last: u8, incarnation: u64, renewal: u16) -> Identity {
    let ip: IpAddr = if name == "six" {
        "fd00::6".parse().expect("valid")
    } else {
        [10, 0, 0, last].into()
    };
    Identity::new(Life {
        name: name.into(),
        address: (ip, 7946).into(),
        incarnation,
        renewal,
    })
}

fn a() -> Identity {
    identity("a", 1, 1_766_000_000_001, 0)
}

fn b() -> Identity {
    identity("b", 2, 7, 1)
}

fn c() -> Identity {
    identity("c", 3, 9, 0)
}

fn attributes() -> Attributes {
    Attributes {
        name: "a".into(),
        incarnation: 1_766_000_000_001,
        revision: 3,
        phase: Phase::Active,
        weight: 250,
        zone: "zone-1".into(),
        version: "0.1.0".into(),
        metadata: b"configuration"[..].into(),
    }
}

fn sealer(ring: Option<KeyRing>) -> Sealer {
    Sealer::new(ring, 1, &a().node())
}

/// Opens a recorded packet, checks that this version writes the same one, and returns the payload.
fn payload(name: &str, kind: PacketKind) -> Vec<u8> {
    let ring = name
        .ends_with("-sealed")
        .then(|| KeyRing::new(NonZeroU8::MIN.saturating_add(2), [7; 32]));
    let packet = recorded(name);
    let cluster = cluster_hash(CLUSTER);
    let opened = packet::open(
        &mut sealer(ring.clone()),
        Versions::SPOKEN,
        cluster,
        &packet,
    );
    let opened = opened.unwrap_or_else(|error| panic!("{name}: {error:?}"));
    assert_eq!((opened.kind, opened.digest), (kind, 99), "{name}");
    assert_eq!(
        opened.speaks,
        Versions {
            lowest: 1,
            highest: 1
        },
        "{name}"
    );
    let head = Head {
        version: 1,
        speaks: Versions::SPOKEN,
        cluster,
        kind,
        digest: 99,
    };
    if ring.is_none() {
        assert_eq!(
            packet::seal(&mut sealer(None), head, &opened.payload),
            packet,
            "{name}"
        );
    }
    opened.payload.into_owned()
}

#[test]
fn packets_of_the_protocol() {
    let target = c;
    for (name, message) in [
        ("ping", Message::Ping(17)),
        ("ack", Message::Ack(17)),
        (
            "ping-request",
            Message::PingReq {
                target: target(),
                probe_number: 18,
            },
        ),
        (
            "indirect-ping",
            Message::IndirectPing {
                origin: target(),
                probe_number: 18,
            },
        ),
        (
            "indirect-ack",
            Message::IndirectAck {
                target: target(),
                probe_number: 18,
            },
        ),
        (
            "forwarded-ack",
            Message::ForwardedAck {
                origin: target(),
                probe_number: 18,
            },
        ),
        ("feed", Message::Feed),
        ("gossip", Message::Gossip),
        ("turn-undead", Message::TurnUndead),
    ] {
        let payload = payload(&format!("packet/{name}"), PacketKind::Swim);
        let screened = screen(&"b".into(), &payload).expect(name);
        let header = screened.header;
        assert_eq!(
            (header.src, header.src_incarnation, header.dst),
            (a(), 5, b()),
            "{name}"
        );
        assert_eq!(header.message, message, "{name}");
        let six = identity("six", 6, 8, 2);
        assert_eq!(
            screened.members,
            [
                Known::new(c(), 4, State::Suspect),
                Known::new(six, 4, State::Down)
            ]
        );
        let mut item = Vec::new();
        attributes().encode(&mut item);
        assert!(
            payload.ends_with(&item),
            "{name}: the attributes are the last"
        );
    }
    let payload = payload("packet/announce", PacketKind::Swim);
    let screened = screen(&"b".into(), &payload).expect("announce");
    assert_eq!(screened.header.message, Message::Announce);
    assert_eq!(screened.header.dst, identity("b", 2, 0, 0));
}

#[test]
fn accusations_probes_and_heartbeats() {
    for suffix in ["", "-sealed"] {
        let accusation = payload(&format!("packet/accuse{suffix}"), PacketKind::Accuse);
        let mut rest = &accusation[..];
        assert_eq!(codec::take_identity(&mut rest), Ok(b()));
        assert_eq!(codec::take_u16(&mut rest), Ok(5));
        assert_eq!(codec::take_identity(&mut rest), Ok(a()));
        let watch = payload(&format!("packet/watch{suffix}"), PacketKind::Watch);
        let mut rest = &watch[..];
        assert_eq!(codec::take_identity(&mut rest), Ok(b()));
        assert_eq!(codec::take_identity(&mut rest), Ok(a()));
        let beat = payload(&format!("packet/beat{suffix}"), PacketKind::Beat);
        assert_eq!(
            beat,
            [b().tag().to_le_bytes(), a().tag().to_le_bytes()].concat()
        );
    }
}

#[test]
fn full_states() {
    for (name, kind) in [
        ("state/ask", SyncKind::Ask),
        ("state/answer", SyncKind::Answer),
    ] {
        let state = FullState::decode(&recorded(name)).expect(name);
        assert_eq!(state.kind, kind);
        assert_eq!(
            state.members,
            [Known::new(c(), 4, State::Suspect), Known::alive(a())]
        );
        assert_eq!(*state.attributes[0], attributes());
        assert_eq!(state.encode(), recorded(name));
    }
}

#[test]
fn the_members_of_sessions_with_older_protocols_are_refused() {
    let first = include_str!("../../fixtures/0.1.0/session.txt");
    check_refusal((first, 100), |_| false, "0.1.0");
    check_refusal((SESSION_20F842F, 100), |_| false, "0.1.0");
    check_refusal((SESSION_0_2_0, 100), |_| false, "0.2.0");
}

#[test]
fn the_caller_can_refuse_a_program_with_the_same_protocol() {
    // In this session, `c` shows its version only in packets, and those for another life of `a` are ignored.
    let session = (SESSION_0_5_0, 1_798_805_358_357);
    check_refusal(session, |version| version == "0.5.0", "0.5.0");
}

fn check_refusal(
    (text, own_incarnation): (&'static str, u64),
    is_too_old: fn(&str) -> bool,
    version: &str,
) {
    let start = Instant::now();
    let mut swim = swim_of_a(start, own_incarnation);
    swim.refuse_older_programs(is_too_old);
    for received in session(text) {
        receive(
            &mut swim,
            start + Duration::from_millis(received.at_ms),
            &received,
        );
        let view = swim.view();
        assert!(!view.is_admitted(&"b".into()) && !view.is_admitted(&"c".into()));
    }
    // A view that has just changed is renewed by a timer.
    swim.handle_timeout(start + Duration::from_secs(20));
    assert_eq!((swim.view().members().len(), swim.is_joined()), (1, false));
    let expected = format!("runs version {version:?}, which is too old");
    let mut events = std::iter::from_fn(|| swim.poll_event());
    assert!(events.any(
        |event| matches!(event, ClusterEvent::Problem(it) if it.to_string().contains(&expected))
    ));
}

#[test]
fn a_session_of_0_3_0() {
    check_session(SESSION_0_3_0, 1_798_625_824_171, "0.3.0");
}

#[test]
fn a_session_of_0_4_0() {
    check_session(SESSION_0_4_0, 1_798_740_487_577, "0.4.0");
}

#[test]
fn a_session_of_0_5_0() {
    check_session(SESSION_0_5_0, 1_798_805_358_357, "0.5.0");
}

#[test]
fn a_session_of_0_6_0() {
    check_session(SESSION_0_6_0, 1_799_507_904_737, "0.6.0");
}

/// Two agents joined, and `c` left. No timer runs, because nobody would answer this node's probes.
fn check_session(text: &'static str, own_incarnation: u64, version: &str) {
    let start = Instant::now();
    let mut swim = swim_of_a(start, own_incarnation);
    swim.refuse_older_programs(|version| version == "0.2.0");
    // The others repeat the attributes of the real `a`. This node's must be newer, or it would
    // take them for those of an earlier run, and continue under another incarnation.
    for revision in 0..10 {
        swim.set_metadata(start, &[revision]).expect("it is short");
    }
    let mut most_members = 0;
    for received in session(text) {
        receive(
            &mut swim,
            start + Duration::from_millis(received.at_ms),
            &received,
        );
        most_members = most_members.max(swim.view().members().len());
    }
    assert_eq!(swim.refused(), Refused::default());
    assert_eq!(
        (most_members, swim.view().members().len()),
        (3, 2),
        "{:?}",
        swim.view()
    );
    let view = swim.view();
    let b = view.member(&"b".into()).expect("b stays");
    assert_eq!(b.phase, Phase::Active);
    assert_eq!(&*b.version, version);
    let events: Vec<_> = std::iter::from_fn(|| swim.poll_event()).collect();
    let has_left = events
        .iter()
        .any(|event| matches!(event, ClusterEvent::MemberLeft(node) if node.name.as_str() == "c"));
    assert!(has_left, "{events:?}");
}

fn node(name: &str, last: u8, incarnation: u64) -> Node {
    Node {
        name: name.into(),
        address: ([10, 0, 0, last], 7946).into(),
        incarnation,
    }
}

fn swim_of_a(now: Instant, incarnation: u64) -> Swim {
    let me = Member {
        phase: Phase::Active,
        ..Member::new(node("a", 1, incarnation))
    };
    let config = SwimConfig {
        cluster: CLUSTER.into(),
        me,
        timing: Timing::lan(),
        seed: 1,
        keys: None,
    };
    Swim::new(now, config).expect("valid")
}

/// Passes on packets and states. The messages of channels are not for the membership protocol.
fn receive(swim: &mut Swim, now: Instant, received: &Received) {
    let last = received.from.as_bytes()[0] - b'a' + 1;
    match received.kind {
        "packet" => swim.handle_packet(now, ([10, 0, 0, last], 7946).into(), &received.bytes),
        "state" => swim.handle_message(now, &received.from.into(), &received.bytes),
        _ => {}
    }
}
