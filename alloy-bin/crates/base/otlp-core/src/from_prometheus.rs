//! Converts samples to OTLP metrics: the opposite direction of `prometheus.rs`.
//!
//! | file | purpose |
//! | --- | --- |
//! | `from_prometheus/families.rs` | names of series -> families of metrics and their types |
//! | `from_prometheus/points.rs` | the samples of one series -> a data point |
//!
//! Source: "Prometheus and OpenMetrics Compatibility", section "Prometheus Metric points to OTLP", in
//! the OpenTelemetry specification.

mod families;
mod points;

use core::net::IpAddr;
use std::collections::HashMap;
use std::hash::Hasher as _;

use twox_hash::XxHash64;

use self::families::{Family, FamilyMetadata, SampleFamily, Shape};
use self::points::Point;
use super::attributes::AnyValue;
use super::build::{NewAttributes, NewResource, NewScope, new_otlp_metrics};
use alloy_formats::telemetry::{LabelsRef, OtlpBatch, Sample, SampleBatch};

/// The scope of metrics that name none, as in the Collector's receiver.
const SCOPE: &str = "otelcol/prometheusreceiver";
/// The labels that are not attributes of a data point.
const NOT_ATTRIBUTES: [&str; 8] = [
    "__metrics_path__",
    "__name__",
    "__scheme__",
    "instance",
    "job",
    "otel_scope_name",
    "otel_scope_schema_url",
    "otel_scope_version",
];

/// Converts samples to a message. `version` is the version of the scope of metrics that name none.
/// Returns the message and the number of samples that can't be converted.
pub fn prometheus_to_otlp(batch: &SampleBatch, version: &str) -> (OtlpBatch, u64) {
    let known = FamilyMetadata::of(batch.metadata());
    let mut resources: Vec<Resource<'_>> = Vec::new();
    let mut places: HashMap<(&str, &str), usize> = HashMap::new();
    let mut dropped = 0;
    for sample in batch.iter() {
        let labels = sample.labels;
        let of = |name| labels.get(name).unwrap_or_default();
        let (job, instance) = (of("job"), of("instance"));
        let place = *places.entry((job, instance)).or_insert_with(|| {
            resources.push(Resource {
                job,
                instance,
                more: Vec::new(),
                scopes: Vec::new(),
            });
            resources.len() - 1
        });
        let resource = &mut resources[place];
        match of("__name__") {
            "" => dropped += 1,
            "target_info" => resource.more = described(labels),
            // OTLP has no earlier times.
            _ if sample.timestamp_ms <= 0 => dropped += 1,
            name => {
                let id = ScopeId {
                    name: of("otel_scope_name"),
                    version: of("otel_scope_version"),
                    schema_url: of("otel_scope_schema_url"),
                };
                let scope = resource.scope(id);
                if name == "otel_scope_info" {
                    scope.attributes = described(labels);
                } else {
                    scope.add(&known, name, sample);
                }
            }
        }
    }
    for scope in resources.iter_mut().flat_map(|one| &mut one.scopes) {
        scope.dissolve_incomplete(&known);
    }
    let resources: Vec<NewResource<'_>> = resources
        .iter()
        .filter_map(|resource| resource.finish(version, &mut dropped))
        .collect();
    (new_otlp_metrics(&resources), dropped)
}

/// Returns the labels of an information metric that describe something.
fn described(labels: LabelsRef<'_>) -> Vec<(&str, &str)> {
    labels
        .iter()
        .filter(|(name, _)| !NOT_ATTRIBUTES.contains(name))
        .collect()
}

struct Resource<'b> {
    job: &'b str,
    instance: &'b str,
    /// The labels of `target_info`.
    more: Vec<(&'b str, &'b str)>,
    scopes: Vec<Scope<'b>>,
}

#[derive(Clone, Copy, PartialEq)]
struct ScopeId<'b> {
    name: &'b str,
    version: &'b str,
    schema_url: &'b str,
}

struct Scope<'b> {
    id: ScopeId<'b>,
    /// The labels of `otel_scope_info`.
    attributes: Vec<(&'b str, &'b str)>,
    families: Vec<Family<'b>>,
    places: HashMap<(&'b str, Shape), usize>,
}

impl<'b> Resource<'b> {
    fn scope(&mut self, id: ScopeId<'b>) -> &mut Scope<'b> {
        let place = self
            .scopes
            .iter()
            .position(|scope| scope.id == id)
            .unwrap_or_else(|| {
                let (attributes, families, places) = (Vec::new(), Vec::new(), HashMap::new());
                self.scopes.push(Scope {
                    id,
                    attributes,
                    families,
                    places,
                });
                self.scopes.len() - 1
            });
        &mut self.scopes[place]
    }

    /// Returns the resource if it has metrics.
    fn finish(&self, version: &'b str, dropped: &mut u64) -> Option<NewResource<'_>> {
        let scopes = self.scopes.iter().filter_map(|scope| {
            let metrics: Vec<_> = scope
                .families
                .iter()
                .filter_map(|family| family.finish(dropped))
                .collect();
            let is_named = scope.id
                != ScopeId {
                    name: "",
                    version: "",
                    schema_url: "",
                };
            let (name, version) = if is_named {
                (scope.id.name, scope.id.version)
            } else {
                (SCOPE, version)
            };
            let attributes = scope
                .attributes
                .iter()
                .map(|(name, value)| (*name, AnyValue::text(value)));
            let (attributes, schema_url) = (attributes.collect(), scope.id.schema_url);
            (!metrics.is_empty()).then_some(NewScope {
                name,
                version,
                attributes,
                schema_url,
                metrics,
            })
        });
        let scopes: Vec<NewScope<'_>> = scopes.collect();
        (!scopes.is_empty()).then(|| NewResource {
            attributes: self.attributes(),
            scopes,
        })
    }

    fn attributes(&self) -> NewAttributes<'_> {
        let mut attributes: NewAttributes<'_> = Vec::new();
        let mut set = |name, value: &str| {
            if !value.is_empty() {
                attributes.retain(|(known, _)| *known != name);
                attributes.push((name, AnyValue::text(value)));
            }
        };
        set("service.name", self.job);
        let (host, port) = host_and_port(self.instance);
        if is_discernible(host) {
            set("net.host.name", host);
            set("server.address", host);
        }
        set("service.instance.id", self.instance);
        set("net.host.port", port);
        set("server.port", port);
        self.more.iter().for_each(|(name, value)| set(name, value));
        attributes
    }
}

impl<'b> Scope<'b> {
    /// Adds a sample to its family, or by itself if it cannot be a part of that.
    fn add(&mut self, known: &FamilyMetadata<'b>, name: &'b str, sample: Sample<'b>) {
        let found = known.family(name, &sample);
        if found.fits(&sample) {
            self.add_to(&found, sample);
        } else {
            self.add_to(&found.alone(name), sample);
        }
    }

    /// Makes metrics of their own of the samples that form no histogram or summary, as when a rule has dropped the count.
    fn dissolve_incomplete(&mut self, known: &FamilyMetadata<'b>) {
        let families = self.families.iter_mut();
        for sample in Vec::from_iter(families.flat_map(Family::take_incomplete)) {
            let name = sample.labels.get("__name__").unwrap_or_default();
            self.add_to(&known.family(name, &sample).alone(name), sample);
        }
    }

    fn add_to(&mut self, found: &SampleFamily<'b>, sample: Sample<'b>) {
        let place = *self
            .places
            .entry((found.name, found.shape))
            .or_insert_with(|| {
                self.families.push(Family::new(found));
                self.families.len() - 1
            });
        let key = (series(sample.labels, found.shape), sample.timestamp_ms);
        let point = self.families[place].point(key, || Point::new(&sample, found.shape));
        point.add(found.role, sample);
    }
}

/// Returns a hash of the labels that identify a data point.
fn series(labels: LabelsRef<'_>, shape: Shape) -> u64 {
    let mut hasher = XxHash64::with_seed(0);
    let bound = shape.bound();
    for (name, pair) in labels.packed_pairs() {
        let is_attribute = |name: &[u8]| !NOT_ATTRIBUTES.iter().any(|not| not.as_bytes() == name);
        if is_attribute(name) && name != bound.as_bytes() {
            hasher.write(pair);
        }
    }
    hasher.finish()
}

/// Takes an address apart. Without a port, all of it is the host.
fn host_and_port(address: &str) -> (&str, &str) {
    if let Some((host, port)) = address
        .strip_prefix('[')
        .and_then(|rest| rest.split_once("]:"))
    {
        return (host, port);
    }
    match address.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') => (host, port),
        _ => (address, ""),
    }
}

/// Returns true if the name or address means the same machine everywhere.
fn is_discernible(host: &str) -> bool {
    match host.parse::<IpAddr>().map(|address| address.to_canonical()) {
        Ok(address) => !address.is_loopback() && !address.is_unspecified(),
        Err(_) => !host.is_empty() && host != "localhost",
    }
}

#[cfg(test)]
mod tests;
