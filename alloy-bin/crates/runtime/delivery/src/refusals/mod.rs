//! The meaning of an answer that is no success. This folder does no I/O, and uses no other folder of the crate.
//!
//! | file | content |
//! | --- | --- |
//! | `answer.rs`, `known_answers.rs` | what an answer says about the data; what each backend has stored |
//! | `rejection.rs` | the reasons why an endpoint refuses data permanently |
//! | `wrong_url.rs` | the mistakes in a URL that explain an answer |

pub(crate) mod answer;
pub(crate) mod known_answers;
pub(crate) mod rejection;
pub(crate) mod wrong_url;
