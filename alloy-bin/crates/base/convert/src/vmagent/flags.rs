//! The flags of vmagent that are settings in the file of Prometheus. They are written as such, and then converted.

use alloy_go_compat::quote::quote;

use crate::findings::{Findings, Level};
use crate::flags::Flags;
use crate::yaml::Place;

pub(super) const URL: &str = "remoteWrite.url";
const HEADERS: &str = "remoteWrite.headers";
const SCOPES: &str = "remoteWrite.oauth2.scopes";
const SIGNS: &str = "remoteWrite.aws.useSigv4";
const LABEL: &str = "remoteWrite.label";
const RULES: &str = "remoteWrite.relabelConfig";
const RULES_OF_URL: &str = "remoteWrite.urlRelabelConfig";
const PAGE_SIZE: &str = "promscrape.maxScrapeSize";
const SERIES_LIMIT: &str = "promscrape.seriesLimitPerTarget";
const SHARDS: &str = "promscrape.cluster.membersCount";

/// The flags with one value for each URL, with the section and the key of their setting.
#[rustfmt::skip]
const OF_ENDPOINT: &[(&str, &str, &str)] = &[
    (URL, "", "url"),
    (HEADERS, "", "headers"),
    ("remoteWrite.sendTimeout", "", "remote_timeout"),
    ("remoteWrite.proxyURL", "", "proxy_url"),
    ("remoteWrite.bearerToken", "", "bearer_token"),
    ("remoteWrite.bearerTokenFile", "", "bearer_token_file"),
    ("remoteWrite.basicAuth.username", "basic_auth", "username"),
    ("remoteWrite.basicAuth.password", "basic_auth", "password"),
    ("remoteWrite.basicAuth.passwordFile", "basic_auth", "password_file"),
    ("remoteWrite.tlsCAFile", "tls_config", "ca_file"),
    ("remoteWrite.tlsCertFile", "tls_config", "cert_file"),
    ("remoteWrite.tlsKeyFile", "tls_config", "key_file"),
    ("remoteWrite.tlsServerName", "tls_config", "server_name"),
    ("remoteWrite.tlsInsecureSkipVerify", "tls_config", "insecure_skip_verify"),
    ("remoteWrite.oauth2.clientID", "oauth2", "client_id"),
    ("remoteWrite.oauth2.clientSecret", "oauth2", "client_secret"),
    ("remoteWrite.oauth2.clientSecretFile", "oauth2", "client_secret_file"),
    ("remoteWrite.oauth2.tokenUrl", "oauth2", "token_url"),
    (SCOPES, "oauth2", "scopes"),
    (SIGNS, "sigv4", "use_fips_sts_endpoint"),
    ("remoteWrite.aws.region", "sigv4", "region"),
    ("remoteWrite.aws.accessKey", "sigv4", "access_key"),
    ("remoteWrite.aws.secretKey", "sigv4", "secret_key"),
    ("remoteWrite.aws.roleARN", "sigv4", "role_arn"),
    ("remoteWrite.aws.service", "sigv4", "service_name"),
];

pub(crate) fn is_converted_flag(name: &str) -> bool {
    [LABEL, RULES, RULES_OF_URL, PAGE_SIZE, SERIES_LIMIT, SHARDS].contains(&name)
        || super::aggregation::FLAGS.as_flattened().contains(&name)
        || OF_ENDPOINT.iter().any(|(flag, ..)| *flag == name)
}

/// Returns YAML with the keys `remote_write`, `external_labels`, `body_size_limit` and `series_limit`.
pub(crate) fn settings_of_flags(flags: &Flags, findings: &Findings) -> String {
    let refuse = |message: &str, hint| findings.add(Level::Fatal, Place::START, message, hint);
    let endpoints = flags.list(URL).len();
    for flag in OF_ENDPOINT.iter().map(|row| row.0).chain([RULES_OF_URL]) {
        if flags.list(flag).len() > endpoints {
            let hint =
                "a comma separates values; write a value that has one as a variable, %{NAME}";
            refuse(&format!("-{flag} has more values than -{URL}"), hint);
        }
    }
    let mut text = "remote_write:\n".to_owned();
    for index in 0..endpoints {
        text += "-\n";
        text += &endpoint(flags, index);
    }
    text += "external_labels:\n";
    for label in flags.list(LABEL).into_iter().filter(|one| !one.is_empty()) {
        match label.split_once('=') {
            Some((name, value)) => text += &format!("  {}: {}\n", quote(name), quote(value)),
            None => refuse(&format!("-{LABEL} must be NAME=VALUE"), ""),
        }
    }
    if let Some(size) = flags.value(PAGE_SIZE) {
        text += &format!("body_size_limit: {}\n", quote(size));
    }
    if let Some(limit) = flags.value(SERIES_LIMIT) {
        text += &format!("series_limit: {}\n", quote(limit));
    }
    if flags.value(SHARDS).is_some_and(|count| count != "1") {
        let message = "the flags -promscrape.cluster.* make this vmagent a shard, but the result has all targets";
        let hint = "let one cluster replace all shards: convert with --clustering";
        findings.add(Level::Warning, Place::START, message, hint);
    }
    text
}

/// Returns the files with rules for all endpoints, and then those for the endpoint with an index.
pub(crate) fn files_of_rules(flags: &Flags) -> Vec<(Option<usize>, &str)> {
    let mut files = vec![(None, flags.value(RULES).unwrap_or_default())];
    for index in 0..flags.list(URL).len() {
        files.push((Some(index), value_for(flags, RULES_OF_URL, index)));
    }
    files.retain(|(_, path)| !path.is_empty());
    files
}

fn endpoint(flags: &Flags, index: usize) -> String {
    let signs = value_for(flags, SIGNS, index) == "true";
    let (mut text, mut open) = (String::new(), "");
    for &(flag, section, key) in OF_ENDPOINT {
        let value = value_for(flags, flag, index);
        if value.is_empty() || section == "sigv4" && !signs {
            continue;
        }
        if section != std::mem::replace(&mut open, section) {
            text += &format!("  {section}:\n");
        }
        let value = match flag {
            // This keeps the section from being empty.
            SIGNS => "false".to_owned(),
            HEADERS => {
                let mut headers = String::new();
                for header in value.split("^^") {
                    let (name, value) = header.split_once(':').unwrap_or((header, ""));
                    headers += &format!("{}: {},", quote(name.trim()), quote(value.trim()));
                }
                format!("{{{headers}}}")
            }
            SCOPES => format!("[{}]", quote(value).replace(';', "\",\"")),
            _ => quote(value),
        };
        let indent = if section.is_empty() { "" } else { "  " };
        text += &format!("  {indent}{key}: {value}\n");
    }
    text
}

/// Returns the value of a flag for the URL with this index. A single value is for all URLs.
fn value_for<'f>(flags: &'f Flags, flag: &str, index: usize) -> &'f str {
    match flags.list(flag)[..] {
        [only] => only,
        ref all => all.get(index).copied().unwrap_or_default(),
    }
}
