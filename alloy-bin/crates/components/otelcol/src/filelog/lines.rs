//! Takes the lines of a file, and hands them on as OTLP.

use std::borrow::Cow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use encoding_rs::UTF_8;

use super::entry::{Entry, part_of};
use super::evaluate::Template;
use super::message::write_entry;
use super::pipeline::Pipeline;
use crate::multiline::Multiline;
use alloy_collector::Output;
use alloy_component::log_source::Question;
use alloy_component::{ConsumeError, Consumer, Unfinished};
use alloy_formats::telemetry::{LogBatch, OtlpBatch, Page, Signal, write_metrics};
use alloy_otlp_core::{JsonObject, JsonValue, RecordWriter};
use alloy_tailing::is_cri_part;

/// The usual size of a record beside its line.
const RECORD_BYTES: usize = 96;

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
    fn of<'t>(self, path: &'t str) -> JsonObject<'t> {
        let name = |path: Cow<'t, str>| part_of(&path, path.rsplit('/').next().unwrap_or_default());
        let resolved = (self.resolved_name || self.resolved_path).then(|| {
            // A file that is gone keeps the path at which it was found.
            let resolved = std::fs::canonicalize(Path::new(path));
            resolved.map_or_else(
                |_| path.to_owned(),
                |path| path.to_string_lossy().into_owned(),
            )
        });
        let resolved = Cow::from(resolved.unwrap_or_default());
        let all = [
            (self.name, "log.file.name", name(path.into())),
            (self.path, "log.file.path", path.into()),
            (
                self.resolved_name,
                "log.file.name_resolved",
                name(resolved.clone()),
            ),
            (self.resolved_path, "log.file.path_resolved", resolved),
        ];
        all.into_iter()
            .filter(|(is_set, ..)| *is_set)
            .map(|(_, name, value)| (name.into(), JsonValue::String(value)))
            .collect()
    }
}

impl Settings {
    /// Calls `take` with each entry of a batch. Returns the first line that later lines may continue.
    fn entries<'t>(
        &'t self,
        batch: &'t LogBatch,
        mut take: impl FnMut(Entry<'t>),
    ) -> Option<Unfinished> {
        let (mut unfinished, mut index) = (None, 0);
        for stream in &batch.streams {
            let file = self
                .file
                .of(stream.labels.get("filename").unwrap_or_default());
            let mut add = |from, text| {
                if let Some(entry) = self.entry(from, text, &file) {
                    take(entry);
                }
            };
            let lines = stream
                .entries
                .iter()
                .map(|entry| UTF_8.decode_without_bom_handling(&entry.line).0);
            let mut open: Option<(usize, String)> = None;
            for (at, line) in lines.enumerate() {
                let Some(multiline) = &self.multiline else {
                    add(index + at, line);
                    continue;
                };
                if let Some((from, text)) = multiline.push(&mut open, index + at, &line) {
                    add(from, text.into());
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
                add(from, text.into());
            }
            index += stream.entries.len();
        }
        unfinished
    }

    /// Returns a text without the spaces that its entry does not keep.
    fn trimmed<'x>(&self, text: &'x str) -> &'x str {
        const SPACES: [char; 4] = ['\r', '\n', '\t', ' '];
        let text = if self.keeps_leading_spaces {
            text
        } else {
            text.trim_start_matches(SPACES)
        };
        // The end of a part is the middle of a line.
        if self.keeps_trailing_spaces || is_cri_part(text.as_bytes()) {
            text
        } else {
            text.trim_end_matches(SPACES)
        }
    }

    /// Returns the entry of a text, unless it is empty.
    fn entry<'t>(
        &'t self,
        from: usize,
        text: Cow<'t, str>,
        file: &JsonObject<'t>,
    ) -> Option<Entry<'t>> {
        let text = part_of(&text, self.trimmed(&text));
        if text.is_empty() {
            return None;
        }
        let mut entry = Entry {
            body: JsonValue::String(text),
            attributes: file.clone(),
            from,
            ..Entry::default()
        };
        for (name, value) in &self.attributes {
            // An expression that cannot be evaluated gives no attribute.
            let value = value.value(&entry).unwrap_or_default();
            entry.attributes.insert(name, value);
        }
        for (name, value) in &self.resource {
            let value = value.value(&entry).unwrap_or_default();
            entry.resource.insert(name, value);
        }
        Some(entry)
    }
}

impl Reader {
    /// Returns the records of a batch as one message.
    pub(super) fn message(&self, batch: &LogBatch) -> OtlpBatch {
        let lines = batch.streams.iter().flat_map(|stream| &stream.entries);
        let mut writer =
            RecordWriter::with_capacity(lines.map(|entry| entry.line.len() + RECORD_BYTES).sum());
        let mut write = |entry: &Entry<'_>| write_entry(&mut writer, entry, batch.taken_ns);
        let mut run = self.settings.pipeline.run(&mut write);
        self.settings.entries(batch, |entry| run.push(0, entry));
        run.finish();
        writer.finish()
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
        let mut trial = self.settings.pipeline.trial();
        let unfinished = self.settings.entries(batch, |entry| trial.push(0, entry));
        Unfinished::both(unfinished, trial.unfinished())
    }

    async fn flush(&self) {
        self.output.flush().await;
    }
}
