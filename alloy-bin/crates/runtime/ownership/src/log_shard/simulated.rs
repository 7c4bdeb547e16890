//! Shared files in the simulation of `alloy-cluster`, with its members, faults and checker. The announced batches, the
//! lookups and the saved states are the agent's code. The receiver shows a line once for each of its timestamps, as Loki.
//!
//! | file in `simulated/` | content |
//! | --- | --- |
//! | `files.rs` | the jobs of a member |
//! | `reader.rs` | one file that is read, and the bytes of its positions and records |
//! | `schedules.txt` | schedules that show a rule which few seeds reach |

mod files;
mod reader;

/// The library's own test uses the rest of these modules.
#[allow(dead_code)]
#[path = "../../../../../../alloy-cluster/tests/promise"]
mod promise {
    pub(super) mod budgets;
    pub(super) mod checker;
    mod disk;
    mod faults;
    pub(super) mod history;
    pub(super) mod jobs;
    pub(super) mod member;
    pub(super) mod schedule;
    pub(super) mod suite;
    pub(super) mod world;
}

use promise::budgets::{Budget, DELAY_MS, Harm, Rules};
use promise::schedule::Kind;
use promise::suite::Suite;
use promise::world::Hit;

const SUITE: Suite = Suite {
    new_jobs: files::Files::start,
    rules: Rules {
        keys: files::FILES,
        // A batch waits up to 2 s for a successor that has failed.
        delay_ms: DELAY_MS + 2000,
        budgets,
        delays: promise::budgets::delays,
    },
};

#[test]
fn no_fault_costs_more_lines_than_its_budget() {
    SUITE.check_seeds(0..10);
}

#[test]
fn the_listed_schedules_stay_within_their_budgets() {
    SUITE.check_list(include_str!("simulated/schedules.txt"));
}

/// Returns the lines that a fault may cost. Unlike the rows of a feed, none is shown twice when a member fails.
fn budgets(hit: &Hit, all: &[Hit]) -> Vec<Budget> {
    let mut budgets = promise::budgets::budgets(hit, all);
    budgets.retain(|budget| match hit.fault.kind {
        Kind::Split | Kind::LoneStart => budget.harm == Harm::Reread,
        _ => false,
    });
    budgets
}
