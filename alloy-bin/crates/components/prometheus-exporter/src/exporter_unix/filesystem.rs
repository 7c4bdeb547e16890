//! The collector for the usage of file systems. If one does not respond, such as NFS without its
//! server, this blocks a thread but not the scrape.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use rustix::fs::{StatFs, statfs};

use super::host::{Host, Metric, gauge, malformed, read};
use alloy_formats::telemetry::Page;

#[derive(Debug, Clone, Default)]
struct Mount {
    device: String,
    point: String,
    fs_type: String,
    /// The numbers of the device: `MAJOR:MINOR`.
    numbers: String,
    is_read_only: bool,
}

/// The usage of a file system, or the text of the label `device_error`.
type Usage = Result<StatFs, String>;

const TIMEOUT: &str = "mountpoint timeout";

/// A function that returns the usage of the file system at a mount point.
type Ask = dyn Fn(&str) -> Usage + Send + Sync;

type Stuck = Arc<Mutex<BTreeSet<String>>>;

pub(super) fn filesystem(host: &Host, page: &mut Page) -> io::Result<()> {
    let timeout = host.arguments.filesystem.mount_timeout;
    let root = host.arguments.rootfs_path.clone();
    let ask = move |point: &str| statfs(root.join(point.trim_start_matches('/'))).map_err(describe);
    ask_all(
        mounts(host)?,
        &host.stuck,
        timeout,
        Arc::new(ask),
        |mount, stats| put(page, mount, stats),
    )
}

/// Returns an error as Go writes it: `permission denied`.
fn describe(error: rustix::io::Errno) -> String {
    let text = error.to_string().to_lowercase();
    text.split(" (os error")
        .next()
        .unwrap_or_default()
        .to_owned()
}

/// Reads the usage of all mounts with one thread. If the thread hangs, it is left behind with that
/// mount, and a new thread continues with the others. The mount is not read again until its thread
/// has returned.
fn ask_all(
    mut left: Vec<Mount>,
    stuck: &Stuck,
    timeout: Duration,
    ask: Arc<Ask>,
    mut take: impl FnMut(&Mount, Usage),
) -> io::Result<()> {
    for mount in left.extract_if(.., |mount| lock(stuck).contains(&mount.point)) {
        take(&mount, Err(TIMEOUT.to_owned()));
    }
    while !left.is_empty() {
        let (answer, answers) = mpsc::channel();
        let (ask, stuck_too, points) = (ask.clone(), stuck.clone(), left.clone());
        thread::Builder::new()
            .name("statfs".to_owned())
            .spawn(move || {
                for mount in points {
                    let stats = ask(&mount.point);
                    // The lock is held while sending, so that both threads agree on whether the mount
                    // has timed out.
                    let mut stuck = lock(&stuck_too);
                    if stuck.remove(&mount.point) {
                        tracing::info!(mountpoint = mount.point, "a file system answers again");
                        return;
                    }
                    if answer.send(stats).is_err() {
                        return;
                    }
                }
            })?;
        let mut answered = 0;
        for mount in &left {
            answered += 1;
            match answers.recv_timeout(timeout) {
                Ok(stats) => take(mount, stats),
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(io::Error::other("the thread is gone"));
                }
                Err(RecvTimeoutError::Timeout) => {
                    let mut stuck = lock(stuck);
                    if let Ok(stats) = answers.try_recv() {
                        take(mount, stats);
                        continue;
                    }
                    stuck.insert(mount.point.clone());
                    tracing::warn!(mountpoint = mount.point, "a file system does not answer");
                    take(mount, Err(TIMEOUT.to_owned()));
                    break;
                }
            }
        }
        left.drain(..answered);
    }
    Ok(())
}

fn lock(stuck: &Stuck) -> MutexGuard<'_, BTreeSet<String>> {
    stuck.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the selected mounts without duplicates. They are those of the init process, which in a
/// container are the host's.
fn mounts(host: &Host) -> io::Result<Vec<Mount>> {
    let options = &host.arguments.filesystem;
    let file = match read(&host.proc("1/mountinfo")) {
        // The init process may be hidden.
        Err(error)
            if matches!(
                error.kind(),
                ErrorKind::NotFound | ErrorKind::PermissionDenied
            ) =>
        {
            read(&host.proc("self/mountinfo"))
        }
        file => file,
    }?;
    let root = host.arguments.rootfs_path.to_string_lossy();
    let (mut mounts, mut seen) = (Vec::new(), BTreeSet::new());
    for line in file.lines() {
        // 36 35 98:0 /root /point rw,noatime master:1 - ext3 /dev/sda1 rw,errors=continue
        let (own, of_file_system) = line.split_once(" - ").ok_or_else(|| malformed(line))?;
        let own: Vec<&str> = own.split(' ').collect();
        let of_file_system: Vec<&str> = of_file_system.split(' ').collect();
        let (&[_, _, numbers, _, point, flags, ..], &[fs_type, device, shared_flags, ..]) =
            (&own[..], &of_file_system[..])
        else {
            return Err(malformed(line));
        };
        let point = point.replace("\\040", " ").replace("\\011", "\t");
        let point = match point.strip_prefix(root.trim_end_matches('/')) {
            Some("") => "/".to_owned(),
            Some(inside) if inside.starts_with('/') => inside.to_owned(),
            _ => point,
        };
        let is_shown = options.mount_points.shows(&point) && options.fs_types.shows(fs_type);
        if is_shown && seen.insert((device.to_owned(), point.clone(), fs_type.to_owned())) {
            let mut flags = flags.split(',').chain(shared_flags.split(','));
            let is_read_only = flags.any(|flag| matches!(flag, "ro" | "emergency_ro"));
            mounts.push(Mount {
                device: device.to_owned(),
                point,
                fs_type: fs_type.to_owned(),
                numbers: numbers.to_owned(),
                is_read_only,
            });
        }
    }
    Ok(mounts)
}

fn put(page: &mut Page, mount: &Mount, stats: Usage) {
    let mut labels = vec![
        ("device", mount.device.as_str()),
        ("mountpoint", &mount.point),
        ("fstype", &mount.fs_type),
    ];
    if let Err(error) = &stats {
        labels.push(("device_error", error));
    }
    let error = gauge(
        "node_filesystem_device_error",
        "1 if the file system's usage could not be read.",
    );
    error.put(page, &labels, f64::from(stats.is_err()));
    let read_only = gauge(
        "node_filesystem_readonly",
        "1 if the file system is mounted read-only.",
    );
    read_only.put(page, &labels, f64::from(mount.is_read_only));
    let Ok(stats) = &stats else { return };
    let (major, minor) = mount.numbers.split_once(':').unwrap_or_default();
    let info = gauge(
        "node_filesystem_mount_info",
        "Always 1; the labels have the numbers of the mounted device.",
    );
    info.put(
        page,
        &[labels[0], ("major", major), ("minor", minor), labels[1]],
        1.0,
    );
    let block = stats.f_bsize as f64;
    #[rustfmt::skip]
    let table: [(Metric, f64); 5] = [
        (gauge("node_filesystem_size_bytes", "Capacity of the file system in bytes."), stats.f_blocks as f64 * block),
        (gauge("node_filesystem_free_bytes", "Unused bytes, with those reserved for root."), stats.f_bfree as f64 * block),
        (gauge("node_filesystem_avail_bytes", "Unused bytes that every user may fill."), stats.f_bavail as f64 * block),
        (gauge("node_filesystem_files", "Inodes that the file system can hold."), stats.f_files as f64),
        (gauge("node_filesystem_files_free", "Inodes that are unused."), stats.f_ffree as f64),
    ];
    for (metric, value) in table {
        metric.put(page, &labels, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One of three mounts hangs. The first scrape returns the other two, and an error for this
    /// one. The next scrape does not wait for it. Once the mount responds, it is read again.
    #[test]
    fn a_mount_that_hangs_costs_one_timeout_and_comes_back() {
        let mounts: Vec<Mount> = ["/a", "/stuck", "/z"]
            .map(|point| Mount {
                point: point.to_owned(),
                ..Mount::default()
            })
            .into();
        let (release, wait) = mpsc::channel::<()>();
        let wait = Mutex::new(wait);
        let ask = Arc::new(move |point: &str| {
            if point == "/stuck" {
                let _ = wait.lock().unwrap().recv();
            }
            statfs("/").map_err(describe)
        });
        let stuck = Stuck::default();
        let answered = |timeout| {
            let mut seen = Vec::new();
            ask_all(
                mounts.clone(),
                &stuck,
                timeout,
                ask.clone(),
                |mount, stats| {
                    seen.push((mount.point.clone(), stats.is_ok()));
                },
            )
            .unwrap();
            seen.sort();
            seen.into_iter()
                .map(|(_, is_there)| is_there)
                .collect::<Vec<_>>()
        };
        assert_eq!(answered(Duration::from_millis(200)), [true, false, true]);
        // The mount that hangs is skipped, so this timeout is never reached.
        assert_eq!(answered(Duration::from_secs(3600)), [true, false, true]);
        drop(release);
        while lock(&stuck).contains("/stuck") {
            thread::yield_now();
        }
        assert_eq!(answered(Duration::from_secs(3600)), [true, true, true]);
    }
}
