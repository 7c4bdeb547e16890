//! Parser for lines that begin with `#`: type, help and unit of a family, the end of the page, and
//! comments.

use std::borrow::Cow;

use memchr::memchr;

use super::{Expected, METRIC_BYTES, Newline, Scanner, TextFormat, unescape};
use crate::page_item::{Item, Statement};
use crate::telemetry::MetricType;

#[derive(PartialEq, Eq)]
pub(super) enum Line {
    Comment,
    Eof,
}

impl<'b> Scanner<'b> {
    /// Reads a line that begins with `#`. Prometheus text allows any comment, OpenMetrics only
    /// metadata.
    pub(super) fn comment(
        &mut self,
        sink: &mut impl FnMut(Item<'_, 'b>),
    ) -> Result<Line, Expected> {
        self.at += 1;
        let before = self.at;
        if self.format == TextFormat::OpenMetrics {
            self.gap()?;
        }
        self.blanks();
        // `#HELP` is an ordinary comment. Only with a blank after the `#` is it metadata.
        let keyword_at = self.at;
        let keyword = if self.at > before { self.token() } else { "" };
        let ends_here = matches!(self.peek(), None | Some(b'\n'));
        match (keyword, self.format) {
            // A keyword without arguments has no meaning, but it is not an error.
            ("HELP" | "TYPE", TextFormat::Prometheus) if ends_here => self.skip_line(),
            ("HELP" | "TYPE", _) | ("UNIT", TextFormat::OpenMetrics) => {
                let family = self.metadata_name(keyword)?;
                let statement = self.statement(keyword, &family)?;
                sink(Item::Metadata(&family, statement));
            }
            ("EOF", TextFormat::OpenMetrics) => {
                self.end_of_line()?;
                return Ok(Line::Eof);
            }
            (_, TextFormat::Prometheus) => self.skip_line(),
            (_, TextFormat::OpenMetrics) => {
                self.at = keyword_at;
                return Err("HELP, TYPE, UNIT or EOF after `# `");
            }
        }
        Ok(Line::Comment)
    }

    fn metadata_name(&mut self, keyword: &str) -> Result<Cow<'b, str>, Expected> {
        self.gap()?;
        let name = if self.peek() == Some(b'"') {
            self.quoted(Newline::Allowed)?
        } else {
            Cow::Borrowed(self.name(METRIC_BYTES).ok_or("a metric name")?)
        };
        // Text directly after the name is the start of the help text, as in `# HELP name(s) text`.
        let is_free = keyword == "HELP" && self.format == TextFormat::Prometheus;
        if name.is_empty() || !is_free && !matches!(self.peek(), None | Some(b' ' | b'\t' | b'\n'))
        {
            return Err("a metric name");
        }
        Ok(name)
    }

    /// Reads the rest of a metadata line.
    fn statement(&mut self, keyword: &str, family: &str) -> Result<Statement<'b>, Expected> {
        self.gap()?;
        let start = self.at;
        match keyword {
            "TYPE" => {
                let Some(metric_type) = metric_type(self.token(), self.format) else {
                    self.at = start;
                    return Err("a metric type");
                };
                self.blanks();
                self.end_of_line()?;
                self.metric_type = metric_type;
                Ok(Statement::Type(metric_type))
            }
            _ => {
                self.skip_line();
                let text = self.text[start..self.at].trim_end_matches('\n');
                if keyword == "HELP" {
                    return Ok(Statement::Help(match memchr(b'\\', text.as_bytes()) {
                        Some(_) => Cow::Owned(unescape(text)),
                        None => Cow::Borrowed(text),
                    }));
                }
                if !is_unit_of(text, family) {
                    self.at = start;
                    return Err("a unit that the name ends with");
                }
                Ok(Statement::Unit(text))
            }
        }
    }
}

fn metric_type(name: &str, format: TextFormat) -> Option<MetricType> {
    let open_metrics = |metric_type| (format == TextFormat::OpenMetrics).then_some(metric_type);
    match name {
        "counter" => Some(MetricType::Counter),
        "gauge" => Some(MetricType::Gauge),
        "histogram" => Some(MetricType::Histogram),
        "summary" => Some(MetricType::Summary),
        "untyped" => (format == TextFormat::Prometheus).then_some(MetricType::Unknown),
        "unknown" => open_metrics(MetricType::Unknown),
        "gaugehistogram" => open_metrics(MetricType::GaugeHistogram),
        "info" => open_metrics(MetricType::Info),
        "stateset" => open_metrics(MetricType::StateSet),
        _ => None,
    }
}

/// Returns true if the unit is empty or the family's name ends with `_` and the unit.
fn is_unit_of(unit: &str, family: &str) -> bool {
    unit.is_empty()
        || family
            .strip_suffix(unit)
            .is_some_and(|before| before.ends_with('_'))
}
