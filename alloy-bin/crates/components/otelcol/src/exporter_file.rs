//! `otelcol.exporter.file`: writes messages to a file, one line of JSON for each.

use std::fs::{File, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_collector::DebugMetrics;
use alloy_component::{
    Component, ConsumeError, Consumer, Context, ExportType, OtelConsumer, export,
};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::OtlpBatch;
use alloy_otlp_core::{join_equal_resources, otlp_to_json};
use alloy_system::Flow;

/// The arguments of `otelcol.exporter.file`.
#[derive(Debug, Clone, PartialEq)]
pub struct Arguments {
    path: PathBuf,
    appends: bool,
    /// `None`: the file grows without a limit.
    rotation: Option<Rotation>,
}

/// The block `rotation`.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Rotation {
    bytes_max: u64,
    files_max: usize,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        let at_once = "a message is written before it is acknowledged";
        alloy_config::ignore_with_warning(body, &[("flush_interval", at_once)]);
        alloy_config::only(
            body,
            "format",
            "json".to_owned(),
            "only \"json\" is supported here",
        );
        alloy_config::refused(
            body,
            &[("compression", "compress rotated files with another program")],
        );
        body.unsupported(
            &["group_by"],
            "use one exporter for each file, behind otelcol.processor.filter",
        );
        body.unsupported(
            &["encoding", "compression_params"],
            "format and compression alone decide how a file is written; remove it",
        );
        let path: String = body.required("path");
        let rotation = if body.has("rotation") {
            Rotation::of_object(body)
        } else {
            body.block("rotation")
        };
        Arguments {
            path: path.into(),
            appends: body.optional("append", false),
            rotation,
        }
    }
}

impl Decode for Rotation {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::only(
            body,
            "max_days",
            0_u64,
            "files are removed by their number: set max_backups",
        );
        alloy_config::ignore_with_warning(
            body,
            &[("localtime", "rotated files have numbers, not times")],
        );
        let megabytes: u32 = body.optional("max_megabytes", 100);
        let files: usize = body.optional("max_backups", 100);
        // As in Alloy, zero stands for the default size, and for all files.
        Rotation {
            bytes_max: u64::from(if megabytes == 0 { 100 } else { megabytes }) << 20,
            files_max: if files == 0 { usize::MAX } else { files },
        }
    }
}

impl Rotation {
    /// Reads the form `rotation = { ... }`.
    fn of_object(body: &mut Body<'_>) -> Option<Rotation> {
        let fields: std::collections::BTreeMap<String, u64> =
            body.optional("rotation", Default::default());
        const NAMES: [&str; 2] = ["max_megabytes", "max_backups"];
        if let Some(name) = fields.keys().find(|name| !NAMES.contains(&name.as_str())) {
            body.error_at(
                "rotation",
                format!("only the fields {NAMES:?} are supported here, got {name:?}"),
            );
        }
        let [megabytes, files] = NAMES.map(|name| fields.get(name).copied().unwrap_or(100));
        (!fields.is_empty()).then_some(Rotation {
            bytes_max: megabytes.max(1) << 20,
            files_max: files as usize,
        })
    }
}

/// The component `otelcol.exporter.file`.
pub struct ExporterFile {
    arguments: Arguments,
    writer: Arc<Writer>,
}

struct Writer {
    id: Arc<str>,
    arguments: Arguments,
    file: Arc<Mutex<Open>>,
}

/// The open file, with its size.
struct Open {
    file: File,
    bytes: u64,
    /// True until the content of an earlier start is removed. A component that never runs must not remove it.
    is_old: bool,
}

impl Open {
    fn new(path: &Path, appends: bool) -> std::io::Result<Self> {
        let file = OpenOptions::new().create(true).append(true).open(path)?;
        let bytes = file.metadata()?.len();
        Ok(Open {
            file,
            bytes,
            is_old: !appends,
        })
    }

    fn begin(&mut self) -> std::io::Result<()> {
        if self.is_old {
            self.file.set_len(0)?;
            (self.bytes, self.is_old) = (0, false);
        }
        Ok(())
    }

    /// Writes a line. If that fails, nothing of it stays.
    fn write(&mut self, line: &[u8], arguments: &Arguments) -> std::io::Result<()> {
        self.begin()?;
        let rotation = arguments
            .rotation
            .filter(|rotation| self.bytes + line.len() as u64 > rotation.bytes_max);
        if let Some(rotation) = rotation.filter(|_| self.bytes > 0) {
            rotate(&arguments.path, rotation.files_max)?;
            // The new file has nothing that has to be removed.
            *self = Open::new(&arguments.path, true)?;
        }
        if let Err(error) = self.file.write_all(line) {
            self.file.set_len(self.bytes)?;
            return Err(error);
        }
        self.bytes += line.len() as u64;
        Ok(())
    }
}

/// Renames `a.json` to `a.json.1`, and so on. The last file is removed.
fn rotate(path: &Path, files_max: usize) -> std::io::Result<()> {
    let numbered = |number: usize| {
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".{number}"));
        PathBuf::from(name)
    };
    let last = (1..=files_max)
        .find(|number| !numbered(*number).exists())
        .unwrap_or(files_max);
    for number in (1..last).rev() {
        std::fs::rename(numbered(number), numbered(number + 1))?;
    }
    if files_max == 0 {
        std::fs::remove_file(path)
    } else {
        std::fs::rename(path, numbered(1))
    }
}

#[async_trait]
impl Component for ExporterFile {
    const NAME: &'static str = "otelcol.exporter.file";
    const EXPORTS: &'static [ExportType] = &[("input", export::otel_consumer)];
    const FLOW: Flow = Flow::Ends;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let open = Open::new(&arguments.path, arguments.appends);
        let open = open.with_context(|| format!("cannot write {}", arguments.path.display()))?;
        let file = Arc::new(Mutex::new(open));
        let writer = Arc::new(Writer {
            id: context.id,
            arguments: arguments.clone(),
            file,
        });
        context
            .exports
            .set("input", Value::from(writer.clone() as OtelConsumer));
        Ok(ExporterFile { arguments, writer })
    }

    async fn run(&self, stop: CancellationToken) {
        if let Err(error) = self
            .writer
            .file
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .begin()
        {
            tracing::warn!(component_id = &*self.writer.id, %error, "cannot truncate the output file");
        }
        stop.cancelled().await;
        self.writer.durable().await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(arguments == self.arguments, "another file has to be opened");
        Ok(())
    }
}

#[async_trait]
impl Consumer<OtlpBatch> for Writer {
    async fn consume(&self, batch: &OtlpBatch) -> Result<(), ConsumeError> {
        let (batch, arguments, file) = (batch.clone(), self.arguments.clone(), self.file.clone());
        let write = move || {
            let line = otlp_to_json(&join_equal_resources(&batch)) + "\n";
            file.lock()
                .unwrap_or_else(PoisonError::into_inner)
                .write(line.as_bytes(), &arguments)
        };
        let written = tokio::task::spawn_blocking(write).await;
        let written = written.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()));
        written.map_err(|error| ConsumeError::Full {
            by: self.id.to_string(),
            reason: format!("cannot write {}: {error}", self.arguments.path.display()),
        })
    }

    async fn durable(&self) {
        let file = self.file.clone();
        let sync = move || {
            file.lock()
                .unwrap_or_else(PoisonError::into_inner)
                .file
                .sync_data()
        };
        if let Ok(Err(error)) = tokio::task::spawn_blocking(sync).await {
            tracing::warn!(component_id = &*self.id, %error, "cannot sync the output file");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_tools::{decode, span};

    #[test]
    fn files_are_rotated_and_the_oldest_is_removed() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.json");
        std::fs::write(&path, "old\n").unwrap();
        let arguments = Arguments {
            path: path.clone(),
            appends: true,
            rotation: Some(Rotation {
                bytes_max: 10,
                files_max: 2,
            }),
        };
        let mut open = Open::new(&path, true).unwrap();
        for line in ["one\n", "two\n", "three\n", "four is long\n", "five\n"] {
            open.write(line.as_bytes(), &arguments).unwrap();
        }
        let read = |name: &str| std::fs::read_to_string(folder.path().join(name)).unwrap();
        assert_eq!(
            [read("a.json"), read("a.json.1"), read("a.json.2")],
            ["five\n", "four is long\n", "two\nthree\n"]
        );
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 3);
        let mut again = Open::new(&path, false).unwrap();
        assert_eq!(
            read("a.json"),
            "five\n",
            "nothing is removed before the component runs"
        );
        again.begin().unwrap();
        assert_eq!(read("a.json"), "");
    }

    #[test]
    fn the_rotation_is_a_block_or_an_object() {
        let rotation = |text: &str| {
            decode::<Arguments>(&format!("path = \"a\"\n{text}"))
                .unwrap()
                .rotation
        };
        let small = Some(Rotation {
            bytes_max: 2 << 20,
            files_max: 100,
        });
        assert_eq!(rotation("rotation { max_megabytes = 2 }"), small);
        assert_eq!(rotation("rotation = { max_megabytes = 2 }"), small);
        assert_eq!(
            rotation("rotation { max_backups = 0 }").unwrap().files_max,
            usize::MAX
        );
        assert_eq!(rotation(""), None);
    }

    #[tokio::test]
    async fn a_message_is_a_line() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.json");
        let arguments: Arguments =
            decode(&format!("path = {:?}", path.display().to_string())).unwrap();
        let file = Arc::new(Mutex::new(Open::new(&path, false).unwrap()));
        let writer = Writer {
            id: "test".into(),
            arguments,
            file,
        };
        writer.consume(&span(r#""name":"a""#)).await.unwrap();
        writer.consume(&span(r#""name":"b""#)).await.unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        let line = |name| {
            format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{{"name":"{name}"}}]}}]}}]}}"#)
        };
        assert_eq!(text, format!("{}\n{}\n", line("a"), line("b")));
    }
}
