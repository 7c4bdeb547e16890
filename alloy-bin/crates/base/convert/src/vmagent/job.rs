//! The settings of a job that only vmagent has, and its addresses, which may be URLs.

use crate::field::Kind::{Custom, Ignored, Needless, Number, Size};
use crate::field::{Field, renamed, same};
use crate::output::{Block, Expression};
use crate::rules::Rules;
use crate::value::Value;

const SLOTS: &str = "each target is scraped at fixed times of its own";

/// These keys have no other meaning, so they are also accepted in a file of Prometheus.
pub(crate) const SETTINGS: &[Field] = &[
    renamed("max_scrape_size", "body_size_limit", Size),
    same("headers", Custom(headers)),
    same("disable_compression", Custom(disable_compression)),
    same("stream_parse", Needless),
    same("disable_keepalive", Ignored("the agent keeps connections")),
    same("scrape_align_interval", Ignored(SLOTS)),
    same("scrape_offset", Ignored(SLOTS)),
    same(
        "no_stale_markers",
        Ignored("the agent marks the end of each series"),
    ),
];

/// The budget of each target. A flag sets its default.
pub(crate) const SERIES_LIMIT: &[Field] = &[same("series_limit", Number)];

/// The rules that take a URL apart: the expression for `__address__`, and the label that gets its group.
const OF_URL: [(&str, &str); 4] = [
    ("(https?)://.*", "__scheme__"),
    ("https?://(.*)", "__address__"),
    ("[^/]*(/.*)", "__metrics_path__"),
    ("([^/]*)/.*", "__address__"),
];

/// Returns the rules that do what vmagent does after the rules of a job, as far as its targets may need them.
pub(crate) fn address_rules(job: Value<'_>, rules: &Rules<'_>) -> Vec<Block> {
    let mut section = job.section();
    let discoveries = crate::discovery::take_mechanisms(&mut section);
    let is_listed = |kind: &Value<'_>| matches!(kind.key(), "file_sd_configs" | "http_sd_configs");
    let mut may_be_url = rules.may_set("__address__") || discoveries.iter().any(is_listed);
    let mut may_lack_port = !discoveries.is_empty();
    for group in section.items("static_configs") {
        for address in group.section().items("targets") {
            let text = address.text().unwrap_or_default();
            may_be_url |= text.contains('/') || address.has_variables();
            may_lack_port |= !text.contains(':');
        }
    }
    let rule = |sources: &[&str], regex, target| {
        Block::new("rule", job.place())
            .with("source_labels", Expression::texts(sources))
            .with("regex", Expression::text(regex))
            .with("target_label", Expression::text(target))
    };
    let mut blocks = Vec::new();
    if may_be_url {
        blocks.extend(OF_URL.map(|(regex, target)| rule(&["__address__"], regex, target)));
        blocks[0] = blocks[0]
            .clone()
            .explained("In vmagent, an address may be a URL.");
    }
    if may_be_url || may_lack_port {
        let with_tls = match section.take("scheme").and_then(Value::text) {
            Some("https") => "([^:]+);(?:https)?",
            _ => "([^:]+);https",
        };
        let secure = rule(&["__address__", "__scheme__"], with_tls, "__address__")
            .explained("In vmagent, the label instance has the default port.");
        blocks.push(secure.with("replacement", Expression::text("$1:443")));
        let plain = rule(&["__address__"], "([^:]+)", "__address__");
        blocks.push(plain.with("replacement", Expression::text("$1:80")));
    }
    blocks
}

/// Converts a list of `Name: value`.
fn headers(list: Value<'_>, scrape: &mut Block) {
    let mut headers = Vec::new();
    for header in list.items() {
        match header.text().and_then(|text| text.split_once(':')) {
            Some((name, value)) => {
                let values = header.string_of(value.trim()).into_iter().collect();
                headers.push((name.trim().to_owned(), Expression::List(values)));
            }
            None => header.expected("texts such as \"Name: value\""),
        }
    }
    scrape.set_from("http_headers", Expression::Object(headers), list.place());
}

fn disable_compression(value: Value<'_>, scrape: &mut Block) {
    if value.is_true() {
        scrape.set("enable_compression", Expression::code("false"));
    }
}
