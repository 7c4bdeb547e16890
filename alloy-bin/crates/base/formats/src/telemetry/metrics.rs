//! The agent's own metrics. Each part of the agent writes its metrics to a [`Page`] on request.
//!
//! A metric belongs to the struct that defines it (`definition.rs`), so nothing has to be
//! unregistered: parts that no longer exist write nothing.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};

/// A part of the agent that has metrics.
pub trait Collect: Send + Sync {
    /// Writes the current metrics to the page.
    fn collect(&self, page: &mut Page);
}

/// Metrics grouped by family. They are rendered in Prometheus' text format 0.0.4.
#[derive(Debug, Default, Clone)]
pub struct Page {
    families: BTreeMap<String, Family>,
    common: Vec<(String, String)>,
    /// The metrics that are kept. `None`: all of them.
    wanted: Option<&'static [&'static str]>,
    /// The size of all lines.
    bytes: usize,
}

#[derive(Debug, Clone)]
struct Family {
    kind: &'static str,
    help: Cow<'static, str>,
    lines: String,
}

impl Page {
    /// Creates a page that keeps only the metrics with these names. It takes little time and memory, however many
    /// others there are.
    pub fn of(names: &'static [&'static str]) -> Page {
        Page {
            wanted: Some(names),
            ..Page::default()
        }
    }

    /// Calls `write`, and adds these labels to every line that it writes, before the line's own
    /// labels.
    pub fn labelled(&mut self, common: &[(&str, &str)], write: impl FnOnce(&mut Page)) {
        let before = self.common.len();
        self.common.extend(
            common
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned())),
        );
        write(self);
        self.common.truncate(before);
    }

    /// Writes a counter. Its name must end in `_total`.
    pub fn counter(&mut self, name: &str, help: &'static str, labels: &[(&str, &str)], value: u64) {
        self.line(name, ("counter", help), "", labels, value as f64);
    }

    /// Writes a gauge.
    pub fn gauge(&mut self, name: &str, help: &'static str, labels: &[(&str, &str)], value: f64) {
        self.line(name, ("gauge", help), "", labels, value);
    }

    /// Writes a histogram.
    pub fn histogram(
        &mut self,
        name: &str,
        help: &'static str,
        labels: &[(&str, &str)],
        value: &Histogram,
    ) {
        let mut cumulative = 0;
        for (bound, count) in value
            .bounds
            .iter()
            .map(f64::to_string)
            .chain(["+Inf".to_owned()])
            .zip(&value.counts)
        {
            cumulative += count.load(Ordering::Relaxed);
            let with_bound: Vec<_> = labels
                .iter()
                .copied()
                .chain([("le", bound.as_str())])
                .collect();
            self.line(
                name,
                ("histogram", help),
                "_bucket",
                &with_bound,
                cumulative as f64,
            );
        }
        let sum = value.sum_micros.load(Ordering::Relaxed) as f64 / 1e6;
        self.line(name, ("histogram", help), "_sum", labels, sum);
        self.line(
            name,
            ("histogram", help),
            "_count",
            labels,
            cumulative as f64,
        );
    }

    /// Returns the series of a gauge or counter: the labels as they are written, and the value.
    pub fn series(&self, name: &str) -> Vec<(String, f64)> {
        let lines = self
            .families
            .get(name)
            .map_or("", |family| &family.lines)
            .lines();
        let series = lines.filter_map(|line| {
            let (series, value) = line.rsplit_once(' ')?;
            Some((series.strip_prefix(name)?.to_owned(), value.parse().ok()?))
        });
        series.collect()
    }

    /// Writes one line of a family of any type: `counter`, `gauge`, `untyped`, ... The suffix
    /// selects a part of a histogram. Exporters take names from their input, so a line that is not
    /// [valid](Page::is_valid) is left out: it would make the whole page unreadable.
    pub fn sample(
        &mut self,
        (name, suffix): (&str, &str),
        (kind, help): (&'static str, impl Into<Cow<'static, str>>),
        labels: &[(&str, &str)],
        value: f64,
    ) {
        if Page::is_valid(name, labels) {
            self.line(name, (kind, help), suffix, labels, value);
        }
    }

    /// Does the same as [`Page::sample`] with a help text that is borrowed.
    pub fn put(
        &mut self,
        (name, suffix): (&str, &str),
        (kind, help): (&'static str, &str),
        labels: &[(&str, &str)],
        value: f64,
    ) {
        if Page::is_valid(name, labels) {
            self.write(
                name,
                (kind, || help.to_owned().into()),
                suffix,
                labels,
                value,
            );
        }
    }

    /// Adds the lines of another page.
    pub fn append(&mut self, other: Page) {
        self.bytes += other.bytes;
        for (name, family) in other.families {
            match self.families.entry(name) {
                Entry::Vacant(entry) => drop(entry.insert(family)),
                Entry::Occupied(mut entry) => entry.get_mut().lines.push_str(&family.lines),
            }
        }
    }

    /// Returns the size of all lines with samples.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns true if the text format can have this series: all names are valid, and no label occurs twice.
    pub fn is_valid<T: AsRef<str>>(name: &str, labels: &[(T, T)]) -> bool {
        let is_name = |name: &str, other: u8| {
            name.bytes()
                .next()
                .is_some_and(|first| !first.is_ascii_digit())
                && name
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_' || byte == other)
        };
        let is_label = |(at, (label, _)): (usize, &(T, T))| {
            let label = label.as_ref();
            is_name(label, b'_')
                && label != "__name__"
                && labels[..at]
                    .iter()
                    .all(|(other, _)| other.as_ref() != label)
        };
        is_name(name, b':') && labels.iter().enumerate().all(is_label)
    }

    /// Returns the page as text.
    pub fn render(&self) -> String {
        let mut text = String::with_capacity(self.bytes + 200 * self.families.len());
        for (name, family) in &self.families {
            let help = family.help.replace('\\', r"\\").replace('\n', r"\n");
            let _ = write!(
                text,
                "# HELP {name} {help}\n# TYPE {name} {}\n{}",
                family.kind, family.lines
            );
        }
        text
    }

    fn line(
        &mut self,
        name: &str,
        (kind, help): (&'static str, impl Into<Cow<'static, str>>),
        suffix: &str,
        labels: &[(&str, &str)],
        value: f64,
    ) {
        self.write(name, (kind, || help.into()), suffix, labels, value);
    }

    /// Writes a line. Only the first one of a family asks for the help text.
    fn write(
        &mut self,
        name: &str,
        (kind, help): (&'static str, impl FnOnce() -> Cow<'static, str>),
        suffix: &str,
        labels: &[(&str, &str)],
        value: f64,
    ) {
        if self.wanted.is_some_and(|wanted| !wanted.contains(&name)) {
            return;
        }
        let family = match self.families.get_mut(name) {
            Some(family) => family,
            None => self.families.entry(name.to_owned()).or_insert(Family {
                kind,
                help: help(),
                lines: String::new(),
            }),
        };
        let lines = &mut family.lines;
        let before = lines.len();
        lines.push_str(name);
        lines.push_str(suffix);
        let common = self
            .common
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        for (index, (name, value)) in common.chain(labels.iter().copied()).enumerate() {
            lines.push(if index == 0 { '{' } else { ',' });
            lines.push_str(name);
            lines.push_str("=\"");
            push_escaped(lines, value);
            lines.push('"');
        }
        if !labels.is_empty() || !self.common.is_empty() {
            lines.push('}');
        }
        let _ = writeln!(lines, " {value}");
        self.bytes += lines.len() - before;
    }
}

/// Appends the value of a label.
fn push_escaped(out: &mut String, mut rest: &str) {
    while let Some(at) = rest
        .bytes()
        .position(|byte| matches!(byte, b'\\' | b'"' | b'\n'))
    {
        out.push_str(&rest[..at]);
        out.push('\\');
        out.push_str(match &rest[at..=at] {
            "\n" => "n",
            special => special,
        });
        rest = &rest[at + 1..];
    }
    out.push_str(rest);
}

/// A histogram of durations, which is updated without a lock.
#[derive(Debug)]
pub struct Histogram {
    bounds: &'static [f64],
    counts: Vec<AtomicU64>,
    sum_micros: AtomicU64,
}

impl Default for Histogram {
    fn default() -> Self {
        Histogram::new(Histogram::SECONDS)
    }
}

impl Histogram {
    /// Buckets from 1 ms to 10 s, for requests and disk operations.
    pub const SECONDS: &[f64] = &[
        0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
    ];

    /// Creates a histogram with these upper bounds in seconds, in ascending order.
    pub fn new(bounds: &'static [f64]) -> Self {
        let counts = (0..=bounds.len()).map(|_| AtomicU64::new(0)).collect();
        Histogram {
            bounds,
            counts,
            sum_micros: AtomicU64::new(0),
        }
    }

    /// Counts one duration.
    pub fn observe(&self, value: std::time::Duration) {
        let seconds = value.as_secs_f64();
        let bucket = self.bounds.partition_point(|bound| *bound < seconds);
        self.counts[bucket].fetch_add(1, Ordering::Relaxed);
        self.sum_micros
            .fetch_add(value.as_micros() as u64, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn families_stand_together_whoever_writes_them_first() {
        let mut page = Page::default();
        for id in ["a", "b\"\n"] {
            page.labelled(&[("component_id", id)], |page| {
                page.counter("x_total", "Things.", &[], 1);
                page.gauge("y", "Others.", &[("k", "v")], 0.5);
            });
        }
        page.gauge("z", "Bare.", &[], 2.0);
        assert_eq!(
            page.render(),
            "# HELP x_total Things.\n# TYPE x_total counter\nx_total{component_id=\"a\"} 1\nx_total{component_id=\"b\\\"\\n\"} 1\n\
             # HELP y Others.\n# TYPE y gauge\ny{component_id=\"a\",k=\"v\"} 0.5\ny{component_id=\"b\\\"\\n\",k=\"v\"} 0.5\n\
             # HELP z Bare.\n# TYPE z gauge\nz 2\n"
        );
    }

    #[test]
    fn a_sample_that_no_parser_would_read_costs_only_itself() {
        let mut page = Page::default();
        let wrong: [(&str, &[(&str, &str)]); 4] = [
            ("t.a", &[]),
            ("t", &[("a", "1"), ("a", "2")]),
            ("t", &[("__name__", "x")]),
            ("t", &[("1a", "")]),
        ];
        for (name, labels) in wrong.into_iter().chain([("a:b", &[][..])]) {
            page.sample((name, ""), ("gauge", "Help."), labels, 1.0);
        }
        assert_eq!(page.render(), "# HELP a:b Help.\n# TYPE a:b gauge\na:b 1\n");
    }

    #[test]
    fn a_page_of_some_metrics_has_no_others() {
        let mut page = Page::of(&["y", "z"]);
        page.counter("x_total", "Things.", &[], 1);
        page.gauge("y", "Others.", &[("k", "v")], 0.5);
        assert_eq!(
            page.render(),
            "# HELP y Others.\n# TYPE y gauge\ny{k=\"v\"} 0.5\n"
        );
    }

    #[test]
    fn a_histogram_counts_into_the_first_bucket_that_holds_the_value() {
        let histogram = Histogram::new(&[0.1, 1.0]);
        for millis in [100, 101, 5000] {
            histogram.observe(Duration::from_millis(millis));
        }
        let mut page = Page::default();
        page.histogram("d_seconds", "Time.", &[], &histogram);
        assert!(page.render().contains(
            "d_seconds_bucket{le=\"0.1\"} 1\nd_seconds_bucket{le=\"1\"} 2\nd_seconds_bucket{le=\"+Inf\"} 3\nd_seconds_sum 5.201\nd_seconds_count 3\n"
        ));
    }
}
