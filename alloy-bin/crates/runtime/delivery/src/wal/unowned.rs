//! Logs on disk that contain undelivered data and belong to no endpoint, because an endpoint or a
//! whole component was removed or renamed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use alloy_wal::{CursorsState, Inspection, SegmentEntry, SegmentState};
use tokio::sync::watch;

use super::endpoint_log::CONSUMER;
use super::open_logs;
use alloy_formats::telemetry::{Collect, Page, write_metrics};
use alloy_system::{Fault, set_fault};

const UNOWNED: Fault = Fault::warning(
    "WAL without an endpoint",
    "a WAL has no endpoint, so its data is not sent",
    "Configure the endpoint again, or remove the folder.",
);
const SUSPENDED: Fault = Fault::warning(
    "WAL without a configuration",
    "a WAL is not sent while this member may run no configuration",
    "Keep the volume. The data is sent when the member runs a version that has its endpoint.",
);

/// A file that marks the folder of a log that was assigned to no endpoint.
pub(crate) const MARK: &str = "unowned";
/// The end of the name of a segment that the log has set aside, because it could not read it.
pub(crate) const SET_ASIDE: &str = ".damaged";
/// The interval of the checks. A log is reported when two consecutive checks find it without an
/// endpoint: an endpoint that is being recreated does not have its log for a moment.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum depth of the search for logs below the storage folder. Modules can contain modules.
pub(crate) const DEPTH_MAX: usize = 8;

/// The amount of undelivered data in a log.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Waiting {
    records: u64,
    disk_bytes: u64,
}

/// A log that belongs to no endpoint.
#[derive(Debug, Clone)]
pub struct Unowned {
    pub(crate) path: PathBuf,
    pub(crate) waiting: Waiting,
}

impl Unowned {
    /// True if the log still exists and belongs to no endpoint.
    pub(crate) fn is_there(&self) -> bool {
        self.path.exists() && !open_logs::is_open(&self.path)
    }

    pub(crate) fn records(&self) -> u64 {
        self.waiting.records
    }

    /// The name of the log's folder, which is also the name of the endpoint that would use it.
    fn name(&self) -> String {
        self.path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned()
    }
}

impl fmt::Display for Unowned {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let records = self.waiting.records;
        let path = self.path.display();
        write!(
            formatter,
            "{records} records wait in a WAL that no endpoint has: "
        )?;
        if open_logs::is_sibling_open(&self.path) {
            let name = self.name();
            write!(
                formatter,
                "set name = {name:?} in the endpoint that is to get them, or remove {path}"
            )
        } else {
            let there = "to the component that is to get them while the agent is stopped";
            write!(
                formatter,
                "its component is gone, so move {path} {there}, or remove it"
            )
        }
    }
}

/// The content of a log's folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// A log with records that are not delivered, or with files that cannot be read.
    Waiting(Waiting),
    /// A log whose records are all delivered.
    Delivered,
    /// The folder does not contain a log.
    Other,
}

impl Content {
    pub(crate) fn waiting(self) -> Option<Waiting> {
        match self {
            Content::Waiting(waiting) => Some(waiting),
            Content::Delivered | Content::Other => None,
        }
    }
}

/// Examines the folder of a log that is not open. If this fails, the log is assumed to contain
/// undelivered data.
pub(crate) fn content(directory: &Path) -> Content {
    let mut all = own_content(directory);
    if all == Content::Other {
        return all;
    }
    let mut inner = Vec::new();
    find_folders(directory, DEPTH_MAX, &mut inner);
    // Logs inside the folder, such as those adopted from other members, are removed with it.
    for waiting in inner.iter().filter_map(|log| own_content(log).waiting()) {
        let before = all.waiting().unwrap_or_default();
        all = Content::Waiting(Waiting {
            records: before.records + waiting.records,
            disk_bytes: before.disk_bytes + waiting.disk_bytes,
        });
    }
    all
}

/// Finds all folders inside a folder. Symbolic links are not followed.
fn find_folders(folder: &Path, depth: usize, folders: &mut Vec<PathBuf>) {
    let Some(depth) = depth.checked_sub(1) else {
        return;
    };
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            find_folders(&entry.path(), depth, folders);
            folders.push(entry.path());
        }
    }
}

/// Examines one log. Only segments hold records, so other files beside them do not count.
fn own_content(directory: &Path) -> Content {
    let unknown = Content::Waiting(Waiting {
        records: 0,
        disk_bytes: 0,
    });
    let Ok(log) = Inspection::open(directory) else {
        return unknown;
    };
    if log.segments.is_empty() && log.cursors == CursorsState::Missing {
        return Content::Other;
    }
    let is_whole = |segment: &SegmentEntry| {
        matches!(
            segment.state,
            SegmentState::Good | SegmentState::Superseded | SegmentState::Empty
        )
    };
    let is_clean = log.cursors == CursorsState::Saved
        && log.segments.iter().all(is_whole)
        && !log.others.iter().any(|name| name.ends_with(SET_ASIDE));
    let good: Vec<&SegmentEntry> = log
        .segments
        .iter()
        .filter(|segment| segment.state == SegmentState::Good)
        .collect();
    let (Some(first), Some(last)) = (good.first(), good.last()) else {
        return if is_clean {
            Content::Delivered
        } else {
            unknown
        };
    };
    let Ok(report) = log.read(last, &mut |_| ControlFlow::Continue(())) else {
        return unknown;
    };
    let consumer = log
        .consumers
        .iter()
        .find(|consumer| consumer.name == CONSUMER);
    let (next, ahead) = consumer.map_or((first.begins, 0), |consumer| {
        let ahead = consumer
            .ahead
            .iter()
            .map(|range| range.end - range.start)
            .sum();
        (consumer.acknowledged.max(first.begins), ahead)
    });
    let records = report
        .positions
        .end
        .saturating_sub(next)
        .saturating_sub(ahead);
    if records == 0 && is_clean {
        return Content::Delivered;
    }
    Content::Waiting(Waiting {
        records,
        disk_bytes: good.iter().map(|segment| segment.file_bytes).sum(),
    })
}

/// Searches for logs without an endpoint below the storage folder, and reports them.
#[derive(Debug, Default)]
pub struct UnownedLogs {
    storage: PathBuf,
    found: Mutex<UnownedLog>,
    /// True while the agent runs no components, so that no log has an endpoint.
    is_suspended: Option<watch::Receiver<bool>>,
}

#[derive(Debug, Default)]
struct UnownedLog {
    /// The logs that had no endpoint at the last check. The data in such a log does not change.
    candidates: BTreeSet<PathBuf>,
    unowned: BTreeMap<PathBuf, Option<Waiting>>,
}

impl UnownedLogs {
    /// Creates the search for logs below `storage`, the folder of `--storage.path`.
    pub fn new(storage: PathBuf) -> Self {
        UnownedLogs {
            storage,
            found: Mutex::default(),
            is_suspended: None,
        }
    }

    /// Sets the channel that tells whether this member may run no configuration.
    pub fn with_suspension(mut self, is_suspended: watch::Receiver<bool>) -> Self {
        self.is_suspended = Some(is_suspended);
        self
    }

    /// Repeats the search forever.
    pub async fn follow(self: Arc<Self>) {
        loop {
            let logs = self.clone();
            // This reads directories and segments, so it runs on a thread that may block.
            let _ = tokio::task::spawn_blocking(move || logs.look()).await;
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    pub(crate) fn look(&self) {
        super::predecessor::report(&self.storage);
        let mut logs = Vec::new();
        find_logs(&self.storage, DEPTH_MAX, &mut logs);
        logs.retain(|log| !open_logs::is_open(log));
        let mut found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
        let candidates = std::mem::replace(&mut found.candidates, logs.into_iter().collect());
        let current = found.candidates.clone();
        found.unowned.retain(|path, _| current.contains(path));
        for path in current.intersection(&candidates) {
            if found.unowned.contains_key(path) {
                continue;
            }
            found.unowned.insert(path.clone(), content(path).waiting());
        }
        let is_suspended = self.is_suspended.as_ref().is_some_and(|it| *it.borrow());
        let describe = |(path, waiting): (&PathBuf, &Option<Waiting>)| {
            let (path, waiting) = (path.clone(), (*waiting)?);
            Some(match is_suspended {
                true => format!("{} records wait in {}", waiting.records, path.display()),
                false => Unowned { path, waiting }.to_string(),
            })
        };
        let logs: Vec<String> = found.unowned.iter().filter_map(describe).collect();
        let detail = (!logs.is_empty()).then(|| logs.join("; "));
        set_fault(&SUSPENDED, detail.as_ref().filter(|_| is_suspended));
        set_fault(&UNOWNED, detail.as_ref().filter(|_| !is_suspended));
    }
}

/// Finds the folders of logs, which are the folders inside a folder named `wal`.
pub(crate) fn find_logs(folder: &Path, depth: usize, logs: &mut Vec<PathBuf>) {
    let Some(depth) = depth.checked_sub(1) else {
        return;
    };
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        // Symbolic links are not followed.
        if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            continue;
        }
        if folder.file_name().is_some_and(|name| name == "wal") {
            logs.push(path);
        } else {
            find_logs(&path, depth, logs);
        }
    }
}

impl Collect for UnownedLogs {
    fn collect(&self, page: &mut Page) {
        let found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
        write_metrics! { page,
            /// WALs with undelivered data that belong to no endpoint.
            gauge("alloy_wal_unowned_logs") = found.unowned.values().flatten().count(),
        }
        for (path, waiting) in &found.unowned {
            let Some(waiting) = waiting else { continue };
            let path = path
                .strip_prefix(&self.storage)
                .unwrap_or(path)
                .to_string_lossy();
            write_metrics! { page,
                /// Records that wait in a WAL without an endpoint.
                gauge("alloy_wal_unowned_records", log = &*path) = waiting.records,
                /// Bytes on disk of a WAL without an endpoint.
                gauge("alloy_wal_unowned_disk_bytes", log = &*path) = waiting.disk_bytes,
            }
        }
    }
}
