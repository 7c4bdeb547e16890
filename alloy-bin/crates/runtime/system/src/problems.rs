//! The problems of an account: discarded data, faults that last or recur, and warnings in the agent's log.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex};

use crate::account::lock;
use crate::{Account, Fate, Fault, Reason, Severity, now_s};

/// The time for which a loss is listed.
const LOSS_LISTED_S: u64 = 24 * 3600;
/// The time for which a loss is an error. After it, the cause is taken to be gone, and the loss is a notice.
const LOSS_ACUTE_S: u64 = 15 * 60;
/// The time for which a refusal is listed. Senders repeat their data within it.
const REFUSAL_LISTED_S: u64 = 60;
/// The time for which an event is listed whose end is not known. Scrapes and discovery recur within it.
const EVENT_LISTED_S: u64 = 5 * 60;
/// The least time between two log lines about the same reason or fault of a component.
const LOG_INTERVAL_S: u64 = 60;
/// The most characters of a detail.
const DETAIL_MAX: usize = 1000;
/// The most events of an account, and the most losses of removed components.
const ENTRIES_MAX: usize = 256;
/// The number of conditions with the same fault whose details are listed.
const EXAMPLES_MAX: usize = 3;

const LOGGED_REMEDY: &str =
    "The agent's log has more. The entry disappears five minutes after the last line.";

/// An entry in the list of problems.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The id of the component; empty for the agent itself.
    pub component: Arc<str>,
    /// The importance.
    pub severity: Severity,
    /// The kind of problem, in a few words.
    pub title: &'static str,
    /// The cause, with the words of the other side.
    pub detail: String,
    /// The remedy.
    pub remedy: &'static str,
    /// The consequence, if the problem is discarded data.
    pub fate: Option<Fate>,
    /// The number of discarded items; 0 if it is not known.
    pub items: u64,
    /// The time of the first occurrence, in seconds since the Unix epoch.
    pub first_s: u64,
    /// The time of the last occurrence; `None` for a condition that lasts.
    pub last_s: Option<u64>,
    is_symptom: bool,
}

/// The data that a component has discarded for one reason since its start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Discarded {
    /// The reason.
    pub reason: Reason,
    /// The number of items.
    pub items: u64,
}

/// Reports a fault of the current account whose end will not be known, such as a wrong password of a sender. It is
/// logged once a minute, and listed for five minutes.
pub fn report(fault: &Fault, detail: impl Display) {
    let (account, detail, now_s) = (Account::current(), shortened(&detail), now_s());
    let Fault {
        severity,
        title,
        message,
        remedy,
        ..
    } = *fault;
    let event = Event {
        severity,
        title,
        remedy,
        seen: Seen::default(),
    };
    let is_due = account
        .lock_problems()
        .event(message, event, now_s)
        .is_some_and(|seen| seen.note(&detail, now_s));
    if is_due {
        log(&account, fault, &detail);
    }
}

/// Lists a fault of the current account while there is an error. This is a [`Condition`] that the account keeps, for
/// work that a component repeats in one place.
pub fn set_fault(fault: &Fault, error: Option<impl Display>) {
    let (account, key) = (Account::current(), Key::Fault(fault.message));
    let Some(error) = error else {
        return drop(account.lock_problems().conditions.remove(&key));
    };
    let detail = shortened(&error);
    if account.lock_problems().raise(key, fault, &detail, now_s()) {
        log(&account, fault, &detail);
    }
}

/// Lists a warning or an error of the agent's log for five minutes. So a fault that is only logged is still seen.
pub fn list_log_line(severity: Severity, message: &str, fields: &str) {
    let (account, now_s) = (Account::current(), now_s());
    let title = if severity == Severity::Error {
        "Logged error"
    } else {
        "Logged warning"
    };
    let event = Event {
        severity,
        title,
        remedy: LOGGED_REMEDY,
        seen: Seen::default(),
    };
    if let Some(seen) = account
        .lock_problems()
        .event(&shortened(&message), event, now_s)
    {
        seen.note(&shortened(&fields), now_s);
    }
}

impl Account {
    /// Removes the [lines of the log](list_log_line) from the problems, because their cause is known to be gone.
    pub fn forget_log_lines(&self) {
        self.lock_problems()
            .events
            .retain(|_, event| event.remedy != LOGGED_REMEDY);
    }

    /// Removes the faults of a component that is built again. Its losses stay.
    pub fn forget_faults(&self) {
        let mut problems = self.lock_problems();
        problems.events.clear();
        problems
            .conditions
            .retain(|key, _| matches!(key, Key::Condition(_)));
    }
}

impl Severity {
    /// Returns the severity of a loss that ended so many seconds ago, or `None` if it is no longer listed.
    pub fn of_loss(age_s: u64) -> Option<Severity> {
        match age_s {
            ..LOSS_ACUTE_S => Some(Severity::Error),
            LOSS_ACUTE_S..LOSS_LISTED_S => Some(Severity::Notice),
            _ => None,
        }
    }
}

impl Problem {
    /// True if the problem is only a [line of the log](list_log_line).
    pub fn is_log_line(&self) -> bool {
        self.remedy == LOGGED_REMEDY
    }

    /// True if another fault of the component can be the cause; see [`Fault::symptom`].
    pub fn is_symptom(&self) -> bool {
        self.is_symptom
    }
}

/// A fault that is listed from [`Condition::raise`] until the value is cleared or dropped. Its beginning is logged.
#[derive(Debug, Default)]
pub struct Condition(Mutex<Option<(Account, u64)>>);

impl Condition {
    /// Lists the fault in the current account, or updates its detail.
    pub fn raise(&self, fault: &Fault, detail: impl Display) {
        let (detail, mut raised) = (shortened(&detail), lock(&self.0));
        let (account, number) = raised.get_or_insert_with(|| {
            let account = Account::current();
            let number = account.lock_problems().next_condition();
            (account, number)
        });
        if account
            .lock_problems()
            .raise(Key::Condition(*number), fault, &detail, now_s())
        {
            log(account, fault, &detail);
        }
    }

    /// Ends the fault. Returns true if it was raised.
    pub fn clear(&self) -> bool {
        let raised = lock(&self.0).take();
        raised
            .map(|(account, number)| {
                account
                    .lock_problems()
                    .conditions
                    .remove(&Key::Condition(number))
            })
            .is_some()
    }

    /// Returns the detail of the fault while it is raised.
    pub fn detail(&self) -> Option<String> {
        let (account, number) = lock(&self.0).clone()?;
        let problems = account.lock_problems();
        Some(
            problems
                .conditions
                .get(&Key::Condition(number))
                .map(|(_, seen)| seen.detail.clone())
                .unwrap_or_default(),
        )
    }

    /// Raises the fault if there is an error, and clears it otherwise.
    pub fn set(&self, fault: &Fault, error: Option<impl Display>) {
        match error {
            Some(error) => self.raise(fault, error),
            None => _ = self.clear(),
        }
    }
}

impl Drop for Condition {
    fn drop(&mut self) {
        self.clear();
    }
}

/// The problems of one account.
#[derive(Default)]
pub(crate) struct Problems {
    /// By component and reason. The agent's account also has the losses of removed components.
    discards: Discards,
    /// By their message.
    events: BTreeMap<String, Event>,
    conditions: BTreeMap<Key, (Fault, Seen)>,
    last_condition: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Key {
    /// The number of a [`Condition`].
    Condition(u64),
    /// The message of a fault of [`set_fault`].
    Fault(&'static str),
}

type Discards = BTreeMap<(Arc<str>, Fate, &'static str), Discard>;

pub(crate) struct Discard {
    total: Discarded,
    /// The items since `seen.first_s`.
    listed_items: u64,
    seen: Seen,
}

struct Event {
    severity: Severity,
    title: &'static str,
    remedy: &'static str,
    seen: Seen,
}

/// The occurrences of a problem since it was last absent from the list.
#[derive(Default)]
struct Seen {
    first_s: u64,
    last_s: u64,
    logged_s: u64,
    /// The detail of the last one.
    detail: String,
}

impl Seen {
    /// Notes an occurrence. Returns true if it should be logged.
    fn note(&mut self, detail: &str, now_s: u64) -> bool {
        if self.first_s == 0 {
            self.first_s = now_s;
        }
        self.last_s = now_s;
        detail.clone_into(&mut self.detail);
        let is_due = now_s.abs_diff(self.logged_s) >= LOG_INTERVAL_S;
        if is_due {
            self.logged_s = now_s;
        }
        is_due
    }

    fn is_within(&self, time_s: u64, now_s: u64) -> bool {
        now_s.saturating_sub(self.last_s) < time_s
    }
}

/// Counts discarded data, and logs it if that is due.
pub(crate) fn note_discard(account: &Account, reason: &Reason, items: u64, detail: &dyn Display) {
    let detail = if reason.message.is_empty() {
        String::new()
    } else {
        shortened(detail)
    };
    let due = account
        .lock_problems()
        .discard(account.id(), reason, items, &detail, now_s());
    let Some(total) = due.filter(|_| !reason.message.is_empty()) else {
        return;
    };
    let Reason {
        name,
        message,
        remedy,
        ..
    } = *reason;
    let (component_id, fate) = (component_id(account), reason.fate.name());
    if reason.fate == Fate::Filtered {
        tracing::debug!(component_id, fate, reason = name, items, total, "{message}");
    } else {
        tracing::warn!(
            problem = false,
            component_id,
            fate,
            reason = name,
            items,
            total,
            detail,
            remedy,
            "{message}"
        );
    }
}

impl Problems {
    /// Returns the total for the reason if a log line is due.
    fn discard(
        &mut self,
        id: &Arc<str>,
        reason: &Reason,
        items: u64,
        detail: &str,
        now_s: u64,
    ) -> Option<u64> {
        let new = || Discard {
            total: Discarded {
                reason: *reason,
                items: 0,
            },
            listed_items: 0,
            seen: Seen::default(),
        };
        let discard = self
            .discards
            .entry((id.clone(), reason.fate, reason.name))
            .or_insert_with(new);
        if !discard.seen.is_within(listed_s(reason.fate), now_s) {
            (discard.listed_items, discard.seen) = (0, Seen::default());
        }
        discard.total.items += items;
        discard.listed_items += items;
        discard
            .seen
            .note(detail, now_s)
            .then_some(discard.total.items)
    }

    /// Returns the occurrences of the event with this message, or `None` if there are too many others.
    fn event(&mut self, message: &str, event: Event, now_s: u64) -> Option<&mut Seen> {
        self.events
            .retain(|_, event| event.seen.is_within(EVENT_LISTED_S, now_s));
        let has_room = self.events.len() < ENTRIES_MAX || self.events.contains_key(message);
        has_room.then(|| &mut self.events.entry(message.to_owned()).or_insert(event).seen)
    }

    fn next_condition(&mut self) -> u64 {
        self.last_condition += 1;
        self.last_condition
    }

    /// Returns true if the condition did not have this fault before.
    fn raise(&mut self, key: Key, fault: &Fault, detail: &str, now_s: u64) -> bool {
        let before = self
            .conditions
            .remove(&key)
            .filter(|(known, _)| known == fault);
        let is_new = before.is_none();
        let mut seen = before.map(|(_, seen)| seen).unwrap_or_default();
        seen.note(detail, now_s);
        self.conditions.insert(key, (*fault, seen));
        is_new
    }

    pub(crate) fn discarded(&self, id: &str) -> Vec<Discarded> {
        self.discards
            .iter()
            .filter(|(key, _)| *key.0 == *id)
            .map(|(_, discard)| discard.total)
            .collect()
    }

    pub(crate) fn take_losses(&mut self) -> Discards {
        let mut losses = std::mem::take(&mut self.discards);
        losses.retain(|(_, fate, _), _| *fate == Fate::Lost);
        losses
    }

    pub(crate) fn keep_losses(&mut self, losses: Discards, now_s: u64) {
        self.discards
            .retain(|key, kept| key.0.is_empty() || kept.seen.is_within(LOSS_LISTED_S, now_s));
        for (key, mut loss) in losses {
            if let Some(earlier) = self.discards.remove(&key) {
                loss.listed_items += earlier.listed_items;
                loss.seen.first_s = earlier.seen.first_s;
            }
            if self.discards.len() < ENTRIES_MAX {
                self.discards.insert(key, loss);
            }
        }
    }

    pub(crate) fn list(&self, id: &Arc<str>, now_s: u64) -> Vec<Problem> {
        let discards = self
            .discards
            .iter()
            .filter_map(|(key, discard)| discard.problem(&key.0, now_s));
        let mut problems: Vec<Problem> = discards.collect();
        for (
            message,
            Event {
                severity,
                title,
                remedy,
                seen,
            },
        ) in &self.events
        {
            if seen.is_within(EVENT_LISTED_S, now_s) {
                problems.push(problem(id, (*severity, title, remedy), message, seen));
            }
        }
        let mut by_fault: BTreeMap<&str, Vec<&(Fault, Seen)>> = BTreeMap::new();
        for condition in self.conditions.values() {
            by_fault
                .entry(condition.0.message)
                .or_default()
                .push(condition);
        }
        for conditions in by_fault.into_values() {
            let (fault, seen) = conditions[0];
            let mut first = problem(
                id,
                (fault.severity, fault.title, fault.remedy),
                fault.message,
                seen,
            );
            for (_, other) in conditions.iter().take(EXAMPLES_MAX).skip(1) {
                first.detail += &format!("; {}", other.detail);
            }
            if conditions.len() > EXAMPLES_MAX {
                first.detail += &format!("; and {} more", conditions.len() - EXAMPLES_MAX);
            }
            problems.push(Problem {
                last_s: None,
                is_symptom: fault.is_symptom,
                ..first
            });
        }
        problems
    }
}

impl Discard {
    fn problem(&self, id: &Arc<str>, now_s: u64) -> Option<Problem> {
        let Reason {
            fate,
            message,
            remedy,
            ..
        } = self.total.reason;
        if message.is_empty() || !self.seen.is_within(listed_s(fate), now_s) {
            return None;
        }
        let (severity, title) = match fate {
            Fate::Lost => (
                Severity::of_loss(now_s.saturating_sub(self.seen.last_s))?,
                "Data lost",
            ),
            Fate::Refused => (Severity::Error, "Data refused"),
            Fate::Filtered => (Severity::Notice, "Data not used"),
        };
        let problem = problem(id, (severity, title, remedy), message, &self.seen);
        Some(Problem {
            fate: Some(fate),
            items: self.listed_items,
            ..problem
        })
    }
}

fn listed_s(fate: Fate) -> u64 {
    match fate {
        Fate::Lost => LOSS_LISTED_S,
        Fate::Refused => REFUSAL_LISTED_S,
        Fate::Filtered => EVENT_LISTED_S,
    }
}

fn problem(
    id: &Arc<str>,
    (severity, title, remedy): (Severity, &'static str, &'static str),
    message: &str,
    seen: &Seen,
) -> Problem {
    let detail = if seen.detail.is_empty() {
        message.to_owned()
    } else {
        format!("{message}: {}", seen.detail)
    };
    let (first_s, last_s) = (seen.first_s, Some(seen.last_s));
    Problem {
        component: id.clone(),
        severity,
        title,
        detail,
        remedy,
        fate: None,
        items: 0,
        first_s,
        last_s,
        is_symptom: false,
    }
}

fn log(
    account: &Account,
    Fault {
        severity,
        message,
        remedy,
        ..
    }: &Fault,
    detail: &str,
) {
    let component_id = component_id(account);
    match severity {
        Severity::Error => {
            tracing::error!(problem = false, component_id, detail, remedy, "{message}")
        }
        Severity::Warning => {
            tracing::warn!(problem = false, component_id, detail, remedy, "{message}")
        }
        Severity::Notice => tracing::info!(component_id, detail, "{message}"),
    }
}

fn component_id(account: &Account) -> Option<&str> {
    Some(&**account.id()).filter(|id| !id.is_empty())
}

/// Formats a detail, with all causes if it is an error of `anyhow`.
fn shortened(detail: &dyn Display) -> String {
    let mut text = format!("{detail:#}");
    if let Some((end, _)) = text.char_indices().nth(DETAIL_MAX) {
        text.replace_range(end.., "...");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Flow;

    const REJECTED: Reason =
        Reason::lost("rejected", "the endpoint rejects data", "Correct the data.");
    const UNREADABLE: Fault = Fault::error("File unreadable", "cannot read a file", "Allow it.");

    #[test]
    fn a_loss_is_logged_once_a_minute_and_listed_for_a_day() {
        let (id, mut problems, start) = ("a".into(), Problems::default(), 1_000_000);
        let mut lose = |after_s, words| problems.discard(&id, &REJECTED, 2, words, start + after_s);
        assert_eq!(
            [lose(0, "a"), lose(59, "b"), lose(60, "too old")],
            [Some(2), None, Some(6)]
        );
        let listed = |problems: &Problems, after_s| problems.list(&id, start + 60 + after_s).pop();
        let loss = listed(&problems, 0).unwrap();
        assert_eq!(
            (loss.severity, loss.title, loss.items),
            (Severity::Error, "Data lost", 6)
        );
        assert_eq!((loss.first_s, loss.last_s), (start, Some(start + 60)));
        assert_eq!(loss.detail, "the endpoint rejects data: too old");
        assert_eq!(
            listed(&problems, LOSS_LISTED_S - 1).unwrap().severity,
            Severity::Notice
        );
        assert_eq!(listed(&problems, LOSS_LISTED_S), None);

        problems.discard(&id, &REJECTED, 1, "", start + 2 * LOSS_LISTED_S);
        assert_eq!(listed(&problems, 2 * LOSS_LISTED_S).unwrap().items, 1);
        assert_eq!(problems.discarded(&id)[0].items, 7, "the counter goes on");
    }

    #[test]
    fn conditions_with_one_fault_are_one_entry_until_they_end() {
        let account = Account::new("a".into(), Flow::Source);
        let conditions: [Condition; 5] = Default::default();
        for (index, condition) in conditions.iter().enumerate() {
            account.enter(|| condition.raise(&UNREADABLE, index));
        }
        assert_eq!(
            account.problems()[0].detail,
            "cannot read a file: 0; 1; 2; and 2 more"
        );
        assert!(conditions[0].clear() && !conditions[0].clear());
        assert_eq!(
            account.problems()[0].detail,
            "cannot read a file: 1; 2; 3; and 1 more"
        );
        drop(conditions);
        assert_eq!(account.problems(), []);
    }

    #[test]
    fn events_and_their_details_are_limited() {
        let account = Account::new("a".into(), Flow::Source);
        for index in 0..2 * ENTRIES_MAX {
            account
                .enter(|| list_log_line(Severity::Warning, &index.to_string(), &"ä".repeat(5000)));
        }
        let problems = account.problems();
        assert_eq!(problems.len(), ENTRIES_MAX);
        assert!(
            problems
                .iter()
                .all(|problem| problem.detail.chars().count() < DETAIL_MAX + 10)
        );
        assert_eq!(
            account
                .lock_problems()
                .list(account.id(), now_s() + EVENT_LISTED_S),
            []
        );
    }
}
