//! The task of a clustered [`LogShard`](super::LogShard). It saves the states that the handover has, answers lookups,
//! and passes the shard's turns to the component when their lookups are complete.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_cluster::NodeName;
use alloy_cluster::handovers::Activity;
use alloy_cluster::jobs::StateFile;
use alloy_cluster::network::Incoming;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio_util::sync::CancellationToken;

use super::former;
use super::lookups::{Lookups, Member};
use super::saved_states::{Record, SavedStates};
use super::{LOOKUPS, OwnPositions, Targets, lock, source_of};
use crate::member::local::LocalMember;
use crate::member::shard::{Shard, Turn};
use crate::member::shards::Shards;
use crate::rollout::announcement::is_held_back;
use alloy_cluster::timeouts::{DISK_TIMEOUT, SAVE_INTERVAL};
use alloy_system::storage_watch::checked_in;
use alloy_system::{finished, join, storage};

/// The pause after a failed write, and between two looks of a member that hears no other one.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The time for which changes are collected before they are written.
const WRITE_DELAY: Duration = Duration::from_millis(10);
/// The interval at which unused states are removed.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(60);
/// The most messages that wait for the task. Members repeat their questions if one is dropped.
const MESSAGES_MAX: usize = 1024;

/// The result of a write: the file, the states that were written, and the error.
type Written = (StateFile, Vec<Record>, io::Result<()>);

pub(super) struct Task {
    local: Arc<LocalMember>,
    shards: Arc<Shards>,
    shard: Arc<Shard>,
    targets: Targets,
    turns: mpsc::UnboundedSender<Turn>,
    messages: mpsc::Receiver<Incoming>,
    saved: SavedStates,
    lookups: Lookups,
    /// `None` while a write uses it.
    file: Option<StateFile>,
    write: Option<JoinHandle<Written>>,
    /// The time of the next attempt, if the last write has failed.
    retry_at: Option<Instant>,
    sync: Option<JoinHandle<()>>,
    /// The time of the next sync, if something was appended since the last one.
    sync_at: Option<Instant>,
    expire_at: Instant,
}

impl Task {
    pub(super) fn new(
        local: Arc<LocalMember>,
        shards: Arc<Shards>,
        shard: Arc<Shard>,
        targets: Targets,
        turns: mpsc::UnboundedSender<Turn>,
        folder: &Path,
    ) -> Self {
        let (sender, messages) = mpsc::channel(MESSAGES_MAX);
        // The shard is new, so it has no other receiver.
        let _ = shard.core.lookups.set(sender);
        shard.core.lock().intents.are_states_saved = true;
        Task {
            lookups: Lookups::new(RandomState::new().hash_one(local.name().to_string())),
            local,
            shards,
            shard,
            targets,
            turns,
            messages,
            saved: SavedStates::default(),
            file: Some(StateFile::new(folder)),
            write: None,
            retry_at: None,
            sync: None,
            sync_at: None,
            expire_at: Instant::now() + EXPIRE_INTERVAL,
        }
    }

    pub(super) async fn run(
        mut self,
        own: oneshot::Receiver<OwnPositions>,
        stop: CancellationToken,
    ) {
        let Ok(own) = own.await else { return };
        self.restore(own).await;
        let shard = self.shard.clone();
        loop {
            // The notification is requested before the work, so that a change during the work is not missed.
            let changed = shard.core.changed.notified();
            let deadline = self.work(Instant::now());
            let changed = async {
                changed.await;
                tokio::time::sleep(WRITE_DELAY).await;
            };
            tokio::select! {
                () = stop.cancelled() => break,
                () = changed => {}
                () = tokio::time::sleep_until(deadline.into()) => {}
                turn = shard.next() => self.handle_turn(turn),
                Some(message) = self.messages.recv() => {
                    self.with_member(|lookups, member| lookups.handle_message(member, &message.from, &message.payload));
                }
                written = join(&mut self.write) => self.handle_written(written),
            }
        }
        if tokio::time::timeout(DISK_TIMEOUT, self.save_last())
            .await
            .is_err()
        {
            tracing::warn!(component_id = %shard.core.component, "cannot save the last positions in shared files");
        }
        shard.core.lock().intents.closed_at = Some(Instant::now());
        if let Some(deadline) = self.local.leaving().leave_deadline() {
            let Task {
                local,
                saved,
                messages,
                ..
            } = self;
            let answering =
                answer_while_leaving(local, shard.core.component.clone(), saved, messages);
            alloy_system::spawn(tokio::time::timeout_at(deadline + DISK_TIMEOUT, answering));
        }
    }

    /// Loads the saved states and passes them to the handover.
    async fn restore(&mut self, own: OwnPositions) {
        let mut file = self.file.take().expect("no write has begun");
        let load = move || {
            if file.repair().unwrap_or(false) {
                let effect = "damaged positions in shared files are taken from other members, if they have them";
                storage::report_damage(file.path(), effect);
            }
            (file.load(), file)
        };
        let (loaded, file) = finished(spawn_blocking(load).await);
        self.file = Some(file);
        let loaded = loaded.unwrap_or_else(|error| {
            tracing::error!(component_id = %self.shard.core.component, %error,
                "cannot read the saved positions in shared files; using those of the other members");
            Vec::new()
        });
        let loaded: Vec<Record> = loaded
            .into_iter()
            .map(|(key, version, state)| Record {
                key,
                version,
                state,
            })
            .collect();
        let records = if loaded.is_empty() || own.replace_states {
            own.records
        } else {
            loaded
        };
        let now = Instant::now();
        self.lookups.is_behind = own.is_behind;
        let former = own
            .is_behind
            .map(|is_behind| former::merge(own.former, is_behind));
        records
            .into_iter()
            .chain(former.into_iter().flatten())
            .for_each(|record| self.saved.put(now, record));
        self.shard
            .restore(self.saved.all().iter().map(Record::to_saved).collect());
    }

    /// Does everything that is due. Returns the time of the next work.
    fn work(&mut self, now: Instant) -> Instant {
        let view = self.local.view();
        let others = view
            .members()
            .iter()
            .filter(|member| member.node.name != *self.local.name() && !is_held_back(member));
        let keeper = self.shard.keeper();
        let others: Vec<NodeName> = others.map(|other| other.node.name.clone()).collect();
        if self.lookups.poll_deadline().is_some() {
            let living = self
                .shards
                .of_logs()
                .into_iter()
                .filter(|core| !core.has_ended());
            self.lookups.components = living.map(|core| source_of(&core.component)).collect();
        }
        let is_paused = keeper.waits_for_contact();
        self.with_member(|lookups, member| match is_paused {
            true => lookups.pause(now),
            false => lookups.advance(now, member, &others),
        });
        send_messages(&self.local, &self.shard.core.component, &mut self.lookups);
        while let Some(turn) = self.lookups.poll_turn() {
            self.pass_on(turn);
        }
        if self.expire_at <= now {
            self.expire_at = now + EXPIRE_INTERVAL;
            self.with_member(|lookups, member| lookups.forget_stopped(member));
            let targets = lock(&self.targets);
            self.saved.expire(now, |key| targets.contains_key(&key));
        }
        self.start_write(now);
        self.start_sync(now);
        let lookups = if is_paused {
            Some(now + RETRY_PAUSE)
        } else {
            self.lookups.poll_deadline()
        };
        let retry_at = self.retry_at.filter(|_| self.write.is_none());
        [lookups, retry_at, self.sync_at]
            .into_iter()
            .flatten()
            .fold(self.expire_at, Instant::min)
    }

    fn handle_turn(&mut self, first: Turn) {
        let now = Instant::now();
        // Keys that start together are asked about in one round.
        let mut next = Some(first);
        while let Some(turn) = next {
            match turn {
                Turn::Start { key, state, origin } => {
                    let source = lock(&self.targets)
                        .get(&key)
                        .map_or(key, |target| target.source);
                    self.lookups.handle_start(now, key, source, state, origin);
                }
                Turn::Stop { key } if self.lookups.handle_stop(key) => {
                    self.shard.stopped(key, None)
                }
                Turn::Stop { .. } | Turn::Try { .. } => self.pass_on(turn),
            }
            next = self.shard.core.lock().next_turn();
        }
    }

    fn pass_on(&self, turn: Turn) {
        // The component may have ended, and then this task ends too.
        let _ = self.turns.send(turn);
    }

    /// Copies the states that have changed in the handover, and calls a function of the lookups.
    fn with_member(&mut self, work: impl FnOnce(&mut Lookups, &Member<'_>)) {
        let targets = lock(&self.targets);
        // IMPORTANT: one lock covers both, so that the last state of a key that no longer runs is among the states.
        let handover = &mut self.shard.core.lock().handover;
        let now = Instant::now();
        while let Some(record) = Record::poll_changed(handover) {
            self.saved.put(now, record);
        }
        let is_running = |key| {
            let activity = handover.status(key).map(|status| status.activity);
            matches!(activity, Some(Activity::Acting | Activity::Stopping))
        };
        work(
            &mut self.lookups,
            &Member {
                targets: &targets,
                saved: &self.saved,
                is_running: &is_running,
            },
        );
    }

    fn start_write(&mut self, now: Instant) {
        if self.retry_at.is_some_and(|at| now < at) {
            return;
        }
        let Some(mut file) = self.file.take() else {
            return;
        };
        let changed = self.saved.poll_changed();
        let all = file
            .needs_replacing(self.saved.bytes())
            .then(|| self.saved.all());
        if changed.is_empty() && all.is_none() {
            self.file = Some(file);
            return;
        }
        self.write = Some(spawn_blocking(move || {
            let folder = file.path().with_file_name("");
            // A new file is synced, and so is its folder. That may be new, too.
            let syncs_max = if all.is_some() { 3 } else { 0 };
            let result = checked_in(&folder, "positions", syncs_max, || match all {
                Some(all) => file.replace(all.iter().map(Record::to_saved)),
                None => file.append(changed.iter().map(Record::to_saved)),
            });
            (file, changed, result)
        }));
    }

    fn handle_written(&mut self, (file, records, result): Written) {
        let now = Instant::now();
        (self.file, self.write) = (Some(file), None);
        self.retry_at = result.is_err().then_some(now + RETRY_PAUSE);
        self.sync_at.get_or_insert(now + SAVE_INTERVAL);
        self.shard.core.change_both(|_, intents, _| {
            // Lines do not wait for a disk that fails.
            intents.are_states_saved = result.is_ok();
            records
                .iter()
                .for_each(|record| intents.handle_saved(record.key, record.version));
        });
    }

    fn start_sync(&mut self, now: Instant) {
        if self.sync_at.is_none_or(|at| now < at) {
            return;
        }
        let is_syncing = self.sync.as_ref().is_some_and(|sync| !sync.is_finished());
        let Some(file) = self.file.as_ref().filter(|_| !is_syncing) else {
            self.sync_at = Some(now + WRITE_DELAY);
            return;
        };
        self.sync_at = None;
        // After a failed sync, a power loss costs the latest states of this member. The second member has them too.
        let folder = file.path().with_file_name("");
        self.sync = file.handle().map(|file| {
            spawn_blocking(move || _ = checked_in(&folder, "positions", 1, || file.sync_data()))
        });
    }

    async fn save_last(&mut self) {
        for _ in 0..2 {
            self.with_member(|_, _| ());
            self.retry_at = self.retry_at.map(|_| Instant::now());
            self.start_write(Instant::now());
            if self.write.is_some() {
                let written = join(&mut self.write).await;
                self.handle_written(written);
            }
        }
        if let Some(file) = self.file.as_ref().and_then(StateFile::handle) {
            finished(spawn_blocking(move || _ = file.sync_data()).await);
        }
    }
}

/// Answers lookups after the component has ended. A member that leaves stays in the cluster until its logs are handed
/// over, and it may have the only state of a file.
async fn answer_while_leaving(
    local: Arc<LocalMember>,
    component: Arc<str>,
    saved: SavedStates,
    mut messages: mpsc::Receiver<Incoming>,
) {
    let mut lookups = Lookups::new(0);
    while let Some(message) = messages.recv().await {
        let member = Member {
            targets: &BTreeMap::new(),
            saved: &saved,
            is_running: &|_| false,
        };
        lookups.handle_message(&member, &message.from, &message.payload);
        send_messages(&local, &component, &mut lookups);
    }
}

fn send_messages(local: &LocalMember, component: &str, lookups: &mut Lookups) {
    while let Some((to, message)) = lookups.poll_message() {
        local.send(&to, &format!("{component}{LOOKUPS}"), message);
    }
}
