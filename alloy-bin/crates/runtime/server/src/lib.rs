//! The agent's own HTTP server, and the parts of it that components with their own ports also use.
//!
//! | file | content |
//! | --- | --- |
//! | `listener.rs` | accepts connections, and passes on those that are not HTTP |
//! | `port.rs` | the ports of components that receive data |
//! | `datagrams.rs` | the kernel's buffer of a UDP port |
//! | `intake.rs` | the bodies of their requests within a memory limit, refusals, metrics |
//! | `cors.rs` | the answers to the CORS requests of browsers |
//! | `routes.rs` | the routes, among them `/-/ready`, `/-/healthy`, `/-/reload`, `/metrics` |
//! | `cluster.rs` | `/api/v0/cluster/...`: members, owners of keys and the reasons |
//! | `components.rs` | `/api/v0/web/components`: the running components with their health and arguments |
//! | `problems.rs` | `/api/v0/problems`: what is wrong now |
//! | `targets.rs` | the scrape targets of the cluster with their states |
//! | `process.rs` | `process_*`: metrics of the agent's process |
//! | `events.rs` | `/api/v0/events`: tells clients when there is something new |
//! | `support.rs`, `zip.rs` | `/-/support`: an archive with the data that maintainers need first |
//! | `tail.rs` | `/api/v0/web/debug/ID`: live data that a component receives |
//! | `ui/` | the web user interface |
//! | `settings.rs` | the `http` block |
//! | `front.rs` | TLS and passwords between the port and the routes |
//! | `tls.rs` | converts the block to a rustls configuration, again whenever a file changes |
#![forbid(unsafe_code)]

mod cluster;
mod components;
mod cors;
pub mod datagrams;
mod events;
mod front;
mod intake;
mod listener;
mod port;
mod problems;
mod process;
mod routes;
mod settings;
mod support;
mod tail;
mod targets;
mod tls;
#[cfg(feature = "ui")]
mod ui;
mod zip;

pub use components::{Component, Components, Details};
pub use cors::Cors;
pub use front::{Front, Protection};
pub use intake::{Refusal, RequestFigures, Room, receive};
pub use listener::{Divert, Limits, Listener, UNREAD, gives_up};
pub use port::{Listen, Port, PortBlock};
pub use process::ProcessFigures;
pub use routes::{Reload, State, router};
pub use settings::{HttpBlock, TlsBlock};
pub use support::Support;
pub use tail::{LiveDebugging, Tail};
pub use tls::Tls;
#[cfg(feature = "ui")]
pub use ui::LagHistory;

#[cfg(test)]
mod tests;
