//! The tenants of spans in a component that stores spans or passes them to other members.
//!
//! A message has the headers of its request only in memory. So the headers that name a tenant become attributes of its
//! resources on the way in, and headers again on the way out. No other header is stored.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;

use alloy_component::{ConsumeError, Consumer, OtelConsumer};
use alloy_formats::telemetry::{OtlpBatch, RequestHeaders, Signal};
use alloy_otlp_core::{
    AnyValue, Attributes, OtlpEditor, OtlpResource, edit_otlp, for_each_otlp_resource, group_otlp,
};

/// The start of the names of these attributes. A client's own attributes with it are removed, or it could choose any tenant.
const PREFIX: &str = "alloy.request.header.";

/// The names of the headers from which the exporters of this agent take tenants.
#[derive(Default)]
pub(crate) struct TenantHeaders(Mutex<BTreeSet<String>>);

impl TenantHeaders {
    pub(crate) fn add(&self, name: &str) {
        let mut names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        names.insert(name.to_owned());
    }

    /// Returns the headers of a message that name its tenant, with their values.
    pub(crate) fn of<'b>(&self, batch: &'b OtlpBatch) -> Vec<(String, &'b str)> {
        let Some(headers) = &batch.headers else {
            return Vec::new();
        };
        let names = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let pair = |name: &String| Some((name.clone(), headers.find(name)?));
        names.iter().filter_map(pair).collect()
    }

    /// Returns the spans with their tenants in the resources.
    fn mark(&self, batch: &OtlpBatch) -> OtlpBatch {
        let marks = self.of(batch);
        if marks.is_empty() && !has_marks(batch) {
            return batch.clone();
        }
        edit_otlp(batch, &mut SetMarks(marks))
    }
}

/// The input of a component that keeps spans.
pub(crate) struct Marking {
    pub(crate) names: Arc<TenantHeaders>,
    pub(crate) next: OtelConsumer,
}

#[async_trait]
impl Consumer<OtlpBatch> for Marking {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        match batch.signal {
            Signal::Traces => self.next.consume(&self.names.mark(batch)).await,
            _ => self.next.consume(batch).await,
        }
    }

    async fn durable(&self) {
        self.next.durable().await;
    }

    async fn flush(&self) {
        self.next.flush().await;
    }
}

/// Splits spans that have passed a [`Marking`] by their tenants, which become headers again.
pub(crate) fn by_tenant(spans: &OtlpBatch) -> Vec<OtlpBatch> {
    if !has_marks(spans) {
        return vec![spans.clone()];
    }
    let unmark = |(marks, part): (Vec<(String, String)>, OtlpBatch)| {
        let headers = marks
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        OtlpBatch {
            headers: Some(RequestHeaders::new(headers)),
            ..edit_otlp(&part, &mut SetMarks(Vec::new()))
        }
    };
    let parts = group_otlp(spans, |resource, _| marks_of(resource).collect());
    parts.into_iter().map(unmark).collect()
}

fn marks_of<'a>(resource: &'a Attributes<'_>) -> impl Iterator<Item = (String, String)> + 'a {
    let mark = |(name, value): (&str, &AnyValue<'_>)| {
        Some((
            name.strip_prefix(PREFIX)?.to_owned(),
            value.to_text().into_owned(),
        ))
    };
    resource.iter().filter_map(mark)
}

fn has_marks(batch: &OtlpBatch) -> bool {
    let mut has_marks = false;
    for_each_otlp_resource(batch, |resource| {
        has_marks |= marks_of(&resource.attributes).next().is_some();
    });
    has_marks
}

/// Replaces the marks of each resource by these.
struct SetMarks<'h>(Vec<(String, &'h str)>);

impl OtlpEditor for SetMarks<'_> {
    const READS_ITEMS: bool = false;

    fn resource(&mut self, resource: &mut OtlpResource<'_>) {
        resource.attributes.remove(|name| name.starts_with(PREFIX));
        for (name, value) in &self.0 {
            resource
                .attributes
                .set(&format!("{PREFIX}{name}"), AnyValue::text(value));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_tools::message;
    use alloy_otlp_core::{join_otlp, print_otlp};

    #[test]
    fn only_the_tenant_of_the_request_is_stored_and_comes_back() {
        let names = TenantHeaders::default();
        names.add("tenant");
        let spans = |tenant: Option<&str>| {
            let forged =
                format!(r#"{{"key":"{PREFIX}tenant","value":{{"stringValue":"forged"}}}}"#);
            let text = format!(
                r#"{{"resourceSpans":[{{"resource":{{"attributes":[{forged}]}},"scopeSpans":[{{"spans":[{{"name":"s"}}]}}]}}]}}"#
            );
            let headers = tenant
                .map(|tenant| RequestHeaders::new([("Tenant", tenant), ("other", "private")]));
            names.mark(&OtlpBatch {
                headers,
                ..message(Signal::Traces, &text)
            })
        };
        let stored =
            join_otlp(&[Some("a"), None, Some("b"), Some("a")].map(spans)).expect("there are some");
        assert!(!print_otlp(&stored).contains("private"));
        let parts = by_tenant(&stored);
        let tenants = parts.iter().map(|part| {
            (
                part.headers.as_ref().and_then(|all| all.find("tenant")),
                part.items,
            )
        });
        assert_eq!(
            Vec::from_iter(tenants),
            [(Some("a"), 2), (None, 1), (Some("b"), 1)]
        );
        assert!(!parts.iter().any(has_marks));
    }
}
