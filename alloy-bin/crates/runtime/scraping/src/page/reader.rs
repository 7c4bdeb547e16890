//! One pass over a page. Of a known series only the sample is read; a new one is parsed, relabeled and checked.

use std::collections::HashSet;

use super::creations::Creations;
use super::exemplars::Exemplars;
use super::known_lines::{KnownLines, Position, State};
use super::line::{Line, has_legacy_names, hash};
use super::metadata::Statements;
use super::new_series::NewSeries;
use super::{Counts, PageError, Reading};
use crate::group::Group;
use crate::policy::{MetadataAudience, NamePolicy, TimestampPolicy};
use crate::shape::{Shapes, Twice};
use alloy_formats::telemetry::{AHEAD_MS_MAX, Extras, LabelsRef, MetricType, SampleBatch};
use alloy_formats::{Format, Item, PageSink, Series, Statement};
use alloy_relabel::NewRenames;

/// The state of a pass over a page.
pub(super) struct Reader<'a> {
    reading: Reading<'a>,
    pub(super) known: KnownLines<'a>,
    pub(super) new: NewSeries,
    /// The known lines whose samples do not fit their groups: the line stands twice, or has gained or lost its timestamp.
    pub(super) conflicts: Vec<Position>,
    pub(super) counts: Counts,
    /// The number of samples of known series.
    pub(super) known_samples: usize,
    pub(super) failed: Option<PageError>,
    pub(super) statements: Statements,
    pub(super) renamed: NewRenames,
    pub(super) creations: Creations,
    pub(super) exemplars: Exemplars,
    exemplars_before: &'a Exemplars,
    /// A hash of the format and of the type of the current family, which decides how `le` and `quantile` are read.
    context: u64,
    /// The line that the parser has asked for last.
    asked: Line,
    /// The line that was recognized last.
    current: Position,
    shapes: Shapes<'a>,
    /// Room for the labels of one series.
    labels: SampleBatch,
}

impl<'a> Reader<'a> {
    pub(super) fn new(
        reading: Reading<'a>,
        groups: &'a [Group],
        excluded: &'a HashSet<Position>,
        exemplars_before: &'a Exemplars,
    ) -> Self {
        Reader {
            reading,
            known: KnownLines::new(groups, excluded),
            new: NewSeries::default(),
            conflicts: Vec::new(),
            counts: Counts::default(),
            known_samples: 0,
            failed: None,
            statements: Statements::default(),
            renamed: NewRenames::default(),
            creations: Creations::default(),
            exemplars: Exemplars::default(),
            exemplars_before,
            context: context(reading.format, MetricType::Unknown),
            asked: Line::default(),
            current: (0, 0),
            shapes: Shapes::new(reading.target, reading.policy.labels),
            labels: SampleBatch::default(),
        }
    }

    /// Counts a sample and returns its time. `None`: it is left out.
    #[inline]
    fn begin_sample(&mut self, own_ms: Option<i64>) -> Option<i64> {
        if self
            .failed
            .as_ref()
            .is_some_and(|error| !error.is_of_samples())
        {
            return None;
        }
        self.counts.scraped += 1;
        self.counts.relabeled += 1;
        let slot_ms = self.reading.time_ms;
        let own_ms = own_ms.filter(|_| self.reading.policy.timestamps == TimestampPolicy::Page);
        let Some(time_ms) = own_ms else {
            return Some(slot_ms);
        };
        let age_ms = slot_ms.saturating_sub(time_ms);
        self.counts.least_age_ms = Some(age_ms.min(self.counts.least_age_ms.unwrap_or(i64::MAX)));
        if time_ms.saturating_sub(slot_ms) > AHEAD_MS_MAX {
            self.counts.ahead += 1;
            return None;
        }
        Some(time_ms)
    }

    fn new_sample(&mut self, mut series: Series<'_, '_>, line: Line) -> Result<(), PageError> {
        let Some(time_ms) = self.begin_sample(series.timestamp_ms) else {
            return Ok(());
        };
        let policy = &self.reading.policy;
        if series.has_quoted_names
            && policy.names == NamePolicy::Legacy
            && !has_legacy_names(&series)
        {
            return Err(PageError::Name {
                series: shown(series.text),
            });
        }
        if policy.creations && self.failed.is_none() {
            self.creations.note_time(&series);
        }
        let twice = |Twice(label)| PageError::LabelTwice {
            label,
            series: shown(series.text),
        };
        self.labels.clear();
        self.shapes
            .of(series.labels)
            .map_err(twice)?
            .push(&series, &mut self.labels);
        self.labels.push_value(0, 0.0);
        let before = self.labels.iter().next().expect("one was pushed").labels;
        let outcome = self
            .reading
            .rules
            .relabeler()
            .map(|relabeler| relabeler.outcome(before));
        let Some(labels) = outcome
            .as_ref()
            .map_or(Some(before), |outcome| outcome.labels(before))
        else {
            self.counts.relabeled -= 1;
            self.new
                .dropped
                .extend(self.failed.is_none().then_some(line));
            return Ok(());
        };
        let text = || {
            if outcome.is_some() {
                shown(&labels.to_string())
            } else {
                shown(series.text)
            }
        };
        if outcome.is_some() && !labels.iter_bytes().any(|(name, _)| name == b"__name__") {
            return Err(PageError::Nameless { series: text() });
        }
        // Prometheus does not count the sample that exceeds a limit of labels.
        self.check_labels(labels, text)
            .inspect_err(|_| self.counts.relabeled -= 1)?;
        if self.failed.is_some() {
            return Ok(());
        }
        // A receiver that needs the types can be added while the series stay.
        if outcome.is_some() && self.reading.policy.audience != MetadataAudience::Nobody {
            let name = labels.get("__name__").unwrap_or_default();
            self.renamed.note(series.name, name);
        }
        if !self
            .new
            .push(&series, (line, labels), time_ms, self.reading)
        {
            self.counts.repeated += 1;
            return Ok(());
        }
        if self.reading.policy.creations {
            self.creations.note_series(&series, labels.fingerprint());
        }
        if let Some(extras) = series
            .extras
            .take()
            .and_then(|extras| self.extras(line, *extras))
        {
            self.new
                .extras
                .push((self.new.lines.len() as u32 - 1, extras));
        }
        // This only limits the memory. The known series are added when it is clear that none of them is repeated.
        self.reading.check_samples(self.new.lines.len())
    }

    /// Checks the labels that a series has after relabeling.
    fn check_labels(
        &self,
        labels: LabelsRef<'_>,
        series: impl Fn() -> String,
    ) -> Result<(), PageError> {
        let policy = &self.reading.policy;
        if [
            policy.label_limit,
            policy.label_name_length_limit,
            policy.label_value_length_limit,
        ] == [0; 3]
        {
            return Ok(());
        }
        let (mut count, mut longest_name, mut longest_value) = (0, 0, 0);
        for (name, value) in labels.iter_bytes() {
            count += 1;
            (longest_name, longest_value) =
                (longest_name.max(name.len()), longest_value.max(value.len()));
        }
        match policy.exceeded(count, longest_name, longest_value) {
            Some((limit, found, allowed)) => Err(PageError::LabelLimit {
                limit,
                found,
                allowed,
                series: series(),
            }),
            None => Ok(()),
        }
    }

    /// Returns the exemplars and the histogram that are passed on.
    fn extras(&mut self, line: Line, mut extras: Extras) -> Option<Extras> {
        let policy = &self.reading.policy;
        let limit = if policy.bucket_limit == 0 {
            usize::MAX
        } else {
            policy.bucket_limit
        };
        if let Some(histogram) = &mut extras.histogram
            && !histogram.coarsen(policy.schema_max, limit)
        {
            self.failed.get_or_insert(PageError::Buckets(limit));
        }
        self.exemplars
            .keep_new(line, &mut extras.exemplars, self.exemplars_before);
        (extras.histogram.is_some() || !extras.exemplars.is_empty()).then_some(extras)
    }
}

impl<'b> PageSink<'b> for Reader<'_> {
    fn item(&mut self, item: Item<'_, 'b>) {
        match item {
            Item::Series(series) => {
                let line = match self.reading.format {
                    Format::Text(_) => Line::new(series.text.as_bytes(), self.context),
                    Format::Protobuf => self.asked,
                };
                if let Some(position) = self.known.find(line) {
                    self.current = position;
                    self.point(series.value, series.timestamp_ms, series.extras);
                } else if let Err(error) = self.new_sample(series, line) {
                    self.failed.get_or_insert(error);
                }
            }
            Item::Metadata(family, statement) => {
                if let Statement::Type(metric_type) = statement {
                    self.context = context(self.reading.format, metric_type);
                }
                if self.reading.policy.metadata {
                    self.statements.add(family, &statement);
                }
            }
        }
    }

    fn knows_series(&self) -> bool {
        self.known.has_lines()
    }

    fn recognize(&mut self, text: &[u8]) -> bool {
        self.asked = Line::new(text, self.context);
        self.known
            .find(self.asked)
            .map(|position| self.current = position)
            .is_some()
    }

    fn point(&mut self, value: f64, timestamp_ms: Option<i64>, extras: Option<Box<Extras>>) {
        let Some(time_ms) = self.begin_sample(timestamp_ms) else {
            return;
        };
        let (number, at) = self.current;
        let (lines, found) = (
            &self.known.groups[number].lines,
            &mut self.known.found[number],
        );
        let (line, state) = (
            lines.all[at],
            std::mem::replace(&mut found.states[at], State::Found),
        );
        if at >= lines.series {
            self.counts.relabeled -= 1;
        } else if state == State::Found
            || line.gets_marker() != self.reading.gets_marker(timestamp_ms)
        {
            self.conflicts.push(self.current);
        } else {
            found.points[at] = (time_ms, value);
            self.known_samples += 1;
            if let Some(extras) = extras.and_then(|extras| self.extras(line, *extras)) {
                self.known.found[number].extras.push((at as u32, extras));
            }
        }
    }
}

fn context(format: Format, metric_type: MetricType) -> u64 {
    let format = match format {
        Format::Text(format) => format as u8,
        Format::Protobuf => u8::MAX,
    };
    hash(&[format, metric_type as u8])
}

/// The beginning of a series' text, for an error message.
fn shown(series: &str) -> String {
    series.chars().take(120).collect()
}
