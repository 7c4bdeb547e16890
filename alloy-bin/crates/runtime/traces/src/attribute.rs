//! Policies that look at one attribute of the resources and spans.

use std::collections::HashSet;

use regex::Regex;

use crate::policy::any;
use alloy_formats::telemetry::OtlpBatch;
use alloy_otlp_core::{AnyValue, Scalar};

/// Looks for an attribute with one of the wanted values.
#[derive(Debug, Clone)]
pub struct Attribute {
    /// The name of the attribute.
    pub key: String,
    /// The wanted values.
    pub wanted: Wanted,
    /// True if a trace is sampled that has no such value.
    pub is_inverted: bool,
}

/// The values that an attribute may have. As in the OpenTelemetry Collector, a value of another type counts as `0`,
/// `false` or an empty text.
#[derive(Debug, Clone)]
pub enum Wanted {
    /// An integer in this range, with both ends.
    Integer {
        /// The smallest integer.
        min: i64,
        /// The largest integer.
        max: i64,
    },
    /// A boolean.
    Bool(bool),
    /// One of these texts.
    Texts(HashSet<String>),
    /// A text in which one of these patterns is found.
    Patterns(Vec<Regex>),
}

impl Attribute {
    pub(crate) fn holds(&self, spans: &OtlpBatch) -> bool {
        let is_found = any(spans, |span| {
            let finds = |value: Option<&AnyValue<'_>>, may_be_empty| {
                value.is_some_and(|value| self.wanted.has(value, may_be_empty))
            };
            finds(span.resource.get(&self.key), true)
                || finds(span.attributes.get(&self.key), false)
        });
        is_found != self.is_inverted
    }
}

impl Wanted {
    /// An empty text of a resource is compared with patterns, and one of a span is not.
    fn has(&self, value: &AnyValue<'_>, may_be_empty: bool) -> bool {
        let value = value.scalar();
        match self {
            Wanted::Integer { min, max } => {
                let value = if let Scalar::Int(value) = value {
                    value
                } else {
                    0
                };
                (*min..=*max).contains(&value)
            }
            Wanted::Bool(wanted) => matches!(value, Scalar::Bool(true)) == *wanted,
            Wanted::Texts(wanted) => matches!(value, Scalar::Text(text) if wanted.contains(text)),
            Wanted::Patterns(patterns) => {
                let text = if let Scalar::Text(text) = value {
                    text
                } else {
                    ""
                };
                (may_be_empty || !text.is_empty())
                    && patterns.iter().any(|pattern| pattern.is_match(text))
            }
        }
    }
}
