//! Turns a configuration into running components.
//!
//! | file | purpose |
//! | --- | --- |
//! | `load.rs` | reads files and parses them into statements |
//! | `foreign.rs` | configurations of other programs, which are converted |
//! | `check.rs` | checks a configuration without creating anything |
//! | `visitor.rs` | the view of a check that `alloy validate` and `alloy test` have |
//! | `plan.rs` | sorts the blocks of one body by their dependencies |
//! | `left_out.rs` | components that the user leaves out |
//! | `discovery.rs` | the discovery on which clustered components depend |
//! | `expand.rs`, `unfold.rs` | turn bodies into nodes; modules and templates are expanded where they are used |
//! | `definitions.rs`, `modules.rs`, `imports.rs`, `git.rs` | the definitions of modules, and their sources |
//! | `remotecfg.rs` | a configuration from a server, beside the local one |
//! | `node.rs` | a node: a value that depends on other nodes |
//! | `make.rs` | creates the components that a new configuration needs |
//! | `live.rs` | the life of one component, from its creation to its end |
//! | `live_debugging.rs` | the data of a component, for watchers |
//! | `running.rs` | the running graph, and reloads as transactions |
//! | `reloading.rs` | the way from the files to a transaction |
//! | `renaming.rs` | the WALs of renamed writers |
//! | `staging.rs`, `snapshot.rs` | staged rollouts; the files at one time, and the last good ones on disk |
//! | `shared_work.rs` | the changes that all members load at once |
//! | `normal.rs`, `monitor.rs` | compares the components with what was normal, and lists the deviations |
//! | `stop.rs` | the order in which components stop |
//! | `watch.rs` | detects changed files |
//! | `status.rs` | metrics |
//! | `health_board.rs` | the health of all nodes, which is read without the lock of the graph |
//! | `shown.rs` | human-readable components: health, arguments, references |
#![forbid(unsafe_code)]

mod check;
mod definitions;
mod discovery;
mod expand;
mod foreign;
mod git;
mod health_board;
mod imports;
mod left_out;
mod live;
mod live_debugging;
mod load;
pub mod logging;
mod make;
mod modules;
mod monitor;
mod node;
mod normal;
mod plan;
mod reloading;
mod remotecfg;
mod renaming;
mod running;
mod shared_work;
mod shown;
mod snapshot;
mod staging;
mod status;
mod stop;
mod unfold;
mod visitor;
mod watch;

pub use check::{Checkup, Settings, check, check_with};
pub use foreign::{check_text, convert_with};
pub use left_out::leave_out;
pub use load::file_hashes;
pub use make::Host;
pub use running::{Checked, Graph};
pub use visitor::{Redirect, Site, Visitor};
pub use watch::{Hints, LOOK_EVERY, watch};

#[cfg(test)]
mod tests;
