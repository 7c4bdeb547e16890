//! A target, a sample, a line or an item of OTLP in the form in which tests compare it: one line of text.

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};

use alloy_formats::telemetry::{HistogramCounts, Labels, LogEntry, Sample};
use jiff::Timestamp;

const NS_PER_MS: i64 = 1_000_000;
/// The label with the name of a metric, and with the kind of an item of OTLP.
pub(super) const NAME: &str = "__name__";

pub(super) type Pairs = BTreeMap<String, String>;

/// The time at which the clock stands, in nanoseconds since the Unix epoch. It is a whole millisecond.
#[derive(Debug, Clone, Copy)]
pub(super) struct Clock(i64);

impl Default for Clock {
    /// Returns 2025-01-01T00:00:00Z.
    fn default() -> Self {
        Clock(1_735_689_600_000 * NS_PER_MS)
    }
}

impl Clock {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        match parse_time(text)? / NS_PER_MS {
            ms @ 1.. => Ok(Clock::at(ms * NS_PER_MS)),
            _ => Err("the time must be after 1970".to_owned()),
        }
    }

    pub(super) fn at(ns: i64) -> Self {
        Clock(ns - ns % NS_PER_MS)
    }

    pub(super) fn ns(self) -> i64 {
        self.0
    }

    /// Returns a time, unless it lies in the clock's millisecond, as those of the input do.
    fn other(self, ns: i64) -> Option<i64> {
        (ns.div_euclid(NS_PER_MS) != self.0 / NS_PER_MS).then_some(ns)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Target,
    Sample,
    Line,
    Otlp,
}

impl Kind {
    pub(super) const ALL: [Kind; 4] = [Kind::Target, Kind::Sample, Kind::Line, Kind::Otlp];

    /// Returns the key of these records in a test file.
    pub(super) fn key(self) -> &'static str {
        match self {
            Kind::Target => "targets",
            Kind::Sample => "samples",
            Kind::Line => "lines",
            Kind::Otlp => "otlp",
        }
    }

    pub(super) fn example(self) -> &'static str {
        match self {
            Kind::Target => r#"{__address__="host:80"}"#,
            Kind::Sample => r#"up{job="app"} 1"#,
            Kind::Line => r#"{job="app"} the line"#,
            Kind::Otlp => r#"span{name="GET", kind=2}; --update writes it"#,
        }
    }
}

/// One item. Equal items have equal records, however their labels were ordered.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Record {
    pub(super) kind: Kind,
    /// The labels. The values of OTLP have types, so they are literals: a text has its quotes.
    pub(super) labels: Pairs,
    metadata: Pairs,
    /// The line, or the value of the sample.
    pub(super) value: String,
    /// The time, if it is not that of the clock.
    pub(super) time_ns: Option<i64>,
}

impl Record {
    pub(super) fn new(kind: Kind, mut labels: Pairs) -> Self {
        labels.retain(|_, value| !value.is_empty());
        Record {
            kind,
            labels,
            metadata: Pairs::new(),
            value: String::new(),
            time_ns: None,
        }
    }

    pub(super) fn target(labels: Pairs) -> Self {
        Record::new(Kind::Target, labels)
    }

    pub(super) fn sample(sample: &Sample<'_>, clock: Clock) -> Self {
        let value = match sample.histogram() {
            Some(histogram) => {
                let count = match histogram.counts {
                    HistogramCounts::Integer { count, .. } => count as f64,
                    HistogramCounts::Float { count, .. } => count,
                };
                format!("histogram(count={count},sum={})", number(histogram.sum))
            }
            None => number(sample.value),
        };
        Record {
            value,
            time_ns: clock.other(sample.timestamp_ms.saturating_mul(NS_PER_MS)),
            ..Record::new(Kind::Sample, pairs_of(&sample.labels.to_owned()))
        }
    }

    pub(super) fn line(labels: &Labels, entry: &LogEntry, clock: Clock) -> Self {
        Record {
            metadata: entry.metadata.as_ref().map(pairs_of).unwrap_or_default(),
            value: String::from_utf8_lossy(&entry.line).into_owned(),
            time_ns: clock.other(entry.timestamp_ns),
            ..Record::new(Kind::Line, pairs_of(labels))
        }
    }

    /// Returns true if the other record has the value of this one, and all of its labels, its metadata and its time. An
    /// empty label stands for one that must be missing.
    pub(super) fn describes(&self, other: &Record) -> bool {
        let has_all = |own: &Pairs, others: &Pairs| {
            own.iter()
                .all(|(name, value)| others.get(name).map_or("", String::as_str) == value)
        };
        self.value == other.value
            && self.time_ns.is_none_or(|ns| other.time_ns == Some(ns))
            && has_all(&self.labels, &other.labels)
            && has_all(&self.metadata, &other.metadata)
    }

    pub(super) fn remove_empty_labels(&mut self) {
        self.labels.retain(|_, value| !value.is_empty());
    }

    /// Reads the text that `Display` writes. Labels may have any order and spacing, and empty ones are kept.
    pub(super) fn parse(kind: Kind, text: &str, clock: Clock) -> Result<Self, String> {
        let text = text.trim_matches([' ', '\t']);
        let head_ends = match kind {
            Kind::Sample => text.find(['{', ' ', '\t']),
            _ => Some(text.find('{').ok_or("expected labels in braces")?),
        };
        let (head, rest) = text.split_at(head_ends.unwrap_or(text.len()));
        let (head, mut rest) = (head.trim(), rest.trim_start());
        let mut record = Record::new(kind, Pairs::new());
        record.labels = parse_pairs(&mut rest, kind)?;
        match kind {
            _ if head.is_empty() => {}
            Kind::Line => record.time_ns = clock.other(parse_time(head)?),
            Kind::Sample | Kind::Otlp => drop(record.labels.insert(NAME.into(), head.into())),
            Kind::Target => return Err("expected labels in braces".to_owned()),
        }
        match kind {
            Kind::Line => record.parse_line(rest)?,
            Kind::Sample => record.parse_sample(rest, clock)?,
            _ if rest.is_empty() => {}
            _ => return Err("expected nothing after the labels".to_owned()),
        }
        Ok(record)
    }

    /// Returns the labels as a selector sees them.
    pub(super) fn selectable(&self) -> Labels {
        let text = |value: &String| match self.kind {
            Kind::Otlp => serde_json::from_str(value).unwrap_or_else(|_| value.clone()),
            _ => value.clone(),
        };
        Labels::new(self.labels.iter().map(|(name, value)| (name, text(value))))
    }

    /// Returns all parts by their names in messages, such as `label job`, with their values as literals.
    pub(super) fn parts(&self) -> Pairs {
        let mut parts = Pairs::new();
        for (name, value) in &self.labels {
            match self.kind {
                Kind::Otlp => parts.insert(name.clone(), value.clone()),
                _ => parts.insert(format!("label {name}"), quote(value)),
            };
        }
        for (name, value) in &self.metadata {
            parts.insert(format!("metadata {name}"), quote(value));
        }
        match self.kind {
            Kind::Line => drop(parts.insert("line".to_owned(), quote(&self.value))),
            Kind::Sample => drop(parts.insert("value".to_owned(), self.value.clone())),
            Kind::Target | Kind::Otlp => {}
        }
        parts.extend(self.time_ns.map(|ns| ("time".to_owned(), time(ns))));
        parts
    }

    fn parse_line(&mut self, mut rest: &str) -> Result<(), String> {
        if rest.starts_with("+{") {
            rest = &rest[1..];
            self.metadata = parse_pairs(&mut rest, Kind::Line)?;
        }
        let line = rest.trim_start_matches([' ', '\t']);
        self.value = serde_json::from_str(line).unwrap_or_else(|_| line.to_owned());
        Ok(())
    }

    fn parse_sample(&mut self, rest: &str, clock: Clock) -> Result<(), String> {
        let mut words = rest.split_whitespace();
        self.value = match words.next().ok_or("the value is missing")? {
            histogram if histogram.starts_with("histogram(") => histogram.to_owned(),
            value => number(
                value
                    .parse()
                    .map_err(|_| format!("{value:?} is no number"))?,
            ),
        };
        if let Some(time) = words.next() {
            let ms: i64 = time
                .parse()
                .map_err(|_| "expected a time in milliseconds")?;
            self.time_ns = clock.other(ms.saturating_mul(NS_PER_MS));
        }
        match words.next() {
            Some(_) => Err("expected nothing after the time".to_owned()),
            None => Ok(()),
        }
    }
}

impl fmt::Display for Record {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut labels = self.labels.clone();
        let has_name = matches!(self.kind, Kind::Sample | Kind::Otlp)
            && labels.get(NAME).is_some_and(|name| is_bare(name));
        if has_name {
            out.write_str(&labels.remove(NAME).unwrap_or_default())?;
        }
        if let (Kind::Line, Some(ns)) = (self.kind, self.time_ns) {
            write!(out, "{} ", time(ns))?;
        }
        if !(labels.is_empty() && has_name && self.kind == Kind::Sample) {
            write_pairs(out, &labels, self.kind)?;
        }
        if !self.metadata.is_empty() {
            out.write_str("+")?;
            write_pairs(out, &self.metadata, self.kind)?;
        }
        let value = &self.value;
        let needs_quotes = value.is_empty()
            || value.trim() != value
            || value.starts_with('"')
            || value.contains(is_unprintable);
        match (self.kind, self.time_ns) {
            (Kind::Line, _) if needs_quotes => write!(out, " {}", quote(value)),
            (Kind::Sample, Some(ns)) => write!(out, " {value} {}", ns / NS_PER_MS),
            (Kind::Line | Kind::Sample, _) => write!(out, " {value}"),
            (Kind::Target | Kind::Otlp, _) => Ok(()),
        }
    }
}

/// Returns a text as a string of JSON that has only characters which YAML and terminals take as they are.
pub(super) fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        match character {
            '"' | '\\' => quoted.extend(['\\', character]),
            '\n' => quoted.push_str("\\n"),
            '\t' => quoted.push_str("\\t"),
            other if is_unprintable(other) => drop(write!(quoted, "\\u{:04x}", other as u32)),
            other => quoted.push(other),
        }
    }
    quoted + "\""
}

fn is_unprintable(character: char) -> bool {
    character.is_control()
        || matches!(
            character,
            '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}'
        )
}

fn is_bare(name: &str) -> bool {
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || "_.:/-".contains(character);
    !name.is_empty() && name.chars().all(is_allowed)
}

fn pairs_of(labels: &Labels) -> Pairs {
    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    labels.iter().map(owned).collect()
}

fn number(value: f64) -> String {
    match value {
        f64::INFINITY => "+Inf".to_owned(),
        f64::NEG_INFINITY => "-Inf".to_owned(),
        _ => value.to_string(),
    }
}

fn time(ns: i64) -> String {
    Timestamp::from_nanosecond(ns.into())
        .unwrap_or_default()
        .to_string()
}

fn parse_time(text: &str) -> Result<i64, String> {
    let time = text.parse::<Timestamp>().ok();
    time.and_then(|time| time.as_nanosecond().try_into().ok())
        .ok_or_else(|| format!("{text:?} is no time such as 2025-01-31T12:00:00Z"))
}

fn write_pairs(out: &mut fmt::Formatter<'_>, pairs: &Pairs, kind: Kind) -> fmt::Result {
    out.write_str("{")?;
    for (index, (name, value)) in pairs.iter().enumerate() {
        let comma = if index == 0 { "" } else { ", " };
        let name = if is_bare(name) {
            name.clone()
        } else {
            quote(name)
        };
        match kind {
            Kind::Otlp => write!(out, "{comma}{name}={value}")?,
            _ => write!(out, "{comma}{name}={}", quote(value))?,
        }
    }
    out.write_str("}")
}

/// Takes `{name="value", ...}` from the beginning of a text, if it is there.
fn parse_pairs(text: &mut &str, kind: Kind) -> Result<Pairs, String> {
    let mut pairs = Pairs::new();
    let Some(mut rest) = text.strip_prefix('{') else {
        return Ok(pairs);
    };
    loop {
        if let Some(after) = rest.trim_start().strip_prefix('}') {
            *text = after;
            return Ok(pairs);
        }
        let name = parse_word(&mut rest)?;
        let after_name = rest.trim_start().strip_prefix('=');
        rest = after_name.ok_or_else(|| format!("expected = after {name:?}"))?;
        let is_text = rest.trim_start().starts_with('"');
        let value = match parse_word(&mut rest)? {
            value if is_text && kind == Kind::Otlp => quote(&value),
            value if is_text || kind == Kind::Otlp => value,
            _ => return Err(format!("the value of {name:?} needs double quotes")),
        };
        if pairs.insert(name.clone(), value).is_some() {
            return Err(format!("{name:?} may only be set once"));
        }
        rest = rest.trim_start();
        rest = rest.strip_prefix(',').unwrap_or(rest);
    }
}

/// Takes a text in quotes, or a word, from the beginning of a text.
fn parse_word(text: &mut &str) -> Result<String, String> {
    let rest = text.trim_start();
    if rest.starts_with('"') {
        let mut texts = serde_json::Deserializer::from_str(rest).into_iter::<String>();
        let word = texts.next().and_then(Result::ok);
        *text = &rest[texts.byte_offset()..];
        return word.ok_or_else(|| "a text in quotes has no end, or a wrong escape".to_owned());
    }
    match rest.find(['=', ',', '}', ' ']) {
        None | Some(0) => Err("expected name=\"value\" or }".to_owned()),
        Some(end) => {
            *text = &rest[end..];
            Ok(rest[..end].to_owned())
        }
    }
}
