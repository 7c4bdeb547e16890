//! The tasks that read the sources of a component, one for each source, such as the logs of containers. Their positions
//! are saved together, and their problems are the component's health.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::positions::Saved;
use crate::{ConsumeError, Context, Fanout, Health};
use alloy_formats::telemetry::{LogBatch, Page, write_metrics};
use alloy_ownership::{Keeper, Sharing};
use alloy_system::{Reason, discard, finished};

/// The interval at which changed positions are saved. After a crash, at most the lines of this time are read again, with
/// the same timestamps.
const SAVE_EVERY: Duration = Duration::from_secs(1);
/// The capacity of the channel for events.
const EVENTS: usize = 1024;
/// The time that the last batch of a reader may wait for a receiver without room. The batch is not lost: the next owner
/// reads it again, or this agent after its next start.
const STOP_PATIENCE: Duration = Duration::from_secs(5);

const NO_TIMESTAMP: Reason = Reason::unused(
    "no_timestamp",
    "a line without a timestamp in the log of a container was left out",
    "Usually it is a message of the kubelet or the engine. The agent logs its text at the level debug.",
);

/// The readers of one component. `P` is the position up to which a source was read.
pub struct Readers<P> {
    component: Arc<str>,
    health: Health,
    /// The sources in the plural, for people.
    sources: &'static str,
    sharing: Sharing,
    fanout: Fanout<LogBatch>,
    metrics: Arc<ReaderMetrics>,
    running: HashMap<u64, Running>,
    tasks: JoinSet<(u64, Option<P>)>,
    events: mpsc::Receiver<(u64, Event<P>)>,
    sender: mpsc::Sender<(u64, Event<P>)>,
    troubles: BTreeMap<u64, String>,
    saved: Saved<P>,
    kept: Vec<String>,
    save_at: Instant,
    /// The keeper that is told of refusals, and their number when it was told last.
    refusals: Option<(Keeper, u64)>,
}

struct Running {
    names: Names,
    stop: CancellationToken,
}

/// The names of a source.
pub struct Names {
    /// The key of its position in the component's file.
    pub saved: String,
    /// The name for people.
    pub title: String,
}

/// An event of a reader.
#[derive(Debug)]
pub enum Event<P> {
    /// The receivers have accepted everything before this position.
    Progress(P),
    /// The reason why the source can't be read at the moment, or `None` if it can be read.
    Trouble(Option<String>),
    /// The reader has ended, with its last position.
    Ended(Option<P>),
}

/// The metrics of the readers.
#[derive(Debug, Default)]
pub struct ReaderMetrics {
    /// The lines that were forwarded.
    pub lines: AtomicU64,
    /// The lines that were left out because they have no time.
    pub unreadable: AtomicU64,
    refused: AtomicU64,
    running: AtomicU64,
    /// Counts the bytes of each source, by which a cluster balances them.
    keeper: std::sync::Mutex<Option<Keeper>>,
}

impl ReaderMetrics {
    /// Writes the metrics of a component that reads the logs of containers: the lines, those left out, the refusals and
    /// the containers, under these names.
    pub fn collect(&self, page: &mut Page, [lines, unreadable, refused, running]: [&str; 4]) {
        write_metrics! { page,
            /// Lines that were forwarded.
            counter(lines) = self.lines,
            /// Lines without a time, left out.
            counter(unreadable) = self.unreadable,
            /// How often a receiver had no room.
            counter(refused) = self.refused,
            /// Containers whose logs are read here.
            gauge(running) = self.running,
        }
    }
}

impl<P: Clone + PartialEq + Serialize + DeserializeOwned + Send + 'static> Readers<P> {
    /// Loads the saved positions. `sources` is the plural of what is read, for people.
    pub fn new(
        context: &Context,
        sources: &'static str,
        sharing: Sharing,
        fanout: Fanout<LogBatch>,
        metrics: Arc<ReaderMetrics>,
    ) -> Self {
        let (saved, _logged) = Saved::load(&context.storage);
        let (sender, events) = mpsc::channel(EVENTS);
        Readers {
            component: context.id.clone(),
            health: context.health.clone(),
            sources,
            sharing,
            fanout,
            metrics,
            running: HashMap::new(),
            tasks: JoinSet::new(),
            events,
            sender,
            troubles: BTreeMap::new(),
            saved,
            kept: Vec::new(),
            save_at: Instant::now() + SAVE_EVERY,
            refusals: None,
        }
    }

    /// Takes over the positions of another program, by key, if this component has never saved its own.
    pub fn take_over(&mut self, load: impl FnOnce() -> Vec<(String, P)>) {
        let positions = if self.saved.is_new() {
            load()
        } else {
            Vec::new()
        };
        if !positions.is_empty() {
            tracing::info!(component_id = %self.component, sources = positions.len(), "took over positions");
        }
        for (key, position) in positions {
            self.saved.set(&key, position);
        }
    }

    /// Returns the position that was saved under this key.
    pub fn position(&self, saved: &str) -> Option<&P> {
        self.saved.get(saved)
    }

    /// Iterates over all saved positions with their keys.
    pub fn positions(&self) -> impl Iterator<Item = (&str, &P)> {
        self.saved.iter()
    }

    /// Returns the sources that cannot be read at the moment, with their errors.
    pub fn unreadable(&self) -> Vec<(u64, String)> {
        self.troubles.clone().into_iter().collect()
    }

    /// Tells the keeper when the receivers refuse lines, so that other members can take over the sources. The keeper
    /// also gets the bytes of each source.
    pub fn report_refusals_to(&mut self, keeper: Keeper) {
        *self
            .metrics
            .keeper
            .lock()
            .expect("no code panics while holding it") = Some(keeper.clone());
        self.refusals = Some((keeper, self.metrics.refused.load(Relaxed)));
    }

    /// Sets whose positions are kept although nothing reads these sources now.
    pub fn keep(&mut self, saved: Vec<String>) {
        self.kept = saved;
    }

    /// Starts the reader of a source, which returns its last position. No other reader of this source may be running.
    pub fn start<F>(&mut self, key: u64, names: Names, read: impl FnOnce(Reader<P>) -> F)
    where
        F: Future<Output = Option<P>> + Send + 'static,
    {
        let stop = CancellationToken::new();
        self.running.insert(
            key,
            Running {
                names,
                stop: stop.clone(),
            },
        );
        self.metrics
            .running
            .store(self.running.len() as u64, Relaxed);
        let reading = read(Reader {
            key,
            component: self.component.clone(),
            fanout: self.fanout.clone(),
            figures: self.metrics.clone(),
            events: self.sender.clone(),
            stop,
        });
        let shared = (self.sharing == Sharing::Clustered).then(|| self.fanout.clone());
        self.tasks.spawn(alloy_system::inherit(async move {
            let position = reading.await;
            if let Some(fanout) = shared {
                // The next owner sends all lines again that are not delivered by then.
                fanout.flush().await;
            }
            (key, position)
        }));
    }

    /// Tells the reader of a source to stop. Returns false if there is none.
    pub fn stop(&self, key: u64) -> bool {
        let running = self.running.get(&key);
        running.inspect(|running| running.stop.cancel()).is_some()
    }

    /// Returns the next event, with the key of its source. Meanwhile, this saves positions and reports the component's
    /// health. Cancelling it is safe.
    pub async fn next(&mut self) -> (u64, Event<P>) {
        loop {
            // The events of a reader come before its end, because they may have its last position.
            let (key, event) = tokio::select! {
                biased;
                () = tokio::time::sleep_until(self.save_at) => {
                    self.report_refusals();
                    self.save().await;
                    continue;
                }
                Some(event) = self.events.recv() => event,
                Some(ended) = self.tasks.join_next() => {
                    let (key, position) = finished(ended);
                    (key, Event::Ended(position))
                }
            };
            // An event that is received after the end of its reader is out of date.
            if self.running.contains_key(&key) {
                self.handle(key, &event);
                return (key, event);
            }
        }
    }

    fn handle(&mut self, key: u64, event: &Event<P>) {
        let names = &self.running[&key].names;
        if let Event::Progress(position) | Event::Ended(Some(position)) = event {
            self.saved.set(&names.saved, position.clone());
        }
        if let Event::Trouble(Some(error)) = event {
            // Several sources often have the same problem, for example if nothing can be reached.
            if !self.troubles.values().any(|known| known == error) {
                tracing::warn!(component_id = %self.component, source = names.title, error, "cannot read the source, trying again");
            }
            self.troubles.insert(key, error.clone());
        } else {
            self.troubles.remove(&key);
        }
        if let Event::Ended(_) = event {
            self.running.remove(&key);
            self.metrics
                .running
                .store(self.running.len() as u64, Relaxed);
        }
    }

    fn report_refusals(&mut self) {
        let refused = self.metrics.refused.load(Relaxed);
        if let Some((keeper, reported)) = &mut self.refusals
            && std::mem::replace(reported, refused) != refused
        {
            keeper.report_refusal();
        }
    }

    async fn save(&mut self) {
        self.saved.keep(
            self.running
                .values()
                .map(|running| &running.names.saved)
                .chain(&self.kept),
        );
        let saved = self.saved.start_save(&self.fanout).await;
        match (saved, self.troubles.first_key_value()) {
            (Err(error), _) => self
                .health
                .unhealthy(format!("cannot save positions: {error}")),
            (Ok(()), Some((_, error))) => {
                let (count, sources) = (self.troubles.len(), self.sources);
                self.health
                    .unhealthy(format!("{count} {sources} cannot be read: {error}"));
            }
            (Ok(()), None) => self.health.ok(),
        }
        self.save_at = Instant::now() + SAVE_EVERY;
    }

    /// Stops all readers, and saves their last positions. `handle` gets the events until then.
    pub async fn finish(mut self, mut handle: impl FnMut(u64, Event<P>)) {
        self.running
            .values()
            .for_each(|running| running.stop.cancel());
        while !self.running.is_empty() {
            let (key, event) = self.next().await;
            handle(key, event);
        }
        self.saved.finish(&self.fanout).await;
    }
}

/// The handle with which the reader of a source delivers lines and reports events.
pub struct Reader<P> {
    /// The key of the source.
    pub key: u64,
    /// The id of the component.
    pub component: Arc<str>,
    /// The receivers of the lines.
    pub fanout: Fanout<LogBatch>,
    /// The metrics, which all readers share.
    pub figures: Arc<ReaderMetrics>,
    /// The receiver of the events exists as long as the reader.
    pub events: mpsc::Sender<(u64, Event<P>)>,
    /// Cancelled when the reader has to stop.
    pub stop: CancellationToken,
}

impl<P: Send> Reader<P> {
    /// Delivers a batch. Returns false if the reader had to stop before the receivers accepted the batch.
    pub async fn deliver(&self, batch: &LogBatch) -> bool {
        let refused = |_: &ConsumeError| _ = self.figures.refused.fetch_add(1, Relaxed);
        let stopped = async {
            self.stop.cancelled().await;
            tokio::time::sleep(STOP_PATIENCE).await;
        };
        tokio::select! {
            biased;
            () = self.fanout.deliver(batch, refused) => {}
            () = stopped => return false,
        }
        self.figures.lines.fetch_add(batch.len() as u64, Relaxed);
        if let Some(keeper) = &*self
            .figures
            .keeper
            .lock()
            .expect("no code panics while holding it")
        {
            let entries = batch.streams.iter().flat_map(|stream| &stream.entries);
            keeper.count_bytes(self.key, entries.map(|entry| entry.line.len() as u64).sum());
        }
        true
    }

    /// Counts lines of this source that have no timestamp.
    pub fn leave_out(&self, lines: u64, source: &str) {
        if lines > 0 {
            self.figures.unreadable.fetch_add(lines, Relaxed);
            discard(&NO_TIMESTAMP, lines, source);
        }
    }

    /// Reports that the receivers have accepted everything before this position.
    pub async fn progress(&self, position: P) {
        let _ = self
            .events
            .send((self.key, Event::Progress(position)))
            .await;
    }

    /// Reports why the source can't be read at the moment, or that it can be read.
    pub async fn tell(&self, trouble: Option<String>) {
        let _ = self.events.send((self.key, Event::Trouble(trouble))).await;
    }

    /// Returns the result of the work, or `None` if the reader has to stop first.
    pub async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            () = self.stop.cancelled() => None,
            done = work => Some(done),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use async_trait::async_trait;
    use tokio::time::timeout;

    use super::*;
    use crate::{Consumer, Exports, Removal};

    async fn context(storage: &Path) -> Context {
        let flags = alloy_ownership::ClusterFlags::default();
        let joined = alloy_ownership::start(alloy_ownership::StartOptions::new(
            &flags,
            "host",
            ([127, 0, 0, 1], 4711).into(),
        ))
        .await
        .unwrap();
        Context {
            id: "id".into(),
            storage: storage.to_owned(),
            ownership: joined.ownership,
            exports: Exports::new("id".into(), Arc::default()),
            health: Health::default(),
            removal: Removal::default(),
        }
    }

    fn readers(context: &Context, fanout: Fanout<LogBatch>) -> Readers<u64> {
        Readers::new(context, "files", Sharing::Alone, fanout, Arc::default())
    }

    fn names(saved: &str) -> Names {
        Names {
            saved: saved.to_owned(),
            title: saved.to_owned(),
        }
    }

    #[tokio::test]
    async fn the_last_position_of_a_reader_is_there_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let context = context(folder.path()).await;
        let mut first = readers(&context, Fanout::new(Vec::new()));
        assert_eq!(first.position("a"), None);
        first.start(1, names("a"), async |reader| {
            reader.progress(5).await;
            reader.stop.cancelled().await;
            Some(6)
        });
        assert!(matches!(first.next().await, (1, Event::Progress(5))));
        assert_eq!(first.position("a"), Some(&5));
        let mut ended = Vec::new();
        first
            .finish(|key, event| ended.push((key, format!("{event:?}"))))
            .await;
        assert_eq!(ended, [(1, "Ended(Some(6))".to_owned())]);
        assert_eq!(
            readers(&context, Fanout::new(Vec::new())).position("a"),
            Some(&6)
        );
    }

    #[tokio::test(start_paused = true)]
    async fn the_problem_of_a_reader_is_the_components_health_until_it_is_over() {
        let folder = tempfile::tempdir().unwrap();
        let context = context(folder.path()).await;
        let mut readers = readers(&context, Fanout::new(Vec::new()));
        readers.start(1, names("a"), async |reader| {
            reader.tell(Some("it is locked".to_owned())).await;
            reader.stop.cancelled().await;
            None
        });
        assert!(matches!(readers.next().await, (1, Event::Trouble(Some(_)))));
        assert!(
            timeout(2 * SAVE_EVERY, readers.next()).await.is_err(),
            "there is no other event"
        );
        assert_eq!(
            context.health.trouble().as_deref(),
            Some("1 files cannot be read: it is locked")
        );
        assert!(readers.stop(1) && !readers.stop(2));
        assert!(matches!(readers.next().await, (1, Event::Ended(None))));
        assert!(
            timeout(2 * SAVE_EVERY, readers.next()).await.is_err(),
            "there is no other event"
        );
        assert_eq!(context.health.trouble(), None);
    }

    struct Full;

    #[async_trait]
    impl Consumer<LogBatch> for Full {
        async fn consume(&self, _: &LogBatch) -> Result<(), ConsumeError> {
            Err(ConsumeError::Full {
                by: "a".to_owned(),
                reason: "b".to_owned(),
            })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_that_has_to_stop_gives_up_a_batch_that_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let context = context(folder.path()).await;
        let mut readers = readers(
            &context,
            Fanout::new(vec![Arc::new(Full) as Arc<dyn Consumer<LogBatch>>]),
        );
        let batch = LogBatch {
            streams: Vec::new(),
            lane: 0,
            taken_ns: 0,
            origin: None,
        };
        readers.start(1, names("a"), async move |reader| {
            Some(u64::from(reader.deliver(&batch).await))
        });
        assert!(
            timeout(100 * STOP_PATIENCE, readers.next()).await.is_err(),
            "it is offered again and again"
        );
        readers.stop(1);
        assert!(matches!(readers.next().await, (1, Event::Ended(Some(0)))));
    }
}
