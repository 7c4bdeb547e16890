//! The web user interface. The server renders complete pages that work without JavaScript; a small
//! script keeps them up to date.
//!
//! | file | page |
//! | --- | --- |
//! | `page.rs` | the frame around each page, headers, small elements that all pages use |
//! | `cluster.rs` | `/`: members, distribution of keys, latest changes |
//! | `problems.rs` | lists of problems, and the health of a component |
//! | `targets.rs` | `/targets`: the scrape targets of the cluster with their labels and states |
//! | `series.rs` | `/targets/series`: the largest metrics and labels of a job |
//! | `ownership.rs` | `/ownership`: the owner of each key, the key's state, the reasons for its owner |
//! | `components.rs` | `/components`, `/configuration`: the running components and their arguments |
//! | `component.rs`, `stages.rs` | `/component/ID`: the problems, items and stages of a component on each member |
//! | `relabeled.rs` | the effect of each rule, on the pages of a target and of a component that relabels targets |
//! | `tail.rs` | `/debug/ID`: live view of the data that a component receives |
//! | `drawing.rs` | drawings: bars, lines over time |
//! | `graph.rs` | the graph of components, with rates and losses |
//! | `logs.rs` | `/delivery`: the deliveries of all members, and the data on disk for each endpoint |
//! | `trend.rs` | the data flow of the last quarter of an hour |
//! | `members.rs` | links to one member's part of a page, and the members that are missing on it |
//! | `paging.rs` | the rows of a long list that are shown |
//! | `style.css`, `script.js` | sent unchanged |
//!
//! Invariant: no page changes anything or loads anything from another server. The content security
//! policy makes browsers enforce this.

mod cluster;
mod component;
mod components;
mod drawing;
mod graph;
mod logs;
mod members;
mod ownership;
mod page;
mod paging;
mod problems;
mod relabeled;
mod series;
mod stages;
mod tail;
mod targets;
mod trend;

pub(super) use page::{routes, unknown_path};
