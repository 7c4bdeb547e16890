//! The components of the namespace `discovery`.

pub mod kubelet;
pub mod kubernetes;
