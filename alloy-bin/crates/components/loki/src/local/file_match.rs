//! `local.file_match`: finds the files that match globs, and keeps the list up to date.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use alloy_component::files::{FolderHints, Glob, Matches, Scope, file_value};
use alloy_component::{Component, Context, ExportType, Exports, SharedTarget, export};
use alloy_config::{Body, Decode, Value};

/// The arguments of the `local.file_match` block.
#[derive(Debug, Clone)]
pub struct Arguments {
    /// The globs: the label `__path__` contains a glob, and `__path_exclude__` one for paths to
    /// leave out.
    pub path_targets: Vec<Glob>,
    /// The interval at which the component looks for files.
    pub sync_period: Duration,
    /// Files that have not changed for this time are left out. Zero means that no file is left out.
    pub ignore_older_than: Duration,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let targets: Vec<SharedTarget> = body.required("path_targets");
        let mut path_targets = Vec::with_capacity(targets.len());
        for (index, target) in targets.into_iter().enumerate() {
            match Glob::shared(target) {
                Ok(Some(glob)) => path_targets.push(glob),
                Ok(None) => body.warn_at(
                    "path_targets",
                    format!("element {index} finds nothing: it has no label __path__"),
                ),
                Err(error) => body.error_at("path_targets", format!("element {index}: {error}")),
            }
        }
        let sync_period = body.optional("sync_period", Duration::from_secs(10));
        if sync_period.is_zero() {
            body.error_at("sync_period", "must be above zero");
        }
        let ignore_older_than = body.optional("ignore_older_than", Duration::ZERO);
        Arguments {
            path_targets,
            sync_period,
            ignore_older_than,
        }
    }
}

/// The `local.file_match` component.
pub struct FileMatch {
    exports: Exports,
    arguments: watch::Sender<Arc<Arguments>>,
    /// The targets are shared with the components that use them: a new file does not cause copies of all targets.
    matches: Arc<Mutex<Matches<Value>>>,
    hints: FolderHints,
}

#[async_trait]
impl Component for FileMatch {
    const NAME: &'static str = "local.file_match";
    const EXPORTS: &'static [ExportType] = &[("targets", export::targets)];

    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let matches = Matches::new(file_value, context.ownership.shared());
        let hints = matches.hints();
        let matches = Arc::new(Mutex::new(matches));
        // The components that refer to the targets are created next, and should have the targets
        // from the beginning.
        if let Some(targets) = search(&matches, &arguments, Scope::All) {
            context.exports.set("targets", targets);
        }
        Ok(FileMatch {
            exports: context.exports,
            arguments: watch::Sender::new(Arc::new(arguments)),
            matches,
            hints,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let mut arguments = self.arguments.subscribe();
        let (mut scope, mut searched_at) = (Scope::All, Instant::now());
        loop {
            let now = arguments.borrow_and_update().clone();
            let (period, matches) = (now.sync_period, Arc::clone(&self.matches));
            let find = move || search(&matches, &now, scope);
            let Ok(found) = alloy_system::spawn_blocking(find).await else {
                return;
            };
            if let Some(targets) = found {
                self.exports.set("targets", targets);
            }
            if scope == Scope::All {
                searched_at = Instant::now();
            }
            let has_hint = tokio::select! {
                () = stop.cancelled() => return,
                () = self.hints.next() => true,
                _ = arguments.changed() => false,
                () = tokio::time::sleep(period.saturating_sub(searched_at.elapsed())) => false,
            };
            // Targets that change all the time must not put off the search for the others.
            scope = match searched_at.elapsed() < period && !has_hint {
                true => Scope::New,
                false => Scope::All,
            };
        }
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        self.arguments.send_replace(Arc::new(arguments));
        Ok(())
    }
}

/// Returns the targets if they have changed. Blocks.
fn search(matches: &Mutex<Matches<Value>>, arguments: &Arguments, scope: Scope) -> Option<Value> {
    // A search that has panicked ends the component.
    let mut matches = matches.lock().unwrap_or_else(PoisonError::into_inner);
    let globs = arguments.path_targets.iter().map(Glob::target);
    let has_changed = matches.search(globs, arguments.ignore_older_than, scope);
    for (target, error) in matches.invalid() {
        tracing::warn!(labels = ?target.target().0, %error, "target is left out");
    }
    has_changed.then(|| Value::array(matches.files().map(|(_, target)| target.clone())))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::SystemTime;

    use alloy_component::Target;
    use alloy_component::files::{find, find_changed};

    use super::*;

    fn target(pairs: &[(&str, &str)]) -> Target {
        Target(
            pairs
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
        )
    }

    #[test]
    fn each_file_gets_the_labels_of_what_found_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| format!("{}/{name}", folder.path().display());
        for name in ["a.log", "b.log", "old.log"] {
            std::fs::write(path(name), "").unwrap();
        }
        let long_ago = SystemTime::now() - Duration::from_secs(7200);
        std::fs::File::options()
            .write(true)
            .open(path("old.log"))
            .unwrap()
            .set_modified(long_ago)
            .unwrap();
        let (all, a) = (path("*.log"), path("{a,a}.log"));
        let first = target(&[
            ("__path__", &all),
            ("__path_exclude__", &path("b*")),
            ("job", "x"),
        ]);
        let second = target(&[("__path__", &a), ("job", "y")]);
        let globs = [first, second].map(|target| Glob::new(target).unwrap());
        let by_first = |name: &str| {
            target(&[
                ("__path__", &path(name)),
                ("__path_exclude__", &path("b*")),
                ("job", "x"),
            ])
        };
        let by_second = target(&[("__path__", &path("a.log")), ("job", "y")]);
        let expected: BTreeSet<_> = [by_first("a.log"), by_second, by_first("old.log")].into();
        let young: BTreeSet<_> = expected
            .iter()
            .filter(|found| **found != by_first("old.log"))
            .cloned()
            .collect();
        assert_eq!(find(&globs, Duration::ZERO), expected);
        assert_eq!(find(&globs, Duration::from_secs(3600)), young);
        let (known, _) = find_changed(&globs, Duration::ZERO, None);
        assert_eq!(
            find_changed(&globs, Duration::ZERO, Some(known)),
            (known, BTreeSet::new())
        );
        assert_eq!(
            find_changed(&globs[..1], Duration::ZERO, Some(known))
                .1
                .len(),
            2
        );
        let other = Glob::new(target(&[("__path__", &a), ("job", "z")])).unwrap();
        let others = find_changed(&[globs[0].clone(), other], Duration::ZERO, Some(known)).1;
        assert_eq!(others.len(), 3, "the same files, other labels");
    }
}
