//! The conventions of Go's libraries, on which configurations for Grafana Alloy rely.
//!
//! | module | content | in Go |
//! | --- | --- | --- |
//! | [`regex`] | regular expressions, and `$1` in replacements | `regexp` |
//!
//! The tests compare each module with a table that Go has written (`fixtures/generate.go`), and list the intended
//! differences. This crate does no I/O.

#![forbid(unsafe_code)]

pub mod regex;

#[cfg(test)]
mod tables;
