//! Delivery: data that was accepted stays in a log on disk until the endpoint has it.
//!
//! | part | content |
//! | --- | --- |
//! | `settings/` | what a component configures |
//! | `wal/` | the WAL of an endpoint |
//! | `sending/` | the way from the WAL to the endpoint |
//! | `refusals/` | the meaning of the endpoint's answers |
//! | `cluster/` | runs the library's dispatcher: order across members, copies, and the WALs of members that are gone |
//! | `kept_wals.rs` | the WALs that agents without a cluster keep for each other |
//! | `ephemeral.rs` | the last requests of an agent whose volume is deleted with it |
//! | `metrics.rs` | the metrics of an endpoint |
//! | `group.rs` | the endpoints of one component together |
//! | `sink.rs` | the shell of the components that deliver data |
//!
//! ```text
//! component -- accept --> [ log on disk ] --> sender --> lane 0 --> POST
//!                                                  \--> lane 1 --> POST
//! ```
//!
//! Invariant: in the agent, only this crate and `alloy tools wal` use the crate `alloy_wal`.
#![forbid(unsafe_code)]

mod cluster;
mod ephemeral;
mod group;
mod kept_wals;
mod metrics;
mod refusals;
mod sending;
mod settings;
mod sink;
mod wal;

use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use alloy_component::{Attempt, ConsumeError, Removal};
use alloy_formats::telemetry::{Collect, Page, metrics};
use alloy_ownership::Ownership;
pub use group::Group;
pub use kept_wals::KeptWals;
pub use metrics::EndpointMetrics;
pub use wal::refused::{Entry, RefusedFolder, Selection};
pub use wal::set_aside::{SetAsideFolder, SetAsideRequest};

pub use cluster::clearance::{Clear, Clearance};

pub use refusals::rejection::Rejection;
pub use settings::block::{EndpointBlock, WalSettings, WhenFull};
pub use settings::flush_limit::FlushLimit;
pub use settings::options::{
    Backends, Batching, Dialect, Endpoint, Form, LogLimits, NewerForm, OnTooManyRequests, Options,
    Retry, Splice, WithPoints,
};
pub use settings::policy::{Policy, Protocol, RetryLimit};
pub use sink::{Sink, SinkArguments, SinkComponent};
pub use wal::budget::{MaxSize, keep_tenth_free, limit_bytes, limit_logs};
pub use wal::journal::{Journal, Staged, StoredRecord};
pub use wal::open_logs::logs_have_room;
pub use wal::record::{Piece, Series};
pub use wal::renaming::WalMove;
pub use wal::stored::{PieceReader, read_bodies};
pub use wal::unowned::{Unowned, UnownedLogs};

use alloy_cluster::timeouts::{DISK_TIMEOUT, IDLE_INTERVAL};
use cluster::dispatching::Dispatching;
use cluster::leaving::{Leaving, SUSPENSION_TIME};
use cluster::link::Link;
use cluster::logs::Logs;
use sending::sender::Sender;
use wal::account;
use wal::endpoint_log::{EndpointLog, WhenHanging, items};

/// The reason why an outbox could not be opened or accepts no data.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log has no room: its limit of bytes is reached, or the disk is full. Nothing was
    /// accepted; try again later.
    #[error("{0}")]
    Full(String),
    /// The log has failed or is being closed. It accepts nothing more until the agent is restarted.
    #[error("{0}")]
    Failed(String),
}

impl Error {
    /// Converts the error into the error type of the component graph. `by` names the component that
    /// refuses.
    pub fn refusal(self, by: &str) -> ConsumeError {
        let by = by.to_owned();
        match self {
            Error::Full(reason) => ConsumeError::Full { by, reason },
            Error::Failed(reason) => ConsumeError::Closed { by, reason },
        }
    }
}

/// One endpoint with its log. Cheap to clone.
#[derive(Clone)]
pub struct Outbox {
    endpoint_log: Arc<EndpointLog>,
    sender: Arc<Sender>,
    logs: Arc<Logs>,
    /// Set in a cluster.
    ownership: Arc<OnceLock<Ownership>>,
}

impl Outbox {
    /// Opens or creates the endpoint's log, and starts the thread that maintains it. Records that
    /// an earlier run of the agent left in the log are sent first, starting at the exact record
    /// where that run stopped.
    pub fn open(options: Options) -> anyhow::Result<Self> {
        let options = Arc::new(options);
        let with_points = options.batching.form.with_points;
        let endpoint_log = EndpointLog::open(
            &options.directory,
            &options.endpoint.name,
            &options.log,
            with_points,
            options.policy.segments,
        )?;
        let endpoint_log = Arc::new(endpoint_log);
        wal::open_logs::note(&options.directory, Arc::downgrade(&endpoint_log));
        let logs = Arc::new(Logs::open(Sender::new(endpoint_log.clone(), options)?)?);
        wal::open_logs::note_endpoint(&logs);
        Ok(Outbox::of_logs(logs))
    }

    fn of_logs(logs: Arc<Logs>) -> Self {
        Outbox {
            endpoint_log: logs.own.endpoint_log.clone(),
            sender: logs.own.clone(),
            logs,
            ownership: Arc::default(),
        }
    }

    /// Returns the endpoint of a removed component, while its log takes the data of this one (`wal/renaming.rs`).
    fn former(&self) -> Option<&Outbox> {
        self.logs.former.get()?.as_ref()
    }

    /// Connects the endpoint to those of the other members that have one of these names in the same component, if there is a
    /// cluster. `folder` is that of the component.
    fn join_cluster(&self, ownership: &Ownership, component: &str, names: &[&str], folder: &Path) {
        let wal = &self.sender.options.directory;
        let Some(destination) = ownership.endpoint_destination(component, names, folder, wal)
        else {
            return;
        };
        self.ownership.get_or_init(|| ownership.clone());
        self.logs.link.get_or_init(|| Link::Cluster(destination));
    }

    /// Stores the pieces in the log, all or none: when this returns `Ok`, they are in the log's
    /// file and survive the death of the process. The pieces are stored in several parts only if
    /// together they are larger than one batch of the log (half a segment); if a later part is
    /// refused, it is counted as refused and the result is still `Ok`.
    pub async fn accept(&self, pieces: &[Piece]) -> Result<(), Error> {
        let lack_of_room = self
            .logs
            .lack_of_room()
            .filter(|_| Attempt::current() != Attempt::Committed);
        if let Some(error) = lack_of_room.map(Error::Full) {
            self.endpoint_log.refused(items(pieces), &error);
            return Err(error);
        }
        let Some(clearance) = self.sender.clearance() else {
            let log = &self.endpoint_log;
            return log.accept_or(self.when_hanging(), pieces).await;
        };
        let origins = || pieces.iter().filter_map(|piece| piece.origin.as_ref());
        // This comes before the write: a record in the log may be delivered before this task
        // continues.
        origins().for_each(|origin| clearance.accepted(origin));
        let accepted = self.endpoint_log.accept(pieces).await;
        if accepted.is_err() {
            origins().for_each(|origin| clearance.withdrawn(origin));
        }
        accepted
    }

    /// Pushed samples do not wait for a disk that hangs, because their series are about to get another owner.
    fn when_hanging(&self) -> WhenHanging {
        let is_repeated =
            Attempt::current() == Attempt::Repeatable && !self.endpoint_log.is_optional();
        if is_repeated && self.sender.delivery.options.policy.has_series {
            WhenHanging::Refuse
        } else {
            WhenHanging::Wait
        }
    }

    /// Stores the pieces as [`Outbox::accept`] does, for sources that can wait: once the first part
    /// is stored, the pieces that do not fit into one batch of the log wait for room. With
    /// `is_begun`, another endpoint has the pieces already, so all of them wait. After an error
    /// either no piece was stored, or the log has failed.
    ///
    /// A piece that is larger than the largest batch of the log is dropped and counted.
    pub async fn accept_all(&self, pieces: &[Piece], mut is_begun: bool) -> Result<(), Error> {
        for group in self.groups(pieces) {
            while let Err(error) = self.accept(group).await {
                if !is_begun || matches!(error, Error::Failed(_)) {
                    return Err(error);
                }
                metrics::add(&self.figures().offered_again_items, items(group));
                tokio::time::sleep(IDLE_INTERVAL).await;
            }
            is_begun = true;
        }
        Ok(())
    }

    /// Stores the pieces of a batch that a component has got, under the conditions of its [`Attempt`].
    async fn store(&self, pieces: &[Piece]) -> Result<(), Error> {
        let Some(former) = self.former() else {
            return self.store_here(pieces).await;
        };
        Box::pin(former.store_here(pieces)).await?;
        self.endpoint_log.account.store(items(pieces));
        Ok(())
    }

    async fn store_here(&self, pieces: &[Piece]) -> Result<(), Error> {
        let log = &self.endpoint_log;
        let attempt = Attempt::current();
        let options = &self.sender.options;
        let pieces = &*options
            .batching
            .form
            .fitting(pieces, options.log.batch_bytes());
        if log.is_optional() {
            let stored = self.accept_what_fits(pieces).await;
            // If the log is closed, the component's successor gets the batch.
            return if log.is_closed() { stored } else { Ok(()) };
        }
        if let Some(error) = log.lack_of_reserve(pieces) {
            if attempt != Attempt::Committed {
                log.refused(items(pieces), &error);
                return Err(error);
            }
            metrics::add(&self.figures().offered_again_items, items(pieces));
        }
        match attempt {
            Attempt::Last => self.accept_what_fits(pieces).await,
            _ => self.accept_all(pieces, false).await,
        }
    }

    /// Stores the pieces for which there is room now, and returns the first refusal.
    async fn accept_what_fits(&self, pieces: &[Piece]) -> Result<(), Error> {
        let mut result = Ok(());
        for group in self.groups(pieces) {
            result = result.and(self.accept(group).await);
        }
        result
    }

    /// Divides the pieces into batches of the log. A piece that is too large for one is dropped and counted.
    fn groups<'p>(&self, mut rest: &'p [Piece]) -> impl Iterator<Item = &'p [Piece]> {
        let bytes_max = self.sender.options.log.batch_bytes();
        std::iter::from_fn(move || {
            loop {
                let group = rest.split_off(..wal::endpoint_log::first_group(rest, bytes_max))?;
                let bytes = group[0].body.len();
                if bytes <= bytes_max {
                    return Some(group);
                }
                let detail = format_args!("{bytes} bytes, of which {bytes_max} are allowed");
                self.endpoint_log
                    .account
                    .turn_away(&account::OVERSIZED, items(group), detail);
                self.figures().rejected(items(group), Rejection::TooLarge);
            }
        })
    }

    /// Waits until everything that was accepted before the call is synced to the device.
    pub async fn durable(&self) {
        self.former().unwrap_or(self).endpoint_log.durable().await;
    }

    /// Sends the records in the log without waiting for requests to fill up, until they are
    /// delivered or `patience` is over. In a cluster, the other members then know which records are left, and send no
    /// newer ones of the same shared lanes.
    pub async fn flush(&self, patience: Duration) {
        let Some(link @ Link::Cluster(_)) = self.logs.link.get() else {
            self.sender.flush(patience).await;
            return;
        };
        // Waiting for a backlog would only keep the next owner from working.
        let is_in_vain = self.sender.endpoint_status().is_away() || link.lock().is_behind();
        let patience = if is_in_vain { Duration::ZERO } else { patience };
        if !self.sender.flush_for_handover(patience).await {
            link.announce().await;
        }
    }

    /// Sends until `stop` is cancelled, then continues for at most the time that `flush` gives at
    /// that moment. Records that are left stay in the log for the next start. A member that leaves its cluster hands
    /// them to another member.
    pub async fn run(&self, stop: CancellationToken, flush: impl FlushLimit) {
        self.run_in(None, &Removal::default(), stop, flush).await;
    }

    /// Does the same as [`Outbox::run`]. If the agent stops and its volume is ephemeral, this uses the time that the agent has.
    async fn run_in(
        &self,
        agent: Option<Ownership>,
        removal: &Removal,
        stop: CancellationToken,
        flush: impl FlushLimit,
    ) {
        let sender = self.sender.clone();
        let saved = alloy_system::spawn_blocking(move || wal::renaming::save_destination(&sender));
        let kept = agent.as_ref().map(Ownership::shared::<kept_wals::KeptWals>);
        let kept = kept.unwrap_or_default();
        let mut dispatching = Box::pin(kept.send_until(&stop, &self.logs)).await;
        // The task holds the log, which a successor opens again.
        let _ = tokio::time::timeout(DISK_TIMEOUT, saved).await;
        let mut patience = flush.limit();
        // A component that has a successor has no patience, because its logs are continued.
        let deadline = agent.and_then(|agent| agent.loss_deadline());
        if let Some(deadline) = deadline.filter(|_| !patience.is_zero()) {
            let sending = ephemeral::send_until(deadline, &self.logs, &kept, dispatching);
            dispatching = Box::pin(sending).await;
            patience = patience.min(deadline.saturating_duration_since(Instant::now()));
        }
        let suspension = removal.is_suspension().then(|| self.suspension()).flatten();
        Box::pin(self.stop(dispatching, self.leaving().or(suspension), patience)).await;
    }

    /// Hands the samples of an earlier run to other members without a request to the endpoint, and closes all logs. They
    /// would be overtaken otherwise. Other data can wait on the volume until this member runs.
    async fn hand_over_unsent(&self) {
        let has_samples = self.sender.delivery.options.policy.has_series && !self.logs.is_empty();
        let Some(leaving) = self.suspension().filter(|_| has_samples) else {
            return;
        };
        let mut dispatching = Dispatching::start(self.logs.clone());
        // IMPORTANT: this comes before the dispatcher runs, because the endpoint is that of a version which has passed no trial.
        leaving.link.lock().hand_over();
        dispatching.run_until(Box::pin(leaving.run_unsent())).await;
        leaving.finish(dispatching).await;
        self.logs.close().await;
    }

    /// Sends for at most `patience`, hands the rest over if the member is `leaving`, and closes all logs.
    async fn stop(
        &self,
        mut dispatching: Dispatching,
        leaving: Option<Leaving<'_>>,
        patience: Duration,
    ) {
        let stopped = Instant::now();
        match leaving {
            Some(leaving) => {
                dispatching.run_until(Box::pin(leaving.run(patience))).await;
                leaving.finish(dispatching).await;
            }
            None => {
                dispatching
                    .run_until(Box::pin(self.logs.flush(patience)))
                    .await;
                let answer = self.sender.endpoint_status().answer_patience();
                // A backlog uses up the patience, and the requests that are under way then would be sent twice.
                let last_answers = Instant::now() + answer.min(4 * self.extra_requests().1);
                dispatching
                    .finish(last_answers.max(stopped + patience.max(answer)))
                    .await;
                if let Some(Link::Cluster(destination)) = self.logs.link.get() {
                    destination.withdraw_later();
                }
            }
        }
        self.logs.close().await;
    }

    /// Returns the last work on the logs, if this is a member that leaves its cluster.
    fn leaving(&self) -> Option<Leaving<'_>> {
        let ownership = self.ownership.get()?;
        self.leaving_until(ownership.leave_deadline()?)
    }

    /// Returns the last work on the logs of a member that stays in its cluster, and may run no configuration.
    fn suspension(&self) -> Option<Leaving<'_>> {
        let leaving = self.leaving_until(Instant::now() + SUSPENSION_TIME)?;
        Some(Leaving {
            does_member_stay: true,
            ..leaving
        })
    }

    fn leaving_until(&self, deadline: Instant) -> Option<Leaving<'_>> {
        let link @ Link::Cluster(destination) = self.logs.link.get()? else {
            return None;
        };
        Some(Leaving {
            logs: &self.logs,
            link,
            destination,
            deadline,
            does_member_stay: false,
        })
    }

    /// The endpoint's name, for labels.
    pub fn name(&self) -> &str {
        self.sender.name()
    }

    /// True if records in the newer form are wanted: the form is configured, and the endpoint has
    /// not refused it.
    pub fn wants_newer(&self) -> bool {
        self.sender.delivery.takes_newer()
    }

    /// The endpoint's URL, for labels.
    pub fn url(&self) -> &str {
        self.sender.url()
    }

    /// The counters of this endpoint.
    pub fn figures(&self) -> &EndpointMetrics {
        self.endpoint_log.metrics()
    }

    /// Writes the metrics of the log, whether its disk can be written, and whether the endpoint
    /// refuses everything.
    pub fn collect(&self, page: &mut Page, labels: &[(&str, &str)]) {
        self.endpoint_log.collect(self.log(), page, labels);
        self.sender.collect(page, labels);
        if let Some(link @ Link::Cluster(_)) = self.logs.link.get() {
            cluster::status::collect(&link.lock().status(), page, labels);
        }
    }

    /// Writes all metrics of the endpoint with these labels: those of [`Outbox::collect`], the refused
    /// items with the name `rejected`, and the counters to which `write` gives the names of its sink.
    pub fn collect_as(
        &self,
        page: &mut Page,
        labels: &[(&str, &str)],
        rejected: &str,
        write: impl FnOnce(&mut Page, &EndpointMetrics),
    ) {
        page.labelled(labels, |page| write(page, self.figures()));
        self.figures().collect_rejected(page, rejected, labels);
        self.collect(page, labels);
    }

    /// The problems that an operator has to look at; `None` if there are none.
    fn trouble(&self) -> Option<String> {
        let disk = self.endpoint_log.disk_trouble().borrow().clone();
        let disk =
            disk.map(|error| format!("the WAL cannot be written, new data is refused: {error}"));
        let endpoint = self.sender.endpoint_status().trouble();
        let endpoint = endpoint.map(|trouble| self.with_way_out(trouble));
        let troubles: Vec<String> = disk.into_iter().chain(endpoint).collect();
        (!troubles.is_empty()).then(|| format!("{}: {}", self.name(), troubles.join("; ")))
    }

    /// An outage that may end by itself, of the endpoint or of a full log; `None` if there is none.
    fn delay(&self) -> Option<String> {
        let refusal = self.endpoint_log.refusal().borrow().clone();
        let fate = if self.endpoint_log.is_optional() {
            "dropped"
        } else {
            "refused"
        };
        let refusal = refusal.map(|(_, reason)| format!("new data is {fate}: {reason}"));
        let outage = self.sender.endpoint_status().delay();
        let outage = outage.map(|delay| self.with_way_out(delay));
        let outage = outage.or_else(|| self.waiting_tenants());
        let delays: Vec<String> = refusal
            .into_iter()
            .chain(outage)
            .chain(
                self.logs
                    .gone
                    .borrow()
                    .iter()
                    .map(cluster::status::describe_gone),
            )
            .collect();
        (!delays.is_empty()).then(|| format!("{}: {}", self.name(), delays.join("; ")))
    }

    /// Adds the fate of the data to the description of a failure, and the command that gives up bad items.
    fn with_way_out(&self, failure: String) -> String {
        let mut text = failure + "; what is not delivered waits in the WAL";
        if let Some(waiting) = self.waiting_tenants() {
            text += &format!("; {waiting}");
        } else if self.sender.endpoint_status().may_be_blocked() {
            let folder = self.sender.options.directory.display();
            text += &format!(
                "; if the endpoint works and will never take some items, run `alloy tools set-aside skip {folder}`"
            );
        }
        text
    }

    /// Says behind which tenant the others wait, and how to free them; `None` if they do not wait.
    fn waiting_tenants(&self) -> Option<String> {
        let tenant = self.sender.endpoint_status().first_tenant()?;
        let folder = self.sender.options.directory.display();
        Some(format!(
            "all other tenants wait behind the tenant {tenant}; to give up its data, run `alloy tools set-aside skip --force {folder}`"
        ))
    }

    /// Returns the number of records that are not delivered, with those that are set aside.
    fn undelivered_records(&self) -> u64 {
        self.log().lag_records + self.sender.set_aside().state().lag_records
    }

    /// The state of the log: records and bytes not yet delivered, and the limits.
    pub fn log(&self) -> LogState {
        self.logs.state()
    }
}

metrics! {
    /// The state of an endpoint's log.
    #[derive(Debug, Clone, Copy, Default)]
    pub struct LogState {
        /// Records in the WAL that are not delivered.
        pub lag_records: u64 = gauge("alloy_wal_lag_records"),
        /// Bytes in the WAL that are not delivered.
        pub lag_bytes: u64 = gauge("alloy_wal_lag_bytes"),
        /// Age of the oldest record that is not delivered.
        pub lag: Duration = gauge("alloy_wal_lag_seconds"),
        /// Bytes of the WAL on disk.
        pub disk_bytes: u64 = gauge("alloy_wal_disk_bytes"),
        /// Bytes that the WAL may take on disk.
        pub limit_bytes: u64 = gauge("alloy_wal_limit_bytes"),
        /// Segments of the WAL.
        pub segments: u64 = gauge("alloy_wal_segments"),
        /// Syncs of the WAL to the device.
        pub syncs: u64 = counter("alloy_wal_syncs_total"),
        /// Failed writes and syncs that were survived.
        pub storage_failures: u64 = counter("alloy_wal_storage_failures_total"),
        /// Records that a limit dropped before they were delivered.
        pub dropped_records: u64 = counter("alloy_wal_dropped_records_total"),
        /// Records found damaged.
        pub damaged_records: u64 = counter("alloy_wal_damaged_records_total"),
    }
}

impl LogState {
    /// Writes the metrics of the log.
    pub fn collect(&self, page: &mut Page, labels: &[(&str, &str)]) {
        page.labelled(labels, |page| Collect::collect(self, page));
    }
}

#[cfg(test)]
#[path = "../tests/unit/mod.rs"]
mod tests;
