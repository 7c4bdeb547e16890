//! The pods that send data, as a Kubernetes API describes them.
//!
//! | file | purpose |
//! | --- | --- |
//! | `arguments.rs` | which pods are watched, and how they are found |
//! | `rules.rs` | which attributes are wanted |
//! | `attributes.rs` | a pod -> its attributes |
//! | `containers.rs` | the containers of a pod -> the attributes of one of them |
//! | `objects.rs` | the watched objects: pods, and those around them |
//! | `index.rs` | addresses, IDs and names -> pods |

mod arguments;
mod attributes;
mod containers;
mod index;
mod objects;
mod rules;

pub(crate) use self::arguments::{Filter, identify};
pub(crate) use self::index::{Index, Plan, complete, describe_surroundings};
pub(crate) use self::objects::Objects;
pub(crate) use self::rules::Rules;
