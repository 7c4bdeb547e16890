//! Changes the attributes of a message, and leaves out items. Everything else keeps the bytes that
//! were received; a message without a change is returned as it is.

use std::borrow::Cow;

use super::attributes::Attributes;
use super::group::attributes_of;
use super::item::{OtlpItem, Surroundings};
use super::value::{all, fields, last, text};
use alloy_formats::proto::otlp::{
    exponential_point, export_request, histogram_point, log_record, metric, metric_data,
    number_point, resource, resource_items, scope_items, span, summary_point,
};
use alloy_formats::protobuf::tag::delimited;
use alloy_formats::protobuf::{put_bytes, put_message};
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_formats::wire::{Field, Fields, WholeField};

/// The changes that a component makes to a message.
pub trait OtlpEditor {
    /// True if [`item`](OtlpEditor::item) has to be called. If it is false, only resources are read.
    const READS_ITEMS: bool;

    /// Changes a resource.
    fn resource(&mut self, _resource: &mut OtlpResource<'_>) {}

    /// Changes a span, a log record or a data point. Returns false to leave it out.
    fn item(&mut self, _item: &mut OtlpItem<'_, '_>) -> bool {
        true
    }
}

/// The resource of spans, log records or metrics.
#[derive(Debug)]
pub struct OtlpResource<'b> {
    /// The attributes of the resource.
    pub attributes: Attributes<'b>,
    /// The URL of the schema that the resource follows, or an empty string.
    pub schema_url: Cow<'b, str>,
}

/// Returns the message with the changes that the editor makes. Items that the consumers of the new
/// message drop are reported to the sender of the old one.
pub fn edit_otlp(batch: &OtlpBatch, editor: &mut impl OtlpEditor) -> OtlpBatch {
    let mut edit = Edit {
        signal: batch.signal,
        editor,
        is_changed: false,
        kept: 0,
        left_out: 0,
    };
    let mut out = Vec::with_capacity(batch.body.len() + batch.body.len() / 8);
    for WholeField {
        number,
        whole,
        value,
    } in Fields::whole(&batch.body).flatten()
    {
        match (number, value) {
            (export_request::RESOURCES, Field::Bytes(resource)) => {
                edit.resource(resource, &mut out)
            }
            _ => out.extend_from_slice(whole),
        }
    }
    if !edit.is_changed {
        return batch.clone();
    }
    let items = batch.items.saturating_sub(edit.left_out);
    OtlpBatch {
        body: out.into(),
        items,
        ..batch.clone()
    }
}

/// Calls `look` for every resource.
pub fn for_each_otlp_resource(batch: &OtlpBatch, mut look: impl FnMut(&OtlpResource<'_>)) {
    all(&batch.body, export_request::RESOURCES).for_each(|message| look(&resource_of(message)));
}

/// Calls `look` for every span, log record or data point.
pub fn for_each_otlp_item(batch: &OtlpBatch, mut look: impl FnMut(&OtlpItem<'_, '_>)) {
    ResourceItems::of(batch).for_each(|items| items.for_each(&mut look));
}

/// The spans, log records or data points of one resource.
#[derive(Debug)]
pub struct ResourceItems<'b> {
    /// The attributes of the resource.
    pub resource: Attributes<'b>,
    signal: Signal,
    message: &'b [u8],
}

impl<'b> ResourceItems<'b> {
    /// Returns the resources of a message that have spans, log records or metrics.
    pub fn of(batch: &'b OtlpBatch) -> impl Iterator<Item = Self> {
        all(&batch.body, export_request::RESOURCES)
            .filter_map(|message| ResourceItems::read(batch.signal, message))
    }

    fn read(signal: Signal, message: &'b [u8]) -> Option<Self> {
        all(message, resource_items::SCOPES)
            .find_map(|scope| all(scope, scope_items::ITEMS).next())?;
        Some(ResourceItems {
            resource: attributes_of(message),
            signal,
            message,
        })
    }

    /// Calls `look` for every item.
    pub fn for_each(&self, look: &mut dyn FnMut(&OtlpItem<'_, '_>)) {
        let mut spare = Attributes::default();
        for scope_items in all(self.message, resource_items::SCOPES) {
            let scope = last(scope_items, scope_items::SCOPE);
            let mut look_at = |bytes, metric, attributes_at| {
                let around = Surroundings {
                    signal: self.signal,
                    resource: &self.resource,
                    scope,
                    metric,
                };
                let item = OtlpItem::read(around, bytes, attributes_at, std::mem::take(&mut spare));
                look(&item);
                spare = item.attributes;
            };
            for inner in all(scope_items, scope_items::ITEMS) {
                match self.signal {
                    Signal::Logs => look_at(inner, &[][..], log_record::ATTRIBUTES),
                    Signal::Traces => look_at(inner, &[], span::ATTRIBUTES),
                    Signal::Metrics => {
                        for (number, data) in fields(inner) {
                            if let (Some(attributes_at), Field::Bytes(data)) =
                                (attributes_at(number), data)
                            {
                                all(data, metric_data::DATA_POINTS)
                                    .for_each(|point| look_at(point, inner, attributes_at));
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Returns the number of the field that contains the attributes of a metric's data points, or `None`
/// if `data` is not the number of a field with data points.
pub(super) fn attributes_at(data: u64) -> Option<u64> {
    match data {
        metric::GAUGE | metric::SUM => Some(number_point::ATTRIBUTES),
        metric::SUMMARY => Some(summary_point::ATTRIBUTES),
        metric::HISTOGRAM => Some(histogram_point::ATTRIBUTES),
        metric::EXPONENTIAL_HISTOGRAM => Some(exponential_point::ATTRIBUTES),
        _ => None,
    }
}

/// Returns the resource of a `ResourceSpans`, `ResourceLogs` or `ResourceMetrics` message.
fn resource_of(message: &[u8]) -> OtlpResource<'_> {
    OtlpResource {
        attributes: attributes_of(message),
        schema_url: text(last(message, resource_items::SCHEMA_URL)).into(),
    }
}

struct Edit<'e, E> {
    signal: Signal,
    editor: &'e mut E,
    is_changed: bool,
    /// The numbers of items that were written, and that were not.
    kept: u32,
    left_out: u32,
}

impl<E: OtlpEditor> Edit<'_, E> {
    /// Edits a `ResourceSpans`, `ResourceLogs` or `ResourceMetrics` message.
    fn resource(&mut self, message: &[u8], out: &mut Vec<u8>) {
        let mut resource = resource_of(message);
        self.editor.resource(&mut resource);
        let has_new_url = matches!(&resource.schema_url, Cow::Owned(url) if url != text(last(message, resource_items::SCHEMA_URL)));
        let has_new_resource = resource.attributes.is_changed();
        self.is_changed |= has_new_url || has_new_resource;
        self.unless_emptied(out, |edit, out| {
            put_message(
                out,
                delimited(export_request::RESOURCES),
                message.len(),
                |out| {
                    if has_new_resource {
                        put_resource(message, &resource.attributes, out);
                    }
                    for WholeField {
                        number,
                        whole,
                        value,
                    } in Fields::whole(message).flatten()
                    {
                        match (number, value) {
                            (resource_items::RESOURCE, _) if has_new_resource => {}
                            (resource_items::SCHEMA_URL, _) if has_new_url => {}
                            (resource_items::SCOPES, Field::Bytes(items)) if E::READS_ITEMS => {
                                edit.scope(&resource.attributes, items, out)
                            }
                            _ => out.extend_from_slice(whole),
                        }
                    }
                    if has_new_url {
                        put_bytes(
                            out,
                            delimited(resource_items::SCHEMA_URL),
                            resource.schema_url.as_bytes(),
                        );
                    }
                },
            );
        });
    }

    /// Edits a `ScopeSpans`, `ScopeLogs` or `ScopeMetrics` message.
    fn scope<'b>(&mut self, resource: &Attributes<'b>, message: &'b [u8], out: &mut Vec<u8>) {
        let scope = last(message, scope_items::SCOPE);
        let attributes_at = if self.signal == Signal::Logs {
            log_record::ATTRIBUTES
        } else {
            span::ATTRIBUTES
        };
        let mut attributes = Attributes::default();
        self.unless_emptied(out, |edit, out| {
            put_message(
                out,
                delimited(resource_items::SCOPES),
                message.len(),
                |out| {
                    for WholeField {
                        number,
                        whole,
                        value,
                    } in Fields::whole(message).flatten()
                    {
                        match (number, value, edit.signal) {
                            (scope_items::ITEMS, Field::Bytes(bytes), Signal::Metrics) => {
                                edit.metric(resource, scope, bytes, out)
                            }
                            (scope_items::ITEMS, Field::Bytes(bytes), signal) => {
                                let around = Surroundings {
                                    signal,
                                    resource,
                                    scope,
                                    metric: &[],
                                };
                                let spare = std::mem::take(&mut attributes);
                                let item = OtlpItem::read(around, bytes, attributes_at, spare);
                                let tags =
                                    [delimited(scope_items::ITEMS), delimited(attributes_at)];
                                attributes = edit.item(item, tags, whole, out);
                            }
                            _ => out.extend_from_slice(whole),
                        }
                    }
                },
            );
        });
    }

    /// Edits the data points of a metric.
    fn metric<'b>(
        &mut self,
        resource: &Attributes<'b>,
        scope: &'b [u8],
        metric: &'b [u8],
        out: &mut Vec<u8>,
    ) {
        let mut attributes = Attributes::default();
        self.unless_emptied(out, |edit, out| {
            put_message(out, delimited(scope_items::ITEMS), metric.len(), |out| {
                for WholeField {
                    number,
                    whole,
                    value,
                } in Fields::whole(metric).flatten()
                {
                    let (Some(attributes_at), Field::Bytes(data)) = (attributes_at(number), value)
                    else {
                        out.extend_from_slice(whole);
                        continue;
                    };
                    put_message(out, delimited(number), data.len(), |out| {
                        for WholeField {
                            number,
                            whole,
                            value,
                        } in Fields::whole(data).flatten()
                        {
                            let (metric_data::DATA_POINTS, Field::Bytes(bytes)) = (number, value)
                            else {
                                out.extend_from_slice(whole);
                                continue;
                            };
                            let around = Surroundings {
                                signal: Signal::Metrics,
                                resource,
                                scope,
                                metric,
                            };
                            let spare = std::mem::take(&mut attributes);
                            let item = OtlpItem::read(around, bytes, attributes_at, spare);
                            let tags = [
                                delimited(metric_data::DATA_POINTS),
                                delimited(attributes_at),
                            ];
                            attributes = edit.item(item, tags, whole, out);
                        }
                    });
                }
            });
        });
    }

    /// Edits an item. The tags are those of the item and of its attributes, and `whole` is its field as it was
    /// received. Returns the attributes, whose memory the next item can use.
    fn item<'b>(
        &mut self,
        mut item: OtlpItem<'_, 'b>,
        [tag, attributes_tag]: [u8; 2],
        whole: &[u8],
        out: &mut Vec<u8>,
    ) -> Attributes<'b> {
        if !self.editor.item(&mut item) {
            (self.is_changed, self.left_out) = (true, self.left_out + 1);
            return item.attributes;
        }
        self.kept += 1;
        let OtlpItem {
            attributes,
            new_trace_state,
            bytes,
            ..
        } = item;
        let has_new_attributes = attributes.is_changed();
        if !has_new_attributes && new_trace_state.is_none() {
            out.extend_from_slice(whole);
            return attributes;
        }
        self.is_changed = true;
        put_message(out, tag, bytes.len(), |out| {
            let mut is_written = !has_new_attributes;
            // Neighbours that stay are copied together.
            let (mut copied, mut end) = (0, 0);
            for WholeField { number, whole, .. } in Fields::whole(bytes).flatten() {
                let begin = end;
                end += whole.len();
                let is_attribute = has_new_attributes && number == u64::from(attributes_tag >> 3);
                if is_attribute || (number == span::TRACE_STATE && new_trace_state.is_some()) {
                    out.extend_from_slice(&bytes[copied..begin]);
                    copied = end;
                    if is_attribute && !is_written {
                        attributes.write(out, attributes_tag);
                        is_written = true;
                    }
                }
            }
            out.extend_from_slice(&bytes[copied..end]);
            if !is_written {
                attributes.write(out, attributes_tag);
            }
            if let Some(state) = new_trace_state.filter(|state| !state.is_empty()) {
                put_bytes(out, delimited(span::TRACE_STATE), state.as_bytes());
            }
        });
        attributes
    }

    /// Writes a message that contains items. If all of its items are left out, the message is left
    /// out, too.
    fn unless_emptied(&mut self, out: &mut Vec<u8>, write: impl FnOnce(&mut Self, &mut Vec<u8>)) {
        let (begin, kept, left_out) = (out.len(), self.kept, self.left_out);
        write(self, out);
        if self.left_out > left_out && self.kept == kept {
            out.truncate(begin);
        }
    }
}

/// Writes the `Resource` of a message with these attributes.
fn put_resource(message: &[u8], attributes: &Attributes<'_>, out: &mut Vec<u8>) {
    put_message(out, delimited(resource_items::RESOURCE), 200, |out| {
        attributes.write(out, delimited(resource::ATTRIBUTES));
        let fields = all(message, resource_items::RESOURCE)
            .flat_map(|resource| Fields::whole(resource).flatten());
        fields
            .filter(|field| field.number != resource::ATTRIBUTES)
            .for_each(|field| out.extend_from_slice(field.whole));
    });
}

#[cfg(test)]
mod tests {
    use super::super::attributes::{AnyValue, Scalar};
    use super::*;
    use crate::{otlp_from_json, print_otlp};

    const SPANS: &str = r#"{"resourceSpans":[
        {"resource":{"attributes":[{"key":"a","value":{"stringValue":"1"}}],"droppedAttributesCount":7},"schemaUrl":"s","scopeSpans":[
            {"scope":{"name":"one"},"spans":[{"name":"x","attributes":[{"key":"k","value":{"intValue":5}}],"kind":2},{"name":"y"}]},
            {"scope":{"name":"two"},"spans":[{"name":"x","traceState":"a=b"}]}]},
        {"scopeSpans":[{"spans":[{"name":"x"}]}]}]}"#;

    fn batch(signal: Signal, text: &str) -> OtlpBatch {
        otlp_from_json(signal, text.as_bytes(), 1 << 20).unwrap_or_else(|error| panic!("{error}"))
    }

    struct Named(&'static str);

    impl OtlpEditor for Named {
        const READS_ITEMS: bool = true;

        fn item(&mut self, item: &mut OtlpItem<'_, '_>) -> bool {
            item.name() != self.0
        }
    }

    #[test]
    fn a_message_without_a_change_stays_the_same_bytes() {
        let before = batch(Signal::Traces, SPANS);
        let after = edit_otlp(&before, &mut Named("nobody"));
        assert_eq!(after.body.as_ptr(), before.body.as_ptr());
    }

    #[test]
    fn scopes_and_resources_go_with_their_last_item() {
        let after = edit_otlp(&batch(Signal::Traces, SPANS), &mut Named("x"));
        let expected = r#"{"resourceSpans":[{"resource":{"attributes":[{"key":"a","value":{"stringValue":"1"}}],"droppedAttributesCount":7},
            "schemaUrl":"s","scopeSpans":[{"scope":{"name":"one"},"spans":[{"name":"y"}]}]}]}"#;
        let expected = batch(Signal::Traces, expected);
        assert_eq!(print_otlp(&after), print_otlp(&expected));
        assert_eq!((after.items, expected.items), (1, 1));
        assert_eq!(edit_otlp(&expected, &mut Named("y")).body.len(), 0);
    }

    struct Marks;

    impl OtlpEditor for Marks {
        const READS_ITEMS: bool = true;

        fn resource(&mut self, resource: &mut OtlpResource<'_>) {
            resource
                .attributes
                .set("new", AnyValue::of(Scalar::Bool(true)));
            resource.attributes.remove(|name| name == "a");
            resource.schema_url = Cow::Owned("t".to_owned());
        }

        fn item(&mut self, item: &mut OtlpItem<'_, '_>) -> bool {
            if item.name() == "x" {
                let text = format!(
                    "{}{}",
                    item.scope_name(),
                    item.resource.get("new").is_some()
                );
                item.attributes.set("k", AnyValue::text(&text));
            }
            if !item.trace_state().is_empty() {
                item.set_trace_state("c=d".to_owned());
            }
            true
        }
    }

    #[test]
    fn attributes_are_changed_in_their_place_and_the_rest_stays() {
        let after = edit_otlp(&batch(Signal::Traces, SPANS), &mut Marks);
        let expected = r#"{"resourceSpans":[
            {"resource":{"attributes":[{"key":"new","value":{"boolValue":true}}],"droppedAttributesCount":7},"scopeSpans":[
                {"scope":{"name":"one"},"spans":[{"name":"x","attributes":[{"key":"k","value":{"stringValue":"onetrue"}}],"kind":2},{"name":"y"}]},
                {"scope":{"name":"two"},"spans":[{"name":"x","attributes":[{"key":"k","value":{"stringValue":"twotrue"}}],"traceState":"c=d"}]}],"schemaUrl":"t"},
            {"resource":{"attributes":[{"key":"new","value":{"boolValue":true}}]},
                "scopeSpans":[{"spans":[{"name":"x","attributes":[{"key":"k","value":{"stringValue":"true"}}]}]}],"schemaUrl":"t"}]}"#;
        assert_eq!(
            print_otlp(&after),
            print_otlp(&batch(Signal::Traces, expected))
        );
    }

    #[test]
    fn data_points_of_every_type_have_attributes() {
        let point = r#"{"dataPoints":[{"timeUnixNano":"1","attributes":[{"key":"k","value":{"stringValue":"v"}}]}]}"#;
        let metrics: Vec<String> = [
            "gauge",
            "sum",
            "histogram",
            "exponentialHistogram",
            "summary",
        ]
        .iter()
        .map(|name| format!(r#"{{"name":"x","{name}":{point}}}"#))
        .collect();
        let text = format!(
            r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{}]}}]}}]}}"#,
            metrics.join(",")
        );
        let before = batch(Signal::Metrics, &text);
        let mut seen = 0;
        for_each_otlp_item(&before, |item| {
            seen += usize::from(item.attributes.text("k").as_deref() == Some("v"))
        });
        let after = edit_otlp(&before, &mut Marks);
        let changed = print_otlp(&after)
            .matches("string_value: \"false\"")
            .count();
        let changed = changed + print_otlp(&after).matches("string_value: \"true\"").count();
        assert_eq!((seen, changed, after.items), (5, 5, 5));
        assert!(crate::check_otlp(Signal::Metrics, after.body).is_ok());
        assert!(edit_otlp(&before, &mut Named("x")).body.is_empty());
    }
}
