//! The handling of failed requests: what an answer means, and which items caused it.
//!
//! | file | content |
//! | --- | --- |
//! | `search.rs` | sends a request in ever smaller parts, until only the items are left that the endpoint does not take |
//! | `items.rs` | the items of records, in one form for all protocols |
//! | `proof.rs` | tells an item that always fails from an outage |
//! | `overtaken.rs` | gives up scrapes that are late as a whole |
//! | `quarantine.rs` | the series and kinds of items that were given up |
//! | `answer.rs`, `known_answers.rs` | what an answer says about the data; what each backend has stored |
//! | `tenants.rs` | when the endpoint has last taken and refused data of each tenant |
//! | `rejection.rs` | the reasons why an endpoint refuses data permanently |
//! | `store.rs` | keeps the data that was given up |

pub(crate) mod answer;
pub(crate) mod items;
pub(crate) mod known_answers;
mod overtaken;
mod proof;
pub(crate) mod quarantine;
pub(crate) mod rejection;
pub(crate) mod search;
pub(crate) mod store;
pub(crate) mod tenants;
