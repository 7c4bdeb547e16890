//! The folder of `--storage.path`. Only one agent uses it at a time, and only the agent's user can
//! read its content.
//!
//! The folder holds telemetry that is not delivered yet, including lines of files that not every
//! user may read. So everything is created without rights for other users (0700, 0600), and files
//! of earlier versions lose these rights at the start. A folder that has its group's rights and the
//! setgid bit is shared with the group on purpose, like volumes with `fsGroup` in Kubernetes: there
//! the group keeps its rights.
//!
//! The content has a format number, [`FORMAT_READ`]. An agent that writes anything that the previous
//! format does not have writes its own number to the file `FORMAT` first. An older agent then
//! refuses the folder instead of dropping what it cannot read.
//!
//! A damaged file never stops the agent. Its reader calls `load`, or `repair` if a part of it is
//! intact. Both keep the file as `NAME.damaged` and log one warning.

use std::fs::{self, File, Metadata, OpenOptions, Permissions, TryLockError};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::process::{geteuid, umask};

const LOCK: &str = ".lock";
pub(crate) const PROBE: &str = ".writable";
/// Reserved space. A start on a full volume frees it for the files that it has to create, such as
/// the log of a new endpoint: only a running agent can deliver data and thereby free more space.
const RESERVE: &str = ".reserve";
const RESERVE_BYTES: usize = 1 << 20;
/// The space that is needed to open a new log.
const PROBE_BYTES: usize = 64 << 10;

/// Holds the ID with which the agent names itself to a configuration server, as in Alloy.
pub const SEED: &str = "alloy_seed.json";

/// Holds the format number, and on further lines text for people. A folder without it has format 1.
const FORMAT: &str = "FORMAT";
/// The newest format of the folder that this agent reads.
const FORMAT_READ: u32 = 2;

/// The end of the names under which damaged files are kept.
const DAMAGED: &str = ".damaged";

/// The rights of other users, and those of the group.
const OTHERS: u32 = 0o007;
const GROUP: u32 = 0o070;
/// The mode bits of a folder whose new files get its group, which may read them.
const SHARED_WITH_GROUP: u32 = 0o2050;

/// Names of components begin with one of these, and so do the names of their folders.
const NAMESPACES: [&str; 7] = [
    "discovery.",
    "import.git.",
    "local.",
    "loki.",
    "otelcol.",
    "prometheus.",
    "remotecfg",
];

/// The most levels of folders: a component in a module in a module, its log, a signal.
const DEPTH_MAX: usize = 16;

/// Returns true if an agent has used this folder for its storage.
pub fn was_used(path: &Path) -> bool {
    let is_ours = |name: &str| {
        name == LOCK
            || NAMESPACES
                .iter()
                .any(|namespace| name.starts_with(namespace))
    };
    fs::read_dir(path)
        .into_iter()
        .flatten()
        .flatten()
        .any(|entry| is_ours(&entry.file_name().to_string_lossy()))
}

/// Creates the folder, tests that it is writable (better now than at the first batch), and removes
/// the rights of other users. No other agent can use the folder while the returned file is open:
/// two agents would overwrite each other's positions.
pub fn open(path: &Path) -> anyhow::Result<File> {
    let of = || format!("cannot write to {} (--storage.path)", path.display());
    let withheld = withheld(path);
    // This applies to every file and folder that the agent creates from now on.
    let before = umask(Mode::from_raw_mode(withheld));
    umask(before | Mode::from_raw_mode(withheld));
    fs::create_dir_all(path).with_context(of)?;
    let lock = File::options()
        .create(true)
        .append(true)
        .open(path.join(LOCK))
        .with_context(of)?;
    match lock.try_lock() {
        Ok(()) => {}
        Err(TryLockError::WouldBlock) => {
            bail!("another agent is using {} (--storage.path)", path.display())
        }
        Err(TryLockError::Error(error)) => {
            return Err(error).with_context(|| format!("cannot lock {}", path.display()));
        }
    }
    check_format(path)?;
    let probe = path.join(PROBE);
    let written = fs::write(&probe, vec![0; PROBE_BYTES]);
    let removed = fs::remove_file(&probe);
    match written.and(removed) {
        // The agent still delivers the data in its logs, and that frees space.
        Err(error) if is_full(&error) => {
            tracing::warn!(storage = %path.display(), %error, "the volume is full; new data is refused until it has room");
            // The file may be missing.
            let _ = fs::remove_file(path.join(RESERVE));
        }
        written => {
            written.with_context(of)?;
            keep_reserve(&path.join(RESERVE));
        }
    }
    let left = withhold(path, withheld);
    if let Some(first) = left.first() {
        tracing::warn!(problem = false,
            count = left.len(),
            first = %first.display(),
            "other users can read the storage folder, and the agent may not change its permissions"
        );
    }
    Ok(lock)
}

/// Notes that the folder has records of format 2, which refer to one another: agents that read only
/// format 1 then refuse it. `inside` is a path in the folder of `--storage.path`.
pub fn raise_format(inside: &Path) -> anyhow::Result<()> {
    // The folder of an agent has its lock. Tests and other programs may use a part of it alone.
    let Some(path) = inside.ancestors().find(|path| path.join(LOCK).exists()) else {
        return Ok(());
    };
    let file = path.join(FORMAT);
    let text = format!(
        "{FORMAT_READ}\nThe agent refuses this folder if it reads only formats below this number.\n"
    );
    if fs::read_to_string(&file).is_ok_and(|found| found == text) {
        return Ok(());
    }
    match replace(&file, |file| file.write_all(text.as_bytes())) {
        // The logs themselves have a format number, too. Data is delivered from a full volume.
        Err(error) if is_full(&error) => Ok(()),
        written => written.with_context(|| format!("cannot write {}", file.display())),
    }
}

/// Refuses a folder that a newer agent has written. If the number is damaged, the agent goes on: the
/// logs have their own numbers, and the file is written again when a log needs it.
fn check_format(path: &Path) -> anyhow::Result<()> {
    let file = path.join(FORMAT);
    let number = |bytes: Vec<u8>| {
        let text = encoding_rs::UTF_8.decode(&bytes).0;
        let line = text.lines().next()?;
        line.trim().parse::<u32>().ok()
    };
    match load(&file, "the formats of the WALs are checked instead", number) {
        Ok(Some(format)) if format > FORMAT_READ => bail!(
            "{} (--storage.path) was written by a newer version of the agent: it has format {format}, and this version reads \
             formats up to {FORMAT_READ}. Start the newer version again. If you must go back, give this version another \
             folder; the data that waits in the old one is sent when the newer version runs again",
            path.display()
        ),
        Err(error) if error.kind() != io::ErrorKind::InvalidData => {
            Err(error).with_context(|| format!("cannot read {}", file.display()))
        }
        _ => Ok(()),
    }
}

/// Reserves space that a later start may need. Without the reserve, that start has only the free
/// space, and the next start tries again.
fn keep_reserve(path: &Path) {
    let is_there = fs::metadata(path).is_ok_and(|reserve| reserve.len() == RESERVE_BYTES as u64);
    if !is_there && let Err(error) = replace(path, |file| file.write_all(&vec![0; RESERVE_BYTES])) {
        tracing::debug!(%error, "no space is kept for a start on a full volume");
    }
}

/// Replaces a file; creates its folder if it is missing. After a crash at any point, either the old
/// file or the new one is there. Blocks.
///
/// # Errors
/// Returns the system's error. The old file is unchanged then, and the incomplete new one is removed.
pub fn replace(path: &Path, write: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let folder = path.parent().unwrap_or(Path::new("."));
    fs::create_dir_all(folder)?;
    let temporary = with_suffix(path, ".new");
    let written = File::create(&temporary).and_then(|mut file| {
        write(&mut file)?;
        file.sync_all()
    });
    written
        .and_then(|()| fs::rename(&temporary, path))
        .inspect_err(|_| {
            // If this fails as well, the next attempt overwrites the file.
            let _ = fs::remove_file(&temporary);
        })?;
    // The new name is durable only after its folder is synced.
    File::open(folder)?.sync_all()
}

/// Reads and decodes a file; `None` if it is missing. If `decode` refuses the file or the disk cannot
/// read it, it is moved aside. `effect` tells the user what follows without the file. Blocks.
///
/// # Errors
/// `InvalidData` if the file was damaged, or the system's error. Both are logged already.
pub fn load<T>(
    path: &Path,
    effect: &str,
    decode: impl FnOnce(Vec<u8>) -> Option<T>,
) -> io::Result<Option<T>> {
    let Some(bytes) = read(path, effect)? else {
        return Ok(None);
    };
    decode(bytes).map(Some).ok_or_else(|| discard(path, effect))
}

/// Keeps and reports a damaged file, and replaces it by its intact part, or removes it if that is
/// empty. Blocks.
pub fn repair(path: &Path, intact: &[u8], effect: &str) {
    // After a failure the file stays as it is, and the next start tries again.
    if keep_damaged(path, effect).is_ok() {
        let _ = match intact {
            [] => fs::remove_file(path),
            _ => replace(path, |file| file.write_all(intact)),
        };
    }
}

/// Keeps and reports a damaged file that the caller is about to replace. Blocks.
///
/// # Errors
/// The file cannot be kept. This is logged already.
pub fn keep_damaged(path: &Path, effect: &str) -> io::Result<()> {
    report_damage(path, effect);
    keep(path).inspect_err(|error| {
        tracing::warn!(file = %path.display(), %error, "cannot keep a copy of the damaged file");
    })
}

/// Reports a damaged file that needs no copy, or has one already.
pub fn report_damage(path: &Path, effect: &str) {
    tracing::warn!(file = %path.display(), effect, "a file in the storage folder is damaged");
}

fn read(path: &Path, effect: &str) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) if Errno::from_io_error(&error) == Some(Errno::IO) => Err(discard(path, effect)),
        Err(error) => {
            tracing::warn!(file = %path.display(), %error, effect, "cannot read a file in the storage folder");
            Err(error)
        }
    }
}

/// Moves a damaged file aside, and returns the error that says so.
fn discard(path: &Path, effect: &str) -> io::Error {
    repair(path, &[], effect);
    let message = format!("{} is damaged", path.display());
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// Gives a file the second name `NAME.damaged`, or `NAME.HASH.damaged` if another file has that name.
/// A file of zeros holds no data, and is not kept.
fn keep(path: &Path) -> io::Result<()> {
    let bytes = fs::read(path).ok();
    let is_blank = |bytes: &Vec<u8>| bytes.iter().all(|byte| *byte == 0);
    if bytes.as_ref().is_some_and(is_blank) {
        return Ok(());
    }
    // Files that cannot be read differ in their inodes.
    let inode = bytes.is_none().then_some(fs::metadata(path)?.ino());
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((&bytes, inode));
    let mut kept = with_suffix(path, DAMAGED);
    if kept.exists() && (bytes.is_none() || fs::read(&kept).ok() != bytes) {
        kept = with_suffix(path, &format!(".{hash:016x}{DAMAGED}"));
    }
    if kept.exists() {
        return Ok(());
    }
    // A link needs no space, but not every file system has links.
    fs::hard_link(path, &kept).or_else(|error| match &bytes {
        Some(bytes) => replace(&kept, |file| file.write_all(bytes)),
        None => Err(error),
    })
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// True if the disk is full, or the agent's quota is used up.
fn is_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Returns the rights that only the agent's user gets in this folder. If the folder does not exist
/// yet, its nearest existing parent decides.
fn withheld(path: &Path) -> u32 {
    let nearest = path
        .ancestors()
        .find_map(|folder| fs::metadata(folder).ok());
    let is_shared =
        nearest.is_some_and(|folder| folder.mode() & SHARED_WITH_GROUP == SHARED_WITH_GROUP);
    if is_shared { OTHERS } else { OTHERS | GROUP }
}

/// Removes these rights from everything that the agent has created in its folder, and from the
/// folder itself unless it holds files of others. Returns the paths that other users can still
/// access, because they belong to another user.
fn withhold(path: &Path, rights: u32) -> Vec<PathBuf> {
    let mut left = Vec::new();
    let Ok(entries) = fs::read_dir(path) else {
        return left;
    };
    let (own, foreign): (Vec<PathBuf>, Vec<PathBuf>) = entries
        .flatten()
        .map(|entry| entry.path())
        .partition(|entry| is_own(entry, DEPTH_MAX));
    own.iter()
        .for_each(|entry| withhold_below(entry, rights, DEPTH_MAX, &mut left));
    if foreign.iter().all(|entry| entry.ends_with("lost+found")) {
        // If the agent may not change the folder's mode, the modes of the files inside protect them.
        let _ = withhold_one(path, rights);
    }
    left
}

/// True if the agent has created this path. The name decides, or for a module's folder, its content.
fn is_own(path: &Path, depth: usize) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let is_known = [LOCK, PROBE, FORMAT, SEED].contains(&&*name)
        || name.ends_with(DAMAGED) && (name.starts_with(FORMAT) || name.starts_with(SEED))
        || name.starts_with(RESERVE)
        || name.starts_with("cluster-members");
    let is_folder = || fs::symlink_metadata(path).is_ok_and(|entry| entry.is_dir());
    let is_module = || {
        let mut entries = fs::read_dir(path)
            .into_iter()
            .flatten()
            .flatten()
            .peekable();
        depth > 0
            && entries.peek().is_some()
            && entries.all(|entry| is_own(&entry.path(), depth - 1))
    };
    is_known
        || is_folder()
            && (NAMESPACES
                .iter()
                .any(|namespace| name.starts_with(namespace))
                || is_module())
}

/// Removes the rights from a folder's content before the folder itself. So a folder that has lost
/// its rights has only protected content, and later starts can skip it.
fn withhold_below(path: &Path, rights: u32, depth: usize, left: &mut Vec<PathBuf>) {
    let Ok(entry) = fs::symlink_metadata(path) else {
        return;
    };
    if entry.is_symlink() || entry.mode() & rights == 0 {
        return;
    }
    if entry.is_dir() && depth > 0 {
        for entry in fs::read_dir(path).into_iter().flatten().flatten() {
            withhold_below(&entry.path(), rights, depth - 1, left);
        }
    }
    if withhold_one(path, rights).is_err() {
        left.push(path.to_owned());
    }
}

/// Removes the rights from one path. Fails if it belongs to another user, or if the file system has
/// no rights.
fn withhold_one(path: &Path, rights: u32) -> io::Result<()> {
    // The file is opened first, so that nobody can replace it by a link in the meantime.
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits() as i32;
    let file = OpenOptions::new()
        .read(true)
        .custom_flags(flags)
        .open(path)?;
    let is_mine = |entry: &Metadata| entry.uid() == geteuid().as_raw();
    let entry = file.metadata()?;
    if entry.mode() & rights == 0 {
        return Ok(());
    }
    if !is_mine(&entry) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    file.set_permissions(Permissions::from_mode(entry.mode() & 0o7777 & !rights))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().mode() & 0o7777
    }

    /// Creates a storage folder as earlier versions did.
    fn storage() -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        let log = folder
            .path()
            .join("prometheus.remote_write.default/wal/endpoint");
        let module = folder.path().join("import.pods/loki.source.file.app");
        for folder in [&log, &module] {
            fs::create_dir_all(folder).unwrap();
        }
        for file in [
            log.join("CURSORS"),
            module.join("bookmarks.json"),
            folder.path().join(LOCK),
        ] {
            fs::write(&file, "").unwrap();
            fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        }
        for path in all(folder.path()).into_iter().filter(|path| path.is_dir()) {
            fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
        }
        folder
    }

    fn all(path: &Path) -> Vec<PathBuf> {
        let below = fs::read_dir(path)
            .into_iter()
            .flatten()
            .flat_map(|entry| all(&entry.unwrap().path()));
        below.chain([path.to_owned()]).collect()
    }

    #[test]
    fn what_is_there_loses_the_rights_of_others() {
        let folder = storage();
        assert_eq!(withheld(folder.path()), 0o077);
        assert_eq!(withhold(folder.path(), 0o077), Vec::<PathBuf>::new());
        for path in all(folder.path()) {
            assert_eq!(
                mode(&path),
                if path.is_dir() { 0o700 } else { 0o600 },
                "{}",
                path.display()
            );
        }
    }

    #[test]
    fn a_file_that_cannot_be_replaced_stays_and_its_successor_takes_no_space() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("not/there/yet");
        let write = |text: &'static str| move |file: &mut File| file.write_all(text.as_bytes());
        replace(&path, write("old")).unwrap();
        let full = replace(&path, |file| {
            file.write_all(b"n")?;
            Err(io::ErrorKind::StorageFull.into())
        });
        assert!(is_full(&full.unwrap_err()));
        assert_eq!(fs::read_to_string(&path).unwrap(), "old");
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
        replace(&path, write("new")).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), "new");
    }

    #[test]
    fn a_folder_of_a_newer_agent_is_refused_and_stays_as_it_is() {
        let folder = tempfile::tempdir().unwrap();
        let check = |text: &str| {
            fs::write(folder.path().join(FORMAT), text).unwrap();
            check_format(folder.path()).map_err(|error| error.to_string())
        };
        assert!(
            check_format(folder.path()).is_ok(),
            "without the file, the folder has format 1"
        );
        assert_eq!(check("1"), Ok(()));
        assert_eq!(check("1\r\nwritten by alloy 0.2.0\r\n"), Ok(()));
        let refused = check("3\n").unwrap_err();
        assert!(
            refused.contains("it has format 3, and this version reads formats up to 2"),
            "{refused}"
        );
        assert!(check("\u{feff}3\r\n").is_err());
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
        for damaged in ["", "\0\0\0", "\nThe agent"] {
            assert_eq!(check(damaged), Ok(()), "{damaged:?}");
        }
    }

    #[test]
    fn each_damaged_file_is_kept_once_unless_it_is_blank() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("number");
        let number = |bytes| String::from_utf8(bytes).ok()?.parse::<u32>().ok();
        for damaged in ["", "\0\0", "one", "one", "two", "two", "three"] {
            fs::write(&path, damaged).unwrap();
            let error = load(&path, "none", number).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData);
            assert_eq!(load(&path, "none", number).unwrap(), None);
        }
        fs::write(&path, "4x").unwrap();
        repair(&path, b"4", "none");
        assert_eq!(load(&path, "none", number).unwrap(), Some(4));
        let read = |path| fs::read_to_string(path).ok();
        let mut texts: Vec<String> = all(folder.path()).into_iter().filter_map(read).collect();
        texts.sort();
        assert_eq!(texts, ["4", "4x", "one", "three", "two"]);
        assert_eq!(read(folder.path().join("number.damaged")).unwrap(), "one");
    }

    #[test]
    fn a_log_with_references_raises_the_format_of_its_folder() {
        let folder = storage();
        let log = folder
            .path()
            .join("prometheus.remote_write.default/wal/endpoint");
        raise_format(&log).unwrap();
        let text = fs::read_to_string(folder.path().join(FORMAT)).unwrap();
        assert!(text.starts_with("2\n"), "{text}");
        assert!(check_format(folder.path()).is_ok());
        raise_format(&log).unwrap();
        fs::remove_file(folder.path().join(LOCK)).unwrap();
        fs::remove_file(folder.path().join(FORMAT)).unwrap();
        raise_format(&log).unwrap();
        assert!(!folder.path().join(FORMAT).exists(), "no agent's folder");
    }

    #[test]
    fn a_group_that_shares_the_folder_keeps_its_rights() {
        let folder = storage();
        fs::set_permissions(folder.path(), Permissions::from_mode(0o2775)).unwrap();
        assert_eq!(withheld(folder.path()), 0o007);
        withhold(folder.path(), 0o007);
        assert_eq!(mode(folder.path()), 0o2770);
        assert_eq!(
            mode(
                &folder
                    .path()
                    .join("import.pods/loki.source.file.app/bookmarks.json")
            ),
            0o640
        );
    }

    #[test]
    fn what_is_not_the_agents_stays_as_it_is() {
        let folder = storage();
        let others = folder.path().join("www.example.com");
        fs::create_dir(&others).unwrap();
        fs::write(others.join("index.html"), "").unwrap();
        fs::set_permissions(&others, Permissions::from_mode(0o755)).unwrap();
        std::os::unix::fs::symlink(&others, folder.path().join("loki.source.file.link")).unwrap();
        withhold(folder.path(), 0o077);
        assert_eq!([mode(folder.path()), mode(&others)], [0o755, 0o755]);
        assert_eq!(
            mode(&folder.path().join("prometheus.remote_write.default")),
            0o700
        );
    }
}
