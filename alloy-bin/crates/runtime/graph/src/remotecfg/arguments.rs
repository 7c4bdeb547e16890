//! The arguments of the block `remotecfg`, and the agent's ID.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;

use alloy_config::{Body, Decode};
use alloy_http::{HttpClientOptions, checked_url};
use alloy_system::storage;

/// The shortest time between two requests, as in Alloy.
const POLL_MIN: Duration = Duration::from_secs(10);
/// Attributes that begin with this are set by the agent itself.
pub(super) const RESERVED: &str = "collector.";

/// The arguments of the block.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Arguments {
    /// The server; empty if the block has no effect.
    pub(super) url: String,
    /// The agent's ID; empty for the one in the storage folder.
    pub(super) id: String,
    pub(super) name: String,
    pub(super) attributes: BTreeMap<String, String>,
    pub(super) poll_frequency: Duration,
    pub(super) client: HttpClientOptions,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let mut url: String = body.optional("url", String::new());
        let mut client = HttpClientOptions::read(body, true);
        client.take_user_from(&mut url);
        if !url.is_empty() {
            checked_url(body, "url", &url);
        }
        let attributes: BTreeMap<String, String> = body.optional("attributes", BTreeMap::new());
        if let Some(name) = attributes.keys().find(|name| name.starts_with(RESERVED)) {
            let message =
                format!("{name:?}: names that begin with {RESERVED:?} are set by the agent itself");
            body.error_at("attributes", message);
        }
        let poll_frequency = body.optional("poll_frequency", Duration::from_secs(60));
        if poll_frequency < POLL_MIN {
            body.error_at("poll_frequency", "poll_frequency must be at least 10s");
        }
        Arguments {
            url,
            id: body.optional("id", String::new()),
            name: body.optional("name", String::new()),
            attributes,
            poll_frequency,
            client,
        }
    }
}

impl Arguments {
    /// Returns a text that differs between servers, and between IDs on one server.
    pub(super) fn server(&self) -> String {
        format!("{}\n{}", self.url, self.id)
    }
}

/// Returns the ID in the storage folder. If there is none, writes a new one. The file has Alloy's name
/// and format, so that an agent that takes the folder over keeps its ID.
pub(super) fn seed(folder: &Path) -> anyhow::Result<String> {
    let path = folder.join(storage::SEED);
    let decode = |text: Vec<u8>| {
        let seed: serde_json::Value = serde_json::from_slice(&text).ok()?;
        let id = seed["UID"].as_str().filter(|id| !id.is_empty())?;
        Some(id.to_owned())
    };
    let effect = "the agent has a new ID at the configuration server";
    if let Ok(Some(id)) = storage::load(&path, effect, decode) {
        return Ok(id);
    }
    let id = uuid::Uuid::new_v4().to_string();
    let seed = serde_json::json!({ "UID": id, "version": env!("CARGO_PKG_VERSION") }).to_string();
    storage::replace(&path, |file| file.write_all(seed.as_bytes()))
        .with_context(|| format!("cannot write {}", path.display()))?;
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_stays_the_same() {
        let folder = tempfile::tempdir().unwrap();
        let id = seed(folder.path()).unwrap();
        assert_eq!(id.len(), 36);
        assert_eq!(seed(folder.path()).unwrap(), id);
        let of_alloy = r#"{"UID":"abc","created_at":"2024-01-01T00:00:00Z","version":"v1.0.0"}"#;
        std::fs::write(folder.path().join(storage::SEED), of_alloy).unwrap();
        assert_eq!(seed(folder.path()).unwrap(), "abc");
    }
}
