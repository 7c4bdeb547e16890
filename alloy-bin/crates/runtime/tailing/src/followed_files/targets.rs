//! Choosing the files that are followed, and loading the positions of another program.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::{Arguments, Base, finished};
use tokio::time::Instant;

use crate::legacy::Offsets;
use crate::{Bookmarks, Source, alloy_file};
use alloy_component::files::{FolderHints, Matches, Scope, file_target, text_to_path};
use alloy_component::{Derived, SharedTarget, Target};
use alloy_formats::telemetry::Labels;

/// A file, and its path as text. The text is shared by everything that keeps it for each file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Named {
    pub(super) source: Source,
    pub(super) path: Arc<str>,
}

/// Replaces the files, and returns the keys of the new ones. Those that stay keep their memory, which others share.
pub(super) fn replace(old: &mut BTreeMap<u64, Named>, mut new: BTreeMap<u64, Named>) -> Vec<u64> {
    let mut added = Vec::new();
    for (key, named) in &mut new {
        match old.get(key).filter(|old| *old == named) {
            Some(same) => *named = same.clone(),
            None => added.push(*key),
        }
    }
    *old = new;
    added
}

/// The keys that are known from the last look, so that only new targets and files are decoded.
#[derive(Default)]
pub(super) struct Known {
    of_targets: Derived<u64>,
    of_files: Option<Files>,
    /// See [`Streams::twins`].
    twins: HashMap<u64, Named>,
}

/// The files of the globs, each with its key and its glob.
type Files = Matches<(u64, SharedTarget)>;

/// The files by their streams, each with its key.
///
/// Targets that differ only in labels which no line gets count as one: a pod with two ports has two
/// targets, with two addresses. The smallest of their keys is used, so that all members of a
/// cluster choose the same one.
#[derive(Default)]
struct Streams {
    files: HashMap<Labels, (u64, Named)>,
    /// The keys that are not used, with their files.
    twins: HashMap<u64, Named>,
}

impl Known {
    /// Returns the hints about new files, if the targets are globs.
    pub(super) fn hints(&self) -> Option<FolderHints> {
        self.of_files.as_ref().map(Matches::hints)
    }

    /// Returns the files by key, or `None` if the globs match the same files as before. `old` is the last result. A
    /// target without a path is reported and left out.
    pub(super) async fn sources(
        &mut self,
        base: &Base,
        arguments: &Arc<Arguments>,
        old: &BTreeMap<u64, Named>,
        scope: Scope,
    ) -> Option<BTreeMap<u64, Named>> {
        let mut streams = Streams::default();
        let known = |key: &u64| old.get(key).or(self.twins.get(key)).cloned();
        if let Some(file_match) = arguments.file_match {
            self.of_targets = Derived::default();
            let limit = file_match.ignore_older_than;
            let search = search(&mut self.of_files, base, arguments, limit, scope);
            for (path, (key, glob)) in search.await?.files() {
                let decode = || Named::of(base, &file_target(glob, path), Some(Arc::clone(path)));
                streams.add(*key, known(key).or_else(decode));
            }
        } else {
            self.of_files = None;
            // One target is decoded at a time: all of them together would take more memory than their files.
            let objects = arguments.targets.iter().map(SharedTarget::object);
            self.of_targets
                .update(objects, |target| target.target().key());
            for (target, key) in self.of_targets.entries() {
                let decode = || Named::of(base, &target.target(), target.text("__path__"));
                streams.add(*key, known(key).or_else(decode));
            }
        }
        self.twins = streams.twins;
        Some(streams.files.into_values().collect())
    }
}

/// Searches for the files of the globs, and returns them if they have changed.
async fn search<'a>(
    kept: &'a mut Option<Files>,
    base: &Base,
    arguments: &Arc<Arguments>,
    ignore_older_than: Duration,
    scope: Scope,
) -> Option<&'a Files> {
    let make = |glob: &SharedTarget, path: &Arc<str>| (file_target(glob, path).key(), glob.clone());
    let new = || Matches::new(make, Arc::clone(&base.watches));
    let mut matches = kept.take().unwrap_or_else(new);
    let arguments = Arc::clone(arguments);
    let search = move || {
        let has_changed = matches.search(arguments.targets.iter(), ignore_older_than, scope);
        (matches, has_changed)
    };
    let (matches, has_changed) = finished(alloy_system::spawn_blocking(search).await);
    for (target, error) in matches.invalid() {
        tracing::warn!(component_id = %base.id, labels = ?target.target().0, %error, "target is left out");
    }
    let matches = kept.insert(matches);
    has_changed.then_some(matches)
}

impl Streams {
    fn add(&mut self, key: u64, named: Option<Named>) {
        let Some(named) = named else { return };
        let stream = self.files.entry(named.source.labels.clone());
        let (used, named) = stream.or_insert((key, named));
        if key != *used {
            self.twins.insert(key.max(*used), named.clone());
            *used = key.min(*used);
        }
    }
}

impl Named {
    /// Returns the file of a target. `shared_path` is its path, if others keep that text already.
    fn of(base: &Base, target: &Target, shared_path: Option<Arc<str>>) -> Option<Self> {
        let Some(path) = target.get("__path__").filter(|path| !path.is_empty()) else {
            tracing::warn!(component_id = %base.id, labels = ?target.0, "target has no __path__, it is left out");
            return None;
        };
        Some(Named {
            source: Source {
                path: text_to_path(path).into(),
                labels: Labels::new(target.public_labels().chain([("filename", path)])),
            },
            path: shared_path.unwrap_or_else(|| path.into()),
        })
    }
}

/// Waits until it is time to look for the files of the globs again. Never returns if there are no
/// globs.
pub(super) async fn look_again(
    arguments: &Arguments,
    looked_at: Instant,
    hints: Option<FolderHints>,
) {
    let (Some(file_match), Some(hints)) = (arguments.file_match, hints) else {
        return std::future::pending().await;
    };
    // The search is due in both cases.
    let _ = tokio::time::timeout_at(looked_at + file_match.sync_period, hints.next()).await;
}

/// Loads the positions of another program, if this component runs for the first time. Alloy's file in the
/// component's folder has priority: Alloy has read on since it took over `legacy_positions_file`. Blocks.
///
/// # Errors
/// Fails if the positions cannot be read: without them all files would be sent again.
pub(super) fn legacy(id: &str, arguments: &Arguments, storage: &Path) -> anyhow::Result<Offsets> {
    let alloys = alloy_file(storage);
    let (what, remove) = match alloys {
        Some(_) => ("Alloy's positions in", "it"),
        None => ("legacy_positions_file", "the argument"),
    };
    let path = alloys.or_else(|| arguments.legacy_positions_file.clone());
    let Some(path) = path.filter(|_| !Bookmarks::exist(storage)) else {
        return Ok(Offsets::default());
    };
    match Offsets::read(&path) {
        Ok(positions) => {
            tracing::info!(component_id = id, path = %path.display(), files = positions.files(), "took over positions");
            Ok(positions)
        }
        // The other program may never have run on this machine.
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            tracing::warn!(problem = false, component_id = id, path = %path.display(), "there are no positions to take over");
            Ok(Offsets::default())
        }
        Err(error) => Err(anyhow::anyhow!(
            "cannot read {what} {}: {error}; without it all files would be sent again from their \
             beginning: make it readable, mend it, or remove {remove}",
            path.display()
        )),
    }
}
