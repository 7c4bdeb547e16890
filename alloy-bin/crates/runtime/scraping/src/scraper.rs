//! Scrapes this member's share of a component's targets in their slots, each with its own settings,
//! and passes the samples of each page on.
//!
//! | file | what |
//! | --- | --- |
//! | `options.rs`, `pace.rs` | the arguments; the interval and timeout of a target |
//! | `job.rs`, `preparation.rs` | the settings of a job; discovered labels -> key, URL and labels |
//! | `grouping.rs` | the labels that keep targets on one member |
//! | `job_targets.rs` | a job's new list of targets -> changes |
//! | `table.rs`, `listed.rs`, `updates.rs` | the targets of all jobs, and how changes reach them and the cluster |
//! | `shown_labels.rs` | the labels of targets while pages show them |
//! | `additions.rs`, `successors.rs`, `removals.rs`, `sent_markers.rs`, `waiting_markers.rs` | targets that come back, replace another, or end |
//! | `first_slot.rs` | the slot with which a target starts here |
//! | `unlisted.rs` | what sums need to know about targets that have left the list |
//! | `taken_slots.rs` | the slots of a tick -> the owners, the file of slots, and the pages |
//! | `renames.rs` | targets that another component goes on with |
//! | `copies.rs`, `fallback.rs` | the targets of a member that dies or cannot reach them |

mod additions;
mod copies;
mod fallback;
mod first_slot;
pub(crate) mod grouping;
mod job;
pub(crate) mod job_targets;
mod listed;
mod options;
mod pace;
pub(crate) mod preparation;
mod removals;
mod renames;
mod sent_markers;
mod shown_labels;
mod successors;
pub(crate) mod table;
mod taken_slots;
mod unlisted;
mod updates;
mod waiting_markers;

use std::collections::HashMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use anyhow::Context as _;
use bytes::Bytes;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::task::coop::consume_budget;
use tokio_util::sync::CancellationToken;

use self::additions::Additions;
use self::copies::Copies;
use self::fallback::Fallback;
use self::first_slot::{FirstSlot, Past, first_slot};
use self::listed::Listed;
pub use self::options::{Clustering, Options};
pub use self::pace::{Pace, duration};
use self::removals::Removals;
use self::renames::Scrapers;
use self::shown_labels::ShownLabels;
use self::successors::Successors;
use self::taken_slots::TakenSlots;
use self::unlisted::{LastRun, Unlisted};
use self::updates::{Current, is_same, lock};
use self::waiting_markers::WaitingMarkers;
use crate::reducer::{Arrival, Reducer};
use crate::scrape_loop::{Run, ScrapeLoop};
use crate::slots::Slots;
use crate::target::Setup;
use crate::{Before, Ended, Fetcher, ScrapeMetrics, Series, Settings, SlotFile, Spec};
use alloy_component::{Context, Fanout, Removal, long_work};
use alloy_formats::telemetry::{Page, SampleBatch, write_metrics};
use alloy_http::HttpClient;
use alloy_ownership::{Origin, Ownership, Previewed, Shard, Sharing, Turn, ZoneLabels};
use alloy_system::{Account, BoxFuture};

/// The targets of one component.
pub struct Scraper {
    id: Arc<str>,
    account: Account,
    sharing: Sharing,
    zone_labels: ZoneLabels,
    slots: Arc<SlotFile>,
    shard: Shard,
    metrics: Arc<ScrapeMetrics>,
    current: Arc<Mutex<Current>>,
    shown_labels: Arc<ShownLabels>,
    replanned: Notify,
    /// The last slots of targets that have stopped here. The state with which one comes back may be older.
    last_slots: Mutex<HashMap<u64, i64>>,
    additions: Mutex<Additions>,
    unlisted: Mutex<Unlisted>,
    ownership: Ownership,
    running: AtomicUsize,
    moved: AtomicU64,
    removal: Removal,
    waiting_markers: WaitingMarkers,
    scrapers: Arc<Scrapers>,
    /// True if a reload has created the component in a running member.
    is_added: bool,
    /// Set if other members can share the targets.
    copies: Option<Arc<Copies>>,
    removals: Option<Arc<Removals>>,
}

/// The settings, the receivers and the HTTP client for scraping a target.
pub struct Way {
    settings: Arc<Settings>,
    receivers: Fanout<SampleBatch>,
    fetcher: Fetcher,
}

impl Way {
    /// Creates a `Way`. The connections of `before` are kept if the client has the same options.
    pub fn new(settings: Settings, receivers: Fanout<SampleBatch>, before: Option<&Way>) -> Self {
        let fetcher = match before.filter(|before| before.settings.http == settings.http) {
            Some(before) => before.fetcher.clone(),
            None => Fetcher::new(HttpClient::new(&settings.http)),
        };
        let settings = match before.filter(|before| *before.settings == settings) {
            Some(before) => before.settings.clone(),
            None => Arc::new(settings),
        };
        Way {
            settings,
            receivers,
            fetcher,
        }
    }

    fn is_as(&self, other: &Way) -> bool {
        let same_settings =
            Arc::ptr_eq(&self.settings, &other.settings) || self.settings == other.settings;
        same_settings && self.receivers.leads_to(&other.receivers)
    }
}

impl Scraper {
    /// Opens the file of slots in the component's storage. Nothing is scraped before
    /// [`Scraper::run`].
    pub fn new(context: &Context, sharing: Sharing) -> anyhow::Result<Self> {
        let current = Arc::new(Mutex::new(Current::default()));
        let scrapers = context.ownership.shared::<Scrapers>();
        scrapers.register(&current, &context.removal);
        let shard = context.ownership.shard(&context.id, sharing);
        // If two members have had a target, the one with the later slot also knows the later series.
        shard.prefer_later_states(slot_of);
        let known = Arc::downgrade(&current);
        let shown_labels = Arc::new(ShownLabels::default());
        let shown = Arc::downgrade(&shown_labels);
        shard.set_labels(Box::new(move |key| {
            Some(shown.upgrade()?.read(key, find(&known, key)?))
        }));
        let is_shared = sharing == Sharing::Clustered && context.ownership.has_cluster();
        let known = Arc::downgrade(&current);
        shard.set_preview(Box::new(move |key| Box::pin(preview(known.clone(), key))));
        Ok(Scraper {
            copies: is_shared.then(|| Arc::new(Copies::new(context, shard.keeper()))),
            waiting_markers: WaitingMarkers::default(),
            scrapers,
            is_added: !context.ownership.is_joining(),
            removals: is_shared
                .then(|| Removals::new(context, shard.keeper(), Arc::downgrade(&current))),
            account: context.health.account().clone(),
            shard,
            id: context.id.clone(),
            slots: open_slots(&context.storage)?,
            sharing,
            zone_labels: context.ownership.zone_labels(sharing),
            metrics: Arc::default(),
            current,
            shown_labels,
            replanned: Notify::new(),
            last_slots: Mutex::default(),
            additions: Mutex::default(),
            unlisted: Mutex::default(),
            ownership: context.ownership.clone(),
            running: AtomicUsize::new(0),
            moved: AtomicU64::new(0),
            removal: context.removal.clone(),
        })
    }

    /// Returns an error if the scraper cannot continue with the new arguments.
    pub fn check(&self, sharing: Sharing) -> anyhow::Result<()> {
        anyhow::ensure!(
            sharing == self.sharing,
            "clustering is switched by a restart of the component"
        );
        Ok(())
    }

    /// Returns the ownership of the agent.
    pub fn ownership(&self) -> &Ownership {
        &self.ownership
    }

    /// Returns the labels that name the zones of the targets.
    pub fn zone_labels(&self) -> &ZoneLabels {
        &self.zone_labels
    }

    /// Scrapes this member's share of the targets until `stop` is cancelled.
    pub async fn run(&self, stop: CancellationToken) {
        self.run_boxed(stop).await
    }

    fn run_boxed(&self, stop: CancellationToken) -> BoxFuture<'_, ()> {
        if self.is_added {
            self.additions().note_start(crate::now_ms());
        }
        let copying = async {
            match self.copies.as_ref().zip(self.removals.as_ref()) {
                Some((copies, removals)) => _ = tokio::join!(copies.run(self), removals.run(self)),
                None => std::future::pending().await,
            }
        };
        Box::pin(async move {
            tokio::select! {
                () = self.scrape_share(stop) => {}
                () = self.waiting_markers.repeat(self) => {}
                () = self.shown_labels.expire() => {}
                () = copying => {}
            }
        })
    }

    async fn scrape_share(&self, stop: CancellationToken) {
        self.scrapers.wait_for_removed().await;
        let taken_slots = TakenSlots::new(self);
        let scrape_loop = ScrapeLoop::spawn(move |slots| taken_slots.note(slots));
        let mut targets: HashMap<u64, RunningTarget> = HashMap::new();
        let mut stopping = JoinSet::new();
        // Stopped targets wait for a flush before they are released. One flush serves all that are waiting.
        let (mut stopped, mut flushing) = (Vec::<(u64, Option<Ended>)>::new(), JoinSet::new());
        let (mut fallback, mut successors) = (Fallback::new(self), Successors::default());
        loop {
            // The loop of the scrapes may wait for this thread, and thousands of turns can be ready at once.
            consume_budget().await;
            self.running.store(targets.len(), Ordering::Relaxed);
            if flushing.is_empty() && !stopped.is_empty() {
                let (receivers, stopped) = (self.receivers(), std::mem::take(&mut stopped));
                // After a stall the targets have moved already, or stay here. A flush would only delay them.
                let keeper = self.shard.keeper();
                let is_planned = stopped.iter().any(|(key, _)| keeper.may_act(*key));
                flushing.spawn(alloy_system::inherit(async move {
                    if is_planned {
                        receivers.flush().await;
                    }
                    stopped
                }));
            }
            tokio::select! {
                () = stop.cancelled() => break,
                () = self.replanned.notified() => {
                    self.follow(&scrape_loop, &mut targets, &mut successors).await;
                }
                turn = self.shard.next() => {
                    // The turn may come from a change whose notification has not been seen yet.
                    self.follow(&scrape_loop, &mut targets, &mut successors).await;
                    match turn {
                        Turn::Start { key, state, origin } => {
                            let (inherited, arrival) = self.inherit(key, state, origin);
                            let before = successors.take(key).filter(|own| own.done_ms >= inherited.done_ms);
                            self.begin(&scrape_loop, &mut targets, key, (before.unwrap_or(inherited), arrival));
                        }
                        Turn::Stop { key } => match targets.remove(&key) {
                            Some(running) => {
                                running.run.stop();
                                self.copies.iter().for_each(|copies| copies.note_stopping(key));
                                stopping.spawn(alloy_system::inherit(async move { (key, running.run.ended().await) }));
                            }
                            None => self.shard.stopped(key, None),
                        },
                        Turn::Try { key } => fallback.try_one(key),
                    }
                }
                () = fallback.work() => {}
                Some(first) = stopping.join_next() => {
                    let others: Vec<_> = std::iter::from_fn(|| stopping.try_join_next()).collect();
                    for (key, ended) in std::iter::once(first).chain(others).flatten() {
                        // Markers do not wait for the flush: a new target may go on with the series meanwhile.
                        stopped.push((key, self.end_if_removed(key, ended).await));
                    }
                }
                Some(flushed) = flushing.join_next() => self.finish_all(flushed.unwrap_or_default()).await,
            }
        }
        targets.values().for_each(|running| running.run.stop());
        for (key, running) in targets {
            let is_removed = self.removal.is_announced();
            let next = is_removed
                .then(|| self.scrapers.continuation(key, &running))
                .flatten();
            match (running.run.ended().await, next) {
                (Some(ended), Some(next)) => next.inherit(key, &ended),
                (Some(mut ended), None) if is_removed => self.end_series(key, &mut ended).await,
                _ => {}
            }
        }
        self.scrapers.unregister(&self.current);
        if let Some((copies, removals)) = self.copies.as_ref().zip(self.removals.as_ref()) {
            removals.finish(self).await;
            copies.finish(|key| removals.has_ended(key)).await;
        }
    }

    /// Writes the metrics.
    pub fn collect(&self, page: &mut Page) {
        write_metrics! { page,
            /// Targets that this component scrapes.
            gauge("prometheus_scrape_targets_gauge") = self.running,
            /// Targets that have moved to another member of the cluster.
            counter("prometheus_scrape_targets_moved_total") = self.moved,
        }
        self.metrics.collect(page, &self.id);
    }

    fn current(&self) -> MutexGuard<'_, Current> {
        lock(&self.current)
    }

    fn receivers(&self) -> Fanout<SampleBatch> {
        self.current().receivers.clone()
    }

    fn is_listed(&self, key: u64) -> bool {
        self.current().table.contains(key)
    }

    /// Prepares a target for a scrape, if it is listed.
    fn resolve(&self, key: u64) -> Option<(Arc<Spec>, Arc<Way>)> {
        let listed = self.current().listed(key)?;
        Some(listed.resolve())
    }

    fn last_slots(&self) -> MutexGuard<'_, HashMap<u64, i64>> {
        self.last_slots
            .lock()
            .expect("no code panics while holding it")
    }

    fn additions(&self) -> MutexGuard<'_, Additions> {
        self.additions
            .lock()
            .expect("no code panics while holding it")
    }

    fn unlisted(&self) -> MutexGuard<'_, Unlisted> {
        self.unlisted
            .lock()
            .expect("no code panics while holding it")
    }

    /// The last slot that this agent took before a restart, or under another name. It is ignored
    /// after a longer absence, and every target then waits for its next slot: otherwise all targets
    /// would be scraped at once.
    fn slot_of_last_run(&self, key: u64, settings: &Settings) -> Option<i64> {
        let absence_ms = 2 * settings.interval.as_millis() as i64;
        let inherited_ms = self.current().inherited_slots.remove(&key);
        inherited_ms
            .or_else(|| self.slots.last_life(key))
            .filter(|slot_ms| crate::now_ms() - slot_ms < absence_ms)
    }

    /// Returns the state with which a target starts. The series come from their copy if the owner has failed, or if its
    /// discovery has dropped the target.
    fn inherit(&self, key: u64, state: Option<Bytes>, origin: Origin) -> (Before, Arrival) {
        let mut before = state.map(decode).unwrap_or_default();
        let mut arrival = self.arrival(key, &before, origin);
        let view = self.ownership.view();
        if let Some(run) = self.unlisted().take_run(key, before.done_ms, view) {
            arrival = Arrival::Handed;
            before.series = run.long_page.map_or(before.series, Series::Handed);
        }
        let own = self
            .current()
            .inherited_pages
            .remove(&key)
            .map(|page| (page, Arrival::Handed));
        if let (Series::Unknown, Some(copy)) = (&before.series, self.take_copy(key).or(own)) {
            (before.series, arrival) = (Series::Handed(copy.0), copy.1);
        }
        if let Some(done_ms) = &mut before.done_ms
            && origin == Origin::Replica
            && *done_ms > crate::now_ms()
            && let Some((_, way)) = self.resolve(key)
        {
            // The owner's clock was ahead, and it may have taken one more slot than its state tells.
            *done_ms += way.settings.interval.as_millis() as i64;
        }
        (before, arrival)
    }

    /// Tells whether the values in a state are the last ones that any member has added up.
    fn arrival(&self, key: u64, before: &Before, origin: Origin) -> Arrival {
        let Some(done_ms) = before.done_ms else {
            return Arrival::New;
        };
        let is_outdated = self
            .last_slots()
            .get(&key)
            .is_some_and(|own_ms| *own_ms > done_ms);
        // Another member needs two scrapes for an increase.
        let is_recent = || {
            let has_page = matches!(before.series, Series::Handed(_));
            let is_within = |(_, way): (_, Arc<Way>)| {
                crate::now_ms() - done_ms < 2 * way.settings.interval.as_millis() as i64
            };
            has_page && self.resolve(key).is_some_and(is_within)
        };
        if !is_outdated && (origin == Origin::Handed || is_recent()) {
            Arrival::Handed
        } else {
            Arrival::Doubtful
        }
    }

    fn take_copy(&self, key: u64) -> Option<(Bytes, Arrival)> {
        self.copies.as_ref()?.take(key)
    }

    /// Notes the last series of the target that `key` replaces, in case another member owns `key`.
    fn note_replaced(&self, key: u64, series: &[u8], ended_ms: i64) {
        if let Some(copies) = &self.copies {
            copies.note_replaced(key, series, ended_ms);
        }
    }

    /// Starts scraping a target, if it is still listed.
    fn begin(
        &self,
        scrape_loop: &ScrapeLoop,
        targets: &mut HashMap<u64, RunningTarget>,
        key: u64,
        (before, arrival): (Before, Arrival),
    ) {
        let fallback = self.current().fallback;
        let reducer = self.current().reducer.clone();
        let Some((spec, way)) = self.resolve(key) else {
            // The target was removed in the meantime: the shard will ask to stop it, and gets its
            // answer then.
            return;
        };
        let setup = Setup {
            spec: spec.clone(),
            settings: way.settings.clone(),
            fetcher: way.fetcher.clone(),
            receivers: way.receivers.clone(),
            metrics: self.metrics.clone(),
            keeper: (self.sharing == Sharing::Clustered).then(|| self.shard.keeper()),
            reducer: reducer.clone().map(|reducer| (reducer, arrival)),
            stop: CancellationToken::new(),
        };
        // After a doubtful state, a sum can add increases only from its first scrape on.
        let lacks_values = matches!(arrival, Arrival::Doubtful | Arrival::Orphaned)
            && reducer.as_ref().is_some_and(|reducer| reducer.has_sums());
        let past = Past {
            lacks_values,
            ..self.past(key, before.done_ms, &way.settings)
        };
        let slots = Slots::new(key, way.settings.interval.as_millis() as i64);
        let FirstSlot { taken_ms, done_ms } = first_slot(past, slots, crate::now_ms());
        if let (Some(slot_ms), Series::Handed(_)) = (taken_ms, &before.series) {
            // The inherited series are not needed any more, so the copy for a successor contains
            // only the slot.
            self.shard.update_state(key, encode(slot_ms, &[]));
        }
        let before = Before { done_ms, ..before };
        let identity = self.current().table.entry(key).map(|entry| entry.identity);
        let running = RunningTarget {
            run: scrape_loop.start(setup, before),
            identity,
            spec,
            way,
            falls_back: fallback.is_some(),
            reducer,
        };
        // If this member has some of these series, too, the first scrape ends them once.
        self.add_replaced_series(key, &running);
        targets.insert(key, running);
    }

    /// Gathers what this member knows about the slots of a target that starts. `inherited_ms` is the slot in its state.
    fn past(&self, key: u64, inherited_ms: Option<i64>, settings: &Settings) -> Past {
        let saved_ms = self.slot_of_last_run(key, settings);
        // This slot only corrects one that is too old. A target without any begins like a new one.
        let stopped_ms = inherited_ms
            .or(saved_ms)
            .and_then(|_| self.last_slots().remove(&key));
        let additions = self.additions();
        Past {
            inherited_ms,
            saved_ms,
            stopped_ms,
            added_ms: additions.added_ms(key),
            started_ms: additions.started_ms(),
            is_shared: self.copies.is_some(),
            lacks_values: false,
        }
    }

    /// Gives a run the series of the target that it replaces, if another member has sent them.
    fn add_replaced_series(&self, key: u64, running: &RunningTarget) {
        // A reducer needs its own state for the series.
        let copies = self.copies.as_ref().filter(|_| running.reducer.is_none());
        if let Some(series) = copies.and_then(|copies| copies.take_replaced(key)) {
            running.run.add_series(series);
        }
    }

    /// Applies the changes of targets and arguments to the running targets: those whose page, pace or receivers have
    /// changed are started again. The others get the series of the target that they replace, if another member has sent them.
    async fn follow(
        &self,
        scrape_loop: &ScrapeLoop,
        targets: &mut HashMap<u64, RunningTarget>,
        successors: &mut Successors,
    ) {
        let touched = std::mem::take(&mut self.current().touched);
        successors.follow(self, &touched, targets).await;
        let falls_back = self.current().fallback.is_some();
        let reducer = self.current().reducer.clone();
        let mut changed = Vec::new();
        for key in touched.into_keys() {
            let Some(running) = targets.get(&key) else {
                continue;
            };
            let Some((spec, way)) = self.resolve(key) else {
                continue;
            };
            let has_same_page =
                spec.name == running.spec.name && spec.labels == running.spec.labels;
            let has_same_rules = way.is_as(&running.way) && is_same(&reducer, &running.reducer);
            if !has_same_page || !has_same_rules || falls_back != running.falls_back {
                changed.push(key);
            } else {
                self.add_replaced_series(key, running);
            }
            consume_budget().await;
        }
        for key in &changed {
            targets[key].run.stop();
        }
        for key in changed {
            let Some(running) = targets.remove(&key) else {
                continue;
            };
            let before = running
                .run
                .ended()
                .await
                .map(Ended::into_before)
                .unwrap_or_default();
            self.begin(scrape_loop, targets, key, (before, Arrival::Restarted));
        }
    }

    /// Completes the stop of the targets of one flush.
    async fn finish_all(&self, stopped: Vec<(u64, Option<Ended>)>) {
        self.forget_slots(stopped.iter().map(|(key, _)| *key));
        for (key, ended) in stopped {
            self.moved
                .fetch_add(u64::from(self.is_listed(key)), Ordering::Relaxed);
            self.finish(key, ended).await;
            consume_budget().await;
        }
    }

    /// Completes the stop of a target: ends its series if the target was removed permanently, and
    /// answers the shard.
    async fn finish(&self, key: u64, ended: Option<Ended>) {
        self.withdraw_copy(key);
        let ended = self.end_if_removed(key, ended).await;
        if let Some(slot_ms) = ended.as_ref().and_then(|ended| ended.last_slot_ms)
            && self.is_listed(key)
        {
            self.last_slots().insert(key, slot_ms);
        }
        let Some(ended) = ended else {
            return self.shard.stopped(key, None);
        };
        let moves = self.sharing == Sharing::Clustered && self.is_listed(key);
        let Some(slot_ms) = ended.last_slot_ms else {
            // The first slot of a new target may pass during the move, and the next owner then catches up on it.
            let state = moves.then(|| encode(ended.slot_before_ms, &[]));
            return self.shard.stopped(key, state);
        };
        let series = ended.series();
        if !self.is_listed(key) && self.current().has_sums() {
            let long_page = series.is_none().then(|| ended.reduced_series());
            let run = LastRun {
                ended_ms: crate::now_ms(),
                slot_ms,
                view: self.ownership.view(),
                long_page: long_page.flatten().map(Bytes::from),
            };
            self.unlisted().note_run(key, run);
        }
        if series.is_none()
            && moves
            && let Some(series) = ended.long_series()
        {
            return self
                .shard
                .stopped_with_attachment(key, encode(slot_ms, &[]), series.into());
        }
        let series = series.or_else(|| ended.empty_page().filter(|_| moves));
        self.shard
            .stopped(key, Some(encode(slot_ms, &series.unwrap_or_default())));
    }

    /// Removes the copy of a target that has stopped here.
    fn withdraw_copy(&self, key: u64) {
        // The successor ends the series if this member fails while their markers wait.
        let has_markers = self
            .removals
            .as_ref()
            .is_some_and(|removals| removals.is_waiting(key));
        if let Some(copies) = &self.copies
            && !has_markers
        {
            copies.withdraw(key);
        }
    }

    /// Removes the saved slots of targets that have stopped here. Each call can start a thread, so it takes all of them.
    fn forget_slots(&self, keys: impl ExactSizeIterator<Item = u64>) {
        if keys.len() == 0 {
            return;
        }
        // Targets also stop because the disk hangs.
        if let Err(error) = long_work(|| self.slots.forget_all(keys)) {
            tracing::debug!(component_id = &*self.id, %error, "cannot forget a slot");
        }
    }

    /// Ends the series of a stopped target if it is not listed.
    async fn end_if_removed(&self, key: u64, mut ended: Option<Ended>) -> Option<Ended> {
        if let Some(ended) = ended.as_mut().filter(|_| !self.is_listed(key)) {
            self.end_series(key, ended).await;
        }
        ended
    }

    /// Sends the staleness markers of a target that was removed permanently, unless they were sent before.
    async fn end_series(&self, key: u64, ended: &mut Ended) {
        if ended.may_end_series() && !std::mem::replace(&mut ended.has_markers, true) {
            let series = self.removals.as_ref().and_then(|_| ended.plain_series());
            self.end_unless_listed(key, ended.lane(), ended.farewell(), series)
                .await;
        }
    }

    /// Sends the markers of a target that this member's discovery has dropped, once that of another member agrees.
    /// If the target comes back before, it goes on with `series`.
    async fn end_unless_listed(
        &self,
        key: u64,
        lane: u64,
        markers: SampleBatch,
        series: Option<Bytes>,
    ) {
        let markers = match &self.removals {
            Some(removals) if !self.removal.is_announced() => {
                removals.hold(key, lane, markers, series)
            }
            _ => Some(markers),
        };
        if let Some(markers) = markers {
            self.waiting_markers.offer(self, lane, markers).await;
        }
    }
}

/// Scrapes a listed target once, for a page.
async fn preview(current: Weak<Mutex<Current>>, key: u64) -> Result<Previewed, String> {
    let (spec, way) = find(&current, key).ok_or("the target is gone")?.resolve();
    let reducer = current
        .upgrade()
        .and_then(|current| lock(&current).reducer.clone());
    let paths = way.receivers.paths().unwrap_or_default();
    crate::target::preview(
        spec,
        way.settings.clone(),
        way.fetcher.clone(),
        reducer,
        &paths,
    )
    .await
}

/// Returns a target, unless it or its component is gone.
fn find(current: &Weak<Mutex<Current>>, key: u64) -> Option<Listed> {
    lock(&*current.upgrade()?).listed(key)
}

/// Opens the file with the last slots. Targets that had no slot for a day are discarded.
fn open_slots(storage: &Path) -> anyhow::Result<Arc<SlotFile>> {
    const FORGET_AFTER_MS: i64 = 86_400_000;
    let slots = SlotFile::open(storage, crate::now_ms(), FORGET_AFTER_MS);
    Ok(Arc::new(slots.with_context(|| {
        format!("cannot keep slots in {}", storage.display())
    })?))
}

/// A target that this member scrapes.
struct RunningTarget {
    run: Run,
    /// See [`Entry::identity`](listed::Entry::identity).
    identity: Option<u64>,
    spec: Arc<Spec>,
    way: Arc<Way>,
    falls_back: bool,
    reducer: Option<Arc<dyn Reducer>>,
}

/// Encodes a target's state for its next owner: the last slot that was taken, and the series of
/// that slot if the target has stopped.
fn encode(slot_ms: i64, series: &[u8]) -> Bytes {
    [&slot_ms.to_le_bytes(), series].concat().into()
}

fn slot_of(state: &[u8]) -> Option<i64> {
    state.first_chunk().copied().map(i64::from_le_bytes)
}

fn decode(mut state: Bytes) -> Before {
    let done_ms = slot_of(&state);
    if done_ms.is_none() {
        return Before::default();
    }
    let series = state.split_off(8);
    Before {
        done_ms,
        series: if series.is_empty() {
            Series::Unknown
        } else {
            Series::Handed(series)
        },
    }
}
