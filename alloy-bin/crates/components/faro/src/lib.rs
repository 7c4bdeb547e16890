//! Components of the namespace `faro`: telemetry of web pages, from the Grafana Faro Web SDK.
//!
//! | file | content |
//! | --- | --- |
//! | `receiver.rs` | the component `faro.receiver` |
//! | `receiver/arguments.rs` | its arguments |
//! | `receiver/intake.rs` | the route, the limits and the answers |
//! | `receiver/rate_limit.rs` | how many requests are taken, in all or for each application |
//! | `receiver/payload.rs` | the body of a request -> log lines and spans |
//! | `receiver/signal.rs` | the fields of a log, an exception, a measurement or an event |
//! | `receiver/map_files.rs`, `receiver/source_map.rs` | places in source files for those in minified ones |
//! | `receiver/fields.rs` | fields -> a line in logfmt or JSON |
#![forbid(unsafe_code)]

pub mod receiver;
