//! The component of the namespace `discovery`.

pub mod docker;
