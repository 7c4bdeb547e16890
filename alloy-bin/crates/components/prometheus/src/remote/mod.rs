//! Components of the namespace `remote`.

pub mod http;
