//! Attributes of spans and resources that become attributes of the metrics.

use regex::Regex;

use alloy_config::{Body, Decode};
use alloy_otlp_core::{AnyValue, Attributes};
use alloy_ottl::compile_glob;

/// The attributes that metrics always have.
pub(super) const SERVICE_NAME: &str = "service.name";
pub(super) const SPAN_NAME: &str = "span.name";
pub(super) const SPAN_KIND: &str = "span.kind";
pub(super) const STATUS_CODE: &str = "status.code";

/// A block `dimension`.
#[derive(Debug, Clone)]
pub(super) enum Dimension {
    /// An attribute, with the value that is used if it does not exist.
    Name(String, Option<AnyValue<'static>>),
    /// All attributes whose names match. The parts of names are separated by dots.
    Glob(String, Regex),
}

impl PartialEq for Dimension {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Dimension::Name(name, default), Dimension::Name(other, other_default)) => {
                let text = |value: &Option<AnyValue<'_>>| {
                    value.as_ref().map(|value| value.to_text().into_owned())
                };
                name == other && text(default) == text(other_default)
            }
            (Dimension::Glob(glob, _), Dimension::Glob(other, _)) => glob == other,
            _ => false,
        }
    }
}

impl Decode for Dimension {
    fn decode(body: &mut Body<'_>) -> Self {
        let name: String = body.optional("name", String::new());
        let default: Option<String> = body.optional("default", None);
        let glob: String = body.optional("glob", String::new());
        if name.is_empty() == glob.is_empty() {
            body.error("either name or glob has to say which attribute is meant");
        }
        if glob.is_empty() {
            return Dimension::Name(name, default.map(|text| AnyValue::text(&text)));
        }
        if default.is_some() {
            body.error_at("default", "only a dimension with name can have a default");
        }
        match compile_glob(&glob, Some('.')) {
            Ok(pattern) => Dimension::Glob(glob, pattern),
            Err(error) => {
                body.error_at("glob", error);
                Dimension::Name(name, None)
            }
        }
    }
}

/// The dimensions of a metric.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Dimensions(Vec<Dimension>);

impl Dimensions {
    /// Checks that no attribute occurs twice.
    pub(super) fn new(all: Vec<Dimension>) -> Result<Self, String> {
        let mut names = vec![SERVICE_NAME, SPAN_NAME, SPAN_KIND, STATUS_CODE];
        for dimension in &all {
            if let Dimension::Name(name, _) = dimension {
                if names.contains(&name.as_str()) {
                    return Err(format!("the metrics have the dimension {name:?} already"));
                }
                names.push(name);
            }
        }
        for dimension in &all {
            if let Dimension::Glob(glob, pattern) = dimension
                && let Some(name) = names.iter().find(|name| pattern.is_match(name))
            {
                return Err(format!(
                    "{glob:?} matches {name:?}, which is a dimension already"
                ));
            }
        }
        Ok(Dimensions(all))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Calls `each` with the dimensions that a span has. Its own attributes count more than those of the
    /// resource.
    pub(super) fn find<'a>(
        &'a self,
        span: &'a Attributes<'_>,
        resource: &'a Attributes<'_>,
        mut each: impl FnMut(&'a str, &AnyValue<'_>),
    ) {
        let mut has_globs = false;
        for dimension in &self.0 {
            match dimension {
                Dimension::Name(name, default) => {
                    let found = span.get(name).or_else(|| resource.get(name));
                    match (found, default) {
                        (Some(value), _) => each(name, value),
                        (None, Some(default)) => each(name, default),
                        (None, None) => {}
                    }
                }
                Dimension::Glob(..) => has_globs = true,
            }
        }
        if !has_globs {
            return;
        }
        let is_wanted = |name: &str| {
            self.0.iter().any(
                |dimension| matches!(dimension, Dimension::Glob(_, glob) if glob.is_match(name)),
            )
        };
        let mut found: Vec<(&str, &AnyValue<'_>)> =
            span.iter().filter(|(name, _)| is_wanted(name)).collect();
        found.sort_by_key(|(name, _)| *name);
        found
            .into_iter()
            .for_each(|(name, value)| each(name, value));
        let of_resource = resource
            .iter()
            .filter(|(name, _)| is_wanted(name) && span.get(name).is_none());
        let mut found: Vec<(&str, &AnyValue<'_>)> = of_resource.collect();
        found.sort_by_key(|(name, _)| *name);
        found
            .into_iter()
            .for_each(|(name, value)| each(name, value));
    }
}
