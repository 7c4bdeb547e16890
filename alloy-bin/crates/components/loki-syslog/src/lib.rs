//! `loki.source.syslog`: receives syslog messages over TCP, TLS and UDP.
//!
//! | file | content |
//! | --- | --- |
//! | `source_syslog.rs` | the component |
//! | `arguments.rs` | its arguments |
//! | `tcp.rs`, `udp.rs` | the listeners: ports and connections |
//! | `names.rs` | address of a sender -> its name |
//! | `framing.rs` | bytes -> messages: octet counting, line ends |
//! | `message.rs` | the parts of a message, and the choice of its format |
//! | `rfc5424.rs`, `rfc3164.rs` | the two formats |
//! | `intake.rs` | messages -> lines with labels |
//! | `lanes.rs` | the delivery of the lines |
//!
//! Invariant: framing and formats use no socket, no clock and no runtime.
#![forbid(unsafe_code)]

mod arguments;
mod framing;
pub mod fuzzing;
mod intake;
mod lanes;
mod message;
mod names;
mod rfc3164;
mod rfc5424;
pub mod source_syslog;
mod tcp;
mod udp;
