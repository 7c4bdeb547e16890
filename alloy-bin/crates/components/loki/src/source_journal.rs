//! `loki.source.journal`: reads entries of systemd's journal with `journalctl`, each entry once.
//!
//! The files of the journal are read by the program that comes with the system. It knows their
//! newest format, its indexes and compressions, and it follows the files across rotations. Its
//! output, the export format, is stable and documented.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use self::child::Journalctl;
use self::entries::Entry;
use self::lines::Shape;
use alloy_component::log_source::{LineQueue, Release};
use alloy_component::{Component, Context, ExportType, Fanout, Health, LogsReceiver};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{Collect, LogBatch, Page, metrics};
use alloy_relabel::Rules;
use alloy_tailing::{alloy_file, legacy_entries};

mod child;
pub mod cursor;
mod entries;
mod lines;

/// The interval at which a changed cursor is saved.
const SAVE_EVERY: Duration = Duration::from_secs(1);

/// The maximum time for which the last save waits until the receivers have made all entries
/// durable. If it is not enough, some entries are sent again, unchanged.
const LAST_SAVE_MAX: Duration = Duration::from_secs(10);

/// The maximum time for which a stop waits until the receivers accept the lines that were held back. If it is not enough,
/// they are read again.
const LAST_BATCH_MAX: Duration = Duration::from_secs(2);

/// The wait before `journalctl` is started again: it doubles from the first to the last of these
/// values.
const RESTART: std::ops::Range<Duration> = Duration::from_secs(1)..Duration::from_secs(30);

/// The arguments of the `loki.source.journal` block.
#[derive(Clone)]
pub struct Arguments {
    /// The receivers of the lines.
    pub forward_to: Vec<LogsReceiver>,
    /// The entries that are read.
    pub selection: Selection,
    /// The conversion of entries to lines.
    pub shape: Shape,
    /// The place where another program has saved its cursor.
    pub legacy_position: Option<LegacyPosition>,
}

/// The entries that are read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Selection {
    /// The folder of the journal, or `None` for the system's own journal.
    pub path: Option<PathBuf>,
    /// Conditions of the form `FIELD=value`, which must all be met.
    pub matches: Vec<String>,
    /// The maximum age of an entry if there is no cursor yet.
    pub max_age: Duration,
}

/// The place where another program has saved its cursor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LegacyPosition {
    /// The positions file of that program.
    pub file: PathBuf,
    /// The name of the job in that program's configuration.
    pub name: String,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let path: String = body.optional("path", String::new());
        let matches: String = body.optional("matches", String::new());
        let matches: Vec<String> = matches.split_whitespace().map(str::to_owned).collect();
        let is_field = |name: &str| {
            !name.is_empty()
                && name
                    .bytes()
                    .all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == b'_')
        };
        for one in &matches {
            if !one.split_once('=').is_some_and(|(name, _)| is_field(name)) {
                body.error_at(
                    "matches",
                    format!(
                        "{one:?} is no FIELD=value; all of them must be so, there is no \"or\""
                    ),
                );
            }
        }
        let max_age = body.optional("max_age", Duration::from_secs(7 * 3600));
        let rules: Option<Arc<Rules>> = body.optional("relabel_rules", None);
        Arguments {
            forward_to: body.required("forward_to"),
            selection: Selection {
                path: (!path.is_empty()).then(|| path.into()),
                matches,
                max_age,
            },
            shape: Shape {
                is_json: body.optional("format_as_json", false),
                labels: body.optional("labels", BTreeMap::new()),
                rules: rules.map(|rules| Rules::clone(&rules)).unwrap_or_default(),
            },
            legacy_position: body.block("legacy_position"),
        }
    }
}

impl Decode for LegacyPosition {
    fn decode(body: &mut Body<'_>) -> Self {
        LegacyPosition {
            file: body.required::<String>("file").into(),
            name: body.required("name"),
        }
    }
}

/// The `loki.source.journal` component.
pub struct SourceJournal {
    base: Base,
    arguments: watch::Sender<Arc<Arguments>>,
}

#[derive(Clone)]
struct Base {
    id: Arc<str>,
    storage: PathBuf,
    health: Health,
    metrics: Arc<Metrics>,
}

metrics! {
    #[derive(Default)]
    struct Metrics {
        /// Entries that were forwarded.
        lines: AtomicU64 = counter("loki_source_journal_target_lines_total"),
        /// Entries without a message.
        without_message: AtomicU64 = counter("loki_source_journal_target_parsing_errors_total"),
        /// How often journalctl was started again.
        restarts: AtomicU64 = counter("loki_source_journal_restarts_total"),
        /// Cursors that could not be saved or read.
        cursor_errors: AtomicU64 = counter("loki_source_journal_cursor_errors_total"),
    }
}

#[async_trait]
impl Component for SourceJournal {
    const NAME: &'static str = "loki.source.journal";
    const EXPORTS: &'static [ExportType] = &[];

    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Context {
            id,
            storage,
            health,
            ..
        } = context;
        check_legacy(&storage, arguments.legacy_position.as_ref())?;
        let base = Base {
            id,
            storage,
            health,
            metrics: Arc::default(),
        };
        Ok(SourceJournal {
            base,
            arguments: watch::Sender::new(Arc::new(arguments)),
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let mut arguments = self.arguments.subscribe();
        let mut wait = RESTART.start;
        while !stop.is_cancelled() {
            let now = arguments.borrow_and_update().clone();
            let mut reading = Reading::new(self.base.clone(), now).await;
            let begun = Instant::now();
            let end = tokio::select! {
                () = stop.cancelled() => End::Asked,
                _ = arguments.changed() => End::Asked,
                error = reading.read() => End::Failed(error),
            };
            reading.finish().await;
            let End::Failed(error) = end else { continue };
            self.base.metrics.restarts.fetch_add(1, Relaxed);
            self.base
                .health
                .unhealthy(format!("cannot read the journal: {error}"));
            tracing::warn!(component_id = %self.base.id, %error, "cannot read the journal, trying again");
            wait = if begun.elapsed() > RESTART.end {
                RESTART.start
            } else {
                (wait * 2).min(RESTART.end)
            };
            tokio::select! {
                () = stop.cancelled() => {}
                () = tokio::time::sleep(wait) => {}
            }
        }
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        self.arguments.send_replace(Arc::new(arguments));
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.base.metrics.collect(page);
    }
}

enum End {
    /// The component has to stop, or has new arguments.
    Asked,
    Failed(io::Error),
}

/// One run of `journalctl`.
struct Reading {
    base: Base,
    arguments: Arc<Arguments>,
    fanout: Fanout<LogBatch>,
    queue: LineQueue<Arc<str>>,
    /// True from taking a batch out of the queue until the receivers have accepted it.
    is_delivering: bool,
    /// The receivers have accepted all entries up to this one.
    cursor: Option<String>,
    /// The cursor that was saved last.
    saved: Option<String>,
    save: Option<JoinHandle<io::Result<()>>>,
}

impl Reading {
    async fn new(base: Base, arguments: Arc<Arguments>) -> Self {
        let (folder, legacy) = (base.storage.clone(), arguments.legacy_position.clone());
        let id = base.id.clone();
        let log = move |error: &io::Error| {
            tracing::error!(component_id = %id, %error, "the cursor is lost, beginning at max_age");
        };
        let load = move || match cursor::load(&folder)? {
            None => inherited_cursor(&folder, legacy.as_ref()).inspect_err(log),
            saved => Ok(saved),
        };
        let cursor = match tokio::task::spawn_blocking(load).await {
            Ok(Ok(cursor)) => cursor,
            _ => {
                base.metrics.cursor_errors.fetch_add(1, Relaxed);
                None
            }
        };
        let fanout = Fanout::new(arguments.forward_to.clone());
        let queue = LineQueue::new(twox_hash::XxHash64::oneshot(0, base.id.as_bytes()));
        Reading {
            base,
            arguments,
            fanout,
            queue,
            is_delivering: false,
            saved: cursor.clone(),
            cursor,
            save: None,
        }
    }

    /// Reads until an error occurs. Cancelling it is safe: entries that were not accepted are read
    /// again.
    async fn read(&mut self) -> io::Error {
        let started = Journalctl::start(&self.arguments.selection, self.cursor.as_deref());
        let mut journalctl = match started {
            Ok(journalctl) => journalctl,
            Err(error) => return error,
        };
        let mut save_at = Instant::now() + SAVE_EVERY;
        let mut delivered = self.cursor.clone();
        loop {
            let deadline = self.queue.deadline();
            let entries = tokio::select! {
                entries = journalctl.entries.recv() => entries,
                () = tokio::time::sleep_until(deadline.unwrap_or(save_at)), if deadline.is_some() => Some(Ok(Vec::new())),
                () = tokio::time::sleep_until(save_at) => {
                    self.base.health.ok();
                    self.start_save().await;
                    save_at = Instant::now() + SAVE_EVERY;
                    continue;
                }
            };
            match entries {
                Some(Ok(entries)) => {
                    entries
                        .iter()
                        .for_each(|entry| self.add(entry, &mut delivered));
                    self.deliver(Release::Finished).await;
                }
                Some(Err(error)) => return error,
                None => return io::Error::other("journalctl has ended"),
            }
            if Instant::now() >= save_at {
                self.start_save().await;
                save_at = Instant::now() + SAVE_EVERY;
            }
        }
    }

    /// Adds an entry to the queue, unless it is the one at which reading has begun. `delivered` is its cursor.
    fn add(&mut self, entry: &Entry, delivered: &mut Option<String>) {
        let is_it = |delivered: &mut String| {
            entry
                .cursor()
                .is_some_and(|own| cursor::is_same_entry(own, delivered))
        };
        if delivered.take_if(is_it).is_some() {
            return self.queue.skip(entry.timestamp_ns().unwrap_or_default());
        }
        if entry.message().is_none() && !self.arguments.shape.is_json {
            self.base.metrics.without_message.fetch_add(1, Relaxed);
        }
        lines::push(&self.arguments.shape, &self.base.id, entry, &mut self.queue);
    }

    async fn deliver(&mut self, release: Release) {
        let Base {
            metrics, health, ..
        } = &self.base;
        let refused = |error: &alloy_component::ConsumeError| {
            health.unhealthy(format!("the journal is not read on: {error}"));
        };
        if let Some(batch) = self.queue.take(&self.fanout, release) {
            self.is_delivering = true;
            self.fanout.deliver(&batch, refused).await;
            self.is_delivering = false;
            metrics.lines.fetch_add(batch.len() as u64, Relaxed);
        }
        if let Some(cursor) = self.queue.position() {
            self.cursor = Some(cursor.to_string());
        }
    }

    /// Saves the cursor once its entries are durable, unless another save is in progress.
    async fn start_save(&mut self) {
        if self.save.as_ref().is_some_and(|save| !save.is_finished()) {
            return;
        }
        self.end_save().await;
        if self.cursor == self.saved {
            return;
        }
        let (fanout, folder, cursor) = (
            self.fanout.clone(),
            self.base.storage.clone(),
            self.cursor.clone(),
        );
        self.saved.clone_from(&cursor);
        self.save = cursor.map(|cursor| {
            alloy_system::spawn(async move {
                // IMPORTANT: after a power loss, the saved cursor must not be ahead of the
                // receivers' logs.
                fanout.durable().await;
                let save = tokio::task::spawn_blocking(move || cursor::save(&folder, &cursor));
                save.await.map_err(io::Error::other).and_then(|saved| saved)
            })
        });
    }

    async fn end_save(&mut self) {
        let Some(save) = self.save.take() else { return };
        if let Err(error) = save.await.map_err(io::Error::other).and_then(|saved| saved) {
            self.saved = None;
            if self.base.metrics.cursor_errors.fetch_add(1, Relaxed) == 0 {
                tracing::error!(component_id = %self.base.id, %error, "cannot save the cursor, trying again");
            }
            self.base
                .health
                .unhealthy(format!("cannot save the cursor: {error}"));
        }
    }

    async fn finish(mut self) {
        // After a delivery that was interrupted, the cursor must stay before its lines.
        if !self.is_delivering {
            let _ = tokio::time::timeout(LAST_BATCH_MAX, self.deliver(Release::All)).await;
        }
        let last_save = async {
            self.end_save().await;
            self.start_save().await;
            self.end_save().await;
        };
        if tokio::time::timeout(LAST_SAVE_MAX, last_save)
            .await
            .is_err()
        {
            // The save could overwrite the cursor that the component's next instance has saved.
            if let Some(save) = self.save.take() {
                save.abort();
            }
        }
    }
}

/// Refuses positions of another program that are needed but cannot be read: without them, entries
/// would be sent again. If the file does not exist, that program never ran here.
fn check_legacy(storage: &Path, legacy: Option<&LegacyPosition>) -> anyhow::Result<()> {
    if cursor::exists(storage) {
        return Ok(());
    }
    let Err(error) = inherited_cursor(storage, legacy) else {
        return Ok(());
    };
    let (what, path, remove) = match (alloy_file(storage), legacy) {
        (None, Some(legacy)) => ("the legacy_position", legacy.file.clone(), "the block"),
        (path, _) => ("Alloy's position", path.unwrap_or_default(), "it"),
    };
    Err(anyhow::anyhow!(
        "cannot read {what} in {}: {error}; without it entries would be sent again: make the file readable, mend it, \
         or remove {remove}",
        path.display()
    ))
}

/// Returns the cursor of another program. Alloy's file in the component's folder has priority, and has one cursor.
fn inherited_cursor(storage: &Path, legacy: Option<&LegacyPosition>) -> io::Result<Option<String>> {
    match (alloy_file(storage), legacy) {
        (Some(path), _) => Ok(legacy_entries(&path)?
            .into_values()
            .find(|cursor| !cursor.is_empty())),
        (None, Some(legacy)) => legacy_cursor(legacy),
        (None, None) => Ok(None),
    }
}

fn legacy_cursor(legacy: &LegacyPosition) -> io::Result<Option<String>> {
    let mut entries = match legacy_entries(&legacy.file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        entries => entries?,
    };
    let own = format!("cursor-{}", legacy.name);
    Ok(entries
        .remove(&own)
        .or_else(|| entries.remove(&legacy.name)))
}

/// Entries that were read together, or the reason why there are no more.
type Entries = mpsc::Receiver<io::Result<Vec<Entry>>>;

#[cfg(test)]
mod tests;
