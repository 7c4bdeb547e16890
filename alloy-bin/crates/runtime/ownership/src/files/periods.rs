//! The ownership periods of shared files. Components that read such files report their positions here, and
//! the logs that receive the lines ask here whether they may still send them.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use alloy_cluster::network::Incoming;
use bytes::Bytes;

use crate::intents::fence::{Waiting, put, waits_for_contact};
use crate::intents::{Intents, Lineage, Verdict};

use crate::member::local::LocalMember;
use crate::member::shard::{Core, Keeper, Shard};
use crate::member::shards::Shards;
use crate::member::sharing::Sharing;
use alloy_cluster::timeouts::TICK;
use alloy_formats::telemetry::Origin as Lines;

/// The time that a record waits for a component that is missing in the configuration, or not loaded yet.
const COMPONENT_PATIENCE: Duration = Duration::from_secs(30);

impl Shard {
    /// Begins an ownership period of a lineage's key with the state of its turn, or without a state, with lines later than
    /// `from_ns`. Returns the period's id, or `None` if the file is not shared.
    pub(crate) fn begin_lineage(
        &self,
        lineage: Lineage,
        state: Option<&Bytes>,
        from_ns: i64,
        now_ns: i64,
    ) -> Option<u64> {
        let key = lineage.key;
        (self.core.sharing == Sharing::Clustered).then(|| {
            self.core.change_both(|handover, intents, now| {
                let period = intents.begin(lineage, state, from_ns, now_ns);
                put(handover, intents, now, key);
                period
            })
        })
    }

    /// Reports that all lines before this position are accepted, and the time of the last one.
    /// `offered` is the sequence number and the time of the batch that is being offered now.
    pub fn note_custody(
        &self,
        key: u64,
        position: Bytes,
        last_ns: i64,
        offered: Option<(u64, i64)>,
    ) {
        self.keeper()
            .note(key, jiff::Timestamp::now().as_millisecond(), None);
        if self.core.sharing == Sharing::Alone {
            // There is no successor. The last position comes when the key is stopped.
            return;
        }
        self.core.change_both(|handover, intents, now| {
            intents.handle_accepted_position(key, position, last_ns, offered);
            put(handover, intents, now, key);
        });
    }

    /// Reports that the key is stopped because the component ends. The lines that are already in
    /// the logs are still sent.
    pub fn stopped_for_good(&self, key: u64, position: Option<Bytes>) {
        self.core.forget_notes(key);
        self.core.change_both(|handover, intents, now| {
            let state = intents.state(key).or(position);
            handover.handle_stopped(now, key, state);
        });
    }

    /// Ends a period because the key is stopped. From now on, the lines that are still in the logs
    /// belong to the next owner.
    pub fn end_period(&self, key: u64, position: Option<Bytes>) {
        self.core.forget_notes(key);
        self.core.change_both(|handover, intents, now| {
            let state = intents.end(key).or(position);
            handover.handle_stopped(now, key, state);
        });
    }
}

impl Keeper {
    /// Returns true if this node may read a shared log and send its lines at this moment. It may not after a stall, and
    /// while it is cut off: another member may read the same lines and give them other times.
    pub fn may_read(&self, key: u64) -> bool {
        self.may_act(key) && !self.waits_for_contact()
    }

    pub(crate) fn waits_for_contact(&self) -> bool {
        let lease = self.core.lease();
        lease.is_some_and(|lease| waits_for_contact(&lease, Instant::now()))
    }
}

/// The interface for the log of one endpoint, which asks before it sends lines of shared files.
#[derive(Clone)]
pub struct OwnerFence {
    shards: Arc<Shards>,
    /// The folder of the endpoint's WAL.
    wal: PathBuf,
    /// The ID of the endpoint's component.
    writer: Arc<str>,
    endpoint: OnceLock<usize>,
    since: Instant,
}

impl std::fmt::Debug for OwnerFence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tenures")
            .field("endpoint", &self.endpoint)
            .finish_non_exhaustive()
    }
}

impl OwnerFence {
    pub(crate) fn new(shards: Arc<Shards>) -> Self {
        OwnerFence {
            wal: PathBuf::new(),
            writer: Arc::default(),
            endpoint: OnceLock::new(),
            shards,
            since: Instant::now(),
        }
    }

    /// Sets the endpoint's component and the folder of its WAL. An endpoint that continues with this WAL after a reload then reports the
    /// delivery of the records that this one has accepted.
    pub fn of_wal(self, writer: &str, wal: &Path) -> Self {
        let (writer, wal) = (writer.into(), wal.to_owned());
        OwnerFence {
            writer,
            wal,
            ..self
        }
    }

    /// Reports that a record is about to be written to the log.
    pub fn accepted(&self, lines: &Lines) {
        self.change(lines, |intents, _| {
            intents.handle_accepted(self.endpoint(), lines)
        });
    }

    /// Reports that an accepted record was not written to the log after all.
    pub fn withdrawn(&self, lines: &Lines) {
        self.change(lines, |intents, _| {
            intents.handle_withdrawn(self.endpoint(), lines)
        });
    }

    /// Reports that a record is finished: nothing more will be sent for it.
    pub fn delivered(&self, lines: &Lines) {
        self.change(lines, |intents, _| {
            intents.handle_delivered(self.endpoint(), lines)
        });
    }

    /// Reports that a record will be sent soon.
    pub fn waits(&self, lines: &Lines) {
        let Some(core) = self.core(lines) else { return };
        core.look(|handover, intents, now| {
            if intents.handle_waits(now, lines, None) {
                put(handover, intents, now, lines.key);
            }
        });
    }

    /// Returns true if the record has to be sent, false if it has to be dropped, and `None` if this
    /// is not known yet.
    pub fn look(&self, lines: &Lines) -> Option<bool> {
        self.verdict(lines, None)
    }

    /// Waits until it is known whether the record has to be sent. The record must be the next one
    /// of its file.
    pub async fn wait(&self, lines: &Lines) -> bool {
        let began = Instant::now();
        loop {
            let core = self.core(lines);
            // The notification is requested before the check, so that a change after the check is not missed.
            let changed = core.as_ref().map(|core| core.changed.notified());
            if let Some(is_ours) = self.verdict(lines, Some(began.elapsed())) {
                return is_ours;
            }
            let changed = async {
                match changed {
                    Some(changed) => changed.await,
                    None => std::future::pending().await,
                }
            };
            let _ = tokio::time::timeout(TICK, changed).await;
        }
    }

    fn verdict(&self, lines: &Lines, waited: Option<Duration>) -> Option<bool> {
        let Some(core) = self.core(lines) else {
            return (self.since.elapsed() >= COMPONENT_PATIENCE).then_some(true);
        };
        if core.sharing == Sharing::Alone {
            return Some(true);
        }
        let waiting = Waiting {
            lines,
            first_at: waited.map(|_| self.endpoint()),
            waited,
            has_component_ended: core.is_gone.load(Ordering::Relaxed),
        };
        let verdict = core.look(|handover, intents, now| {
            waiting.decide(handover, intents, core.lease().as_ref(), now)
        });
        match verdict {
            Verdict::Send => Some(true),
            Verdict::Drop => Some(false),
            Verdict::Wait => None,
        }
    }

    /// Returns the endpoint's number: the inode of its WAL's folder, which stays when the folder is renamed.
    fn endpoint(&self) -> usize {
        let find = || match std::fs::metadata(&self.wal) {
            Ok(folder) => folder.ino() as usize,
            Err(_) => usize::MAX - self.shards.next_endpoint(),
        };
        *self.endpoint.get_or_init(find)
    }

    fn core(&self, lines: &Lines) -> Option<Arc<Core>> {
        let last = self.shards.find_last(&lines.component);
        if last.as_ref().is_some_and(|core| !core.has_ended()) {
            return last;
        }
        // A renamed component reads the undelivered lines again, as the next owner of a file does.
        let successor = self
            .shards
            .find_successor(&lines.component, lines.key, &self.writer);
        successor.or(last)
    }

    fn change(&self, lines: &Lines, change: impl FnOnce(&mut Intents, Instant)) {
        let Some(core) = self.core(lines) else { return };
        // The first call looks at the disk, which must not happen under the lock.
        self.endpoint();
        core.change_both(|handover, intents, now| {
            change(intents, now);
            put(handover, intents, now, lines.key);
        });
    }
}

/// The suffix of a component's name that forms the channel for questions about periods.
pub(crate) const PERIODS: &str = "#tenures";

/// Sends the question about the periods of a shard to all other members, if it is due.
pub(crate) fn ask_about_periods(member: &LocalMember, core: &Core) {
    let Some(question) = core.lock().intents.poll_ask(Instant::now()) else {
        return;
    };
    let (view, channel) = (member.view(), format!("{}{PERIODS}", core.component));
    let others = view.members().iter().map(|member| &member.node.name);
    for name in others.filter(|name| *name != member.name()) {
        member.send(name, &channel, question.clone());
    }
}

/// Handles a question or an answer about periods.
pub(crate) fn deliver_periods(
    member: &LocalMember,
    shards: &Shards,
    component: &str,
    message: &Incoming,
) {
    let answer = shards.find(component).and_then(|core| {
        core.change_both(|_, intents, now| intents.handle_message(now, &message.payload))
    });
    if let Some(answer) = answer {
        member.send(&message.from, &message.channel, answer);
    }
}
