//! The requests between services, found by pairs of spans.
//!
//! | file | purpose |
//! | --- | --- |
//! | `settings.rs` | the configuration |
//! | `edges.rs` | requests of which one side is known, until the other one arrives |
//! | `graph.rs` | spans -> requests -> metrics |
//! | `moving.rs` | requests that move to another member |

mod edges;
mod graph;
mod moving;
mod settings;

pub(crate) use self::graph::Graph;
pub(crate) use self::settings::Settings;
