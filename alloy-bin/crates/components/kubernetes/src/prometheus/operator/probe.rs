//! Converts a Probe to a scrape configuration, in the same way as the Prometheus operator. The
//! targets are requests to a prober, which tests the addresses that the Probe names.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json, json};

use super::credentials::Reader;
use super::fields::Fields;
use super::finding::{Finding, Selection, listed, namespaces};
use super::generate::{first_rule, limits, relabelings, scheme, texts};
use super::monitor::Selector;
use alloy_kube_client::{Meta, Role};

/// The path of a prober if the Probe has none, which is the default of the resource definition.
const PATH: &str = "/probe";

/// Returns the scrape configuration of a Probe, and where its targets are.
pub(super) fn generate(
    meta: &Meta,
    probe: &mut Fields,
    credentials: &Reader<'_>,
) -> Result<(Map<String, Json>, Finding), String> {
    let mut config = limits(probe)?;
    config.insert(
        "job_name".to_owned(),
        format!("probe/{}/{}", meta.namespace, meta.name).into(),
    );
    config.insert("honor_timestamps".to_owned(), true.into());
    let mut prober = probe.object("prober")?.ok_or("prober: is missing")?;
    let address: String = prober.read_or("url")?;
    if address.is_empty() {
        return Err("prober.url: is missing".to_owned());
    }
    let path = prober
        .read::<String>("path")?
        .filter(|path| !path.is_empty());
    config.insert(
        "metrics_path".to_owned(),
        path.unwrap_or_else(|| PATH.to_owned()).into(),
    );
    scheme(&mut prober, &mut config)?;
    credentials.connection(&mut prober, &mut config)?;
    if let Some(place) = prober.unknown().next() {
        return Err(format!("{place}: is not supported here"));
    }
    texts(
        probe,
        &mut config,
        &[
            ("interval", "scrape_interval"),
            ("scrapeTimeout", "scrape_timeout"),
        ],
    )?;
    let params = params(probe)?;
    if !params.is_empty() {
        config.insert("params".to_owned(), json!(params));
    }
    let mut rules = vec![first_rule()];
    let job: String = probe.read_or("jobName")?;
    if !job.is_empty() {
        rules.push(json!({"target_label": "job", "replacement": job}));
    }
    let finding = targets(meta, probe, &address, &mut rules)?;
    config.insert("relabel_configs".to_owned(), rules.into());
    probe.pass(
        &mut config,
        &[
            ("followRedirects", "follow_redirects"),
            ("enableHttp2", "enable_http2"),
        ],
    );
    credentials.read(probe, &mut config)?;
    let rules = relabelings(probe, "metricRelabelings")?;
    if !rules.is_empty() {
        config.insert("metric_relabel_configs".to_owned(), rules.into());
    }
    Ok((config, finding))
}

/// Returns the parameters of the prober. `module` has a field of its own, which takes precedence.
fn params(probe: &mut Fields) -> Result<BTreeMap<String, Vec<String>>, String> {
    let mut params = BTreeMap::new();
    for param in probe.read_or::<Vec<Json>>("params")? {
        let mut param = Fields::new("params", &param)?;
        params.insert(param.read_or("name")?, param.read_or("values")?);
    }
    let module: String = probe.read_or("module")?;
    if !module.is_empty() {
        params.insert("module".to_owned(), vec![module]);
    }
    Ok(params)
}

fn targets(
    meta: &Meta,
    probe: &mut Fields,
    prober: &str,
    rules: &mut Vec<Json>,
) -> Result<Finding, String> {
    let mut targets = probe.object("targets")?.ok_or("targets: is missing")?;
    let to_prober = [
        json!({"source_labels": ["__param_target"], "target_label": "instance"}),
        json!({"target_label": "__address__", "replacement": prober}),
    ];
    // The list takes precedence over ingresses.
    if let Some(mut list) = targets.object("staticConfig")? {
        let mut labels: BTreeMap<String, String> = list.read_or("labels")?;
        labels
            .entry("namespace".to_owned())
            .or_insert_with(|| meta.namespace.to_string());
        rules.push(json!({"source_labels": ["__address__"], "target_label": "__param_target"}));
        rules.extend(to_prober);
        rules.extend(relabelings(&mut list, "relabelingConfigs")?);
        return Ok(Finding::Listed(listed(list.read_or("static")?, &labels)));
    }
    let mut ingress = targets
        .object("ingress")?
        .ok_or("targets: has neither staticConfig nor ingress")?;
    let selector = match ingress.has("selector") {
        true => Selector::read(&mut ingress)?,
        false => Selector::new(BTreeMap::new(), Vec::new()),
    };
    rules.extend([
        json!({
            "source_labels": ["__meta_kubernetes_ingress_scheme", "__address__", "__meta_kubernetes_ingress_path"],
            "separator": ";", "regex": "(.+);(.+);(.+)", "target_label": "__param_target",
            "replacement": "${1}://${2}${3}", "action": "replace",
        }),
        json!({"source_labels": ["__meta_kubernetes_namespace"], "target_label": "namespace"}),
        json!({"source_labels": ["__meta_kubernetes_ingress_name"], "target_label": "ingress"}),
        json!({
            "source_labels": ["__address__"], "separator": ";", "regex": "(.*)",
            "target_label": "__tmp_ingress_address", "replacement": "$1", "action": "replace",
        }),
    ]);
    rules.extend(to_prober);
    rules.extend(relabelings(&mut ingress, "relabelingConfigs")?);
    let namespaces = namespaces(&mut ingress, meta)?;
    Ok(Finding::Selected(Selection {
        namespaces,
        role: Role::Ingress,
        with_node: false,
        selector,
    }))
}
