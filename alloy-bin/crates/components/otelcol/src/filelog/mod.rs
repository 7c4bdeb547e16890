//! The operators of `otelcol.receiver.filelog`: each line of a file becomes an entry, which passes through them.
//!
//! | file | content |
//! | --- | --- |
//! | `arguments.rs` | the arguments of the component |
//! | `lines.rs` | from lines to entries: multiline entries, attributes of the file |
//! | `entry.rs` | an entry, and the fields that operators name |
//! | `operators.rs` | the configuration of the operators |
//! | `operation.rs` | what each operator does with an entry |
//! | `parsers.rs` | from text to fields |
//! | `details.rs` | time, severity, trace and scope of an entry |
//! | `container.rs` | the log formats of container runtimes |
//! | `recombine.rs` | entries that are joined with those that follow |
//! | `expression.rs`, `evaluate.rs` | conditions such as `body matches "^ERROR"` |
//! | `pipeline.rs` | the way of an entry through the operators |
//! | `message.rs` | from entries to OTLP |
//!
//! Like the stages of `loki.process`, operators depend only on the batch: what may continue stays in the file.

mod arguments;
mod container;
mod details;
mod entry;
mod evaluate;
mod expression;
mod lines;
mod message;
mod operation;
mod operators;
mod parsers;
mod pipeline;
mod recombine;

pub use arguments::Arguments;
pub(crate) use lines::Reader;

#[cfg(test)]
mod tests;
