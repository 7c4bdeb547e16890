//! [`first_slot`]: the slot with which a target starts on this member, as a pure function of what is known about it.
//!
//! | the last slot that was taken | the target starts with |
//! | --- | --- |
//! | is known | the slots after it |
//! | is known, is the latest, and a sum lacks its values | that slot again |
//! | is unknown, or the target was unlisted for more than one slot since | its next slot |
//! | the same, and the target is shared and has just been added | the slots after that moment |

use crate::slots::Slots;

/// The longest time for which a new target may have waited for the other members, which load a change a moment apart.
const CLAIM_MS_MAX: i64 = 5000;

/// The facts about a target that starts. All times are milliseconds since the Unix epoch.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Past {
    /// The last slot in the state with which the target has come.
    pub(super) inherited_ms: Option<i64>,
    /// The last slot that this agent has taken before a restart, or under another name.
    pub(super) saved_ms: Option<i64>,
    /// The last slot before the target stopped here. The state with which it comes back may be older.
    pub(super) stopped_ms: Option<i64>,
    /// The time at which the target was added to the list, if that was lately.
    pub(super) added_ms: Option<i64>,
    /// The start of the component, if a reload has added it.
    pub(super) started_ms: Option<i64>,
    /// True if other members can own the target.
    pub(super) is_shared: bool,
    /// True if the target is summed, and the values of its last slot are not known.
    pub(super) lacks_values: bool,
}

/// The point from which a target goes on.
pub(super) struct FirstSlot {
    /// The last slot that a member has taken, if the target goes on from there.
    pub(super) taken_ms: Option<i64>,
    /// The time after which slots are due, for [`Slots::begin`]. `None`: the target waits for its next slot.
    pub(super) done_ms: Option<i64>,
}

/// Returns the point from which a target goes on.
pub(super) fn first_slot(past: Past, slots: Slots, now_ms: i64) -> FirstSlot {
    let taken_ms = last_taken(past, now_ms).filter(|taken_ms| {
        // The slots of a target that was not listed are not missed.
        let second_slot_ms = taken_ms.saturating_add(2 * slots.interval_ms());
        past.added_ms
            .is_none_or(|added_ms| added_ms <= second_slot_ms)
    });
    let done_ms = match taken_ms.or_else(|| due_after(past, slots, now_ms)) {
        Some(done_ms) if past.lacks_values && done_ms == slots.last(now_ms) => {
            Some(done_ms - slots.interval_ms())
        }
        done_ms => done_ms,
    };
    FirstSlot { taken_ms, done_ms }
}

/// Returns the latest of the slots that are known as taken.
fn last_taken(past: Past, now_ms: i64) -> Option<i64> {
    // After a crash, the cluster can lack the last slot that this member has taken. But a saved slot in the future is from a
    // wrong clock, and counts only if there is no other.
    let saved_ms = past
        .saved_ms
        .filter(|saved_ms| past.inherited_ms.is_none() || *saved_ms <= now_ms);
    past.inherited_ms.max(saved_ms).max(past.stopped_ms)
}

/// Returns the time after which the slots of a shared target are due, if it has only just been added. Without it, a slot
/// would be lost while the members agree on the owner.
fn due_after(past: Past, slots: Slots, now_ms: i64) -> Option<i64> {
    let added_ms = past.added_ms.max(past.started_ms)?;
    if !past.is_shared || now_ms - added_ms >= slots.interval_ms().min(CLAIM_MS_MAX) {
        return None;
    }
    // The scrape of a slot begins a little after it.
    let last_ms = slots.last(added_ms);
    let has_begun = slots.begins_ms(last_ms) <= added_ms;
    Some(if has_begun { added_ms } else { last_ms - 1 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[rustfmt::skip]
    fn a_target_starts_with_the_first_slot_that_nobody_has_taken() {
        let slots = Slots::new(1, 15_000);
        let latest_ms = slots.after(1_000_000);
        assert!(slots.begins_ms(latest_ms) > latest_ms, "one case needs a delay");
        // Slots are counted from the latest one, and times from that slot.
        let slot = |index: i64| Some(latest_ms + index * 15_000);
        let at = |offset_ms: i64| Some(latest_ms + offset_ms);
        let alone = Past::default();
        let shared = Past { is_shared: true, ..alone };
        // The facts, the present time, the slot that counts as taken, and the first slot.
        let cases = [
            ("new", alone, 500, None, 1),
            ("up to date", Past { inherited_ms: slot(0), ..shared }, 500, slot(0), 1),
            ("one slot is due", Past { inherited_ms: slot(-1), ..shared }, 500, slot(-1), 0),
            ("restart", Past { saved_ms: slot(-1), ..alone }, 500, slot(-1), 0),
            ("the file knows more", Past { inherited_ms: slot(-1), saved_ms: slot(0), ..shared }, 500, slot(0), 1),
            ("the cluster knows more", Past { inherited_ms: slot(0), saved_ms: slot(-1), ..shared }, 500, slot(0), 1),
            ("a wrong clock in the file", Past { inherited_ms: slot(-1), saved_ms: slot(1), ..shared }, 500, slot(-1), 0),
            ("that file alone", Past { saved_ms: slot(1), ..alone }, 500, slot(1), 2),
            ("the cluster's clock is ahead", Past { inherited_ms: slot(1), saved_ms: slot(0), ..shared }, 500, slot(1), 2),
            ("back with an older state", Past { inherited_ms: slot(-1), stopped_ms: slot(0), ..shared }, 500, slot(0), 1),
            ("back with a newer state", Past { inherited_ms: slot(0), stopped_ms: slot(-1), ..shared }, 500, slot(0), 1),
            ("unlisted for one slot", Past { inherited_ms: slot(-1), added_ms: at(200), ..shared }, 500, slot(-1), 0),
            ("unlisted for two slots", Past { inherited_ms: slot(-2), added_ms: at(200), ..shared }, 500, None, 1),
            ("listed, and two slots missed", Past { inherited_ms: slot(-2), ..shared }, 500, slot(-2), 0),
            ("added before the slot", Past { added_ms: at(-500), ..shared }, 500, None, 0),
            ("added before its scrape", Past { added_ms: at(0), ..shared }, 500, None, 0),
            ("added after the slot", Past { added_ms: at(200), ..shared }, 500, None, 1),
            ("added without a cluster", Past { added_ms: at(-500), ..alone }, 500, None, 1),
            ("added long ago", Past { added_ms: at(-500), ..shared }, 6000, None, 1),
            ("reload before the slot", Past { added_ms: at(-9000), started_ms: at(-500), ..shared }, 500, None, 0),
            ("reload after the slot", Past { added_ms: at(-500), started_ms: at(200), ..shared }, 500, None, 1),
            ("a sum lacks values", Past { inherited_ms: slot(0), lacks_values: true, ..shared }, 500, slot(0), 0),
            ("the same, ahead", Past { inherited_ms: slot(1), lacks_values: true, ..shared }, 500, slot(1), 2),
            ("the same, new", Past { lacks_values: true, ..shared }, 500, None, 1),
        ];
        for (case, past, offset_ms, taken_ms, index) in cases {
            let now_ms = latest_ms + offset_ms;
            let first = first_slot(past, slots, now_ms);
            let slot_ms = slots.begin(first.done_ms, now_ms).slot_ms;
            assert_eq!((first.taken_ms, Some(slot_ms)), (taken_ms, slot(index)), "{case}");
        }
    }
}
