//! The arguments of `prometheus.exporter.cadvisor`, with Alloy's names and defaults.

use std::collections::BTreeSet;
use std::path::PathBuf;

use alloy_config::{Body, Decode, decode_foreign, did_you_mean, ignore_with_warning};
use alloy_docker_client::Access;
use alloy_http::HttpClientOptions;
use serde_json::json;

/// The kinds of metrics that exist here.
const KINDS: [&str; 12] = [
    "cpu",
    "disk",
    "diskIO",
    "hugetlb",
    "memory",
    "network",
    "oom_event",
    "percpu",
    "pressure",
    "process",
    "tcp",
    "udp",
];
/// The kinds that are off by default, as in Alloy.
const OFF: [&str; 4] = ["hugetlb", "process", "tcp", "udp"];
/// Kinds that have no values in Alloy without settings that it does not offer, or only zeros.
const EMPTY: [&str; 3] = ["app", "cpuLoad", "perf_event"];
/// Kinds that only cAdvisor has.
const ELSEWHERE: [&str; 7] = [
    "advtcp",
    "cpu_topology",
    "cpuset",
    "memory_numa",
    "referenced_memory",
    "resctrl",
    "sched",
];

/// The decoded block.
pub struct Arguments {
    pub(super) kinds: BTreeSet<&'static str>,
    /// The container labels that become labels; `None` means all.
    pub(super) labels: Option<BTreeSet<String>>,
    /// The beginnings of environment variables that become labels.
    pub(super) variables: Vec<String>,
    pub(super) is_root_hidden: bool,
    pub(super) raw: Raw,
    pub(super) docker: Option<Access>,
    pub(super) containerd: Option<PathBuf>,
    pub(super) containerd_namespace: String,
}

/// The groups without a container that are shown.
pub(super) enum Raw {
    None,
    /// Those whose names begin with one of these texts.
    BeginningWith(Vec<String>),
    All,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let at_once = "values are read when they are scraped, and not kept";
        ignore_with_warning(
            body,
            &[
                ("allow_dynamic_housekeeping", at_once),
                ("housekeeping_interval", at_once),
                ("max_housekeeping_interval", at_once),
                ("perf_events_config", "there are no metrics of perf events"),
                ("resctrl_interval", "there are no metrics of resctrl"),
                ("storage_duration", at_once),
            ],
        );
        let stores_labels = body.optional("store_container_labels", true);
        let mut allowed = texts(body, "allowlisted_container_labels");
        if stores_labels && !allowed.is_empty() {
            let message =
                "allowlisted_container_labels has no effect while store_container_labels is true";
            body.warn_at("allowlisted_container_labels", message);
            allowed.clear();
        }
        let prefixes = texts(body, "raw_cgroup_prefix_allowlist");
        let raw = match (body.optional("docker_only", false), prefixes.is_empty()) {
            (true, true) => Raw::None,
            (false, true) => Raw::All,
            (_, false) => Raw::BeginningWith(prefixes),
        };
        let containerd: String = body.optional(
            "containerd_host",
            "/run/containerd/containerd.sock".to_owned(),
        );
        let containerd = containerd.strip_prefix("unix://").unwrap_or(&containerd);
        Arguments {
            kinds: kinds(body),
            labels: (!stores_labels).then(|| allowed.into_iter().collect()),
            variables: texts(body, "env_metadata_allowlist"),
            is_root_hidden: body.optional("disable_root_cgroup_stats", false),
            raw,
            docker: docker(body),
            containerd: (!containerd.is_empty()).then(|| containerd.into()),
            containerd_namespace: body.optional("containerd_namespace", "k8s.io".to_owned()),
        }
    }
}

/// Reads a list. In Alloy, a list with an empty text is the same as an empty one.
fn texts(body: &mut Body<'_>, name: &str) -> Vec<String> {
    let texts: Vec<String> = body.optional(name, Vec::new());
    texts.into_iter().filter(|text| !text.is_empty()).collect()
}

/// Selects the kinds of metrics. As in Alloy, `disabled_metrics` replaces the list of kinds that are
/// off by default, and `enabled_metrics` replaces everything.
fn kinds(body: &mut Body<'_>) -> BTreeSet<&'static str> {
    let is_given = body.has("disabled_metrics");
    let disabled = texts(body, "disabled_metrics");
    let enabled = texts(body, "enabled_metrics");
    for (list, names) in [
        ("disabled_metrics", &disabled),
        ("enabled_metrics", &enabled),
    ] {
        for name in names {
            let is = |kinds: &[&str]| kinds.contains(&name.as_str());
            if is(&EMPTY) && list == "enabled_metrics" {
                body.warn_at(
                    list,
                    format!("{name:?} has no effect here: there are no such metrics"),
                );
            } else if is(&ELSEWHERE) && list == "enabled_metrics" {
                let message = format!(
                    "the metrics {name:?} are not here; leave them out, or scrape a cAdvisor that has them"
                );
                body.error_at(list, message);
            } else if !is(&KINDS) && !is(&EMPTY) && !is(&ELSEWHERE) {
                let all = KINDS.into_iter().chain(EMPTY).chain(ELSEWHERE);
                let hint = did_you_mean(name, all)
                    .map(|hint| format!("; {hint}"))
                    .unwrap_or_default();
                body.error_at(list, format!("there are no metrics {name:?}{hint}"));
            }
        }
    }
    let has = |names: &[String], kind: &str| names.iter().any(|name| name == kind);
    let runs = |kind: &&str| match (enabled.is_empty(), is_given) {
        (false, _) => has(&enabled, kind),
        (true, true) => !has(&disabled, kind),
        (true, false) => !OFF.contains(kind),
    };
    KINDS.into_iter().filter(runs).collect()
}

fn docker(body: &mut Body<'_>) -> Option<Access> {
    let host: String = body.optional("docker_host", "unix:///var/run/docker.sock".to_owned());
    let is_secure = body.optional("use_docker_tls", false);
    let mut file = |name: &str, default: &str| body.optional(name, default.to_owned());
    let tls = json!({
        "ca_file": file("docker_tls_ca", "ca.pem"),
        "cert_file": file("docker_tls_cert", "cert.pem"),
        "key_file": file("docker_tls_key", "key.pem"),
    });
    if host.is_empty() {
        return None;
    }
    let address = host
        .split_once("://")
        .filter(|(scheme, _)| matches!(*scheme, "tcp" | "http" | "https"));
    let access = match address {
        Some((_, address)) if is_secure => {
            let fields = json!({ "tls_config": tls });
            let options = fields.as_object().map(|fields| decode_foreign(fields, &[]));
            Access::parse(
                &format!("https://{address}"),
                options.and_then(Result::ok).unwrap_or_default(),
            )
        }
        _ => Access::parse(&host, HttpClientOptions::default()),
    };
    match access {
        Ok(access) => return Some(access),
        // A URL without a valid host is like an engine that does not answer: the groups still have metrics.
        Err(reason) if address.is_some() => body.warn_at("docker_host", reason),
        Err(reason) => body.error_at("docker_host", reason),
    }
    None
}
