//! [`ClusterName`]: the value of `--cluster.name`, for `Ownership::shared`.

use std::sync::OnceLock;

/// The name that the user has given the cluster.
#[derive(Default)]
pub struct ClusterName(OnceLock<String>);

impl ClusterName {
    /// Sets the name. Only the first call counts.
    pub fn set(&self, name: &str) {
        self.0.get_or_init(|| name.to_owned());
    }

    /// Returns the name, unless it is empty.
    pub fn get(&self) -> Option<&str> {
        self.0
            .get()
            .map(String::as_str)
            .filter(|name| !name.is_empty())
    }
}
