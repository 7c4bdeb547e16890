//! The list `remote_write`, which becomes the endpoints of one `prometheus.remote_write`.

use std::collections::BTreeSet;

use super::global::Global;
use super::{Files, with_role};
use crate::documents::Role;
use crate::field::Kind::{Boolean, Custom, Duration, Map, Needless, Nested, Number, Text};
use crate::field::{Field, same};
use crate::http_client::{self, CLIENT};
use crate::output::{Block, Expression, Output};
use crate::rules::Rules;
use crate::section::Section;
use crate::value::Value;

const ENDPOINT: &[Field] = &[
    same("name", Text),
    same("url", Custom(http_client::url)),
    same("remote_timeout", Duration),
    same("headers", Map(&Text)),
    same("protobuf_message", Text),
    same("send_exemplars", Boolean),
    same("send_native_histograms", Boolean),
    same("round_robin_dns", Boolean),
    same("queue_config", Nested(QUEUE)),
    same("metadata_config", Nested(METADATA)),
    same("azuread", Custom(crate::cloud::azuread)),
    same("google_iam", Custom(crate::cloud::google_iam)),
    same("write_relabel_configs", Custom(write_rules)),
];

const QUEUE: &[Field] = &[
    same("capacity", Needless),
    same("min_shards", Number),
    same("max_shards", Number),
    same("max_samples_per_send", Number),
    same("batch_send_deadline", Duration),
    same("min_backoff", Duration),
    same("max_backoff", Duration),
    same("retry_on_http_429", Boolean),
    same("sample_age_limit", Duration),
];

const METADATA: &[Field] = &[
    same("send", Boolean),
    same("send_interval", Duration),
    same("max_samples_per_send", Number),
];

const SIGV4: &[Field] = &[
    same("region", Text),
    same("access_key", Text),
    same("secret_key", Text),
    same("profile", Text),
    same("role_arn", Text),
    same("session_name", Text),
    same("tags", Map(&Text)),
    same("external_id", Text),
    same("service_name", Text),
    same("use_fips_sts_endpoint", Boolean),
];

/// Returns the component, or `None` if the file has no endpoint. Jobs forward metadata if an endpoint sends it.
pub(super) fn take<'a>(
    root: &mut Section<'a>,
    files: &Files<'a>,
    global: &mut Global<'_>,
    output: &mut Output,
) -> Option<Block> {
    let mut entries = Vec::new();
    for flags in with_role(files, Role::Flags) {
        entries = flags.section().items("remote_write");
    }
    entries.extend(root.items("remote_write"));
    let place = entries.first()?.place();
    let mut writer = output.component("prometheus.remote_write", "default", place);
    if !global.external_labels.is_empty() {
        let labels = Expression::Object(global.external_labels.clone());
        writer.set("external_labels", labels);
    }
    let mut urls = BTreeSet::new();
    for (number, entry) in (1_usize..).zip(entries) {
        let mut endpoint = endpoint(entry);
        for role in [Role::WriteRules(None), Role::WriteRules(Some(number - 1))] {
            for rules in with_role(files, role) {
                write_rules(rules, &mut endpoint);
            }
        }
        // Without a name, the URL names the folder of the WAL.
        if !urls.insert(endpoint.argument("url").map(Expression::written)) {
            endpoint.set_default("name", Expression::text(&format!("endpoint_{number}")));
        }
        writer.push(endpoint);
        let metadata = entry.section().take("metadata_config");
        let send = metadata.and_then(|metadata| metadata.section().take("send"));
        if send.is_none_or(Value::is_true) {
            global
                .scrape
                .set("honor_metadata", Expression::code("true"));
        }
    }
    Some(writer)
}

fn endpoint(entry: Value<'_>) -> Block {
    let mut endpoint = Block::new("endpoint", entry.place());
    let mut section = entry.section();
    section.copy(CLIENT, &mut endpoint);
    section.copy(ENDPOINT, &mut endpoint);
    // An empty block signs with the keys of the environment.
    if let Some(sigv4) = section.take("sigv4") {
        endpoint.push(crate::cloud::login("sigv4", sigv4, SIGV4));
    }
    section.finish();
    endpoint.set_default("send_exemplars", Expression::code("false"));
    endpoint
}

fn write_rules(list: Value<'_>, endpoint: &mut Block) {
    endpoint.extend(Rules::of(list).blocks("write_relabel_config"));
}
