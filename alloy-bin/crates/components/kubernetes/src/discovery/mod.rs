//! The components of the namespace `discovery`.

pub mod kubernetes;
