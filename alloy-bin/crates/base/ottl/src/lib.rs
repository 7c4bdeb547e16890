//! OTTL, the OpenTelemetry Transformation Language, on OTLP messages.
//!
//! ```text
//! text --lexer--> tokens --parser--> syntax --compile--> program --walk--> message
//! ```
//!
//! | file | purpose |
//! | --- | --- |
//! | `lexer.rs`, `parser.rs`, `syntax.rs` | text -> syntax tree; errors have a position |
//! | `compile.rs`, `infer.rs`, `paths.rs` | syntax tree -> program: paths, functions and constants get their meaning |
//! | `program.rs`, `call.rs`, `compare.rs` | execution on one item |
//! | `functions/` | the functions |
//! | `grok.rs`, `aggregation.rs`, `histograms.rs` | Grok patterns; the joining of data points |
//! | `message.rs`, `map.rs`, `value.rs` | messages that can be changed; the rest keeps its bytes |
//! | `access.rs`, `fields.rs`, `metric.rs` | the fields that paths name |
//! | `walk.rs`, `statements.rs` | execution on all items of a message |
//! | `search.rs` | the items for which a condition holds |
//! | `time.rs` | points in time, and time formats for other code that reads times |
//!
//! Invariant: a field that no statement changes stays the bytes that were received, and a message without a
//! change is not copied.
//!
//! Source of the language: <https://opentelemetry.io/docs/collector/transforming-telemetry/> and the
//! behaviour of the OpenTelemetry Collector.
#![forbid(unsafe_code)]

mod access;
mod aggregation;
mod call;
mod compare;
mod compile;
mod context;
mod fields;
mod functions;
mod glob;
mod grok;
mod histograms;
mod infer;
mod lexer;
mod map;
mod message;
mod metric;
mod parser;
mod paths;
mod problem;
mod program;
mod search;
mod statements;
mod syntax;
mod text;
mod time;
mod trace_state;
mod value;
mod walk;

pub use context::Context;
pub use glob::compile_glob;
pub use problem::{Fault, Problem};
pub use statements::{
    Conditions, ErrorMode, Refused, Report, Statements, filter, holds, transform,
};
pub use time::{TimeFormat, fix_clock};

#[cfg(test)]
mod tests;
