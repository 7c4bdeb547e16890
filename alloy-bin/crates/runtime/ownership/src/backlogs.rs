//! [`Destination`]: connects the [`Dispatcher`] of an endpoint to the links between the members.

mod channels;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use alloy_cluster::Phase;
use alloy_cluster::delivery::{DeliveryOptions, Dispatcher};
use alloy_cluster::handovers::Backlogs;
use alloy_cluster::membership::Contact;
use alloy_cluster::network::Incoming;
use bytes::Bytes;
use tokio::sync::Notify;
use twox_hash::XxHash3_64;

use self::channels::{Channels, channel_of, id_of};
use crate::lock::lock;
use crate::member::local::LocalMember;
use alloy_cluster::timeouts::CONFIRM_TIMEOUT;
use alloy_formats::telemetry::random;

/// The time in which a reload may open a destination again, before the others stop waiting for its backlog.
const REOPEN_PATIENCE: Duration = Duration::from_secs(10);
/// The suffix of the channels for reports about backlogs.
pub(super) const BACKLOGS: &str = "#backlogs";

/// The backlogs of all endpoints that this process has had, by their channels.
pub(super) struct Destinations {
    member: Arc<LocalMember>,
    options: DeliveryOptions,
    by_channel: Mutex<BTreeMap<String, Arc<Core>>>,
}

struct Core {
    component: Arc<str>,
    channels: Mutex<Channels>,
    dispatcher: Mutex<Dispatcher>,
    /// Notified after each message.
    received: Notify,
    /// Notified when the dispatcher has had an input.
    changed: Notify,
    /// True while this member should own no keys because of this endpoint.
    is_unable: AtomicBool,
    /// The number of times that an endpoint has opened this destination.
    openings: AtomicU64,
    /// True if the next endpoint that opens this destination has another WAL, whose saved state counts.
    is_discarded: AtomicBool,
}

/// An endpoint that all members send to. Cheap to clone.
#[derive(Clone)]
pub struct Destination {
    member: Arc<LocalMember>,
    core: Arc<Core>,
    opening: u64,
    id: Arc<str>,
    file: Arc<Path>,
}

impl Destinations {
    pub(super) fn new(member: Arc<LocalMember>, options: DeliveryOptions) -> Self {
        Destinations {
            member,
            options,
            by_channel: Mutex::default(),
        }
    }

    /// See [`Ownership::end_backlog_wait`](crate::Ownership::end_backlog_wait).
    pub(crate) fn end_backlog_wait(&self, member: &str) -> bool {
        let mut has_waited = false;
        for core in self.cores() {
            core.dispatch(&self.member, |dispatcher, now| {
                has_waited |= dispatcher.end_wait(now, &member.into())
            });
            core.changed.notify_one();
        }
        has_waited
    }

    /// See [`Ownership::endpoint_destination`](crate::Ownership::endpoint_destination).
    pub(crate) fn endpoint_destination(
        &self,
        component: &str,
        names: &[&str],
        folder: &Path,
        wal: &Path,
    ) -> Option<Destination> {
        self.member.network()?;
        let names: Vec<String> = names
            .iter()
            .map(|name| format!("{component}\n{name}"))
            .collect();
        let file = wal.join("backlogs");
        // An older storage folder has this file outside the WAL.
        let _ = std::fs::rename(file_in(folder, names.last()?), &file);
        self.open_destination(component, &names, file)
    }

    fn open_destination(
        &self,
        component: &str,
        names: &[impl AsRef<str>],
        file: PathBuf,
    ) -> Option<Destination> {
        self.member.network()?;
        let id = id_of(names.last()?.as_ref());
        let channels: Vec<String> = names.iter().map(|name| channel_of(name.as_ref())).collect();
        let mut by_channel = lock(&self.by_channel);
        let known = channels.iter().find_map(|channel| by_channel.get(channel));
        if let Some(discarded) = known.filter(|core| core.is_discarded.load(Ordering::Relaxed)) {
            // This cancels its withdrawal.
            discarded.openings.fetch_add(1, Ordering::Relaxed);
        }
        let core = known
            .filter(|core| !core.is_discarded.load(Ordering::Relaxed))
            .cloned()
            .unwrap_or_else(|| self.load_destination(component, &file));
        by_channel.retain(|_, other| !Arc::ptr_eq(other, &core));
        by_channel.extend(
            channels
                .iter()
                .map(|channel| (channel.clone(), core.clone())),
        );
        lock(&core.channels).set(channels);
        Some(Destination {
            member: self.member.clone(),
            opening: core.openings.fetch_add(1, Ordering::Relaxed) + 1,
            core,
            id: id.into(),
            file: file.into(),
        })
    }

    fn load_destination(&self, component: &str, file: &Path) -> Arc<Core> {
        let now = Instant::now();
        let me = self.member.name().clone();
        let mut dispatcher = Dispatcher::new(now, me, self.options.clone(), random());
        let effect = "data does not wait for the backlogs of members that are away";
        // A failure is logged, and the other members tell what they know.
        let _ = alloy_system::storage::load(file, effect, |saved| {
            dispatcher.restore(now, &saved).then_some(())
        });
        Arc::new(Core {
            component: component.into(),
            channels: Mutex::default(),
            dispatcher: Mutex::new(dispatcher),
            received: Notify::new(),
            changed: Notify::new(),
            is_unable: AtomicBool::new(false),
            openings: AtomicU64::new(0),
            is_discarded: AtomicBool::new(false),
        })
    }

    /// Returns true if this member is behind with any endpoint.
    pub(super) fn has_backlog(&self) -> bool {
        let is_behind = |core: &Arc<Core>| lock(&core.dispatcher).backlogs().is_behind();
        self.cores().iter().any(is_behind)
    }

    /// Returns the components with an endpoint for which this member cannot store or deliver in time.
    pub(super) fn failing_sinks(&self) -> BTreeSet<Arc<str>> {
        let mut cores = self.cores();
        cores.retain(|core| core.is_unable.load(Ordering::Relaxed));
        cores.iter().map(|core| core.component.clone()).collect()
    }

    /// Returns the components with an endpoint that has not answered since this member gave up its work for it.
    pub(super) fn unanswered_sinks(&self) -> BTreeSet<Arc<str>> {
        let mut cores = self.cores();
        cores.retain(|core| {
            core.is_unable.load(Ordering::Relaxed) && lock(&core.dispatcher).is_unanswered()
        });
        cores.iter().map(|core| core.component.clone()).collect()
    }

    /// Handles a message of another member.
    pub(super) fn deliver_backlogs(&self, message: &Incoming) {
        let core = lock(&self.by_channel).get(&message.channel).cloned();
        let answer = Backlogs::answer_without_destination(&message.payload);
        if let Some(core) = core {
            if answer.is_some() {
                lock(&core.channels).note_use(&self.member.view(), &message.from, &message.channel);
            }
            core.dispatch(&self.member, |dispatcher, now| {
                dispatcher.handle_message(now, &message.from, message.payload.clone());
            });
            core.changed.notify_one();
            core.received.notify_waiters();
        } else if let Some(answer) = answer {
            self.member.send(&message.from, &message.channel, answer);
        }
    }

    fn cores(&self) -> Vec<Arc<Core>> {
        let by_channel = lock(&self.by_channel);
        by_channel.values().cloned().collect()
    }
}

impl Core {
    /// Changes a dispatcher under the current view, and sends its messages.
    fn dispatch(&self, member: &LocalMember, change: impl FnOnce(&mut Dispatcher, Instant)) {
        let Some(peers) = member.network() else {
            return;
        };
        let cluster = &peers.cluster;
        let mut dispatcher = lock(&self.dispatcher);
        let now = Instant::now();
        dispatcher.set_view(now, member.view());
        dispatcher.set_contact(now, &cluster.lease(), cluster.expects_members());
        change(&mut dispatcher, now);
        dispatcher.backlogs_mut().handle_timeout(now);
        while let Some((to, message)) = dispatcher.poll_message() {
            cluster.send(&to, lock(&self.channels).to(&to), message);
        }
    }
}

impl Destination {
    /// Returns a name for other channels about this destination, which is the same on all members.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Gives the dispatcher an input under the current view, and sends its messages.
    pub fn change(&self, change: &mut dyn FnMut(&mut Dispatcher, Instant)) {
        self.core.dispatch(&self.member, change);
    }

    /// Returns true if the other members may have replaced this one, and it does not know that yet.
    pub fn is_stalled(&self) -> bool {
        let peers = self.member.network();
        peers.is_some_and(|peers| peers.cluster.lease().contact(Instant::now()) == Contact::Stalled)
    }

    /// Returns the dispatcher, for calls that need no view and cause no message.
    pub fn dispatcher(&self) -> MutexGuard<'_, Dispatcher> {
        lock(&self.core.dispatcher)
    }

    /// Returns the signal for the task that carries out the dispatcher's actions.
    pub fn changed(&self) -> &Notify {
        &self.core.changed
    }

    /// Replaces the file with the dispatcher's state. Returns false after a failure.
    pub async fn write_state(&self, state: Bytes) -> bool {
        let file = self.file.clone();
        let write = alloy_system::spawn_blocking(move || {
            // A volume that is gone is not replaced by a folder in its place.
            std::fs::metadata(file.parent().unwrap_or(&file))?;
            alloy_system::storage::replace(&file, |file| std::io::Write::write_all(file, &state))
        });
        // The log of the endpoint reports the faults of the volume.
        alloy_system::finished(write.await)
            .inspect_err(|error| tracing::debug!(%error, "cannot save the backlogs of the members"))
            .is_ok()
    }

    /// Sets whether the keys of this member should move to others.
    pub fn set_unable(&self, is_unable: bool) {
        self.core.is_unable.store(is_unable, Ordering::Relaxed);
    }

    /// See [`Ownership::is_handover_only`](crate::Ownership::is_handover_only).
    pub fn is_handover_only(&self) -> bool {
        self.member.is_handover_only()
    }

    /// Returns true if the cluster has other members.
    pub fn has_other_members(&self) -> bool {
        self.member.view().members().len() > 1
    }

    /// Returns the members that stay and could take this member's backlog, beginning with the least own backlog.
    pub fn staying_members(&self) -> Vec<String> {
        let view = self.member.view();
        let me = self.member.name();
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

    /// Waits until the other members know this member's backlog, for at most a second.
    pub(crate) async fn announce(&self) {
        let lease = self.member.network().map(|peers| peers.cluster.lease());
        self.core.dispatch(&self.member, |dispatcher, now| {
            if let Some(lease) = &lease {
                dispatcher.backlogs_mut().set_lease(now, lease);
            }
            dispatcher.backlogs_mut().announce(now);
        });
        let confirmed = async {
            loop {
                let received = self.core.received.notified();
                if self.dispatcher().backlogs().is_announced() {
                    return;
                }
                received.await;
            }
        };
        // A member that has not confirmed gets the report again later.
        let _ = tokio::time::timeout(CONFIRM_TIMEOUT, confirmed).await;
    }

    /// Tells the other members to wait no longer for this member's backlog, unless a reload opens the destination
    /// again.
    pub fn withdraw_later(&self) {
        self.withdraw_after(REOPEN_PATIENCE);
    }

    /// Does the same as [`Destination::withdraw_later`] without the wait, for a member that has neither records nor copies.
    pub fn withdraw_empty(&self) {
        self.withdraw_after(Duration::ZERO);
    }

    /// Does the same as [`Destination::withdraw_later`] for an endpoint that has never run, and is opened again with the
    /// WAL of a removed component.
    pub fn discard(&self) {
        self.core.is_discarded.store(true, Ordering::Relaxed);
        self.withdraw_later();
    }

    fn withdraw_after(&self, patience: Duration) {
        let destination = self.clone();
        alloy_system::spawn(async move {
            tokio::time::sleep(patience).await;
            if destination.core.openings.load(Ordering::Relaxed) == destination.opening {
                destination.change(&mut Dispatcher::withdraw);
                destination.announce().await;
            }
        });
    }
}

fn file_in(folder: &Path, name: &str) -> PathBuf {
    folder.join(format!("backlogs-{}", id_of(name)))
}
