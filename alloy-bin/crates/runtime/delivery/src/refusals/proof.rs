//! Tells an item that always fails from an outage. The item is tried, and right after it another one, the probe. A
//! failure that is followed by a success gives points against the item. An outage gives no points, and a rate limit hardly
//! any, because the item is tried first. An empty probe would prove nothing: backends answer it without their storage.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;
use twox_hash::XxHash64;

use super::items::Order;
use super::search::Search;
use crate::sending::delivery::{Closing, Failure, Sent};

/// The tries of the item before a probe, by the number of rounds in which the endpoint has taken other data. They differ,
/// so that the probes cannot keep step with a rate limit.
const TRIES: [u32; 4] = [1, 3, 6, 12];
/// The most tries that an item makes up for after probes have failed, too. An outage may have had thousands of them.
const SKIPPED_TRIES_MAX: u32 = 256;
/// The tries that wait for the shortest back-off after the item's status has changed.
const PAUSED_TRIES: u32 = 6;
/// The points at which an item is given up: four probes. An endpoint that fails at random gives them in less than one of
/// 700 cases, as long as it takes one of 50 requests.
const POINTS: u32 = 4 * POINTS_OF_PROBE;
/// The points beyond the retry limit, or if the last item of the kind has failed in the same way.
const FEWER_POINTS: u32 = 3 * POINTS_OF_PROBE;
const POINTS_OF_PROBE: u32 = 6;
/// The points for a probe after status 429. Each is followed by a back-off.
const POINTS_WHEN_LIMITED: u32 = 2;
/// The points for a success in another lane. They are only 1 if the endpoint has failed by chance within [`CALM`].
const POINTS_OF_OTHER_LANE: u32 = 3;
const CALM: Duration = Duration::from_secs(60);
/// The items of a kind that are proven one by one. After them, the proof is repeated each time their number doubles.
const PROVEN_ITEMS: u32 = 4;
/// The back-offs of a line before a later line of its stream is sent ahead, and how much newer that may be.
const ROUNDS_IN_ORDER: u32 = 2;
const AHEAD_MS_MAX: i64 = 30 * 60_000;
/// The most probes without a back-off between them that are not taken.
const MISSES_IN_A_ROW: u32 = 4;
/// The most items among which a probe is chosen. Each takes 48 bytes.
const ITEMS_MAX: usize = 32_768;

/// The evidence against one item.
#[derive(Default)]
pub(super) struct Proof {
    id: Option<usize>,
    points: u32,
    rounds: u32,
    /// True if there are enough points, and only the skipped tries are left.
    is_complete: bool,
    /// The rounds that have given points.
    good_rounds: usize,
    /// The failures of the item since the last probe.
    failures: u32,
    /// The tries that were left out between probes while the endpoint took nothing. Unless the item makes up for them,
    /// the probes would have the better chances at an endpoint that takes few requests.
    skipped_tries: u32,
    /// The status of the item's last failure.
    status: String,
    /// The tries with that status, if it has changed since the first points. It may then be the one of a rate limit.
    tries_since_change: Option<u32>,
    /// The time of the last probe.
    probed: Option<Instant>,
    /// True if the endpoint has taken other data in the last round.
    endpoint_works: bool,
    /// True if the last round had no success of a probe, so news may end the back-off.
    is_idle: bool,
    /// The probes that were not taken. Each doubles the choice for the next, because bad items come in runs.
    misses: u32,
}

impl Search<'_> {
    /// Notes that the item has failed alone. Returns true if it is to be given up, and sets the back-off otherwise.
    pub(super) async fn is_proven(
        &mut self,
        id: usize,
        failure: &Failure,
    ) -> Result<bool, Closing> {
        if self.proof.id != Some(id) {
            self.proof = Proof {
                id: Some(id),
                misses: self.proof.misses,
                ..Proof::default()
            };
        }
        let is_familiar = self.lane.quarantine().is_proven(failure.status());
        let streak = self.lane.quarantine().streak(self.items.all[id].kind);
        if is_familiar && streak > PROVEN_ITEMS && !streak.is_power_of_two() {
            return Ok(true);
        }
        let is_limited = failure.asks_for_pause();
        self.note_failure(failure.status());
        if self.proof.is_complete {
            return Ok(self.conclude(failure));
        }
        let tries = TRIES[self.proof.good_rounds.min(TRIES.len() - 1)];
        if self.proof.endpoint_works && !is_limited && self.proof.failures < tries {
            return Ok(false);
        }
        let keeps_order = !is_familiar && self.proof.rounds < ROUNDS_IN_ORDER;
        let answer = match self.choose_probe(id, keeps_order) {
            Some(probe) => Some(self.probe(probe).await?),
            None => None,
        };
        let is_taken = matches!(answer, Some(Sent::Taken { is_stored: true }));
        let points = match (is_taken, is_limited) {
            (true, true) => POINTS_WHEN_LIMITED,
            (true, false) => POINTS_OF_PROBE,
            (false, true) => self.points_of_other_lanes().min(1),
            (false, false) => self.points_of_other_lanes(),
        };
        let proof = &mut self.proof;
        if answer.is_some() && !is_limited {
            let skipped = tries.saturating_sub(proof.failures);
            proof.skipped_tries = (proof.skipped_tries + skipped).min(SKIPPED_TRIES_MAX);
        }
        proof.points += points;
        proof.rounds += 1;
        proof.good_rounds += usize::from(points > 0);
        proof.failures = 0;
        proof.probed = Some(Instant::now());
        proof.endpoint_works = points > 0;
        proof.is_idle = !is_limited && !is_taken;
        proof.misses += u32::from(answer.is_some() && !is_taken);
        let is_hurried = is_familiar && streak > 0 || self.tries.is_beyond_limit();
        if proof.points >= if is_hurried { FEWER_POINTS } else { POINTS } {
            proof.is_complete = true;
            proof.is_idle = false;
            return Ok(self.conclude(failure));
        }
        // A probe that fails while the endpoint works is probably a bad item too.
        let is_missed =
            answer.is_some() && proof.points > 0 && !proof.rounds.is_multiple_of(MISSES_IN_A_ROW);
        if is_limited || !(is_taken || is_missed) {
            self.delivery.back_off(self.tries, failure);
        }
        Ok(false)
    }

    /// Counts a failure of the item. If a rate limit seems to answer some tries, it gets time to recover.
    fn note_failure(&mut self, status: &str) {
        let proof = &mut self.proof;
        proof.failures += 1;
        if proof.status != status {
            proof.status = status.to_owned();
            proof.tries_since_change = (proof.points > 0).then_some(0);
        }
        if let Some(tries) = &mut proof.tries_since_change {
            *tries = tries.saturating_add(1);
            if *tries <= PAUSED_TRIES {
                self.tries.pause();
            }
        }
    }

    /// Returns true once an item with enough points has made up for its skipped tries. The lane then remembers its status.
    fn conclude(&mut self, failure: &Failure) -> bool {
        if self.proof.skipped_tries > 0 {
            self.proof.skipped_tries -= 1;
            if failure.asks_for_pause() {
                // A back-off can take minutes, so the next try stands for many.
                self.proof.skipped_tries /= 2;
                self.delivery.back_off(self.tries, failure);
            }
            return false;
        }
        if self.proof.tries_since_change.is_none() {
            self.lane.quarantine().set_proven(failure.status());
        }
        true
    }

    /// Returns true if there is new evidence to be had before the back-off is over.
    pub(super) fn has_news(&self) -> bool {
        let proof = &self.proof;
        let has_probes = proof.points > 0 && !self.lane.is_empty() && self.has_room_for_probes();
        let is_open = proof.id.is_some_and(|id| !self.items.all[id].is_settled);
        is_open && proof.is_idle && (has_probes || self.points_of_other_lanes() > 1)
    }

    fn points_of_other_lanes(&self) -> u32 {
        let (Some(id), Some(probed)) = (self.proof.id, self.proof.probed) else {
            return 0;
        };
        let piece = &self.items.record(id).piece;
        match self.delivery.has_taken_since(piece, probed) {
            true if self.delivery.client.tenants.is_calm_for(CALM) => POINTS_OF_OTHER_LANE,
            true => 1,
            false => 0,
        }
    }

    /// Chooses an item of the batch or of the lane's queue.
    fn choose_probe(&mut self, id: usize, keeps_order: bool) -> Option<usize> {
        let choice = 1 << self.proof.misses.min(ITEMS_MAX.ilog2());
        let mut probes = self.possible_probes(id, keeps_order);
        while (probes.len() < choice || self.proof.misses > 0 && !self.has_other_kind(&probes, id))
            && self.has_room_for_probes()
            && !self.lane.is_empty()
        {
            for pending in self.lane.take_items(self.items.all.len()) {
                self.items.add(pending);
            }
            probes = self.possible_probes(id, keeps_order);
        }
        probes.truncate(choice);
        // Every second probe is one of the most promising ones.
        let chance = XxHash64::oneshot(0, &self.proof.misses.to_le_bytes()) as usize;
        let end = if chance.is_multiple_of(2) {
            probes.len().min(4)
        } else {
            probes.len()
        };
        probes.get(chance / 2 % end.max(1)).copied()
    }

    fn has_other_kind(&self, probes: &[usize], id: usize) -> bool {
        let kind = |id: usize| self.items.all[id].kind;
        probes.iter().any(|probe| kind(*probe) != kind(id))
    }

    fn has_room_for_probes(&self) -> bool {
        let unsettled = self.items.all.iter().filter(|item| !item.is_settled);
        unsettled.count() < ITEMS_MAX
    }

    /// Returns the items that make no other one late if they are sent ahead, beginning with one of each other kind.
    fn possible_probes(&self, failing: usize, keeps_order: bool) -> Vec<usize> {
        let mut earlier: HashMap<u64, (i64, usize)> = HashMap::new();
        let mut ranks = HashMap::from([(self.items.all[failing].kind, 1)]);
        let mut probes = Vec::new();
        for (id, item) in self.items.all.iter().enumerate() {
            if item.is_settled {
                continue;
            }
            let (oldest_ms, count) = earlier.entry(item.series).or_insert((item.time_ms, 0));
            let is_near = *count == 1 || item.time_ms.saturating_sub(*oldest_ms) <= AHEAD_MS_MAX;
            let is_harmless = match item.order {
                Order::Strict => *count == 0,
                Order::Loose => *count == 0 || is_near && !keeps_order,
                #[cfg(feature = "otelcol")]
                Order::Any => true,
            };
            *count += 1;
            let piece = &self.items.record(id).piece;
            if is_harmless && id != failing && piece.items > 0 && self.delivery.may_send(piece) {
                let rank = ranks.entry(item.kind).or_insert(0);
                probes.push((*rank, id));
                *rank += 1;
            }
        }
        probes.sort_unstable();
        probes.into_iter().map(|(_, id)| id).collect()
    }
}
