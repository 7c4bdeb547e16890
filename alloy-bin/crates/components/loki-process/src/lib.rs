//! Components that change log lines: `loki.process` with its stages, and `loki.secretfilter`.
//!
//! | module | content |
//! | --- | --- |
//! | `internal` | the effects of stages, for `alloy test` |
//! | `process` | the component, and the blocks of its stages |
//! | `secretfilter` | `loki.secretfilter`, and its rules |
//! | `stages` | the stages: functions of a batch |
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod internal;
pub mod process;
pub mod secretfilter;
pub mod stages;
