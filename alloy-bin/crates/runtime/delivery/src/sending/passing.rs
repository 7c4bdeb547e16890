//! Lets other lines pass the records of shared files, which can wait for other members for a minute. No stream changes
//! its order.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use super::lane::Pending;
use alloy_formats::LineList;

/// The time for which the first record of a lane waits before others pass it. Its wait then begins again, so this has to
/// be longer than the 2 s after which a record is sent without its successor's confirmation.
pub(super) const PASSING_INTERVAL: Duration = Duration::from_secs(3);

/// Returns the batch to the front of the queue, and moves the records that may pass before all others. Returns false, and
/// changes nothing, if there are none.
pub(super) fn reorder(batch: &mut VecDeque<Pending>, queue: &mut VecDeque<Pending>) -> bool {
    let all = || batch.iter().chain(queue.iter());
    if all().all(|pending| pending.piece.origin.is_some()) {
        return false;
    }
    let may_pass = find_passing(all());
    if !may_pass.contains(&true) {
        return false;
    }
    let numbers = Vec::from_iter(all().map(|pending| pending.number));
    let mut records = Vec::from_iter(batch.drain(..).chain(queue.drain(..)).zip(may_pass));
    records.sort_by_key(|(_, may_pass)| !may_pass);
    for ((pending, _), number) in records.into_iter().zip(numbers) {
        queue.push_back(Pending { number, ..pending });
    }
    true
}

/// Returns true for each record that is of no shared file, and has no stream in common with an earlier one that stays.
fn find_passing<'p>(records: impl Iterator<Item = &'p Pending>) -> Vec<bool> {
    // This becomes `None` at a record whose streams are not known.
    let mut waiting = Some(HashSet::new());
    let may_pass = |pending: &Pending| {
        let (Some(known), Some(streams)) = (&mut waiting, streams_of(pending)) else {
            waiting = None;
            return false;
        };
        let may_pass = pending.piece.origin.is_none() && known.is_disjoint(&streams);
        if !may_pass {
            known.extend(streams);
        }
        may_pass
    };
    records.map(may_pass).collect()
}

/// Returns the streams of a record, or `None` if it is no push of Loki, or if a search has sent all its lines ahead.
fn streams_of(pending: &Pending) -> Option<HashSet<u64>> {
    let lines = LineList::read(&pending.piece.body)?.keys();
    Some(lines.into_iter().map(|(stream, _)| stream).collect())
}
