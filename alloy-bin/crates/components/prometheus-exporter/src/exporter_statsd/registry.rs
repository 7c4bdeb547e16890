//! The series of the component. No I/O.
//!
//! A sample finds its series by the text of its name and tags, so these are parsed and mapped only once.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_formats::telemetry::Page;
use alloy_system::memory::StateShare;

use super::line::{self, Amount, Dialects, Head, Kind, Named};
use super::mapping::{Mapped, Mappings, Treatment};
use super::statistics::{Count, Failure, Statistics};
use super::value::Value;

/// The most text of all series on the page. These are 600,000 counters with 100 bytes each.
const PAGE_BYTES_MAX: usize = 60 << 20;
/// The memory of a series beside its texts, and that of a route.
const SERIES_BYTES: usize = 400;
const ROUTE_BYTES: usize = 80;
/// The memory that routes may have beside that of the series. Above it, they are all found again.
const ROUTES_BYTES_MIN: usize = 1 << 20;
/// The suffixes of the series that a summary or a histogram adds to its name.
const SUFFIXES: [&str; 3] = ["_sum", "_count", "_bucket"];

/// The settings that turn samples into series.
pub(super) struct Rules {
    pub(super) dialects: Dialects,
    pub(super) mappings: Mappings,
}

/// The reader of a page.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Audience {
    /// A scrape of the agent. It gets a zero as the first value of each total, so that `increase()` counts all of it.
    Agent,
    /// A client of the agent's port. It must not take that zero away from the scrape.
    Outside,
}

pub(super) struct Registry {
    rules: Arc<Rules>,
    series: Vec<Series>,
    /// The places in `series`.
    places: HashMap<Arc<Key>, usize>,
    /// The type of each name.
    types: HashMap<String, &'static str>,
    /// The results for the texts of earlier samples: their kinds, names and tags.
    routes: HashMap<Box<[u8]>, Route>,
    /// The text of the current sample.
    text: Vec<u8>,
    sizes: Sizes,
    memory: StateShare,
    /// False while the memory has no room for further observations in sketches.
    has_room: bool,
    started: Instant,
    pub(super) statistics: Statistics,
}

#[derive(PartialEq, Eq, Hash)]
struct Key {
    name: String,
    labels: Vec<(String, String)>,
}

struct Series {
    key: Arc<Key>,
    kind: Kind,
    value: Value,
    treatment: Arc<Treatment>,
    /// The time of the last sample, from the start of the registry.
    changed: Duration,
    has_shown_zero: bool,
}

/// The way of the samples with one text.
#[derive(Clone, Copy)]
struct Route {
    /// The place of the series, unless a mapping drops the samples.
    place: Option<usize>,
    scale: f64,
    outcome: Count,
    has_tags: bool,
    bad_tags: u64,
}

/// Numbers of bytes.
#[derive(Default)]
struct Sizes {
    page: usize,
    series: usize,
    sketches: usize,
    routes: usize,
}

impl Registry {
    pub(super) fn new(rules: Arc<Rules>) -> Self {
        Registry {
            rules,
            series: Vec::new(),
            places: HashMap::new(),
            types: HashMap::new(),
            routes: HashMap::new(),
            text: Vec::new(),
            sizes: Sizes::default(),
            memory: StateShare::default(),
            has_room: true,
            started: Instant::now(),
            statistics: Statistics::default(),
        }
    }

    /// Takes new rules. The series stay, so that their last samples are not lost.
    pub(super) fn set_rules(&mut self, rules: Arc<Rules>) {
        if !Arc::ptr_eq(&self.rules, &rules) {
            self.rules = rules;
            self.forget_routes();
            // Their types and buckets may change.
            self.retain(|series| series.kind != Kind::Observer);
        }
    }

    pub(super) fn handle_lines(&mut self, lines: &[u8], now: Instant) {
        let now = now.saturating_duration_since(self.started);
        let lines = lines.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
        for line in lines.filter(|line| !line.is_empty()) {
            self.statistics.add(Count::Lines, 1);
            // A line that is no text is as wrong as an empty one.
            let line = str::from_utf8(line).unwrap_or_default();
            line::parse(line, |sample| {
                self.statistics.add(Count::Samples, 1);
                if let Err(failure) =
                    sample.and_then(|(head, amount)| self.handle_sample(head, amount, now))
                {
                    let name = line.split_once(':').map_or("", |(name, _)| name);
                    match failure {
                        Failure::Type if self.is_dropped(name) => {
                            self.statistics.add(Count::Dropped, 1)
                        }
                        _ => self.statistics.fail(failure, name),
                    }
                }
            });
        }
        let Sizes {
            series,
            sketches,
            routes,
            ..
        } = self.sizes;
        self.memory.set(series + sketches + routes);
        self.has_room = series + sketches + routes < self.memory.bytes_max();
    }

    /// Returns the page, and then removes the series whose time is over.
    pub(super) fn page(&mut self, audience: Audience, now: Instant) -> Page {
        let (now, mut page) = (now.saturating_duration_since(self.started), Page::default());
        for series in &mut self.series {
            let labels = series.key.labels.iter();
            let labels: Vec<_> = labels.map(|(name, value)| (&**name, &**value)).collect();
            let (named, treatment) = ((&*series.key.name, &*labels), &series.treatment);
            if audience == Audience::Agent && !std::mem::replace(&mut series.has_shown_zero, true) {
                Value::new(series.kind, treatment).write(named, treatment, now, &mut page);
                // The series must live until a scrape has its value.
                series.changed = now;
            } else {
                series.value.write(named, treatment, now, &mut page);
            }
        }
        self.write_own(&mut page);
        self.retain(|series| {
            let lifetime = series.treatment.lifetime;
            lifetime.is_none_or(|lifetime| now.saturating_sub(series.changed) <= lifetime)
        });
        self.sizes.sketches = self.series.iter().map(|one| one.value.sketch_bytes()).sum();
        page
    }

    fn handle_sample(
        &mut self,
        head: Head<'_>,
        mut amount: Amount,
        now: Duration,
    ) -> Result<(), Failure> {
        self.text.clear();
        // No name has a colon.
        for part in [
            &[head.kind as u8],
            head.name.as_bytes(),
            b":",
            head.tags.as_bytes(),
        ] {
            self.text.extend_from_slice(part);
        }
        let route = match self.routes.get(&self.text[..]) {
            Some(route) => *route,
            None => self.add_route(head, now)?,
        };
        self.statistics.add(route.outcome, 1);
        self.statistics.add(Count::Tagged, route.has_tags.into());
        self.statistics.add(Count::BadTags, route.bad_tags);
        let Some(place) = route.place else {
            return Ok(());
        };
        amount.value *= route.scale;
        if head.kind == Kind::Counter && amount.value < 0.0 {
            return Err(Failure::NegativeCounter);
        }
        let series = &mut self.series[place];
        let before = series.value.sketch_bytes();
        series
            .value
            .add(amount, &series.treatment, now, self.has_room);
        series.changed = now;
        self.sizes.sketches =
            (self.sizes.sketches + series.value.sketch_bytes()).saturating_sub(before);
        let events = [Count::Counters, Count::Gauges, Count::Observers];
        self.statistics.add(events[head.kind as usize], 1);
        Ok(())
    }

    /// Returns true if a mapping drops the samples with this name, which have a type that is not supported.
    fn is_dropped(&self, name: &str) -> bool {
        let (kind, rules) = (Kind::Gauge, &self.rules);
        let named = Head {
            kind,
            name,
            tags: "",
        }
        .named(rules.dialects);
        named.is_ok_and(|mut named| {
            matches!(rules.mappings.apply(kind, &mut named), Mapped::Dropped)
        })
    }

    fn add_route(&mut self, head: Head<'_>, now: Duration) -> Result<Route, Failure> {
        let mut named = head.named(self.rules.dialects)?;
        let (has_tags, bad_tags) = (!named.labels.is_empty(), named.bad_tags);
        let (outcome, treatment) = match self.rules.mappings.apply(head.kind, &mut named) {
            Mapped::Dropped => (Count::Dropped, None),
            Mapped::Changed(treatment) => (Count::Mapped, Some(treatment)),
            Mapped::Unmapped(treatment) => (Count::Unmapped, Some(treatment)),
        };
        let scale = treatment.as_ref().map_or(1.0, |treatment| treatment.scale);
        let place = treatment.map(|treatment| self.place_of(named, head.kind, treatment, now));
        let route = Route {
            place: place.transpose()?,
            scale,
            outcome,
            has_tags,
            bad_tags,
        };
        // Many names may lead to one series, or to none.
        if self.sizes.routes > ROUTES_BYTES_MIN + self.sizes.series {
            self.forget_routes();
        }
        self.sizes.routes += ROUTE_BYTES + self.text.len();
        self.routes.insert(self.text[..].into(), route);
        Ok(route)
    }

    /// Returns the place of a series, which is added if it is new.
    fn place_of(
        &mut self,
        named: Named,
        kind: Kind,
        treatment: Arc<Treatment>,
        now: Duration,
    ) -> Result<usize, Failure> {
        let key = Key {
            name: named.name,
            labels: named.labels.into_iter().collect(),
        };
        let (shown_as, _) = Value::shape(kind, &treatment);
        if self.has_conflict(&key.name, shown_as) {
            return Err(Failure::Conflict(kind));
        }
        if let Some(place) = self.places.get(&key) {
            // A reload may have given the series another lifetime. Those with buckets are new after it.
            if kind != Kind::Observer {
                self.series[*place].treatment = treatment;
            }
            return Ok(*place);
        }
        let is_reserved = |(label, _): &(String, String)| match shown_as {
            "histogram" => label == "le",
            "summary" => label == "quantile",
            _ => false,
        };
        if !Page::is_valid(&key.name, &key.labels) || key.labels.iter().any(is_reserved) {
            return Err(Failure::InvalidName);
        }
        let series = Series {
            key: Arc::new(key),
            kind,
            value: Value::new(kind, &treatment),
            treatment,
            changed: now,
            has_shown_zero: kind == Kind::Gauge,
        };
        let (page_bytes, bytes) = series.bytes();
        // The rest of the memory is for routes and sketches, so that known series go on in a flood of names.
        let bytes_max = self.memory.bytes_max() / 3;
        if self.sizes.page + page_bytes > PAGE_BYTES_MAX || self.sizes.series + bytes > bytes_max {
            return Err(Failure::NoRoom);
        }
        Ok(self.insert(series))
    }

    fn insert(&mut self, series: Series) -> usize {
        let (place, (page_bytes, bytes)) = (self.series.len(), series.bytes());
        self.sizes.page += page_bytes;
        self.sizes.series += bytes;
        if !self.types.contains_key(&series.key.name) {
            let (shown_as, _) = Value::shape(series.kind, &series.treatment);
            self.types.insert(series.key.name.clone(), shown_as);
        }
        self.places.insert(series.key.clone(), place);
        self.series.push(series);
        place
    }

    /// Returns true if the page would have two metrics with one name.
    fn has_conflict(&self, name: &str, shown_as: &str) -> bool {
        if let Some(known) = self.types.get(name) {
            return *known != shown_as;
        }
        let has_parts = |shown_as: &str| matches!(shown_as, "summary" | "histogram");
        let is_part = |suffix: &&str| {
            let whole = name
                .strip_suffix(suffix)
                .and_then(|whole| self.types.get(whole));
            whole.is_some_and(|known| has_parts(known))
        };
        let is_taken = |suffix: &&str| self.types.contains_key(&format!("{name}{suffix}"));
        name.starts_with("statsd_exporter_")
            || SUFFIXES.iter().any(is_part)
            || has_parts(shown_as) && SUFFIXES.iter().any(is_taken)
    }

    fn retain(&mut self, is_kept: impl Fn(&Series) -> bool) {
        if self.series.iter().all(&is_kept) {
            return;
        }
        self.forget_routes();
        (self.places, self.types, self.sizes) = Default::default();
        for series in std::mem::take(&mut self.series).into_iter().filter(is_kept) {
            self.sizes.sketches += series.value.sketch_bytes();
            self.insert(series);
        }
        self.memory.set(self.sizes.series + self.sizes.sketches);
    }

    fn forget_routes(&mut self) {
        (self.routes, self.sizes.routes) = Default::default();
    }

    fn write_own(&self, page: &mut Page) {
        self.statistics.write(page);
        let mappings = self.rules.mappings.len() as f64;
        page.gauge(
            "statsd_exporter_loaded_mappings",
            "The number of mappings.",
            &[],
            mappings,
        );
        let mut names = BTreeMap::new();
        for shown_as in self.types.values() {
            *names.entry(*shown_as).or_default() += 1.0;
        }
        for (shown_as, count) in names {
            page.gauge(
                "statsd_exporter_metrics_total",
                "The number of names.",
                &[("type", shown_as)],
                count,
            );
        }
    }
}

impl Series {
    /// Returns the size of the series on the page, and its memory, which includes that text.
    fn bytes(&self) -> (usize, usize) {
        /// The bytes of a line beside its name and labels, and those of a label beside its name and value.
        const LINE_BYTES: usize = 30;
        const LABEL_BYTES: usize = 4;
        let labels = self.key.labels.iter();
        let labels: usize = labels
            .map(|(name, value)| LABEL_BYTES + name.len() + value.len())
            .sum();
        let (text, (_, lines)) = (
            self.key.name.len() + labels,
            Value::shape(self.kind, &self.treatment),
        );
        let page_bytes = lines * (LINE_BYTES + text);
        (
            page_bytes,
            SERIES_BYTES
                + self.key.labels.len() * size_of::<(String, String)>()
                + 2 * (text + page_bytes),
        )
    }
}
