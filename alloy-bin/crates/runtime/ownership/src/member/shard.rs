//! The keys of one component: their handover, the component's next tasks, and human-readable names.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use alloy_cluster::handovers::{Activity, Group, Version};
use alloy_cluster::membership::{Hint, Lease};
use alloy_cluster::network::Incoming;
use alloy_cluster::{Cluster, Event, Handover, Membership as _, NodeName, View};
use alloy_formats::telemetry::SampleBatch;
use alloy_system::BoxFuture;
use bytes::Bytes;
use tokio::sync::{Notify, mpsc};

use super::changed_shards::ChangedShards;
use super::notes::Notes;
use super::sharing::Sharing;
use crate::intents::Intents;
use crate::lock::lock;

/// The number of tasks for which the queue keeps memory when it is empty.
const TURNS_KEPT: usize = 64;
/// The interval and the longest time of the wait for a sign of another member. Silence is noticed after 3.75 s in the
/// slowest timing profile.
const CONTACT_INTERVAL: Duration = Duration::from_millis(50);
const CONTACT_PATIENCE: Duration = Duration::from_secs(5);

/// The next task of a component.
#[derive(Debug, Clone)]
pub enum Turn {
    /// Start to work on this key.
    Start {
        /// The key.
        key: u64,
        /// The state that the last owner left, in the component's own encoding; `None` if there is none.
        state: Option<Bytes>,
        /// The origin of the state.
        origin: Origin,
    },
    /// Test whether this node can work on this key, because its owner cannot. If it can, call [`Shard::can`].
    Try {
        /// The key.
        key: u64,
    },
    /// Stop working on this key, flush its data, and call [`Shard::stopped`].
    Stop {
        /// The key.
        key: u64,
    },
}

/// The origin of a key's state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// There is no state: the key is new.
    Fresh,
    /// The last owner stopped and handed over its exact state.
    Handed,
    /// The last owner died. This is the copy that it had replicated, at most one interval old.
    Replica,
}

/// Returns the labels of a key, if the component still has it.
pub type LabelsOf = dyn Fn(u64) -> Option<Vec<(String, String)>> + Send + Sync;

/// Returns the answer to a question of another member's readers. It must not block.
pub type Answerer = dyn Fn(&[u8]) -> Vec<u8> + Send + Sync;

/// Scrapes the target with a key once, without passing its samples on.
pub type Preview = dyn Fn(u64) -> BoxFuture<'static, Result<Previewed, String>> + Send + Sync;

/// The samples of a page, and the series that would be sent if sums or later rules change them.
pub type Previewed = (SampleBatch, Option<SampleBatch>);

/// The keys of one component. When the shard is dropped, the agent stops managing these keys.
pub struct Shard {
    pub(crate) core: Arc<Core>,
}

/// A message and the member that gets it.
pub(crate) type Outgoing = (NodeName, Bytes);

/// The data that the component and the service share.
pub(crate) struct Core {
    pub(crate) component: Arc<str>,
    pub(crate) sharing: Sharing,
    inner: Mutex<Inner>,
    /// Facts about the keys that run here.
    pub(crate) notes: Notes,
    /// Set by components whose keys have labels.
    pub(crate) labels: OnceLock<Box<LabelsOf>>,
    /// Set by components that scrape.
    pub(crate) preview: OnceLock<Box<Preview>>,
    /// Set if other members share the keys: the cluster, and the members that may have saved states of them.
    pub(crate) cluster: OnceLock<(Cluster, Hint)>,
    /// Set if the work on the keys needs files in this folder, such as positions.
    pub(crate) folder: OnceLock<PathBuf>,
    /// Set for shared logs: the task that answers lookups.
    pub(crate) lookups: OnceLock<mpsc::Sender<Incoming>>,
    /// Set for shared files: answers the questions of other members' readers.
    pub(crate) answerer: OnceLock<Box<Answerer>>,
    /// Notified when there is a task for the component.
    turn: Notify,
    /// Notified when something has changed that records wait for.
    pub(crate) changed: Notify,
    /// Gets the component when there may be a message to send or a new deadline.
    work: Arc<ChangedShards>,
    /// True if the component has dropped its shard.
    pub(crate) is_gone: AtomicBool,
}

pub(crate) struct Inner {
    pub(crate) handover: Handover,
    /// Batches in transit, from files that other members may have to continue.
    pub(crate) intents: Intents,
    /// The names of the keys.
    pub(crate) names: BTreeMap<u64, Arc<str>>,
    /// The components that the data of these keys can reach. `None` stands for all.
    pub(crate) receivers: Option<BTreeSet<Arc<str>>>,
    /// The removed components whose files this one goes on reading.
    pub(crate) predecessors: BTreeSet<Arc<str>>,
    turns: VecDeque<Turn>,
    outgoing: Vec<Outgoing>,
}

impl Core {
    pub(crate) fn new(
        component: &str,
        sharing: Sharing,
        handover: Handover,
        work: Arc<ChangedShards>,
    ) -> Self {
        let inner = Inner {
            handover,
            intents: Intents::default(),
            names: BTreeMap::new(),
            receivers: None,
            predecessors: BTreeSet::new(),
            turns: VecDeque::new(),
            outgoing: Vec::new(),
        };
        Core {
            component: component.into(),
            sharing,
            inner: Mutex::new(inner),
            notes: Notes::default(),
            labels: OnceLock::new(),
            preview: OnceLock::new(),
            cluster: OnceLock::new(),
            folder: OnceLock::new(),
            lookups: OnceLock::new(),
            answerer: OnceLock::new(),
            turn: Notify::new(),
            changed: Notify::new(),
            work,
            is_gone: AtomicBool::new(false),
        }
    }

    /// Returns true if the component has dropped its shard.
    pub(crate) fn has_ended(&self) -> bool {
        self.is_gone.load(Ordering::Relaxed)
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner> {
        lock(&self.inner)
    }

    /// Changes the handover, and collects the resulting tasks and messages.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Handover, Instant) -> T) -> T {
        self.change_both(|handover, _, now| change(handover, now))
    }

    /// Does the same as [`Core::change`], with access to the batches in transit.
    pub(crate) fn change_both<T>(
        &self,
        change: impl FnOnce(&mut Handover, &mut Intents, Instant) -> T,
    ) -> T {
        let result = self.look(change);
        self.changed.notify_waiters();
        result
    }

    /// Does the same as [`Core::change_both`] without waking waiting records. Callers that wait
    /// themselves use this, because they would otherwise wake themselves.
    pub(crate) fn look<T>(
        &self,
        look: impl FnOnce(&mut Handover, &mut Intents, Instant) -> T,
    ) -> T {
        let mut inner = self.lock();
        let Inner {
            handover, intents, ..
        } = &mut *inner;
        let result = look(handover, intents, Instant::now());
        inner.drain(&self.component);
        if !inner.turns.is_empty() {
            self.turn.notify_one();
        }
        self.work.add(&self.component);
        result
    }

    pub(crate) fn set_view(&self, view: &Arc<View>) {
        self.change(|handover, now| handover.set_view(now, view.clone()));
    }

    /// Does the same as [`Keeper::may_act`], for a caller that has locked the handover.
    pub(crate) fn may_act(&self, handover: &Handover, key: u64, now: Instant) -> bool {
        self.lease()
            .is_none_or(|lease| handover.may_act(now, key, &lease))
    }

    /// Returns the node's lease, or `None` if no other member shares the keys.
    pub(crate) fn lease(&self) -> Option<Lease> {
        self.cluster.get().map(|(cluster, _)| cluster.lease())
    }
}

impl Group for Core {
    fn name(&self) -> &str {
        &self.component
    }

    fn with_handover<T>(&self, call: impl FnOnce(&mut Handover) -> T) -> T {
        call(&mut self.lock().handover)
    }

    fn change<T>(&self, change: impl FnOnce(&mut Handover, Instant) -> T) -> T {
        Core::change(self, change)
    }

    fn is_shared(&self) -> bool {
        self.sharing == Sharing::Clustered
    }

    fn poll_deadline(&self) -> Option<Instant> {
        let inner = self.lock();
        [
            inner.handover.poll_deadline(),
            inner.intents.poll_deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    fn take_messages(&self) -> Vec<Outgoing> {
        std::mem::take(&mut self.lock().outgoing)
    }
}

impl Inner {
    pub(crate) fn next_turn(&mut self) -> Option<Turn> {
        let turn = self.turns.pop_front();
        if self.turns.is_empty() {
            // All keys start at once, and then hardly any for a long time.
            self.turns.shrink_to(TURNS_KEPT);
        }
        turn
    }

    fn name(&self, key: u64) -> Option<&str> {
        self.names.get(&key).map(|name| &**name)
    }

    fn drain(&mut self, component_id: &str) {
        while let Some(event) = self.handover.poll_event() {
            let turn = match event {
                Event::Start { key, state, origin } => {
                    let version = self.handover.state(key).map(|(version, _)| version);
                    tracing::debug!(
                        component_id,
                        key,
                        name = self.name(key),
                        ?origin,
                        ?version,
                        "a key starts"
                    );
                    Turn::Start {
                        key,
                        state,
                        origin: origin.into(),
                    }
                }
                Event::Stop { key } => {
                    tracing::debug!(component_id, key, name = self.name(key), "a key stops");
                    Turn::Stop { key }
                }
            };
            self.turns.push_back(turn);
        }
        while let Some(key) = self.handover.poll_asked() {
            self.turns.push_back(Turn::Try { key });
        }
        while let Some(message) = self.handover.poll_message() {
            self.outgoing.push(message);
        }
    }
}

impl From<alloy_cluster::handovers::Origin> for Origin {
    fn from(origin: alloy_cluster::handovers::Origin) -> Self {
        match origin {
            alloy_cluster::handovers::Origin::Handed { .. } => Origin::Handed,
            alloy_cluster::handovers::Origin::Replica { .. } => Origin::Replica,
            _ => Origin::Fresh,
        }
    }
}

impl Drop for Shard {
    fn drop(&mut self) {
        self.core.is_gone.store(true, Ordering::Relaxed);
    }
}

impl Shard {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        Shard { core }
    }

    /// Sets all keys of the component in the whole cluster, whoever owns them, with human-readable names.
    pub fn set_keys<N: Into<Arc<str>>>(&self, keys: Vec<(u64, N)>) {
        self.set_keys_and_zones(keys, Vec::new());
    }

    /// Does the same as [`Shard::set_keys`], with the zones of those keys that have one.
    pub fn set_keys_and_zones<N: Into<Arc<str>>>(
        &self,
        keys: Vec<(u64, N)>,
        zones: Vec<(u64, Arc<str>)>,
    ) {
        let names = keys.into_iter().map(|(key, name)| (key, name.into()));
        let names: BTreeMap<u64, Arc<str>> = names.collect();
        let keys: Vec<u64> = names.keys().copied().collect();
        self.core.lock().names = names;
        self.core
            .change(|handover, now| handover.set_keys_and_zones(now, keys, zones));
    }

    /// Lets a key go on from the later state when it has run on two members. The function reads a state's time.
    pub fn prefer_later_states(&self, time_of: fn(&[u8]) -> Option<i64>) {
        self.core.lock().handover.prefer_later_states(time_of);
    }

    /// Announces that the component keeps states on disk. Call it right after the shard is created. No key starts until
    /// [`Shard::restore`] is called and the members from before a restart are back, or a minute has passed.
    pub fn expect_saved_states(&self) {
        let hint = self
            .core
            .cluster
            .get()
            .map(|(_, hint)| hint.clone())
            .unwrap_or_default();
        self.core
            .change(|handover, now| handover.expect_saved_states(now, &hint));
    }

    /// Passes all states from the disk, whoever owns their keys. Each key starts with the newest state of any member.
    pub fn restore(&self, states: Vec<(u64, Version, Bytes)>) {
        self.core
            .change(|handover, now| handover.restore(now, states));
    }

    /// Sets how the labels of a key are found. They are shown to users; only the first call counts.
    pub fn set_labels(&self, labels: Box<LabelsOf>) {
        let _ = self.core.labels.set(labels);
    }

    /// Makes the keys move while writes in this folder fail. Only the first call counts.
    pub(crate) fn set_folder(&self, folder: &Path) {
        let _ = self.core.folder.set(folder.to_owned());
    }

    /// Sets the function for [`Ownership::preview`]. Only the first call counts.
    pub fn set_preview(&self, preview: Box<Preview>) {
        let _ = self.core.preview.set(preview);
    }

    /// Waits for the next task. Cancelling this is safe.
    pub async fn next(&self) -> Turn {
        loop {
            if let Some(turn) = self.core.lock().next_turn() {
                return turn;
            }
            self.core.turn.notified().await;
        }
    }

    /// Reports that the key is stopped and flushed, with its last state.
    pub fn stopped(&self, key: u64, state: Option<Bytes>) {
        self.core.forget_notes(key);
        self.core
            .change(|handover, now| handover.handle_stopped(now, key, state));
    }

    /// Does the same as [`Shard::stopped`], with a continuation of the state that is too long for it. The next owner gets
    /// both in one piece.
    pub fn stopped_with_attachment(&self, key: u64, state: Bytes, attachment: Bytes) {
        self.core.forget_notes(key);
        self.core.change(|handover, now| {
            handover.handle_stopped_with_attachment(now, key, state, attachment)
        });
    }

    /// Updates the state of a key that runs here, for its successor.
    pub fn update_state(&self, key: u64, state: Bytes) {
        self.keeper().update_state(key, state);
    }

    /// Reports that this node has tested a key that it does not work on, and can work on it. The
    /// key may be its own or another member's. Returns true if this node takes the key over.
    pub fn can(&self, key: u64) -> bool {
        self.core
            .change(|handover, now| handover.report_able(now, key))
    }

    /// Returns the keys of this node that other members work on in its place.
    pub fn lent(&self) -> Vec<u64> {
        self.core.lock().handover.lent().collect()
    }

    /// Returns a handle for the task of a key.
    pub fn keeper(&self) -> Keeper {
        Keeper {
            core: self.core.clone(),
        }
    }
}

/// A handle that updates the state of running keys. Cheap to clone.
#[derive(Clone)]
pub struct Keeper {
    pub(crate) core: Arc<Core>,
}

impl std::fmt::Debug for Keeper {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Keeper")
            .field("component", &self.core.component)
            .finish_non_exhaustive()
    }
}

impl Keeper {
    /// Updates the state of a key that runs here, for its successor.
    pub fn update_state(&self, key: u64, state: Bytes) {
        self.update_states(|handover| handover.update_state(Instant::now(), key, state));
    }

    /// Lets `update` change states, and wakes the tasks that depend on them.
    pub(crate) fn update_states(&self, update: impl FnOnce(&mut Handover)) {
        let mut inner = self.core.lock();
        let deadline = inner.handover.poll_deadline();
        update(&mut inner.handover);
        // States are sent in batches, so only the first update of a batch has to wake the driver.
        let has_new_deadline = inner.handover.poll_deadline() != deadline;
        drop(inner);
        if has_new_deadline {
            self.core.work.add(&self.core.component);
        }
        self.core.changed.notify_waiters();
    }

    /// Returns the first member other than this one among the key's successor and owner. It gets the copies of the state
    /// while the key runs here.
    pub fn replica_holder(&self, key: u64) -> Option<String> {
        let me = self.core.cluster.get()?.0.me().clone();
        let status = self.core.lock().handover.status(key)?;
        let mut members = [status.successor, status.owner].into_iter().flatten();
        members
            .find(|name| *name != me)
            .map(|name| name.to_string())
    }

    /// Returns the key's owner in this member's view.
    pub fn owner(&self, key: u64) -> Option<String> {
        let owner = self.core.lock().handover.status(key)?.owner?;
        Some(owner.to_string())
    }

    /// Returns true if this member is the key's owner or successor.
    pub fn may_inherit(&self, key: u64) -> bool {
        let me = self
            .core
            .cluster
            .get()
            .map(|(cluster, _)| cluster.me().clone());
        let status = self.core.lock().handover.status(key);
        me.is_some() && status.is_some_and(|status| status.owner == me || status.successor == me)
    }

    /// Returns what this member does for a key, and the version of the newest state that it knows.
    pub fn activity(&self, key: u64) -> Option<(Activity, Option<Version>)> {
        let status = self.core.lock().handover.status(key)?;
        Some((status.activity, status.version))
    }

    /// Returns the newest state of a key that this member knows. It may be the copy of another member's state.
    pub fn state(&self, key: u64) -> Option<Bytes> {
        let (_, state) = self.core.lock().handover.state(key)?;
        Some(state)
    }

    /// Returns false if another member may have taken over the key, because this one was stalled or cut off. Check it
    /// before work begins, and again before its result is passed on. The key then gets a [`Turn::Stop`], and starts
    /// again when the other members have answered.
    pub fn may_act(&self, key: u64) -> bool {
        self.core.cluster.get().is_none()
            || self
                .core
                .may_act(&self.core.lock().handover, key, Instant::now())
    }

    /// Returns the time since which this member hears none of the others, which may be alive and work on its keys.
    pub fn cut_off_since(&self) -> Option<Instant> {
        self.core.lease()?.cut_off_since(Instant::now())
    }

    /// Returns true if this member hears none of two or more others, which have probably taken over its keys.
    pub fn is_cut_off_from_several(&self) -> bool {
        self.core
            .lease()
            .is_some_and(|lease| lease.is_cut_off_from_several(Instant::now()))
    }

    /// Returns true if this member was stalled after `since`, so that a timeout in that time proves nothing.
    pub fn was_stalled(&self, since: Instant) -> bool {
        self.core
            .lease()
            .is_some_and(|lease| lease.was_stalled(since, Instant::now()))
    }

    /// Waits until this member has heard another one or knows that it is [cut off](Keeper::cut_off_since). With the
    /// default timing this takes less than 1.5 s.
    pub async fn check_contact(&self) {
        let begin = Instant::now();
        while let Some(lease) = self.core.lease()
            && !lease.has_contact_after(begin)
            && lease.cut_off_since(Instant::now()).is_none()
            && begin.elapsed() < CONTACT_PATIENCE
        {
            tokio::time::sleep(CONTACT_INTERVAL).await;
        }
    }

    /// Reports that the receivers have refused data. If refusals span 3 s and other members have none, all keys of the
    /// component move to those members, until the logs take data again.
    pub fn report_refusal(&self) {
        if self.core.cluster.get().is_some() {
            self.core.change(Handover::report_failure);
        }
    }

    /// Reports that this node works on the key without success. Its own key is offered to another
    /// member, which is selected by the number of the `attempt`; a key of another member is given
    /// back. Returns the member that was asked.
    pub fn cannot(&self, key: u64, attempt: usize) -> Option<String> {
        let asked = self
            .core
            .change(|handover, now| handover.report_unable(now, key, attempt));
        asked.map(|name| name.to_string())
    }
}
