//! The memory that the process may use.

use std::fs::read_to_string;
use std::path::Path;

/// Returns the lowest memory limit of the process's control group and the groups above it, or the memory of the machine if
/// that is less.
pub fn limit_bytes() -> u64 {
    limit_below(Path::new("/"))
}

pub(super) fn limit_below(root: &Path) -> u64 {
    let read = |path: &Path| read_to_string(root.join(path)).unwrap_or_default();
    let machine = read("proc/meminfo".as_ref());
    let machine = machine
        .lines()
        .find_map(|line| line.strip_prefix("MemTotal:")?.trim().strip_suffix(" kB"));
    let mut lowest = machine
        .and_then(|kib| kib.parse::<u64>().ok())
        .map_or(u64::MAX, |kib| kib << 10);
    for line in read("proc/self/cgroup".as_ref()).lines() {
        let (folder, file, group) = match line.splitn(3, ':').collect::<Vec<_>>()[..] {
            [_, "", group] => ("sys/fs/cgroup", "memory.max", group),
            [_, "memory", group] => ("sys/fs/cgroup/memory", "memory.limit_in_bytes", group),
            _ => continue,
        };
        // A container sees its own group as the top folder, whatever the path of the group is.
        for group in Path::new(group.trim_start_matches('/')).ancestors() {
            let limit = read(&Path::new(folder).join(group).join(file));
            lowest = lowest.min(limit.trim().parse().unwrap_or(u64::MAX));
        }
    }
    lowest
}
