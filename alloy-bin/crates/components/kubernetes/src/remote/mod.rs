//! Components of the namespace `remote`: they export the data of one object.

mod object_data;

pub mod kubernetes_configmap;
pub mod kubernetes_secret;

#[cfg(test)]
mod tests;
