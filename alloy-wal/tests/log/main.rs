//! The tests of the log, in one program, because each program has to be linked.
//!
//! Four programs are apart. `killed` and `full_disk` start processes, which hold the open files and
//! locks of all other tests for a moment. `interleavings` needs another scheduler, and `fuzzed`
//! needs files from outside the package.

#[path = "../common/backend.rs"]
mod backend;
mod common;

mod appending;
mod conformance;
mod crashes;
mod damage;
mod draining;
mod faults;
mod format;
mod limits;
mod mapped;
mod model;
mod opening;
mod outages;
mod repeating;
mod seeking;
mod threads;
