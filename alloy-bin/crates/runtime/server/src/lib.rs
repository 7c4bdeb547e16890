//! The agent's own HTTP server, and the parts of it that components with their own ports also use.
//!
//! | file | content |
//! | --- | --- |
//! | `listener.rs` | accepts connections, and passes on those that are not HTTP |
//! | `tls_faults.rs` | reports failed handshakes, and clients that disagree about using TLS |
//! | `sockets.rs` | opens the sockets of all listeners, for IPv4 and IPv6 |
//! | `opening.rs` | the ports for which readiness waits |
//! | `port.rs` | the ports of components that receive data |
//! | `stream_port.rs`, `forwarder.rs` | TCP ports for messages that get no answer, and their delivery |
//! | `datagrams.rs` | the kernel's buffer of a UDP port |
//! | `receiver.rs` | the shell of components to which senders push data |
//! | `body.rs` | reads and decompresses the bodies of requests, within limits |
//! | `intake.rs` | refusals and metrics of requests |
//! | `cors.rs` | the answers to the CORS requests of browsers |
//! | `routes.rs` | the routes, among them `/-/reload` and `/metrics` |
//! | `probes.rs` | `/-/ready` and `/-/healthy`, which wait for no work |
//! | `prefix.rs` | moves the pages below `--server.http.ui-path-prefix` |
//! | `cluster.rs` | `/api/v0/cluster/...`: members, owners of keys and the reasons |
//! | `components.rs` | `/api/v0/web/components`: the running components with their health and arguments |
//! | `problems.rs` | `/api/v0/problems`, `/api/v0/cluster/problems`: what is wrong now |
//! | `progress.rs` | the state that a member reports beside its problems |
//! | `targets.rs` | the scrape targets of the cluster with their states |
//! | `series.rs` | the largest metrics and labels of some targets |
//! | `process.rs` | `process_*`: metrics of the agent's process |
//! | `events.rs` | `/api/v0/events`: tells clients when there is something new |
//! | `support.rs` | `/-/support`: an archive with the data that maintainers need first |
//! | `tail.rs` | `/api/v0/web/debug/ID`: live data that a component receives |
//! | `rates.rs` | `/api/v0/web/graph`: the rates at which data passes the components |
//! | `history.rs` | the recent past of the data flow and of each WAL |
//! | `views.rs` | the parts of pages that members ask each other for |
//! | `ui/` | the web user interface |
//! | `settings.rs` | the `http` block |
//! | `front.rs` | TLS and passwords between the port and the routes |
//! | `other_sites.rs` | refuses what a browser asks for on behalf of another site |
//! | `tls.rs` | converts the block to a rustls configuration, again whenever a file changes |
#![forbid(unsafe_code)]

mod body;
mod cluster;
mod components;
mod cors;
pub mod datagrams;
mod events;
mod forwarder;
mod front;
#[cfg(feature = "ui")]
mod history;
mod intake;
mod listener;
mod opening;
mod other_sites;
mod port;
mod prefix;
mod probes;
mod problems;
mod process;
pub mod progress;
mod rates;
mod receiver;
mod routes;
#[cfg(feature = "ui")]
mod series;
mod settings;
pub mod sockets;
mod stream_port;
mod support;
mod tail;
#[cfg(feature = "ui")]
mod targets;
mod tls;
mod tls_faults;
#[cfg(feature = "ui")]
mod ui;
#[cfg(feature = "ui")]
mod views;

pub use body::{BodyError, RequestLimits, read_body, request_reservation, unpack_body};
pub use components::{Component, Components, Details};
pub use cors::Cors;
pub use front::{Front, Protection};
#[cfg(feature = "ui")]
pub use history::History;
pub use intake::{Refusal, RequestMetrics, count_refusal};
pub use listener::{Divert, Limits, Listener, UNREAD, gives_up, handshake};
pub use opening::{Opening, ports_tried};
pub use other_sites::refuse_other_sites;
pub use port::{Listen, Port, PortBlock};
pub use prefix::PathPrefix;
pub use probes::leave_work_to;
pub use problems::SavedLosses;
pub use process::ProcessMetrics;
pub use receiver::{Intake, Push, PushApi, PushConfig, PushReceiver, push_route};
pub use routes::{Reload, State, router};
pub use settings::{HttpBlock, TlsBlock};
pub use support::Support;
pub use tail::{LiveDebugging, Tail};
pub use tls::Tls;
pub use tls_faults::{refuse_tls, report_handshake};

/// TCP ports for messages that get no answer.
pub mod streams {
    pub use crate::forwarder::Forwarder;
    pub use crate::stream_port::{Messages, Rest, StreamPort};
}

#[cfg(test)]
mod tests;
