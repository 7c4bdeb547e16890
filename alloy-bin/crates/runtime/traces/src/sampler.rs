//! Traces under decision: their memory, their deadlines, and the decisions. Without I/O.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Weak;
use std::time::Instant;

use bytes::Bytes;

use self::absent::Absent;
pub use self::absent::WasOwner;
pub use self::replay::LaterMarks;
use crate::kept::{Kept, Record};
use crate::metrics::{Limits, Outcome, PolicyMetrics, SamplerMetrics};
use crate::moving::State;
use crate::policy::{Policy, Trace, any};
use crate::recent::RecentIds;
use crate::repeats::without_duplicates;
use crate::{TraceId, kept};
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::group_otlp;
use alloy_ottl::Report;

/// The memory of a trace beside its spans, in bytes: entries in two maps, and a list.
const TRACE_BYTES: usize = 256;
/// The size from which on sampled traces are sent as one message.
const MESSAGE_BYTES: usize = 1 << 20;

/// Decides which traces are sampled.
#[derive(Debug)]
pub struct TailSampler {
    limits: Limits,
    policies: Vec<(Policy, PolicyMetrics)>,
    undecided: HashMap<TraceId, Undecided>,
    deadlines: BTreeSet<(Instant, TraceId)>,
    /// New spans do not bring a deadline forward to before this time.
    postponed_until: Option<Instant>,
    /// Members that have failed lately, and may come back with spans.
    absent: VecDeque<Absent>,
    /// Traces whose spans are on their way to another member, as long as their [`Moving`](crate::Moving) exists.
    in_transit: HashMap<TraceId, Weak<()>>,
    sampled: RecentIds,
    not_sampled: RecentIds,
    /// Spans of sampled traces that nobody has taken yet.
    outgoing: VecDeque<(OtlpBatch, Kept)>,
    /// The end of the last record of the log with spans.
    log_end: u64,
    /// Marks for traces that were not sampled.
    marks: Vec<u8>,
    /// The size of all traces in memory, and the part that is outgoing.
    bytes: usize,
    outgoing_bytes: usize,
    metrics: SamplerMetrics,
}

#[derive(Debug)]
struct Undecided {
    parts: Vec<Part>,
    spans: u32,
    bytes: usize,
    since: Instant,
    deadline: Instant,
    /// True if spans have come from another member or from the log. A member that fails before it has answered a
    /// request leaves the same spans in two places.
    may_have_duplicates: bool,
}

/// Spans that arrived together.
#[derive(Debug)]
struct Part {
    spans: Bytes,
    items: u32,
    record: Record,
}

impl TailSampler {
    /// Creates a sampler without traces.
    pub fn new(limits: Limits, policies: Vec<Policy>) -> Self {
        TailSampler {
            sampled: RecentIds::new(limits.sampled_max),
            not_sampled: RecentIds::new(limits.not_sampled_max),
            limits,
            policies: with_metrics(policies),
            undecided: HashMap::new(),
            deadlines: BTreeSet::new(),
            postponed_until: None,
            absent: VecDeque::new(),
            in_transit: HashMap::new(),
            outgoing: VecDeque::new(),
            log_end: 0,
            marks: Vec::new(),
            bytes: 0,
            outgoing_bytes: 0,
            metrics: SamplerMetrics::default(),
        }
    }

    /// Replaces limits and policies. Traces keep the deadlines that they have.
    pub fn update(&mut self, limits: Limits, policies: Vec<Policy>) {
        self.sampled.set_max(limits.sampled_max);
        self.not_sampled.set_max(limits.not_sampled_max);
        self.limits = limits;
        let before = std::mem::replace(&mut self.policies, with_metrics(policies));
        for (policy, metrics) in before {
            if let Some((_, new)) = self
                .policies
                .iter_mut()
                .find(|(new, _)| new.name == policy.name)
            {
                *new = metrics;
            }
        }
    }

    /// Changes the limit for the size of all traces.
    pub fn set_bytes_max(&mut self, bytes: usize) {
        self.limits.bytes_max = bytes;
    }

    /// Returns true if a message of this size has room.
    pub fn has_room(&self, bytes: usize) -> bool {
        self.fits(bytes) && self.undecided.len() < self.limits.traces_max
    }

    /// Returns true if a message of this size exceeds the limit of bytes by at most a quarter. This reserve is for
    /// messages that another component has taken already.
    pub fn has_reserve(&self, bytes: usize) -> bool {
        self.bytes + bytes
            <= self
                .limits
                .bytes_max
                .saturating_add(self.limits.bytes_max / 4)
    }

    /// Returns true if a message of this size is within the limit of bytes. It always is if there is nothing else.
    pub fn fits(&self, bytes: usize) -> bool {
        self.bytes == 0 || self.bytes + bytes <= self.limits.bytes_max
    }

    /// Makes room for a message by deciding on the oldest traces before their time. Returns false if sampled traces
    /// take up the room that is missing.
    pub fn make_room(&mut self, now: Instant, bytes: usize, report: &mut Report<'_>) -> bool {
        while self.undecided.len() >= self.limits.traces_max && self.decide_first(now, report) {
            self.metrics.early[0] += 1;
        }
        while !self.fits(bytes)
            && (self.outgoing_bytes == 0 || self.outgoing_bytes + bytes <= self.limits.bytes_max)
            && self.decide_first(now, report)
        {
            self.metrics.early[1] += 1;
        }
        self.fits(bytes)
    }

    /// Adds the spans of a message, which are in this record of the log. It may bring more new traces than there is
    /// room for.
    pub fn add(&mut self, now: Instant, batch: &OtlpBatch, record: &Record) {
        self.log_end = self.log_end.max(record.end);
        for (id, part) in group_otlp(batch, |_, id| TraceId::of(id)) {
            self.add_part(now, now, id, part, record);
        }
    }

    fn add_part(
        &mut self,
        now: Instant,
        since: Instant,
        id: TraceId,
        part: OtlpBatch,
        record: &Record,
    ) {
        if self.sampled.finds(id) {
            self.metrics.late_spans[0] += u64::from(part.items);
            return self.send(id, part, vec![record.clone()]);
        }
        if self.not_sampled.finds(id) {
            self.metrics.late_spans[1] += u64::from(part.items);
            return kept::put_mark(&mut self.marks, State::NotSampled, id, self.log_end);
        }
        self.keep_part(now, since, id, part, record);
    }

    /// Adds spans of a trace under decision.
    fn keep_part(
        &mut self,
        now: Instant,
        since: Instant,
        id: TraceId,
        part: OtlpBatch,
        record: &Record,
    ) {
        let wait = self.limits.wait;
        let trace = self.undecided.entry(id).or_insert_with(|| {
            self.metrics.traces += 1;
            self.bytes += TRACE_BYTES;
            let deadline = since + wait;
            self.deadlines.insert((deadline, id));
            let parts = Vec::with_capacity(1);
            Undecided {
                parts,
                spans: 0,
                bytes: TRACE_BYTES,
                since,
                deadline,
                may_have_duplicates: false,
            }
        });
        trace.since = trace.since.min(since);
        let mut deadline = trace.deadline.min(trace.since + wait);
        if let Some(wait) = self.limits.wait_after_root
            && any(&part, |span| {
                span.parent_span_id().iter().all(|byte| *byte == 0)
            })
        {
            deadline = deadline.min(now + wait);
        }
        if let Some(until) = self.postponed_until {
            deadline = deadline.max(until.min(trace.deadline));
        }
        if deadline != trace.deadline {
            self.deadlines.remove(&(trace.deadline, id));
            self.deadlines.insert((deadline, id));
            trace.deadline = deadline;
        }
        trace.spans = trace.spans.saturating_add(part.items);
        trace.bytes += part.body.len();
        self.bytes += part.body.len();
        trace.parts.push(Part {
            spans: part.body,
            items: part.items,
            record: record.clone(),
        });
        if self
            .limits
            .trace_bytes_max
            .is_some_and(|max| trace.bytes - TRACE_BYTES > max)
        {
            self.metrics.too_large += 1;
            if let Some(trace) = self.remove(id) {
                self.leave_out(id, trace.spans);
            }
        }
    }

    /// Decides on traces whose time has come, at most on `most` of them. Returns true if there are more.
    pub fn decide(&mut self, now: Instant, most: usize, report: &mut Report<'_>) -> bool {
        let is_due = |sampler: &Self| {
            sampler
                .deadlines
                .first()
                .is_some_and(|(deadline, _)| *deadline <= now)
        };
        for _ in 0..most {
            if !is_due(self) {
                return false;
            }
            if !self.postpone_first_in_transit(now) && !self.decide_first_for_absent(now, report) {
                self.decide_first(now, report);
            }
        }
        is_due(self)
    }

    /// Decides on all traces, or drops them. Called before the end.
    pub fn finish(&mut self, now: Instant, drops: bool, report: &mut Report<'_>) {
        while let Some((_, id)) = self.deadlines.first().copied() {
            if drops {
                let spans = self.remove(id).map_or(0, |trace| trace.spans);
                self.leave_out(id, spans);
            } else {
                self.decide_first(now, report);
            }
        }
    }

    /// Prepares a restart. Traces that a policy samples already are passed on, in case the agent does not come back.
    /// The others stay in the log, because the span that gets them sampled may still come.
    pub fn decide_sampled(&mut self, now: Instant, report: &mut Report<'_>) {
        let ids: Vec<TraceId> = self.deadlines.iter().map(|(_, id)| *id).collect();
        for id in ids {
            if self.judge_undecided(id, now, report) == Some(Outcome::Sampled) {
                self.metrics.decisions[Outcome::Sampled as usize] += 1;
                self.sample(id);
            }
        }
    }

    /// Returns marks for all sampled traces that are remembered. With them in the log, spans that come after a restart
    /// follow the decision.
    pub fn sampled_marks(&self) -> Vec<u8> {
        let mut marks = Vec::new();
        self.sampled
            .iter()
            .for_each(|id| kept::put_mark(&mut marks, State::Sampled, id, 0));
        marks
    }

    /// Decides on none of the present traces before `until`, unless room is needed.
    pub fn postpone(&mut self, until: Instant) {
        self.postponed_until = self.postponed_until.max(Some(until));
        while let Some((_, id)) = self
            .deadlines
            .first()
            .copied()
            .filter(|(deadline, _)| *deadline < until)
        {
            self.set_deadline(id, until);
        }
    }

    fn set_deadline(&mut self, id: TraceId, deadline: Instant) {
        let trace = self
            .undecided
            .get_mut(&id)
            .expect("each deadline belongs to a trace under decision");
        self.deadlines
            .remove(&(std::mem::replace(&mut trace.deadline, deadline), id));
        self.deadlines.insert((deadline, id));
    }

    /// Asks the policies about a trace that stays under decision.
    fn judge_undecided(
        &mut self,
        id: TraceId,
        now: Instant,
        report: &mut Report<'_>,
    ) -> Option<Outcome> {
        let spans = self.undecided.get(&id)?.joined();
        Some(self.judge(&Trace { id, spans: &spans }, now, report))
    }

    /// Passes on a trace under decision, and remembers that it is sampled.
    fn sample(&mut self, id: TraceId) {
        self.sampled.add(id);
        if let Some(trace) = self.remove(id) {
            let (spans, records) = trace.into_spans();
            self.send(id, spans, records);
        }
    }

    /// Decides on the trace whose turn is next. Returns false if there is none.
    fn decide_first(&mut self, now: Instant, report: &mut Report<'_>) -> bool {
        let Some((_, id)) = self.deadlines.first().copied() else {
            return false;
        };
        let Some(trace) = self.remove(id) else {
            return false;
        };
        let (spans, records) = trace.into_spans();
        let outcome = self.judge(&Trace { id, spans: &spans }, now, report);
        self.settle(id, outcome, spans, records);
        true
    }

    /// Carries out the decision about a trace that was removed.
    fn settle(&mut self, id: TraceId, outcome: Outcome, spans: OtlpBatch, records: Vec<Record>) {
        self.metrics.decisions[outcome as usize] += 1;
        if outcome == Outcome::Sampled {
            self.sampled.add(id);
            self.send(id, spans, records);
        } else {
            self.leave_out(id, spans.items);
        }
    }

    /// Asks all policies, because some of them count what they have seen.
    fn judge(&mut self, trace: &Trace<'_>, now: Instant, report: &mut Report<'_>) -> Outcome {
        let mut outcome = Outcome::NotSampled;
        for (policy, metrics) in &mut self.policies {
            let began = Instant::now();
            let result = policy.rule.holds(trace, now, report);
            metrics.time += began.elapsed();
            let said = match result {
                Ok(true) if policy.drops => Outcome::Dropped,
                Ok(true) => Outcome::Sampled,
                Ok(false) => Outcome::NotSampled,
                Err(_reported) => {
                    self.metrics.errors += 1;
                    continue;
                }
            };
            metrics.decisions[said as usize] += 1;
            match said {
                Outcome::Dropped => return Outcome::Dropped,
                Outcome::Sampled if self.limits.takes_first => return Outcome::Sampled,
                Outcome::Sampled => outcome = Outcome::Sampled,
                Outcome::NotSampled => {}
            }
        }
        outcome
    }

    fn remove(&mut self, id: TraceId) -> Option<Undecided> {
        let trace = self.undecided.remove(&id)?;
        self.deadlines.remove(&(trace.deadline, id));
        self.bytes -= trace.bytes;
        Some(trace)
    }

    fn leave_out(&mut self, id: TraceId, spans: u32) {
        self.not_sampled.add(id);
        self.metrics.left_out_spans += u64::from(spans);
        kept::put_mark(&mut self.marks, State::NotSampled, id, self.log_end);
    }

    fn send(&mut self, id: TraceId, spans: OtlpBatch, records: Vec<Record>) {
        self.bytes += spans.body.len();
        self.outgoing_bytes += spans.body.len();
        let mut kept = Kept {
            records,
            marks: Vec::new(),
        };
        kept::put_mark(&mut kept.marks, State::Sampled, id, self.log_end);
        self.outgoing.push_back((spans, kept));
    }

    /// Returns the next message of sampled traces, with what the log has of them. Its memory counts until
    /// [`TailSampler::sent`] is called.
    pub fn take_sampled(&mut self) -> Option<(OtlpBatch, Kept)> {
        let (first, mut kept) = self.outgoing.pop_front()?;
        let has_more = |next: Option<&(OtlpBatch, Kept)>, bytes| {
            next.is_some_and(|(next, _)| bytes + next.body.len() <= MESSAGE_BYTES)
        };
        if !has_more(self.outgoing.front(), first.body.len()) {
            return Some((first, kept));
        }
        let mut body = first.body.to_vec();
        let mut spans = first.items;
        while has_more(self.outgoing.front(), body.len())
            && let Some((next, of_next)) = self.outgoing.pop_front()
        {
            body.extend_from_slice(&next.body);
            spans += next.items;
            kept.join(of_next);
        }
        Some((OtlpBatch::new(Signal::Traces, body.into(), spans), kept))
    }

    /// Removes a part of the spans of a trace, and the trace if there are no others.
    fn remove_parts(&mut self, id: TraceId, is_gone: impl Fn(&Part) -> bool) {
        let Some(trace) = self.undecided.get_mut(&id) else {
            return;
        };
        for part in trace.parts.extract_if(.., |part| is_gone(part)) {
            trace.spans -= part.items;
            trace.bytes -= part.spans.len();
            self.bytes -= part.spans.len();
        }
        if trace.parts.is_empty() {
            self.remove(id);
        }
    }

    /// Returns the marks of traces that were not sampled since the last call. A log that has them does not bring the
    /// traces back.
    pub fn take_marks(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.marks)
    }

    /// Reports that the next component has taken a message of this size.
    pub fn sent(&mut self, bytes: usize) {
        self.bytes -= bytes;
        self.outgoing_bytes -= bytes;
    }

    /// Returns the number of traces under decision, and the size of all traces in memory.
    pub fn load(&self) -> (usize, usize) {
        (self.undecided.len(), self.bytes)
    }

    /// Returns the counters.
    pub fn figures(&self) -> &SamplerMetrics {
        &self.metrics
    }

    /// Returns the counters of the policies, by name.
    pub fn policy_figures(&self) -> impl Iterator<Item = (&str, &PolicyMetrics)> {
        self.policies
            .iter()
            .map(|(policy, metrics)| (policy.name.as_str(), metrics))
    }
}

impl Undecided {
    /// Returns all spans.
    fn joined(&self) -> OtlpBatch {
        if let [part] = &self.parts[..] {
            return OtlpBatch::new(Signal::Traces, part.spans.clone(), self.spans);
        }
        let parts: Vec<&[u8]> = self.parts.iter().map(|part| &*part.spans).collect();
        let spans = OtlpBatch::new(Signal::Traces, parts.concat().into(), self.spans);
        if self.may_have_duplicates {
            without_duplicates(&spans)
        } else {
            spans
        }
    }

    /// Returns all spans, and the records of the log that have them.
    fn into_spans(self) -> (OtlpBatch, Vec<Record>) {
        (
            self.joined(),
            self.parts.into_iter().map(|part| part.record).collect(),
        )
    }
}

/// Policies that drop traces come first, as in the OpenTelemetry Collector.
fn with_metrics(mut policies: Vec<Policy>) -> Vec<(Policy, PolicyMetrics)> {
    policies.sort_by_key(|policy| !policy.drops);
    policies
        .into_iter()
        .map(|policy| (policy, PolicyMetrics::default()))
        .collect()
}

mod absent;
mod hand_over;
mod replay;

#[cfg(test)]
mod tests;
