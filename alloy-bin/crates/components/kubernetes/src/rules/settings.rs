//! The arguments of the components, and the names of their namespaces in the ruler.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value as Json;

use super::matchers::Matcher;
use crate::prometheus::operator::LabelSelector;
use alloy_config::{Body, positive};
use alloy_fleets::Client;
use alloy_http::HttpClientOptions;
use alloy_kube_client::Access;

/// The shape of the UID of an object.
const UID: &str = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";

/// The product whose ruler gets the rules.
#[derive(Clone, Copy, PartialEq)]
pub enum Product {
    /// Queries are in PromQL.
    Mimir,
    /// Queries are in LogQL.
    Loki,
}

pub(super) struct Settings {
    pub(super) product: Product,
    pub(super) access: Access,
    pub(super) ruler: Client,
    /// The path of the ruler's API.
    pub(super) path: String,
    pub(super) interval: Duration,
    pub(super) naming: Naming,
    /// The label selectors, in the syntax of the API.
    pub(super) rule_selector: String,
    pub(super) namespace_selector: String,
    pub(super) external_labels: BTreeMap<String, String>,
    pub(super) matchers: Vec<Matcher>,
}

impl Settings {
    pub(super) fn read(body: &mut Body<'_>, product: Product) -> Self {
        let address: String = body.required("address");
        let mut options = HttpClientOptions::read(body, true);
        let tenant = body.optional("tenant_id", String::new());
        if let Err(error) = options.set_header("x-scope-orgid", tenant.trim()) {
            body.error_at("tenant_id", error.to_string());
        }
        let (naming, interval_s, mut path) = match product {
            Product::Mimir => (Naming::read(body, "mimir", "/"), 300, mimir_path(body)),
            Product::Loki => (
                Naming::read(body, "loki", "-"),
                30,
                "/loki/api/v1/rules".to_owned(),
            ),
        };
        if body.optional("use_legacy_routes", false) {
            path = "/api/v1/rules".to_owned();
        }
        let interval = positive(body, "sync_interval", Duration::from_secs(interval_s));
        Settings {
            product,
            access: body.block("client").unwrap_or_default(),
            ruler: Client::checked(body, "address", &address, options, interval),
            path,
            interval,
            naming,
            rule_selector: selector(body, "rule_selector"),
            namespace_selector: selector(body, "rule_namespace_selector"),
            external_labels: body.optional("external_labels", BTreeMap::new()),
            matchers: body.block_or_empty("extra_query_matchers", |body| body.blocks("matcher")),
        }
    }
}

fn mimir_path(body: &mut Body<'_>) -> String {
    let prefix = body.optional("prometheus_http_prefix", "/prometheus".to_owned());
    alloy_fleets::of_segments(&format!("{prefix}/config/v1/rules"))
}

fn selector(body: &mut Body<'_>, name: &str) -> String {
    body.block::<LabelSelector>(name)
        .unwrap_or_default()
        .to_string()
}

/// The names of the component's namespaces in the ruler: the prefix, and the namespace, name and UID of a resource.
pub(super) struct Naming {
    prefix: String,
    separator: String,
}

impl Naming {
    fn read(body: &mut Body<'_>, product: &str, separator: &str) -> Self {
        let mut text = |part: &str, default: &str| {
            let name = format!("{product}_namespace_{part}");
            let text = body.optional(&name, default.to_owned());
            if text.is_empty() {
                body.error_at(&name, "must not be empty");
            }
            text
        };
        Naming {
            prefix: text("prefix", "alloy"),
            separator: text("separator", separator),
        }
    }

    /// Returns the name for the resource with this metadata.
    pub(super) fn name(&self, metadata: &Json) -> Option<String> {
        let part = |name: &str| metadata[name].as_str();
        Some(
            [
                &self.prefix,
                part("namespace")?,
                part("name")?,
                part("uid")?,
            ]
            .join(&self.separator),
        )
    }

    /// Returns true if some resource could have this name.
    pub(super) fn is_ours(&self, name: &str) -> bool {
        let Some(middle) = self.resource(name) else {
            return false;
        };
        let is_valid = |c: u8| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.');
        let is_name = |name: &str| !name.is_empty() && name.bytes().all(is_valid);
        let parts = middle.split_once(self.separator.as_str());
        parts.is_some_and(|(namespace, name)| is_name(namespace) && is_name(name))
    }

    /// Returns the text between the prefix and the UID. It stays when a resource is created again.
    pub(super) fn resource<'a>(&self, name: &'a str) -> Option<&'a str> {
        let separator = self.separator.as_str();
        let rest = name
            .strip_prefix(self.prefix.as_str())?
            .strip_prefix(separator)?;
        let (middle, uid) = rest.split_at_checked(rest.len().checked_sub(UID.len())?)?;
        let fits = |(c, shape): (u8, u8)| {
            if shape == b'x' {
                c.is_ascii_hexdigit()
            } else {
                c == shape
            }
        };
        middle
            .strip_suffix(separator)
            .filter(|_| uid.bytes().zip(UID.bytes()).all(fits))
    }
}
