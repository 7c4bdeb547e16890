//! [`Requests`]: the one request that an [`Outbox`](super::Outbox) has in flight, and the wait after a failed one.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::dispatcher::Dispatcher;
use super::health::Progress;
use super::logs::Logs;
use super::queue::Queue;
use super::record::Outgoing;
use super::types::LogName;

/// The wait after the first failure. It doubles up to the second value.
const RETRY_WAIT_MIN: Duration = Duration::from_millis(100);
const RETRY_WAIT_MAX: Duration = Duration::from_secs(2);
/// The longest wait for an answer while other members wait for the log.
const URGENT_PATIENCE: Duration = Duration::from_secs(5);

/// Records for the destination. A request without records only tests whether the destination answers.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Request {
    /// The number with which the answer is reported. A request is given up when the next one is returned.
    pub id: u64,
    /// The records. Those of one key are in their order.
    pub records: Vec<Outgoing>,
}

/// The sending of all logs, one request at a time.
#[derive(Default)]
pub(super) struct Requests {
    queues: BTreeMap<LogName, Queue>,
    /// The first log of the last request. The next one in the order of names has the next turn.
    last_log: Option<LogName>,
    last_id: u64,
    in_flight: Option<InFlight>,
    wants_probe: bool,
    retry_wait: Duration,
    retry_at: Option<Instant>,
    progress: Progress,
    lost_records: u64,
}

struct InFlight {
    /// The number of records from each log. A probe has none.
    counts: BTreeMap<LogName, usize>,
    /// The logs that pause after the answer.
    pausing: Vec<LogName>,
    give_up_at: Option<Instant>,
}

impl Requests {
    pub(super) fn progress(&self) -> Progress {
        self.progress
    }

    pub(super) fn lost_records(&self) -> u64 {
        self.lost_records
    }

    pub(super) fn resume(&mut self, log: LogName) {
        self.queues.insert(log, Queue::default());
    }

    pub(super) fn pause(
        &mut self,
        now: Instant,
        log: LogName,
        is_urgent: bool,
        dispatcher: &mut Dispatcher,
    ) {
        match &mut self.in_flight {
            Some(request) if request.counts.contains_key(&log) => {
                request.pausing.push(log);
                if is_urgent {
                    request.give_up_at.get_or_insert(now + URGENT_PATIENCE);
                }
            }
            _ => {
                self.queues.remove(&log);
                dispatcher.handle_paused(log);
            }
        }
    }

    pub(super) fn probe(&mut self) {
        self.wants_probe = true;
    }

    pub(super) fn poll(
        &mut self,
        now: Instant,
        logs: &Logs,
        dispatcher: &mut Dispatcher,
    ) -> Option<Request> {
        let give_up_at = self
            .in_flight
            .as_ref()
            .and_then(|request| request.give_up_at);
        if give_up_at.is_some_and(|at| now >= at) {
            self.handle_answer(now, self.last_id, false, logs, dispatcher);
        }
        if self.in_flight.is_some() {
            return None;
        }
        if std::mem::take(&mut self.wants_probe) {
            return Some(self.begin(BTreeMap::new(), Vec::new()));
        }
        if self.retry_at.is_some_and(|at| now < at) {
            return None;
        }
        let mut names: Vec<LogName> = self.queues.keys().copied().collect();
        names.sort_by_key(|name| Some(*name) <= self.last_log);
        // Small logs share a request, so that a slow destination does not take them one by one.
        let mut counts = BTreeMap::new();
        let mut records = Vec::new();
        for name in names {
            let queue = self.queues.get_mut(&name)?;
            self.lost_records += queue.fill(name, logs.find(name.into())?, dispatcher);
            let more = queue.request_after(&records);
            if more.is_empty() {
                continue;
            }
            if records.is_empty() {
                self.last_log = Some(name);
            }
            counts.insert(name, more.len());
            records.extend(more);
        }
        (!records.is_empty()).then(|| self.begin(counts, records))
    }

    pub(super) fn handle_answer(
        &mut self,
        now: Instant,
        id: u64,
        is_taken: bool,
        logs: &Logs,
        dispatcher: &mut Dispatcher,
    ) {
        let Some(request) = self.in_flight.take_if(|_| id == self.last_id) else {
            return;
        };
        // A destination may refuse probes and still take records, so a failed probe causes no back-off.
        if request.counts.is_empty() && !is_taken {
            return dispatcher.handle_probed(now, false);
        }
        self.progress.is_failing = !is_taken;
        self.retry_wait = match is_taken {
            true => Duration::ZERO,
            false => (self.retry_wait * 2).clamp(RETRY_WAIT_MIN, RETRY_WAIT_MAX),
        };
        self.retry_at = Some(now + self.retry_wait);
        if request.counts.is_empty() {
            return dispatcher.handle_probed(now, true);
        }
        for (name, count) in request.counts {
            if is_taken
                && let (Some(queue), Some(log)) =
                    (self.queues.get_mut(&name), logs.find(name.into()))
            {
                queue.handle_taken(log, count);
                self.progress.answers += 1;
            }
        }
        for name in request.pausing {
            self.pause(now, name, false, dispatcher);
        }
    }

    fn begin(&mut self, counts: BTreeMap<LogName, usize>, records: Vec<Outgoing>) -> Request {
        self.last_id += 1;
        self.in_flight = Some(InFlight {
            counts,
            pausing: Vec::new(),
            give_up_at: None,
        });
        Request {
            id: self.last_id,
            records,
        }
    }
}
