//! Functions of spans.

use crate::call::{Call, Function, Wants, function, may, need};
use crate::context::{Context, Scene};
use crate::fields::{read_integer, read_text};
use crate::message::Message;
use crate::problem::Fault;
use crate::value::Value;
use alloy_formats::proto::otlp::{span, span_kind};

pub(super) const ALL: &[Function] = &[Function {
    contexts: &[Context::Span],
    check: |call| {
        let version = call.constant_text(0).unwrap_or_default();
        let parts: Option<Vec<u32>> = version.split('.').map(|part| part.parse().ok()).collect();
        match parts.as_deref() {
            Some([1, 37..=43, _]) => {}
            _ => {
                return Err(format!(
                    "{version:?} is no version between \"1.37.0\" and \"1.43.0\""
                ));
            }
        }
        if call.constant_text(1) == Some("") {
            Err("the attribute's name is empty".to_owned())
        } else {
            Ok(())
        }
    },
    ..function(
        "set_semconv_span_name",
        &[
            need("semconv_version", Wants::ConstantText),
            may("original_span_name_attribute", Wants::ConstantText),
        ],
        set_semconv_span_name,
    )
}];

fn set_semconv_span_name<'b>(
    call: &'b Call,
    scene: &mut Scene<'_, 'b>,
) -> Result<Value<'b>, Fault> {
    let span = &mut *scene.places[Context::Span.place()];
    let Some(name) = Conventional(span).name() else {
        return Ok(Value::Nil);
    };
    let before = span.read(span::NAME, read_text).unwrap_or(Value::text(""));
    if matches!(&before, Value::Text(before) if *before == name) {
        return Ok(Value::Nil);
    }
    let mut field = Vec::new();
    crate::message::put_delimited(&mut field, span::NAME, name.as_bytes());
    span.set(span::NAME, Some(field));
    if let Some(key) = call.constant_text(1) {
        span.set_entry(span::ATTRIBUTES, key, Some(&before));
    }
    Ok(Value::Nil)
}

/// Builds the names that the semantic conventions give to spans.
///
/// Source: <https://opentelemetry.io/docs/specs/semconv/>, "Span name" of HTTP, RPC, databases and messaging.
struct Conventional<'s, 'b>(&'s Message<'b>);

impl Conventional<'_, '_> {
    fn name(&self) -> Option<String> {
        let Some(Value::Int(kind)) = self.0.read(span::KIND, read_integer) else {
            return None;
        };
        match kind as u64 {
            span_kind::SERVER => self
                .http("http.route")
                .or_else(|| self.rpc())
                .or_else(|| self.messaging()),
            span_kind::CLIENT => {
                let http = self.http("url.template").or_else(|| self.rpc());
                http.or_else(|| self.database())
                    .or_else(|| self.messaging())
            }
            span_kind::PRODUCER | span_kind::CONSUMER => self.messaging(),
            _ => None,
        }
    }

    /// Returns the text of the first of these attributes that exists.
    fn first(&self, names: &[&str]) -> Option<String> {
        let found = names
            .iter()
            .find_map(|name| self.0.entry(span::ATTRIBUTES, name));
        found.map(|value| value.stored_text().into_owned())
    }

    fn is_true(&self, name: &str) -> bool {
        matches!(
            self.0.entry(span::ATTRIBUTES, name),
            Some(Value::Bool(true))
        )
    }

    fn server(&self) -> Option<String> {
        let address = self.first(&["server.address"])?;
        Some(
            self.first(&["server.port"])
                .map_or(address.clone(), |port| format!("{address}:{port}")),
        )
    }

    fn http(&self, target: &str) -> Option<String> {
        let method = self.first(&["http.request.method", "http.method"])?;
        Some(
            self.first(&[target])
                .map_or(method.clone(), |target| format!("{method} {target}")),
        )
    }

    fn rpc(&self) -> Option<String> {
        let system = self.first(&["rpc.system.name", "rpc.system"])?;
        let method = self.first(&["rpc.method", "rpc.grpc.method"]);
        let service = self.first(&["rpc.service", "rpc.grpc.service"]);
        Some(match (service, method) {
            (Some(service), Some(method)) => format!("{service}/{method}"),
            (Some(service), None) => format!("{service}/*"),
            (None, Some(method)) => method,
            (None, None) => system,
        })
    }

    fn database(&self) -> Option<String> {
        let system = self.first(&["db.system.name", "db.system"])?;
        if let Some(summary) = self.first(&["db.query.summary"]) {
            return Some(summary);
        }
        let some = |text: &String| !text.is_empty();
        let operation = self
            .first(&["db.operation.name", "db.operation"])
            .filter(some);
        let namespace = self.first(&["db.namespace", "db.name"]).filter(some);
        let object = self.first(&["db.collection.name", "db.stored_procedure.name"]);
        let target = match (namespace, object) {
            (Some(namespace), Some(object)) => Some(format!("{namespace}.{object}")),
            (None, Some(object)) => Some(object),
            (Some(namespace), None) => Some(namespace),
            (None, None) => self.server(),
        };
        Some(match (operation, target.filter(some)) {
            (Some(operation), Some(target)) => format!("{operation} {target}"),
            (Some(one), None) | (None, Some(one)) => one,
            (None, None) => system,
        })
    }

    fn messaging(&self) -> Option<String> {
        let system = self.first(&["messaging.system"])?;
        let operation = self.first(&["messaging.operation.name", "messaging.operation"]);
        let destination = if self.is_true("messaging.destination.temporary") {
            Some("(temporary)".to_owned())
        } else if self.is_true("messaging.destination.anonymous") {
            Some("(anonymous)".to_owned())
        } else {
            let names = [
                "messaging.destination.template",
                "messaging.destination.name",
                "messaging.destination",
            ];
            self.first(&names).or_else(|| self.server())
        };
        Some(
            match (
                operation,
                destination.filter(|destination| !destination.is_empty()),
            ) {
                (Some(operation), Some(destination)) => format!("{operation} {destination}"),
                (Some(one), None) | (None, Some(one)) => one,
                (None, None) => system,
            },
        )
    }
}
