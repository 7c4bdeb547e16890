//! The component of the namespace `loki`.

pub mod source_docker;
