//! The faults that checks have found between this node and others. A single check may fail by
//! chance, so a fault counts when it is found twice. It ends when a check finds the opposite, or
//! nobody finds it any more.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use crate::membership::{ClusterEvent, PeerProblem, ProblemKind};

/// Time after which a fault that is not found again has ended. Checks repeat every 10 s.
const MEMORY: Duration = Duration::from_secs(35);
/// The least time between the two findings of blocked UDP. A node that continues after a stall answers several
/// checks at once, before any packet.
const PACKET_PATIENCE: Duration = Duration::from_millis(500);
/// Largest number of faults. If this node is the one that is cut off or whose clock is off, a few
/// of them show it.
const FINDINGS_MAX: usize = 8;

#[derive(Default)]
pub(crate) struct Findings {
    found: BTreeMap<(SocketAddr, &'static str), Finding>,
}

struct Finding {
    problem: PeerProblem,
    at: Instant,
    is_reported: bool,
}

impl Findings {
    /// Notes a fault. Returns the event that reports it, if it was found for the second time.
    pub(crate) fn find(&mut self, now: Instant, problem: PeerProblem) -> Option<ClusterEvent> {
        let key = (problem.address, problem.kind.as_str());
        if let Some(finding) = self.found.get_mut(&key) {
            let is_early = now < finding.at + PACKET_PATIENCE;
            if is_early && !finding.is_reported && problem.kind == ProblemKind::PacketsBlocked {
                return None;
            }
            finding.at = now;
            finding.problem = problem.clone();
            let was_reported = std::mem::replace(&mut finding.is_reported, true);
            return (!was_reported).then_some(ClusterEvent::Problem(problem));
        }
        if self.found.len() < FINDINGS_MAX {
            self.found.insert(
                key,
                Finding {
                    problem,
                    at: now,
                    is_reported: false,
                },
            );
        }
        None
    }

    /// Notes that there is no fault of this kind. Returns the event that reports its end.
    pub(crate) fn solve(
        &mut self,
        address: SocketAddr,
        kind: &ProblemKind,
    ) -> Option<ClusterEvent> {
        let finding = self.found.remove(&(address, kind.as_str()))?;
        finding
            .is_reported
            .then_some(ClusterEvent::Solved(finding.problem))
    }

    /// Removes the faults that were not found again. Returns the events that report this.
    pub(crate) fn expire(&mut self, now: Instant) -> Vec<ClusterEvent> {
        let mut solved = Vec::new();
        self.found.retain(|_, finding| {
            let is_old = now >= finding.at + MEMORY;
            if is_old && finding.is_reported {
                solved.push(ClusterEvent::Solved(finding.problem.clone()));
            }
            !is_old
        });
        solved
    }

    /// Returns true if a fault of this kind was found at the address, at least once.
    pub(crate) fn has(&self, address: SocketAddr, kind: &ProblemKind) -> bool {
        self.found.contains_key(&(address, kind.as_str()))
    }

    /// Returns the addresses with faults, which have to be checked again.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.found.keys().map(|(address, _)| *address)
    }

    /// Returns the reported faults.
    pub(crate) fn problems(&self) -> impl Iterator<Item = PeerProblem> {
        self.found
            .values()
            .filter(|finding| finding.is_reported)
            .map(|finding| finding.problem.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_counts_when_it_is_found_twice_and_ends_by_itself() {
        let (start, mut findings) = (Instant::now(), Findings::default());
        let problem = |port| PeerProblem {
            name: None,
            address: ([10, 0, 0, 1], port).into(),
            kind: ProblemKind::PacketsBlocked,
        };
        let (one, other) = (problem(1), problem(2));
        assert_eq!(findings.find(start, one.clone()), None);
        assert_eq!(findings.problems().count(), 0);
        assert_eq!(
            findings.solve(one.address, &one.kind),
            None,
            "it was chance"
        );
        let (first, start) = (start, start + PACKET_PATIENCE);
        for problem in [&one, &other] {
            findings.find(first, problem.clone());
            let told = findings.find(first + PACKET_PATIENCE / 2, problem.clone());
            assert_eq!(told, None, "the packets may be under way");
            let told = findings.find(start, problem.clone());
            assert_eq!(told, Some(ClusterEvent::Problem(problem.clone())));
            assert_eq!(
                findings.find(start, problem.clone()),
                None,
                "it is reported once"
            );
        }
        assert_eq!(
            findings.solve(one.address, &one.kind),
            Some(ClusterEvent::Solved(one))
        );
        assert_eq!(
            findings.problems().collect::<Vec<_>>(),
            std::slice::from_ref(&other)
        );
        assert_eq!(findings.expire(start + MEMORY / 2), []);
        assert_eq!(
            findings.expire(start + MEMORY),
            [ClusterEvent::Solved(other)]
        );
        for port in 0..100 {
            findings.find(start, problem(port));
        }
        assert_eq!(findings.addresses().count(), FINDINGS_MAX);
    }
}
