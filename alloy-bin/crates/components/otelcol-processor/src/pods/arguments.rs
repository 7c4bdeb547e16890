//! The blocks `filter` and `pod_association`.

use std::net::IpAddr;

use alloy_config::{Body, ConversionError, Decode, FromValue, Value};
use alloy_kube_client::Selection;
use alloy_otlp_core::{AnyValue, Attributes, Scalar};

/// The pods that are watched.
#[derive(Debug, Clone, PartialEq, Default)]
pub(crate) struct Filter {
    /// The node of the pods, or an empty string for all nodes.
    pub(crate) node: String,
    /// The selection of the pods.
    pub(crate) pods: Selection,
}

impl Decode for Filter {
    fn decode(body: &mut Body<'_>) -> Self {
        let node: String = body.optional("node", String::new());
        let namespace = body.optional("namespace", String::new());
        let labels: Vec<Condition> = body.blocks("label");
        let fields: Vec<Condition> = body.blocks("field");
        if let Some(field) = fields
            .iter()
            .find(|field| field.operator.is_about_existence())
        {
            let message = format!(
                "the field {:?} can only be compared with a value",
                field.name
            );
            body.error(message);
        }
        let joined = |conditions: &[Condition]| {
            conditions
                .iter()
                .map(Condition::selector)
                .collect::<Vec<_>>()
                .join(",")
        };
        let mut fields = joined(&fields);
        if !node.is_empty() {
            let comma = if fields.is_empty() { "" } else { "," };
            fields = format!("{fields}{comma}spec.nodeName={node}");
        }
        Filter {
            node,
            pods: Selection {
                namespace,
                labels: joined(&labels),
                fields,
            },
        }
    }
}

/// A condition for a label or a field.
struct Condition {
    name: String,
    value: String,
    operator: Operator,
}

#[derive(Clone, Copy, PartialEq)]
enum Operator {
    Equals,
    NotEquals,
    Exists,
    DoesNotExist,
}

impl Operator {
    fn is_about_existence(self) -> bool {
        matches!(self, Operator::Exists | Operator::DoesNotExist)
    }
}

impl FromValue for Operator {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("equals", Operator::Equals),
            ("", Operator::Equals),
            ("not-equals", Operator::NotEquals),
            ("exists", Operator::Exists),
            ("does-not-exist", Operator::DoesNotExist),
        ];
        ConversionError::one_of(value, &choices)
    }

    fn told(&self) -> Option<String> {
        (*self == Operator::Equals).then(|| "\"equals\"".to_owned())
    }
}

impl Decode for Condition {
    fn decode(body: &mut Body<'_>) -> Self {
        let operator = body.optional("op", Operator::Equals);
        let value = if operator.is_about_existence() {
            body.optional("value", String::new())
        } else {
            body.required("value")
        };
        Condition {
            name: body.required("key"),
            value,
            operator,
        }
    }
}

impl Condition {
    /// Returns the condition in the syntax of the API.
    fn selector(&self) -> String {
        let Condition {
            name,
            value,
            operator,
        } = self;
        match operator {
            Operator::Equals => format!("{name}={value}"),
            Operator::NotEquals => format!("{name}!={value}"),
            Operator::Exists => name.clone(),
            Operator::DoesNotExist => format!("!{name}"),
        }
    }
}

/// A way to find the pod of a resource: all of its sources must be known, and those of the pod.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Association(pub(crate) Vec<Source>);

/// A property that a resource and its pod have in common.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Source {
    /// The address from which the data was sent.
    Connection,
    /// An attribute of the resource.
    Attribute(String),
}

/// The maximum number of sources in an association, as in the Collector.
const SOURCES_MAX: usize = 4;

impl Decode for Association {
    fn decode(body: &mut Body<'_>) -> Self {
        let sources: Vec<Source> = body.blocks("source");
        if sources.is_empty() {
            body.error("a block \"source\" has to say what is compared");
        }
        if sources.len() > SOURCES_MAX {
            body.error(format!(
                "at most {SOURCES_MAX} blocks \"source\" can be combined"
            ));
        }
        Association(sources)
    }
}

impl Decode for Source {
    fn decode(body: &mut Body<'_>) -> Self {
        let from: String = body.required("from");
        let name: String = body.optional("name", String::new());
        match from.as_str() {
            "connection" => Source::Connection,
            "resource_attribute" => {
                if name.is_empty() {
                    body.error("\"resource_attribute\" needs name: the name of the attribute");
                }
                Source::Attribute(name)
            }
            _ => {
                if body.has("from") {
                    let message =
                        format!("{from:?} is neither \"resource_attribute\" nor \"connection\"");
                    body.error_at("from", message);
                }
                Source::Connection
            }
        }
    }
}

impl Source {
    /// Appends the property to an identifier. The same properties always give the same identifier.
    pub(super) fn identify(&self, value: &str, identifier: &mut String) {
        if let Source::Attribute(name) = self {
            identifier.push_str(name);
        }
        identifier.push('\0');
        identifier.push_str(value);
        identifier.push('\0');
    }
}

/// Returns a text attribute that is not empty.
fn text<'a>(attributes: &'a Attributes<'_>, name: &str) -> Option<&'a str> {
    match attributes.get(name).map(AnyValue::scalar) {
        Some(Scalar::Text(text)) if !text.is_empty() => Some(text),
        _ => None,
    }
}

/// Returns the identifier of a resource's pod, and the address of the connection if it is a part of
/// it.
pub(crate) fn identify(
    associations: &[Association],
    resource: &Attributes<'_>,
    client: Option<IpAddr>,
) -> Option<(String, Option<IpAddr>)> {
    if associations.is_empty() {
        let known = text(resource, "k8s.pod.ip").or_else(|| text(resource, "ip"));
        let host = || text(resource, "host.name").and_then(|name| name.parse().ok());
        let address = known
            .map(str::to_owned)
            .or_else(|| Some(client.or_else(host)?.to_string()))?;
        let mut identifier = String::new();
        Source::Connection.identify(&address, &mut identifier);
        return Some((identifier, address.parse().ok()));
    }
    associations.iter().find_map(|association| {
        let (mut identifier, mut connection) = (String::new(), None);
        for source in &association.0 {
            match source {
                Source::Connection => {
                    connection = Some(client?);
                    source.identify(&client?.to_string(), &mut identifier);
                }
                Source::Attribute(name) => {
                    let value = text(resource, name)?;
                    // Outside of Kubernetes, it is a name. In a pod, it may be the address.
                    if name == "host.name" && value.parse::<IpAddr>().is_err() {
                        return None;
                    }
                    source.identify(value, &mut identifier);
                }
            }
        }
        Some((identifier, connection))
    })
}
