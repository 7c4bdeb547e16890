//! Targets whose path is a glob, and the matching files, each as a target.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use twox_hash::XxHash64;

use super::{Pattern, PatternError, path_to_text};
use crate::targets::fields_like;
use crate::{SharedTarget, Target, label};
use alloy_config::{Pairs, Texts, Value};

pub(super) const PATH: &str = "__path__";
const EXCLUDE: &str = "__path_exclude__";

/// A target whose label `__path__` is a glob. The label `__path_exclude__` is a glob for paths to
/// leave out.
#[derive(Clone)]
pub struct Glob(SharedTarget);

impl Glob {
    /// Checks the globs.
    ///
    /// # Errors
    /// See [`PatternError`].
    pub fn new(target: Target) -> Result<Self, PatternError> {
        let target = SharedTarget::from(target);
        target.read(check)?;
        Ok(Glob(target))
    }

    /// Does the same as [`Glob::new`] without a copy of the labels. Returns `None` for a target without a path.
    ///
    /// NOTE: a discovered target is not checked, because all its labels would be computed at each change of the list. If
    /// its globs are wrong, it finds nothing, and the search tells that.
    pub fn shared(target: SharedTarget) -> Result<Option<Self>, PatternError> {
        if target.object().texts().is_some() {
            return Ok(Some(Glob(target)));
        }
        let has_path = target.read(|pairs| match label(pairs, PATH) {
            None | Some("") => Ok(false),
            Some(_) => check(pairs).map(|()| true),
        })?;
        Ok(has_path.then_some(Glob(target)))
    }

    /// Returns the target.
    pub fn target(&self) -> &SharedTarget {
        &self.0
    }
}

impl std::fmt::Debug for Glob {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let target = self.0.target();
        formatter.debug_tuple("Glob").field(&target).finish()
    }
}

/// Returns the matching files that were changed within `ignore_older_than` (zero: at any time),
/// each with the labels of the target whose glob it matches. Blocks.
pub fn find(globs: &[Glob], ignore_older_than: Duration) -> BTreeSet<Target> {
    find_changed(globs, ignore_older_than, None).1
}

/// Does the same as [`find`], and also returns a fingerprint of the targets and the paths found.
/// Returns no files if the fingerprint equals `before`.
pub fn find_changed(
    globs: &[Glob],
    ignore_older_than: Duration,
    before: Option<u64>,
) -> (u64, BTreeSet<Target>) {
    let compiled = globs
        .iter()
        .filter_map(|glob| Some((glob, glob.0.read(pattern_of).ok()?)));
    let (globs, patterns): (Vec<&Glob>, Vec<Pattern>) = compiled.unzip();
    let (age, mut hasher) = (Age::new(ignore_older_than), XxHash64::with_seed(0));
    let recent = |(glob, mut paths): (&Glob, Vec<PathBuf>)| {
        paths.retain(|path| age.allows(path));
        glob.0.read(|pairs| (pairs, &paths).hash(&mut hasher));
        paths
    };
    let paths = Pattern::search(&patterns);
    let paths: Vec<Vec<PathBuf>> = globs.iter().copied().zip(paths).map(recent).collect();
    let fingerprint = hasher.finish();
    let mut found = BTreeSet::new();
    if before == Some(fingerprint) {
        return (fingerprint, found);
    }
    for (glob, paths) in globs.iter().zip(paths) {
        for path in paths {
            found.insert(file_target(&glob.0, &path_to_text(&path)));
        }
    }
    (fingerprint, found)
}

/// Returns the target of a file that a glob has found.
pub fn file_target(glob: &SharedTarget, path: &str) -> Target {
    let mut target = glob.target();
    target.0.insert(PATH.to_owned(), path.to_owned());
    target
}

/// Does the same as [`file_target`] for an export. The value shares the memory of the glob's labels.
pub fn file_value(glob: &SharedTarget, path: &Arc<str>) -> Value {
    let path = Arc::clone(path);
    if glob.object().texts().is_some() {
        let glob = glob.clone();
        return Value::Object(SharedTarget::computed(FoundFile { glob, path }).0);
    }
    let fields = fields_like(&file_target(glob, &path), Some(glob.object()));
    let shared = fields.iter().map(|(name, value)| match name {
        PATH => (name, Value::String(Arc::clone(&path))),
        _ => (name, value.clone()),
    });
    Value::Object(Arc::new(shared.collect()))
}

/// A file of a discovered target, which has dozens of labels.
struct FoundFile {
    glob: SharedTarget,
    path: Arc<str>,
}

impl Texts for FoundFile {
    fn compute(&self, take: &mut dyn FnMut(&Pairs<'_>)) {
        self.glob.read(|pairs| {
            let mut pairs = pairs.to_vec();
            if let Some(pair) = pairs.iter_mut().find(|(name, _)| *name == PATH) {
                pair.1 = &self.path;
            }
            take(&pairs);
        });
    }
}

/// The limit of `ignore_older_than`: the earliest time of a file's last change.
#[derive(Clone, Copy)]
pub(super) struct Age(Option<SystemTime>);

impl Age {
    pub(super) fn new(ignore_older_than: Duration) -> Self {
        let oldest = SystemTime::now().checked_sub(ignore_older_than);
        Age(oldest.filter(|_| !ignore_older_than.is_zero()))
    }

    /// Returns false if the file is known to be too old. Blocks.
    pub(super) fn allows(self, path: &Path) -> bool {
        self.0.is_none_or(|oldest| {
            let modified = std::fs::metadata(path).and_then(|metadata| metadata.modified());
            !modified.is_ok_and(|modified| modified < oldest)
        })
    }
}

pub(super) fn pattern_of(pairs: &Pairs<'_>) -> Result<Pattern, PatternError> {
    let [glob, exclude] = globs_of(pairs);
    Pattern::new(glob, exclude)
}

/// Checks the globs. Most have no character that can make them wrong, and are not compiled for that.
fn check(pairs: &Pairs<'_>) -> Result<(), PatternError> {
    let is_plain = |glob: &&str| {
        let has = |byte| glob.as_bytes().contains(byte);
        // A relative glob gets the name of the working folder.
        glob.is_empty() || glob.starts_with('/') && !b"[{\\".iter().any(has)
    };
    if globs_of(pairs).iter().all(is_plain) {
        return Ok(());
    }
    pattern_of(pairs).map(drop)
}

fn globs_of<'a>(pairs: &Pairs<'a>) -> [&'a str; 2] {
    [PATH, EXCLUDE].map(|name| label(pairs, name).unwrap_or_default())
}
