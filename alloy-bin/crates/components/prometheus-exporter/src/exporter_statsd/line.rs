//! Reads a line of StatsD: `NAME:VALUE|TYPE`, then optionally `|@RATE`, and then `|#TAGS` or `:` and a further sample.
//!
//! The dialects write tags as `|#a:1,b:2` (DogStatsD), `name,a=1` (InfluxDB), `name#a=1` (Librato) and `name[a=1]` (SignalFx).

use std::collections::BTreeMap;

use super::statistics::Failure;

/// The dialects whose tags are read.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Dialects {
    pub(super) dogstatsd: bool,
    pub(super) influxdb: bool,
    pub(super) librato: bool,
    pub(super) signalfx: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Counter,
    Gauge,
    /// A timer, a histogram or a distribution.
    #[serde(alias = "timer")]
    Observer,
}

/// The part of a sample that determines its series.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Head<'a> {
    pub(super) kind: Kind,
    /// The name, with the tags inside it.
    pub(super) name: &'a str,
    /// The tags of DogStatsD.
    pub(super) tags: &'a str,
}

/// The value of a sample.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Amount {
    /// The value. That of a timer is in seconds.
    pub(super) value: f64,
    /// The number of events that the sample stands for.
    pub(super) weight: f64,
    /// True if the value has a sign, so that it changes a gauge instead of setting it.
    pub(super) is_relative: bool,
}

/// The name and the labels of a sample.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Named {
    pub(super) name: String,
    pub(super) labels: BTreeMap<String, String>,
    /// The number of tags without a name or a value.
    pub(super) bad_tags: u64,
}

/// Calls `take` with each sample of a line.
pub(super) fn parse<'a>(line: &'a str, mut take: impl FnMut(Result<(Head<'a>, Amount), Failure>)) {
    let Some((name, mut rest)) = line.split_once(':').filter(|(name, _)| !name.is_empty()) else {
        return take(Err(Failure::Line));
    };
    loop {
        let Some((values, fields)) = rest.split_once('|') else {
            return take(Err(Failure::NoType));
        };
        let (unit, mut rate, mut tags, mut next) = (field(fields), Ok(1.0), "", None);
        rest = &fields[unit.len()..];
        while let Some((separator, after)) = rest.split_at_checked(1) {
            if separator == ":" {
                next = Some(after);
                break;
            }
            // Tags, and the fields of newer clients such as `c:CONTAINER`, have colons of their own.
            let text = match after.strip_prefix('@') {
                Some(_) => field(after),
                None => after.split('|').next().unwrap_or(after),
            };
            match text.split_at_checked(1) {
                Some(("@", number)) => rate = number.parse::<f64>(),
                Some(("#", all)) => tags = all,
                _ => {}
            }
            rest = &after[text.len()..];
        }
        for value in values.split(':') {
            let sample = amount(value, unit, rate.clone().ok());
            take(sample.map(|(kind, amount)| (Head { kind, name, tags }, amount)));
        }
        let Some(next) = next else { return };
        rest = next;
    }
}

/// Returns the text up to the next field or sample.
fn field(text: &str) -> &str {
    let end = text.bytes().position(|byte| matches!(byte, b'|' | b':'));
    &text[..end.unwrap_or(text.len())]
}

fn amount(text: &str, unit: &str, rate: Option<f64>) -> Result<(Kind, Amount), Failure> {
    let (kind, divisor) = match unit {
        "c" => (Kind::Counter, 1.0),
        "g" => (Kind::Gauge, 1.0),
        "ms" => (Kind::Observer, 1000.0),
        "h" | "d" => (Kind::Observer, 1.0),
        _ => return Err(Failure::Type),
    };
    // One such value would spoil a total for good.
    let value = text.parse().ok().filter(|value: &f64| value.is_finite());
    let weight = rate.map(|rate| if rate == 0.0 { 1.0 } else { 1.0 / rate });
    let amount = Amount {
        value: value.ok_or(Failure::Value)? / divisor,
        weight: weight
            .filter(|weight| weight.is_normal() && *weight > 0.0)
            .ok_or(Failure::Rate)?,
        is_relative: text.starts_with(['+', '-']),
    };
    Ok((kind, amount))
}

impl Head<'_> {
    /// Separates the name from the tags.
    pub(super) fn named(&self, dialects: Dialects) -> Result<Named, Failure> {
        let is_separator = |c| c == '#' && dialects.librato || c == ',' && dialects.influxdb;
        let bracketed = self.name.split_once('[').filter(|_| dialects.signalfx);
        let bracketed = bracketed.and_then(|(before, rest)| Some((before, rest.split_once(']')?)));
        let (name, inner) = match (bracketed, self.name.split_once(is_separator)) {
            (Some((before, (tags, after))), _) => (format!("{before}{after}"), tags),
            (None, Some((name, tags))) => (name.to_owned(), tags),
            (None, None) => (self.name.to_owned(), ""),
        };
        let mut named = Named {
            name,
            ..Named::default()
        };
        named.add_tags(inner, '=');
        if !named.labels.is_empty() && !self.tags.is_empty() {
            return Err(Failure::MixedTags);
        }
        if dialects.dogstatsd {
            named.add_tags(self.tags, ':');
        }
        Ok(named)
    }
}

impl Named {
    fn add_tags(&mut self, tags: &str, separator: char) {
        for tag in tags.split_terminator(',') {
            match tag.strip_prefix('#').unwrap_or(tag).split_once(separator) {
                Some((name, value)) if !name.is_empty() && !value.is_empty() => {
                    self.labels.insert(escaped(name), value.to_owned());
                }
                _ => self.bad_tags += 1,
            }
        }
    }
}

/// Makes a valid name, as statsd_exporter does.
pub(super) fn escaped(text: &str) -> String {
    let (mut name, mut last) = (String::with_capacity(text.len() + 1), ' ');
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        name.push('_');
    }
    for character in text.chars() {
        match character {
            '-' if last == '-' => {}
            valid if valid.is_ascii_alphanumeric() => name.push(valid),
            _ => name.push('_'),
        }
        last = character;
    }
    name
}
