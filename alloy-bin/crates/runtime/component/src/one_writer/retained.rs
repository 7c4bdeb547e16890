//! [`Retained`]: the requests that other members have taken, but have neither delivered nor copied. Without I/O.
//!
//! If such a member dies, the next owner's samples would overtake these, and the endpoint would refuse them as late. So
//! they become *orphans*, which go to the next owner before any newer data.

use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;

/// The most bytes that are kept. They hold a second of about 500,000 samples, and a member that is this busy delivers sooner.
const BYTES_MAX: usize = 32 << 20;
/// The longest time that a request is kept for a member that gives no answer about it.
const AGE_MAX: Duration = Duration::from_secs(60);

/// The requests in the order in which they were taken.
#[derive(Default)]
pub(super) struct Retained {
    taken: VecDeque<Taken>,
    orphans: VecDeque<Bytes>,
    bytes: usize,
}

struct Taken {
    member: String,
    incarnation: u64,
    at: Instant,
    data: Bytes,
}

impl Retained {
    /// Keeps data that this process of a member has just taken.
    pub(super) fn keep(&mut self, member: &str, incarnation: u64, data: Bytes, now: Instant) {
        self.bytes += data.len();
        self.taken.push_back(Taken {
            member: member.to_owned(),
            incarnation,
            at: now,
            data,
        });
        self.trim(now);
    }

    /// Forgets the data that the member has taken before this time.
    pub(super) fn release(&mut self, member: &str, before: Instant) {
        self.taken.retain(|taken| {
            let is_safe = taken.member == member && taken.at <= before;
            self.bytes -= if is_safe { taken.data.len() } else { 0 };
            !is_safe
        });
    }

    /// Sets the living members with their incarnations. The data of all others becomes orphans.
    pub(super) fn set_members(&mut self, members: &[(&str, u64)]) {
        self.taken.retain(|taken| {
            let lives = members.contains(&(&taken.member, taken.incarnation));
            self.orphans.extend((!lives).then(|| taken.data.clone()));
            lives
        });
    }

    /// Returns the members whose data is kept.
    pub(super) fn poll_members(&mut self, now: Instant) -> Vec<String> {
        self.trim(now);
        let members = BTreeSet::from_iter(self.taken.iter().map(|taken| taken.member.as_str()));
        members.into_iter().map(str::to_owned).collect()
    }

    pub(super) fn first_orphan(&self) -> Option<Bytes> {
        self.orphans.front().cloned()
    }

    /// Handles that the next owners have taken the first orphan.
    pub(super) fn handle_repeated(&mut self) {
        self.bytes -= self.orphans.pop_front().map_or(0, |data| data.len());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.taken.is_empty() && self.orphans.is_empty()
    }

    fn trim(&mut self, now: Instant) {
        while let Some(oldest) = self
            .taken
            .pop_front_if(|oldest| self.bytes > BYTES_MAX || now > oldest.at + AGE_MAX)
        {
            self.bytes -= oldest.data.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn orphans(retained: &mut Retained) -> Vec<Bytes> {
        let next = || {
            let first = retained.first_orphan();
            retained.handle_repeated();
            first
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn only_data_that_a_dead_process_has_not_secured_is_repeated() {
        let (start, mut retained) = (Instant::now(), Retained::default());
        let at = |seconds| start + Duration::from_secs(seconds);
        for (second, member, data) in [
            (0, "a", "a0"),
            (1, "b", "b1"),
            (2, "a", "a2"),
            (3, "a", "a3"),
        ] {
            retained.keep(member, 1, data.into(), at(second));
        }
        retained.release("a", at(1));
        retained.set_members(&[("a", 1), ("b", 1), ("c", 1)]);
        assert_eq!(retained.first_orphan(), None);
        retained.set_members(&[("b", 1)]);
        assert_eq!(orphans(&mut retained), ["a2", "a3"]);
        retained.set_members(&[("b", 2)]);
        assert_eq!(orphans(&mut retained), ["b1"]);
        assert!(retained.is_empty() && retained.bytes == 0);
    }

    #[test]
    fn the_oldest_data_goes_at_the_limits() {
        let (now, mut retained) = (Instant::now(), Retained::default());
        for member in ["a", "b", "c"] {
            retained.keep(member, 1, vec![0; BYTES_MAX / 2].into(), now);
        }
        assert_eq!(retained.poll_members(now + AGE_MAX), ["b", "c"]);
        assert_eq!(retained.poll_members(now + 2 * AGE_MAX), [""; 0]);
    }
}
