//! The shard of a component that reads shared logs. The positions in these logs belong to the cluster: the owner of
//! each key and two other members save its state, and a key starts with the best state that any member has of its source.
//!
//! | file in `log_shard/` | content |
//! | --- | --- |
//! | `task.rs` | the task that connects the other parts with the shard, the members and the disk |
//! | `saved_states.rs` | the states that this member has, by key and by source |
//! | `lookups.rs` | the questions to all members before a key starts |
//! | `messages.rs` | the bytes of these questions and their answers |
//! | `choice.rs` | the choice among the states in the answers |
//! | `former.rs` | the states that a component had under another name |
//! | `unreadable.rs` | when other members are asked to read a log that fails here |

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use alloy_cluster::handovers::Version;
use alloy_cluster::network::Incoming;
use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};
use twox_hash::XxHash64;

use super::readers::Readers;
use crate::intents::{Lineage, StateRef};
use crate::lock::lock;
use crate::member::key_changes::KeyChanges;
use crate::member::local::LocalMember;
use crate::member::shard::{Answerer, Shard, Turn};
use crate::member::shards::Shards;
use alloy_formats::telemetry::Labels;
use alloy_system::{finished, now_ns};
use former::{FormerStates, IsBehind};
use lookups::Target;
use messages::Message;
use saved_states::Record;
use unreadable::Unreadable;

mod choice;
pub(crate) mod former;
mod lookups;
mod messages;
mod saved_states;
#[cfg(test)]
#[path = "../../tests/unit/simulated/mod.rs"]
mod simulated;
mod task;
mod unreadable;

/// The suffix of a component's name that forms the channel for lookups.
pub(crate) const LOOKUPS: &str = "#lookups";

/// The time after the start of the agent by which its components have created their shards.
const START_MAX: Duration = Duration::from_secs(15);

/// The targets by key.
type Targets = Arc<Mutex<BTreeMap<u64, Target>>>;

/// The keys of a component that reads logs. Without `clustering` or without a cluster, this is a plain [`Shard`].
pub struct LogShard {
    shard: Arc<Shard>,
    clustered: Option<Clustered>,
    unreadable: Unreadable,
}

/// The connection to the task.
struct Clustered {
    member: Arc<LocalMember>,
    targets: Targets,
    /// The channel has at most two turns for each key, because the next one follows only after the key has stopped.
    turns: mpsc::UnboundedReceiver<Turn>,
    /// `None` once the component has passed its own positions.
    own: Option<oneshot::Sender<OwnPositions>>,
    task: JoinHandle<()>,
    stop: DropGuard,
}

/// The positions that a component has saved by itself. They are used if it has saved no states, as in releases that
/// had none.
#[derive(Debug, Default)]
pub struct OwnPositions {
    records: Vec<Record>,
    replace_states: bool,
    /// The states of removed components.
    former: Vec<Record>,
    is_behind: Option<IsBehind>,
}

/// An ownership period that has begun.
#[derive(Debug)]
#[non_exhaustive]
pub struct BegunPeriod {
    /// The number for the origins of its batches.
    pub id: u64,
    /// The labels with which inherited batches were first sent, if these were others than now. Each entry has the time
    /// of the last batch with these labels.
    pub earlier_labels: Vec<(i64, Labels)>,
}

impl OwnPositions {
    /// Adds the position in a file, and the time of the last line before it.
    pub fn add_file(&mut self, key: u64, path: &str, position: &[u8], last_ns: i64) {
        self.push(Lineage::new(key, source_of(path), None), position, last_ns);
    }

    /// Adds the position in a log whose key does not depend on labels, and the time of the last line before it.
    pub fn add(&mut self, key: u64, position: &[u8], last_ns: i64) {
        self.push(Lineage::new(key, key, None), position, last_ns);
    }

    /// Declares the saved states outdated, because the component has run without saving them since.
    pub fn replace_states(&mut self) {
        self.replace_states = true;
    }

    /// Lets files continue where components with other names have stopped: these removed ones, or those of members with
    /// another configuration.
    pub fn inherit<'a>(
        &mut self,
        removed: impl Iterator<Item = &'a mut FormerStates>,
        is_behind: IsBehind,
    ) {
        self.former = removed
            .flat_map(|one| std::mem::take(&mut one.records))
            .collect();
        self.is_behind = Some(is_behind);
    }

    fn push(&mut self, lineage: Lineage, accepted_position: &[u8], accepted_ns: i64) {
        let batches = std::iter::empty();
        let state = StateRef {
            is_settled: true,
            periods: &[],
            accepted_position,
            accepted_ns,
            batches,
            lineage: &lineage,
        };
        // Any state of a running member has a higher term. Among the members' own positions, the latest one wins.
        let version = Version {
            term: 0,
            sequence: u64::try_from(accepted_ns).unwrap_or(0),
        };
        self.records.push(Record {
            key: lineage.key,
            version,
            state: state.encode(),
        });
    }
}

impl LogShard {
    pub(crate) fn new(
        member: &Arc<LocalMember>,
        shards: &Arc<Shards>,
        shard: Shard,
        folder: &Path,
    ) -> LogShard {
        shard.set_folder(folder);
        let shard = Arc::new(shard);
        let clustered = shard.core.cluster.get().is_some().then(|| {
            shard.expect_saved_states();
            let targets = Targets::default();
            let stop = CancellationToken::new();
            let (sender, turns) = mpsc::unbounded_channel();
            let (own_sender, own) = oneshot::channel();
            let task = task::Task::new(
                member.clone(),
                shards.clone(),
                shard.clone(),
                targets.clone(),
                sender,
                folder,
            );
            Clustered {
                member: member.clone(),
                targets,
                turns,
                own: Some(own_sender),
                task: alloy_system::spawn(alloy_system::essential(task.run(own, stop.clone()))),
                stop: stop.drop_guard(),
            }
        });
        LogShard {
            shard,
            clustered,
            unreadable: Unreadable::default(),
        }
    }

    /// Returns the shard, to report progress and stops. Keys are set, started and begun through the `LogShard`.
    pub fn shard(&self) -> &Shard {
        &self.shard
    }

    /// Returns true if the positions belong to a cluster: the component has `clustering`, and the agent is a member.
    pub fn shares_positions(&self) -> bool {
        self.clustered.is_some()
    }

    /// Loads the saved states. `own` is called only if the [positions are shared](LogShard::shares_positions).
    pub fn restore(&mut self, own: impl FnOnce() -> OwnPositions) {
        if let Some(task) = self
            .clustered
            .as_mut()
            .and_then(|clustered| clustered.own.take())
        {
            // The task waits for this message.
            let _ = task.send(own());
        }
    }

    /// Notes that this component reads files of a removed one, so that it decides about that one's undelivered records.
    pub fn add_predecessor(&self, component: &str) {
        self.shard.core.lock().predecessors.insert(component.into());
    }

    /// Returns the other members' readers, if the positions are shared. `answerer` gets their questions.
    pub fn readers(&self, answerer: Box<Answerer>) -> Option<Readers> {
        let (clustered, core) = (self.clustered.as_ref()?, &self.shard.core);
        core.answerer.get_or_init(|| answerer);
        Some(Readers::new(clustered.member.clone(), &core.component))
    }

    /// Sets all files of the component: their keys, paths and labels. A file keeps its position if its key changes.
    pub fn set_files<'a>(
        &self,
        files: impl Iterator<Item = (u64, &'a Arc<str>, &'a Labels)> + Clone,
    ) {
        let target = |path: &str, labels: &Labels| Target {
            source: source_of(path),
            labels: Some(labels.clone()),
        };
        self.set_targets(
            files
                .clone()
                .map(|(key, path, labels)| (key, target(path, labels))),
        );
        self.shard
            .set_keys(files.map(|(key, path, _)| (key, path.clone())).collect());
    }

    /// Does the same as [`Shard::update_keys`], for logs whose keys do not depend on labels.
    pub fn update_keys(&self, changes: KeyChanges) {
        if let Some(clustered) = &self.clustered {
            let mut targets = lock(&clustered.targets);
            for key in &changes.removed {
                targets.remove(key);
            }
            for (key, _) in &changes.added {
                let (source, labels) = (*key, None);
                targets.insert(*key, Target { source, labels });
            }
        }
        self.shard.update_keys(changes);
    }

    /// Waits for the next task. Cancelling this is safe.
    pub async fn next(&mut self) -> Turn {
        let Some(clustered) = &mut self.clustered else {
            return self.shard.next().await;
        };
        clustered
            .turns
            .recv()
            .await
            .expect("the task runs until the shard is closed")
    }

    /// Begins an ownership period of a key with the state of its turn, or without a state, with lines later than `from_ns`.
    /// Returns `None` if the log is not shared.
    pub fn begin_period(
        &self,
        key: u64,
        state: Option<&Bytes>,
        from_ns: i64,
    ) -> Option<BegunPeriod> {
        let target = self
            .clustered
            .as_ref()
            .and_then(|clustered| lock(&clustered.targets).get(&key).cloned());
        let Target { source, labels } = target.unwrap_or(Target {
            source: key,
            labels: None,
        });
        let id = self.shard.begin_lineage(
            Lineage::new(key, source, labels),
            state,
            from_ns,
            now_ns(),
        )?;
        Some(BegunPeriod {
            id,
            earlier_labels: self.shard.core.lock().intents.earlier_labels(key),
        })
    }

    /// Reports the logs that cannot be read here, with their errors. Call it once a second. Other members are asked to read
    /// those that keep failing. Returns the logs that others read for this member: test them as after a [`Turn::Try`].
    pub fn report_unreadable(&mut self, errors: Vec<(u64, String)>) -> Vec<u64> {
        let keys: Vec<u64> = errors.iter().map(|(key, _)| *key).collect();
        self.shard.keeper().replace_errors(errors);
        if self.clustered.is_none() {
            return Vec::new();
        }
        for (key, attempt) in self.unreadable.report(keys) {
            self.shard.keeper().cannot(key, attempt);
        }
        self.shard.lent()
    }

    /// Saves the states for the last time. Call it when all keys have stopped.
    pub async fn close(self) {
        if let Some(Clustered {
            task, own, stop, ..
        }) = self.clustered
        {
            drop((own, stop));
            finished(task.await);
        }
    }

    fn set_targets(&self, targets: impl Iterator<Item = (u64, Target)>) {
        if let Some(clustered) = &self.clustered {
            let targets = targets.collect();
            *lock(&clustered.targets) = targets;
        }
    }
}

/// Passes a question or an answer of a lookup to its shard.
pub(crate) fn deliver_lookup(
    member: &LocalMember,
    shards: &Shards,
    component: &str,
    message: &Incoming,
) {
    let core = shards.find_last(component);
    if let Some(task) = core
        .as_ref()
        .and_then(|core| core.lookups.get())
        .filter(|task| !task.is_closed())
    {
        // The other member asks again if the task has no room.
        let _ = task.try_send(message.clone());
    } else if !may_be_starting(member)
        && let Some(Message::Questions {
            round,
            questions,
            components,
        }) = Message::decode(&message.payload)
    {
        // This member has another configuration. A component that only it has may be the same one under another name.
        let is_leaving = member.leaving().leave_deadline().is_some();
        let all = shards.of_logs();
        let others = all.iter().map(Arc::as_ref).filter(|core| {
            let is_only_here =
                !components.is_empty() && !components.contains(&source_of(&core.component));
            is_only_here && (is_leaving || !core.has_ended())
        });
        let findings = former::findings(&Vec::from_iter(others), &questions);
        let answer = Message::Answer { round, findings }.encode();
        member.send(&message.from, &message.channel, answer);
    }
}

/// Returns true if components may exist that have not created their shards yet.
fn may_be_starting(member: &LocalMember) -> bool {
    member.is_joining()
        || member
            .network()
            .is_some_and(|peers| peers.started.elapsed() < START_MAX)
}

fn source_of(path: &str) -> u64 {
    XxHash64::oneshot(0, path.as_bytes())
}
