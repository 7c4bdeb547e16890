//! Components that change log lines: `loki.process` with its stages, and `loki.secretfilter`.
//!
//! | module | content |
//! | --- | --- |
//! | `process` | the component, and the blocks of its stages |
//! | `secretfilter` | `loki.secretfilter`, and its rules |
//! | `stages` | the stages: functions of a batch |
//! | `traced` | the effects of stages, for `alloy test` |
#![forbid(unsafe_code)]

pub mod process;
pub mod secretfilter;
pub mod stages;
pub mod traced;
