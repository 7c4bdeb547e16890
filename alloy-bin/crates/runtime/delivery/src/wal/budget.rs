//! The disk space that all logs of the process may use together (`--storage.max-size`). It is
//! shared equally among the logs without a limit of their own, and is divided again each time a log
//! is opened or closed.
//!
//! Without that flag, the limits follow the free space instead, so that a tenth of the file system stays free.

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::{Arc, Mutex, Weak};

use alloy_ownership::lock;
use alloy_wal::{Log, Wal as _};
use anyhow::{Context, bail};

use super::endpoint_log::MAX_BYTES;
use crate::LogLimits;
use alloy_go_compat::size::ByteSize;

/// The part of a file system that the logs leave free.
const FREE_PART: u64 = 10;
/// The limit of a log on a file system without room is this part of the file system, at most [`SMALL_BYTES_MAX`], and
/// at least five segments.
const SMALL_PART: u64 = 100;
const SMALL_BYTES_MAX: u64 = 80 << 20;

/// The folder whose file system keeps a free part.
static STORAGE: Mutex<Option<PathBuf>> = Mutex::new(None);
static BUDGET: Mutex<Budget> = Mutex::new(Budget {
    bytes: None,
    disk: None,
    logs: Vec::new(),
});

/// The value of `--storage.max-size`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MaxSize {
    /// A number of bytes.
    Bytes(u64),
    /// A percentage of the size of the file system.
    Percent(u64),
}

impl FromStr for MaxSize {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str =
            "expected a size such as 8GiB, or a share of the file system such as 80%";
        match text.strip_suffix('%') {
            Some(percent) => percent
                .parse()
                .ok()
                .filter(|percent| (1..=100).contains(percent))
                .map(MaxSize::Percent),
            None => ByteSize::parse(text).map(|size| MaxSize::Bytes(size.0)),
        }
        .ok_or(EXPECTED)
    }
}

/// Sets the disk space that logs opened from now on share.
/// A percentage refers to the file system or to `volume_bytes`, whichever is smaller.
pub fn limit_logs(size: MaxSize, storage: &Path, volume_bytes: u64) -> anyhow::Result<()> {
    let bytes = match size {
        MaxSize::Bytes(bytes) => bytes,
        MaxSize::Percent(percent) => {
            let of = || {
                format!(
                    "cannot tell how large the file system of {} is",
                    storage.display()
                )
            };
            let system = rustix::fs::statvfs(storage).with_context(of)?;
            (system.f_blocks * system.f_frsize).min(volume_bytes) / 100 * percent
        }
    };
    lock(&BUDGET).bytes = Some(bytes);
    tracing::info!(
        bytes,
        "this is the size limit of all WALs together (--storage.max-size)"
    );
    Ok(())
}

/// Makes the logs without a limit of their own leave a tenth of this folder's file system free.
pub fn keep_tenth_free(storage: &Path) {
    *lock(&STORAGE) = Some(storage.to_owned());
}

/// Returns the limit of all logs together, or without one the default of one log.
pub fn limit_bytes() -> u64 {
    lock(&BUDGET).bytes.unwrap_or(MAX_BYTES)
}

/// Gives an open log its share, and updates the shares of the other logs.
pub(crate) fn join(log: &Arc<Log>, limits: &LogLimits) -> anyhow::Result<Share> {
    let disk = Disk::measure();
    let mut budget = lock(&BUDGET);
    budget.disk = disk;
    budget.join(log, limits)?;
    Ok(Share)
}

/// Adapts the limits to the free space. `adopted_bytes` is the size of the other logs that count towards the limit of this
/// one. Blocks.
pub(crate) fn follow_disk(log: &Weak<Log>, adopted_bytes: u64) {
    let Some(disk) = Disk::measure() else { return };
    let mut budget = lock(&BUDGET);
    budget.disk = Some(disk);
    for (known, demand) in &mut budget.logs {
        if let Demand::Shared {
            adopted_bytes: noted,
            ..
        } = demand
            && known.ptr_eq(log)
        {
            *noted = adopted_bytes;
        }
    }
    // An error can be ignored: it comes from the number of logs, and that is the same as before.
    let _ = budget.share();
}

/// The size and the free space of a file system.
#[derive(Clone, Copy)]
struct Disk {
    bytes: u64,
    free_bytes: u64,
}

impl Disk {
    /// Returns `None` if no part has to stay free, or if the file system tells no size. Blocks.
    fn measure() -> Option<Disk> {
        let storage = lock(&STORAGE).clone()?;
        let system = rustix::fs::statvfs(storage).ok()?;
        (system.f_blocks > 0).then(|| Disk {
            bytes: system.f_blocks.saturating_mul(system.f_frsize),
            free_bytes: system.f_bavail.saturating_mul(system.f_frsize),
        })
    }

    /// Returns the limits of logs that have these sizes and least limits. Each keeps what it has or the limit of a small
    /// log, and gets an equal part of the remaining room. So one that grows gets more each time.
    fn limits(self, logs: &[(u64, u64)]) -> Vec<u64> {
        let small = (self.bytes / SMALL_PART).min(SMALL_BYTES_MAX);
        let sure = |(used, least): &(u64, u64)| small.max(*used).max(*least);
        let promised: u64 = logs.iter().map(|log| sure(log) - log.0).sum();
        let room = self
            .free_bytes
            .saturating_sub(self.bytes / FREE_PART + promised);
        let part = room / logs.len().max(1) as u64;
        logs.iter().map(|log| sure(log) + part).collect()
    }
}

/// The share of one log. When it is dropped, which must happen after the log is dropped, the other
/// logs get the space.
pub(crate) struct Share;

impl Drop for Share {
    fn drop(&mut self) {
        // An error can be ignored: the other logs already managed with less space.
        let _ = BUDGET.lock().map(|mut budget| budget.share());
    }
}

struct Budget {
    /// The disk space for all logs. `None`: there is no common limit, and each log has its own
    /// default.
    bytes: Option<u64>,
    /// The file system, if a part of it has to stay free.
    disk: Option<Disk>,
    logs: Vec<(Weak<Log>, Demand)>,
}

/// The disk space that a log asks for.
#[derive(Clone, Copy)]
enum Demand {
    /// The log has a limit of its own.
    Fixed { bytes: u64 },
    /// The log shares the space that the fixed limits leave.
    Shared {
        least_bytes: u64,
        adopted_bytes: u64,
    },
}

impl Budget {
    fn join(&mut self, log: &Arc<Log>, limits: &LogLimits) -> anyhow::Result<()> {
        let demand = match limits.max_bytes {
            Some(bytes) => Demand::Fixed { bytes },
            None => Demand::Shared {
                least_bytes: limits.least_bytes(),
                adopted_bytes: 0,
            },
        };
        self.logs.push((Arc::downgrade(log), demand));
        self.share().inspect_err(|_| drop(self.logs.pop()))
    }

    fn share(&mut self) -> anyhow::Result<()> {
        self.logs.retain(|(log, _)| log.strong_count() > 0);
        if self.bytes.is_none() && self.disk.is_none() {
            return Ok(());
        }
        let mut rest = self.bytes.unwrap_or(u64::MAX);
        let (mut sharing, mut sizes) = (Vec::new(), Vec::new());
        let mut least = 0;
        for (log, demand) in &self.logs {
            match *demand {
                Demand::Fixed { bytes } => rest = rest.saturating_sub(bytes),
                Demand::Shared {
                    least_bytes,
                    adopted_bytes,
                } => {
                    if let Some(log) = log.upgrade() {
                        sizes.push((log.stats().disk_bytes + adopted_bytes, least_bytes));
                        sharing.push(log);
                        least = least.max(least_bytes);
                    }
                }
            }
        }
        let share = rest / sharing.len().max(1) as u64;
        if share < least {
            bail!(
                "{} WALs share {} of --storage.max-size, and each needs at least {}: raise it, or lower segment_bytes",
                sharing.len(),
                ByteSize(rest),
                ByteSize(least),
            );
        }
        let on_disk = self.disk.map(|disk| disk.limits(&sizes));
        for (index, log) in sharing.iter().enumerate() {
            let limit = match self.bytes {
                Some(_) => share,
                None => MAX_BYTES.max(sizes[index].1),
            };
            log.set_max_bytes(on_disk.as_ref().map_or(limit, |all| all[index].min(limit)))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_is_a_size_or_a_share() {
        let check =
            |text: &str, expected| assert_eq!(text.parse::<MaxSize>().ok(), expected, "{text}");
        check("8GiB", Some(MaxSize::Bytes(8 << 30)));
        check("80%", Some(MaxSize::Percent(80)));
        check("0%", None);
        check("101%", None);
        check("much", None);
    }

    #[test]
    fn logs_leave_a_tenth_free_and_keep_what_they_have() {
        let check = |mib: u64, free_mib: u64, used_mib: &[u64], expected: &[u64]| {
            let disk = Disk {
                bytes: mib << 20,
                free_bytes: free_mib << 20,
            };
            let logs: Vec<_> = used_mib.iter().map(|used| (used << 20, 80 << 20)).collect();
            let limits: Vec<_> = disk.limits(&logs).iter().map(|bytes| bytes >> 20).collect();
            assert_eq!(limits, expected);
        };
        check(1000, 984, &[16], &[900]);
        check(1000, 968, &[16, 16], &[450, 450]);
        // The log of an endpoint that is away gets the room that the other one does not use.
        check(1000, 534, &[450, 16], &[635, 265]);
        check(1000, 164, &[820, 16], &[820, 80]);
        // Others have filled the disk.
        check(1000, 50, &[300, 16], &[300, 80]);
    }

    #[test]
    fn a_log_has_its_default_where_there_is_room_and_a_stated_limit_stays() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let open = |name| {
            let limits = alloy_wal::Options {
                segment_bytes: LogLimits::default().segment_bytes,
                ..Default::default()
            };
            Arc::new(Log::open(folder.path().join(name), limits).expect("opens"))
        };
        let (default, stated) = (open("default"), open("stated"));
        let own = LogLimits {
            max_bytes: Some(stated.max_bytes()),
            ..LogLimits::default()
        };
        let mut budget = Budget {
            bytes: None,
            disk: None,
            logs: Vec::new(),
        };
        budget.join(&default, &LogLimits::default()).expect("joins");
        budget.join(&stated, &own).expect("joins");
        let least = own.least_bytes();
        for (free_gib, expected) in [(50, MAX_BYTES), (5, least), (50, MAX_BYTES)] {
            budget.disk = Some(Disk {
                bytes: 100 << 30,
                free_bytes: free_gib << 30,
            });
            budget.share().expect("no size is stated");
            assert_eq!(
                (default.max_bytes(), Some(stated.max_bytes())),
                (expected, own.max_bytes)
            );
        }
    }

    #[test]
    fn logs_share_what_is_left_and_one_too_many_is_refused() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        let open = |name: &str| {
            let limits = alloy_wal::Options {
                segment_bytes: 1 << 20,
                max_bytes: 5 << 20,
                ..Default::default()
            };
            Arc::new(Log::open(folder.path().join(name), limits).expect("opens"))
        };
        let sharing = LogLimits {
            segment_bytes: 1 << 20,
            max_bytes: None,
            ..LogLimits::default()
        };
        let own = LogLimits {
            max_bytes: Some(6 << 20),
            ..sharing
        };
        let mut budget = Budget {
            bytes: Some(17 << 20),
            disk: None,
            logs: Vec::new(),
        };
        let share = |log: &Log| log.max_bytes() >> 20;

        let (first, second, third) = (open("first"), open("second"), open("third"));
        budget.join(&first, &sharing).expect("there is room");
        assert_eq!(share(&first), 17);
        budget.join(&second, &own).expect("there is room");
        assert_eq!(share(&first), 11);
        budget.join(&third, &sharing).expect("there is room");
        assert_eq!((share(&first), share(&third)), (5, 5));
        let error = budget
            .join(&open("fourth"), &sharing)
            .expect_err("there is no room")
            .to_string();
        assert!(
            error.starts_with(
                "3 WALs share 11MiB of --storage.max-size, and each needs at least 5MiB"
            ),
            "{error}"
        );

        drop(second);
        budget.share().expect("more than before");
        assert_eq!((share(&first), share(&third)), (8, 8));
    }
}
