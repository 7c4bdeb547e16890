//! The handling of failed requests: what an answer means, and which items caused it.
//!
//! | file | content |
//! | --- | --- |
//! | `apart.rs` | halves a request that is refused or always fails, until only the bad items are left |
//! | `by_series.rs`, `culprits.rs` | the same for remote write, by target and metric; the bad series that were found |
//! | `witness.rs`, `successes.rs` | the proof that the endpoint takes other data while a request fails |
//! | `answer.rs`, `known_answers.rs` | which answers drop data, and which keep it; what each backend has stored |
//! | `tenants.rs` | tenants whose data the endpoint refuses while it takes data of others |
//! | `rejection.rs` | the reasons why an endpoint refuses data permanently |

pub(crate) mod answer;
pub(crate) mod apart;
pub(crate) mod by_series;
pub(crate) mod culprits;
pub(crate) mod known_answers;
pub(crate) mod rejection;
pub(crate) mod successes;
pub(crate) mod tenants;
pub(crate) mod witness;
