//! `stage.metrics`: counters, gauges and histograms that are made of lines.
//!
//! A batch may be offered several times, so its changes are collected first, and are applied to the
//! [`Series`] when the batch was accepted.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use super::labels::is_label_name;
use super::line::{FieldValue, Line, Value};
use super::searches::Tally;
use alloy_formats::telemetry::{Labels, Page};
use alloy_go_compat::duration::parse_signed_duration;
use alloy_go_compat::number::parse_float;

/// One `metric` block.
#[derive(Debug, Clone, PartialEq)]
pub struct Metric {
    /// The full name.
    pub name: String,
    /// The help text.
    pub help: String,
    /// The name of the extracted value.
    pub source: String,
    /// If this is set, only lines with this value count.
    pub value: Option<String>,
    /// The time after which series that do not change are removed.
    pub idle: Duration,
    /// The value that is measured.
    pub measure: Measure,
}

/// The kind of a metric, with its settings.
#[derive(Debug, Clone, PartialEq)]
pub enum Measure {
    /// A counter of all lines, whether they have the value or not.
    Lines,
    /// A counter of the bytes of all lines.
    Bytes,
    /// A counter.
    Counter(CounterAction),
    /// A gauge.
    Gauge(GaugeAction),
    /// A histogram with these upper bounds, in ascending order.
    Histogram(Vec<f64>),
}

/// The way in which a line changes a counter.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub enum CounterAction {
    /// Adds one.
    #[default]
    Inc,
    /// Adds the value.
    Add,
}

/// The way in which a line changes a gauge.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub enum GaugeAction {
    /// Adds one.
    #[default]
    Inc,
    /// Subtracts one.
    Dec,
    /// Sets the value.
    Set,
    /// Adds the value.
    Add,
    /// Subtracts the value.
    Sub,
}

/// The most series of one metric. Each takes about 300 bytes. Lines with further label sets are not
/// counted.
pub const SERIES_MAX: usize = 50_000;
/// The shortest time between two searches for idle series at that limit, because each looks at all series.
const SWEEP_INTERVAL_NS: u64 = 1_000_000_000;

impl Metric {
    /// Returns the type in Prometheus' text format.
    fn kind(&self) -> &'static str {
        match self.measure {
            Measure::Lines | Measure::Bytes | Measure::Counter(_) => "counter",
            Measure::Gauge(_) => "gauge",
            Measure::Histogram(_) => "histogram",
        }
    }

    fn bounds(&self) -> &[f64] {
        if let Measure::Histogram(bounds) = &self.measure {
            bounds
        } else {
            &[]
        }
    }

    /// Returns the reason why two metrics cannot have the same name, or `None` if they can.
    pub(super) fn conflict(&self, other: &Metric) -> Option<String> {
        if self.name != other.name
            || (self.kind() == other.kind() && self.bounds() == other.bounds())
        {
            return None;
        }
        Some(format!(
            "the metric {} exists twice, with different types or buckets",
            self.name
        ))
    }

    /// Returns the change that a line makes.
    fn change(&self, line: &Line<'_>) -> Option<Change> {
        match self.measure {
            Measure::Lines => return Some(Change::Add(1.0)),
            Measure::Bytes => return Some(Change::Add(line.text.len() as f64)),
            _ => {}
        }
        let found = line.extracted.get(&self.source)?;
        if let Some(value) = &self.value
            && found.text().as_deref() != Some(value)
        {
            return None;
        }
        let counted = |number: f64| (number >= 0.0).then_some(Change::Add(number));
        match &self.measure {
            Measure::Counter(CounterAction::Add) => counted(number(found)?),
            Measure::Gauge(GaugeAction::Set) => Some(Change::Set(number(found)?)),
            Measure::Gauge(GaugeAction::Add) => Some(Change::Add(number(found)?)),
            Measure::Gauge(GaugeAction::Sub) => Some(Change::Add(-number(found)?)),
            Measure::Gauge(GaugeAction::Dec) => Some(Change::Add(-1.0)),
            Measure::Histogram(_) => Some(Change::Observe(vec![number(found)?])),
            _ => Some(Change::Add(1.0)),
        }
    }
}

/// Converts a value to a number. A text may also be a duration, which counts in seconds.
fn number(found: FieldValue<'_>) -> Option<f64> {
    match found {
        FieldValue::Value(Value::Number(number)) => Some(*number),
        FieldValue::Value(Value::Integer(number)) => Some(*number as f64),
        FieldValue::Value(Value::Bool(value)) => Some(f64::from(u8::from(*value))),
        other => {
            let text = other.text()?;
            parse_float(&text).or_else(|| Some(parse_signed_duration(&text)? as f64 / 1e9))
        }
    }
}

/// The change of one series.
#[derive(Debug, Clone, PartialEq)]
enum Change {
    Add(f64),
    Set(f64),
    Observe(Vec<f64>),
}

/// The changes that the lines of a batch make, in the order of their series.
#[derive(Debug, Default)]
pub struct Measured {
    list: Vec<(Arc<Metric>, Labels, Change)>,
    /// The places in the list, by the addresses of the metric and of the labels.
    places: HashMap<(usize, usize), usize>,
}

impl Measured {
    pub(super) fn measure(
        &mut self,
        metrics: &[Arc<Metric>],
        line: &Line<'_>,
        mut tally: Tally<'_>,
    ) {
        for metric in metrics {
            let change = metric.change(line);
            tally.count(change.is_some());
            let Some(change) = change else {
                continue;
            };
            let key = (Arc::as_ptr(metric) as usize, line.labels.address());
            let place = *self.places.entry(key).or_insert(self.list.len());
            match self.list.get_mut(place).map(|(.., before)| before) {
                None => self
                    .list
                    .push((metric.clone(), line.labels.clone(), change)),
                Some(before) => match (before, change) {
                    (Change::Add(sum) | Change::Set(sum), Change::Add(more)) => *sum += more,
                    (Change::Observe(all), Change::Observe(more)) => all.extend(more),
                    (before, change) => *before = change,
                },
            }
        }
    }
}

/// The series of a component's metrics.
#[derive(Debug, Default)]
pub struct Series(BTreeMap<String, Family>);

#[derive(Debug)]
struct Family {
    metric: Arc<Metric>,
    series: HashMap<Labels, State>,
    is_full: bool,
    /// The time at which idle series were last removed.
    swept_ns: i64,
}

#[derive(Debug, Default)]
struct State {
    /// The value, or the sum of a histogram.
    value: f64,
    /// The number of values in each bucket of a histogram; the last one is `+Inf`.
    buckets: Vec<u64>,
    changed_ns: i64,
}

impl Series {
    /// Applies the changes of a batch that was accepted at this time.
    pub fn apply(&mut self, measured: Measured, now_ns: i64) {
        for (metric, labels, change) in measured.list {
            let family = self.0.entry(metric.name.clone()).or_insert_with(|| Family {
                metric: metric.clone(),
                series: HashMap::new(),
                is_full: false,
                swept_ns: 0,
            });
            let labels = exposed(&labels, &metric);
            if family.series.len() >= SERIES_MAX && !family.series.contains_key(&labels) {
                if now_ns.abs_diff(family.swept_ns) >= SWEEP_INTERVAL_NS {
                    family.remove_idle(now_ns);
                }
                if family.series.len() >= SERIES_MAX {
                    if !std::mem::replace(&mut family.is_full, true) {
                        let name = &metric.name;
                        tracing::warn!(
                            metric = name,
                            most = SERIES_MAX,
                            "a metric of stage.metrics has too many label sets; further ones are not counted"
                        );
                    }
                    continue;
                }
            }
            let state = family.series.entry(labels).or_default();
            state.changed_ns = now_ns;
            state.change(change, metric.bounds());
        }
    }

    /// Removes the metrics that are not configured any more.
    pub(super) fn retain(&mut self, metrics: &[&Arc<Metric>]) {
        self.0.retain(|name, family| {
            let of_name = metrics.iter().find(|metric| metric.name == *name);
            let Some(metric) = of_name.filter(|metric| metric.conflict(&family.metric).is_none())
            else {
                return false;
            };
            family.metric = Arc::clone(metric);
            true
        });
    }

    /// Writes the series to the page, without those that have not changed for too long.
    pub fn collect(&mut self, page: &mut Page, now_ns: i64) {
        for (name, family) in &mut self.0 {
            family.remove_idle(now_ns);
            let mut sorted: Vec<_> = family.series.iter().collect();
            sorted.sort_unstable_by_key(|(labels, _)| *labels);
            let kind = (family.metric.kind(), family.metric.help.clone());
            for (labels, state) in sorted {
                let labels: Vec<(&str, &str)> = labels.iter().collect();
                let mut cumulative = 0;
                let bounds = family
                    .metric
                    .bounds()
                    .iter()
                    .map(f64::to_string)
                    .chain(["+Inf".to_owned()]);
                for (count, bound) in state.buckets.iter().zip(bounds) {
                    cumulative += count;
                    let with_bound = [labels.as_slice(), &[("le", &bound)]].concat();
                    page.sample(
                        (name, "_bucket"),
                        kind.clone(),
                        &with_bound,
                        cumulative as f64,
                    );
                }
                if state.buckets.is_empty() {
                    page.sample((name, ""), kind.clone(), &labels, state.value);
                } else {
                    page.sample((name, "_sum"), kind.clone(), &labels, state.value);
                    page.sample((name, "_count"), kind.clone(), &labels, cumulative as f64);
                }
            }
        }
    }
}

impl Family {
    fn remove_idle(&mut self, now_ns: i64) {
        self.swept_ns = now_ns;
        let idle_ns = i64::try_from(self.metric.idle.as_nanos()).unwrap_or(i64::MAX);
        self.series
            .retain(|_, state| now_ns.saturating_sub(state.changed_ns) < idle_ns);
    }
}

impl State {
    fn change(&mut self, change: Change, bounds: &[f64]) {
        match change {
            Change::Add(number) => self.value += number,
            Change::Set(number) => self.value = number,
            Change::Observe(numbers) => {
                self.buckets.resize(bounds.len() + 1, 0);
                for number in numbers {
                    self.value += number;
                    self.buckets[bounds.partition_point(|bound| *bound < number)] += 1;
                }
            }
        }
    }
}

/// Returns the labels of a line that a metric can have. Labels that the page itself adds get the
/// prefix `exported_`, as in Prometheus.
fn exposed(labels: &Labels, metric: &Metric) -> Labels {
    let is_exposed = |name: &str| is_label_name(name) && !name.starts_with("__");
    let is_taken = |name: &str| {
        matches!(name, "component_id" | "component_path")
            || (name == "le" && metric.kind() == "histogram")
    };
    let name = |name: &str| {
        if is_taken(name) {
            format!("exported_{name}")
        } else {
            name.to_owned()
        }
    };
    Labels::new(
        labels
            .iter()
            .filter(|(name, _)| is_exposed(name))
            .map(|(label, value)| (name(label), value)),
    )
}
