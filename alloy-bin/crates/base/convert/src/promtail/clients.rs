//! The receivers of all jobs: one `loki.write` for each client, and before them the limits.

use crate::field::Kind::{
    self, Custom, Duration, Flattened, Ignored, Map, Needless, Number, Size, Text,
};
use crate::field::{Field, renamed, same};
use crate::http_client::{self, CLIENT};
use crate::output::{Block, Expression, Output};
use crate::section::Section;
use crate::value::Value;

const ENDPOINT: &[Field] = &[
    same("name", Text),
    same("tenant_id", Text),
    same("headers", Map(&Text)),
    renamed("batchwait", "batch_wait", Duration),
    renamed("batchsize", "batch_size", Size),
    renamed("timeout", "remote_timeout", Duration),
    same("backoff_config", Flattened(BACKOFF)),
    same("drop_rate_limited_batches", Custom(drop_rate_limited)),
    same("stream_lag_labels", Needless),
];

const BACKOFF: &[Field] = &[
    renamed("min_period", "min_backoff_period", Duration),
    renamed("max_period", "max_backoff_period", Duration),
    renamed("max_retries", "max_backoff_retries", Number),
];

const RATE: &[Field] = &[
    renamed("readline_rate", "rate", Number),
    renamed("readline_burst", "burst", Number),
    renamed("readline_rate_drop", "drop", Kind::Boolean),
    same("max_streams", Ignored("use Loki's limit of streams")),
];

/// Returns the receivers for the jobs, and the components behind them.
pub(super) fn take(root: &mut Section<'_>, output: &mut Output) -> (Expression, Vec<Block>) {
    let mut components = writers(root, output);
    let receivers = components.iter().map(|writer| writer.export("receiver"));
    let mut receivers = Expression::List(receivers.collect());
    if let Some(limits) = root.take("limits_config") {
        let stages = limit_stages(limits);
        if !stages.is_empty() {
            let mut process = output.component("loki.process", "limits", limits.place());
            process.set("forward_to", receivers);
            process.extend(stages);
            receivers = Expression::List(vec![process.export("receiver")]);
            components.insert(0, process);
        }
    }
    (receivers, components)
}

fn writers(root: &mut Section<'_>, output: &mut Output) -> Vec<Block> {
    let whole = root.whole();
    // The deprecated `client` and its flags describe one more client, and give their labels to all.
    let single = root.take("client");
    let mut common = single
        .map(|client| labels(&mut client.section()))
        .unwrap_or_default();
    for pair in whole.context.flags.list("client.external-labels") {
        match pair.split_once('=') {
            Some((name, value)) => {
                common.retain(|(known, _)| known != name);
                common.push((name.to_owned(), Expression::text(value)));
            }
            None => whole.refuse("-client.external-labels must be NAME=VALUE,...", ""),
        }
    }
    let mut clients = Vec::new();
    for entry in root.items("clients") {
        clients.push(Client::read(entry));
    }
    clients.extend(single_client(single, whole));
    if clients.is_empty() {
        let hint = "add clients with the URL of Loki, or give -client.url as an extra argument";
        whole.refuse("the file has no clients", hint);
    }
    let mut writers = Vec::new();
    for mut client in clients {
        let mut writer = output.component("loki.write", "default", client.entry.place());
        for (name, value) in &common {
            if !client.labels.iter().any(|(own, _)| own == name) {
                client.labels.push((name.clone(), value.clone()));
            }
        }
        if !client.labels.is_empty() {
            writer.set("external_labels", Expression::Object(client.labels));
        }
        writer.push(client.endpoint);
        writers.push(writer);
    }
    writers
}

struct Client<'a> {
    entry: Value<'a>,
    endpoint: Block,
    labels: Vec<(String, Expression)>,
}

impl<'a> Client<'a> {
    fn read(entry: Value<'a>) -> Self {
        let mut endpoint = Block::new("endpoint", entry.place());
        let mut section = entry.section();
        if let Some(url) = section.take("url") {
            http_client::url(url, &mut endpoint);
        }
        section.copy(ENDPOINT, &mut endpoint);
        section.copy(CLIENT, &mut endpoint);
        let labels = labels(&mut section);
        section.finish();
        Client {
            entry,
            endpoint,
            labels,
        }
    }
}

/// Returns the client of the section `client` and the flags, if they give a URL. The flags have priority.
fn single_client<'a>(section: Option<Value<'a>>, root: Value<'a>) -> Option<Client<'a>> {
    let mut client = section.map(Client::read).unwrap_or(Client {
        entry: root,
        endpoint: Block::new("endpoint", root.place()),
        labels: Vec::new(),
    });
    client.labels.clear();
    let flags = root.context.flags;
    if let Some(url) = flags.value("client.url") {
        http_client::set_url(url, root, &mut client.endpoint);
    }
    if let Some(tenant) = flags.value("client.tenant-id") {
        client.endpoint.set("tenant_id", Expression::text(tenant));
    }
    if client.endpoint.argument("url").is_some() {
        return Some(client);
    }
    if !client.endpoint.is_empty() {
        let message = "\"client\" and its flags have no effect without a URL, as in Promtail";
        client
            .entry
            .warn(message, "move their settings into clients");
    }
    None
}

fn labels(client: &mut Section<'_>) -> Vec<(String, Expression)> {
    client
        .take("external_labels")
        .map(Value::pairs)
        .unwrap_or_default()
}

fn drop_rate_limited(value: Value<'_>, endpoint: &mut Block) {
    if value.is_true() {
        endpoint.set("retry_on_http_429", Expression::code("false"));
    }
}

fn limit_stages(limits: Value<'_>) -> Vec<Block> {
    let mut section = limits.section();
    let mut stages = Vec::new();
    let mut rate = Block::new("stage.limit", limits.place())
        .with("rate", Expression::code("10000"))
        .with("burst", Expression::code("10000"))
        .with("drop", Expression::code("true"));
    section.copy(RATE, &mut rate);
    if section
        .take("readline_rate_enabled")
        .is_some_and(Value::is_true)
    {
        stages.push(rate);
    }
    let truncates = section
        .take("max_line_size_truncate")
        .is_some_and(Value::is_true);
    let size = section
        .take("max_line_size")
        .and_then(|size| Size.convert(size));
    match size.filter(|size| *size != Expression::text("0B")) {
        Some(size) if truncates => {
            let mut stage = Block::new("stage.truncate", limits.place());
            stage.push(Block::new("rule", limits.place()).with("limit", size));
            stages.push(stage);
        }
        Some(size) => stages.push(
            Block::new("stage.drop", limits.place())
                .with("longer_than", size)
                .with("drop_counter_reason", Expression::text("line_too_long")),
        ),
        None => {}
    }
    section.finish();
    stages
}
