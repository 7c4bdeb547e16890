//! Names of clusters, which keep other clusters' nodes out, and names of nodes, each of which
//! belongs to one process at a time.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use alloy_cluster::membership::{Swim, SwimConfig, Timing};
use alloy_cluster::{ClusterEvent, Member, Node, Phase};

fn address(port: u16) -> SocketAddr {
    ([10, 0, 0, 1], port).into()
}

fn swim(now: Instant, cluster: &str, name: &str, incarnation: u64, port: u16) -> Swim {
    let node = Node {
        name: name.into(),
        address: address(port),
        incarnation,
    };
    let me = Member {
        phase: Phase::Active,
        ..Member::new(node)
    };
    let config = SwimConfig {
        cluster: cluster.into(),
        me,
        timing: Timing::lan(),
        seed: u64::from(port),
        keys: None,
    };
    Swim::new(now, config).expect("the names are short")
}

/// Runs processes that listen on the ports 0, 1, 2 and so on. Their packets arrive without delay.
fn run(now: &mut Instant, swims: &mut [Swim], duration: Duration) {
    let end = *now + duration;
    while *now < end {
        *now += Duration::from_millis(10);
        for swim in swims.iter_mut() {
            if swim.poll_deadline().is_some_and(|due| due <= *now) {
                swim.handle_timeout(*now);
            }
        }
        for _ in 0..10 {
            for sender in 0..swims.len() {
                while let Some((to, bytes)) = swims[sender].poll_packet() {
                    if let Some(receiver) = swims.get_mut(usize::from(to.port())) {
                        receiver.handle_packet(*now, address(sender as u16), &bytes);
                    }
                }
                while let Some((to, bytes)) = swims[sender].poll_message() {
                    let from = swims[sender]
                        .view()
                        .members()
                        .iter()
                        .find(|m| m.node.address == address(sender as u16));
                    let Some(from) = from.map(|member| member.node.name.clone()) else {
                        continue;
                    };
                    let port = swims[sender]
                        .view()
                        .address(&to)
                        .map(|address| usize::from(address.port()));
                    if let Some(receiver) = port.and_then(|port| swims.get_mut(port)) {
                        receiver.handle_message(*now, &from, &bytes);
                    }
                }
            }
        }
    }
}

fn events(swim: &mut Swim) -> Vec<ClusterEvent> {
    std::iter::from_fn(|| swim.poll_event()).collect()
}

#[test]
fn packets_of_another_cluster_are_refused_and_told_once() {
    let mut now = Instant::now();
    let mut swims = [swim(now, "ours", "a", 1, 0), swim(now, "theirs", "b", 1, 1)];
    let before = swims[0].view().clone();
    for _ in 0..5 {
        swims[1].handle_join(now, &[address(0)]);
        run(&mut now, &mut swims, Duration::from_secs(1));
    }
    assert_eq!(*swims[0].view(), before);
    assert_eq!(swims[0].stats().foreign, 5);
    assert_eq!(
        events(&mut swims[0]),
        [
            ClusterEvent::InTheClear,
            ClusterEvent::ForeignCluster(address(1))
        ]
    );
}

/// Returns a node of the cluster `c`, in an installation or in none.
fn installed(now: Instant, installation: &str, name: &str, incarnation: u64, port: u16) -> Swim {
    let mut swim = swim(now, "c", name, incarnation, port);
    if !installation.is_empty() {
        swim.set_installation(installation);
    }
    swim
}

fn ports(swim: &Swim) -> Vec<u16> {
    let members = swim.view().members().iter();
    let mut ports: Vec<u16> = members.map(|member| member.node.address.port()).collect();
    ports.sort_unstable();
    ports
}

#[test]
fn installations_stay_apart_whoever_gets_the_address_of_a_dead_member() {
    for heir in ["n0", "n1", "n2"] {
        let mut now = Instant::now();
        let mut swims = [
            installed(now, "ours", "n0", 10, 0),
            installed(now, "ours", "n1", 11, 1),
            installed(now, "ours", "n2", 12, 2),
            installed(now, "theirs", "n3", 13, 3),
        ];
        swims[1].handle_join(now, &[address(0)]);
        swims[2].handle_join(now, &[address(0)]);
        run(&mut now, &mut swims, Duration::from_secs(3));
        assert_eq!(ports(&swims[0]), [0, 1, 2]);

        // With the lowest incarnation, the heir would give way to any namesake that it hears of.
        swims[2] = installed(now, "theirs", heir, 1, 2);
        swims[2].handle_join(now, &[address(0), address(3)]);
        swims[0].handle_join(now, &[address(3)]);
        run(&mut now, &mut swims, Duration::from_secs(30));
        let views: Vec<_> = swims.iter().map(ports).collect();
        assert_eq!(views, [[0, 1], [0, 1], [2, 3], [2, 3]], "{heir}");
        // Without the reason, the silence of that address would be reported as a blocked port.
        let problems = swims[1].problems(now);
        let reasons: Vec<_> = problems
            .iter()
            .map(|problem| (problem.address, problem.kind.as_str()))
            .collect();
        assert_eq!(reasons, [(address(2), "other_cluster")]);
    }
}

#[test]
fn a_member_without_an_installation_joins_no_two_of_them() {
    let mut now = Instant::now();
    let mut swims = [
        installed(now, "ours", "n0", 10, 0),
        installed(now, "ours", "n1", 11, 1),
        installed(now, "theirs", "n2", 12, 2),
        installed(now, "theirs", "n3", 13, 3),
        installed(now, "", "n4", 14, 4),
    ];
    swims[1].handle_join(now, &[address(0)]);
    swims[3].handle_join(now, &[address(2)]);
    swims[4].handle_join(now, &[address(0), address(2)]);
    run(&mut now, &mut swims, Duration::from_secs(30));
    assert_eq!(
        Vec::from_iter(swims[..4].iter().map(ports)),
        [[0, 1, 4], [0, 1, 4], [2, 3, 4], [2, 3, 4]]
    );

    swims[4] = installed(now, "ours", "n4", 15, 4);
    swims[4].handle_join(now, &[address(0)]);
    run(&mut now, &mut swims, Duration::from_secs(30));
    assert_eq!(
        Vec::from_iter(swims.iter().map(ports)),
        [&[0, 1, 4][..], &[0, 1, 4], &[2, 3], &[2, 3], &[0, 1, 4]]
    );
}

#[test]
fn a_rolling_update_adds_and_removes_the_installation() {
    let mut now = Instant::now();
    let names = ["n0", "n1", "n2"];
    let mut swims = [0, 1, 2].map(|port| installed(now, "", names[usize::from(port)], 1, port));
    swims[1].handle_join(now, &[address(0)]);
    swims[2].handle_join(now, &[address(0)]);
    run(&mut now, &mut swims, Duration::from_secs(3));
    for (installation, incarnation) in [("ours", 2), ("", 3)] {
        for (port, name) in (0..).zip(names) {
            let index = usize::from(port);
            swims[index] = installed(now, installation, name, incarnation, port);
            swims[index].handle_join(now, &[address((port + 1) % 3)]);
            run(&mut now, &mut swims, Duration::from_secs(3));
            for swim in &swims {
                assert_eq!(ports(swim), [0, 1, 2]);
                assert_eq!(swim.view().digest(), swims[0].view().digest());
                assert_eq!(swim.stats().foreign, 0);
            }
        }
    }
}

#[test]
fn a_newer_process_takes_the_name_and_the_older_withdraws() {
    let mut now = Instant::now();
    let mut swims = [
        swim(now, "c", "a", 1, 0),
        swim(now, "c", "b", 1, 1),
        swim(now, "c", "x", 1, 2),
    ];
    swims[1].handle_join(now, &[address(0)]);
    swims[2].handle_join(now, &[address(0)]);
    run(&mut now, &mut swims, Duration::from_secs(3));
    assert_eq!(swims[0].view().members().len(), 3);

    // A new process with the same name starts at another address while the older process is still
    // running.
    let mut swims: Vec<Swim> = swims
        .into_iter()
        .chain([swim(now, "c", "x", 2, 3)])
        .collect();
    swims[3].handle_join(now, &[address(0)]);
    run(&mut now, &mut swims, Duration::from_secs(10));
    for index in [0, 1, 3] {
        assert_eq!(
            swims[index].view().address(&"x".into()),
            Some(address(3)),
            "{:?}",
            swims[index].view()
        );
        assert_eq!(swims[index].view().digest(), swims[0].view().digest());
    }
    let taken = Node {
        name: "x".into(),
        address: address(3),
        incarnation: 2,
    };
    assert!(events(&mut swims[2]).contains(&ClusterEvent::NameTaken(taken)));
    let alone = swims[2].view().members();
    assert_eq!((alone.len(), alone[0].phase), (1, Phase::Joining));
    assert_eq!(
        swims[3].stats().rejoins,
        0,
        "the newer has not had to change"
    );
}

#[test]
fn a_restart_with_a_clock_behind_gets_its_name_back() {
    let mut now = Instant::now();
    let mut swims = vec![swim(now, "c", "a", 1, 0), swim(now, "c", "x", 100, 1)];
    swims[1].handle_join(now, &[address(0)]);
    run(&mut now, &mut swims, Duration::from_secs(2));
    swims[1] = swim(now, "c", "x", 50, 1);
    swims[1].handle_join(now, &[address(0)]);
    run(&mut now, &mut swims, Duration::from_secs(5));
    let seen = swims[0]
        .view()
        .member(&"x".into())
        .map(|member| member.node.incarnation);
    assert_eq!(seen, Some(101), "{:?}", swims[0].view());
    assert_eq!(swims[0].view().digest(), swims[1].view().digest());
}

/// Programs that always use the same incarnation are seen as they are after a restart, orderly or not.
#[test]
fn a_restart_with_the_same_incarnation_is_seen_as_it_is() {
    for is_orderly in [true, false] {
        let mut now = Instant::now();
        let mut swims = vec![
            swim(now, "c", "a", 1, 0),
            swim(now, "c", "b", 1, 1),
            swim(now, "c", "x", 1, 2),
        ];
        for index in [1, 2] {
            swims[index].handle_join(now, &[address(0)]);
        }
        run(&mut now, &mut swims, Duration::from_secs(2));
        swims[2].set_metadata(now, b"first").expect("short");
        run(&mut now, &mut swims, Duration::from_secs(2));
        if is_orderly {
            swims[2].handle_leave(now);
            run(&mut now, &mut swims, Duration::from_millis(500));
            assert_eq!(swims[0].view().members().len(), 2);
        }
        swims[2] = swim(now, "c", "x", 1, 2);
        swims[2].handle_join(now, &[address(0)]);
        run(&mut now, &mut swims, Duration::from_secs(5));
        for other in &swims {
            let seen = other.view().member(&"x".into()).expect("it is back");
            assert_eq!(
                (seen.phase, seen.metadata.len()),
                (Phase::Active, 0),
                "orderly: {is_orderly}"
            );
            assert_eq!(
                other.view().digest(),
                swims[2].view().digest(),
                "orderly: {is_orderly}"
            );
        }
    }
}
