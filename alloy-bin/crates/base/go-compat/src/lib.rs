//! The conventions of Go's libraries, on which configurations for Grafana Alloy rely.
//!
//! | module | content | in Go |
//! | --- | --- | --- |
//! | [`regex`] | regular expressions, and `$1` in replacements | `regexp` |
//! | [`sprintf`] | formats such as `%-8.2f` | `fmt` |
//! | [`float`], [`quote`] | numbers as texts; texts in quotes, and their escapes | `strconv` |
//! | [`duration`], [`size`] | `1h30m` and `10MiB`; `quantity.rs` has their grammar | `time`, `alecthomas/units` |
//! | [`time`] | layouts such as `2006-01-02`, directives such as `%Y`, and the calendar | `time` |
//! | [`number`] | texts as numbers | `strconv` |
//! | [`case`] | upper and lower case | `strings` |
//! | [`address`] | `host:port` and `:port` | `net` |
//! | [`network`] | IP addresses, and networks such as `10.0.0.0/8` | `net` |
//!
//! The tests compare each module with a table that Go has written (`fixtures/generate.go`), and list the intended
//! differences. This crate reads no clock, and does no I/O except that `jiff` looks up time zones.

#![forbid(unsafe_code)]

pub mod address;
pub mod case;
pub mod duration;
pub mod float;
pub mod network;
pub mod number;
mod quantity;
pub mod quote;
pub mod regex;
pub mod size;
pub mod sprintf;
pub mod time;

#[cfg(test)]
mod tables;
