//! Loans: an owner that cannot work on a key lends it to another member that can, and takes it back
//! later.
//!
//! ```text
//!   owner                                                  another member
//!   report_unable(key): Offered     ---- offer ---->       Asked: poll_asked, the caller tries
//!   Lent: stops                     <--- claim -----       report_able(key): Borrowed
//!                                   -- stopped, state ->   acts, with the owner as its successor
//!   report_able(key): its own again ---- claim ---->       stops, hands the state back
//!   its own again                   <--- acting ----       report_unable(key): gives it back
//! ```
//! A loan uses the same claims and releases as a change of the view. So while messages arrive, no
//! two members act on the key. Only the two members know about the loan. It ends as soon as the key
//! gets another owner or one of the two members is no longer active. A new owner of the key then
//! asks all members, as for any key whose previous owner is idle.

use std::collections::BTreeSet;
use std::time::Instant;

use super::entry::Role;
use super::machine::Handover;
use super::types::Activity;
use crate::{Key, NodeName, Phase};

/// The state of a loan between the owner of a key and the member that acts on it instead. The names are boxed,
/// because only a few of tens of thousands of keys have one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum Loan {
    #[default]
    None,
    /// This node owns the key and has asked the other member whether it can work on it.
    Offered(Box<NodeName>),
    /// This node owns the key, and the other member acts on it.
    Lent(Box<NodeName>),
    /// The other member owns the key and has asked whether this node can work on it.
    Asked(Box<NodeName>),
    /// The other member owns the key, and this node acts on it.
    Borrowed(Box<NodeName>),
}

impl Handover {
    /// Reports that this node acts on a key but cannot work on it. If this node owns the key, the
    /// key is offered to another member, whose name is returned. An `attempt` of 0 selects the next
    /// member in rank, 1 the one after it, and so on. After the last member, the first one follows
    /// again. A borrowed key is given back.
    pub fn report_unable(&mut self, now: Instant, key: Key, attempt: usize) -> Option<NodeName> {
        let mut others = self.first_ranked(key, self.view.members().len());
        others.retain(|name| *name != self.me && self.is_eligible(name, key));
        let entry = self.entries.get_mut(&key)?;
        if !matches!(entry.role, Role::Acting) {
            return None;
        }
        match &entry.loan {
            Loan::None | Loan::Offered(_) if entry.owner.as_ref() == Some(&self.me) => {
                let to = others.get(attempt % others.len().max(1))?.clone();
                entry.loan = Loan::Offered(Box::new(to.clone()));
                self.outbox.offer(&to, key);
                Some(to)
            }
            Loan::Borrowed(_) => {
                entry.loan = Loan::None;
                // The key now belongs to its owner again. The owner is reminded and then claims it.
                self.place(now, key);
                None
            }
            Loan::None | Loan::Offered(_) | Loan::Lent(_) | Loan::Asked(_) => None,
        }
    }

    /// Reports that this node can work on a key on which it does not act yet. If the key was
    /// offered to this node, it is borrowed. If this node has lent the key, it is taken back.
    /// Returns true if one of the two happens.
    pub fn report_able(&mut self, now: Instant, key: Key) -> bool {
        let Some(entry) = self.entries.get_mut(&key) else {
            return false;
        };
        if !matches!(entry.role, Role::Idle) {
            return false;
        }
        entry.loan = match std::mem::take(&mut entry.loan) {
            Loan::Asked(from) => Loan::Borrowed(from),
            Loan::Lent(_) => Loan::None,
            other => {
                entry.loan = other;
                return false;
            }
        };
        self.place(now, key);
        true
    }

    /// Calls [`report_unable`](Handover::report_unable), which has the clearer name.
    pub fn cannot(&mut self, now: Instant, key: Key, attempt: usize) -> Option<NodeName> {
        self.report_unable(now, key, attempt)
    }

    /// Calls [`report_able`](Handover::report_able), which has the clearer name.
    pub fn can(&mut self, now: Instant, key: Key) -> bool {
        self.report_able(now, key)
    }

    /// Returns the next key that another member cannot work on. The caller should try it, and call
    /// [`report_able`](Handover::report_able) if it succeeds.
    pub fn poll_asked(&mut self) -> Option<Key> {
        self.asked.pop_first()
    }

    /// Returns the keys of this node on which other members act.
    pub fn lent(&self) -> impl Iterator<Item = Key> {
        let lent = self
            .entries
            .iter()
            .filter(|(_, entry)| matches!(entry.loan, Loan::Lent(_)));
        lent.map(|(key, _)| *key)
    }

    /// Returns the number of lent keys and the number of borrowed keys.
    pub(super) fn loans(&self) -> (usize, usize) {
        let count = |is: fn(&Loan) -> bool| {
            self.entries
                .values()
                .filter(|entry| is(&entry.loan))
                .count()
        };
        (
            count(|loan| matches!(loan, Loan::Lent(_))),
            count(|loan| matches!(loan, Loan::Borrowed(_))),
        )
    }

    /// Returns the owner and the successor under the view and the key's loan. Removes a loan that
    /// is no longer valid under this view.
    pub(super) fn placed(&mut self, key: Key) -> (Option<NodeName>, Option<NodeName>) {
        let (owner, successor) = self.ranked(key);
        let me = self.me.clone();
        let Some(entry) = self.entries.get(&key) else {
            return (owner, successor);
        };
        let stays = entry.wanted
            && match &entry.loan {
                Loan::None => false,
                Loan::Offered(to) | Loan::Lent(to) => {
                    owner.as_ref() == Some(&me) && self.can_borrow(to, key)
                }
                Loan::Asked(from) | Loan::Borrowed(from) => {
                    owner.as_ref() == Some(&**from) && self.can_borrow(&me, key)
                }
            };
        let entry = self.entries.get_mut(&key).expect("it was found above");
        if !stays {
            entry.loan = Loan::None;
        }
        match &entry.loan {
            Loan::Lent(to) => (Some(NodeName::clone(to)), owner),
            Loan::Borrowed(_) => (Some(me), owner),
            Loan::None | Loan::Offered(_) | Loan::Asked(_) => (owner, successor),
        }
    }

    fn can_borrow(&self, name: &NodeName, key: Key) -> bool {
        self.view
            .member(name)
            .is_some_and(|member| member.phase == Phase::Active)
            && self.is_eligible(name, key)
    }

    pub(super) fn handle_offer(&mut self, from: &NodeName, key: Key) {
        let Some(entry) = self.entries.get_mut(&key) else {
            return;
        };
        let is_idle =
            matches!(entry.role, Role::Idle) && matches!(entry.loan, Loan::None | Loan::Asked(_));
        if entry.wanted && is_idle && entry.owner.as_ref() == Some(from) {
            entry.loan = Loan::Asked(Box::new(from.clone()));
            self.asked.insert(key);
        }
    }

    /// Handles a claim, which either accepts an offer or ends a loan.
    pub(super) fn loan_claimed(&mut self, now: Instant, from: &NodeName, key: Key) {
        let Some(entry) = self.entries.get_mut(&key) else {
            return;
        };
        entry.loan = match &entry.loan {
            Loan::Offered(to) if **to == *from && matches!(entry.role, Role::Acting) => {
                Loan::Lent(to.clone())
            }
            Loan::Borrowed(owner) if **owner == *from => Loan::None,
            _ => return,
        };
        self.place(now, key);
    }

    /// Ends a loan if the borrower reminds the owner of the key, because that means that the
    /// borrower gives the key back.
    pub(super) fn loan_returned(&mut self, now: Instant, from: &NodeName, key: Key) {
        let Some(entry) = self.entries.get_mut(&key) else {
            return;
        };
        if matches!(entry.role, Role::Idle)
            && matches!(&entry.loan, Loan::Lent(to) if **to == *from)
        {
            entry.loan = Loan::None;
            self.place(now, key);
        }
    }

    /// Ends the loans of members that restarted, because they no longer know what they borrowed.
    pub(super) fn loans_forgotten(&mut self, now: Instant, restarted: &BTreeSet<NodeName>) {
        let is_lost = |loan: &Loan| matches!(loan, Loan::Lent(to) | Loan::Offered(to) if restarted.contains(&**to));
        let lost = self
            .entries
            .iter()
            .filter(|(_, entry)| is_lost(&entry.loan))
            .map(|(key, _)| *key);
        for key in lost.collect::<Vec<Key>>() {
            self.entry(now, key).loan = Loan::None;
            self.place(now, key);
        }
    }

    /// Returns the owner for which this node acts on the key.
    pub(super) fn stands_in_for(loan: &Loan, activity: Activity) -> Option<NodeName> {
        match loan {
            Loan::Borrowed(from) if activity == Activity::Acting => Some(NodeName::clone(from)),
            _ => None,
        }
    }
}
