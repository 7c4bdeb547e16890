//! The names of 0.1.0, the structs that its users build, with all of their fields, and the enums that
//! they match to the end. A field, a variant or a required method more does not compile here.
#![allow(unused_imports)]

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use alloy_cluster::testing::{check_membership, check_sharder, check_transport};
use alloy_cluster::{
    Activity, Assignment, Cluster, ClusterConfig, ClusterEvent, Driver, Error, Event, Handover,
    HandoverOptions, HandoverStats, Hint, Incoming, Key, KeyRing, KeyStatus, LINK_MAGIC,
    LinkListen, Listen, Member, Membership, Move, Node, NodeName, Origin, Phase, Rank, Rendezvous,
    Ring, STATE_BYTES_MAX, Sharder, Solo, Stats, Swim, SwimConfig, SwimStats, Timing, Transport,
    Trust, Udp, Version, View, bind, bind_with,
};
use async_trait::async_trait;

fn swim() -> SwimConfig {
    let address = SocketAddr::from(([192, 0, 2, 1], 7946));
    SwimConfig {
        cluster: "c".to_owned(),
        me: Member {
            node: Node {
                name: "n".into(),
                address,
                incarnation: 1,
            },
            phase: Phase::Joining,
            zone: "z".into(),
            weight: 100,
            version: "1".into(),
            metadata: Arc::new([]),
        },
        timing: Timing {
            watch_interval: Duration::from_secs(1),
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(500),
            suspicion: Duration::from_secs(2),
            gossip_interval: Duration::from_millis(200),
            reconnect_interval: Duration::from_secs(10),
            isolation_patience: Duration::from_secs(30),
            forget_after: Duration::from_secs(60),
        },
        seed: 1,
        keys: None,
    }
}

fn options() -> HandoverOptions {
    HandoverOptions {
        claim_timeout: Duration::from_secs(5),
        claim_patience: Duration::from_secs(30),
        resend_interval: Duration::from_millis(500),
        replicate_interval: Duration::from_millis(250),
        trust: Trust::Copy,
        unclaimed_after: Duration::from_secs(10),
        forget_after: Duration::from_secs(600),
        unknown_keys_max: 10_000,
    }
}

fn word(event: Event) -> &'static str {
    match event {
        Event::Start {
            key: _,
            state: _,
            origin,
        } => match origin {
            Origin::Fresh => "fresh",
            Origin::Handed { from: _ } => "handed",
            Origin::Replica {
                of: _,
                last_heard: _,
            } => "replica",
            Origin::Restored => "restored",
        },
        Event::Stop { key: _ } => "stop",
    }
}

fn words(phase: Phase, trust: Trust, activity: Activity, links: LinkListen) -> [&'static str; 4] {
    [
        match phase {
            Phase::Joining => "joining",
            Phase::Active => "active",
            Phase::Leaving => "leaving",
        },
        match trust {
            Trust::Copy => "copy",
            Trust::Members => "members",
        },
        match activity {
            Activity::Idle => "idle",
            Activity::Claiming => "claiming",
            Activity::Acting => "acting",
            Activity::Stopping => "stopping",
        },
        match links {
            LinkListen::Own => "own",
            LinkListen::Shared => "shared",
        },
    ]
}

/// A rule, a membership and a transport of one's own have the methods that 0.1.0 required.
struct Nobody(NodeName);

impl Sharder for Nobody {
    fn rank(&self, _key: Key, _view: &View, _count: usize, out: &mut Rank) {
        out.clear();
    }
}

#[async_trait]
impl Membership for Nobody {
    fn me(&self) -> &NodeName {
        &self.0
    }
    fn view(&self) -> Arc<View> {
        Arc::new(View::new(0, Vec::new()))
    }
    async fn changed(&self, _seen: u64) -> Arc<View> {
        std::future::pending().await
    }
    async fn set_phase(&self, _phase: Phase) {}
    async fn set_metadata(&self, _metadata: &[u8]) -> Result<(), Error> {
        Ok(())
    }
    async fn leave(&self) {}
}

#[async_trait]
impl Transport for Nobody {
    async fn send(&self, _to: SocketAddr, _packet: &[u8]) -> io::Result<()> {
        Ok(())
    }
    async fn receive(&self, _buffer: &mut [u8]) -> io::Result<(usize, SocketAddr)> {
        std::future::pending().await
    }
    fn local_address(&self) -> SocketAddr {
        SocketAddr::from(([192, 0, 2, 1], 7946))
    }
}
