//! The options of Prometheus' HTTP client in a module: credentials, TLS and the proxy.

use alloy_config::decode_foreign;
use alloy_http::{ClientParts, HttpClientOptions};
use serde_json::{Map, Value as Json};
use serde_saphyr::Spanned;

/// A field whose content is checked by [`read`], with its line.
pub(super) type Field = Option<Spanned<Json>>;

/// The fields that have names of their own as keys.
const MAPS: &[&str] = &["endpoint_params", "proxy_connect_header"];

/// Reads the fields, each with its name. They have the same names as in a `client` block of the
/// configuration, except for certificates.
pub(super) fn read(
    fields: impl IntoIterator<Item = (&'static str, Field)>,
) -> Result<ClientParts, String> {
    let mut given = Map::new();
    let mut lines = Vec::new();
    for (name, field) in fields {
        let Some(Spanned {
            value, referenced, ..
        }) = field
        else {
            continue;
        };
        if name == "proxy_url"
            && value
                .as_str()
                .is_some_and(|url| !url.is_empty() && !url.starts_with("http://"))
        {
            let message = "proxy_url must begin with \"http://\": probes use no other proxies here";
            return Err(format!("line {}: {message}", referenced.line()));
        }
        lines.push((name, referenced.line()));
        let value = if name == "tls_config" {
            tls(value, referenced.line())?
        } else {
            value
        };
        given.insert(name.to_owned(), renamed(value));
    }
    let options: HttpClientOptions = decode_foreign(&given, MAPS).map_err(|errors| {
        let errors = errors.into_iter().map(|error| {
            let name = error.split(['.', '[', ':']).next().unwrap_or_default();
            let line = lines.iter().find(|(other, _)| *other == name);
            line.map_or(error.clone(), |(_, line)| format!("line {line}: {error}"))
        });
        errors.collect::<Vec<_>>().join("; ")
    })?;
    Ok(ClientParts::new(&options))
}

/// Takes `max_version` out, which has no counterpart in a `client` block.
fn tls(mut value: Json, line: u64) -> Result<Json, String> {
    match value
        .as_object_mut()
        .and_then(|fields| fields.remove("max_version"))
    {
        None => Ok(value),
        Some(version) if version == "TLS13" => Ok(value),
        Some(_) => Err(format!(
            "line {line}: tls_config.max_version can only be TLS13 here"
        )),
    }
}

/// Gives the texts of certificates and keys the names that they have in a `client` block, and leaves
/// out fields without a value.
fn renamed(value: Json) -> Json {
    let Json::Object(fields) = value else {
        return value;
    };
    let fields = fields
        .into_iter()
        .filter(|(_, value)| !value.is_null())
        .map(|(name, value)| {
            let name = match name.as_str() {
                "ca" | "cert" | "key" => format!("{name}_pem"),
                _ => name,
            };
            (name, renamed(value))
        });
    Json::Object(fields.collect())
}
