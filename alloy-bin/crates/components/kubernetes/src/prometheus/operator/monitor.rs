//! Monitor resources as the API returns them, and label selectors.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use serde::Deserialize;
use serde_json::Value as Json;

use super::fields::Fields;
use alloy_kube_client::{Meta, Object};

/// A kind of monitor. Each kind has its own component.
pub trait Monitors: PartialEq + Send + Sync + 'static {
    /// The name of the component, such as `prometheus.operator.servicemonitors`.
    const NAME: &'static str;
    /// The kind of the monitors.
    const KIND: Kind;
    /// The name of the monitors in URLs.
    const PLURAL: &'static str;
    /// The version of their API.
    const VERSION: &'static str = "/apis/monitoring.coreos.com/v1";
}

/// The kind of a monitor, which determines how it finds targets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// ServiceMonitors select services; the targets are the addresses behind them.
    Service,
    /// PodMonitors select pods.
    Pod,
    /// Probes list URLs or select ingresses, which a prober tests.
    Probe,
    /// ScrapeConfigs have targets of any origin.
    ScrapeConfig,
}

/// A monitor. Its specification is decoded later, so that an invalid monitor does not affect the
/// others.
#[derive(PartialEq, Deserialize)]
#[serde(bound = "")]
pub(super) struct Monitor<M> {
    pub(super) metadata: Meta,
    #[serde(default)]
    pub(super) spec: Json,
    #[serde(skip)]
    kind: PhantomData<fn() -> M>,
}

impl<M: Monitors> Object for Monitor<M> {
    const GROUP: &'static str = M::VERSION;
    const PLURAL: &'static str = M::PLURAL;

    fn meta(&mut self) -> &mut Meta {
        &mut self.metadata
    }
}

/// A label selector with the semantics of Kubernetes.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Selector(Vec<Requirement>);

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Requirement {
    key: String,
    operator: Relation,
    values: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Relation {
    In,
    NotIn,
    Exists,
    DoesNotExist,
}

impl Requirement {
    /// Creates a requirement. The operator has the same names as in Kubernetes.
    pub(super) fn new(key: String, operator: &str, values: Vec<String>) -> Result<Self, String> {
        let operator = match operator {
            "In" => Relation::In,
            "NotIn" => Relation::NotIn,
            "Exists" => Relation::Exists,
            "DoesNotExist" => Relation::DoesNotExist,
            other => {
                return Err(format!(
                    "{other:?} is none of In, NotIn, Exists, DoesNotExist"
                ));
            }
        };
        let needs_values = matches!(operator, Relation::In | Relation::NotIn);
        if needs_values == values.is_empty() {
            return Err(format!(
                "{key}: In and NotIn need values, the others have none"
            ));
        }
        Ok(Requirement {
            key,
            operator,
            values,
        })
    }

    fn is_met(&self, labels: &BTreeMap<Box<str>, Box<str>>) -> bool {
        let value = labels.get(self.key.as_str());
        let is_among =
            || value.is_some_and(|value| self.values.iter().any(|wanted| **wanted == **value));
        match self.operator {
            Relation::In => is_among(),
            Relation::NotIn => !is_among(),
            Relation::Exists => value.is_some(),
            Relation::DoesNotExist => value.is_none(),
        }
    }
}

impl std::fmt::Display for Requirement {
    /// Formats the requirement in the syntax of the API.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (key, values) = (&self.key, self.values.join(","));
        match self.operator {
            Relation::In => write!(f, "{key} in ({values})"),
            Relation::NotIn => write!(f, "{key} notin ({values})"),
            Relation::Exists => write!(f, "{key}"),
            Relation::DoesNotExist => write!(f, "!{key}"),
        }
    }
}

impl Selector {
    /// Creates a selector that requires these labels and all other requirements.
    pub(super) fn new(labels: BTreeMap<String, String>, others: Vec<Requirement>) -> Self {
        let exact = labels.into_iter();
        let exact = exact.map(|(key, value)| Requirement {
            key,
            operator: Relation::In,
            values: vec![value],
        });
        Selector(exact.chain(others).collect())
    }

    /// Reads the selector of a monitor. An empty one selects everything.
    pub(super) fn read(monitor: &mut Fields) -> Result<Self, String> {
        Selector::optional(monitor, "selector")?
            .ok_or_else(|| monitor.error("selector", "is missing"))
    }

    /// Reads the selector in a field, if there is one.
    pub(crate) fn optional(from: &mut Fields, name: &str) -> Result<Option<Self>, String> {
        let Some(mut fields) = from.object(name)? else {
            return Ok(None);
        };
        let labels = fields.read_or("matchLabels")?;
        let mut others = Vec::new();
        for expression in fields.read_or::<Vec<Json>>("matchExpressions")? {
            let mut fields = Fields::new(&format!("{name}.matchExpressions"), &expression)?;
            let operator: String = fields.read_or("operator")?;
            let requirement =
                Requirement::new(fields.read_or("key")?, &operator, fields.read_or("values")?);
            others.push(
                requirement.map_err(|problem| format!("{name}.matchExpressions: {problem}"))?,
            );
        }
        Ok(Some(Selector::new(labels, others)))
    }

    pub(crate) fn selects(&self, labels: &BTreeMap<Box<str>, Box<str>>) -> bool {
        self.0.iter().all(|requirement| requirement.is_met(labels))
    }
}

impl std::fmt::Display for Selector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let texts: Vec<String> = self.0.iter().map(Requirement::to_string).collect();
        f.write_str(&texts.join(","))
    }
}
