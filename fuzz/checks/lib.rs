//! The properties that the agent offers as `alloy_bin::testing`. They are compiled here from the same files, because a
//! dependency on `alloy-bin` would compile all of its components.
#![cfg(feature = "agent")]

#[path = "../../alloy-bin/src/testing/exposition.rs"]
pub mod exposition;
#[path = "../../alloy-bin/src/testing/language.rs"]
pub mod language;
#[path = "../../alloy-bin/src/testing/loki_push.rs"]
pub mod loki_push;
#[path = "../../alloy-bin/src/testing/otlp.rs"]
pub mod otlp;
#[path = "../../alloy-bin/src/testing/stages.rs"]
pub mod stages;
