//! The scrape targets of the whole cluster with their states, for pages.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::routes::State;
use super::views::Gap;
use super::views::keys::{self, Wanted};
use alloy_component::long_work;
use alloy_config::shown_label;
use alloy_ownership::{Fact, KeyFacts};

/// The state of a target. The order is that of the page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    /// The last scrape failed.
    Down,
    /// No member has scraped the target yet, or the member that does has not answered.
    Unknown,
    /// The last scrape was successful.
    Up,
}

impl Health {
    fn of(fact: Option<&Fact>) -> Self {
        match fact {
            Some(Fact { error: Some(_), .. }) => Health::Down,
            Some(_) => Health::Up,
            None => Health::Unknown,
        }
    }

    pub(super) fn word(self) -> &'static str {
        match self {
            Health::Down => "down",
            Health::Unknown => "unknown",
            Health::Up => "up",
        }
    }
}

/// A target with its labels and its state.
pub(super) struct Target {
    pub(super) known: KeyFacts,
    pub(super) labels: Vec<(String, String)>,
    pub(super) health: Health,
}

impl Target {
    fn new((known, labels): (KeyFacts, Vec<(String, String)>)) -> Self {
        Target {
            health: Health::of(known.fact.as_ref()),
            known,
            labels,
        }
    }

    fn place(&self) -> impl Ord + use<'_> {
        let owned = &self.known.owned;
        (
            self.health,
            &owned.component,
            &owned.name,
            &owned.key,
            &owned.owner,
        )
    }

    /// Returns the number of samples of the last scrape.
    pub(super) fn samples(&self) -> u64 {
        self.known
            .fact
            .as_ref()
            .and_then(|fact| fact.samples)
            .unwrap_or(0)
    }

    /// Returns the number of those samples that were sent. An older member does not tell it, so all of them count.
    pub(super) fn samples_sent(&self) -> u64 {
        let fact = self.known.fact.as_ref();
        fact.and_then(|fact| fact.samples_sent)
            .unwrap_or(self.samples())
    }

    fn duration_ms(&self) -> u64 {
        self.known
            .fact
            .as_ref()
            .and_then(|fact| fact.duration_ms)
            .unwrap_or(0)
    }
}

/// Another order than that by health. The greatest value comes first.
#[derive(Debug, Clone, Copy)]
pub(super) enum Order {
    Samples,
    Duration,
}

impl Order {
    pub(super) fn sort(self, targets: &mut [Target]) {
        targets.sort_by_key(|target| match self {
            Order::Samples => Reverse(target.samples()),
            Order::Duration => Reverse(target.duration_ms()),
        });
    }
}

/// The numbers of targets in each state.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) up: usize,
    pub(super) down: usize,
    pub(super) unknown: usize,
}

impl Counts {
    pub(super) fn of<'a>(targets: impl IntoIterator<Item = &'a Target>) -> Self {
        let mut counts = Counts::default();
        for target in targets {
            match target.health {
                Health::Up => counts.up += 1,
                Health::Down => counts.down += 1,
                Health::Unknown => counts.unknown += 1,
            }
        }
        counts
    }
}

/// The targets of the whole cluster.
pub(super) struct Targets {
    /// The targets, those that are down first.
    pub(super) list: Vec<Target>,
    /// The number of targets that other members have left out of their answers.
    pub(super) left_out: usize,
    pub(super) gaps: BTreeMap<String, Gap>,
}

/// Returns the targets of all members that match the search.
pub(super) async fn of_cluster(state: &State, search: &str) -> Targets {
    let wanted = Wanted {
        targets: Some(search.to_owned()),
        ..Wanted::default()
    };
    let (mut list, others) =
        tokio::join!(list(state, search), keys::of_others(state, wanted, None));
    list.extend(others.keys.into_iter().map(Target::new));
    list.sort_by(|a, b| a.place().cmp(&b.place()));
    Targets {
        list,
        left_out: others.left_out,
        gaps: others.gaps,
    }
}

/// Returns the targets that this member knows and that match the search.
pub(super) async fn list(state: &State, search: &str) -> Vec<Target> {
    let words = words_of(search);
    let all = long_work(|| state.ownership.targets()).into_iter();
    let (owned, labels): (Vec<_>, Vec<_>) = all
        .filter(|(owned, labels)| {
            matches(
                &words,
                &owned.name,
                labels
                    .iter()
                    .map(|(name, value)| (name.as_str(), value.as_str())),
            )
        })
        .unzip();
    let known = state.ownership.know(owned).await.into_iter().zip(labels);
    known.map(Target::new).collect()
}

/// Splits a search into words for [`matches`]. Spaces between quotes belong to their word.
pub(super) fn words_of(search: &str) -> Vec<String> {
    let mut is_quoted = false;
    let words = search.split(|c: char| {
        is_quoted ^= c == '"';
        c.is_whitespace() && !is_quoted
    });
    words
        .filter(|word| !word.is_empty())
        .map(str::to_lowercase)
        .collect()
}

/// True if each word is a part of the name or of a label written as `name=value`. A word with quotes, as in a query,
/// is a whole label: `job="node"`. A search finds only what pages show, so that nobody can guess a credential with it.
pub(super) fn matches<'a>(
    words: &[String],
    name: &str,
    labels: impl Iterator<Item = (&'a str, &'a str)>,
) -> bool {
    if words.is_empty() {
        return true;
    }
    let name = name.to_lowercase();
    let labels: Vec<String> = labels
        .map(|(name, value)| format!("{name}={}", shown_label(name, value)).to_lowercase())
        .collect();
    words.iter().all(
        |word| match word.strip_suffix('"').filter(|word| word.contains("=\"")) {
            Some(quoted) => labels.contains(&quoted.replacen('"', "", 1)),
            None => name.contains(word) || labels.iter().any(|label| label.contains(word)),
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_word_of_a_search_is_a_part_of_the_url_or_of_a_label() {
        let labels =
            [("instance", "a:9100"), ("job", "Node")].map(|(n, v)| (n.to_owned(), v.to_owned()));
        let found = |search: &str| {
            matches(
                &words_of(search),
                "http://a:9100/metrics",
                labels.iter().map(|(n, v)| (n.as_str(), v.as_str())),
            )
        };
        for search in ["", "a:9100", "job=node", "job=\"node\"", "JOB=Node metrics"] {
            assert!(found(search), "{search}");
        }
        for search in ["job=nodes", "job=\"no\"", "job=node b:9100"] {
            assert!(!found(search), "{search}");
        }
    }

    #[test]
    fn targets_that_are_down_come_first() {
        assert!(Health::Down < Health::Unknown && Health::Unknown < Health::Up);
    }
}
