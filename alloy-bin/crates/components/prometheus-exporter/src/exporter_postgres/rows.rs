//! Turns the rows of a query into series. Each column is a label, a metric, or neither.

use std::borrow::Cow;

use alloy_formats::telemetry::Page;
use alloy_go_compat::duration::parse_signed_duration;
use anyhow::{Context as _, anyhow};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use tokio_postgres::SimpleQueryRow;
use tokio_postgres::types::Type;

use crate::database::link::Part;
use crate::metric::put_buckets;

/// The meaning of a column.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Usage {
    Label,
    Discard,
    /// A metric of this type.
    Number(&'static str),
    /// A gauge whose texts stand for these numbers.
    Mapped(Vec<(String, f64)>),
    /// A gauge of milliseconds, written as in Go.
    Duration,
    /// The bounds of a histogram. The columns with the suffixes `_bucket`, `_sum` and `_count` have the rest.
    Histogram,
    /// A column that the query's description lacks. It is a metric if it has a number.
    Unlisted,
}

/// The way in which the rows of one query become series.
pub(super) struct Rows<'a, F> {
    /// The beginning of the metrics' names.
    pub(super) prefix: &'a str,
    /// The value of the label `server`. In series with that label, NULL is NaN. Others are left out for it.
    pub(super) server: Option<&'a str>,
    /// Returns the usage and the help of a column.
    pub(super) describe: F,
    /// The types of the columns, if labels may have others than text and numbers.
    pub(super) types: Vec<Type>,
    pub(super) columns: Vec<Column>,
}

/// A column of an answer.
pub(super) struct Column {
    usage: Usage,
    /// The name of the label or the metric.
    name: String,
    help: String,
}

impl<F: Fn(&str) -> (Usage, String)> Rows<'_, F> {
    /// Writes the series of a row.
    pub(super) fn write(&mut self, row: &SimpleQueryRow, part: &mut Part) -> anyhow::Result<()> {
        if self.columns.len() != row.len() {
            self.columns = self.describe_columns(row)?;
        }
        let is_label = |(_, column): &(usize, &Column)| column.usage == Usage::Label;
        let mut texts = Vec::new();
        for (index, column) in self.columns.iter().enumerate().filter(is_label) {
            let text = row.try_get(index)?.unwrap_or_default();
            texts.push((column.name.as_str(), label(text, self.types.get(index))));
        }
        let mut labels: Vec<_> = texts.iter().map(|(name, text)| (*name, &**text)).collect();
        labels.extend(self.server.map(|server| ("server", server)));
        for (index, column) in self.columns.iter().enumerate() {
            let written = match (&column.usage, row.try_get(index)?) {
                (Usage::Label | Usage::Discard, _) => Some(()),
                (_, None) if self.server.is_none() => Some(()),
                (Usage::Histogram, _) => {
                    column.write_histogram(row, index, &labels, &mut part.page)
                }
                (_, text) => column.write(text, &labels, &mut part.page),
            };
            // The value is not shown, because a query may read anything.
            let name = || row.columns()[index].name();
            written.with_context(|| {
                format!(
                    "the column {} has a value that does not fit its usage",
                    name()
                )
            })?;
        }
        part.check()
    }

    fn describe_columns(&self, row: &SimpleQueryRow) -> anyhow::Result<Vec<Column>> {
        let mut columns = Vec::new();
        for name in row.columns().iter().map(|column| column.name()) {
            let (usage, help) = (self.describe)(name);
            let name = match usage {
                Usage::Label => name.to_owned(),
                Usage::Duration => format!("{}_{name}_milliseconds", self.prefix),
                _ if name == "_" => self.prefix.to_owned(),
                _ => format!("{}_{}", self.prefix, name.trim_start_matches('.')),
            };
            columns.push(Column { usage, name, help });
        }
        let labels = columns.iter().filter(|one| one.usage == Usage::Label);
        let mut labels: Vec<_> = labels.map(|one| (one.name.as_str(), "")).collect();
        labels.extend(self.server.map(|_| ("server", "")));
        match Page::is_valid("valid", &labels) {
            true => Ok(columns),
            false => Err(anyhow!(
                "a label is called server, occurs twice, or has an invalid name"
            )),
        }
    }
}

impl Column {
    /// Returns `None` if the text does not fit the usage.
    fn write(&self, text: Option<&str>, labels: &[(&str, &str)], page: &mut Page) -> Option<()> {
        let (kind, value) = match (&self.usage, text) {
            (Usage::Number(kind), _) => (*kind, text.map_or(Some(f64::NAN), number)?),
            (Usage::Unlisted, _) => match text.map_or(Some(f64::NAN), number) {
                Some(value) => ("untyped", value),
                None => return Some(()),
            },
            (Usage::Mapped(numbers), Some(text)) => {
                let mapped = numbers.iter().find(|(known, _)| known == text);
                ("gauge", mapped.map(|(_, value)| *value).or(number(text))?)
            }
            (Usage::Duration, Some(text)) => {
                let milliseconds = parse_signed_duration(text).map(|ns| (ns / 1_000_000) as f64);
                ("gauge", number(text).or(milliseconds)?)
            }
            _ => ("gauge", f64::NAN),
        };
        page.put((&self.name, ""), (kind, &self.help), labels, value);
        Some(())
    }

    fn write_histogram(
        &self,
        row: &SimpleQueryRow,
        index: usize,
        labels: &[(&str, &str)],
        page: &mut Page,
    ) -> Option<()> {
        let name = row.columns()[index].name();
        let text = |suffix: &str| row.try_get(format!("{name}{suffix}").as_str()).ok()?;
        let array = |suffix| -> Option<Vec<f64>> {
            let elements = text(suffix)?.strip_prefix('{')?.strip_suffix('}')?;
            elements.split_terminator(',').map(number).collect()
        };
        let buckets = array("")?.into_iter().zip(array("_bucket")?);
        let totals = (number(text("_sum")?)?, number(text("_count")?)?);
        put_buckets(page, (&self.name, &self.help), labels, buckets, totals);
        Some(())
    }
}

/// Returns the value of a label, as postgres_exporter writes it.
fn label<'a>(text: &'a str, kind: Option<&Type>) -> Cow<'a, str> {
    match (kind, text) {
        (Some(&Type::BOOL), "t") => "true".into(),
        (Some(&Type::BOOL), "f") => "false".into(),
        (Some(&Type::DATE | &Type::TIMESTAMP | &Type::TIMESTAMPTZ), _) => {
            seconds(text).map_or(text.into(), |seconds| seconds.to_string().into())
        }
        _ => text.into(),
    }
}

/// Returns the number that a value stands for: truth values are 1 or 0, and times are in seconds since 1970.
fn number(text: &str) -> Option<f64> {
    match text {
        "t" => Some(1.0),
        "f" => Some(0.0),
        _ => (text.parse().ok()).or_else(|| seconds(text).map(|seconds| seconds as f64)),
    }
}

fn seconds(text: &str) -> Option<i64> {
    let without_zone = |_| TimeZone::UTC.to_timestamp(text.parse::<DateTime>()?);
    let time = text.parse::<Timestamp>().or_else(without_zone);
    Some(time.ok()?.as_second())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truth_values_and_times_are_numbers() {
        for (text, expected) in [
            ("t", Some(1.0)),
            ("f", Some(0.0)),
            ("-1.5", Some(-1.5)),
            ("Infinity", Some(f64::INFINITY)),
            ("1970-01-01 02:00:01.75+02", Some(1.0)),
            ("1970-01-01 00:00:02", Some(2.0)),
            ("1970-01-02", Some(86_400.0)),
            ("streaming", None),
            ("0/3000148", None),
        ] {
            assert_eq!(number(text), expected, "{text}");
        }
    }

    #[test]
    fn only_the_type_makes_a_label_a_truth_value_or_a_time() {
        assert_eq!(label("t", Some(&Type::BOOL)), "true");
        assert_eq!(label("t", Some(&Type::CHAR)), "t");
        assert_eq!(label("1970-01-02", Some(&Type::DATE)), "86400");
        assert_eq!(label("1970-01-02", Some(&Type::TEXT)), "1970-01-02");
    }
}
