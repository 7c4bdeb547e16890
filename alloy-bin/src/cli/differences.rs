//! The differences from Grafana Alloy that change what is stored, and the places in a configuration where they apply.
//! `docs/guides/from-alloy.md` has the same table.

use alloy_config::references;
use alloy_config::syntax::ast::{Block, Statement};
use alloy_config::syntax::{Diagnostic, Sources, Span, parse};

/// The condition under which a difference applies to a block.
enum When {
    Always,
    /// The block has this attribute.
    With(&'static str),
    /// The block lacks this attribute.
    Without(&'static str),
}

/// The differences that are wanted.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Extent {
    All,
    /// Only those after which a stored series has other labels or values, or ends.
    Series,
}

/// The release of Grafana Alloy that this agent follows.
pub(super) const FOLLOWED: &str = "1.23";

/// The comment in a file that was converted from another program. Its user does not come from Alloy.
const CONVERTED: &str = "// Converted by `alloy convert` from ";

const AWS_METADATA: &str = "The machine's role is used only if the variable `AWS_EC2_METADATA_SERVICE_ENDPOINT` names the metadata service";
const AZURE_METADATA: &str = "The machine's identity is used only if the variable `AZURE_POD_IDENTITY_AUTHORITY_HOST` names the metadata service";
const GOOGLE_METADATA: &str = "The machine's account is used only if the variable `GCE_METADATA_HOST` names the metadata service";

/// Each difference with its block or function. A name that ends with `*` stands for all that begin so.
const DIFFERENCES: &[(&str, When, &str)] = &[
    (
        "prometheus.scrape",
        When::Always,
        "`scrape_series_added` and the other `scrape_*` counts can differ around failed scrapes. A page above 256 MiB \
         fails unless `body_size_limit` allows it",
    ),
    (
        "prometheus.scrape",
        When::With("enable_protobuf_negotiation"),
        "Classic histograms are kept beside native ones",
    ),
    (
        "prometheus.scrape",
        When::Without("honor_metadata"),
        "Counters and histograms keep their types in `otelcol.receiver.prometheus`",
    ),
    (
        "prometheus.scrape",
        When::With("convert_classic_histograms_to_nhcb"),
        "A histogram whose counts contradict each other keeps its classic series. Alloy drops it",
    ),
    (
        "prometheus.operator.*",
        When::Always,
        "Fields that Alloy ignores take effect, such as `bodySizeLimit`, those for histograms, and `jobName`. In a rule, \
         an empty `regex` matches only empty values, as in the operator",
    ),
    (
        "prometheus.exporter.unix",
        When::Always,
        "The collectors `bcache`, `btrfs`, `infiniband`, `ipvs` and `nfsd`, and `node_exporter_build_info` are \
         missing. As in newer node_exporters, there are more series, and the labels `rotational`, `cntlid` and \
         `device_error`",
    ),
    (
        "prometheus.exporter.cadvisor",
        When::Always,
        "The times of disks are seconds, a million times Alloy's values. `container_health_state` exists only with a \
         health check",
    ),
    (
        "prometheus.exporter.blackbox",
        When::Always,
        "A probe fails if the server offers only CBC, the RSA key exchange, or TLS below 1.2",
    ),
    (
        "prometheus.exporter.self",
        When::Always,
        "There are no `go_*` series, and the metrics of the WAL and the cluster are others",
    ),
    (
        "prometheus.remote_write",
        When::Always,
        "Samples that are only in Alloy's WAL are not sent. Let Alloy send them before you stop it",
    ),
    (
        "prometheus.remote_write",
        When::Always,
        "Native histograms are sent unless `send_native_histograms` is `false`",
    ),
    (
        "loki.write",
        When::Without("max_line_size"),
        "Lines above 256 KiB are split, and invalid names of labels are corrected. Alloy sends both as they are",
    ),
    (
        "loki.write",
        When::With("max_streams"),
        "No line is dropped for its stream",
    ),
    (
        "loki.write",
        When::Always,
        "The component's metrics have the label `tenant`, and `loki_write_sent_bytes_total` counts compressed bytes",
    ),
    (
        "loki.source.file",
        When::Always,
        "A file is not read again when its labels change, or when it is renamed within a glob. A very long line is \
         split before the stages see it",
    ),
    (
        "loki.source.docker",
        When::With("relabel_rules"),
        "Lines that a rule drops are dropped. Alloy sends them without labels",
    ),
    (
        "loki.source.syslog",
        When::Always,
        "Messages in another form than `syslog_format` are accepted, and a rule with `drop` drops lines",
    ),
    (
        "loki.source.api",
        When::Always,
        "A request with an invalid tenant is refused. Rules and the tenant also apply to `/raw`",
    ),
    (
        "loki.secretfilter",
        When::Always,
        "The rules are fewer and written anew, so other texts may be hidden. A secret is hidden whole, unless `redact_percent` is set",
    ),
    (
        "stage.cri",
        When::Always,
        "A partial line that continues after 3 seconds becomes several lines",
    ),
    (
        "stage.json",
        When::Always,
        "Integers above 2^53 keep all their digits",
    ),
    (
        "stage.labels",
        When::Always,
        "A name such as `a.b` becomes `a_b`, and a label with an empty value is removed",
    ),
    (
        "stage.replace",
        When::Always,
        "An expression without a group replaces its whole match. In Alloy it changes nothing",
    ),
    (
        "stage.split_json",
        When::Always,
        "The elements of an array are a nanosecond apart, so Loki keeps equal ones",
    ),
    (
        "stage.timestamp",
        When::Always,
        "Lines without a time, or with equal times, can get other nanoseconds",
    ),
    (
        "otelcol.exporter.loki",
        When::Always,
        "The escaping in JSON lines, the quotes in logfmt and the attributes of scopes differ",
    ),
    (
        "otelcol.exporter.loadbalancing",
        When::Always,
        "A trace goes to another endpoint than with Alloy. Replace all senders together",
    ),
    (
        "otelcol.connector.spanlogs",
        When::Always,
        "Lists and objects in attributes become several values",
    ),
    (
        "otelcol.connector.spanmetrics",
        When::Always,
        "Every series gets `collector.instance.id`, which survives restarts. Set `include_collector_instance_id = false` to \
         keep your series, if only one agent writes them",
    ),
    (
        "otelcol.connector.servicegraph",
        When::Always,
        "Every series gets `collector.instance.id`, requests wait 10 s for their other span, and the members of a cluster \
         pass spans to the owners of their traces",
    ),
    (
        "otelcol.processor.deltatocumulative",
        When::Always,
        "Every total gets `collector.instance.id`, and begins with a zero. Set `include_collector_instance_id = false` to keep \
         your series, if only one agent writes them",
    ),
    (
        "otelcol.processor.tail_sampling",
        When::Always,
        "`upper_threshold_ms` applies to the whole trace, and `composite` follows `policy_order`. The members of a cluster \
         pass spans to the owners of their traces",
    ),
    (
        "otelcol.processor.transform",
        When::Always,
        "`set` with a value that is missing changes nothing, where Alloy empties the target. `set(target, nil)` empties it",
    ),
    (
        "otelcol.receiver.filelog",
        When::Always,
        "Alloy's positions are not read, so `start_at` decides where each file begins",
    ),
    (
        "otelcol.receiver.tcplog",
        When::Always,
        "Empty lines are left out, and a line above `max_log_size` is split. `net.peer.name` and `net.host.name` are addresses",
    ),
    (
        "pyroscope.scrape",
        When::Always,
        "Profiles without an increase are not sent, and a restart gives no negative values",
    ),
    ("discovery.ec2", When::Without("access_key"), AWS_METADATA),
    ("sigv4", When::Without("access_key"), AWS_METADATA),
    ("otelcol.auth.sigv4", When::Always, AWS_METADATA),
    ("managed_identity", When::Always, AZURE_METADATA),
    ("sdk", When::Always, AZURE_METADATA),
    ("sdk_auth", When::Always, AZURE_METADATA),
    ("discovery.gce", When::Always, GOOGLE_METADATA),
    (
        "google_iam",
        When::Without("credentials_file"),
        GOOGLE_METADATA,
    ),
    (
        "array.combine_maps",
        When::Always,
        "With the fourth argument, an object without a match is kept once. Alloy repeats it for each object that does \
         not match",
    ),
    (
        "encoding.from_json",
        When::Always,
        "Integers above 2^53 stay exact. As a label of a target, a million is `1000000`, in Alloy `1e+06`",
    ),
    (
        "encoding.from_yaml",
        When::Always,
        "A date such as `2024-01-31` stays as it is written. Alloy appends a time",
    ),
    (
        "constants.version",
        When::Always,
        "It is the version of this agent",
    ),
];

/// Returns each difference that applies to a configuration or its modules once, at its first place.
pub(super) fn find(sources: &Sources, extent: Extent) -> Vec<Diagnostic> {
    let is_for_alloy = |id: &_| !sources.text(*id).contains(CONVERTED);
    let ids = sources.ids().filter(is_for_alloy);
    let files: Vec<_> = ids.map(|id| parse(sources, id).0).collect();
    let (mut blocks, mut names) = (Vec::new(), Vec::new());
    for file in &files {
        collect_blocks(&file.statements, &mut blocks);
        names.extend(references(&file.statements));
    }
    let mut found = Vec::new();
    for (name, when, text) in DIFFERENCES {
        if extent == Extent::Series && !changes_series(name, when) {
            continue;
        }
        let block = blocks.iter().find_map(|block| place_in(block, name, when));
        let function = || {
            let mut uses = names.iter();
            uses.find(|used| used.path.iter().eq(name.split('.')))
                .map(|used| used.span)
        };
        if let Some(span) = block.or_else(function) {
            found.push(Diagnostic::warning(span, format!("{name}: {text}.")));
        }
    }
    found.sort_by_key(|difference| difference.span);
    found
}

/// Returns one line for each difference.
pub(super) fn render(differences: &[Diagnostic], sources: &Sources) -> String {
    let line = |difference: &Diagnostic| {
        let place = sources.location(difference.span);
        format!("Differs from Alloy: {place}: {}\n", difference.message)
    };
    differences.iter().map(line).collect()
}

fn changes_series(name: &str, when: &When) -> bool {
    match name {
        "prometheus.scrape" => matches!(when, When::With("enable_protobuf_negotiation")),
        "otelcol.connector.servicegraph"
        | "otelcol.connector.spanmetrics"
        | "otelcol.processor.deltatocumulative"
        | "prometheus.exporter.cadvisor"
        | "prometheus.exporter.self"
        | "prometheus.exporter.unix" => true,
        _ => false,
    }
}

fn collect_blocks<'a>(statements: &'a [Statement], blocks: &mut Vec<&'a Block>) {
    for block in statements.iter().filter_map(Statement::as_block) {
        blocks.push(block);
        collect_blocks(&block.statements, blocks);
    }
}

/// Returns the place in a block to which a difference applies, if it does.
fn place_in(block: &Block, name: &str, when: &When) -> Option<Span> {
    let own = block.full_name();
    let is_named = name
        .strip_suffix('*')
        .map_or(own == name, |prefix| own.starts_with(prefix));
    if !is_named {
        return None;
    }
    let attribute = |name: &str| {
        block
            .attributes()
            .find(|attribute| attribute.name.text == name)
    };
    match when {
        When::Always => Some(block.header()),
        When::With(name) => attribute(name).map(|attribute| attribute.name.span),
        When::Without(name) => attribute(name).is_none().then(|| block.header()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_differences_that_apply_are_found_once_also_in_modules() {
        let mut sources = Sources::default();
        let main = "loki.write \"a\" {\nmax_line_size = 0\nmax_streams = 1\n}\nlocal.file \"stage_cri\" { }\n";
        sources.add("main", main);
        let module = "declare \"m\" {\nloki.process \"p\" {\nstage.cri { }\nstage.cri { }\n}\n\
                      prometheus.operator.probes \"o\" { a = encoding.from_yaml(b).c }\n}\n";
        sources.add("module", module);
        let text = render(&find(&sources, Extent::All), &sources);
        let places: Vec<Vec<&str>> = text
            .lines()
            .map(|line| line.split(": ").skip(1).take(2).collect())
            .collect();
        let expected = [
            ["main:1:1", "loki.write"],
            ["main:3:1", "loki.write"],
            ["module:3:1", "stage.cri"],
            ["module:6:1", "prometheus.operator.*"],
            ["module:6:38", "encoding.from_yaml"],
        ];
        assert_eq!(places, expected);
    }

    #[test]
    fn the_guide_has_the_same_table() {
        let guide = include_str!("../../../docs/guides/from-alloy.md");
        assert!(guide.contains(&format!("follows Grafana Alloy {FOLLOWED}.")));
        let (_, table) = guide
            .split_once("| where | difference |\n| --- | --- |\n")
            .unwrap();
        let rows: Vec<&str> = table.lines().take_while(|row| !row.is_empty()).collect();
        let row = |(name, when, text): &(&str, When, &str)| match when {
            When::Always => format!("| `{name}` | {text} |"),
            When::With(attribute) => format!("| `{name}` with `{attribute}` | {text} |"),
            When::Without(attribute) => format!("| `{name}` without `{attribute}` | {text} |"),
        };
        assert_eq!(rows, DIFFERENCES.iter().map(row).collect::<Vec<_>>());
    }
}
