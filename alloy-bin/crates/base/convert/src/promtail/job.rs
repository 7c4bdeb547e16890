//! One of Promtail's `scrape_configs`: its source, its rules and its `loki.process`.

use super::files::Files;
use super::{Shared, stages};
use crate::discovery;
use crate::field::Kind::{Boolean, Custom, Duration, File, Keyword, Map, Nested, Number, Text};
use crate::field::{Field, block_of, copy_all, renamed, same};
use crate::http_client::{CLIENT, TLS};
use crate::output::{Block, Expression, Output};
use crate::rules::{Rules, escape_replacement};
use crate::section::Section;
use crate::value::Value;

/// The sources other than files. Promtail uses the first one of a job, in this order.
const SOURCES: [&str; 10] = [
    "journal",
    "syslog",
    "gcplog",
    "loki_push_api",
    "windows_events",
    "kafka",
    "azure_event_hubs",
    "gelf",
    "cloudflare",
    "heroku_drain",
];

const JOURNAL: &[Field] = &[
    same("path", File),
    same("max_age", Duration),
    same("matches", Text),
    renamed("json", "format_as_json", Boolean),
    same("labels", Map(&Text)),
];

const SYSLOG: &[Field] = &[
    renamed("listen_address", "address", Text),
    renamed("listen_protocol", "protocol", Keyword),
    same("syslog_format", Text),
    same("idle_timeout", Duration),
    same("max_message_length", Number),
    same("label_structured_data", Boolean),
    same("use_incoming_timestamp", Boolean),
    same("use_rfc5424_message", Boolean),
    same("labels", Map(&Text)),
    same("tls_config", Nested(TLS)),
];

const PUSH: &[Field] = &[
    same("labels", Map(&Text)),
    same("use_incoming_timestamp", Boolean),
    same("server", Custom(push_server)),
];

const PUSH_SERVER: &[Field] = &[
    renamed("http_listen_address", "listen_address", Text),
    renamed("http_listen_port", "listen_port", Number),
    renamed("http_listen_conn_limit", "conn_limit", Number),
    renamed("http_server_read_timeout", "server_read_timeout", Duration),
    renamed(
        "http_server_write_timeout",
        "server_write_timeout",
        Duration,
    ),
    renamed("http_server_idle_timeout", "server_idle_timeout", Duration),
    renamed("http_tls_config", "tls", Nested(SERVER_TLS)),
];

const SERVER_TLS: &[Field] = &[
    renamed("cert", "cert_pem", Text),
    renamed("key", "key_pem", Text),
    renamed("client_ca", "client_ca_pem", Text),
    same("cert_file", File),
    same("key_file", File),
    same("client_ca_file", File),
    same("client_auth_type", Text),
];

/// The parts of a job that all kinds of sources use.
pub(super) struct Job<'a> {
    pub(super) name: Value<'a>,
    pub(super) rules: Rules<'a>,
    pub(super) receivers: Expression,
    pub(super) shared: &'a Shared,
}

/// Converts a job whose `job_name` has been read.
pub(super) fn convert<'a>(
    mut section: Section<'a>,
    name: Value<'a>,
    shared: &'a Shared,
    output: &mut Output,
) {
    let mut job = Job {
        name,
        rules: Rules::take(&mut section, "relabel_configs"),
        receivers: shared.receivers.clone(),
        shared,
    };
    let mut stages = stages::convert(section.items("pipeline_stages"));
    let mut sources: Vec<_> = SOURCES
        .into_iter()
        .filter_map(|key| section.take(key))
        .collect();
    sources.extend(
        section
            .take("docker_sd_configs")
            .filter(|list| !list.items().is_empty()),
    );
    let files = Files::take(&mut section);
    section.finish();

    let source = (files.is_none() && !sources.is_empty()).then(|| sources.remove(0));
    for unused in sources {
        let message = format!(
            "{:?} has no effect, as in Promtail: a job has one kind of source",
            unused.key()
        );
        unused.warn(&message, "move it into a job of its own");
    }
    if source.is_some_and(|source| source.key() == "loki_push_api") {
        let stage = Block::new("stage.label_drop", name.place())
            .explained("Promtail does not pass on the tenant of the sender.")
            .with("values", Expression::texts(&["__tenant_id__"]));
        stages.insert(0, stage);
    }
    let mut process = job.component("loki.process", output);
    if !stages.is_empty() {
        process.set("forward_to", job.receivers);
        process.extend(stages);
        job.receivers = Expression::List(vec![process.export("receiver")]);
    }
    match (files, source) {
        (Some(files), _) => files.convert(&job, output),
        (None, Some(source)) => match source.key() {
            "journal" => job.journal(source, output),
            "syslog" => job.syslog(source, output),
            "loki_push_api" => job.push_api(source, output),
            "docker_sd_configs" => job.docker(source, output),
            _ => return source.refuse_setting("let another collector read this source, and push its lines to a job with loki_push_api"),
        },
        (None, None) => return name.refuse("this job has no source", "add static_configs with a label __path__, or remove the job"),
    }
    if !process.is_empty() {
        output.push(process);
    }
}

impl Job<'_> {
    /// Creates a component with the name of the job as its label.
    pub(super) fn component(&self, name: &'static str, output: &mut Output) -> Block {
        output.component(name, self.label(), self.name.place())
    }

    pub(super) fn label(&self) -> &str {
        self.name.text().unwrap_or_default()
    }

    /// Creates a source that applies these rules and forwards to the stages.
    fn source(&self, name: &'static str, rules: Option<Expression>, output: &mut Output) -> Block {
        let mut source = self.component(name, output);
        source.set("forward_to", self.receivers.clone());
        if let Some(rules) = rules {
            source.set("relabel_rules", rules);
        }
        source
    }

    /// Adds a component that only holds the rules of the job after `first`, and returns its export.
    fn export_rules(&self, first: Option<Block>, output: &mut Output) -> Option<Expression> {
        if first.is_none() && self.rules.is_empty() {
            return None;
        }
        let mut holder = self.component("discovery.relabel", output);
        holder.set("targets", Expression::List(Vec::new()));
        holder.extend(first.into_iter().collect());
        holder.extend(self.rules.blocks("rule"));
        let export = holder.export("rules");
        output.push(holder);
        Some(export)
    }

    fn journal(&self, journal: Value<'_>, output: &mut Output) {
        let labels = journal.section().take("labels");
        let job = labels.and_then(|labels| labels.section().take("job"));
        let job = escape_replacement(job.and_then(Value::text).unwrap_or_default());
        let rule = Block::new("rule", journal.place())
            .explained("The source sets the label job to its own ID, which Promtail does not.")
            .with("target_label", Expression::text("job"))
            .with(
                "replacement",
                journal.string_of(&job).unwrap_or(Expression::text("")),
            );
        let rules = self.export_rules(Some(rule), output);
        let mut source = self.source("loki.source.journal", rules, output);
        copy_all(journal, JOURNAL, &mut source);
        if let Some(name) = self.name.string() {
            let position = Block::new("legacy_position", journal.place())
                .with("file", self.shared.positions.clone())
                .with("name", name);
            source.push(position);
        }
        output.push(source);
    }

    fn syslog(&self, syslog: Value<'_>, output: &mut Output) {
        let rules = self.export_rules(None, output);
        let mut source = self.source("loki.source.syslog", rules, output);
        source.push(block_of("listener", syslog, SYSLOG));
        output.push(source);
    }

    fn push_api(&self, api: Value<'_>, output: &mut Output) {
        let rules = self.export_rules(None, output);
        let mut source = self.source("loki.source.api", rules, output);
        api.section().require("server");
        copy_all(api, PUSH, &mut source);
        output.push(source);
    }

    fn docker(&self, engines: Value<'_>, output: &mut Output) {
        engines.warn(
            "Promtail's positions in the logs of containers are not taken over, so these logs are sent again once",
            "Loki ignores a line whose labels, time and text it already has",
        );
        let rules = self.export_rules(None, output);
        for (engine, discovery) in discovery::components(engines, self.label(), output) {
            let mut source = self.source("loki.source.docker", rules.clone(), output);
            source.set("targets", discovery.export("targets"));
            if let Some(host) = discovery.argument("host") {
                source.set("host", host.clone());
            }
            let mut client = Block::new("http_client_config", engine.place());
            engine.section().copy(CLIENT, &mut client);
            if !client.is_empty() {
                source.push(client);
            }
            output.push(discovery);
            output.push(source);
        }
    }
}

fn push_server(server: Value<'_>, source: &mut Block) {
    let mut http = Block::new("http", server.place()).with("listen_port", Expression::code("80"));
    let mut section = server.section();
    section.copy(PUSH_SERVER, &mut http);
    for other in section.take_all("") {
        if other.key() == "http_path_prefix" {
            other.refuse_setting("remove the prefix from the URL of the senders");
        } else if !other.key().starts_with("grpc_") {
            // Promtail opens a port for gRPC, but takes no lines on it.
            other.warn(&format!("{:?} has no effect here", other.key()), "");
        }
    }
    source.push(http);
}
