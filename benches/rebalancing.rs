//! Rebalancing: how many keys move when members come and go, how even the load is, and how long the moves take.
//!
//! Run: `cargo bench -p benches --bench rebalancing [-- --plot FILE.svg]`. The keys and the simulated network are seeded, and
//! time is virtual, so the figures do not depend on the machine.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use alloy_cluster::testing::{Network, NetworkOptions};
use alloy_cluster::{Assignment, Key, Member, Node, Phase, Rendezvous, Ring, Sharder, View};

/// Members and keys of the clusters whose owners are computed.
const ASSIGNED: [(usize, usize); 4] = [(3, 300), (10, 10_000), (100, 100_000), (1_000, 1_000_000)];
/// Members and keys of the simulated clusters. At the start, all members are asked for each key, so larger ones take minutes.
const SIMULATED: [(usize, u64); 3] = [(3, 300), (10, 10_000), (100, 1_000)];
/// A rolling restart is measured on its first members.
const RESTARTS: usize = 3;
/// The ratio of the largest cost to the smallest, as between kube-state-metrics and a small pod.
const COST_MAX: usize = 1_000;

#[derive(Clone, Copy)]
enum Method {
    Rendezvous,
    RendezvousWithLoad,
    Ring,
    Modulo,
}

impl Method {
    const ALL: [Method; 4] = [Method::Rendezvous, Method::RendezvousWithLoad, Method::Ring, Method::Modulo];

    fn name(self) -> &'static str {
        match self {
            Method::Rendezvous => "rendezvous",
            Method::RendezvousWithLoad => "rendezvous with load",
            Method::Ring => "ring, 512 tokens",
            Method::Modulo => "modulo",
        }
    }

    /// Returns the number of each key's owner.
    fn owners(self, members: &[usize], keys: &[Key], costs: &[u32]) -> Vec<usize> {
        match self {
            Method::Rendezvous => assign(&Rendezvous, &view(members, 100), keys),
            // A ring has 256 tokens for a weight of 100.
            Method::Ring => assign(&Ring::new(), &view(members, 200), keys),
            Method::Modulo => keys.iter().map(|key| members[*key as usize % members.len()]).collect(),
            Method::RendezvousWithLoad => {
                let mut assignment = Assignment::bounded(Arc::new(Rendezvous), 110);
                assignment.set_keys(keys.iter().copied());
                assignment.set_costs(keys.iter().copied().zip(costs.iter().copied()));
                assignment.set_view(Arc::new(view(members, 100)));
                let owner = |key: &Key| assignment.owner(*key).expect("a member is active");
                keys.iter().map(|key| number(owner(key).as_str())).collect()
            }
        }
    }
}

/// The result of one method in one cluster. The first three are keys moved / the fewest possible.
struct Outcome {
    join: f64,
    leave: f64,
    restart: f64,
    busiest: f64,
}

fn main() -> std::io::Result<()> {
    let plot = std::env::args().skip_while(|argument| argument != "--plot").nth(1);
    let outcomes = print_assignments();
    print_handovers();
    plot.map_or(Ok(()), |path| std::fs::write(path, draw(&outcomes)))
}

/// Prints the first table, and returns its rows for 100 members and Zipf costs.
fn print_assignments() -> Vec<(Method, Outcome)> {
    println!("Keys moved / the fewest possible, and the load of the busiest member / the mean:\n");
    println!("| members | keys | costs | method | join | leave or crash | rolling restart | busiest |");
    println!("| --- | --- | --- | --- | --- | --- | --- | --- |");
    let mut plotted = Vec::new();
    for (members, count) in ASSIGNED {
        let keys: Vec<Key> = (1..=count as u64).map(mix).collect();
        let zipf = (1..=count).map(|rank| (count / rank).min(COST_MAX) as u32).collect();
        for (kind, costs) in [("equal", vec![1; count]), ("Zipf", zipf)] {
            for method in Method::ALL {
                let outcome = measure(method, members, &keys, &costs);
                let Outcome { join, leave, restart, busiest } = outcome;
                let name = method.name();
                println!(
                    "| {members} | {count} | {kind} | {name} | {join:.2} | {leave:.2} | {restart:.2} | {busiest:.2} |"
                );
                if members == 100 && kind == "Zipf" {
                    plotted.push((method, outcome));
                }
            }
        }
    }
    plotted
}

fn measure(method: Method, count: usize, keys: &[Key], costs: &[u32]) -> Outcome {
    let members: Vec<usize> = (0..count).collect();
    let owners = method.owners(&members, keys, costs);
    let joined = method.owners(&Vec::from_iter(0..=count), keys, costs);
    let join = moved(&owners, &joined) / owned(&joined, count);
    // The owners depend only on the view, so the return of a member moves as many keys as its departure.
    let (mut moves, mut fewest) = (Vec::new(), Vec::new());
    for gone in 0..RESTARTS {
        let others: Vec<usize> = members.iter().copied().filter(|member| *member != gone).collect();
        moves.push(moved(&owners, &method.owners(&others, keys, costs)));
        fewest.push(owned(&owners, gone));
    }
    let mut loads = vec![0.0; count];
    for (owner, cost) in owners.iter().zip(costs) {
        loads[*owner] += f64::from(*cost);
    }
    let mean = loads.iter().sum::<f64>() / count as f64;
    Outcome {
        join,
        leave: moves[0] / fewest[0],
        restart: moves.iter().sum::<f64>() / fewest.iter().sum::<f64>(),
        busiest: loads.into_iter().fold(0.0, f64::max) / mean,
    }
}

fn moved(before: &[usize], after: &[usize]) -> f64 {
    before.iter().zip(after).filter(|(before, after)| before != after).count() as f64
}

fn owned(owners: &[usize], member: usize) -> f64 {
    owners.iter().filter(|owner| **owner == member).count() as f64
}

fn assign(sharder: &dyn Sharder, view: &View, keys: &[Key]) -> Vec<usize> {
    let (mut owners, mut draws) = (vec![0; keys.len()], vec![0; keys.len()]);
    sharder.assign(keys, view, &mut owners, &mut draws);
    let numbers: Vec<usize> = view.members().iter().map(|member| number(member.node.name.as_str())).collect();
    owners.into_iter().map(|index| numbers[index as usize]).collect()
}

fn view(members: &[usize], weight: u16) -> View {
    let members = members.iter().map(|member| {
        let node =
            Node { name: name(*member).as_str().into(), address: ([10, 0, 0, 1], 1).into(), incarnation: 1 };
        Member { phase: Phase::Active, weight, ..Member::new(node) }
    });
    View::new(1, members.collect())
}

fn name(member: usize) -> String {
    format!("alloy-{member}")
}

fn number(name: &str) -> usize {
    name["alloy-".len()..].parse().expect("names end in a number")
}

/// SplitMix64: the keys of real targets are hashes, too.
fn mix(value: u64) -> Key {
    let value = value.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}

/// Prints the second table: the protocols move running keys, which rendezvous hashing assigns.
fn print_handovers() {
    println!(
        "\nTime until each key runs on its owner alone, and the bytes that all members send meanwhile:\n"
    );
    println!("| members | keys | no change, 1 s | join | leave | crash | restart of one member |");
    println!("| --- | --- | --- | --- | --- | --- | --- |");
    for (members, keys) in SIMULATED {
        let mut network = Network::new(NetworkOptions::healthy(1), keys);
        network.start_together(&(0..members).map(name).collect::<Vec<_>>());
        settle(&mut network);
        let newcomer = name(members);
        let steady = timed(&mut network, |network| network.run_for(Duration::from_secs(1), |_| ()));
        let joined = timed(&mut network, |network| join(network, &newcomer));
        let left = timed(&mut network, |network| leave(network, &newcomer));
        let restarted = timed(&mut network, |network| {
            leave(network, &name(0));
            join(network, &name(0));
        });
        let crashed = timed(&mut network, |network| {
            network.crash(&name(1));
            settle(network);
        });
        println!("| {members} | {keys} | {steady} | {joined} | {left} | {crashed} | {restarted} |");
    }
}

fn timed(network: &mut Network, change: impl FnOnce(&mut Network)) -> String {
    let (start, bytes) = (network.now(), network.bytes_sent());
    change(network);
    let kilobytes = (network.bytes_sent() - bytes).div_ceil(1_000);
    format!("{:.2} s, {kilobytes} kB", (network.now() - start).as_secs_f64())
}

fn join(network: &mut Network, name: &str) {
    network.start(name);
    run_until(network, |network| {
        network.view(name).member(&name.into()).is_some_and(|me| me.phase == Phase::Active)
    });
    settle(network);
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

/// Checks the condition every 50 ms of virtual time, because a check looks at all keys.
fn run_until(network: &mut Network, is_done: impl Fn(&Network) -> bool) {
    let deadline = network.now() + Duration::from_secs(60);
    while !is_done(network) {
        assert!(network.now() < deadline, "the cluster has not settled within a minute");
        network.run_for(Duration::from_millis(50), |_| ());
    }
}

/// Draws two bar charts side by side.
fn draw(outcomes: &[(Method, Outcome)]) -> String {
    let mut svg = String::from(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 760 170' font-family='sans-serif' font-size='13'>\n\
         <rect width='760' height='170' fill='white'/>\n\
         <text x='10' y='20' font-weight='bold'>100 members, 100,000 keys with Zipf costs. 1 is the best possible value.</text>\n\
         <text x='160' y='48'>keys moved in a rolling restart (log scale)</text>\n\
         <text x='480' y='48'>load of the busiest member / mean</text>\n",
    );
    for (row, (method, outcome)) in outcomes.iter().enumerate() {
        let (top, baseline) = (58 + 26 * row, 72 + 26 * row);
        let _ = writeln!(svg, "<text x='10' y='{baseline}'>{}</text>", method.name());
        let moves = (160.0, 10.0 + 110.0 * outcome.restart.log10(), outcome.restart);
        for (left, width, value) in [moves, (480.0, 120.0 * outcome.busiest, outcome.busiest)] {
            let _ =
                writeln!(svg, "<rect x='{left}' y='{top}' width='{width:.0}' height='18' fill='#3274a1'/>");
            let _ = writeln!(svg, "<text x='{:.0}' y='{baseline}'>{value:.2}</text>", left + width + 6.0);
        }
    }
    svg + "</svg>\n"
}
