//! The objects and lists from which jobs take their targets. What several jobs need is watched once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::finding::{Finding, Polled, Selection};
use super::job::Job;
use alloy_component::SharedTarget;
use alloy_kube_client::{Access, Api, Attach, Namespaces, Role, Sources, TargetGroups, Wanted};
use alloy_scraping::discovery::Listing;

/// The maximum number of namespaces that are watched individually. If jobs select from more, the
/// whole cluster is watched, provided that monitors are read in all namespaces. An API server
/// allows about 250 watches on a connection, and each namespace needs three or four.
const NAMESPACES_MAX: usize = 20;

/// The origins of targets.
#[derive(Default)]
pub(super) struct Places {
    selected: BTreeMap<Place, Watch>,
    discovered: Vec<Watch>,
    polled: Vec<(Arc<Polled>, Arc<Listing>)>,
    /// True if selected objects are watched in the whole cluster instead of single namespaces.
    is_whole: bool,
    /// The sum of the generations of `polled` at the last update.
    generations: u64,
}

/// The location of selected objects: the role, true if node labels are needed, and the namespace.
/// An empty name means all namespaces.
type Place = (Role, bool, String);

/// The targets of some objects in the API.
pub(super) struct Watch {
    /// A number that no other watch has.
    pub(super) id: u64,
    pub(super) groups: TargetGroups,
    /// The keys of the groups that the last update has changed.
    pub(super) changed: BTreeSet<Arc<str>>,
    answer: Answer,
}

/// The answer of the server to the lists of a watch, at the last update.
#[derive(Clone, Copy, PartialEq)]
enum Answer {
    Awaited,
    Refused,
    Listed,
}

/// The origin of a job's targets.
pub(super) enum Origin {
    /// The job selects from the watches with these IDs.
    Watches(BTreeSet<u64>),
    /// These are all of its targets.
    Polled(Vec<SharedTarget>),
    /// The monitor lists the targets.
    Monitor,
}

impl Watch {
    fn new(sources: Sources) -> Self {
        static IDS: AtomicU64 = AtomicU64::new(0);
        Watch {
            id: IDS.fetch_add(1, Relaxed),
            groups: TargetGroups::new(Arc::new(sources)),
            changed: BTreeSet::new(),
            answer: Answer::Awaited,
        }
    }

    /// Applies the events since the last call. Returns true if the server's answer has changed.
    fn update(&mut self) -> bool {
        // NOTE: In the other order, a list that arrives between the two calls would look like a refusal.
        let has_answered = self.groups.sources().have_answered();
        let changes = self.groups.update();
        let answer = match (&changes, has_answered) {
            (Some(_), _) => Answer::Listed,
            (None, true) => Answer::Refused,
            (None, false) => Answer::Awaited,
        };
        self.changed = changes.unwrap_or_default().keys;
        std::mem::replace(&mut self.answer, answer) != answer
    }
}

impl Places {
    /// Watches the origins of the targets of these jobs, and no others. `reads_all` is true if
    /// monitors are read in all namespaces. `id` is the ID of the component. Returns false if one could not be started.
    pub(super) fn watch(
        &mut self,
        jobs: &[&Job],
        access: &Access,
        api: &Arc<Api>,
        reads_all: bool,
        id: &str,
    ) -> bool {
        let selections = || {
            jobs.iter().filter_map(|job| match &job.finding {
                Finding::Selected(selection) => Some(selection),
                _ => None,
            })
        };
        let named: BTreeSet<&String> = selections()
            .flat_map(|selection| selection.namespaces.iter().flatten())
            .collect();
        let many = named.len() > NAMESPACES_MAX
            || selections().any(|selection| selection.namespaces.is_none());
        self.is_whole = many && reads_all;
        let wanted: BTreeSet<Place> = selections()
            .flat_map(|selection| self.places(selection))
            .collect();
        // What is no longer needed is dropped only at the end, so that watches which both need
        // continue.
        let mut before = std::mem::take(self);
        self.is_whole = before.is_whole;
        let mut errors = Vec::new();
        for place in wanted {
            let known = before.selected.remove(&place).map(Ok);
            if let Some(sources) = noted(
                known.unwrap_or_else(|| sources_at(&place, access, id)),
                &mut errors,
            ) {
                self.selected.insert(place, sources);
            }
        }
        for job in jobs {
            match &job.finding {
                Finding::Discovered(wanted) if self.discovered(wanted).is_none() => {
                    let new = || Sources::new(wanted, id).map(Watch::new);
                    let known = before.discovered(wanted);
                    let known = known.map(|index| Ok(before.discovered.swap_remove(index)));
                    self.discovered
                        .extend(noted(known.unwrap_or_else(new), &mut errors));
                }
                Finding::Polled(polled) if self.listing(polled).is_none() => {
                    let api = api.clone();
                    let new = || {
                        polled
                            .start(move || api.handle_change())
                            .map(Arc::new)
                            .map_err(anyhow::Error::msg)
                    };
                    let known = before.listing(polled).cloned().map(Ok);
                    let listing = noted(known.unwrap_or_else(new), &mut errors);
                    self.polled
                        .extend(listing.map(|listing| (polled.clone(), listing)));
                }
                _ => {}
            }
        }
        for error in &errors {
            tracing::error!(component_id = id, error, "cannot watch");
        }
        errors.is_empty()
    }

    /// Applies the events since the last call. Returns true if the [origin](Places::origin) of a job may have changed.
    pub(super) fn update(&mut self) -> bool {
        let generations = self
            .polled
            .iter()
            .map(|(_, listing)| listing.generation())
            .sum();
        let mut has_changed = std::mem::replace(&mut self.generations, generations) != generations;
        for watch in self.selected.values_mut().chain(&mut self.discovered) {
            has_changed |= watch.update();
        }
        has_changed
    }

    pub(super) fn watches(&self) -> impl Iterator<Item = &Watch> {
        self.selected.values().chain(&self.discovered)
    }

    /// Returns the index of a watch in `discovered`.
    fn discovered(&self, wanted: &Arc<Wanted>) -> Option<usize> {
        self.discovered
            .iter()
            .position(|watch| watch.groups.sources().wanted == *wanted)
    }

    fn listing(&self, polled: &Arc<Polled>) -> Option<&Arc<Listing>> {
        self.polled
            .iter()
            .find(|(known, _)| known == polled)
            .map(|(_, listing)| listing)
    }

    fn places(
        &self,
        Selection {
            namespaces,
            role,
            with_node,
            ..
        }: &Selection,
    ) -> Vec<Place> {
        let place = |namespace: &str| (*role, *with_node, namespace.to_owned());
        match namespaces {
            Some(names) if !self.is_whole => names.iter().map(|name| place(name)).collect(),
            _ => vec![place("")],
        }
    }

    /// Returns true if all origins are known or refused.
    pub(super) fn have_answered(&self) -> bool {
        self.watches()
            .all(|watch| watch.groups.sources().have_answered())
            && self
                .polled
                .iter()
                .all(|(_, listing)| listing.generation() > 0)
    }

    /// Returns the reasons why targets may be out of date.
    pub(super) fn troubles(&self) -> Vec<String> {
        let sources = self
            .watches()
            .flat_map(|watch| watch.groups.sources().troubles());
        sources
            .chain(
                self.polled
                    .iter()
                    .flat_map(|(_, listing)| listing.troubles()),
            )
            .collect()
    }

    /// Returns true if there are places, and none of them can be read.
    pub(super) fn fail_altogether(&self) -> bool {
        let watched = self.watches();
        let watched = watched.map(|watch| watch.groups.sources().fail_altogether());
        let polled = self.polled.iter();
        let polled = polled.map(|(_, listing)| listing.fails_altogether());
        watched.chain(polled).reduce(|all, one| all && one) == Some(true)
    }

    /// Returns the origin of a job's targets, or `None` while they are unknown.
    pub(super) fn origin(&self, finding: &Finding) -> Option<Origin> {
        let watches: Vec<&Watch> = match finding {
            Finding::Listed(_) => return Some(Origin::Monitor),
            Finding::Polled(polled) => {
                return self.listing(polled)?.shared_targets().map(Origin::Polled);
            }
            Finding::Discovered(wanted) => vec![&self.discovered[self.discovered(wanted)?]],
            Finding::Selected(selection) => {
                let places = self.places(selection).into_iter();
                places
                    .map(|place| self.selected.get(&place))
                    .collect::<Option<_>>()?
            }
        };
        let mut ids = BTreeSet::new();
        for watch in watches {
            match watch.answer {
                Answer::Awaited => return None,
                // A namespace that is refused does not hide the targets of the others.
                Answer::Refused => {}
                Answer::Listed => _ = ids.insert(watch.id),
            }
        }
        (!ids.is_empty()).then_some(Origin::Watches(ids))
    }
}

fn sources_at((role, node, namespace): &Place, access: &Access, id: &str) -> anyhow::Result<Watch> {
    let names = if namespace.is_empty() {
        Vec::new()
    } else {
        vec![namespace.clone()]
    };
    let wanted = Wanted {
        access: access.clone(),
        role: *role,
        namespaces: Namespaces { own: false, names },
        selectors: Vec::new(),
        attach: Attach {
            node: *node,
            namespace: false,
        },
        all_nodes: true,
    };
    Sources::new(&Arc::new(wanted), id).map(Watch::new)
}

fn noted<T>(result: anyhow::Result<T>, errors: &mut Vec<String>) -> Option<T> {
    result
        .map_err(|error| errors.push(format!("{error:#}")))
        .ok()
}
