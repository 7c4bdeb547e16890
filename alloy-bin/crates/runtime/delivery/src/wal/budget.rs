//! The disk space that all logs of the process may use together (`--storage.max-size`). It is
//! shared equally among the logs without a limit of their own, and is divided again each time a log
//! is opened or closed.

use std::path::Path;
use std::str::FromStr;
use std::sync::{Arc, Mutex, Weak};

use alloy_ownership::internal::lock;
use alloy_wal::Log;
use anyhow::{Context, bail};

use crate::LogLimits;
use alloy_config::ByteSize;

static BUDGET: Mutex<Budget> = Mutex::new(Budget {
    bytes: None,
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
pub fn limit_logs(size: MaxSize, storage: &Path) -> anyhow::Result<()> {
    limit_logs_on_volume(size, storage, u64::MAX)
}

/// Does the same as [`limit_logs`]. A percentage refers to the file system or to `volume_bytes`, whichever is smaller.
#[doc(hidden)]
pub fn limit_logs_on_volume(
    size: MaxSize,
    storage: &Path,
    volume_bytes: u64,
) -> anyhow::Result<()> {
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

/// Gives an open log its share, and updates the shares of the other logs.
pub(crate) fn join(log: &Arc<Log>, limits: &LogLimits) -> anyhow::Result<Share> {
    lock(&BUDGET).join(log, limits)?;
    Ok(Share)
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
    logs: Vec<(Weak<Log>, Demand)>,
}

/// The disk space that a log asks for.
#[derive(Clone, Copy)]
enum Demand {
    /// The log has a limit of its own.
    Fixed { bytes: u64 },
    /// The log shares the space that the fixed limits leave.
    Shared { least_bytes: u64 },
}

impl Budget {
    fn join(&mut self, log: &Arc<Log>, limits: &LogLimits) -> anyhow::Result<()> {
        let demand = match limits.max_bytes {
            Some(bytes) => Demand::Fixed { bytes },
            None => Demand::Shared {
                least_bytes: limits.least_bytes(),
            },
        };
        self.logs.push((Arc::downgrade(log), demand));
        self.share().inspect_err(|_| drop(self.logs.pop()))
    }

    fn share(&mut self) -> anyhow::Result<()> {
        let Some(bytes) = self.bytes else {
            return Ok(());
        };
        self.logs.retain(|(log, _)| log.strong_count() > 0);
        let mut rest = bytes;
        let mut sharing = Vec::new();
        let mut least = 0;
        for (log, demand) in &self.logs {
            match *demand {
                Demand::Fixed { bytes } => rest = rest.saturating_sub(bytes),
                Demand::Shared { least_bytes } => {
                    if let Some(log) = log.upgrade() {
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
        for log in &sharing {
            log.set_max_bytes(share)?;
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
