//! [`Dispatching`]: gives the dispatcher of an endpoint its inputs, and carries out its actions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::link::Link;
use super::logs::Logs;
use super::reading;
use super::status::Watcher;
use crate::sending::client::Posted;
use crate::sending::sender::{Sender, Sending};
use crate::wal::endpoint_log::now_ms;
use alloy_cluster::delivery::{Action, CopyName, LogName, LogSettings, Progress};
use alloy_cluster::timeouts::DISK_TIMEOUT;
use alloy_formats::compress;
use alloy_system::{BoxFuture, essential};

/// The sending of all logs of an endpoint. It ends when this is dropped.
pub(crate) struct Dispatching {
    logs: Arc<Logs>,
    link: Option<Link>,
    sending: BTreeMap<LogName, Sending>,
    /// The actions that are being carried out. Those that only wait for the endpoint are apart.
    actions: JoinSet<()>,
    probes: JoinSet<()>,
    watcher: Watcher,
}

impl Dispatching {
    pub(crate) fn start(logs: Arc<Logs>) -> Self {
        let adopted = logs.adopted();
        let copies = logs.copies();
        if !adopted.is_empty() || !copies.is_empty() {
            logs.link.get_or_init(Link::alone);
        }
        let own = &logs.own;
        let mut sending = BTreeMap::new();
        if let Some(link) = logs.link.get() {
            let mut settings = LogSettings::new(own.options.log.segment_bytes);
            settings.batch_wait = own.options.batching.deadline;
            settings.sync_interval = own.options.log.sync_interval;
            settings.window = crate::wal::endpoint_log::WINDOW;
            settings.is_ordered = !own.options.endpoint.takes_spans;
            let open = |log: &Sender| log.endpoint_log.for_dispatcher();
            let adopted = adopted.iter().map(|(name, log)| (*name, open(log)));
            let mut dispatcher = link.lock();
            dispatcher.end_hand_over();
            dispatcher.open(settings, open(own), adopted.collect(), copies);
        } else {
            sending.insert(LogName::Own, own.start());
        }
        Dispatching {
            link: logs.link.get().cloned(),
            logs,
            sending,
            actions: JoinSet::new(),
            probes: JoinSet::new(),
            watcher: Watcher::default(),
        }
    }

    /// Runs the dispatcher until `work` is done.
    pub(crate) async fn run_until(&mut self, mut work: BoxFuture<'_, ()>) {
        let Some(link) = self.link.clone() else {
            return work.await;
        };
        loop {
            let deadline = self.advance(&link);
            tokio::select! {
                () = &mut work => return,
                () = link.changed().notified() => {}
                () = tokio::time::sleep(deadline) => {}
            }
        }
    }

    /// Ends all tasks. Requests in flight are awaited until `deadline`.
    pub(crate) async fn finish(mut self, deadline: Instant) {
        self.logs
            .has_run
            .store(true, std::sync::atomic::Ordering::Relaxed);
        self.sending.values().for_each(Sending::close);
        for sending in std::mem::take(&mut self.sending).into_values() {
            sending.finish(deadline).await;
        }
        let done = async { while self.actions.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(DISK_TIMEOUT, done).await;
        // The tasks must end here, since each of them holds a log.
        self.actions.shutdown().await;
        self.probes.shutdown().await;
    }

    /// Lets the dispatcher decide, and starts its actions. Returns the time until the next call.
    fn advance(&mut self, link: &Link) -> Duration {
        let own = self.logs.own.clone();
        let metrics = own.endpoint_log.metrics();
        let are_tenants_refused = own.endpoint_status().refuses_only_tenants();
        let progress = Progress {
            answers: metrics.sent_items.load(Ordering::Relaxed)
                + metrics.rejected_items.load(Ordering::Relaxed),
            is_failing: own.endpoint_status().is_away(),
            is_unwritable: own.endpoint_log.disk_trouble().borrow().is_some(),
        };
        let mut actions = Vec::new();
        let mut wait = Duration::ZERO;
        link.call(&mut |dispatcher, now| {
            dispatcher.set_wall_clock(now, now_ms());
            dispatcher.set_progress(now, progress);
            dispatcher.set_tenants_refused(are_tenants_refused);
            dispatcher.advance(now);
            own.endpoint_log.set_stamp_lead(dispatcher.stamp_lead_ms());
            actions.extend(std::iter::from_fn(|| dispatcher.poll_action()));
            wait = dispatcher.poll_deadline().saturating_duration_since(now);
        });
        for action in actions {
            self.start_action(link, action);
        }
        while self.actions.try_join_next().is_some() || self.probes.try_join_next().is_some() {}
        if let Link::Cluster(destination) = link {
            self.watcher.watch(&self.logs, destination);
        }
        wait.max(Duration::from_millis(1))
    }

    fn start_action(&mut self, link: &Link, action: Action) {
        let logs = self.logs.clone();
        let link = link.clone();
        match action {
            Action::Resume(name) => {
                if let Some(log) = logs.find(name) {
                    log.delivery.gate.connect(&link, name);
                    if log.delivery.options.policy.has_samples {
                        log.delivery.pacing.among(&logs);
                    }
                    self.sending.insert(name, log.start());
                }
            }
            Action::Pause { log, is_urgent } => {
                let sending = self.sending.remove(&log);
                sending.iter().for_each(Sending::close);
                let patience = match is_urgent {
                    true => logs.own.endpoint_status().answer_patience(),
                    false => logs.own.options.endpoint.timeout,
                };
                self.actions.spawn(essential(async move {
                    if let Some(sending) = sending {
                        sending.finish(Instant::now() + patience).await;
                    }
                    link.input(|dispatcher, _| dispatcher.handle_paused(log));
                }));
            }
            Action::Probe => _ = self.probes.spawn(essential(probe(logs, link))),
            action => _ = self.actions.spawn(essential(use_disk(logs, link, action))),
        }
    }
}

impl Drop for Dispatching {
    fn drop(&mut self) {
        if let Some(link) = &self.link {
            link.lock().close();
        }
        if let Some(Link::Cluster(destination)) = &self.link {
            destination.set_unable(false);
        }
    }
}

/// Carries out an action that reads or writes.
async fn use_disk(logs: Arc<Logs>, link: Link, action: Action) {
    let find = |name| {
        logs.find(name)
            .expect("the dispatcher waits for these actions before it removes a log")
    };
    match action {
        Action::Index { log, from } => {
            let (heads, next) = reading::heads(&find(log), from).await;
            link.input(|dispatcher, _| dispatcher.handle_indexed(log, &heads, next));
        }
        Action::Read { log, from, scope } => {
            // The copy may have been cancelled, and the log removed.
            let Some(sender) = logs.find(log) else { return };
            let records = reading::copied(&sender, from, scope).await;
            link.input(|dispatcher, now| dispatcher.handle_read(now, log, from, records));
        }
        Action::Release { log, records } => {
            reading::release(&find(log), records).await;
            link.input(|dispatcher, _| dispatcher.handle_released(log));
        }
        Action::Store {
            copy,
            records,
            delivered,
        } => {
            let stored = logs.store(copy, records, delivered).await;
            let stored = stored.map_err(|error| format!("{error:#}"));
            link.input(|dispatcher, _| dispatcher.handle_stored(copy, stored));
        }
        Action::Adopt(copy) => adopt(&logs, &link, copy).await,
        Action::RemoveCopy(copy) => logs.remove_copy(copy).await,
        Action::RemoveLog(copy) => logs.remove_adopted(copy).await,
        Action::Save(state) => {
            let is_saved = match &link {
                Link::Cluster(destination) => destination.write_state(state).await,
                Link::Alone(_) => true,
            };
            link.input(|dispatcher, _| dispatcher.handle_saved(is_saved));
        }
        Action::Resume(_) | Action::Pause { .. } | Action::Probe => {
            unreachable!("these do not use the disk")
        }
    }
}

async fn adopt(logs: &Logs, link: &Link, copy: CopyName) {
    let endpoint = logs.own.name();
    let log = match logs.adopt(copy).await {
        Ok(log) => {
            let records = log.endpoint_log.state().lag_records;
            tracing::info!(endpoint, records, "adopted the WAL of another member");
            Some(log.endpoint_log.for_dispatcher())
        }
        Err(error) => {
            tracing::warn!(
                endpoint,
                error = format!("{error:#}"),
                "cannot adopt the WAL of another member"
            );
            None
        }
    };
    link.input(|dispatcher, _| dispatcher.handle_adopted(copy, log));
}

async fn probe(logs: Arc<Logs>, link: Link) {
    let client = &logs.own.delivery.client;
    let answer = client.post(compress(b"").into(), None, None, 0).await;
    let is_answered = !matches!(answer, Posted::Later { .. });
    if is_answered && logs.state().lag_records == 0 {
        // No request will show that the outage is over.
        client.endpoint_status.takes();
    }
    // A refusal is no sign of an outage as long as no record is late.
    let is_refused = !answer.shows_outage();
    link.input(|dispatcher, now| {
        let is_healthy = !dispatcher.is_behind() && dispatcher.inability().is_none();
        dispatcher.handle_probed(now, is_answered || is_refused && is_healthy);
    });
}
