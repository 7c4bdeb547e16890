//! Converts configurations of Prometheus, vmagent and Promtail into the agent's language.
//!
//! | file | purpose |
//! | --- | --- |
//! | `conversion.rs` | the steps of a conversion |
//! | `documents.rs` | the original, and the files that it includes |
//! | `flags.rs` | the command line of the other program |
//! | `variables.rs` | environment variables, which become calls of `sys.env` |
//! | `yaml.rs` | reads YAML into a tree with positions |
//! | `value.rs`, `section.rs` | walk the tree, and report each key that nobody has read |
//! | `field.rs`, `units.rs` | settings that become one argument or block; durations and sizes |
//! | `http_client.rs`, `discovery.rs`, `rules.rs` | settings that both programs have |
//! | `cloud.rs` | the credentials for AWS, Azure and Google Cloud |
//! | `prometheus/`, `vmagent/`, `promtail/` | the settings of each program |
//! | `output.rs` | the blocks of the result, and their text |
//! | `findings.rs` | errors and warnings, with their positions in the original |
//!
//! The converter checks only the shape of values. The components check their content, and each of their messages
//! is traced back to the line of the original.
#![forbid(unsafe_code)]

mod cloud;
mod conversion;
mod discovery;
mod documents;
mod field;
mod findings;
mod flags;
mod http_client;
mod output;
mod prometheus;
mod promtail;
mod rules;
mod section;
mod units;
mod value;
mod variables;
mod vmagent;
mod yaml;

pub use conversion::{Check, Clustering, Conversion, Format, Machine, Options, convert};

#[cfg(test)]
mod tests;
