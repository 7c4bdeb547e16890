//! The configuration of the operators, with the names and defaults of the Collector.

use std::collections::BTreeMap;
use std::time::Duration;

use alloy_config::{Body, ConversionError, Decode, FromValue, Value, decode_foreign};
use alloy_go_compat::regex::go_regex;
use alloy_go_compat::size::ByteSize;
use alloy_go_compat::time::TimeFormat;

use super::container::{Container, Format as ContainerFormat};
use super::details::Details;
use super::entry::Field;
use super::evaluate::Template;
use super::expression::Expression;
use super::operation::{Operation, Route};
use super::parsers::{Format, Parser};
use super::recombine::{Boundary, Recombine};

/// The supported operators.
const TYPES: &str = "add, container, copy, filter, flatten, json_parser, key_value_parser, move, noop, recombine, \
                     regex_parser, remove, retain, router, scope_name_parser, severity_parser, time_parser, trace_parser";

/// The arguments that are objects but no blocks.
const MAPS: &[&str] = &["attributes", "mapping", "value"];

/// An element of the list `operators`.
#[derive(Debug)]
pub(super) struct Operator {
    /// The ID that other operators refer to. It is empty until the pipeline is made if none is set.
    pub(super) id: String,
    pub(super) kind: String,
    /// The operators behind this one; the next one if the list is empty.
    pub(super) output: Vec<String>,
    pub(super) on_error: OnError,
    /// The operator only handles entries for which this holds.
    pub(super) condition: Option<Expression>,
    pub(super) operation: Operation,
}

/// The treatment of entries that an operator cannot handle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OnError {
    Send,
    SendQuiet,
    Drop,
    DropQuiet,
}

impl Operator {
    /// Reads the element of a list. Each error is human-readable.
    pub(super) fn read(value: &Value) -> Result<Self, Vec<String>> {
        match serde_json::to_value(value) {
            Ok(serde_json::Value::Object(fields)) => decode_foreign(&fields, MAPS),
            _ => Err(vec![format!(
                "expected an object such as {{type = \"json_parser\"}}, got {}",
                value.type_name()
            )]),
        }
    }

    pub(super) fn routes(&self) -> &[Route] {
        if let Operation::Router(routes) = &self.operation {
            routes
        } else {
            &[]
        }
    }
}

/// One name or a list of names.
struct Names(Vec<String>);

impl FromValue for Names {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        match value {
            Value::String(name) => Ok(Names(vec![name.to_string()])),
            list => Vec::from_value(list).map(Names),
        }
    }
}

fn names(body: &mut Body<'_>, name: &str) -> Vec<String> {
    body.optional(name, Names(Vec::new())).0
}

impl FromValue for OnError {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("send", OnError::Send),
            ("send_quiet", OnError::SendQuiet),
            ("drop", OnError::Drop),
            ("drop_quiet", OnError::DropQuiet),
        ];
        ConversionError::one_of(value, &choices)
    }
}

impl Decode for Operator {
    fn decode(body: &mut Body<'_>) -> Self {
        let kind: String = body.required("type");
        let operation = match operation(&kind, body) {
            Some(operation) => operation,
            None => {
                if !kind.is_empty() {
                    body.error_at(
                        "type",
                        format!("the operator {kind:?} is not supported here; these are: {TYPES}"),
                    );
                }
                body.skip_rest();
                Operation::Noop
            }
        };
        Operator {
            id: body.optional("id", String::new()),
            kind,
            output: names(body, "output"),
            on_error: body.optional("on_error", OnError::Send),
            condition: body.optional("if", None),
            operation,
        }
    }
}

fn operation(kind: &str, body: &mut Body<'_>) -> Option<Operation> {
    Some(match kind {
        "noop" => Operation::Noop,
        "regex_parser" => parser(body, |body| {
            let regex = regex(body, "regex");
            // The results of equal texts need no cache.
            struct Cache;
            impl Decode for Cache {
                fn decode(body: &mut Body<'_>) -> Self {
                    let _: u16 = body.optional("size", 0);
                    Cache
                }
            }
            body.block::<Cache>("cache");
            if regex.capture_names().flatten().next().is_none() && body.has("regex") {
                body.error_at("regex", "needs a named group such as (?P<level>[A-Z]+)");
            }
            Format::Regex(regex)
        }),
        "json_parser" => parser(body, |body| Format::Json {
            parses_ints: body.optional("parse_ints", false),
        }),
        "key_value_parser" => parser(body, |body| {
            let delimiter = body.optional("delimiter", "=".to_owned());
            let pair_delimiter = body.optional("pair_delimiter", " ".to_owned());
            if delimiter.is_empty() || pair_delimiter.is_empty() || delimiter == pair_delimiter {
                body.error("delimiter and pair_delimiter must be different texts");
            }
            Format::KeyValue {
                delimiter,
                pair_delimiter,
            }
        }),
        "time_parser" => Operation::Time(Decode::decode(body)),
        "severity_parser" => Operation::Severity(Decode::decode(body)),
        "trace_parser" => Operation::Trace(Decode::decode(body)),
        "scope_name_parser" => Operation::Scope(Decode::decode(body)),
        "add" => {
            let value: Option<Template> = body.optional("value", None);
            if value.is_none() {
                body.error("missing required attribute \"value\"");
            }
            Operation::Add(
                field(body, "field"),
                value.unwrap_or(Template::Constant("".into())),
            )
        }
        "copy" => Operation::Copy(field(body, "from"), field(body, "to")),
        "move" => Operation::Move(field(body, "from"), field(body, "to")),
        "remove" => Operation::Remove(whole_or_field(body, "field", None)),
        "retain" => {
            let fields: Vec<Field> = body.optional("fields", Vec::new());
            if fields.is_empty() {
                body.error("missing required attribute \"fields\"");
            }
            Operation::Retain(fields)
        }
        "flatten" => Operation::Flatten(whole_or_field(body, "field", None)),
        "filter" => {
            alloy_config::only(
                body,
                "drop_ratio",
                1.0,
                "only 1 is supported: all entries that match are dropped",
            );
            Operation::Filter(condition(body, "expr"))
        }
        "router" => {
            let mut routes: Vec<Route> = body.blocks("routes");
            let default = names(body, "default");
            if !default.is_empty() {
                let condition = Expression::parse("true").expect("it is an expression");
                routes.push(Route {
                    condition,
                    attributes: Vec::new(),
                    output: default,
                });
            }
            if routes.is_empty() {
                body.error("missing required attribute \"routes\"");
            }
            Operation::Router(routes)
        }
        "container" => container(body),
        "recombine" => Operation::Recombine(recombine(body)),
        _ => return None,
    })
}

fn parser(body: &mut Body<'_>, format: impl FnOnce(&mut Body<'_>) -> Format) -> Operation {
    Operation::Parse(Box::new(Parser {
        format: format(body),
        from: body.optional("parse_from", Field::body()),
        to: whole_or_field(body, "parse_to", Some("attributes")),
        body: body.optional("body", None),
        details: Details::read(body),
    }))
}

fn container(body: &mut Body<'_>) -> Operation {
    let format = body.optional("format", String::new());
    let format = match format.as_str() {
        "" => None,
        "docker" => Some(ContainerFormat::Docker),
        "containerd" | "crio" => Some(ContainerFormat::Cri),
        _ => {
            body.error_at("format", "must be \"docker\", \"containerd\" or \"crio\"");
            None
        }
    };
    let recombine = Recombine {
        boundary: Boundary::Known,
        field: Field::body(),
        separator: String::new(),
        source: Field::attribute("log.iostream"),
        keeps_newest: false,
        max_entries: 0,
        max_unmatched_entries: 0,
        max_bytes: size(body, "max_log_size", 1 << 20),
        wait: Duration::from_secs(5),
    };
    let container = Container {
        format,
        from: body.optional("parse_from", Field::body()),
        adds_metadata: body.optional("add_metadata_from_filepath", true),
        time: TimeFormat::rfc3339(),
    };
    Operation::Container(Box::new(container), recombine)
}

fn recombine(body: &mut Body<'_>) -> Recombine {
    let first: Option<Expression> = body.optional("is_first_entry", None);
    let last: Option<Expression> = body.optional("is_last_entry", None);
    let boundary = match (first, last) {
        (Some(first), None) => Boundary::First(first),
        (None, Some(last)) => Boundary::Last(last),
        _ => {
            body.error("exactly one of is_first_entry and is_last_entry must be set");
            Boundary::Known
        }
    };
    let newest = body.optional("overwrite_with", "oldest".to_owned());
    if !matches!(newest.as_str(), "newest" | "oldest" | "") {
        body.error_at("overwrite_with", "must be \"newest\" or \"oldest\"");
    }
    alloy_config::ignore_with_warning(
        body,
        &[(
            "max_sources",
            "a source is a file, and each is read by itself",
        )],
    );
    Recombine {
        boundary,
        field: field_with(body, "combine_field", true),
        separator: body.optional("combine_with", "\n".to_owned()),
        source: body.optional(
            "source_identifier",
            Field::attribute(super::container::PATH),
        ),
        keeps_newest: newest == "newest",
        max_entries: body.optional("max_batch_size", 1000),
        max_unmatched_entries: body.optional("max_unmatched_batch_size", 100),
        max_bytes: size(body, "max_log_size", 0),
        wait: body.optional("force_flush_period", Duration::from_secs(5)),
    }
}

impl Decode for Route {
    fn decode(body: &mut Body<'_>) -> Self {
        let attributes: BTreeMap<String, Template> = body.optional("attributes", BTreeMap::new());
        let output = names(body, "output");
        if output.is_empty() {
            body.error("missing required attribute \"output\"");
        }
        Route {
            condition: condition(body, "expr"),
            attributes: attributes.into_iter().collect(),
            output,
        }
    }
}

fn size(body: &mut Body<'_>, name: &str, default: u64) -> usize {
    body.optional(name, ByteSize(default)).0 as usize
}

fn regex(body: &mut Body<'_>, name: &str) -> regex::Regex {
    let text: String = body.required(name);
    go_regex(&text).unwrap_or_else(|error| {
        body.error_at(name, error);
        regex::Regex::new("").expect("it is an expression")
    })
}

fn condition(body: &mut Body<'_>, name: &str) -> Expression {
    let condition: Option<Expression> = body.optional(name, None);
    if condition.is_none() && !body.has(name) {
        body.error(format!("missing required attribute {name:?}"));
    }
    condition.unwrap_or_else(|| Expression::parse("true").expect("it is an expression"))
}

/// Reads a required field, which is the body or one value of the attributes or the resource.
fn field(body: &mut Body<'_>, name: &str) -> Field {
    field_with(body, name, true)
}

/// Reads a field that may also be all attributes or the whole resource. Without a default it is required.
fn whole_or_field(body: &mut Body<'_>, name: &str, default: Option<&str>) -> Field {
    match default {
        Some(default) => body.optional(name, Field::parse(default).expect("it is a field")),
        None => field_with(body, name, false),
    }
}

fn field_with(body: &mut Body<'_>, name: &str, is_one_value: bool) -> Field {
    let field: Option<Field> = body.optional(name, None);
    if field.is_none() && !body.has(name) {
        body.error(format!("missing required attribute {name:?}"));
    }
    let field = field.unwrap_or_else(Field::body);
    if is_one_value && field.is_whole_map() {
        body.error_at(
            name,
            format!("{field} needs a name behind it, such as {field}.name"),
        );
    }
    field
}
