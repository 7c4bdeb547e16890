//! Tests of members whose peers do not confirm a report. A key that moves too early overtakes its backlog only if a report is slower
//! than the handover, which few seeds reach.

use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_cluster::delivery::{DeliveryOptions, KeyEvent, Outbox};
use alloy_cluster::membership::{Swim, SwimConfig, Timing};
use alloy_cluster::{Member, Node, View};

use super::SUITE;
use super::disk::Disk;
use super::schedule::Schedule;

#[test]
fn a_key_with_a_backlog_moves_only_after_the_wait_for_confirmations() {
    let start = Instant::now();
    let mut options = DeliveryOptions::default();
    options.copies = false;
    let mut outbox = Outbox::open(start, "a".into(), options, 0, Disk::new(0)).unwrap();
    outbox.dispatcher_mut().set_view(start, view_of_two(start));
    outbox.append(start, 7, &["row".into()], None).unwrap();
    outbox.syncer().sync(0).unwrap();

    let stop_ms = 12_000;
    let stopped_ms = (0..20_000).step_by(100).find(|&ms| {
        let now = start + Duration::from_millis(ms);
        if ms == stop_ms {
            outbox.stop_key(now, 7);
        }
        outbox.advance(now);
        outbox.poll_event() == Some(KeyEvent::Stopped(7))
    });
    let waited_ms = stopped_ms.unwrap() - stop_ms;
    assert!((1000..1500).contains(&waited_ms), "{waited_ms} ms");
}

#[test]
fn an_adoption_waits_for_a_member_that_misses_reports_for_two_seconds_but_not_for_ever() {
    for link_end_ms in [42_000, 80_000] {
        let schedule = Schedule::parse(&format!(
            "seed 142000, 3 members
             20000 to 42000 ms: Outage (0)
             39999 to {link_end_ms} ms: OneWayLink (1)
             40000 to 50000 ms: Restart (0)"
        ));
        let verdict = SUITE.check(&SUITE.simulate(&schedule.unwrap()));
        assert_eq!(verdict.violations, [""; 0]);
        let has_lost_nothing = verdict.totals.counts().any(|count| count == ("Lost", 0));
        assert!(has_lost_nothing || link_end_ms > 43_000);
    }
}

/// Returns the view of the member `a` after it has met `b`, so that it knows the version of `b`.
fn view_of_two(now: Instant) -> Arc<View> {
    let addresses = [1, 2].map(|port| ([127, 0, 0, 1], port).into());
    let mut nodes = [(0, "a"), (1, "b")].map(|(index, name)| {
        let config = SwimConfig {
            cluster: "simulated".into(),
            me: Member::new(Node::new(name, addresses[index])),
            timing: Timing::lan(),
            seed: 0,
            keys: None,
        };
        Swim::new(now, config).unwrap()
    });
    nodes[0].handle_join(now, &addresses[1..]);
    for turn in 0..20 {
        let (from, to) = (turn % 2, 1 - turn % 2);
        let now = now + Duration::from_millis(50 * turn as u64);
        nodes[from].handle_timeout(now);
        while let Some((_, packet)) = nodes[from].poll_packet() {
            nodes[to].handle_packet(now, addresses[from], &packet);
        }
    }
    nodes[0].view().clone()
}
