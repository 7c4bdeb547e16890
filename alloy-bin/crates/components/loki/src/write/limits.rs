//! Changes lines and labels that Loki would refuse with its default limits. This happens after all stages, and for the
//! lines of all sources.
//!
//! Limits: <https://grafana.com/docs/loki/latest/operations/request-validation-rate-limits/>.

use std::borrow::Cow;

use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream};

/// Loki's `max_line_size`.
pub(super) const LINE_BYTES: u64 = 256 << 10;
/// Loki's `max_label_name_length` and `max_label_value_length`.
const NAME_BYTES_MAX: usize = 1024;
const VALUE_BYTES_MAX: usize = 2048;
/// The label of a stream that has no other. Loki itself adds it to streams whose service it cannot tell.
const UNKNOWN: (&str, &str) = ("service_name", "unknown_service");

/// The limits for the batches of one component.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    pub(super) line_bytes: usize,
    pub(super) has_external_labels: bool,
}

impl Limits {
    /// Returns the batch within the limits. The same batch always gives the same result.
    pub(super) fn apply(self, batch: &LogBatch) -> Cow<'_, LogBatch> {
        let fits = |stream: &LogStream| {
            self.accepts(&stream.labels)
                && stream
                    .entries
                    .iter()
                    .all(|entry| entry.line.len() <= self.line_bytes)
        };
        if batch.streams.iter().all(fits) {
            return Cow::Borrowed(batch);
        }
        let within = |stream: &LogStream| LogStream {
            labels: self.labels(&stream.labels),
            entries: self.split(&stream.entries),
        };
        Cow::Owned(batch.with_streams(batch.streams.iter().map(within).collect()))
    }

    fn accepts(self, labels: &Labels) -> bool {
        let mut has_label = self.has_external_labels;
        for (name, value) in labels
            .as_ref()
            .iter_bytes()
            .filter(|(name, _)| !name.starts_with(b"__"))
        {
            let is_name = name
                .iter()
                .all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_')
                && name.first().is_some_and(|first| !first.is_ascii_digit());
            if !is_name || name.len() > NAME_BYTES_MAX || value.len() > VALUE_BYTES_MAX {
                return false;
            }
            has_label = true;
        }
        has_label
    }

    fn labels(self, labels: &Labels) -> Labels {
        let mut pairs: Vec<(String, &str)> = Vec::new();
        for (name, value) in labels.iter() {
            if name.starts_with("__") {
                pairs.push((name.to_owned(), value));
                continue;
            }
            let valid = valid_name(name);
            // A label that has the valid name already keeps its value.
            if valid == name || labels.get(&valid).is_none() {
                pairs.push((valid, &value[..value.floor_char_boundary(VALUE_BYTES_MAX)]));
            }
        }
        if !self.has_external_labels && pairs.iter().all(|(name, _)| name.starts_with("__")) {
            pairs.push((UNKNOWN.0.to_owned(), UNKNOWN.1));
        }
        Labels::new(pairs)
    }

    /// Splits long lines between characters. Each piece has its own nanosecond, because pieces may be equal.
    fn split(self, entries: &[LogEntry]) -> Vec<LogEntry> {
        let mut pieces = Vec::with_capacity(entries.len());
        // The times that pieces have taken from the lines that follow.
        let mut taken = 0..0;
        for entry in entries {
            let is_moved = taken.contains(&entry.timestamp_ns);
            let mut timestamp_ns = if is_moved {
                taken.end
            } else {
                entry.timestamp_ns
            };
            let mut rest = entry.line.clone();
            while rest.len() > self.line_bytes {
                let mut ends = (self.line_bytes - 3..=self.line_bytes).rev();
                let end = ends
                    .find(|at| rest[*at] & 0xc0 != 0x80)
                    .unwrap_or(self.line_bytes);
                pieces.push(LogEntry {
                    timestamp_ns,
                    line: rest.split_to(end),
                    metadata: entry.metadata.clone(),
                });
                timestamp_ns = timestamp_ns.saturating_add(1);
            }
            pieces.push(LogEntry {
                timestamp_ns,
                line: rest,
                metadata: entry.metadata.clone(),
            });
            if timestamp_ns != entry.timestamp_ns {
                taken = entry.timestamp_ns..timestamp_ns.saturating_add(1);
            }
        }
        pieces
    }
}

/// Replaces the characters that a name cannot have with `_`.
fn valid_name(name: &str) -> String {
    let valid = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
    let mut name: String = name.chars().map(valid).collect();
    // A name that begins with `__` would not be sent.
    if name.is_empty() || name.starts_with("__") || name.starts_with(|c: char| c.is_ascii_digit()) {
        name.insert_str(0, "key_");
    }
    name.truncate(NAME_BYTES_MAX);
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits {
        line_bytes: 8,
        has_external_labels: false,
    };

    fn apply(labels: &[(&str, &str)], entries: Vec<LogEntry>) -> LogStream {
        let streams = vec![LogStream {
            labels: Labels::new(labels.iter().copied()),
            entries,
        }];
        LIMITS
            .apply(&LogBatch {
                streams,
                ..LogBatch::default()
            })
            .streams[0]
            .clone()
    }

    #[test]
    fn long_lines_become_pieces_that_loki_tells_apart() {
        let lines = [
            (5, "xxxxxxxxxxxxxxxx"),
            (6, "xxxxxxxx"),
            (20, "1234567é"),
            (30, ""),
        ];
        let pieces = [
            (5, "xxxxxxxx"),
            (6, "xxxxxxxx"),
            (7, "xxxxxxxx"),
            (20, "1234567"),
            (21, "é"),
            (30, ""),
        ];
        let entry = |(time, text): (i64, &'static str)| LogEntry::new(time, text);
        assert_eq!(
            apply(&[("a", "b")], lines.map(entry).into()).entries,
            pieces.map(entry)
        );
    }

    #[test]
    fn labels_get_names_and_lengths_that_loki_takes() {
        let check = |labels: &[(&str, &str)], expected: &[(&str, &str)]| {
            assert_eq!(
                apply(labels, Vec::new()).labels,
                Labels::new(expected.iter().copied())
            );
        };
        check(
            &[("sd_2636.1_source-address", "a"), ("1st", "b")],
            &[("sd_2636_1_source_address", "a"), ("key_1st", "b")],
        );
        check(&[("a.b", "1"), ("a_b", "2")], &[("a_b", "2")]);
        check(&[("a", &"é".repeat(1025))], &[("a", &"é".repeat(1024))]);
        check(
            &[("__tenant_id__", "t")],
            &[("__tenant_id__", "t"), UNKNOWN],
        );
    }
}
