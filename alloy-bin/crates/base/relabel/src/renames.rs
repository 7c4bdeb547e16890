//! The names that rules have given to the metrics of a source, so that these keep their type, help and unit.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use alloy_formats::SharedValues;
use alloy_formats::telemetry::{LabelsRef, Metadata, MetricType};

/// The most renamed metrics of a source that keep their metadata. The largest exporters have a few thousand metrics.
const RENAMES_MAX: usize = 10_000;
/// The endings that the name of a series can have behind the name of its family.
const SUFFIXES: [&str; 8] = [
    "_bucket", "_count", "_sum", "_total", "_info", "_created", "_gcount", "_gsum",
];

/// The name of a metric before the rules, and its name after them.
type Pair = (String, String);

/// The renamed metrics of a source. Sources with the same ones share them.
#[derive(Clone, Default)]
pub struct Renames(Option<Arc<Hashed>>);

struct Hashed {
    pairs: BTreeSet<Pair>,
    hash: u64,
}

/// The renamed metrics among some series.
#[derive(Default)]
pub struct NewRenames {
    pairs: BTreeSet<Pair>,
    /// The series of a metric mostly follow each other, so this saves most look-ups.
    last: Pair,
}

impl NewRenames {
    /// Notes the names of a series before and after the rules.
    pub fn note(&mut self, before: &str, after: &str) {
        let is_last = self.last.0 == before && self.last.1 == after;
        if before != after && !is_last && self.pairs.len() < RENAMES_MAX {
            self.last = (before.to_owned(), after.to_owned());
            self.pairs.insert(self.last.clone());
        }
    }

    pub(crate) fn note_series(&mut self, before: LabelsRef<'_>, after: LabelsRef<'_>) {
        if let Some((before, after)) = before.get("__name__").zip(after.get("__name__")) {
            self.note(before, after);
        }
    }

    /// Returns the metadata with the families under their new names, too. `None`: it needs no change.
    pub(crate) fn applied_to(&self, metadata: &[Metadata]) -> Option<Vec<Metadata>> {
        (!self.pairs.is_empty() && !metadata.is_empty()).then(|| {
            let mut metadata = metadata.to_vec();
            apply(&self.pairs, &mut metadata);
            metadata
        })
    }
}

impl Renames {
    /// Returns these renames and the new ones.
    #[must_use]
    pub fn with(&self, NewRenames { pairs: new, .. }: NewRenames) -> Renames {
        static IN_USE: LazyLock<Mutex<SharedValues<Hashed>>> = LazyLock::new(Mutex::default);
        static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        let none = BTreeSet::new();
        let known = self.0.as_ref().map_or(&none, |known| &known.pairs);
        if known.len() >= RENAMES_MAX || new.is_subset(known) {
            return self.clone();
        }
        let (mut pairs, mut sum) = (known.clone(), self.hash());
        for pair in new {
            let own = HASHER.hash_one(&pair);
            if pairs.len() < RENAMES_MAX && pairs.insert(pair) {
                sum = sum.wrapping_add(own);
            }
        }
        let mut in_use = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
        let shared = in_use.get(&sum).filter(|other| other.pairs == pairs);
        let shared = shared.unwrap_or_else(|| Arc::new(Hashed { pairs, hash: sum }));
        in_use.insert(&sum, &shared);
        Renames(Some(shared))
    }

    /// Returns a number that equal renames share, and 0 if there are none.
    pub fn hash(&self) -> u64 {
        self.0.as_ref().map_or(0, |known| known.hash)
    }

    /// Adds the families under their new names. Such a family replaces one that has the same name.
    pub fn apply(&self, metadata: &mut Vec<Metadata>) {
        apply(self.pairs(), metadata);
    }

    pub(crate) fn pairs(&self) -> impl Iterator<Item = &Pair> {
        self.0.iter().flat_map(|known| &known.pairs)
    }
}

/// Does the same as [`Renames::apply`] for any pairs.
pub(crate) fn apply<'p>(pairs: impl IntoIterator<Item = &'p Pair>, metadata: &mut Vec<Metadata>) {
    let mut pairs = pairs.into_iter().peekable();
    if pairs.peek().is_none() {
        return;
    }
    let families = BTreeMap::from_iter(metadata.iter().map(|one| (one.family.as_str(), one)));
    let mut renamed = BTreeMap::new();
    for (before, after) in pairs {
        if let Some(about) = renamed_family(&families, before, after) {
            renamed.insert(about.family.clone(), about);
        }
    }
    metadata.retain(|about| !renamed.contains_key(&about.family));
    metadata.extend(renamed.into_values());
}

/// Returns the metadata for a series with a new name. A part of a histogram or a summary that loses its suffix is a counter.
fn renamed_family(
    families: &BTreeMap<&str, &Metadata>,
    before: &str,
    after: &str,
) -> Option<Metadata> {
    let named = |about: &Metadata, family: &str| Metadata {
        family: family.to_owned(),
        ..about.clone()
    };
    if let Some(about) = families.get(before) {
        return Some(named(about, after));
    }
    let suffix = SUFFIXES.into_iter().find(|end| before.ends_with(end))?;
    let about = families.get(before.strip_suffix(suffix)?)?;
    match (after.strip_suffix(suffix), suffix, about.metric_type) {
        (Some(family), ..) => Some(named(about, family)),
        (None, "_total" | "_info", _) => Some(named(about, after)),
        (None, "_bucket" | "_count" | "_sum", MetricType::Histogram | MetricType::Summary) => {
            let unit = if suffix == "_sum" { &about.unit } else { "" };
            Some(Metadata {
                metric_type: MetricType::Counter,
                unit: unit.to_owned(),
                ..named(about, after)
            })
        }
        _ => None,
    }
}
