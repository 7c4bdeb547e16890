//! The cgroups of the machine: one folder for each group in version 2, and one in each hierarchy in
//! version 1.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The controllers of version 1 that have metrics. A group may exist in some of their hierarchies only.
const CONTROLLERS: [&str; 7] = [
    "blkio", "cpu", "cpuacct", "cpuset", "hugetlb", "memory", "pids",
];
/// The most groups that are shown. A machine has some hundreds.
const GROUPS_MAX: usize = 20_000;

/// The mounted hierarchies.
#[derive(Debug, PartialEq)]
pub(super) enum Hierarchies {
    /// The single hierarchy of version 2.
    Unified(PathBuf),
    /// The hierarchies of version 1, by controller.
    Separate(BTreeMap<&'static str, PathBuf>),
}

impl Hierarchies {
    /// Finds the hierarchies in the content of `/proc/self/mountinfo`.
    pub(super) fn parse(mounts: &str) -> Option<Self> {
        let mut separate = BTreeMap::new();
        let mut unified = None;
        for line in mounts.lines() {
            let Some((before, after)) = line.split_once(" - ") else {
                continue;
            };
            let Some(mount_point) = before.split(' ').nth(4) else {
                continue;
            };
            let mut after = after.split(' ');
            match after.next() {
                Some("cgroup") => {
                    let controllers = after.nth(1).unwrap_or_default().split(',');
                    for controller in controllers {
                        if let Some(known) = CONTROLLERS.iter().find(|known| **known == controller)
                        {
                            separate
                                .entry(*known)
                                .or_insert_with(|| PathBuf::from(mount_point));
                        }
                    }
                }
                Some("cgroup2") => {
                    unified.get_or_insert_with(|| PathBuf::from(mount_point));
                }
                _ => {}
            }
        }
        // In hybrid mode, the hierarchy of version 2 has no controllers.
        if separate.is_empty() {
            unified.map(Hierarchies::Unified)
        } else {
            Some(Hierarchies::Separate(separate))
        }
    }

    /// Returns the names of all groups: `/`, `/system.slice`, ...
    pub(super) fn groups(&self) -> io::Result<BTreeSet<String>> {
        let mut groups = BTreeSet::from(["/".to_owned()]);
        let roots: BTreeSet<&PathBuf> = match self {
            Hierarchies::Unified(root) => [root].into(),
            Hierarchies::Separate(roots) => roots.values().collect(),
        };
        for root in roots {
            walk(root, "", &mut groups)?;
        }
        Ok(groups)
    }

    /// Returns the group with this name.
    pub(super) fn group(&self, name: &str) -> Group {
        let inside = |root: &PathBuf| root.join(name.trim_start_matches('/'));
        match self {
            Hierarchies::Unified(root) => Group::Unified(inside(root)),
            Hierarchies::Separate(roots) => Group::Separate(
                roots
                    .iter()
                    .map(|(controller, root)| (*controller, inside(root)))
                    .collect(),
            ),
        }
    }
}

fn walk(folder: &Path, name: &str, groups: &mut BTreeSet<String>) -> io::Result<()> {
    let entries = match std::fs::read_dir(folder) {
        // The group has ended in the meantime.
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let Ok(entry) = entry else { continue };
        if groups.len() >= GROUPS_MAX || !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            continue;
        }
        let name = format!("{name}/{}", entry.file_name().to_string_lossy());
        walk(&entry.path(), &name, groups)?;
        groups.insert(name);
    }
    Ok(())
}

/// One group: its folder, or its folders by controller.
pub(super) enum Group {
    Unified(PathBuf),
    Separate(BTreeMap<&'static str, PathBuf>),
}

impl Group {
    /// Returns the folder in which a controller has its files. The name is that of version 1.
    pub(super) fn folder(&self, controller: &str) -> Option<&Path> {
        match self {
            Group::Unified(folder) => Some(folder),
            Group::Separate(folders) => folders.get(controller).map(PathBuf::as_path),
        }
    }

    /// Returns a number that differs between two groups that had the same name one after the other.
    pub(super) fn identity(&self) -> u64 {
        let folders = ["memory", "cpu", "pids"]
            .iter()
            .filter_map(|controller| self.folder(controller));
        folders
            .filter_map(|folder| std::fs::metadata(folder).ok())
            .map(|folder| folder.ino())
            .next()
            .unwrap_or(0)
    }

    /// Returns the Unix time at which the group was made. Files whose time does not change when a
    /// group is made below this one are looked at, too.
    pub(super) fn made(&self) -> Option<i64> {
        let (folders, file): (Vec<&PathBuf>, _) = match self {
            Group::Unified(folder) => (vec![folder], "cgroup.events"),
            Group::Separate(folders) => (folders.values().collect(), "cgroup.clone_children"),
        };
        let paths = folders
            .iter()
            .flat_map(|folder| [(*folder).clone(), folder.join(file)]);
        paths
            .filter_map(|path| std::fs::metadata(path).ok())
            .map(|found| found.mtime())
            .min()
    }

    /// Returns the processes of the group itself.
    pub(super) fn processes(&self) -> Vec<u32> {
        let folders = ["pids", "memory", "cpu"]
            .iter()
            .filter_map(|controller| self.folder(controller));
        let texts =
            folders.filter_map(|folder| std::fs::read_to_string(folder.join("cgroup.procs")).ok());
        let first = texts.into_iter().next().unwrap_or_default();
        first.lines().filter_map(|pid| pid.parse().ok()).collect()
    }
}

/// Returns the number in a file. `max` is the highest number.
pub(super) fn number(folder: &Path, file: &str) -> Option<u64> {
    let text = std::fs::read_to_string(folder.join(file)).ok()?;
    match text.trim() {
        "max" => Some(u64::MAX),
        number => number.parse().ok(),
    }
}

/// Returns the numbers in a file with lines such as `anon 4096`.
pub(super) fn numbers(folder: &Path, file: &str) -> Option<BTreeMap<String, u64>> {
    let text = std::fs::read_to_string(folder.join(file)).ok()?;
    let pairs = text.lines().filter_map(|line| {
        let (name, value) = line.split_once(' ')?;
        Some((name.to_owned(), value.trim().parse().ok()?))
    });
    Some(pairs.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_are_found() {
        let two =
            "30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n";
        assert_eq!(
            Hierarchies::parse(two),
            Some(Hierarchies::Unified("/sys/fs/cgroup".into()))
        );
        let one = "32 23 0:29 / /sys/fs/cgroup rw - tmpfs tmpfs rw\n\
                   33 32 0:30 / /sys/fs/cgroup/cpu,cpuacct rw - cgroup cgroup rw,cpu,cpuacct\n\
                   36 32 0:33 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n\
                   42 32 0:39 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw\n";
        let expected = [
            ("cpu", "/sys/fs/cgroup/cpu,cpuacct".into()),
            ("cpuacct", "/sys/fs/cgroup/cpu,cpuacct".into()),
            ("memory", "/sys/fs/cgroup/memory".into()),
        ];
        assert_eq!(
            Hierarchies::parse(one),
            Some(Hierarchies::Separate(expected.into()))
        );
        assert_eq!(
            Hierarchies::parse("28 1 254:0 / / rw - ext4 /dev/vda rw\n"),
            None
        );
    }
}
