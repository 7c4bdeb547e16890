//! `discovery.file`: targets from JSON and YAML files, read as the file-based discovery of
//! Prometheus does it.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;

use alloy_component::Target;
use alloy_component::files::Pattern;
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_scraping::discovery::groups::{self, BYTES_MAX, Format};
use alloy_scraping::discovery::{Discover, DiscoveryMetrics, Looked, Outcome};

/// The interval of the checks for changed files. Polling works on every file system.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// Files up to this size are read at each check and compared by content. Larger files are read when
/// their inode has changed.
const ALWAYS_READ_BYTES_MAX: u64 = 1 << 20;

/// The arguments of the block.
#[derive(Debug, Clone)]
pub struct Arguments {
    /// Glob patterns of the files.
    pub files: Vec<Pattern>,
    /// The interval at which all files are read again even if they seem unchanged.
    pub refresh_interval: Duration,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let globs: Vec<String> = body.required("files");
        let mut files = Vec::new();
        for glob in globs {
            match Pattern::new(&glob, "") {
                Ok(_) if format_of(Path::new(&glob)).is_none() => {
                    body.error_at(
                        "files",
                        format!("{glob:?} must end in .json, .yml or .yaml"),
                    );
                }
                Ok(pattern) => files.push(pattern),
                Err(error) => body.error_at("files", format!("{glob:?}: {error}")),
            }
        }
        Arguments {
            files,
            refresh_interval: body.optional("refresh_interval", Duration::from_secs(300)),
        }
    }
}

/// The checks of the component. `Refreshed` repeats them and exports the targets.
#[derive(Default)]
pub struct File {
    seen: Arc<Mutex<Seen>>,
}

/// The state of the files when they were last read.
#[derive(Debug, Default)]
struct Seen {
    files: BTreeMap<PathBuf, Version>,
    refreshed: Option<Instant>,
}

/// Identifies one version of a file's content.
#[derive(Debug, Clone, Copy)]
struct Version {
    modified: SystemTime,
    /// Device, inode, size, and the time when the inode was last changed (ctime). Programs can set
    /// the time of the last change of the content (mtime), and some always set it to 1, but they
    /// cannot set the ctime.
    inode: (u64, u64, u64, i64, i64),
    hash: u64,
}

#[async_trait]
impl Discover for File {
    const NAME: &'static str = "discovery.file";
    const HAS_SEPARATE_PLACES: bool = true;
    type Arguments = Arguments;

    fn interval(_: &Arguments) -> Duration {
        LOOK_EVERY
    }

    fn first_look(&self, arguments: &Arguments) -> Option<Looked> {
        Some(look(arguments, &mut lock(&self.seen)))
    }

    async fn look(&self, arguments: &Arc<Arguments>) -> Looked {
        let (arguments, seen) = (arguments.clone(), self.seen.clone());
        let looked = alloy_system::spawn_blocking(move || look(&arguments, &mut lock(&seen))).await;
        looked.unwrap_or_default()
    }

    fn collect(&self, page: &mut Page, metrics: &DiscoveryMetrics) {
        write_metrics! { page,
            /// Times that a file of targets could not be read or was invalid.
            counter("prometheus_sd_file_read_errors_total") = metrics.failures,
        }
        for (path, version) in &lock(&self.seen).files {
            write_metrics! { page,
                /// Unix time of the last change of a file, as the agent last saw it.
                gauge("prometheus_sd_file_mtime_seconds", filename = &*path.to_string_lossy()) =
                    version.modified.duration_since(UNIX_EPOCH).unwrap_or_default(),
            }
        }
    }
}

fn lock(seen: &Mutex<Seen>) -> MutexGuard<'_, Seen> {
    // A lock that is poisoned can be used: a file that was read but not noted is read again.
    seen.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Checks all files and returns the targets of the changed ones, or of all files if
/// `refresh_interval` has passed. This function blocks.
fn look(arguments: &Arguments, seen: &mut Seen) -> Looked {
    let everything = seen
        .refreshed
        .is_none_or(|refreshed| refreshed.elapsed() >= arguments.refresh_interval);
    if everything {
        seen.refreshed = Some(Instant::now());
    }
    let before = std::mem::take(&mut seen.files);
    let mut looked = Looked::new();
    for path in Pattern::search(&arguments.files).into_iter().flatten() {
        let read = read(&path, before.get(&path).filter(|_| !everything));
        let outcome = match &read {
            Ok((_, None)) => Outcome::Unchanged,
            Ok((_, Some(list))) => match targets(&path, list) {
                Ok(targets) => Outcome::Targets(targets),
                Err(error) => Outcome::Failed(format!("{error:#}")),
            },
            Err(error) => Outcome::Failed(format!("{error:#}")),
        };
        looked.insert(path.to_string_lossy().into_owned(), outcome);
        // A file that cannot be read is tried again at the next check.
        seen.files
            .extend(read.ok().map(|(version, _)| (path, version)));
    }
    looked
}

/// Returns the file's version, and its content if it has changed.
fn read(path: &Path, before: Option<&Version>) -> anyhow::Result<(Version, Option<Vec<u8>>)> {
    let found = std::fs::metadata(path)?;
    let size = found.len();
    anyhow::ensure!(
        size <= BYTES_MAX as u64,
        "{size} bytes are more than the limit of {BYTES_MAX}"
    );
    let inode = (
        found.dev(),
        found.ino(),
        size,
        found.ctime(),
        found.ctime_nsec(),
    );
    if let Some(before) =
        before.filter(|before| size > ALWAYS_READ_BYTES_MAX && before.inode == inode)
    {
        return Ok((*before, None));
    }
    let list = std::fs::read(path)?;
    let hash = twox_hash::XxHash3_64::oneshot(&list);
    let is_new = before.is_none_or(|before| before.hash != hash);
    Ok((
        Version {
            modified: found.modified()?,
            inode,
            hash,
        },
        is_new.then_some(list),
    ))
}

fn targets(path: &Path, list: &[u8]) -> anyhow::Result<Vec<Target>> {
    let format = format_of(path).unwrap_or(Format::Yaml);
    groups::targets(list, format, ("__meta_filepath", &path.to_string_lossy()))
}

fn format_of(path: &Path) -> Option<Format> {
    match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "json" => Some(Format::Json),
        "yml" | "yaml" => Some(Format::Yaml),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(folder: &Path) -> Arguments {
        let glob = |end: &str| Pattern::new(&format!("{}/*.{end}", folder.display()), "").unwrap();
        Arguments {
            files: vec![glob("{yml,yaml}"), glob("json")],
            refresh_interval: Duration::from_secs(300),
        }
    }

    fn addresses(looked: &Looked) -> Vec<(&str, &str)> {
        let targets = looked.values().filter_map(|outcome| match outcome {
            Outcome::Targets(targets) => Some(targets),
            _ => None,
        });
        let targets = targets.flatten();
        targets
            .map(|target| {
                (
                    target.get("__address__").unwrap(),
                    target.get("job").unwrap_or("-"),
                )
            })
            .collect()
    }

    #[test]
    fn both_formats_give_one_target_per_address() {
        let folder = tempfile::tempdir().unwrap();
        let write =
            |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
        write(
            "a.json",
            r#"[{"targets": ["a:1", "a:2"], "labels": {"job": "x"}}, {"targets": ["b:1"]}]"#,
        );
        write(
            "b.yml",
            "- targets: ['c:1']\n  labels:\n    job: y\n    shard: 7\n- targets: []\n",
        );
        write("c.yaml", "# nothing yet\n");
        write("d.txt", "[]");
        let looked = look(&arguments(folder.path()), &mut Seen::default());
        assert_eq!(looked.len(), 3, "{looked:?}");
        assert_eq!(
            addresses(&looked),
            [("a:1", "x"), ("a:2", "x"), ("b:1", "-"), ("c:1", "y")]
        );
        let yaml = folder.path().join("b.yml").to_str().unwrap().to_owned();
        let Outcome::Targets(targets) = &looked[&yaml] else {
            panic!("{looked:?}")
        };
        assert_eq!(targets[0].get("__meta_filepath"), Some(yaml.as_str()));
        assert_eq!(targets[0].get("shard"), Some("7"));
    }

    #[test]
    fn a_file_is_read_when_it_looks_different_and_now_and_then() {
        let folder = tempfile::tempdir().unwrap();
        let (good, other) = (folder.path().join("a.json"), folder.path().join("b.json"));
        std::fs::write(&good, r#"[{"targets": ["a:1"]}]"#).unwrap();
        std::fs::write(&other, r#"[{"targets": ["b:1"]}]"#).unwrap();
        let mut arguments = arguments(folder.path());
        let mut seen = Seen::default();
        assert_eq!(
            addresses(&look(&arguments, &mut seen)),
            [("a:1", "-"), ("b:1", "-")]
        );

        std::fs::write(&good, r#"[{"targets": ["a:1", "#).unwrap();
        std::fs::remove_file(&other).unwrap();
        let broken = look(&arguments, &mut seen);
        let outcomes: Vec<&Outcome> = broken.values().collect();
        assert!(
            matches!(outcomes.as_slice(), [Outcome::Failed(error)] if error.contains("line 1")),
            "{broken:?}"
        );
        let again = look(&arguments, &mut seen);
        assert!(
            again
                .values()
                .all(|outcome| matches!(outcome, Outcome::Unchanged)),
            "{again:?}"
        );

        std::fs::write(&good, r#"[{"targets": ["a:2"], "labels": null}]"#).unwrap();
        assert_eq!(addresses(&look(&arguments, &mut seen)), [("a:2", "-")]);
        assert_eq!(addresses(&look(&arguments, &mut seen)), []);
        arguments.refresh_interval = Duration::ZERO;
        assert_eq!(addresses(&look(&arguments, &mut seen)), [("a:2", "-")]);
    }

    /// In NixOS and ostree, all files have second 1 as the time of their last change.
    #[test]
    fn a_list_of_the_same_size_and_time_is_another_one() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.json");
        let mut seen = Seen::default();
        for address in ["a:1", "a:2", "a:3"] {
            std::fs::write(&path, format!(r#"[{{"targets": ["{address}"]}}]"#)).unwrap();
            let at = UNIX_EPOCH + Duration::from_secs(1);
            std::fs::File::options()
                .write(true)
                .open(&path)
                .unwrap()
                .set_modified(at)
                .unwrap();
            assert_eq!(
                addresses(&look(&arguments(folder.path()), &mut seen)),
                [(address, "-")]
            );
            assert_eq!(addresses(&look(&arguments(folder.path()), &mut seen)), []);
        }
    }

    #[test]
    fn what_is_no_list_of_groups_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let check = |name: &str, text: &str| {
            let path = folder.path().join(name);
            assert!(targets(&path, text.as_bytes()).is_err(), "{text}");
        };
        check("a.json", "");
        check("a.json", "{}");
        check("a.json", r#"[{"target": ["a:1"]}]"#);
        check("a.json", r#"[{"targets": "a:1"}]"#);
        check("a.yml", "targets: [a]");
        check("a.yml", "- [");
    }
}
