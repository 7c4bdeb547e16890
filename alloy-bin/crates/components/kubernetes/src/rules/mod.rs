//! The shared implementation of `mimir.rules.kubernetes` and `loki.rules.kubernetes`, which copy PrometheusRule
//! resources to a ruler.
//!
//! | file | purpose |
//! | --- | --- |
//! | `settings.rs` | the arguments, and the names of the ruler's namespaces |
//! | `component.rs` | the component: works while this member is the owner |
//! | `resources.rs` | complete lists from the Kubernetes API, and the wait for their next change |
//! | `groups.rs` | a resource -> its groups, in the form in which they are compared |
//! | `authorship.rs` | tells the groups of this Kubernetes cluster from those of others |
//! | `matchers.rs` | adds matchers to the selectors of a query |
//! | `listing.rs` | the ruler's list -> the groups of the component's namespaces |
//! | `round.rs` | one comparison with the ruler, and the requests that follow from it |
//!
//! Invariant: a round deletes only by lists that it has read to their ends, and only what this Kubernetes cluster has written.

mod authorship;
mod component;
mod groups;
mod listing;
mod matchers;
mod resources;
mod round;
mod settings;

pub(crate) use component::{Ruler, Rules};
pub(crate) use settings::Product;
