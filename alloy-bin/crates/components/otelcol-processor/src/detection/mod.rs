//! Detectors: sources of attributes that describe where the agent runs.
//!
//! | file | source |
//! | --- | --- |
//! | `environment.rs` | the variable `OTEL_RESOURCE_ATTRIBUTES` |
//! | `system.rs` | the kernel and the files of the system |
//! | `names.rs` | the names of the machine: `/etc/hosts` and DNS |
//! | `docker.rs` | the Docker daemon |
//! | `kubernetes_node.rs` | the Kubernetes API |
//!
//! There are no detectors that ask the metadata service of a cloud.

mod docker;
mod environment;
#[cfg(feature = "kubernetes")]
mod kubernetes_node;
mod names;
mod system;

use std::time::Duration;

use alloy_config::{Body, Decode};
use alloy_otlp_core::{AnyValue, OtlpResource};

pub(crate) use self::docker::Docker;
pub(crate) use self::environment::environment;
#[cfg(feature = "kubernetes")]
pub(crate) use self::kubernetes_node::KubernetesNode;
pub(crate) use self::system::System;

/// The schema that the names of the attributes follow.
const SCHEMA_URL: &str = "https://opentelemetry.io/schemas/1.40.0";

/// The result of one or more detectors.
#[derive(Debug, Clone, Default)]
pub(crate) struct Detected {
    attributes: Vec<(String, AnyValue<'static>)>,
    has_schema: bool,
}

impl Detected {
    /// Returns the result of a detector whose names follow the schema.
    fn with_schema() -> Self {
        Detected {
            attributes: Vec::new(),
            has_schema: true,
        }
    }

    fn add(&mut self, name: &str, value: AnyValue<'static>) {
        self.attributes.push((name.to_owned(), value));
    }

    /// Returns texts as a result, without a schema.
    #[cfg(test)]
    pub(crate) fn of(texts: &[(&str, &str)]) -> Self {
        let attributes = texts
            .iter()
            .map(|(name, text)| ((*name).to_owned(), AnyValue::text(text)));
        Detected {
            attributes: attributes.collect(),
            has_schema: false,
        }
    }

    /// Adds the attributes of another detector. Those that exist stay.
    pub(crate) fn join(&mut self, other: Detected) {
        self.has_schema |= other.has_schema;
        for (name, value) in other.attributes {
            if !self.attributes.iter().any(|(known, _)| *known == name) {
                self.attributes.push((name, value));
            }
        }
    }

    /// Returns the number of attributes.
    pub(crate) fn len(&self) -> usize {
        self.attributes.len()
    }

    /// Writes the attributes to a resource. With `overrides` they replace those that it has.
    pub(crate) fn describe(&self, resource: &mut OtlpResource<'_>, overrides: bool) {
        for (name, value) in &self.attributes {
            if overrides || resource.attributes.get(name).is_none() {
                resource.attributes.set(name, value.clone());
            }
        }
        if self.has_schema && resource.schema_url.is_empty() {
            resource.schema_url = SCHEMA_URL.to_owned().into();
        }
    }
}

/// The names of the attributes that a detector adds.
#[derive(Debug, Clone, PartialEq)]
struct Wanted(Vec<&'static str>);

impl Wanted {
    /// Reads the block `resource_attributes`, which has a block for each attribute. The table contains
    /// the names and whether they are added by default.
    fn read(body: &mut Body<'_>, all: &[(&'static str, bool)]) -> Self {
        body.block_or_empty("resource_attributes", |body| {
            let is_wanted = |(name, default): &&(&'static str, bool)| {
                body.block::<Switch>(name)
                    .map_or(*default, |switch| switch.0)
            };
            Wanted(
                all.iter()
                    .filter(is_wanted)
                    .map(|(name, _)| *name)
                    .collect(),
            )
        })
    }

    fn has(&self, name: &str) -> bool {
        self.0.contains(&name)
    }
}

struct Switch(bool);

impl Decode for Switch {
    fn decode(body: &mut Body<'_>) -> Self {
        Switch(body.required("enabled"))
    }
}

/// The pauses between two attempts of a detector.
pub(crate) const RETRY: std::ops::Range<Duration> = Duration::from_secs(1)..Duration::from_secs(60);
