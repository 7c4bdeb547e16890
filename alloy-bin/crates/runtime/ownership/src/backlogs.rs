//! [`Destination`]: connects the [`Dispatcher`] of an endpoint to the links between the members.

mod released;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

use alloy_cluster::delivery::{DeliveryOptions, Dispatcher};
use alloy_cluster::{Backlogs, Incoming, Phase};
use tokio::sync::Notify;
use twox_hash::XxHash3_64;

use super::service::Ownership;
use alloy_formats::telemetry::random;

/// The suffix of the channels for reports about backlogs.
pub(super) const BACKLOGS: &str = "#backlogs";
/// The default of `--cluster.backlog-wait`: a pod usually gets a new node, and its volume, in less time.
pub const BACKLOG_WAIT: Duration = Duration::from_secs(300);
/// The time after which the backlog of an endpoint that nothing continues is withdrawn. A reload takes less.
const SUCCESSOR_PATIENCE: Duration = Duration::from_secs(10);

/// The backlogs of all endpoints that this process has had, by their channels.
#[derive(Default)]
pub(super) struct Destinations {
    wait: OnceLock<Duration>,
    lacks_copies: AtomicBool,
    by_channel: Mutex<BTreeMap<String, Arc<Core>>>,
}

struct Core {
    channel: String,
    dispatcher: Mutex<Dispatcher>,
    /// Notified after each message.
    received: Notify,
    /// Notified when the dispatcher has had an input.
    changed: Notify,
    /// True while this member should own no keys because of this endpoint.
    is_unable: AtomicBool,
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

    /// Makes this member neither send nor keep copies of backlogs. Call it before the first [`Ownership::destination`].
    #[doc(hidden)]
    pub fn turn_off_copies(&self) {
        self.destinations()
            .lacks_copies
            .store(true, Ordering::Relaxed);
    }

    /// Ends the wait for a member that is gone, on all members. Returns false if no data waits for it.
    #[doc(hidden)]
    pub fn end_backlog_wait(&self, member: &str) -> bool {
        let mut has_waited = false;
        for core in self.cores() {
            self.dispatch(&core, |dispatcher, now| {
                has_waited |= dispatcher.end_wait(now, &member.into())
            });
            core.changed.notify_one();
        }
        has_waited
    }

    /// Returns the destination with this name, or `None` without a cluster. The backlogs of other members are kept in a
    /// file in `folder`, which is read here.
    pub fn destination(&self, name: &str, folder: PathBuf) -> Option<Destination> {
        self.network()?;
        let id = format!("{:016x}", XxHash3_64::oneshot(name.as_bytes()));
        let channel = format!("{id}{BACKLOGS}");
        let file = folder.join(format!("backlogs-{id}"));
        let destinations = self.destinations();
        let mut by_channel = lock(&destinations.by_channel);
        let core = by_channel.entry(channel.clone()).or_insert_with(|| {
            let now = Instant::now();
            let mut options = DeliveryOptions::default();
            options.backlog_wait = *destinations.wait.get_or_init(|| BACKLOG_WAIT);
            options.copies = !destinations.lacks_copies.load(Ordering::Relaxed);
            let me = self.membership().me().clone();
            let mut dispatcher = Dispatcher::new(now, me, options, random());
            let effect = "data does not wait for the backlogs of members that are away";
            // A failure is logged, and the other members tell what they know.
            let _ = alloy_system::storage::load(&file, effect, |saved| {
                dispatcher.restore(now, &saved).then_some(())
            });
            Arc::new(Core {
                channel,
                saved: AtomicU64::new(dispatcher.backlogs().changes()),
                dispatcher: Mutex::new(dispatcher),
                received: Notify::new(),
                changed: Notify::new(),
                is_unable: AtomicBool::new(false),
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
        let is_behind = |core: &Arc<Core>| lock(&core.dispatcher).backlogs().is_behind();
        self.cores().iter().any(is_behind)
    }

    /// Returns true if this member cannot store or deliver in time for an endpoint.
    pub(super) fn is_unable(&self) -> bool {
        let is_unable = |core: &Arc<Core>| core.is_unable.load(Ordering::Relaxed);
        self.cores().iter().any(is_unable)
    }

    /// Handles a message of another member.
    pub(super) fn deliver_backlogs(&self, message: &Incoming) {
        let core = lock(&self.destinations().by_channel)
            .get(&message.channel)
            .cloned();
        if let Some(core) = core {
            self.dispatch(&core, |dispatcher, now| {
                dispatcher.handle_message(now, &message.from, message.payload.clone());
            });
            core.changed.notify_one();
            core.received.notify_waiters();
        } else if let Some(answer) = Backlogs::answer_without_destination(&message.payload)
            && let Some(peers) = self.network()
        {
            peers.cluster.send(&message.from, &message.channel, answer);
        }
    }

    fn cores(&self) -> Vec<Arc<Core>> {
        let by_channel = lock(&self.destinations().by_channel);
        by_channel.values().cloned().collect()
    }

    /// Changes a dispatcher under the current view, and sends its messages.
    fn dispatch(&self, core: &Core, change: impl FnOnce(&mut Dispatcher, Instant)) {
        let Some(peers) = self.network() else { return };
        let cluster = &peers.cluster;
        let mut dispatcher = lock(&core.dispatcher);
        let now = Instant::now();
        dispatcher.set_view(now, self.membership().view());
        dispatcher.set_contact(now, &cluster.lease(), cluster.expects_members());
        change(&mut dispatcher, now);
        dispatcher.backlogs_mut().handle_timeout(now);
        while let Some((to, message)) = dispatcher.poll_message() {
            cluster.send(&to, &core.channel, message);
        }
    }
}

impl Destination {
    /// Returns a name for other channels about this destination, which is the same on all members.
    pub fn id(&self) -> &str {
        self.core.channel.trim_end_matches(BACKLOGS)
    }

    /// Gives the dispatcher an input under the current view, and sends its messages.
    #[doc(hidden)]
    pub fn change(&self, change: &mut dyn FnMut(&mut Dispatcher, Instant)) {
        self.ownership.dispatch(&self.core, change);
    }

    /// Returns true if this process was stalled within the last `time`.
    #[doc(hidden)]
    pub fn was_stalled_within(&self, time: Duration) -> bool {
        let now = Instant::now();
        let since = now.checked_sub(time).unwrap_or(now);
        let peers = self.ownership.network();
        peers.is_some_and(|peers| peers.cluster.lease().was_stalled(since, now))
    }

    /// Returns the dispatcher, for calls that need no view and cause no message.
    #[doc(hidden)]
    pub fn dispatcher(&self) -> MutexGuard<'_, Dispatcher> {
        lock(&self.core.dispatcher)
    }

    /// Returns the signal for the task that carries out the dispatcher's actions.
    #[doc(hidden)]
    pub fn changed(&self) -> &Notify {
        &self.core.changed
    }

    /// Returns the file with the dispatcher's state.
    #[doc(hidden)]
    pub fn file(&self) -> &Path {
        &self.core.file
    }

    /// Sets whether the keys of this member should move to others.
    #[doc(hidden)]
    pub fn set_unable(&self, is_unable: bool) {
        self.core.is_unable.store(is_unable, Ordering::Relaxed);
    }

    /// Returns true if the cluster has other members.
    #[doc(hidden)]
    pub fn has_other_members(&self) -> bool {
        self.ownership.membership().view().members().len() > 1
    }

    /// Returns the members that stay and could take this member's backlog, beginning with the least own backlog.
    pub fn staying_members(&self) -> Vec<String> {
        let view = self.ownership.membership().view();
        let me = self.ownership.me();
        let dispatcher = lock(&self.core.dispatcher);
        let backlogs = dispatcher.backlogs();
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

    /// Tells the other members to wait no longer for this member's backlog, unless a reload opens the destination
    /// again.
    pub fn withdraw_later(&self) {
        let destination = self.clone();
        alloy_system::spawn(async move {
            tokio::time::sleep(SUCCESSOR_PATIENCE).await;
            if destination.core.openings.load(Ordering::Relaxed) == destination.opening {
                destination.change(&mut Dispatcher::withdraw);
                destination.announce().await;
            }
        });
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code panics while holding it")
}
