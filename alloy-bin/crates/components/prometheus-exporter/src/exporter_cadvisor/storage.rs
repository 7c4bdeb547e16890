//! Disks and file systems: those of the machine for the root group, and the share of each container.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use alloy_formats::telemetry::Page;

use super::cgroups::Group;
use crate::metric::{Metric, counter, gauge};

const INODES_FREE: Metric = gauge("container_fs_inodes_free", "Inodes that are unused.");
const INODES: Metric = gauge(
    "container_fs_inodes_total",
    "Inodes that the file system can hold.",
);
const LIMIT: Metric = gauge(
    "container_fs_limit_bytes",
    "Capacity of the file system in bytes.",
);
const USAGE: Metric = gauge(
    "container_fs_usage_bytes",
    "Bytes that the container occupies in the file system.",
);

/// The types of file systems that are shown, besides all that begin with `ext` and `nfs`.
const TYPES: [&str; 5] = ["btrfs", "overlay", "tmpfs", "xfs", "zfs"];

/// A mounted file system.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct FileSystem {
    /// The device; for `tmpfs` the mount point, and for `overlay` a name made of its numbers.
    pub(super) device: String,
    mount_point: String,
    pub(super) numbers: (u32, u32),
}

/// Returns the file systems in the content of `/proc/self/mountinfo`, each device once.
pub(super) fn file_systems(mounts: &str) -> Vec<FileSystem> {
    let mut found: BTreeMap<String, FileSystem> = BTreeMap::new();
    for line in mounts.lines() {
        let Some((before, after)) = line.split_once(" - ") else {
            continue;
        };
        let (before, after): (Vec<&str>, Vec<&str>) =
            (before.split(' ').collect(), after.split(' ').collect());
        let (Some(numbers), Some(mount_point), [kind, source, ..]) =
            (before.get(2), before.get(4), &after[..])
        else {
            continue;
        };
        if !(TYPES.contains(kind) || kind.starts_with("ext") || kind.starts_with("nfs")) {
            continue;
        }
        let Some((major, minor)) = numbers.split_once(':') else {
            continue;
        };
        let (Ok(major), Ok(minor)) = (major.parse(), minor.parse()) else {
            continue;
        };
        let mount_point = unescaped(mount_point);
        let device = match *kind {
            "tmpfs" => mount_point.clone(),
            "overlay" => format!("{source}_{major}-{minor}"),
            _ => unescaped(source),
        };
        let system = FileSystem {
            device: device.clone(),
            mount_point,
            numbers: (major, minor),
        };
        found.entry(device).or_insert(system);
    }
    found.into_values().collect()
}

/// Replaces `\040` and the like, which stand for spaces.
fn unescaped(text: &str) -> String {
    ["040", "011", "012", "134"]
        .iter()
        .zip([" ", "\t", "\n", "\\"])
        .fold(text.to_owned(), |text, (code, character)| {
            text.replace(&format!("\\{code}"), character)
        })
}

/// Writes the usage of the machine's file systems.
pub(super) fn machine(systems: &[FileSystem], root: &Path, page: &mut Page) {
    for system in systems {
        let path = root.join(system.mount_point.trim_start_matches('/'));
        let Ok(file_system) = rustix::fs::statvfs(&path) else {
            continue;
        };
        let labels = [("device", system.device.as_str())];
        let block = file_system.f_frsize as f64;
        INODES_FREE.put(page, &labels, file_system.f_ffree as f64);
        INODES.put(page, &labels, file_system.f_files as f64);
        LIMIT.put(page, &labels, file_system.f_blocks as f64 * block);
        USAGE.put(
            page,
            &labels,
            (file_system.f_blocks - file_system.f_bfree) as f64 * block,
        );
    }
}

/// The space that a container takes on its file system.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Taken {
    pub(super) bytes: u64,
    pub(super) inodes: u64,
    /// The device of the container's own layer.
    pub(super) device: u64,
}

/// Writes the space that a container takes.
pub(super) fn container(taken: &Taken, systems: &[FileSystem], root: &Path, page: &mut Page) {
    let numbers = (
        rustix::fs::major(taken.device),
        rustix::fs::minor(taken.device),
    );
    let Some(system) = systems.iter().find(|system| system.numbers == numbers) else {
        return;
    };
    let labels = [("device", system.device.as_str())];
    let path = root.join(system.mount_point.trim_start_matches('/'));
    if let Ok(file_system) = rustix::fs::statvfs(&path) {
        LIMIT.put(
            page,
            &labels,
            file_system.f_blocks as f64 * file_system.f_frsize as f64,
        );
    }
    USAGE.put(page, &labels, taken.bytes as f64);
    INODES.put(page, &labels, taken.inodes as f64);
}

/// Adds up the files of a folder, without other file systems. A file with several names counts once.
pub(super) fn measure(folder: &Path) -> io::Result<Taken> {
    let top = std::fs::symlink_metadata(folder)?;
    let mut taken = Taken {
        device: top.dev(),
        ..Taken::default()
    };
    let mut linked = HashSet::new();
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        // Files come and go meanwhile.
        for entry in std::fs::read_dir(&folder).into_iter().flatten().flatten() {
            let Ok(found) = entry.metadata() else {
                continue;
            };
            if found.dev() != top.dev()
                || found.nlink() > 1 && !found.is_dir() && !linked.insert(found.ino())
            {
                continue;
            }
            taken.bytes += found.blocks() * 512;
            taken.inodes += 1;
            if found.is_dir() {
                folders.push(entry.path());
            }
        }
    }
    taken.bytes += top.blocks() * 512;
    taken.inodes += 1;
    Ok(taken)
}

const READ_BYTES: Metric = counter(
    "container_fs_reads_bytes_total",
    "Bytes that were read from the device.",
);
const WRITTEN_BYTES: Metric = counter(
    "container_fs_writes_bytes_total",
    "Bytes that were written to the device.",
);
const READS: Metric = counter(
    "container_fs_reads_total",
    "Reads that the device has finished.",
);
const WRITES: Metric = counter(
    "container_fs_writes_total",
    "Writes that the device has finished.",
);
const DEVICE_USAGE: Metric = counter(
    "container_blkio_device_usage_total",
    "Bytes that the block device has moved, by operation.",
);

/// The files of version 1, the best first: bytes, and operations.
const FILES: [(&str, &str); 4] = [
    (
        "blkio.bfq.io_service_bytes_recursive",
        "blkio.bfq.io_serviced_recursive",
    ),
    (
        "blkio.io_service_bytes_recursive",
        "blkio.io_serviced_recursive",
    ),
    (
        "blkio.throttle.io_service_bytes_recursive",
        "blkio.throttle.io_serviced_recursive",
    ),
    (
        "blkio.throttle.io_service_bytes",
        "blkio.throttle.io_serviced",
    ),
];

/// The operations of each device by its numbers, such as `8:0`: their names and values.
type Operations = BTreeMap<String, Vec<(String, f64)>>;

/// Writes the data that a group has read and written. The numbers of reads and writes are left out for
/// the devices of `elsewhere`, for which [`disks`] has them.
pub(super) fn io(group: &Group, sysfs: &Path, elsewhere: &[FileSystem], page: &mut Page) {
    let Some(folder) = group.folder("blkio") else {
        return;
    };
    let text = |file: &str| std::fs::read_to_string(folder.join(file)).unwrap_or_default();
    let (bytes, counts) = match group {
        Group::Unified(_) => {
            let text = text("io.stat");
            (
                unified(&text, ["rbytes", "wbytes"]),
                unified(&text, ["rios", "wios"]),
            )
        }
        Group::Separate(_) => {
            let files = FILES
                .iter()
                .map(|(bytes, counts)| (separate(&text(bytes)), separate(&text(counts))));
            files
                .into_iter()
                .find(|(bytes, _)| !bytes.is_empty())
                .unwrap_or_default()
        }
    };
    let value = |operations: &[(String, f64)], wanted: &str| {
        operations
            .iter()
            .find(|(name, _)| name == wanted)
            .map_or(0.0, |(_, value)| *value)
    };
    for (numbers, operations) in &bytes {
        let device = device(sysfs, numbers);
        let (major, minor) = numbers.split_once(':').unwrap_or_default();
        READ_BYTES.put(page, &[("device", &device)], value(operations, "Read"));
        WRITTEN_BYTES.put(page, &[("device", &device)], value(operations, "Write"));
        for (operation, value) in operations {
            let labels = [
                ("device", device.as_str()),
                ("major", major),
                ("minor", minor),
                ("operation", operation),
            ];
            DEVICE_USAGE.put(page, &labels, *value);
        }
    }
    for (numbers, operations) in &counts {
        let device = device(sysfs, numbers);
        if elsewhere.iter().any(|system| system.device == device) {
            continue;
        }
        READS.put(page, &[("device", &device)], value(operations, "Read"));
        WRITES.put(page, &[("device", &device)], value(operations, "Write"));
    }
}

/// Parses lines such as `8:0 rbytes=1 wbytes=2 rios=3`.
fn unified(text: &str, [read, write]: [&str; 2]) -> Operations {
    let lines = text.lines().filter_map(|line| line.split_once(' '));
    let operations = lines.map(|(numbers, rest)| {
        let values = rest.split(' ').filter_map(|pair| {
            let (name, value) = pair.split_once('=')?;
            let name = if name == read {
                "Read"
            } else if name == write {
                "Write"
            } else {
                return None;
            };
            Some((name.to_owned(), value.parse().ok()?))
        });
        (numbers.to_owned(), values.collect::<Vec<_>>())
    });
    operations
        .filter(|(_, values)| !values.is_empty())
        .collect()
}

/// Parses lines such as `8:0 Read 1`.
fn separate(text: &str) -> Operations {
    let mut operations = Operations::new();
    for line in text.lines() {
        if let [numbers, name, value] = line.split(' ').collect::<Vec<_>>()[..]
            && let Ok(value) = value.parse()
        {
            operations
                .entry(numbers.to_owned())
                .or_default()
                .push((name.to_owned(), value));
        }
    }
    operations
}

/// Returns the path of a device: `8:0` -> `/dev/sda`.
fn device(sysfs: &Path, numbers: &str) -> String {
    let event = std::fs::read_to_string(sysfs.join("dev/block").join(numbers).join("uevent"));
    let event = event.unwrap_or_default();
    let name = event.lines().find_map(|line| line.strip_prefix("DEVNAME="));
    name.map(|name| format!("/dev/{name}")).unwrap_or_default()
}

/// The columns of `/proc/diskstats` behind the device's name, with the unit of each.
const COLUMNS: [(usize, Metric); 11] = [
    (0, READS),
    (
        1,
        counter(
            "container_fs_reads_merged_total",
            "Reads that the kernel has joined with an adjacent one.",
        ),
    ),
    (
        2,
        counter(
            "container_fs_sector_reads_total",
            "Sectors that were read from the device.",
        ),
    ),
    (
        3,
        counter(
            "container_fs_read_seconds_total",
            "Seconds that reads have taken, added up.",
        )
        .times(1e-3),
    ),
    (4, WRITES),
    (
        5,
        counter(
            "container_fs_writes_merged_total",
            "Writes that the kernel has joined with an adjacent one.",
        ),
    ),
    (
        6,
        counter(
            "container_fs_sector_writes_total",
            "Sectors that were written to the device.",
        ),
    ),
    (
        7,
        counter(
            "container_fs_write_seconds_total",
            "Seconds that writes have taken, added up.",
        )
        .times(1e-3),
    ),
    (
        8,
        gauge(
            "container_fs_io_current",
            "Requests that the device has not finished yet.",
        ),
    ),
    (
        9,
        counter(
            "container_fs_io_time_seconds_total",
            "Seconds in which the device was busy.",
        )
        .times(1e-3),
    ),
    (
        10,
        counter(
            "container_fs_io_time_weighted_seconds_total",
            "Busy seconds, multiplied by the number of open requests.",
        )
        .times(1e-3),
    ),
];

/// Writes the work of the disks below the machine's file systems, from the content of
/// `/proc/diskstats`.
pub(super) fn disks(diskstats: &str, systems: &[FileSystem], page: &mut Page) {
    for line in diskstats.lines() {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let [major, minor, _, values @ ..] = &fields[..] else {
            continue;
        };
        let numbers = (major.parse().unwrap_or(0), minor.parse().unwrap_or(0));
        let Some(system) = systems.iter().find(|system| system.numbers == numbers) else {
            continue;
        };
        for (column, metric) in &COLUMNS {
            if let Some(value) = values.get(*column).and_then(|value| value.parse().ok()) {
                metric.put(page, &[("device", &system.device)], value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_device_is_shown_once() {
        let mounts = "28 1 254:1 / / rw - ext4 /dev/vda1 rw\n\
                      29 28 254:1 /x /mnt/with\\040space rw - ext4 /dev/vda1 rw\n\
                      30 28 0:5 / /run rw - tmpfs none rw\n\
                      31 28 0:60 / /var/lib/docker/overlay2/a/merged rw - overlay overlay rw\n\
                      32 28 0:7 / /proc rw - proc proc rw\n";
        let devices: Vec<_> = file_systems(mounts)
            .into_iter()
            .map(|system| system.device)
            .collect();
        assert_eq!(devices, ["/dev/vda1", "/run", "overlay_0-60"]);
    }

    #[test]
    fn both_versions_count_reads_and_writes() {
        let read = |value: f64| ("Read".to_owned(), value);
        let write = |value: f64| ("Write".to_owned(), value);
        let two = "254:0 rbytes=4096 wbytes=8192 rios=1 wios=2 dbytes=0 dios=0\n7:0\n";
        assert_eq!(
            unified(two, ["rbytes", "wbytes"]),
            [("254:0".to_owned(), vec![read(4096.0), write(8192.0)])].into()
        );
        let one = "254:0 Read 4096\n254:0 Write 8192\nTotal 12288\n";
        assert_eq!(
            separate(one),
            [("254:0".to_owned(), vec![read(4096.0), write(8192.0)])].into()
        );
    }

    #[test]
    fn a_folder_is_measured_with_its_files() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("inner")).unwrap();
        std::fs::write(folder.path().join("inner/file"), vec![1; 1 << 20]).unwrap();
        std::fs::hard_link(
            folder.path().join("inner/file"),
            folder.path().join("again"),
        )
        .unwrap();
        let taken = measure(folder.path()).unwrap();
        assert_eq!(taken.inodes, 3);
        assert!((1 << 20..2 << 20).contains(&taken.bytes), "{taken:?}");
    }
}
