//! The targets and files that a member does not share, and that the others therefore do not know.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Answers, Gap, Question, ask_others};
use crate::routes::State;
use crate::targets::{matches, words_of};
use alloy_config::shown_label;
use alloy_ownership::{Fact, Filter, KeyFacts, Owned};

/// The most keys in the answer of one member, those that fail first. With their labels, they take about 2 MiB.
const KEYS_MAX: usize = 5000;

/// The value of [`Owned::here`] for a key that only its owner knows.
pub(crate) const UNKNOWN_HERE: &str = "unknown";

/// The keys that a page shows. The first fields are those of a [`Filter`].
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Wanted {
    pub(crate) component: Option<String>,
    pub(crate) search: Option<String>,
    pub(crate) key: Option<String>,
    /// A search in the URLs and labels of targets. With it, files are left out.
    pub(crate) targets: Option<String>,
}

/// The keys of the other members.
pub(crate) struct Unshared {
    /// Each key with its labels, which a file does not have.
    pub(crate) keys: Vec<(KeyFacts, Vec<(String, String)>)>,
    /// The number of keys beyond [`KEYS_MAX`], on all members together.
    pub(crate) left_out: usize,
    pub(crate) gaps: BTreeMap<String, Gap>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Listing {
    keys: Vec<Key>,
    left_out: usize,
}

#[derive(Serialize, Deserialize)]
struct Key {
    component: String,
    name: String,
    key: String,
    fact: Option<Fact>,
    labels: Vec<(String, String)>,
}

/// Asks the other members, or only the one with this name.
pub(crate) async fn of_others(state: &State, wanted: Wanted, only: Option<&str>) -> Unshared {
    let Answers::<Listing> { of, gaps } = ask_others(state, &Question::Keys(wanted), only).await;
    let (mut keys, mut left_out) = (Vec::new(), 0_usize);
    for (member, listing) in of {
        left_out = left_out.saturating_add(listing.left_out);
        for Key {
            component,
            name,
            key,
            fact,
            labels,
        } in listing.keys
        {
            let owned = Owned {
                component,
                name,
                key,
                owner: Some(member.clone()),
                successor: None,
                stands_in_for: None,
                here: UNKNOWN_HERE,
                here_seconds: 0,
            };
            keys.push((KeyFacts { owned, fact }, labels));
        }
    }
    Unshared {
        keys,
        left_out,
        gaps,
    }
}

pub(super) fn read(state: &State, wanted: &Wanted) -> Listing {
    let filter = Filter {
        component: wanted.component.clone(),
        search: wanted.search.clone(),
        key: wanted.key.clone(),
        ..Filter::default()
    };
    let words = wanted.targets.as_deref().map(words_of);
    let mut keys = Vec::new();
    for KeyFacts { owned, fact } in state.ownership.unshared(&filter) {
        let labels = state.ownership.labels(&owned);
        let pairs = || {
            labels
                .iter()
                .flatten()
                .map(|(name, value)| (&**name, &**value))
        };
        if words
            .as_ref()
            .is_some_and(|words| labels.is_none() || !matches(words, &owned.name, pairs()))
        {
            continue;
        }
        // Credentials in labels do not leave this member.
        let shown =
            |(name, value): (&str, &str)| (name.to_owned(), shown_label(name, value).into_owned());
        keys.push(Key {
            labels: pairs().map(shown).collect(),
            component: owned.component,
            name: owned.name,
            key: owned.key,
            fact,
        });
    }
    keys.sort_by_key(|key| key.fact.as_ref().is_none_or(|fact| fact.error.is_none()));
    let left_out = keys.len().saturating_sub(KEYS_MAX);
    keys.truncate(KEYS_MAX);
    Listing { keys, left_out }
}
