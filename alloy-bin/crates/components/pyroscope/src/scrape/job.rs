//! The profiles of a target: one job for each type, with its URL and its labels.

use std::sync::Arc;
use std::time::Duration;

use http::Uri;

use super::arguments::Options;
use alloy_component::Target;
use alloy_config::ShownUrl;
use alloy_formats::telemetry::Labels;
use alloy_scraping::{Common, Spec};

/// A type of profile that is fetched from a target again and again.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Job {
    pub(super) url: Uri,
    pub(super) labels: Labels,
    /// The time between two requests.
    pub(super) interval: Duration,
    /// The longest time of a request, including the recording.
    pub(super) timeout: Duration,
    /// The names of the values that the target counts from its start. Only their increase is sent.
    pub(super) counted: &'static [&'static str],
}

/// A target with its jobs.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Jobs {
    pub(super) key: u64,
    /// The key that the target would have without excluded labels.
    pub(super) whole_key: u64,
    /// The address, for users.
    pub(super) name: String,
    pub(super) zone: Option<Arc<str>>,
    pub(super) all: Vec<Job>,
}

/// The counted values of the types for which Alloy sends the increase.
const COUNTED: [(&str, &[&str]); 3] = [
    ("memory", &["alloc_objects", "alloc_space"]),
    ("mutex", &["contentions", "delay"]),
    ("block", &["contentions", "delay"]),
];

/// Profiles of the library `godeltaprof`, which contain only the increase, with the names that they
/// get.
const INCREASES: [(&str, &str); 3] = [
    ("godeltaprof_memory", "memory"),
    ("godeltaprof_mutex", "mutex"),
    ("godeltaprof_block", "block"),
];

/// The label that tells Pyroscope that a profile contains only the increase.
const DELTA: (&str, &str) = ("__delta__", "false");

impl Jobs {
    /// Creates the jobs of a target. The error says why it cannot be scraped.
    pub(super) fn new(
        target: &Target,
        options: &Options,
        job: &str,
        excluded: &[String],
    ) -> Result<Self, String> {
        let mut jobs = Jobs {
            key: target.key_without(excluded),
            whole_key: target.key(),
            name: String::new(),
            zone: None,
            all: Vec::new(),
        };
        for profile in &options.types {
            let mut target = target.clone();
            let params = options
                .params
                .iter()
                .filter_map(|(name, values)| Some((name, values.first()?)));
            for (name, value) in params {
                target.0.insert(format!("__param_{name}"), value.clone());
            }
            set_missing(&mut target, "__profile_path__", &profile.path);
            set_missing(&mut target, "__name__", &profile.name);
            set_missing(&mut target, "__profile_path_prefix__", &options.path_prefix);
            set_missing(&mut target, "__scheme__", &options.scheme);
            set_missing(
                &mut target,
                "job",
                options.job_name.as_deref().unwrap_or(job),
            );
            let address = with_port(own(&target, "__address__"), own(&target, "__scheme__"));
            target.0.insert("__address__".to_owned(), address.clone());
            set_missing(&mut target, "instance", &address);
            let service = service_name(&target);
            set_missing(&mut target, "service_name", &service);
            set_missing(&mut target, "otel.scope.name", SCOPE);
            if own(&target, "otel.scope.name") == SCOPE {
                set_missing(
                    &mut target,
                    "otel.scope.version",
                    concat!("v", env!("CARGO_PKG_VERSION")),
                );
            }
            let url = url(&target, options, profile.is_recorded)?;
            let name = own(&target, "__name__").to_owned();
            let increase = INCREASES.iter().find(|(known, _)| *known == name);
            let counted = COUNTED
                .iter()
                .find(|(known, _)| *known == name)
                .map_or(&[][..], |(_, all)| all);
            if let Some((_, name)) = increase {
                target.0.insert("__name__".to_owned(), (*name).to_owned());
            }
            if !counted.is_empty() {
                target.0.insert(DELTA.0.to_owned(), DELTA.1.to_owned());
            }
            let recording = if profile.is_recorded {
                options.recording
            } else {
                Duration::ZERO
            };
            jobs.name = ShownUrl(address).to_string();
            jobs.all.push(Job {
                url,
                labels: Labels::new(target.0),
                interval: options.interval,
                timeout: options.timeout + recording,
                counted,
            });
        }
        Ok(jobs)
    }
}

/// The instrumentation scope, which is the same as in Alloy.
const SCOPE: &str = "com.grafana.alloy/pyroscope.scrape";

/// Returns a label's value, or an empty text.
fn own<'t>(target: &'t Target, name: &str) -> &'t str {
    target.get(name).unwrap_or_default()
}

fn set_missing(target: &mut Target, name: &str, value: &str) {
    if own(target, name).is_empty() && !value.is_empty() {
        target.0.insert(name.to_owned(), value.to_owned());
    }
}

/// Adds the port of the scheme to an address that has none.
fn with_port(address: &str, scheme: &str) -> String {
    let behind_host = address
        .rfind(']')
        .map_or(address, |end| &address[end + 1..]);
    if address.is_empty() || behind_host.contains(':') {
        return address.to_owned();
    }
    format!("{address}:{}", if scheme == "https" { 443 } else { 80 })
}

/// Returns the URL of a profile. The rules for addresses and parameters are those of
/// `prometheus.scrape`.
fn url(target: &Target, options: &Options, is_recorded: bool) -> Result<Uri, String> {
    let (prefix, path) = (
        own(target, "__profile_path_prefix__"),
        own(target, "__profile_path__"),
    );
    let path = format!(
        "{}/{}",
        prefix.trim_end_matches('/'),
        path.trim_start_matches('/')
    );
    let params = options.params.iter();
    let mut params: Vec<(String, String)> = params
        .flat_map(|(name, values)| values.iter().map(|value| (name.clone(), value.clone())))
        .collect();
    if is_recorded {
        params.push((
            "seconds".to_owned(),
            options.recording.as_secs().to_string(),
        ));
    }
    let common = Common {
        scheme: options.scheme.clone(),
        path: String::new(),
        params,
        job: String::new(),
        excluded_labels: Vec::new(),
    };
    let mut target = target.clone();
    target.0.insert("__metrics_path__".to_owned(), path);
    let spec = Spec::new(&target, &common).map_err(|error| error.to_string())?;
    spec.url.map_err(|error| error.to_string())
}

/// Returns the name of the service, from the first labels that tell it.
fn service_name(target: &Target) -> String {
    let annotation = own(
        target,
        "__meta_kubernetes_pod_annotation_pyroscope_io_service_name",
    );
    let namespace = own(target, "__meta_kubernetes_namespace");
    let container = own(target, "__meta_kubernetes_pod_container_name");
    if annotation.is_empty() && !namespace.is_empty() && !container.is_empty() {
        return format!("{namespace}/{container}");
    }
    let others = [
        "__meta_docker_container_name",
        "__meta_dockerswarm_container_label_service_name",
        "__meta_dockerswarm_service_name",
    ];
    let names = std::iter::once(annotation).chain(others.into_iter().map(|name| own(target, name)));
    names
        .into_iter()
        .find(|name| !name.is_empty())
        .unwrap_or("unspecified")
        .to_owned()
}
