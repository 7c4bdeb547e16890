//! The components of the namespace `prometheus`.

pub(crate) mod operator;
pub mod operator_podmonitors;
pub mod operator_probes;
pub mod operator_scrapeconfigs;
pub mod operator_servicemonitors;
