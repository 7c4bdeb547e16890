//! The `logging` block, and the subscriber that writes the agent's own log to standard error.

pub(crate) mod forward;
mod lines;
mod listing;
mod modules;
mod repeats;

use std::collections::{BTreeMap, VecDeque};
use std::sync::{LazyLock, Mutex};

use anyhow::Context;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Layer as _, SubscriberExt};
use tracing_subscriber::{Registry, reload};

use self::lines::Lines;
use self::repeats::Repeats;
use alloy_component::LogsReceiver;
use alloy_config::{Body, ConversionError, Decode, FromValue, Value};

/// The number of recent bytes of the log that are kept for support bundles.
const RECENT_BYTES: usize = 256 << 10;

/// The arguments of the `logging` block.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Logging {
    level: Level,
    levels: BTreeMap<String, Level>,
    format: Format,
    /// True if the lines also go to other components.
    is_forwarded: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Level {
    Error,
    Warn,
    #[default]
    Info,
    Debug,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Format {
    #[default]
    Logfmt,
    Json,
}

impl FromValue for Level {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("error", Level::Error),
            ("warn", Level::Warn),
            ("info", Level::Info),
            ("debug", Level::Debug),
        ];
        ConversionError::one_of(value, &choices)
    }
}

impl FromValue for Format {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        ConversionError::one_of(value, &[("logfmt", Format::Logfmt), ("json", Format::Json)])
    }
}

impl From<Level> for LevelFilter {
    fn from(level: Level) -> Self {
        match level {
            Level::Error => LevelFilter::ERROR,
            Level::Warn => LevelFilter::WARN,
            Level::Info => LevelFilter::INFO,
            Level::Debug => LevelFilter::DEBUG,
        }
    }
}

impl Decode for Logging {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::only(
            body,
            "destination",
            "stderr".to_owned(),
            "only \"stderr\" is supported",
        );
        // The component `forward::Forwarding` sends the lines.
        let _: Vec<LogsReceiver> = body.optional("write_to", Vec::new());
        let levels: BTreeMap<String, Level> = body.optional("levels", BTreeMap::new());
        let is_module = |name: &str| {
            name.split("::").all(|part| {
                !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
            })
        };
        if let Some(name) = levels.keys().find(|name| !is_module(name)) {
            body.error_at(
                "levels",
                format!("{name:?} is not a module, such as \"alloy_bin::outbox\""),
            );
        }
        Logging {
            level: body.optional("level", Level::default()),
            levels,
            format: body.optional("format", Format::default()),
            is_forwarded: body.has("write_to"),
        }
    }
}

/// The agent's own log. There is one per process.
pub struct Logs {
    change: Box<dyn Fn(&Logging) + Send + Sync>,
}

static REPEATS: LazyLock<Repeats> = LazyLock::new(Repeats::default);
static RECENT: Mutex<VecDeque<u8>> = Mutex::new(VecDeque::new());

impl Logs {
    /// Starts the log.
    pub fn start(logging: &Logging) -> anyhow::Result<Logs> {
        let (levels, change_levels) = reload::Layer::new(filter(logging));
        let lines = Lines::new(logging.format);
        let layer = tracing_subscriber::fmt::layer()
            .event_format(lines.clone())
            .with_writer(|| Writer);
        let listing = listing::Listing.with_filter(LevelFilter::WARN);
        let subscriber = Registry::default()
            .with(layer.with_filter(levels))
            .with(listing);
        tracing::subscriber::set_global_default(subscriber)
            .context("the log is started already")?;
        forward::switch(logging.is_forwarded);
        let change = move |logging: &Logging| {
            lines.change(logging.format);
            // An error would mean that the subscriber is gone, but it is never removed.
            let _ = change_levels.reload(filter(logging));
            forward::switch(logging.is_forwarded);
        };
        Ok(Logs {
            change: Box::new(change),
        })
    }

    /// Changes the level and the format.
    pub fn change(&self, logging: &Logging) {
        (self.change)(logging);
    }

    /// Reports the log lines that were suppressed because there were too many of them. Call it
    /// every few seconds.
    pub fn tell_repeats(&self) {
        REPEATS.tell();
    }

    /// Returns the last lines of the log. The first one is complete.
    pub fn recent() -> String {
        let recent = RECENT.lock().expect("no code panics while holding it");
        let bytes: Vec<u8> = recent.iter().copied().collect();
        let is_cut = bytes.len() >= RECENT_BYTES;
        let begin = if is_cut {
            bytes
                .iter()
                .position(|byte| *byte == b'\n')
                .map_or(0, |at| at + 1)
        } else {
            0
        };
        String::from_utf8_lossy(&bytes[begin..]).into_owned()
    }
}

/// Returns the filter with the levels of all modules.
fn filter(logging: &Logging) -> Targets {
    let level = LevelFilter::from(logging.level);
    // Libraries log only warnings and errors: at debug level, the HTTP client alone writes three
    // lines for each request.
    let levels = modules::levels(logging.level, &logging.levels);
    Targets::new()
        .with_default(level.min(LevelFilter::WARN))
        .with_targets(
            levels
                .into_iter()
                .map(|(path, level)| (path, LevelFilter::from(level))),
        )
}

/// Adds bytes to the recent ones. The buffer is a ring, which uses all its capacity in turn, so it must not outgrow the limit.
fn keep_last(recent: &mut VecDeque<u8>, bytes: &[u8]) {
    let bytes = &bytes[bytes.len().saturating_sub(RECENT_BYTES)..];
    recent.drain(..(recent.len() + bytes.len()).saturating_sub(RECENT_BYTES));
    recent.reserve_exact(RECENT_BYTES - recent.len());
    recent.extend(bytes);
}

/// Writes to standard error, and keeps the last bytes.
struct Writer;

impl std::io::Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        keep_last(
            &mut RECENT.lock().expect("no code panics while holding it"),
            bytes,
        );
        forward::keep(bytes);
        std::io::stderr().write_all(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        std::io::stderr().flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_bytes_are_kept_in_no_more_memory_than_they_need() {
        let all = Vec::from_iter((0..3 * RECENT_BYTES).map(|place| (place % 251) as u8));
        for line_bytes in [110, 2 * RECENT_BYTES] {
            let mut recent = VecDeque::new();
            for line in all.chunks(line_bytes) {
                keep_last(&mut recent, line);
            }
            assert!(recent.iter().eq(&all[2 * RECENT_BYTES..]));
            assert_eq!(recent.capacity(), RECENT_BYTES);
        }
    }
}
