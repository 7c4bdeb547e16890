//! The targets that a way of discovery finds, for components that scrape them directly.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio_util::sync::{CancellationToken, DropGuard};

use super::pauses::Pauses;
use super::refreshed::{Discover, Looked, Outcome};
use alloy_component::{SharedTarget, long_work, replace_targets};

/// A list of targets, which is kept up to date as long as this value exists.
pub struct Listing {
    contents: Arc<Mutex<Contents>>,
    _polling: DropGuard,
}

#[derive(Default)]
struct Contents {
    /// The last good targets of each place, and the reason if they may be out of date.
    places: BTreeMap<String, (Vec<SharedTarget>, Option<String>)>,
    /// A number that increases with each change of the targets. It is 0 until the first look has
    /// ended.
    generation: u64,
}

impl Listing {
    /// Starts to look for targets. `changed` is called after each look with a new result.
    pub fn start<D: Discover>(
        arguments: D::Arguments,
        changed: impl Fn() + Send + 'static,
    ) -> Self {
        let shared = Arc::new((D::default(), Arc::new(arguments)));
        Listing::poll(changed, move || {
            let shared = shared.clone();
            async move {
                let looked = shared.0.look(&shared.1).await;
                (looked, async move { shared.0.pause(&shared.1).await })
            }
        })
    }

    /// Calls `look` repeatedly. Its result includes the wait for the next call.
    pub(super) fn poll<F, P>(
        changed: impl Fn() + Send + 'static,
        look: impl Fn() -> F + Send + 'static,
    ) -> Self
    where
        F: Future<Output = (Looked, P)> + Send,
        P: Future<Output = ()> + Send,
    {
        let contents: Arc<Mutex<Contents>> = Arc::default();
        let (kept, stop) = (contents.clone(), CancellationToken::new());
        let stopped = stop.clone();
        let polling = async move {
            let mut pauses = Pauses::default();
            loop {
                let (looked, pause) = pauses.attempt(std::pin::pin!(look())).await;
                pauses.handle_look(&looked);
                if lock(&kept).handle(looked) {
                    changed();
                }
                pauses.wait(pause).await;
            }
        };
        alloy_system::spawn(alloy_system::essential(async move {
            stopped.run_until_cancelled(polling).await.unwrap_or(())
        }));
        Listing {
            contents,
            _polling: stop.drop_guard(),
        }
    }

    /// Does the same as [`Listing::targets`]. A target that stays is the same object each time.
    pub fn shared_targets(&self) -> Option<Vec<SharedTarget>> {
        let contents = lock(&self.contents);
        let all = contents
            .places
            .values()
            .flat_map(|(targets, _)| targets)
            .cloned();
        (contents.generation > 0).then(|| all.collect())
    }

    /// Returns a number that increases with each change of the targets.
    pub fn generation(&self) -> u64 {
        lock(&self.contents).generation
    }

    /// Returns the reasons why targets may be out of date.
    pub fn troubles(&self) -> Vec<String> {
        let contents = lock(&self.contents);
        let troubles = contents
            .places
            .iter()
            .filter_map(|(place, (_, trouble))| Some(format!("{place}: {}", trouble.as_ref()?)));
        troubles.collect()
    }

    /// Returns true if a place cannot be read. The others may be parts of the same server's answer, and as outdated.
    pub fn fails_altogether(&self) -> bool {
        let places = &lock(&self.contents).places;
        places.values().any(|(_, trouble)| trouble.is_some())
    }
}

fn lock(contents: &Mutex<Contents>) -> MutexGuard<'_, Contents> {
    // The data is consistent after every step, so a poisoned lock can be used.
    contents.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Contents {
    /// Stores the results of a look. Returns true if they differ from the previous ones.
    fn handle(&mut self, looked: Looked) -> bool {
        let count = self.places.len();
        self.places.retain(|place, _| looked.contains_key(place));
        let (mut is_other, mut has_news) =
            (self.generation == 0 || self.places.len() < count, false);
        let mut is_partial = false;
        for (place, outcome) in looked {
            if matches!(outcome, Outcome::Unchanged) && !self.places.contains_key(&place) {
                is_partial = true;
                continue;
            }
            let (targets, trouble) = self.places.entry(place).or_default();
            let problem = match outcome {
                Outcome::Unchanged => continue,
                Outcome::Targets(found) => {
                    is_other |= long_work(|| replace_targets(targets, found));
                    None
                }
                Outcome::Failed(problem) => Some(problem),
            };
            has_news |= *trouble != problem;
            *trouble = problem;
        }
        // The first targets wait for the places that have not answered yet, unless one fails.
        if self.generation == 0 && is_partial && !has_news {
            return false;
        }
        self.generation += u64::from(is_other);
        is_other || has_news
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_component::Target;

    fn target(address: &str) -> Target {
        Target([("__address__".to_owned(), address.to_owned())].into())
    }

    #[test]
    fn the_first_targets_wait_for_all_places_unless_one_fails() {
        let look = |a, b| Looked::from([("a".to_owned(), a), ("b".to_owned(), b)]);
        let found = || Outcome::Targets(vec![target("1")]);
        for last in [
            look(Outcome::Unchanged, found()),
            look(Outcome::Failed("x".to_owned()), Outcome::Unchanged),
        ] {
            let mut contents = Contents::default();
            assert!(!contents.handle(look(found(), Outcome::Unchanged)));
            assert_eq!(contents.generation, 0);
            assert!(contents.handle(last));
            assert_eq!((contents.generation, contents.places["a"].0.len()), (1, 1));
        }
    }

    #[test]
    fn the_last_good_targets_of_a_place_stay_until_it_is_gone() {
        let mut contents = Contents::default();
        let mut check =
            |outcomes: Vec<(&str, Outcome)>, is_news: bool, generation: u64, expected: &[&str]| {
                let looked = outcomes
                    .into_iter()
                    .map(|(place, outcome)| (place.to_owned(), outcome))
                    .collect();
                assert_eq!(contents.handle(looked), is_news);
                let targets = contents.places.values().flat_map(|(targets, _)| targets);
                let targets: Vec<Target> = targets.map(SharedTarget::target).collect();
                let found: Vec<&str> = targets
                    .iter()
                    .filter_map(|target| target.get("__address__"))
                    .collect();
                assert_eq!(
                    (contents.generation, found.as_slice()),
                    (generation, expected)
                );
            };
        let found = |addresses: &[&str]| {
            Outcome::Targets(addresses.iter().map(|one| target(one)).collect())
        };
        let failed = || Outcome::Failed("x".to_owned());
        check(vec![("a", failed())], true, 1, &[]);
        check(
            vec![("a", found(&["2", "1", "1"])), ("b", found(&["3"]))],
            true,
            2,
            &["1", "2", "3"],
        );
        check(
            vec![("a", failed()), ("b", found(&["3"]))],
            true,
            2,
            &["1", "2", "3"],
        );
        check(
            vec![("a", failed()), ("b", Outcome::Unchanged)],
            false,
            2,
            &["1", "2", "3"],
        );
        check(
            vec![("a", found(&["1", "2"])), ("b", found(&["3"]))],
            true,
            2,
            &["1", "2", "3"],
        );
        check(vec![("b", found(&["3"]))], true, 3, &["3"]);
    }
}
