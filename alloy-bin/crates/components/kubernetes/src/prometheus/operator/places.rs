//! The objects and lists from which jobs take their targets. What several jobs need is watched once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::finding::{Finding, Polled, Selection};
use super::job::Job;
use alloy_component::Target;
use alloy_kube_client::{Access, Api, Attach, Namespaces, Role, Sources, Wanted};
use alloy_scraping::discovery::Listing;

/// The maximum number of namespaces that are watched individually. If jobs select from more, the
/// whole cluster is watched, provided that monitors are read in all namespaces. An API server
/// allows about 250 watches on a connection, and each namespace needs three or four.
const NAMESPACES_MAX: usize = 20;

/// The origins of targets.
#[derive(Default)]
pub(super) struct Places {
    selected: BTreeMap<Place, Arc<Sources>>,
    discovered: Vec<Arc<Sources>>,
    polled: Vec<(Arc<Polled>, Arc<Listing>)>,
    /// True if selected objects are watched in the whole cluster instead of single namespaces.
    is_whole: bool,
}

/// The location of selected objects: the role, true if node labels are needed, and the namespace.
/// An empty name means all namespaces.
type Place = (Role, bool, String);

/// A number that changes whenever the targets of a job may have changed, with a function that returns
/// these targets.
type VersionedTargets<'a> = (u64, Box<dyn Fn() -> Vec<Target> + 'a>);

impl Places {
    /// Watches the origins of the targets of these jobs, and no others. `reads_all` is true if
    /// monitors are read in all namespaces. `id` is the ID of the component.
    pub(super) fn watch(
        &mut self,
        jobs: &[&Job],
        access: &Access,
        api: &Arc<Api>,
        reads_all: bool,
        id: &str,
    ) {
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
        let before = std::mem::take(self);
        self.is_whole = before.is_whole;
        for place in wanted {
            let known = before.selected.get(&place).cloned().map(Ok);
            if let Some(sources) =
                noted(known.unwrap_or_else(|| sources_at(&place, access, id)), id)
            {
                self.selected.insert(place, sources);
            }
        }
        for job in jobs {
            match &job.finding {
                Finding::Discovered(wanted) if self.sources(wanted).is_none() => {
                    let new = || Sources::new(wanted, id).map(Arc::new);
                    let known = before.sources(wanted).cloned().map(Ok);
                    self.discovered.extend(noted(known.unwrap_or_else(new), id));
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
                    let listing = noted(known.unwrap_or_else(new), id);
                    self.polled
                        .extend(listing.map(|listing| (polled.clone(), listing)));
                }
                _ => {}
            }
        }
    }

    fn sources(&self, wanted: &Arc<Wanted>) -> Option<&Arc<Sources>> {
        self.discovered
            .iter()
            .find(|sources| sources.wanted == *wanted)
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
        self.selected
            .values()
            .chain(&self.discovered)
            .all(|sources| sources.have_answered())
            && self
                .polled
                .iter()
                .all(|(_, listing)| listing.generation() > 0)
    }

    /// Returns the reasons why targets may be out of date.
    pub(super) fn troubles(&self) -> Vec<String> {
        let sources = self
            .selected
            .values()
            .chain(&self.discovered)
            .flat_map(|sources| sources.troubles());
        sources
            .chain(
                self.polled
                    .iter()
                    .flat_map(|(_, listing)| listing.troubles()),
            )
            .collect()
    }

    /// Returns the targets of a job, or `None` while they are unknown.
    pub(super) fn find<'a>(&'a self, finding: &'a Finding) -> Option<VersionedTargets<'a>> {
        match finding {
            Finding::Listed(targets) => Some((0, Box::new(|| targets.clone()))),
            Finding::Discovered(wanted) => {
                let sources = self
                    .sources(wanted)
                    .filter(|sources| sources.are_complete())?;
                Some((sources.number(), Box::new(|| sources.select(|_, _| true))))
            }
            Finding::Polled(polled) => {
                let listing = self.listing(polled)?;
                listing.targets()?;
                Some((
                    listing.generation(),
                    Box::new(|| listing.targets().unwrap_or_default()),
                ))
            }
            Finding::Selected(selection) => self.select(selection),
        }
    }

    fn select<'a>(&'a self, selection: &'a Selection) -> Option<VersionedTargets<'a>> {
        let mut sources: Vec<&Arc<Sources>> = Vec::new();
        for place in self.places(selection) {
            let one = self
                .selected
                .get(&place)
                .filter(|one| one.have_answered())?;
            // A namespace that is refused does not hide the targets of the others.
            sources.extend(one.are_complete().then_some(one));
        }
        if sources.is_empty() {
            return None;
        }
        let number = sources.iter().map(|sources| sources.number()).sum();
        let Selection {
            namespaces,
            selector,
            ..
        } = selection;
        let is_wanted = |namespace: &str| {
            namespaces
                .as_ref()
                .is_none_or(|names| names.iter().any(|name| name == namespace))
        };
        let targets = move || {
            let selected = |sources: &&Arc<Sources>| {
                sources.select(|namespace, labels| is_wanted(namespace) && selector.selects(labels))
            };
            sources.iter().flat_map(selected).collect()
        };
        Some((number, Box::new(targets)))
    }
}

fn sources_at(
    (role, node, namespace): &Place,
    access: &Access,
    id: &str,
) -> anyhow::Result<Arc<Sources>> {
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
    Sources::new(&Arc::new(wanted), id).map(Arc::new)
}

/// Logs an error.
fn noted<T>(result: anyhow::Result<T>, id: &str) -> Option<T> {
    let note = |error| {
        tracing::error!(
            component_id = id,
            error = format!("{error:#}"),
            "cannot watch"
        )
    };
    result.map_err(note).ok()
}
