//! The state of the cluster for the API, the pages, the metrics and `alloy doctor`. It is only read here.
//!
//! | file | content |
//! | --- | --- |
//! | `insight.rs`, `survey.rs` | the members, the keys, their owners, and the reasons |
//! | `facts.rs`, `costs.rs` | asks other members for the last activity and the cost of their keys |
//! | `diagnosis.rs`, `key_faults.rs` | the reports of all members about their problems, and keys on which their owners do not work |
//! | `views.rs` | asks other members for their parts of a page |
//! | `simulation.rs` | which keys would move if members joined or left |
//! | `metrics.rs` | the cluster's metrics |

pub(crate) mod costs;
pub(crate) mod diagnosis;
pub(crate) mod facts;
pub(crate) mod insight;
pub(crate) mod key_faults;
pub(crate) mod metrics;
pub(crate) mod simulation;
pub(crate) mod survey;
pub(crate) mod views;
