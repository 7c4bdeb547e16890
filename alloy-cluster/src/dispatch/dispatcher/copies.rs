//! [`Copies`]: the copies that this member holds for others. It stores them, and adopts one when its owner is gone.

#[cfg(feature = "testing")]
pub(super) mod invariants;

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use super::context::Context;
use super::types::{Action, Copied, CopyName, CopySize};
use super::wire::{Intent, Message, RecordBatch};
use crate::dispatch::backlogs::sender_state::{CopyId, CopyOutcome};
use crate::membership::Node;
use crate::timeouts::TICK;

/// The longest time for the sync and the renaming that adopt a copy.
const ADOPTION_PATIENCE: Duration = Duration::from_secs(10);
/// The most copies and adopted logs together. Each has at least one segment.
const LOGS_MAX: usize = 48;
/// The part of the limit, in percent, up to which a new copy is taken, and above which copies are deleted. The rest is
/// for the member's own data.
const BEGIN_PERCENT: u64 = 80;
const KEEP_PERCENT: u64 = 90;
/// The number of ended copies that are remembered, so that a late batch does not create one again.
const ENDED_MAX: usize = 256;

const NO_ROOM: &str = "its WAL has no room";

/// The copies on this member's disk.
#[derive(Default)]
pub(super) struct Copies {
    by_id: BTreeMap<CopyId, HeldCopy>,
    ended: VecDeque<CopyId>,
    /// The last copies whose owners have restarted with the originals, each with the new process.
    reclaimed: VecDeque<(CopyId, Node)>,
    /// The time from which a copy that was found on the disk may be adopted. The first member that answers after a start
    /// may be new, too, and know nothing of the copy's owner. All are asked at once, so the other answers follow closely.
    found_adoptable_at: Option<Instant>,
    #[cfg(feature = "testing")]
    checks: invariants::Checks,
}

struct HeldCopy {
    name: CopyName,
    /// `None` if the copy was found on the disk.
    owner: Option<Node>,
    size: CopySize,
    /// The owner's last plan for the copy.
    intent: Intent,
    work: Work,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    None,
    Storing { sequence: u64 },
    Adopting { since: Instant },
}

/// The space on this member's disk.
#[derive(Clone, Copy)]
pub(super) struct Room {
    /// The number and the size of the logs that this member has to deliver.
    pub(super) logs: usize,
    pub(super) used_bytes: u64,
    pub(super) limit_bytes: u64,
    pub(super) segment_bytes: u64,
    pub(super) is_writable: bool,
    /// True if this member gives its logs away, and then closes them.
    pub(super) is_handing_over: bool,
}

impl Copies {
    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(super) fn disk_bytes(&self) -> u64 {
        self.by_id.values().map(|copy| copy.size.disk_bytes).sum()
    }

    /// Sets the copies that are on the disk. Those that were open before keep their owners.
    pub(super) fn handle_opened(&mut self, found: Vec<(CopyName, CopySize)>) {
        let mut before = std::mem::take(&mut self.by_id);
        for (name, size) in found {
            let copy = HeldCopy {
                name,
                owner: before.remove(&name.id).and_then(|copy| copy.owner),
                size,
                intent: Intent::Keep,
                work: Work::None,
            };
            self.by_id.insert(name.id, copy);
        }
    }

    /// Stores a batch, or refuses it.
    pub(super) fn handle_batch(
        &mut self,
        context: &mut Context,
        room: Room,
        from: Node,
        mut batch: RecordBatch,
    ) {
        let (id, sequence) = (batch.id, batch.sequence);
        let known = self.by_id.get(&id);
        if known.is_some_and(|copy| copy.work != Work::None || copy.intent == Intent::Adopt) {
            return;
        }
        if batch.intent == Intent::Remove {
            self.remove(context, id);
            return context.send(&from.name, &Message::Stored { id, sequence });
        }
        // A suspended member may soon take copies again. If it is the only possible holder, it does not answer: the owner
        // repeats an unanswered batch, but asks no member again for 15 s after a refusal.
        if room.is_handing_over
            && batch.intent == Intent::Keep
            && !context.is_leaving(&context.me)
            && (context.possible_holders().iter()).all(|node| node.name == from.name)
        {
            return;
        }
        if let Err(reason) = self.check(context, room, &from, &batch) {
            match self.by_id.get_mut(&id) {
                // The owner gives the rest to another member.
                Some(copy) if reason == NO_ROOM && batch.intent != Intent::Keep => {
                    copy.intent = Intent::Adopt;
                }
                _ => self.refuse(context, id, Some(&from), reason.to_owned()),
            }
            return;
        }
        #[cfg(feature = "testing")]
        self.expect_stored(&batch);
        let name = CopyName {
            id,
            first: Some(batch.first),
        };
        let copy = self.by_id.entry(id).or_insert(HeldCopy {
            name,
            owner: None,
            size: CopySize::default(),
            intent: batch.intent,
            work: Work::None,
        });
        copy.owner = Some(from);
        copy.intent = batch.intent;
        copy.work = Work::Storing { sequence };
        let delivered = batch.delivered_in_copy(batch.end() - batch.first);
        let repeated = (batch.first + copy.size.records - batch.from) as usize;
        batch.records.drain(..repeated.min(batch.records.len()));
        context.actions.push_back(Action::Store {
            copy: copy.name,
            records: batch.records,
            delivered,
        });
    }

    pub(super) fn handle_stored(
        &mut self,
        context: &mut Context,
        id: CopyId,
        result: Result<CopySize, String>,
    ) {
        #[cfg(feature = "testing")]
        if let Ok(size) = &result {
            self.check_stored(&context.me, id, *size);
        }
        let Some(copy) = self.by_id.get_mut(&id) else {
            return;
        };
        let work = std::mem::replace(&mut copy.work, Work::None);
        let owner = copy.owner.clone();
        match (result, work, &owner) {
            (Ok(size), Work::Storing { sequence }, Some(owner)) => {
                copy.size = size;
                context.send(&owner.name, &Message::Stored { id, sequence });
            }
            (Err(reason), ..) => self.refuse(context, id, owner.as_ref(), reason),
            _ => {}
        }
    }

    /// Forgets a copy that has become an adopted log, or that could not.
    pub(super) fn handle_adopted(&mut self, id: CopyId) {
        self.by_id.remove(&id);
        self.note_ended(id);
    }

    /// Adopts and deletes the copies for which it is time. `may_adopt` concerns those whose owners are gone.
    pub(super) fn advance(&mut self, context: &mut Context, room: Room, may_adopt: bool) {
        let now = context.now;
        if may_adopt {
            self.found_adoptable_at.get_or_insert(now + TICK);
        }
        let has_met_all = self.found_adoptable_at.is_some_and(|at| now >= at);
        for id in self.by_id.keys().copied().collect::<Vec<CopyId>>() {
            let lacks_room = !room.is_writable || !self.fits(room, 0, KEEP_PERCENT);
            let Some(copy) = self.by_id.get_mut(&id) else {
                continue;
            };
            let is_cancelled = context.backlogs.outcome(id) == Some(CopyOutcome::Cancelled);
            let is_orphan = copy.is_orphan(context);
            let may_adopt = may_adopt && (has_met_all || copy.owner.is_some());
            match copy.work {
                Work::Adopting { since } if now >= since + ADOPTION_PATIENCE => {
                    context.backlogs.publish(now, id, CopyOutcome::Cancelled);
                }
                Work::Adopting { .. } | Work::Storing { .. } => {}
                Work::None if is_cancelled => self.remove(context, id),
                Work::None if copy.intent == Intent::Adopt || is_orphan && may_adopt => {
                    copy.work = Work::Adopting { since: now };
                    context.actions.push_back(Action::Adopt(copy.name));
                }
                // The copy of a member that is gone may be all that is left of its records.
                Work::None if lacks_room && !is_orphan && copy.intent == Intent::Keep => {
                    let owner = copy.owner.clone();
                    self.refuse(context, id, owner.as_ref(), NO_ROOM.to_owned());
                }
                Work::None => {}
            }
        }
    }

    /// Notes that the owner of a copy has asked for its outcome, which shows that it has its disk.
    pub(super) fn handle_inquiry(&mut self, id: CopyId, from: Node) {
        self.reclaimed.retain(|(other, _)| *other != id);
        self.reclaimed.push_front((id, from));
        self.reclaimed.truncate(ENDED_MAX);
    }

    /// Returns true if a member in the view has the original of a copy, and sends it because the copy is cancelled.
    pub(super) fn is_reclaimed(&self, context: &Context, id: CopyId) -> bool {
        let mut owners = self.reclaimed.iter().filter(|(other, _)| *other == id);
        context.backlogs.outcome(id) == Some(CopyOutcome::Cancelled)
            && owners.any(|(_, owner)| context.is_present(owner))
    }

    pub(super) fn contains(&self, id: CopyId) -> bool {
        self.by_id.contains_key(&id)
    }

    /// Returns the reason why a batch is not taken.
    fn check(
        &self,
        context: &Context,
        room: Room,
        from: &Node,
        batch: &RecordBatch,
    ) -> Result<(), &'static str> {
        let copy = self.by_id.get(&batch.id);
        let end = batch.first + copy.map_or(0, |copy| copy.size.records);
        let is_same = copy.is_none_or(|copy| copy.name.first == Some(batch.first));
        if self.ended.contains(&batch.id) || batch.from > end || !is_same {
            return Err("it does not have the earlier records");
        }
        if context.is_leaving(&context.me) {
            return Err("it leaves");
        }
        if room.is_handing_over {
            return Err("it hands over its own backlog");
        }
        // The handover of a member that cannot deliver begins as a copy.
        let is_backup = batch.intent == Intent::Keep && !context.has_given_up(&from.name);
        if is_backup && !context.options.copies {
            return Err("it keeps no copies");
        }
        if !room.is_writable {
            return Err("its WAL cannot be written");
        }
        if copy.is_none() && room.logs + self.by_id.len() >= LOGS_MAX {
            return Err("it has too many logs of other members");
        }
        let mut batch_bytes = 0;
        for record in &batch.records {
            if let Copied::Record { bytes, .. } = record {
                batch_bytes += bytes.len() as u64;
            }
        }
        let fits = match (copy, batch.intent) {
            (Some(_), _) => self.fits(room, batch_bytes, KEEP_PERCENT),
            (None, Intent::Keep) => {
                let bytes = room.segment_bytes.saturating_add(batch.backlog_bytes);
                self.fits(room, bytes, BEGIN_PERCENT)
            }
            (None, _) => self.fits(room, room.segment_bytes + batch_bytes, KEEP_PERCENT),
        };
        if fits { Ok(()) } else { Err(NO_ROOM) }
    }

    fn fits(&self, room: Room, bytes: u64, percent: u64) -> bool {
        let needed = bytes.saturating_add(room.used_bytes + self.disk_bytes());
        needed <= room.limit_bytes / 100 * percent
    }

    fn refuse(&mut self, context: &mut Context, id: CopyId, owner: Option<&Node>, reason: String) {
        self.remove(context, id);
        if let Some(owner) = owner {
            context.send(&owner.name, &Message::Refused { id, reason });
        }
    }

    fn remove(&mut self, context: &mut Context, id: CopyId) {
        if let Some(copy) = self.by_id.remove(&id) {
            context.actions.push_back(Action::RemoveCopy(copy.name));
        }
        self.note_ended(id);
    }

    fn note_ended(&mut self, id: CopyId) {
        if self.ended.contains(&id) {
            return;
        }
        if self.ended.len() == ENDED_MAX {
            self.ended.pop_front();
        }
        self.ended.push_back(id);
    }
}

impl HeldCopy {
    /// Returns true if the process that has made the copy is not in the view.
    fn is_orphan(&self, context: &Context) -> bool {
        match &self.owner {
            Some(owner) => !context.is_present(owner),
            None => {
                let mut present = context.backlogs.present();
                !present.any(|(_, sender_state)| {
                    sender_state.copies().any(|(id, _)| *id == self.name.id)
                })
            }
        }
    }
}
