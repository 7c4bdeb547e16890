//! Converts a scrape configuration to a job, which finds targets and determines how they are
//! scraped.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use serde_json::{Map, Value as Json};

use super::arguments::Arguments;
use super::credentials::Reader;
use super::fields::Fields;
use super::finding::{Finding, Selection, namespaces};
use super::monitor::{Kind, Monitor, Monitors, Selector};
use super::secrets::Secrets;
use super::{generate, probe, scrape_config};
use alloy_config::{Body, Decode, decode_foreign};
use alloy_ownership::ZoneLabels;
use alloy_relabel::Rules;
use alloy_scraping::scraper::{Options, duration};
use alloy_scraping::{Preparation, SeriesRules};

/// The job for one endpoint of a monitor, or for one origin of targets.
pub(super) struct Job {
    pub(super) name: Arc<str>,
    pub(super) finding: Finding,
    pub(super) rules: Rules,
    pub(super) options: Arc<Options>,
    /// Jobs with the same digest make the same series of a page.
    pub(super) digest: u64,
}

/// The result of converting a monitor.
#[derive(Default)]
pub(super) struct Made {
    pub(super) jobs: Vec<Arc<Job>>,
    /// Errors of endpoints that can't be scraped, or of the whole monitor.
    pub(super) problems: Vec<String>,
    /// Unknown fields, which are ignored.
    pub(super) unknown: Vec<String>,
}

/// Settings that have different names in Prometheus and in `prometheus.scrape`.
const RENAMED: [(&str, &str); 2] = [
    (
        "always_scrape_classic_histograms",
        "scrape_classic_histograms",
    ),
    ("fallback_scrape_protocol", "scrape_fallback_protocol"),
];
const RENAMED_TLS: [(&str, &str); 3] = [("ca", "ca_pem"), ("cert", "cert_pem"), ("key", "key_pem")];
/// The settings that only determine the URL, the labels and the pace of targets.
const OF_TARGETS: [&str; 7] = [
    "job_name",
    "relabel_configs",
    "scheme",
    "metrics_path",
    "params",
    "scrape_interval",
    "scrape_timeout",
];
/// Objects that are attributes in `prometheus.scrape`, not blocks.
pub(super) const MAPS: [&str; 4] = [
    "params",
    "node_meta",
    "endpoint_params",
    "proxy_connect_header",
];

/// Returns the jobs of a monitor.
pub(super) fn jobs<M: Monitors>(
    monitor: &Monitor<M>,
    arguments: &Arguments<M>,
    secrets: &Secrets,
) -> Made {
    let mut made = Made::default();
    if let Err(problem) = made.read(monitor, arguments, secrets) {
        made.jobs.clear();
        made.problems.insert(0, problem);
    }
    made
}

impl Made {
    fn read<M: Monitors>(
        &mut self,
        monitor: &Monitor<M>,
        arguments: &Arguments<M>,
        secrets: &Secrets,
    ) -> Result<(), String> {
        let meta = &monitor.metadata;
        if !monitor.spec.is_object() {
            return Err("spec is no object".to_owned());
        }
        let mut fields = Fields::new("", &monitor.spec)?;
        let credentials = Reader {
            secrets,
            namespace: &meta.namespace,
            allows_files: arguments.allows_files,
        };
        match M::KIND {
            Kind::Service => {
                self.endpoints("endpoints", monitor, &mut fields, arguments, &credentials)?
            }
            Kind::Pod => self.endpoints(
                "podMetricsEndpoints",
                monitor,
                &mut fields,
                arguments,
                &credentials,
            )?,
            Kind::Probe => {
                let generated = probe::generate(meta, &mut fields, &credentials)?;
                self.add("", Ok(generated), arguments);
            }
            Kind::ScrapeConfig => {
                let common = scrape_config::Common::read(meta, &mut fields, &credentials)?;
                for (place, generated) in
                    common.jobs(&mut fields, &credentials, &arguments.access)?
                {
                    self.add(&place, generated, arguments);
                }
            }
        }
        self.unknown.extend(fields.unknown());
        Ok(())
    }

    /// Adds the jobs of a ServiceMonitor or a PodMonitor: one for each endpoint.
    fn endpoints<M: Monitors>(
        &mut self,
        name: &str,
        monitor: &Monitor<M>,
        fields: &mut Fields,
        arguments: &Arguments<M>,
        credentials: &Reader<'_>,
    ) -> Result<(), String> {
        let meta = &monitor.metadata;
        let common = generate::Common::read(M::KIND, arguments.role, fields)?;
        let selector = Selector::read(fields)?;
        let namespaces = namespaces(fields, meta)?;
        let mut attach = fields.object("attachMetadata")?;
        let with_node = attach
            .as_mut()
            .map(|attach| attach.read_or("node"))
            .transpose()?
            .unwrap_or(false);
        let endpoints: Vec<Json> = fields.read_or(name)?;
        // Selectors work in the same way with each mechanism.
        fields.take("selectorMechanism");
        let selection = Selection {
            namespaces,
            role: common.role,
            with_node,
            selector,
        };
        for (index, endpoint) in endpoints.iter().enumerate() {
            let place = format!("{name}[{index}]");
            let generated = Fields::new("", endpoint).and_then(|mut fields| {
                let config = common.generate(meta, index, &mut fields, credentials)?;
                self.unknown
                    .extend(fields.unknown().map(|name| format!("{place}.{name}")));
                Ok((config, Finding::Selected(selection.clone())))
            });
            self.add(&place, generated, arguments);
        }
        Ok(())
    }

    /// Adds a job, or the reason why it cannot exist. `place` is the part of the monitor that
    /// describes the job.
    fn add<M>(
        &mut self,
        place: &str,
        generated: Result<(Map<String, Json>, Finding), String>,
        arguments: &Arguments<M>,
    ) {
        let job = generated.and_then(|(config, finding)| {
            let name = config["job_name"].as_str().unwrap_or_default().into();
            let digest = digest(&config);
            let (rules, options) = understood(config, arguments)?;
            Ok(Job {
                name,
                finding,
                rules,
                options: Arc::new(options),
                digest,
            })
        });
        match job {
            Ok(job) => self.jobs.push(Arc::new(job)),
            Err(problem) if place.is_empty() => self.problems.push(problem),
            Err(problem) => self.problems.push(format!("{place}: {problem}")),
        }
    }
}

/// Returns a hash of the settings that are neither in the URL, nor in the labels, nor in the pace of a target.
fn digest(config: &Map<String, Json>) -> u64 {
    let mut hasher = DefaultHasher::new();
    for (name, value) in config {
        if !OF_TARGETS.contains(&name.as_str()) {
            (name, value.to_string()).hash(&mut hasher);
        }
    }
    hasher.finish()
}

/// Relabeling rules that are read from a list of blocks.
struct Listed(Rules);

impl Decode for Listed {
    fn decode(body: &mut Body<'_>) -> Self {
        Listed(Rules::read(body, "rule"))
    }
}

/// Returns the relabeling rules in a field of a resource.
pub(crate) fn relabeling_rules(from: &mut Fields, name: &str) -> Result<Rules, String> {
    let rules = generate::relabelings(from, name)?;
    let listed = (!rules.is_empty()).then(|| ("rule".to_owned(), Json::from(rules)));
    let decoded = decode_foreign::<Listed>(&listed.into_iter().collect(), &[]);
    decoded
        .map(|listed| listed.0)
        .map_err(|problems| format!("{name}: {}", problems.join("; ")))
}

/// Converts a scrape configuration to the arguments of `prometheus.scrape`, and decodes them.
fn understood<M>(
    mut config: Map<String, Json>,
    arguments: &Arguments<M>,
) -> Result<(Rules, Options), String> {
    let mut rules = |name: &str| {
        let listed = config
            .remove(name)
            .map(|listed| ("rule".to_owned(), listed));
        let decoded = decode_foreign::<Listed>(&listed.into_iter().collect(), &[]);
        decoded
            .map(|listed| listed.0)
            .map_err(|problems| format!("{name}: {}", problems.join("; ")))
    };
    let (targets, series) = (rules("relabel_configs")?, rules("metric_relabel_configs")?);
    understood_connection(&mut config)?;
    rename(&mut config, &RENAMED);
    arguments.fill(&mut config);
    let mut options: Options =
        decode_foreign(&config, &MAPS).map_err(|problems| problems.join("; "))?;
    options.settings.rules = SeriesRules::new(series);
    Ok((targets, options))
}

/// Converts durations and TLS settings to the syntax of the agent's own configuration.
pub(super) fn understood_connection(config: &mut Map<String, Json>) -> Result<(), String> {
    for name in ["scrape_interval", "scrape_timeout", "refresh_interval"] {
        if let Some(text) = config.get_mut(name) {
            let duration = text.as_str().and_then(duration);
            let duration =
                duration.ok_or_else(|| format!("{name}: {text} is no duration such as 1m30s"))?;
            *text = format!("{}ms", duration.as_millis()).into();
        }
    }
    for place in ["tls_config", "oauth2"] {
        let Some(Json::Object(fields)) = config.get_mut(place) else {
            continue;
        };
        match fields.get_mut("tls_config") {
            Some(Json::Object(inner)) => rename(inner, &RENAMED_TLS),
            _ => rename(fields, &RENAMED_TLS),
        }
    }
    Ok(())
}

fn rename(fields: &mut Map<String, Json>, names: &[(&str, &str)]) {
    for (name, other) in names {
        if let Some(value) = fields.remove(*name) {
            fields.insert((*other).to_owned(), value);
        }
    }
}

impl Job {
    /// Returns the way from a discovered target to its URL and labels. The rules of the component come first, as in Alloy.
    pub(super) fn preparation(
        &self,
        first: &Rules,
        excluded_labels: &[String],
        zone_labels: &ZoneLabels,
    ) -> Preparation {
        Preparation::new(&self.name, &self.options, excluded_labels, zone_labels)
            .with_rules(vec![first.clone(), self.rules.clone()])
    }
}
