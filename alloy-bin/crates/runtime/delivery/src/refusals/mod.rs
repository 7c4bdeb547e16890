//! The handling of failed requests: what an answer means, and which items caused it.
//!
//! | file | content |
//! | --- | --- |
//! | `bisection.rs` | halves a request that is refused or always fails, until only the bad items are left |
//! | `by_series.rs`, `quarantine.rs` | the same for remote write, by target and metric; the bad series that were found |
//! | `probe.rs`, `success_feed.rs` | the proof that the endpoint takes other data while a request fails |
//! | `answer.rs`, `known_answers.rs` | which answers drop data, and which keep it; what each backend has stored |
//! | `tenants.rs` | tenants whose data the endpoint refuses while it takes data of others |
//! | `rejection.rs` | the reasons why an endpoint refuses data permanently |

pub(crate) mod answer;
pub(crate) mod bisection;
pub(crate) mod by_series;
pub(crate) mod known_answers;
pub(crate) mod probe;
pub(crate) mod quarantine;
pub(crate) mod rejection;
pub(crate) mod success_feed;
pub(crate) mod tenants;
