//! The data in Secrets and ConfigMaps. They are read one by one, so the permission to `get` them is
//! sufficient.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;

use super::api::{Api, Problem};
use super::object::null_is_empty;
use alloy_config::Secret;
use alloy_http::escape;

/// The kind of an object with data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataKind {
    /// A Secret, whose values are encoded in base64.
    Secret,
    /// A ConfigMap.
    ConfigMap,
}

/// An object as the API returns it.
#[derive(Deserialize)]
pub struct Contents {
    #[serde(default, deserialize_with = "null_is_empty")]
    data: BTreeMap<String, String>,
}

impl DataKind {
    /// Returns the name of the kind in URLs.
    pub fn plural(self) -> &'static str {
        match self {
            DataKind::Secret => "secrets",
            DataKind::ConfigMap => "configmaps",
        }
    }
}

impl Contents {
    /// Reads an object.
    pub async fn get(
        api: &Api,
        kind: DataKind,
        namespace: &str,
        name: &str,
    ) -> Result<Self, Problem> {
        api.get(&format!(
            "/api/v1/namespaces/{}/{}/{}",
            escape(namespace),
            kind.plural(),
            escape(name)
        ))
        .await
    }

    /// Decodes the values. Values that are not text, such as keystores, can't be used and are left
    /// out.
    pub fn texts(self, kind: DataKind) -> BTreeMap<String, Secret> {
        let text = |value: String| match kind {
            DataKind::Secret => String::from_utf8(STANDARD.decode(value).ok()?).ok(),
            DataKind::ConfigMap => Some(value),
        };
        self.data
            .into_iter()
            .filter_map(|(key, value)| Some((key, Secret::new(text(value)?))))
            .collect()
    }
}
