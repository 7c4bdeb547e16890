//! Traces and decisions that move to other members, and come from them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{MESSAGE_BYTES, TailSampler, Undecided};
use crate::TraceId;
use crate::kept::{Record, put_mark};
use crate::moving::{Entry, Moved, Moving, State, put_moved, read_moved};

/// The largest trace that moves to another member, in bytes. A message to a member has at most 30 MiB.
const MOVING_BYTES_MAX: usize = 24 << 20;
/// The time after which a trace with spans in transit is looked at again.
const TRANSIT_WAIT: Duration = Duration::from_millis(200);

impl TailSampler {
    /// Removes the traces that belong to other members, with the decisions about them, and returns them in messages
    /// of about 1 MiB. `owner` returns `None` for traces of this member.
    pub fn take_moving(
        &mut self,
        now: Instant,
        owner: impl Fn(TraceId) -> Option<usize>,
    ) -> Vec<Moving> {
        let mut full = Vec::new();
        let mut filling: HashMap<usize, Moving> = HashMap::new();
        let log_end = self.log_end;
        self.in_transit.retain(|_, guard| guard.strong_count() > 0);
        let mut put = |member: usize, moved: &Moved<'_>, records: Vec<Record>| {
            let message = filling.entry(member).or_insert_with(|| Moving {
                member,
                ..Moving::default()
            });
            put_moved(&mut message.content, moved);
            if !records.is_empty() {
                put_mark(&mut message.kept.marks, State::Undecided, moved.id, log_end);
            }
            message.kept.records.extend(records);
            if message.content.len() >= MESSAGE_BYTES {
                full.extend(filling.remove(&member));
            }
        };
        let fits = |trace: &Undecided| trace.bytes <= MOVING_BYTES_MAX;
        let moving = self.undecided.iter().filter(|(_, trace)| fits(trace));
        let moving: Vec<(TraceId, usize)> = moving
            .filter_map(|(id, _)| Some((*id, owner(*id)?)))
            .collect();
        for (id, member) in moving {
            let Some(trace) = self.remove(id) else {
                continue;
            };
            self.metrics.moved[0] += 1;
            let age = now.saturating_duration_since(trace.since);
            let (spans, mut records) = trace.into_spans();
            let guard = Arc::new(());
            self.in_transit.insert(id, Arc::downgrade(&guard));
            records.push(Record {
                end: 0,
                hold: guard,
            });
            put(
                member,
                &Moved {
                    id,
                    state: State::Undecided,
                    age,
                    spans: &spans.body,
                },
                records,
            );
        }
        for (ids, state) in [
            (&mut self.sampled, State::Sampled),
            (&mut self.not_sampled, State::NotSampled),
        ] {
            for id in ids.take(|id| owner(id).is_some()) {
                let Some(member) = owner(id) else { continue };
                put(
                    member,
                    &Moved {
                        id,
                        state,
                        age: Duration::ZERO,
                        spans: &[],
                    },
                    Vec::new(),
                );
            }
        }
        full.extend(filling.into_values());
        full
    }

    /// Adds the traces and decisions of a message that another member has made with [`TailSampler::take_moving`]. The
    /// spans are in this record of the log.
    ///
    /// If two members have had spans of one trace, "not sampled" was decided without the spans of the other member.
    /// These are judged themselves, since they may be the reason to sample the trace.
    pub fn adopt(&mut self, now: Instant, entries: Vec<Entry>, record: &Record) {
        self.log_end = self.log_end.max(record.end);
        for Entry {
            id,
            state,
            age,
            spans,
        } in entries
        {
            match state {
                State::Undecided => {
                    self.metrics.moved[1] += 1;
                    self.not_sampled.remove(id);
                    self.add_part(now, now.checked_sub(age).unwrap_or(now), id, spans, record);
                    if let Some(trace) = self.undecided.get_mut(&id) {
                        trace.may_have_duplicates = true;
                    }
                }
                State::Sampled => self.follow_sampled(id),
                State::NotSampled if self.undecided.contains_key(&id) => {}
                State::NotSampled => self.not_sampled.add(id),
            }
        }
    }

    /// Takes back traces and decisions that the other member has not taken.
    pub fn put_back(&mut self, now: Instant, moving: Moving) {
        let entries = read_moved(&moving.content.into()).expect("this member has written it");
        for entry in &entries {
            self.in_transit.remove(&entry.id);
        }
        // Each trace holds the records of all of them, until the last one is decided.
        let record = Record {
            end: 0,
            hold: Arc::new(moving.kept.records),
        };
        self.adopt(now, entries, &record);
    }

    /// Lets the next trace wait if some of its spans are on their way to another member. Returns false for other traces.
    ///
    /// IMPORTANT: these spans may come back, and the mark of a decision would remove them from the log.
    pub(super) fn postpone_first_in_transit(&mut self, now: Instant) -> bool {
        let Some((_, id)) = self.deadlines.first().copied() else {
            return false;
        };
        let is_in_transit = self
            .in_transit
            .get(&id)
            .is_some_and(|guard| guard.strong_count() > 0);
        if is_in_transit {
            self.set_deadline(id, now + TRANSIT_WAIT);
        }
        is_in_transit
    }

    /// Makes the spans of a trace follow the decision "sampled", which was made before.
    pub(super) fn follow_sampled(&mut self, id: TraceId) {
        self.metrics.late_spans[0] += self
            .undecided
            .get(&id)
            .map_or(0, |trace| u64::from(trace.spans));
        self.sample(id);
    }
}
