//! Rebalancing: how many keys move when members come and go, how even the load is, how long that takes, and how many bytes.
//!
//! Run: `cargo bench -p benches --bench rebalancing [-- --plot FILE.svg]`. The keys and the simulated network are seeded, and
//! time is virtual, so the figures do not depend on the machine.
//!
//! | file | content |
//! | --- | --- |
//! | `events.rs` | the changes of the members, run on the real membership protocol |
//! | `model.rs` | the owners of up to a million keys under each method, with a real balancer for each member |
//! | `whole.rs` | smaller clusters in which the handovers run, too, as a check of the model |
//! | `plot.rs` | the drawing |

mod events;
mod model;
mod plot;
mod whole;

use std::thread;
use std::time::Duration;

use alloy_cluster::Key;

use events::{EVENTS, Script};
use model::{Method, Model, Outcome};

/// The numbers of members and of keys.
const SIZES: [(usize, usize); 4] = [(3, 300), (10, 10_000), (100, 100_000), (1_000, 1_000_000)];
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
    println!(
        "Each cell: keys moved / the fewest possible, busiest / mean, time until settled, bytes exchanged.\n"
    );
    println!(
        "| members | keys | costs | method | {} |",
        EVENTS.join(" | ")
    );
    println!("| --- | --- | --- | --- | --- | --- | --- | --- |");
    let whole = thread::spawn(whole::table);
    let mut plotted = Vec::new();
    for (members, count) in SIZES {
        let (script, keys) = (
            Script::new(members),
            Vec::from_iter((1..=count as u64).map(mix)),
        );
        let mut rows = [("equal", Vec::new()), ("Zipf", Vec::new())];
        let costs = [
            vec![1.0; count],
            Vec::from_iter((0..count).map(|index| zipf(index, count))),
        ];
        for (methods, owners) in Method::groups(&script, &keys) {
            thread::scope(|scope| {
                for ((_, rows), costs) in rows.iter_mut().zip(&costs) {
                    let run =
                        |method: &Method| (*method, Model::run(*method, &script, &owners, costs));
                    scope.spawn(move || rows.extend(methods.iter().map(run)));
                }
            });
        }
        for (kind, rows) in &rows {
            for (method, outcomes) in rows {
                let cells: Vec<String> = outcomes.iter().map(Outcome::to_string).collect();
                println!(
                    "| {members} | {count} | {kind} | {} | {} |",
                    method.name(),
                    cells.join(" | ")
                );
            }
        }
        if members == PLOTTED {
            plotted = std::mem::take(&mut rows[1].1);
        }
    }
    print!("{}", whole.join().expect("the simulated clusters settle"));
    plot.map_or(Ok(()), |path| std::fs::write(path, plot::draw(&plotted)))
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
