//! `local.file`: exports the text of a file, and follows its changes.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_trait::async_trait;

use alloy_component::files::FolderNotices;
use alloy_component::{ExportType, Source, export, text_value};
use alloy_config::{Body, ConversionError, Decode, Value, decode_text, positive};
use alloy_formats::telemetry::{Page, write_metrics};

/// The maximum size of a file in bytes.
const FILE_BYTES_MAX: u64 = 8 << 20;
/// The time that a writer gets to finish after a notification.
const SETTLE: Duration = Duration::from_millis(250);

/// The arguments of the block.
pub struct Arguments {
    filename: PathBuf,
    is_secret: bool,
    poll_frequency: Duration,
    /// True if notifications from the kernel are used in addition to polling.
    is_notified: bool,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let detectors = [("fsnotify", true), ("poll", false)];
        let detector: Value = body.optional("detector", "fsnotify".into());
        Arguments {
            filename: body.required::<String>("filename").into(),
            is_secret: body.optional("is_secret", false),
            poll_frequency: positive(body, "poll_frequency", Duration::from_secs(60)),
            is_notified: ConversionError::one_of(&detector, &detectors).unwrap_or_else(|_| {
                body.error_at("detector", "must be \"fsnotify\" or \"poll\"");
                true
            }),
        }
    }
}

/// The file. `Polled` reads it repeatedly and exports the text.
#[derive(Default)]
pub struct File {
    /// The notifications, or `None` if the system has no more of them.
    notices: OnceLock<Option<FolderNotices>>,
}

#[async_trait]
impl Source for File {
    const NAME: &'static str = "local.file";
    const EXPORT: ExportType = ("content", export::anything);
    type Arguments = Arguments;

    fn poll_frequency(arguments: &Arguments) -> Duration {
        arguments.poll_frequency
    }

    async fn read(&self, arguments: &Arguments) -> anyhow::Result<Value> {
        let Arguments {
            filename,
            is_secret,
            is_notified,
            ..
        } = arguments;
        if *is_notified && let Some(notices) = self.notices() {
            // The folders are watched before the file is read, so that no change is missed. A link
            // may lead elsewhere by now.
            notices.watch(filename);
        }
        let path = filename.clone();
        let text = tokio::task::spawn_blocking(move || read(&path)).await?;
        let text = text.with_context(|| format!("cannot read {}", filename.display()))?;
        // Most editors end a file with a line break, which is no part of a password.
        let text = if *is_secret {
            text.trim_end_matches(['\r', '\n'])
        } else {
            &text
        };
        Ok(text_value(text, *is_secret))
    }

    async fn changed(&self, arguments: &Arguments) {
        match self.notices().filter(|_| arguments.is_notified) {
            Some(notices) => notices.next().await,
            None => std::future::pending().await,
        }
        tokio::time::sleep(SETTLE).await;
    }

    fn collect(&self, page: &mut Page, read_s: u64) {
        write_metrics! { page,
            /// Unix time of the last successful read.
            gauge("local_file_timestamp_last_accessed_unix_seconds") = read_s,
        }
    }
}

impl File {
    fn notices(&self) -> Option<&FolderNotices> {
        let new = || FolderNotices::new().ok();
        self.notices.get_or_init(new).as_ref()
    }
}

/// Reads a text file with any byte-order mark. This function blocks.
fn read(path: &Path) -> anyhow::Result<String> {
    // Opening a pipe would wait for a writer.
    ensure!(
        std::fs::metadata(path)?.is_file(),
        "it is not a regular file"
    );
    let mut bytes = Vec::new();
    std::fs::File::open(path)?
        .take(FILE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() as u64 <= FILE_BYTES_MAX,
        "it has more than {FILE_BYTES_MAX} bytes"
    );
    let text =
        decode_text(&bytes).context("it is neither UTF-8 nor UTF-16 with a byte-order mark")?;
    Ok(text.into_owned())
}

#[cfg(test)]
mod tests;
