//! Reads YAML. Builds without the feature `yaml` refuse it.

use serde::de::DeserializeOwned;

/// Reads a YAML document.
///
/// # Errors
/// A human-readable description with the position, but with none of the text, which may contain a secret.
#[cfg(feature = "yaml")]
pub fn from_yaml<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    serde_saphyr::from_str(text).map_err(|error: serde_saphyr::Error| error.without_snippet().to_string())
}

/// Refuses every document.
///
/// # Errors
/// Always fails.
#[cfg(not(feature = "yaml"))]
pub fn from_yaml<T: DeserializeOwned>(_text: &str) -> Result<T, String> {
    Err("this build reads no YAML: it was built without the feature \"yaml\"".to_owned())
}
