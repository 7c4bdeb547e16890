//! The blocks `include` and `exclude`, which select the items that a processor changes.

use regex::Regex;

use crate::attribute_value::AttributeValue;
use alloy_collector::{SPAN_KINDS, span_kind_name};
use alloy_config::{Body, ConversionError, Decode, FromValue, Value};
use alloy_formats::telemetry::Signal;
use alloy_go_compat::regex::go_regex;
use alloy_otlp_core::{AnyValue, Attributes, OtlpItem, Scalar};

/// The items that a processor changes: those that match `include`, without those that match
/// `exclude`.
#[derive(Default)]
pub(crate) struct Selection {
    include: Option<Properties>,
    exclude: Option<Properties>,
}

impl Selection {
    /// Reads both blocks of a processor that has consumers for these signals.
    pub(crate) fn decode(body: &mut Body<'_>, signals: &[Signal]) -> Self {
        let include: Option<Properties> = body.block("include");
        let exclude: Option<Properties> = body.block("exclude");
        for (name, properties) in [("include", &include), ("exclude", &exclude)] {
            let Some(properties) = properties else {
                continue;
            };
            for signal in signals {
                if let Err(reason) = properties.check(*signal) {
                    let signal = signal.name();
                    body.error(format!(
                        "the block \"{name}\" does not fit {signal}: {reason}; or leave {signal} out of the block \"output\""
                    ));
                }
            }
        }
        Selection { include, exclude }
    }

    /// Returns true if the processor changes the item.
    pub(crate) fn has(&self, signal: Signal, item: &OtlpItem<'_, '_>) -> bool {
        self.include
            .as_ref()
            .is_none_or(|properties| properties.matches(signal, item, true))
            && !self
                .exclude
                .as_ref()
                .is_some_and(|properties| properties.matches(signal, item, false))
    }
}

/// The properties that an item must have. A list of names matches if one of them does.
struct Properties {
    services: Names,
    span_names: Names,
    span_kinds: Names,
    log_bodies: Names,
    log_severity_texts: Names,
    log_severity: Option<Severity>,
    metric_names: Names,
    attributes: Vec<Attribute>,
    resources: Vec<Attribute>,
    libraries: Vec<Library>,
}

/// Names, or regular expressions that match a part of a name.
enum Names {
    Any,
    Strict(Vec<String>),
    Patterns(Vec<Regex>),
}

struct Attribute {
    name: String,
    value: Option<Wanted>,
}

enum Wanted {
    Same(AnyValue<'static>),
    Pattern(Regex),
}

struct Library {
    name: Names,
    version: Names,
}

struct Severity {
    min: u64,
    match_undefined: bool,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum MatchType {
    #[default]
    Strict,
    Regexp,
}

impl FromValue for MatchType {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        ConversionError::one_of(
            value,
            &[("strict", MatchType::Strict), ("regexp", MatchType::Regexp)],
        )
    }
}

/// The service name that stands for "none" in comparisons.
const NO_SERVICE: &str = "<nil-service-name>";

impl Decode for Properties {
    fn decode(body: &mut Body<'_>) -> Self {
        let match_type: MatchType = body.required("match_type");
        body.block::<RegexpCache>("regexp");
        let names = |body: &mut Body<'_>, name: &str| {
            let all: Vec<String> = body.optional(name, Vec::new());
            Names::new(match_type, all).unwrap_or_else(|error| {
                body.error_at(name, error);
                Names::Any
            })
        };
        let services = names(body, "services");
        let span_names = names(body, "span_names");
        let span_kinds = names(body, "span_kinds");
        if let Names::Strict(kinds) = &span_kinds
            && let Some(kind) = kinds
                .iter()
                .find(|kind| !SPAN_KINDS[1..].contains(&kind.as_str()))
        {
            body.error_at(
                "span_kinds",
                format!("{kind:?} is none of {}", SPAN_KINDS[1..].join(", ")),
            );
        }
        let log_bodies = names(body, "log_bodies");
        let log_severity_texts = names(body, "log_severity_texts");
        let metric_names = names(body, "metric_names");
        let attributes = |body: &mut Body<'_>, name: &str| {
            let blocks: Vec<AttributeBlock> = body.blocks(name);
            let made = blocks.into_iter().map(|block| block.attribute(match_type));
            let made: Result<Vec<Attribute>, String> = made.collect();
            made.unwrap_or_else(|error| {
                body.error(format!("block {name:?}: {error}"));
                Vec::new()
            })
        };
        let (own, resources) = (attributes(body, "attribute"), attributes(body, "resource"));
        let libraries: Vec<LibraryBlock> = body.blocks("library");
        let libraries: Result<Vec<Library>, String> = libraries
            .into_iter()
            .map(|block| block.library(match_type))
            .collect();
        let libraries = libraries.unwrap_or_else(|error| {
            body.error(format!("block \"library\": {error}"));
            Vec::new()
        });
        Properties {
            services,
            span_names,
            span_kinds,
            log_bodies,
            log_severity_texts,
            log_severity: body.block("log_severity"),
            metric_names,
            attributes: own,
            resources,
            libraries,
        }
    }
}

impl Properties {
    /// Checks that the properties are those of a signal, and that there is at least one.
    fn check(&self, signal: Signal) -> Result<(), String> {
        let named = [
            (
                "services",
                !self.services.is_any(),
                [Signal::Traces].as_slice(),
            ),
            ("span_names", !self.span_names.is_any(), &[Signal::Traces]),
            ("span_kinds", !self.span_kinds.is_any(), &[Signal::Traces]),
            ("log_bodies", !self.log_bodies.is_any(), &[Signal::Logs]),
            (
                "log_severity_texts",
                !self.log_severity_texts.is_any(),
                &[Signal::Logs],
            ),
            ("log_severity", self.log_severity.is_some(), &[Signal::Logs]),
            (
                "metric_names",
                !self.metric_names.is_any(),
                &[Signal::Metrics],
            ),
            (
                "attribute",
                !self.attributes.is_empty(),
                &[Signal::Logs, Signal::Traces],
            ),
            (
                "library",
                !self.libraries.is_empty(),
                &[Signal::Logs, Signal::Traces],
            ),
            ("resource", !self.resources.is_empty(), &Signal::ALL),
        ];
        if let Some((name, ..)) = named
            .iter()
            .find(|(_, is_set, of)| *is_set && !of.contains(&signal))
        {
            return Err(format!("{name:?} is not for {}", signal.name()));
        }
        if named.iter().all(|(_, is_set, _)| !is_set) {
            let fit: Vec<&str> = named
                .iter()
                .filter(|(_, _, of)| of.contains(&signal))
                .map(|(name, ..)| *name)
                .collect();
            return Err(format!("set at least one of {}", fit.join(", ")));
        }
        Ok(())
    }

    /// Returns true if the item has all properties. The Collector compares metrics by name alone:
    /// without names, a block has no effect on them, which `without_names` says.
    fn matches(&self, signal: Signal, item: &OtlpItem<'_, '_>, without_names: bool) -> bool {
        match signal {
            Signal::Metrics if self.metric_names.is_any() => return without_names,
            Signal::Metrics => return self.metric_names.has(item.name()),
            Signal::Traces => {
                let service = || {
                    item.resource
                        .text("service.name")
                        .unwrap_or(NO_SERVICE.into())
                };
                let is_so = (self.services.is_any() || self.services.has(&service()))
                    && self.span_names.has(item.name())
                    && self.span_kinds.has(span_kind_name(item.span_kind()));
                if !is_so {
                    return false;
                }
            }
            Signal::Logs => {
                let (number, text) = item.severity();
                let is_so = (self.log_bodies.is_any()
                    || self.log_bodies.has(&item.body().to_text()))
                    && self.log_severity_texts.has(text)
                    && self
                        .log_severity
                        .as_ref()
                        .is_none_or(|severity| severity.has(number));
                if !is_so {
                    return false;
                }
            }
        }
        let is_library = |library: &Library| {
            library.name.has(item.scope_name()) && library.version.has(item.scope_version())
        };
        self.libraries.iter().all(is_library)
            && self
                .resources
                .iter()
                .all(|attribute| attribute.is_in(item.resource))
            && self
                .attributes
                .iter()
                .all(|attribute| attribute.is_in(&item.attributes))
    }
}

impl Names {
    fn new(match_type: MatchType, names: Vec<String>) -> Result<Self, String> {
        Ok(match match_type {
            _ if names.is_empty() => Names::Any,
            MatchType::Strict => Names::Strict(names),
            MatchType::Regexp => Names::Patterns(
                names
                    .iter()
                    .map(|name| go_regex(name))
                    .collect::<Result<_, _>>()?,
            ),
        })
    }

    fn is_any(&self) -> bool {
        matches!(self, Names::Any)
    }

    fn has(&self, name: &str) -> bool {
        match self {
            Names::Any => true,
            Names::Strict(names) => names.iter().any(|one| one == name),
            Names::Patterns(patterns) => patterns.iter().any(|pattern| pattern.is_match(name)),
        }
    }
}

impl Attribute {
    fn is_in(&self, attributes: &Attributes<'_>) -> bool {
        match (attributes.get(&self.name), &self.value) {
            (None, _) => false,
            (Some(_), None) => true,
            (Some(value), Some(Wanted::Same(wanted))) => value.is_same(wanted),
            (Some(value), Some(Wanted::Pattern(pattern))) => {
                !matches!(value.scalar(), Scalar::Other) && pattern.is_match(&value.to_text())
            }
        }
    }
}

impl Severity {
    fn has(&self, number: u64) -> bool {
        if number == 0 {
            self.match_undefined
        } else {
            number >= self.min
        }
    }
}

impl Decode for Severity {
    fn decode(body: &mut Body<'_>) -> Self {
        Severity {
            min: body.required::<Level>("min").0,
            match_undefined: body.required("match_undefined"),
        }
    }
}

/// The number of a severity, which configurations name.
#[derive(Default, Clone, Copy)]
struct Level(u64);

impl FromValue for Level {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let levels = ["TRACE", "DEBUG", "INFO", "WARN", "ERROR", "FATAL"]
            .iter()
            .enumerate();
        let names: Vec<(String, Level)> = levels
            .flat_map(|(at, name)| (0..4).map(move |step| (at as u64 * 4 + step + 1, *name, step)))
            .map(|(number, name, step)| match step {
                0 => (name.to_owned(), Level(number)),
                step => (format!("{name}{}", step + 1), Level(number)),
            })
            .collect();
        let choices: Vec<(&str, Level)> = names
            .iter()
            .map(|(name, level)| (name.as_str(), *level))
            .collect();
        ConversionError::one_of(value, &choices)
    }
}

struct AttributeBlock {
    name: String,
    value: Option<AttributeValue>,
}

impl Decode for AttributeBlock {
    fn decode(body: &mut Body<'_>) -> Self {
        let name: String = body.required("key");
        if name.is_empty() && body.has("key") {
            body.error_at("key", "must not be empty");
        }
        AttributeBlock {
            name,
            value: body.optional("value", None),
        }
    }
}

impl AttributeBlock {
    fn attribute(self, match_type: MatchType) -> Result<Attribute, String> {
        let value = match (self.value, match_type) {
            (None, _) => None,
            (Some(value), MatchType::Strict) => Some(Wanted::Same(value.0)),
            (Some(value), MatchType::Regexp) => {
                let Scalar::Text(text) = value.0.scalar() else {
                    return Err(format!(
                        "with match_type \"regexp\" the value of {:?} has to be a string",
                        self.name
                    ));
                };
                Some(Wanted::Pattern(go_regex(text)?))
            }
        };
        Ok(Attribute {
            name: self.name,
            value,
        })
    }
}

struct LibraryBlock {
    name: String,
    version: Option<String>,
}

impl Decode for LibraryBlock {
    fn decode(body: &mut Body<'_>) -> Self {
        LibraryBlock {
            name: body.required("name"),
            version: body.optional("version", None),
        }
    }
}

impl LibraryBlock {
    fn library(self, match_type: MatchType) -> Result<Library, String> {
        let version = self.version.into_iter().collect();
        Ok(Library {
            name: Names::new(match_type, vec![self.name])?,
            version: Names::new(match_type, version)?,
        })
    }
}

/// The block `regexp`, which configures a cache of results. Here no cache is necessary, because
/// expressions are matched in linear time.
struct RegexpCache;

impl Decode for RegexpCache {
    fn decode(body: &mut Body<'_>) -> Self {
        let why = "results are not cached";
        alloy_config::ignore_with_warning(
            body,
            &[("cache_enabled", why), ("cache_max_num_entries", why)],
        );
        RegexpCache
    }
}
