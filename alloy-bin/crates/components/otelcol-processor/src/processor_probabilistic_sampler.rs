//! `otelcol.processor.probabilistic_sampler`: passes on a share of all traces or log records. Every agent
//! and Collector with the same arguments makes the same decision.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::processing::Process;
use alloy_collector::sampling::{Randomness, Threshold, TraceState};
use alloy_config::{Body, ConversionError, FromValue, Value};
use alloy_formats::telemetry::{OtlpBatch, Page, Signal, write_metrics};
use alloy_go_compat::number::parse_float;
use alloy_otlp_core::{AnyValue, OtlpEditor, OtlpItem, Scalar, edit_otlp};

/// The component `otelcol.processor.probabilistic_sampler`.
pub struct ProcessorProbabilisticSampler {
    sampler: Sampler,
    /// True if items are dropped whose randomness or trace state can't be used.
    fails_closed: bool,
    digits: usize,
    seed: u32,
    /// True if the trace ID of a log record decides.
    uses_trace_id: bool,
    /// The attribute of log records that decides if the trace ID does not.
    from_attribute: String,
    /// The attribute of log records with a percentage of their own.
    priority: String,
    counts: Arc<Counts>,
}

/// How the threshold of an item is found.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Sampler {
    Never,
    /// The threshold is compared with a hash.
    Hash(Threshold),
    /// The threshold is that of the sampler, or a higher one that the item has.
    Equalizing(Threshold),
    /// The probability is that of the item, multiplied by this factor.
    Proportional(f64),
}

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    HashSeed,
    Equalizing,
    Proportional,
}

impl FromValue for Mode {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("hash_seed", Mode::HashSeed),
            ("", Mode::HashSeed),
            ("equalizing", Mode::Equalizing),
            ("proportional", Mode::Proportional),
        ];
        ConversionError::one_of(value, &choices)
    }

    fn told(&self) -> Option<String> {
        (*self == Mode::HashSeed).then(|| "\"hash_seed\"".to_owned())
    }
}

/// The basis of a decision.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Policy {
    Missing,
    TraceIdHash,
    TraceId,
    Randomness,
    Priority,
    Attribute,
}

/// The numbers of decisions, by signal, policy and result.
#[derive(Default)]
struct Counts([[[AtomicU64; 2]; 6]; 2]);

impl Process for ProcessorProbabilisticSampler {
    const NAME: &'static str = "otelcol.processor.probabilistic_sampler";

    fn decode(body: &mut Body<'_>, signals: &[Signal]) -> Self {
        if signals.contains(&Signal::Metrics) {
            body.error("metrics can't be sampled: leave them out of the block \"output\"");
        }
        let percentage: f64 = body.optional("sampling_percentage", 0.0);
        if percentage != 0.0
            && (percentage.is_nan() || percentage / 100.0 < Threshold::PROBABILITY_MIN)
        {
            body.error_at(
                "sampling_percentage",
                "must be zero or a percentage above zero",
            );
        }
        let digits: usize = body.optional("sampling_precision", 4);
        if !(1..=14).contains(&digits) {
            body.error_at("sampling_precision", "must be from 1 to 14");
        }
        let source: String = body.optional("attribute_source", "traceID".to_owned());
        if !["", "traceID", "record"].contains(&source.as_str()) {
            body.error_at(
                "attribute_source",
                format!("{source:?} is neither \"traceID\" nor \"record\""),
            );
        }
        let mode = body.optional("mode", Mode::HashSeed);
        ProcessorProbabilisticSampler {
            sampler: Sampler::new(mode, percentage, digits),
            fails_closed: body.optional("fail_closed", true),
            digits,
            seed: body.optional("hash_seed", 0),
            uses_trace_id: source == "traceID",
            from_attribute: body.optional("from_attribute", String::new()),
            priority: body.optional("sampling_priority", String::new()),
            counts: Arc::default(),
        }
    }

    fn process(&self, batch: &OtlpBatch) -> OtlpBatch {
        edit_otlp(
            batch,
            &mut Edit {
                processor: self,
                signal: batch.signal,
            },
        )
    }

    fn inherit(&mut self, predecessor: &Self) {
        self.counts = predecessor.counts.clone();
    }

    fn collect(&self, page: &mut Page) {
        let names = [
            "missing_randomness",
            "trace_id_hash",
            "trace_id_w3c",
            "sampling_randomness",
            "sampling_priority",
        ];
        let names = names.into_iter().chain([self.from_attribute.as_str()]);
        for (policy, name) in names.enumerate().filter(|(_, name)| !name.is_empty()) {
            for (signal, items) in ["logs", "traces"].into_iter().enumerate() {
                let metric =
                    format!("otelcol_processor_probabilistic_sampler_count_{items}_sampled_total");
                write_metrics! { page,
                    /// Decisions, by what they were based on.
                    counter(&metric, policy = name, sampled = ["false", "true"]) =
                        self.counts.0[signal][policy],
                }
            }
        }
    }
}

impl Sampler {
    fn new(mode: Mode, percentage: f64, digits: usize) -> Self {
        // The Collector calculates with this precision, and decisions have to be the same.
        let percentage = (percentage as f32).min(100.0);
        let ratio = (f64::from(percentage) / 100.0).max(Threshold::PROBABILITY_MIN);
        match mode {
            _ if percentage <= 0.0 => Sampler::Never,
            Mode::HashSeed => {
                Threshold::of_hashed_percentage(percentage).map_or(Sampler::Never, Sampler::Hash)
            }
            Mode::Equalizing => {
                Threshold::of_probability(ratio, digits).map_or(Sampler::Never, Sampler::Equalizing)
            }
            Mode::Proportional => Sampler::Proportional(ratio),
        }
    }

    /// Returns the threshold for an item that has been sampled with another one before.
    fn threshold(self, before: Option<Threshold>, digits: usize) -> Threshold {
        match self {
            Sampler::Never => Threshold::NEVER,
            Sampler::Hash(threshold) => threshold,
            Sampler::Equalizing(threshold) => threshold.max(before.unwrap_or(Threshold::ALWAYS)),
            Sampler::Proportional(ratio) => {
                let probability = before.map_or(1.0, Threshold::probability) * ratio;
                Threshold::of_probability(probability, digits).unwrap_or(Threshold::NEVER)
            }
        }
    }
}

struct Edit<'p> {
    processor: &'p ProcessorProbabilisticSampler,
    signal: Signal,
}

/// The sampling information of an item. It is `None` if the item's own information can't be used; then it
/// stays as it is.
type Carried<'s> = Option<TraceState<'s>>;

impl OtlpEditor for Edit<'_> {
    const READS_ITEMS: bool = true;

    fn item(&mut self, item: &mut OtlpItem<'_, '_>) -> bool {
        let processor = self.processor;
        let is_log = self.signal == Signal::Logs;
        let state = if is_log {
            of_record(item)
        } else {
            TraceState::parse(item.trace_state())
        };
        let (policy, randomness, mut carried, mut is_valid) =
            processor.randomness(is_log, state, item);
        if is_valid && let Some(state) = &mut carried {
            // An item that should have been dropped before has a wrong threshold.
            is_valid = state
                .threshold
                .is_none_or(|threshold| threshold.samples(randomness));
            if !is_valid {
                state.threshold = None;
            }
        }
        let threshold = match (is_valid, processor.fails_closed) {
            (true, _) => {
                let before = carried.as_ref().and_then(|state| state.threshold);
                processor.sampler.threshold(before, processor.digits)
            }
            (false, true) => Threshold::NEVER,
            (false, false) => Threshold::ALWAYS,
        };
        let wish = if is_log {
            processor.wish_of_record(item)
        } else {
            wish_of_span(item)
        };
        let (policy, threshold) = wish.map_or((policy, threshold), |wish| (Policy::Priority, wish));
        let is_sampled = threshold.samples(randomness);
        let counts = &processor.counts.0[usize::from(!is_log)][policy as usize];
        counts[usize::from(is_sampled)].fetch_add(1, Ordering::Relaxed);
        if let Some(mut state) = carried.filter(|_| is_sampled) {
            // The probability with which an item was sampled can only become lower.
            if state.threshold.is_none_or(|before| before <= threshold) {
                state.threshold = Some(threshold);
            }
            if is_log {
                to_record(&state, item)
            } else {
                to_span(&state, item)
            }
        }
        is_sampled
    }
}

impl ProcessorProbabilisticSampler {
    /// Returns the randomness of an item and its source, what is written to the item, and whether a
    /// decision can be based on it.
    fn randomness<'s>(
        &self,
        is_log: bool,
        state: Carried<'s>,
        item: &OtlpItem<'_, '_>,
    ) -> (Policy, Randomness, Carried<'s>, bool) {
        let id = Some(item.trace_id()).filter(|id| id.iter().any(|byte| *byte != 0));
        let missing = (Policy::Missing, Randomness::ALL);
        match self.sampler {
            Sampler::Never => {
                let is_valid = state.is_some();
                (Policy::Priority, Randomness::ALL, state, is_valid)
            }
            Sampler::Equalizing(_) | Sampler::Proportional(_) => {
                let known = state.as_ref().and_then(|state| state.randomness);
                let (policy, randomness) = match (&state, known, id) {
                    (None, ..) => missing,
                    (_, Some(randomness), _) => (Policy::Randomness, randomness),
                    (_, None, Some(id)) => (Policy::TraceId, Randomness::of_trace_id(id)),
                    (_, None, None) => missing,
                };
                let is_valid = state.is_some() && policy != Policy::Missing;
                (policy, randomness, state, is_valid)
            }
            Sampler::Hash(_) => {
                let id = id.filter(|_| !is_log || self.uses_trace_id);
                let of_id = id.map(|id| (Policy::TraceIdHash, Randomness::of_hash(id, self.seed)));
                let of_attribute = || {
                    let value = item
                        .attributes
                        .get(&self.from_attribute)
                        .filter(|_| is_log)?;
                    let bytes = value.bytes_or_text();
                    (!bytes.is_empty())
                        .then(|| (Policy::Attribute, Randomness::of_hash(&bytes, self.seed)))
                };
                let (policy, randomness) = of_id.or_else(of_attribute).unwrap_or(missing);
                // The values of an item that was sampled in another mode must not be changed.
                let is_unused = |state: &TraceState<'_>| {
                    state.randomness.is_none() && state.threshold.is_none()
                };
                let mut state = state.filter(is_unused);
                let is_valid = state.is_some() && policy != Policy::Missing;
                if let Some(state) = state
                    .as_mut()
                    .filter(|_| !is_log || policy != Policy::Missing)
                {
                    state.randomness = Some(randomness);
                }
                (policy, randomness, state, is_valid)
            }
        }
    }

    /// Returns the threshold that a log record asks for.
    fn wish_of_record(&self, item: &OtlpItem<'_, '_>) -> Option<Threshold> {
        if self.priority.is_empty() {
            return None;
        }
        let percentage = match item.attributes.get(&self.priority)?.scalar() {
            Scalar::Double(percentage) => percentage,
            Scalar::Int(percentage) => percentage as f64,
            _ => return None,
        };
        Threshold::of_probability(percentage / 100.0, self.digits)
    }
}

/// Returns the threshold that a span asks for with the attribute `sampling.priority`: never with 0, and
/// always with a higher number.
fn wish_of_span(item: &OtlpItem<'_, '_>) -> Option<Threshold> {
    let priority = match item.attributes.get("sampling.priority")?.scalar() {
        Scalar::Int(priority) => priority as f64,
        Scalar::Double(priority) => priority,
        Scalar::Text(text) => parse_float(text)?,
        Scalar::Bool(_) | Scalar::Other => return None,
    };
    match priority {
        0.0 => Some(Threshold::NEVER),
        priority if priority > 0.0 => Some(Threshold::ALWAYS),
        _ => None,
    }
}

const RANDOMNESS: &str = "sampling.randomness";
const THRESHOLD: &str = "sampling.threshold";

/// Reads the sampling information of a log record, which is in two attributes.
fn of_record(item: &OtlpItem<'_, '_>) -> Carried<'static> {
    let text = |name| match item.attributes.get(name).map(AnyValue::scalar) {
        Some(Scalar::Text(text)) if !text.is_empty() => Some(text),
        _ => None,
    };
    let mut state = TraceState::default();
    if let Some(text) = text(RANDOMNESS) {
        state.randomness = Some(Randomness::parse(text)?);
    }
    if let Some(text) = text(THRESHOLD) {
        state.threshold = Some(Threshold::parse(text)?);
    }
    Some(state)
}

fn to_record(state: &TraceState<'_>, item: &mut OtlpItem<'_, '_>) {
    let texts = [
        (RANDOMNESS, state.randomness.map(Randomness::text)),
        (THRESHOLD, state.threshold.map(Threshold::text)),
    ];
    for (name, text) in texts {
        if let Some(text) = text {
            item.attributes.set(name, AnyValue::text(&text));
        }
    }
}

fn to_span(state: &TraceState<'_>, item: &mut OtlpItem<'_, '_>) {
    let text = state.text();
    if text != item.trace_state() {
        item.set_trace_state(text);
    }
}

#[cfg(test)]
mod tests;
