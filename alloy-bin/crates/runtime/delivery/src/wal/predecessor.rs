//! The WALs that Grafana Alloy or a Prometheus agent has left in the storage folder. This agent does not send them.

use std::fs;
use std::path::{Path, PathBuf};

use alloy_system::{Fault, set_fault};

/// This is a notice, because such a WAL has segments even if the other program has sent everything.
const LEFT_BEHIND: Fault = Fault::notice(
    "WAL of another program",
    "the storage folder has a WAL of Grafana Alloy or Prometheus, which this agent does not send",
    "If that program had not sent everything, run it on a copy of the folder until it has. Then remove these files.",
);

/// The maximum depth of the search below the storage folder. Modules can contain modules.
const DEPTH_MAX: usize = 8;

/// Lists the WALs of other programs below the storage folder as a problem, while there are any. Blocks.
pub(super) fn report(storage: &Path) {
    let mut found = Vec::new();
    find(storage, DEPTH_MAX, &mut found);
    found.sort();
    let describe = |wal: &PathBuf| format!("{}/[0-9]* and checkpoint.*", wal.display());
    let all: Vec<String> = found.iter().map(describe).collect();
    set_fault(&LEFT_BEHIND, (!all.is_empty()).then(|| all.join("; ")));
}

/// Finds the folders named `wal` that have segments of their own. This agent keeps only folders there.
fn find(folder: &Path, depth: usize, found: &mut Vec<PathBuf>) {
    let mut entries = fs::read_dir(folder).into_iter().flatten().flatten();
    if folder.file_name().is_some_and(|name| name == "wal") {
        if entries.any(|entry| is_segment(&entry)) {
            found.push(folder.to_owned());
        }
    } else if depth > 0 {
        // Symbolic links are not followed.
        for entry in entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())) {
            find(&entry.path(), depth - 1, found);
        }
    }
}

/// True for a file with data whose name is a number, such as `00000012`.
fn is_segment(entry: &fs::DirEntry) -> bool {
    let name = entry.file_name();
    name.as_encoded_bytes().iter().all(u8::is_ascii_digit)
        && entry
            .metadata()
            .is_ok_and(|file| file.is_file() && file.len() > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_of_alloy_and_prometheus_are_found_and_ours_are_not() {
        let storage = tempfile::tempdir().unwrap();
        for (file, content) in [
            ("wal/00000000", "x"),
            ("module.a/prometheus.remote_write.b/wal/00000012", "x"),
            ("loki.write.empty/wal/00000000", ""),
            ("loki.write.ours/wal/2024/00000000", "x"),
        ] {
            let path = storage.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        let mut found = Vec::new();
        find(storage.path(), DEPTH_MAX, &mut found);
        found.sort();
        let expected = ["module.a/prometheus.remote_write.b/wal", "wal"];
        assert_eq!(found, expected.map(|wal| storage.path().join(wal)));
    }
}
