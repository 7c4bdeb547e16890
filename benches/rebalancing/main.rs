//! Rebalancing: how many keys move when members come and go, how even the load is, how long that takes, and how many bytes.
//!
//! Run: `cargo bench -p benches --bench rebalancing [-- [--large] [--plot FILE.svg]]`. Only `--large` runs the clusters of 100
//! and 1,000 members. The keys and the simulated network are seeded, and time is virtual, so the figures do not depend on the
//! machine.
//!
//! | file | content |
//! | --- | --- |
//! | `measured.rs` | up to 100 members, with the real membership, handovers and balancers |
//! | `model.rs` | 1,000 members, and modulo: real hashing and balancers, but an assumed cost of a handover |
//! | `events.rs` | the changes of the members for the model |
//! | `outcome.rs` | the figures of one event |
//! | `plot.rs` | the drawing |
//!
//! The run has 10,000 keys. The key of rank r costs 10,000 / r, and at most 1,000. The traffic includes a copy of each state every 4
//! s. The moves that even out the load begin 30 s after the change. `--plot "$PWD/docs/rebalancing.svg"` draws the plot of the
//! manual.

mod events;
mod measured;
mod model;
mod outcome;
mod plot;

use std::thread;
use std::time::Duration;

use alloy_cluster::Key;

use events::{EVENTS, Script};
use model::{HANDOVER_BYTES, HANDOVER_TIME, Method, Model, PIN_BYTES};
use outcome::{COLUMNS, Outcome};

/// The numbers of members and of keys. Each real handover has a table of all keys, which limits their product.
const SIZES: [(usize, usize); 2] = [(3, 300), (10, 10_000)];
/// The sizes that `--large` adds.
const LARGE_SIZES: [(usize, usize); 2] = [(100, 10_000), (1_000, 1_000_000)];
/// The largest number of members whose handovers are the real ones.
const MEASURED_MAX: usize = 100;
const METHODS: [Method; 4] = [
    Method::Rendezvous,
    Method::RendezvousWithLoad,
    Method::Ring,
    Method::Modulo,
];
/// The number of members in the plot.
const PLOTTED: usize = 10;
/// The ratio of the largest cost to the smallest, as between kube-state-metrics and a small pod.
const COST_MAX: usize = 1_000;
/// The longest time for which a cluster is watched after an event. The balancer promises to be done by then.
const WATCHED: Duration = Duration::from_secs(90);

fn main() -> std::io::Result<()> {
    let plot = std::env::args()
        .skip_while(|argument| argument != "--plot")
        .nth(1);
    let is_large = std::env::args().any(|argument| argument == "--large");
    let mut sizes = SIZES.to_vec();
    if is_large {
        sizes.extend(LARGE_SIZES);
    }
    print_legend();
    for (members, keys) in sizes {
        let script = Script::new(members);
        let zipf_costs = Vec::from_iter((0..keys).map(|index| zipf(index, keys)));
        for (kind, costs) in [("uneven", zipf_costs), ("equal", vec![1.0; keys])] {
            let rows = run_methods(&script, &costs);
            println!("\n## {members} members, {keys} keys with {kind} costs\n");
            print_table(&rows);
            if let Some(path) = plot
                .as_ref()
                .filter(|_| (members, kind) == (PLOTTED, "uneven"))
            {
                std::fs::write(path, plot::draw(&rows))?;
            }
        }
    }
    if !is_large {
        println!(
            "\nWith `-- --large`, there are also tables for 100 and 1,000 members. That takes more than half an hour of CPU time."
        );
    }
    Ok(())
}

fn print_legend() {
    println!(
        "Each row is one change of the members, with one method of sharing the keys. Less is better.\n\n\
         - keys moved: the keys that have got another owner.\n\
         - fewest possible: the keys of one equal share, for each member that comes or goes.\n\
         - busiest member: its load afterwards. The mean of all members is 100 %.\n\
         - time, traffic: until the last key has moved. A message takes up to 5 ms, and a key stops within 300 ms.\n  \
         The traffic includes a copy of each key's state (8 bytes) every 4 s.\n\
         - ≈ marks an estimate, for which no handover runs: {HANDOVER_TIME:?} for each change, {HANDOVER_BYTES} bytes for each move,\n  \
         and {PIN_BYTES} bytes for announcing a key that has moved for its cost."
    );
}

fn print_table(rows: &[(Method, Vec<Outcome>)]) {
    let head = format!("| {:<15} | {:<20} | {COLUMNS} |", "change", "method");
    let rule = head.replace(|sign| sign != '|', "-");
    println!("{head}\n{rule}");
    for (index, event) in EVENTS.iter().enumerate() {
        for (method, outcomes) in rows {
            println!(
                "| {event:<15} | {:<20} | {} |",
                method.name(),
                outcomes[index]
            );
        }
    }
}

/// Runs each method in a thread.
fn run_methods(script: &Script, costs: &[f64]) -> [(Method, Vec<Outcome>); 4] {
    thread::scope(|scope| {
        let threads =
            METHODS.map(|method| scope.spawn(move || (method, run(method, script, costs))));
        threads.map(|thread| thread.join().expect("the simulated clusters settle"))
    })
}

fn run(method: Method, script: &Script, costs: &[f64]) -> Vec<Outcome> {
    let members = script.first.members().len();
    // A handover relies on a sharder that moves only the keys of the member that comes or goes.
    if members <= MEASURED_MAX && method != Method::Modulo {
        return measured::run(method, members, costs);
    }
    let keys = Vec::from_iter((1..=costs.len() as u64).map(mix));
    Model::run(method, script, &method.owners(script, &keys), costs)
}

fn zipf(index: usize, count: usize) -> f64 {
    (count / (index + 1)).min(COST_MAX) as f64
}

fn name(member: usize) -> String {
    format!("alloy-{member}")
}

fn bytes(count: u64) -> String {
    if count < 1_000_000 {
        format!("{} kB", count.div_ceil(1_000))
    } else {
        format!("{:.1} MB", count as f64 / 1e6)
    }
}

/// SplitMix64: the keys of real targets are hashes, too.
fn mix(value: u64) -> Key {
    let value = value.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}
