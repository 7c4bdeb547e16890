//! The settings of HTTP clients: URLs, credentials, TLS and proxies.

use percent_encoding::percent_decode_str;

use crate::field::Kind::{Boolean, Custom, File, List, Map, Nested, Refused, Text};
use crate::field::{Field, renamed, same};
use crate::output::{Block, Expression};
use crate::value::Value;

const FROM_FILE: &str = "in the result, read the file with the component local.file";

/// The settings that all clients have.
pub(crate) const CLIENT: &[Field] = &[
    same("bearer_token", Text),
    same("bearer_token_file", File),
    same("follow_redirects", Boolean),
    same("enable_http2", Boolean),
    same("http_headers", Custom(headers)),
    same("proxy_url", Text),
    same("no_proxy", Text),
    same("proxy_from_environment", Boolean),
    same("proxy_connect_header", Map(&List(&Text))),
    same("basic_auth", Nested(BASIC_AUTH)),
    same("authorization", Nested(AUTHORIZATION)),
    same("oauth2", Nested(OAUTH2)),
    same("tls_config", Nested(TLS)),
];

const BASIC_AUTH: &[Field] = &[
    same("username", Text),
    same("username_file", Refused(FROM_FILE)),
    same("password", Text),
    same("password_file", File),
];

const AUTHORIZATION: &[Field] = &[
    same("type", Text),
    same("credentials", Text),
    same("credentials_file", File),
];

const OAUTH2: &[Field] = &[
    same("client_id", Text),
    same("client_secret", Text),
    same("client_secret_file", File),
    same("client_certificate_key", Text),
    same("client_certificate_key_file", File),
    same("client_certificate_key_id", Text),
    same("grant_type", Text),
    same("signature_algorithm", Text),
    same("iss", Text),
    same("audience", Text),
    same("claims", Map(&Text)),
    same("token_url", Text),
    same("scopes", List(&Text)),
    same("endpoint_params", Map(&Text)),
    same("proxy_url", Text),
    same("no_proxy", Text),
    same("proxy_from_environment", Boolean),
    same("proxy_connect_header", Map(&List(&Text))),
    same("tls_config", Nested(TLS)),
];

pub(crate) const TLS: &[Field] = &[
    renamed("ca", "ca_pem", Text),
    renamed("cert", "cert_pem", Text),
    renamed("key", "key_pem", Text),
    same("ca_file", File),
    same("cert_file", File),
    same("key_file", File),
    same("server_name", Text),
    same("insecure_skip_verify", Boolean),
    same("min_version", Custom(min_version)),
    same(
        "max_version",
        Refused("remove it: the agent uses the newest version that the peer has"),
    ),
];

/// Converts `url`. A user and a password in it move into `basic_auth`, because URLs are shown in metrics and logs.
pub(crate) fn url(value: Value<'_>, block: &mut Block) {
    if let Some(text) = value.text() {
        set_url(text, value, block);
    }
}

/// Sets `url` to a text that belongs to `value`.
pub(crate) fn set_url(text: &str, value: Value<'_>, block: &mut Block) {
    let mut url = text.to_owned();
    if let Some((scheme, rest)) = text.split_once("://")
        && let Some(at) = rest[..rest.find(['/', '?', '#']).unwrap_or(rest.len())].rfind('@')
    {
        let (username, password) = rest[..at].split_once(':').unwrap_or((&rest[..at], ""));
        let mut credentials = Block::new("basic_auth", value.place());
        for (name, text) in [("username", username), ("password", password)] {
            if let Some(text) = value.string_of(&percent_decode_str(text).decode_utf8_lossy()) {
                credentials.set(name, text);
            }
        }
        block.push(credentials);
        url = format!("{scheme}://{}", &rest[at + 1..]);
    }
    if let Some(url) = value.string_of(&url) {
        block.set_from("url", url, value.place());
    }
}

fn headers(value: Value<'_>, block: &mut Block) {
    let mut headers = Vec::new();
    for header in value.entries() {
        let mut section = header.section();
        let mut values = Vec::new();
        for key in ["values", "secrets"] {
            values.extend(section.take(key).map(Value::strings).unwrap_or_default());
        }
        if let Some(files) = section.take("files") {
            files.refuse_setting(FROM_FILE);
        }
        section.finish();
        headers.push((header.key().to_owned(), Expression::List(values)));
    }
    block.set_from("http_headers", Expression::Object(headers), value.place());
}

fn min_version(value: Value<'_>, block: &mut Block) {
    if matches!(value.text(), Some("TLS10" | "TLS11")) {
        let hint = "if the peer has no newer version, put a TLS proxy in front of it";
        value.warn("the agent needs at least TLS 1.2", hint);
    } else if let Some(version) = value.string() {
        block.set_from("min_version", version, value.place());
    }
}
