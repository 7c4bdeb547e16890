//! The undelivered data that other members have for the same endpoint: connects [`Backlogs`] to the links between the
//! members and to a file.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use alloy_cluster::{Backlog, BacklogStatus, Backlogs, Incoming, Phase};
use tokio::sync::Notify;
use twox_hash::XxHash3_64;

use super::service::Ownership;
use alloy_system::storage;

/// The suffix of the channels for reports about backlogs.
pub(super) const BACKLOGS: &str = "#backlogs";
/// The default of `--cluster.backlog-wait`: a pod usually gets a new node, and its volume, in less time.
pub const BACKLOG_WAIT: Duration = Duration::from_secs(300);
/// The longest wait for members to confirm a report. A member that takes longer is probably stalled.
const ANNOUNCE_PATIENCE: Duration = Duration::from_secs(1);
/// The time after which the backlog of an endpoint that nothing continues is withdrawn. A reload takes less.
const SUCCESSOR_PATIENCE: Duration = Duration::from_secs(10);

/// The backlogs of all endpoints that this process has had, by their channels.
#[derive(Default)]
pub(super) struct Destinations {
    wait: OnceLock<Duration>,
    by_channel: Mutex<BTreeMap<String, Arc<Core>>>,
}

struct Core {
    channel: String,
    backlogs: Mutex<Backlogs>,
    /// Notified after each message.
    received: Notify,
    /// The number of times that an endpoint has opened this destination.
    openings: AtomicU64,
    file: PathBuf,
    /// The value of `Backlogs::changes` in the file.
    saved: AtomicU64,
}

/// An endpoint that all members send to. Cheap to clone.
#[derive(Clone)]
pub struct Destination {
    ownership: Ownership,
    core: Arc<Core>,
    opening: u64,
}

impl Ownership {
    /// Sets how long data waits for the backlog of a member that is gone. Only a call before the first
    /// [`Ownership::destination`] counts.
    pub fn set_backlog_wait(&self, wait: Duration) {
        self.destinations().wait.get_or_init(|| wait);
    }

    /// Returns the destination with this name, or `None` without a cluster. The backlogs of other members are kept in a
    /// file in `folder`, which is read here.
    pub fn destination(&self, name: &str, folder: PathBuf) -> Option<Destination> {
        self.network()?;
        let id = format!("{:016x}", XxHash3_64::oneshot(name.as_bytes()));
        let channel = format!("{id}{BACKLOGS}");
        let file = folder.join(format!("backlogs-{id}"));
        let saved = std::fs::read(&file).unwrap_or_default();
        let Destinations { wait, by_channel } = self.destinations();
        let mut by_channel = lock(by_channel);
        let core = by_channel.entry(channel.clone()).or_insert_with(|| {
            let now = Instant::now();
            let me = self.membership().me().clone();
            let mut backlogs = Backlogs::new(now, me, *wait.get_or_init(|| BACKLOG_WAIT));
            backlogs.restore(now, &saved);
            Arc::new(Core {
                channel,
                saved: AtomicU64::new(backlogs.changes()),
                backlogs: Mutex::new(backlogs),
                received: Notify::new(),
                openings: AtomicU64::new(0),
                file,
            })
        });
        let opening = core.openings.fetch_add(1, Ordering::Relaxed) + 1;
        Some(Destination {
            ownership: self.clone(),
            core: core.clone(),
            opening,
        })
    }

    /// Returns true if this member is behind with any endpoint.
    pub(super) fn has_backlog(&self) -> bool {
        lock(&self.destinations().by_channel)
            .values()
            .any(|core| lock(&core.backlogs).is_behind())
    }

    /// Handles a message of another member.
    pub(super) fn deliver_backlogs(&self, message: &Incoming) {
        let core = lock(&self.destinations().by_channel)
            .get(&message.channel)
            .cloned();
        if let Some(core) = core {
            self.change_backlogs(&core, |backlogs, now| {
                backlogs.handle_message(now, &message.from, &message.payload);
            });
            core.received.notify_waiters();
        } else if let Some(answer) = Backlogs::answer_without_destination(&message.payload)
            && let Some(peers) = self.network()
        {
            peers.cluster.send(&message.from, &message.channel, answer);
        }
    }

    /// Changes the backlogs under the current view, does the work that is due, and sends the messages.
    fn change_backlogs(&self, core: &Core, change: impl FnOnce(&mut Backlogs, Instant)) {
        let Some(peers) = self.network() else { return };
        let mut backlogs = lock(&core.backlogs);
        let now = Instant::now();
        backlogs.set_view(now, self.membership().view());
        backlogs.set_lease(now, &peers.cluster.lease());
        change(&mut backlogs, now);
        backlogs.handle_timeout(now);
        while let Some((to, message)) = backlogs.poll_message() {
            peers.cluster.send(&to, &core.channel, message);
        }
    }
}

impl Destination {
    /// Returns a name for other channels about this destination, which is the same on all members.
    pub fn id(&self) -> &str {
        self.core.channel.trim_end_matches(BACKLOGS)
    }

    /// Follows the view, and does the work that is due. The endpoint calls this several times a second, and tells
    /// whether its last request was taken.
    pub fn tick(&self, is_delivering: bool) {
        self.ownership.change_backlogs(&self.core, |backlogs, now| {
            backlogs.set_delivering(now, is_delivering)
        });
    }

    /// Sets this member's backlog.
    pub fn set_backlog(&self, backlog: Backlog) {
        self.ownership
            .change_backlogs(&self.core, |backlogs, now| backlogs.set_own(now, backlog));
    }

    /// Waits until the other members know this member's backlog, for at most a second.
    pub async fn announce(&self) {
        self.ownership
            .change_backlogs(&self.core, Backlogs::announce);
        let confirmed = async {
            loop {
                let received = self.core.received.notified();
                if lock(&self.core.backlogs).is_announced() {
                    return;
                }
                received.await;
            }
        };
        // A member that has not confirmed gets the report again later.
        let _ = tokio::time::timeout(ANNOUNCE_PATIENCE, confirmed).await;
    }

    /// Returns false while a member that has just started waits for the reports of the other members.
    pub fn is_ready(&self) -> bool {
        lock(&self.core.backlogs).is_ready()
    }

    /// Returns true if no other member is known to have an older record of this lane.
    pub fn may_send(&self, lane: u64, stamp_ms: u64) -> bool {
        lock(&self.core.backlogs).may_send(lane, stamp_ms)
    }

    /// Returns the other members that have a backlog.
    pub fn statuses(&self) -> Vec<BacklogStatus> {
        lock(&self.core.backlogs).statuses().collect()
    }

    /// Returns the members that stay and could take this member's backlog, beginning with the least own backlog.
    pub fn staying_members(&self) -> Vec<String> {
        let view = self.ownership.membership().view();
        let me = self.ownership.me();
        let backlogs = lock(&self.core.backlogs);
        let records: BTreeMap<_, _> = backlogs
            .statuses()
            .map(|status| (status.name, status.records))
            .collect();
        let mut staying = Vec::new();
        for member in view.members() {
            let name = &member.node.name;
            if member.phase != Phase::Leaving && backlogs.has_destination(name) {
                // Members that leave together choose different ones.
                let chance = XxHash3_64::oneshot(format!("{me} {name}").as_bytes());
                staying.push((records.get(name).copied(), chance, name.to_string()));
            }
        }
        staying.sort_unstable();
        staying.into_iter().map(|(_, _, name)| name).collect()
    }

    /// Writes the backlogs of the other members to the file if they have changed.
    pub async fn save(&self) {
        let (changes, saved) = {
            let backlogs = lock(&self.core.backlogs);
            if backlogs.changes() == self.core.saved.load(Ordering::Relaxed) {
                return;
            }
            (backlogs.changes(), backlogs.save(Instant::now()))
        };
        let file = self.core.file.clone();
        let write = move || {
            // A volume that is gone is not replaced by a folder in its place.
            std::fs::metadata(file.parent().unwrap_or(&file))?;
            storage::replace(&file, |file| std::io::Write::write_all(file, &saved))
        };
        match tokio::task::spawn_blocking(write)
            .await
            .unwrap_or_else(|ended| Err(ended.into()))
        {
            Ok(()) => self.core.saved.store(changes, Ordering::Relaxed),
            // The log of the endpoint reports the faults of the volume. The next call tries again.
            Err(error) => tracing::debug!(%error, "cannot save the backlogs of other members"),
        }
    }

    /// Tells the other members to wait no longer for this member's backlog, unless a reload opens the destination
    /// again.
    pub fn withdraw_later(&self) {
        let destination = self.clone();
        alloy_system::spawn(async move {
            tokio::time::sleep(SUCCESSOR_PATIENCE).await;
            if destination.core.openings.load(Ordering::Relaxed) == destination.opening {
                destination.set_backlog(Backlog::default());
                destination.announce().await;
            }
        });
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code panics while holding it")
}
