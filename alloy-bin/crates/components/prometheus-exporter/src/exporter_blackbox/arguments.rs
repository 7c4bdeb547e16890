//! The arguments of `prometheus.exporter.blackbox`, with Alloy's names and defaults.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use alloy_component::SharedTarget;
use alloy_config::{Body, Decode, Secret, decode_text};
use anyhow::Context;

use super::modules::{self, Modules};

/// The decoded block.
pub struct Arguments {
    pub(super) source: Source,
    pub(super) targets: Vec<Target>,
    /// The time by which a probe ends before the scrape's timeout.
    pub(super) probe_timeout_offset: Duration,
}

/// The source of the modules.
pub(super) enum Source {
    File(PathBuf),
    Modules(Arc<Modules>),
}

impl Source {
    /// Returns the text of the file.
    pub(super) fn read(&self) -> anyhow::Result<String> {
        let Source::File(path) = self else {
            return Ok(String::new());
        };
        let bytes =
            std::fs::read(path).with_context(|| format!("config_file {}", path.display()))?;
        let text = decode_text(&bytes)
            .with_context(|| format!("config_file {} is not text", path.display()))?;
        Ok(text.into_owned())
    }
}

/// A target of the configuration.
pub(super) struct Target {
    pub(super) name: String,
    pub(super) address: String,
    /// The module; empty for the default.
    pub(super) module: String,
    pub(super) labels: BTreeMap<String, String>,
}

impl Decode for Target {
    fn decode(body: &mut Body<'_>) -> Self {
        Target {
            name: body.required("name"),
            address: body.required("address"),
            module: body.optional("module", String::new()),
            labels: body.optional("labels", BTreeMap::new()),
        }
    }
}

impl Target {
    /// Takes the fields of a target out of its labels. The error is the reason why it is none.
    fn of_labels(mut labels: BTreeMap<String, String>) -> Result<Self, &'static str> {
        let name = labels.remove("name").filter(|name| !name.is_empty());
        let discovered = labels.remove("__address__");
        let address = labels
            .remove("address")
            .or(discovered)
            .filter(|address| !address.is_empty());
        Ok(Target {
            name: name.ok_or("a target lacks its \"name\"")?,
            address: address.ok_or("a target lacks its \"address\" or \"__address__\"")?,
            module: labels.remove("module").unwrap_or_default(),
            labels,
        })
    }
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let config: Secret = body.optional("config", Secret::default());
        let path: String = body.optional("config_file", String::new());
        match (body.has("config"), body.has("config_file")) {
            (true, true) => body.error_at(
                "config_file",
                "config and config_file are both set: remove one",
            ),
            (false, false) => body.error("the probes need modules: add config or config_file"),
            _ => {}
        }
        let source = if path.is_empty() {
            Source::Modules(Arc::new(modules::parse(config.expose()).unwrap_or_else(
                |error| {
                    body.error_at("config", format!("the modules are invalid: {error}"));
                    Modules::new()
                },
            )))
        } else {
            Source::File(path.into())
        };
        let mut targets: Vec<Target> = body.blocks("target");
        let listed: Vec<SharedTarget> = body.optional("targets", Vec::new());
        if !targets.is_empty() && !listed.is_empty() {
            body.error_at(
                "targets",
                "list the targets either in target blocks or in the argument targets",
            );
        }
        for (at, target) in listed.iter().enumerate() {
            match Target::of_labels(target.target().0) {
                Ok(target) => targets.push(target),
                Err(reason) => body.error_at("targets", format!("number {}: {reason}", at + 1)),
            }
        }
        if let Source::Modules(modules) = &source {
            let unknown = targets.iter().find(|target| {
                !target.module.is_empty()
                    && !modules.is_empty()
                    && !modules.contains_key(&target.module)
            });
            if let Some(target) = unknown {
                let known: Vec<&str> = modules.keys().map(String::as_str).collect();
                let message = format!(
                    "the target {:?} uses the module {:?}; config has {}",
                    target.name,
                    target.module,
                    known.join(", ")
                );
                body.warn_at("config", message);
            }
        }
        Arguments {
            source,
            targets,
            probe_timeout_offset: body.optional("probe_timeout_offset", Duration::from_millis(500)),
        }
    }
}
