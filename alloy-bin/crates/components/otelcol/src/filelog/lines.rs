//! Takes the lines of a file, and hands them on as OTLP.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Map, Value as Json};

use super::entry::Entry;
use super::evaluate::Template;
use super::message::message;
use super::pipeline::Pipeline;
use crate::multiline::Multiline;
use alloy_collector::Output;
use alloy_component::log_source::Question;
use alloy_component::{ConsumeError, Consumer, Unfinished};
use alloy_formats::telemetry::{LogBatch, OtlpBatch, Page, Signal, write_metrics};
use alloy_tailing::is_cri_part;

/// How entries are made of lines.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) multiline: Option<Multiline>,
    /// The time after which an entry is complete although its end is not known.
    pub(super) flush_period: Duration,
    pub(super) keeps_leading_spaces: bool,
    pub(super) keeps_trailing_spaces: bool,
    pub(super) file: FileAttributes,
    pub(super) attributes: Vec<(String, Template)>,
    pub(super) resource: Vec<(String, Template)>,
    pub(super) pipeline: Pipeline,
}

/// The attributes that name the file.
#[derive(Debug, Clone, Copy)]
pub(super) struct FileAttributes {
    pub(super) name: bool,
    pub(super) path: bool,
    pub(super) resolved_name: bool,
    pub(super) resolved_path: bool,
}

/// The consumer of the lines.
pub(crate) struct Reader {
    pub(super) settings: Arc<Settings>,
    pub(super) output: Output,
}

impl FileAttributes {
    fn of(self, path: &str) -> Map<String, Json> {
        let name = |path: &str| path.rsplit('/').next().unwrap_or_default().to_owned();
        let resolved = (self.resolved_name || self.resolved_path).then(|| {
            // A file that is gone keeps the path at which it was found.
            let resolved = std::fs::canonicalize(Path::new(path));
            resolved.map_or_else(
                |_| path.to_owned(),
                |path| path.to_string_lossy().into_owned(),
            )
        });
        let resolved = resolved.unwrap_or_default();
        let all = [
            (self.name, "log.file.name", name(path)),
            (self.path, "log.file.path", path.to_owned()),
            (
                self.resolved_name,
                "log.file.name_resolved",
                name(&resolved),
            ),
            (
                self.resolved_path,
                "log.file.path_resolved",
                resolved.clone(),
            ),
        ];
        all.into_iter()
            .filter(|(is_set, ..)| *is_set)
            .map(|(_, name, value)| (name.to_owned(), value.into()))
            .collect()
    }
}

impl Settings {
    /// Returns the entries of a batch, and the first line that later lines may continue.
    fn entries(&self, batch: &LogBatch) -> (Vec<Entry>, Option<Unfinished>) {
        let (mut entries, mut unfinished, mut index) = (Vec::new(), None, 0);
        for stream in &batch.streams {
            let file = self
                .file
                .of(stream.labels.get("filename").unwrap_or_default());
            let lines = stream
                .entries
                .iter()
                .map(|entry| String::from_utf8_lossy(&entry.line))
                .enumerate();
            let mut open: Option<(usize, String)> = None;
            for (at, line) in lines {
                let Some(multiline) = &self.multiline else {
                    entries.extend(self.entry(index + at, &line, &file));
                    continue;
                };
                if let Some((from, text)) = multiline.push(&mut open, index + at, &line) {
                    entries.extend(self.entry(from, &text, &file));
                }
            }
            if let Some((from, text)) = open {
                let answer = match Question::current() {
                    Question::LastLine => index + stream.entries.len() - 1,
                    _ => from,
                };
                unfinished = Unfinished::both(
                    unfinished,
                    Some(Unfinished {
                        from: answer,
                        wait: self.flush_period,
                    }),
                );
                entries.extend(self.entry(from, &text, &file));
            }
            index += stream.entries.len();
        }
        (entries, unfinished)
    }

    /// Returns the entry of a text, unless it is empty.
    fn entry(&self, from: usize, text: &str, file: &Map<String, Json>) -> Option<Entry> {
        const SPACES: [char; 4] = ['\r', '\n', '\t', ' '];
        let text = if self.keeps_leading_spaces {
            text
        } else {
            text.trim_start_matches(SPACES)
        };
        // The end of a part is the middle of a line.
        let text = if self.keeps_trailing_spaces || is_cri_part(text.as_bytes()) {
            text
        } else {
            text.trim_end_matches(SPACES)
        };
        if text.is_empty() {
            return None;
        }
        let mut entry = Entry {
            body: text.into(),
            attributes: file.clone(),
            from,
            ..Entry::default()
        };
        for (name, value) in &self.attributes {
            // An expression that cannot be evaluated gives no attribute.
            let value = value.value(&entry).unwrap_or_default();
            entry.attributes.insert(name.clone(), value);
        }
        for (name, value) in &self.resource {
            let value = value.value(&entry).unwrap_or_default();
            entry.resource.insert(name.clone(), value);
        }
        Some(entry)
    }
}

impl Reader {
    /// Returns the records of a batch as one message.
    pub(super) fn message(&self, batch: &LogBatch) -> OtlpBatch {
        let entries = self.settings.pipeline.run(self.settings.entries(batch).0);
        message(&entries, batch.taken_ns)
    }

    /// Writes the number of entries that operators could not handle.
    pub(crate) fn collect(&self, page: &mut Page) {
        for (operator, failures) in self.settings.pipeline.failures() {
            write_metrics! { page,
                /// Entries that an operator could not handle.
                counter("alloy_otelcol_filelog_operator_failures_total", operator = operator) = failures,
            }
        }
    }
}

#[async_trait]
impl Consumer<LogBatch> for Reader {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        let next = self.output.of(Signal::Logs);
        if next.is_empty() {
            return Ok(());
        }
        let message = self.message(batch);
        if message.items == 0 {
            return Ok(());
        }
        // The source repeats a refused batch until it is taken, so consumers that have taken it must not be
        // asked again.
        next.hand_on(&message).await
    }

    async fn durable(&self) {
        self.output.durable().await;
    }

    fn joins(&self) -> bool {
        self.settings.multiline.is_some() || self.settings.pipeline.joins()
    }

    fn unfinished(&self, batch: &LogBatch) -> Option<Unfinished> {
        let (entries, unfinished) = self.settings.entries(batch);
        Unfinished::both(unfinished, self.settings.pipeline.unfinished(entries))
    }

    async fn flush(&self) {
        self.output.flush().await;
    }
}
