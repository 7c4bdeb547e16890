//! Counts and measures spans, and makes a message of the totals.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use super::arguments::{Buckets, Settings};
use super::dimensions::{Dimensions, SERVICE_NAME, SPAN_KIND, SPAN_NAME, STATUS_CODE};
use super::room::{Room, SeriesSize};
use super::series::{
    ArrivalTime, Example, INSTANCE, Key, LONG_KEYS_BYTES_MAX, OVERFLOW, Owned, Start, Table,
    excess, overflow,
};
use alloy_collector::sampling::TraceState;
use alloy_collector::span_kind_name;
use alloy_formats::telemetry::{OtlpBatch, random};
use alloy_otlp_core::{
    AnyValue, Attributes, MetricKind, NewMetric, NewResource, NewScope, OtlpItem, ResourceItems,
    new_otlp_metrics,
};

/// The largest number of series of all resources. Each has about a KiB. Spans of further resources are counted
/// together.
const SERIES_MAX: usize = if cfg!(test) { 1000 } else { 500_000 };
/// The size of a resource's attributes that the limit for the number of series accounts for.
const RESOURCE_BYTES: usize = 16 << 10;
const STATUS_CODES: [&str; 3] = ["STATUS_CODE_UNSET", "STATUS_CODE_OK", "STATUS_CODE_ERROR"];

/// The totals of all resources.
pub(crate) struct Totals {
    settings: Settings,
    /// The value of `collector.instance.id`, if the series have it.
    instance: Option<String>,
    resources: HashMap<String, Resource>,
    series: usize,
    /// The bytes that count for [`LONG_KEYS_BYTES_MAX`].
    long_bytes: usize,
    pub(crate) room: Room,
    /// With deltas, the time at which a series was last sent.
    times: HashMap<Key, u64>,
    /// The time of the last message, or of the start.
    sent_ns: u64,
}

struct Resource {
    attributes: Owned,
    calls: Table,
    durations: Table,
    events: Table,
    seen: Instant,
}

/// The data of a span that all metrics use.
struct Span<'s, 'i, 'b> {
    item: &'s OtlpItem<'i, 'b>,
    /// The attributes that the metrics always have.
    fixed: [(&'static str, &'s str); 4],
    settings: &'s Settings,
    duration: f64,
    /// The number of spans that it stands for.
    stands_for: u64,
}

/// The parts of the totals that the spans of a resource change beside their tables.
struct Counting<'t> {
    settings: &'t Settings,
    instance: Option<&'t str>,
    series: &'t mut usize,
    long_bytes: &'t mut usize,
    room: &'t mut Room,
    now: ArrivalTime,
    /// The key of the last series, whose memory the next one uses.
    key: Key,
}

/// The value that a span adds to a series.
#[derive(Clone, Copy)]
enum Measure {
    Count,
    Duration,
}

impl Totals {
    pub(crate) fn new(settings: Settings, instance: String, now_ns: u64) -> Self {
        let has_instance =
            settings.has_instance && !settings.excluded.iter().any(|name| name == INSTANCE);
        let instance = has_instance.then_some(instance);
        Totals {
            settings,
            instance,
            resources: HashMap::new(),
            series: 0,
            long_bytes: 0,
            room: Room::default(),
            times: HashMap::new(),
            sent_ns: now_ns,
        }
    }

    /// Returns the number of series.
    pub(crate) fn len(&self) -> usize {
        self.series
    }

    /// Adds the spans of a message.
    pub(crate) fn add(&mut self, batch: &OtlpBatch, unix_ns: u64) {
        let now = ArrivalTime {
            unix_ns,
            instant: Instant::now(),
        };
        for spans in ResourceItems::of(batch) {
            if let Some(service) = spans.resource.text(SERVICE_NAME) {
                self.add_resource(&spans, &service, now);
            }
        }
        self.room.report();
    }

    fn add_resource(&mut self, spans: &ResourceItems<'_>, service: &str, now: ArrivalTime) {
        let Totals {
            settings,
            instance,
            resources,
            series,
            long_bytes,
            room,
            ..
        } = self;
        let (counter_size, _) = sizes(settings);
        let mut key = resource_key(&spans.resource, &settings.resource_key);
        // Each resource has a series at least, so this limits their number, too.
        let has_room = resources.contains_key(&key)
            || *series < SERIES_MAX && {
                let bytes = bytes_of_resource(spans.resource.iter());
                admit(long_bytes, bytes.saturating_sub(RESOURCE_BYTES))
                    && room.admit(counter_size.of_one(bytes))
            };
        if !has_room {
            OVERFLOW.clone_into(&mut key);
        }
        let resource = resources.entry(key).or_insert_with(|| Resource {
            attributes: if has_room {
                owned(&spans.resource)
            } else {
                overflow()
            },
            calls: Table::default(),
            durations: Table::default(),
            events: Table::default(),
            seen: now.instant,
        });
        resource.seen = now.instant;
        let mut counting = Counting {
            settings,
            instance: instance.as_deref(),
            series,
            long_bytes,
            room,
            now,
            key: Key::new(),
        };
        spans.for_each(&mut |item| counting.add_span(resource, &Span::of(item, service, settings)));
    }

    /// Returns a message with all totals, or `None` if there are none.
    pub(crate) fn metrics(&self, time_ns: u64) -> Option<OtlpBatch> {
        let settings = &self.settings;
        let is_delta = settings.is_delta;
        let name = |name: &str| match settings.namespace.as_str() {
            "" => name.to_owned(),
            namespace => format!("{namespace}.{name}"),
        };
        let names = ["calls", "duration", "events"].map(name);
        let since = |key: &Key, since_ns| {
            self.times
                .get(key)
                .copied()
                .filter(|_| is_delta)
                .unwrap_or(since_ns)
        };
        let metric = |name: usize, unit, kind, points| NewMetric {
            name: &names[name],
            description: "",
            unit,
            metadata: Vec::new(),
            kind,
            points,
        };
        let sum = MetricKind::Sum {
            is_monotonic: true,
            is_delta,
        };
        let start = if is_delta {
            Start::Value
        } else {
            Start::ZeroAfter(self.sent_ns)
        };
        let resources = self.resources.values().map(|resource| {
            let calls = resource
                .calls
                .points(time_ns, start, since, |series| Some(series.total()));
            let durations = resource.durations.points(time_ns, start, since, |series| {
                series
                    .histogram
                    .as_ref()
                    .map(|histogram| histogram.value(&settings.buckets))
            });
            let events = resource
                .events
                .points(time_ns, start, since, |series| Some(series.total()));
            let metrics = [
                metric(0, "", sum, calls),
                metric(
                    1,
                    settings.unit.name(),
                    settings.buckets.kind(is_delta),
                    durations,
                ),
                metric(2, "", sum, events),
            ];
            let metrics = metrics
                .into_iter()
                .filter(|metric| !metric.points.is_empty())
                .collect();
            let attributes = resource
                .attributes
                .iter()
                .map(|(name, value)| (name.as_str(), value.clone()));
            let scope = NewScope {
                name: "spanmetricsconnector",
                metrics,
                ..NewScope::default()
            };
            NewResource {
                attributes: attributes.collect(),
                scopes: vec![scope],
            }
        });
        let resources: Vec<NewResource<'_>> = resources.collect();
        (!resources.is_empty()).then(|| new_otlp_metrics(&resources))
    }

    /// Handles that the totals were sent: deltas begin anew, and what is too old is forgotten.
    pub(crate) fn sent(&mut self, time_ns: u64) {
        self.sent_ns = time_ns;
        let now = Instant::now();
        let Totals {
            settings,
            resources,
            times,
            ..
        } = self;
        if settings.is_delta {
            for resource in resources.values() {
                let keys = resource
                    .calls
                    .keys()
                    .chain(resource.durations.keys())
                    .chain(resource.events.keys());
                times.extend(keys.map(|key| (key.clone(), time_ns)));
            }
            if times.len() > settings.times_max {
                times.retain(|_, sent_ns| *sent_ns == time_ns);
            }
            resources.clear();
        }
        let is_old = |age_max: Duration, seen: Instant| {
            !age_max.is_zero() && now.duration_since(seen) >= age_max
        };
        resources.retain(|_, resource| !is_old(settings.resource_age_max, resource.seen));
        if resources.len() > settings.resources_max {
            let mut seen: Vec<Instant> = resources.values().map(|resource| resource.seen).collect();
            let place = seen.len() - settings.resources_max;
            let (_, first, _) = seen.select_nth_unstable(place);
            let first = *first;
            resources.retain(|_, resource| resource.seen >= first);
        }
        (self.series, self.long_bytes) = (0, 0);
        let ((counter_size, histogram_size), mut bytes) = (sizes(settings), 0);
        for resource in resources.values_mut() {
            let attributes = resource.attributes.iter();
            let resource_bytes =
                bytes_of_resource(attributes.map(|(name, value)| (name.as_str(), value)));
            self.long_bytes += resource_bytes.saturating_sub(RESOURCE_BYTES);
            bytes += counter_size.of_one(resource_bytes);
            for (table, size) in [
                (&mut resource.calls, counter_size),
                (&mut resource.durations, histogram_size),
                (&mut resource.events, counter_size),
            ] {
                table.sent();
                table.forget(settings.series_age_max, now);
                self.series += table.len();
                self.long_bytes += table.long_bytes();
                bytes += size.of_all(table);
            }
        }
        self.room.set(bytes);
    }
}

impl Counting<'_> {
    fn add_span(&mut self, resource: &mut Resource, span: &Span<'_, '_, '_>) {
        let (settings, item) = (self.settings, span.item);
        let dimensions = &settings.calls_dimensions;
        self.count(
            &mut resource.calls,
            span,
            dimensions,
            item.resource,
            Measure::Count,
        );
        if settings.buckets != Buckets::None {
            let dimensions = &settings.duration_dimensions;
            self.count(
                &mut resource.durations,
                span,
                dimensions,
                item.resource,
                Measure::Duration,
            );
        }
        if let Some(dimensions) = &settings.event_dimensions {
            for (_, mut attributes) in item.span_events() {
                // An event has the attributes of the resource, too.
                for (name, value) in item.resource.iter() {
                    attributes.set_if_missing(name, || value.clone().into_owned());
                }
                self.count(
                    &mut resource.events,
                    span,
                    dimensions,
                    &attributes,
                    Measure::Count,
                );
            }
        }
    }

    /// Adds a span to its series in a table.
    fn count(
        &mut self,
        table: &mut Table,
        span: &Span<'_, '_, '_>,
        more: &Dimensions,
        around: &Attributes<'_>,
        measure: Measure,
    ) {
        let (settings, before) = (self.settings, table.len());
        span.write_key(&mut self.key, more, around);
        let has_room = || {
            let size = match measure {
                Measure::Count => sizes(settings).0,
                Measure::Duration => sizes(settings).1,
            };
            (settings.series_max == 0 || before < settings.series_max)
                && *self.series < SERIES_MAX
                && admit(self.long_bytes, excess(&self.key))
                && self.room.admit(size.of_one(self.key.len()))
        };
        let attributes = || span.attributes(more, around);
        let (found, fits) = table.series(&self.key, has_room, self.now, self.instance, attributes);
        if fits && found.examples.len() < settings.exemplars_max {
            found.examples.extend(span.example());
        }
        match measure {
            Measure::Count => found.count = found.count.saturating_add(span.stands_for),
            Measure::Duration => found.observe(span.duration, span.stands_for, &settings.buckets),
        }
        *self.series += table.len() - before;
    }
}

/// Returns the sizes of the series of a counter, and of those of the histogram.
fn sizes(settings: &Settings) -> (SeriesSize, SeriesSize) {
    (
        SeriesSize::new(&Buckets::None, settings.exemplars_max),
        SeriesSize::new(&settings.buckets, settings.exemplars_max),
    )
}

/// Adds the excess of a long key to `long_bytes`. Returns false if there is no room for it.
fn admit(long_bytes: &mut usize, excess: usize) -> bool {
    let fits = excess == 0 || *long_bytes + excess <= LONG_KEYS_BYTES_MAX;
    *long_bytes += if fits { excess } else { 0 };
    fits
}

/// Returns the size of a resource's attributes.
fn bytes_of_resource<'a, 'b: 'a>(
    attributes: impl Iterator<Item = (&'a str, &'a AnyValue<'b>)>,
) -> usize {
    let bytes = attributes.map(|(name, value)| {
        size_of::<(String, AnyValue<'_>)>() + name.len() + value.to_text().len()
    });
    bytes.sum()
}

/// Returns the values of the attributes that identify a resource: those with the given names, or all.
fn resource_key(resource: &Attributes<'_>, names: &[String]) -> String {
    let is_wanted = |name: &str| names.is_empty() || names.iter().any(|wanted| wanted == name);
    let mut pairs: Vec<_> = resource
        .iter()
        .filter(|(name, _)| is_wanted(name))
        .collect();
    pairs.sort_by_key(|(name, _)| *name);
    pairs.iter().fold(String::new(), |key, (name, value)| {
        key + name + "\0" + &value.to_text() + "\0"
    })
}

fn owned(attributes: &Attributes<'_>) -> Owned {
    attributes
        .iter()
        .map(|(name, value)| (name.to_owned(), value.clone().into_owned()))
        .collect()
}

/// Returns the number of spans that a sampled span stands for. If it is not a whole number, it is rounded
/// up or down at random, so that the sum is right.
fn spans_behind(trace_state: &str) -> u64 {
    if !trace_state.contains("ot=") {
        return 1;
    }
    let threshold = TraceState::parse(trace_state).and_then(|state| state.threshold);
    let Some(probability) = threshold
        .map(|threshold| threshold.probability())
        .filter(|it| *it > 0.0)
    else {
        return 1;
    };
    let exact = 1.0 / probability;
    let chance = (random() >> 11) as f64 / (1_u64 << 53) as f64;
    exact as u64 + u64::from(chance < exact.fract())
}

impl<'s, 'i, 'b> Span<'s, 'i, 'b> {
    fn of(item: &'s OtlpItem<'i, 'b>, service: &'s str, settings: &'s Settings) -> Self {
        let code = usize::try_from(item.span_status().0).unwrap_or_default();
        let (start_ns, end_ns) = item.span_times();
        Span {
            item,
            fixed: [
                (SERVICE_NAME, service),
                (SPAN_NAME, item.name()),
                (SPAN_KIND, span_kind_name(item.span_kind())),
                (
                    STATUS_CODE,
                    STATUS_CODES.get(code).copied().unwrap_or_default(),
                ),
            ],
            settings,
            duration: settings
                .unit
                .of_nanoseconds(end_ns.saturating_sub(start_ns)),
            stands_for: spans_behind(item.trace_state()),
        }
    }

    /// Returns the attributes that the metrics always have, unless they are excluded.
    fn fixed(&self) -> impl Iterator<Item = &(&'static str, &'s str)> {
        let excluded = &self.settings.excluded;
        self.fixed
            .iter()
            .filter(|(name, _)| !excluded.iter().any(|excluded| excluded == name))
    }

    /// Returns the span as an exemplar, if it has the ID of a trace.
    fn example(&self) -> Option<Example> {
        let trace_id = self.item.trace_id();
        trace_id.iter().any(|byte| *byte != 0).then(|| Example {
            trace_id: trace_id.to_vec(),
            span_id: self.item.span_id().to_vec(),
            value: self.duration,
        })
    }

    /// Replaces `key` by that of the span's series.
    fn write_key(&self, key: &mut Key, more: &Dimensions, around: &Attributes<'_>) {
        key.clear();
        let mut push = |text: &str| {
            key.extend_from_slice(text.as_bytes());
            key.push(0);
        };
        self.fixed().for_each(|(_, value)| push(value));
        for dimensions in [&self.settings.dimensions, more] {
            dimensions.find(&self.item.attributes, around, |name, value| {
                push(name);
                push(&value.to_text());
            });
        }
    }

    fn attributes(&self, more: &Dimensions, around: &Attributes<'_>) -> Owned {
        let mut all: Owned = self
            .fixed()
            .map(|&(name, value)| (name.to_owned(), AnyValue::text(value)))
            .collect();
        let scope = self.item.scope_name();
        if !scope.is_empty() && self.settings.scopes.iter().any(|wanted| wanted == scope) {
            let version = self.item.scope_version();
            for (name, value) in [
                ("span.instrumentation.scope.name", scope),
                ("span.instrumentation.scope.version", version),
            ] {
                if !value.is_empty() {
                    all.push((name.to_owned(), AnyValue::text(value)));
                }
            }
        }
        for dimensions in [&self.settings.dimensions, more] {
            dimensions.find(&self.item.attributes, around, |name, value| {
                all.retain(|(known, _)| known != name);
                all.push((name.to_owned(), value.clone().into_owned()));
            });
        }
        all
    }
}
