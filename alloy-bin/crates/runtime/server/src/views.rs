//! The parts of pages that members ask each other for. There is a fixed set of them, and they only read.
//!
//! | file | content |
//! | --- | --- |
//! | `activity.rs` | the counts of components and of their stages |
//! | `keys.rs` | the targets and files that a member does not share |
//! | `wals.rs` | the state of each WAL |
//!
//! IMPORTANT: a view has no telemetry and no arguments of components. A member answers only if that gets around
//! nothing that protects its own pages.

pub(super) mod activity;
pub(super) mod keys;
pub(super) mod wals;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::history::Point;
use super::routes::State;

/// A question to the other members.
#[derive(Serialize, Deserialize)]
enum Question {
    Trend,
    /// Asks for one component with its stages, or for all without them.
    Activity(Option<String>),
    Keys(keys::Wanted),
    Wals,
}

/// The answers of the members, by their names.
pub(super) struct Answers<T> {
    pub(super) of: BTreeMap<String, T>,
    /// The members whose answers are missing.
    pub(super) gaps: BTreeMap<String, Gap>,
}

/// The reason why the answer of a member is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Gap {
    /// The member has not answered in time.
    Silent,
    /// The member protects its pages, or has no such view.
    Withheld,
}

/// Makes this member answer the others.
pub(super) fn serve(state: &Arc<State>) {
    let weak = Arc::downgrade(state);
    state.ownership.set_viewer(move |question| {
        let state = weak.upgrade().filter(|state| may_answer(state));
        state
            .and_then(|state| answer(&state, question))
            .unwrap_or_default()
    });
}

/// True if the pages have no protection, and each asker either has the cluster's key or reaches the pages anyway.
fn may_answer(state: &State) -> bool {
    !state.front.is_protected() && (state.is_port_shared || !state.ownership.admits_strangers())
}

fn answer(state: &State, question: &[u8]) -> Option<Vec<u8>> {
    let answer = match serde_json::from_slice(question).ok()? {
        Question::Trend => serde_json::to_vec(&state.history.trend()),
        Question::Activity(id) => serde_json::to_vec(&activity::read(state, id.as_deref())),
        Question::Keys(wanted) => serde_json::to_vec(&keys::read(state, &wanted)),
        Question::Wals => serde_json::to_vec(&wals::read(state)),
    };
    answer.ok()
}

/// Returns the data flow of each member in the last quarter of an hour.
pub(super) async fn trends(state: &State) -> Answers<Vec<Point>> {
    ask_all(state, &Question::Trend, || state.history.trend()).await
}

/// Asks the other members, and adds the answer of this one.
async fn ask_all<T: DeserializeOwned>(
    state: &State,
    question: &Question,
    own: impl FnOnce() -> T,
) -> Answers<T> {
    let mut answers = ask_others(state, question, None).await;
    answers.of.insert(state.ownership.me(), own());
    answers
}

/// Asks the other members, or only the one with this name.
async fn ask_others<T: DeserializeOwned>(
    state: &State,
    question: &Question,
    only: Option<&str>,
) -> Answers<T> {
    let question = serde_json::to_vec(question).expect("it has nothing but texts");
    let is_wanted = |name: &str| only.is_none_or(|only| only == name);
    let (mut of, mut gaps) = (BTreeMap::new(), BTreeMap::new());
    for (name, answer) in state.ownership.ask_for_views(is_wanted, &question).await {
        match answer.map(|answer| serde_json::from_slice(&answer)) {
            Some(Ok(answer)) => _ = of.insert(name, answer),
            Some(Err(_)) => _ = gaps.insert(name, Gap::Withheld),
            None => _ = gaps.insert(name, Gap::Silent),
        }
    }
    Answers { of, gaps }
}
