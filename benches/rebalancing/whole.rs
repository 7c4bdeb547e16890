//! Smaller clusters in which all protocols run: membership, handover and balancer. The keys work every 4 s.

use std::time::Duration;

use alloy_cluster::Phase;
use alloy_cluster::testing::{Network, NetworkOptions};

use super::events::{EVENTS, run_until};
use super::{WATCHED, bytes, name, zipf};

/// Members and keys. At the start, all members are asked for each key, so larger clusters take minutes.
const SIZES: [(usize, usize); 2] = [(3, 300), (10, 10_000)];

/// Returns a table of the time until each key has one owner, of the time until the last move, and of the busiest member.
pub(crate) fn table() -> String {
    let mut table = format!(
        "\nRendezvous with load and Zipf costs, with real handovers. Each cell: time until each key runs on its owner alone,\n\
         bytes until then, time until the last move, busiest / mean. The restart is that of one member.\n\n\
         | members | keys | no change, bytes/s | {} |\n| --- | --- | --- | --- | --- | --- | --- |\n",
        EVENTS.join(" | ")
    );
    for (members, keys) in SIZES {
        let mut network = Network::new(NetworkOptions::healthy(1), keys as u64);
        network.work_every(Duration::from_secs(4));
        network.set_costs(move |key| zipf(key as usize, keys));
        network.start_together(&Vec::from_iter((0..members).map(name)));
        network.run_for(WATCHED, |_| ());
        let before = network.bytes_sent();
        network.run_for(Duration::from_secs(20), |_| ());
        let steady = bytes((network.bytes_sent() - before) / 20);
        let joined = measure(&mut network, |network| join(network, &name(members)));
        let crashed = measure(&mut network, |network| network.crash(&name(0)));
        let restarted = measure(&mut network, |network| {
            leave(network, &name(1));
            join(network, &name(1));
        });
        let left = measure(&mut network, |network| leave(network, &name(1)));
        table += &format!(
            "| {members} | {keys} | {steady} | {joined} | {crashed} | {restarted} | {left} |\n"
        );
    }
    table
}

fn measure(network: &mut Network, change: impl FnOnce(&mut Network)) -> String {
    let (begin, before) = (network.now(), network.bytes_sent());
    change(network);
    settle(network);
    let (owned, sent) = (
        (network.now() - begin).as_secs_f64(),
        bytes(network.bytes_sent() - before),
    );
    network.run_for(WATCHED, |_| ());
    let last = network
        .started()
        .last()
        .map_or(0.0, |started| (started.at - begin).as_secs_f64());
    let (names, actors) = (network.names(), network.actors());
    let mut loads = vec![0.0; names.len()];
    for (key, owners) in &actors {
        loads[names.binary_search(&owners[0]).expect("it runs")] +=
            zipf(*key as usize, actors.len());
    }
    let busiest =
        loads.iter().copied().fold(0.0, f64::max) * names.len() as f64 / loads.iter().sum::<f64>();
    format!("{owned:.1} s, {sent}, {last:.1} s, {busiest:.2}")
}

fn join(network: &mut Network, name: &str) {
    network.start(name);
    run_until(network, |network| {
        network
            .view(name)
            .member(&name.into())
            .is_some_and(|me| me.phase == Phase::Active)
    });
}

fn leave(network: &mut Network, name: &str) {
    network.set_phase(name, Phase::Leaving);
    settle(network);
    network.leave(name);
    settle(network);
}

fn settle(network: &mut Network) {
    run_until(network, |network| network.agrees() && network.is_settled());
}
