//! The environment of the agent for tests and examples: endpoints that count everything, targets
//! and log files.
//!
//! | file | what |
//! | --- | --- |
//! | `receiver.rs` | an endpoint for remote-write and Loki push, with scripted answers |
//! | `recorded.rs` | the data that the endpoint has received: every sample, every line, and the errors in them |
//! | `targets.rs` | one server that plays many scrape targets, with scripted faults |
//! | `logs.rs` | log files that grow and are rotated |
//! | `log_sink.rs` | a receiver of logs inside the process |
//! | `process.rs` | an agent as a child process, for tests that kill it |
//! | `ports.rs` | ports that no other test gets |
//! | `wait.rs` | waiting until something holds |
//! | `random.rs` | seeded random numbers |
//! | `messages.rs` | the protobuf messages that endpoints decode |
//! | `client_model.rs` | the protobuf messages that targets expose |
//! | `otlp.rs` | configurations of components, and OTLP messages, as short texts |
//! | `scripted.rs` | a server that gives scripted answers in a fixed order |
//! | `server.rs` | the HTTP server that the others use: it can go down and come back on the same port |
//!
//! All servers listen on the loopback address only.
#![forbid(unsafe_code)]

pub mod client_model;
mod log_sink;
pub mod logs;
pub mod messages;
pub mod otlp;
mod ports;
pub mod process;
mod random;
mod receiver;
mod recorded;
mod scripted;
pub mod server;
mod targets;
pub mod wait;

pub use log_sink::LogSink;
pub use random::Random;
pub use receiver::{Answer, Newer, Receiver};
pub use recorded::{Counts, LineArrival, Recorded, SampleArrival, SeriesRecord, StreamRecord};
pub use scripted::{Line, Scripted};
pub use targets::{Behaviour, Scrape, Targets};

/// The CPU time that this thread has used. Unlike elapsed time, it does not depend on how busy the
/// machine is.
pub fn worked() -> std::time::Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    time.try_into().expect("work takes no negative time")
}

/// The current time in milliseconds since the Unix epoch. Processes on one machine use it to
/// compare their times.
fn now_unix_ms() -> i64 {
    let since_epoch = std::time::SystemTime::now()
        .duration_since(std::time::UNIX_EPOCH)
        .expect("a test machine's clock is past 1970");
    i64::try_from(since_epoch.as_millis()).expect("milliseconds since 1970 fit 63 bits")
}
