//! The web user interface. The server renders complete pages that work without JavaScript; a small
//! script keeps them up to date.
//!
//! | file | page |
//! | --- | --- |
//! | `page.rs` | the frame around each page, headers, small elements that all pages use |
//! | `cluster.rs` | `/`: members, distribution of keys, latest changes |
//! | `problems.rs` | lists of problems, and the balance of a component |
//! | `targets.rs` | `/targets`: the scrape targets of the cluster with their labels and states |
//! | `series.rs` | `/targets/series`: the largest metrics and labels of a job |
//! | `ownership.rs` | `/ownership`: the owner of each key, the key's state, the reasons for its owner |
//! | `components.rs` | `/components`, `/configuration`: the running components and their arguments |
//! | `relabeled.rs` | the effect of each rule, on the pages of a target and of a component that relabels targets |
//! | `tail.rs` | `/debug/ID`: live view of the data that a component receives |
//! | `drawing.rs` | drawings: bars, lines over time |
//! | `graph.rs` | the graph of components, with rates and losses |
//! | `logs.rs` | `/delivery`: the deliveries of all members, and the data on disk for each endpoint |
//! | `lag.rs` | the lag of each log during the last hour |
//! | `style.css`, `script.js` | sent unchanged |
//!
//! Invariant: no page changes anything or loads anything from another server. The content security
//! policy makes browsers enforce this.

mod cluster;
mod components;
mod drawing;
mod graph;
mod lag;
mod logs;
mod ownership;
mod page;
mod problems;
mod relabeled;
mod series;
mod tail;
mod targets;

pub use lag::LagHistory;
pub(super) use page::routes;
