//! A running worker: it starts and stops jobs for its handover, reports faults of its keys, and departs.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::{Duration, Instant};

use tokio::task::yield_now;
use tokio::time::{sleep_until, timeout_at};

use super::Departure;
use super::jobs::Jobs;
use super::registry::Registration;
use super::shared::{Shared, lock};
use crate::handover::driver::Group;
use crate::handover::{Event, Handover, KeyProblemKind};
use crate::membership::{Membership, NodeName, Phase};
use crate::timeouts::HEALTH_INTERVAL;
use crate::worker_report::WorkerReportKind;

/// Time that the last states get to reach their new owners before the worker ends.
const FLUSH_PAUSE: Duration = Duration::from_millis(200);

/// The most jobs that one turn starts or stops. A thread of tokio queues 256 tasks. With more, it moves some to the end of the
/// runtime's common queue, and the node's driver can be among them.
const EVENTS_MAX: usize = 64;

pub(super) struct Session<'a> {
    shared: &'a Shared,
    registration: &'a Registration,
    jobs: Jobs,
    /// False while the worker departs and nobody waits for its keys. Only the deadline of the departure holds then.
    has_job_deadlines: bool,
    check_at: Instant,
    /// The numbers of keys with problems, as they were last reported.
    problems: BTreeMap<KeyProblemKind, usize>,
    is_wait_reported: bool,
    /// True if the last turn may have left events.
    has_events: bool,
}

impl<'a> Session<'a> {
    pub(super) fn new(shared: &'a Shared, registration: &'a Registration, jobs: Jobs) -> Self {
        Session {
            shared,
            registration,
            jobs,
            has_job_deadlines: true,
            check_at: Instant::now() + HEALTH_INTERVAL,
            problems: BTreeMap::new(),
            is_wait_reported: false,
            has_events: false,
        }
    }

    /// Makes the member active, and runs the jobs until `until` is ready or the member's name is taken. Then departs.
    pub(super) async fn run(mut self, until: impl Future, patience: Duration) -> Departure {
        let cluster = &self.shared.cluster;
        let (mut until, mut activation) = (pin!(until), cluster.set_phase(Phase::Active));
        let mut is_active = false;
        while cluster.namesake().is_none() {
            tokio::select! {
                _ = &mut until => break,
                () = &mut activation, if !is_active => is_active = true,
                () = self.turn() => {}
            }
        }
        self.announce_departure().await;
        self.depart(patience).await
    }

    /// Tells the other members to take the keys: by the member's phase if no worker stays, else by the handover.
    async fn announce_departure(&self) {
        let cluster = &self.shared.cluster;
        self.registration.begin_departure();
        if self.registration.does_any_stay() {
            return self.shared.change(Handover::retire);
        }
        cluster.set_phase(Phase::Leaving).await;
        if self.registration.does_any_stay() {
            // A worker has started in the meantime, and has retired this one.
            cluster.set_phase(Phase::Active).await;
        }
    }

    /// Hands the keys over, as long as there is somebody to take them, and ends all jobs.
    async fn depart(mut self, patience: Duration) -> Departure {
        let began = Instant::now();
        let (halfway, deadline) = (began + patience / 2, began + patience);
        let aborted_before = lock(&self.shared.stats).aborted;
        let (has_successors, keys_left) = loop {
            let now = Instant::now();
            let (has_successors, is_drained, keys_left) = self.shared.with_handover(|handover| {
                let is_drained = handover.phase() == Phase::Leaving && handover.is_drained();
                (handover.has_successors(), is_drained, handover.keys_left())
            });
            self.has_job_deadlines = has_successors;
            // A job runs until its key is claimed. If no claim comes, it still needs time to finish.
            if !has_successors || now >= halfway {
                self.jobs.stop_all();
            }
            let is_done = if has_successors {
                is_drained
            } else {
                self.jobs.running() == 0
            };
            if is_done || now >= deadline {
                break (
                    has_successors,
                    if has_successors {
                        keys_left
                    } else {
                        self.jobs.running()
                    },
                );
            }
            self.turn_until(if now < halfway { halfway } else { deadline })
                .await;
        };
        let keys = keys_left + (lock(&self.shared.stats).aborted - aborted_before) as usize;
        self.has_job_deadlines = true;
        self.jobs.abort_all(Instant::now());
        while self.jobs.running() > 0 {
            self.turn().await;
        }
        let flushed = Instant::now() + FLUSH_PAUSE;
        while has_successors && Instant::now() < flushed {
            self.turn_until(flushed).await;
        }
        match (keys, has_successors) {
            (0, true) => Departure::HandedOver,
            (0, false) => Departure::Alone,
            _ => Departure::Unfinished { keys },
        }
    }

    async fn turn_until(&mut self, deadline: Instant) {
        let _turned_or_late = timeout_at(deadline.into(), self.turn()).await;
    }

    /// Waits for the next thing to happen, and handles it. Cancelling it loses nothing: it waits only before it takes
    /// something.
    async fn turn(&mut self) {
        let job_deadline = self.jobs.poll_deadline().filter(|_| self.has_job_deadlines);
        let due = job_deadline.map_or(self.check_at, |deadline| deadline.min(self.check_at));
        if self.has_events {
            // The jobs of the last turn run first, so that new ones do not pile up before the node's heartbeats.
            yield_now().await;
            self.shared.changed.notify_one();
        }
        tokio::select! {
            Some(ended) = self.jobs.next_ended() => self.jobs.handle_ended(Instant::now(), ended),
            () = self.shared.changed.notified() => {}
            () = sleep_until(due.into()) => {}
        }
        let now = Instant::now();
        if self.has_job_deadlines {
            self.jobs.handle_timeout(now);
        }
        let events: Vec<Event> = self.shared.with_handover(|handover| {
            std::iter::from_fn(|| handover.poll_event())
                .take(EVENTS_MAX)
                .collect()
        });
        self.has_events = !events.is_empty();
        if self.has_events {
            // The handover may wait for room among its events.
            self.shared.cluster.workers.wake_driver();
        }
        for event in events {
            match event {
                Event::Start { key, state, origin } => self.jobs.start(key, state, origin),
                Event::Stop { key } => self.jobs.stop(now, key),
            }
        }
        self.jobs.publish();
        if now >= self.check_at {
            self.check_at = now + HEALTH_INTERVAL;
            self.report_keys();
            self.report_wait();
        }
    }

    /// Reports the changes in the numbers of keys with problems.
    fn report_keys(&mut self) {
        let mut counts: BTreeMap<KeyProblemKind, usize> =
            self.problems.keys().map(|kind| (*kind, 0)).collect();
        self.shared.with_handover(|handover| {
            // The keys of a worker that departs are the concern of those that stay.
            if handover.phase() == Phase::Active {
                handover
                    .key_problems()
                    .iter()
                    .for_each(|problem| *counts.entry(problem.kind).or_default() += 1);
            } else {
                counts.clear();
            }
        });
        for (&kind, &count) in &counts {
            if self.problems.insert(kind, count) != Some(count) {
                self.shared.report(WorkerReportKind::Keys { kind, count });
            }
        }
        lock(&self.shared.stats).keys_without_owner =
            counts.get(&KeyProblemKind::NoOwner).copied().unwrap_or(0);
    }

    /// Reports once that the keys wait for members from before a restart.
    fn report_wait(&mut self) {
        let names: Vec<NodeName> = self
            .shared
            .with_handover(|handover| handover.awaited().cloned().collect());
        if !names.is_empty() && !std::mem::replace(&mut self.is_wait_reported, true) {
            self.shared
                .report(WorkerReportKind::WaitsForMembers { names });
        }
    }
}
