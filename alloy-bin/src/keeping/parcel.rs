//! A parcel: the files of an agent's components in one stream. Integers are little-endian.
//!
//! ```text
//! | length of the path (2) | path | length of the content (8) | content | ... | 0 (2) |
//! ```
//!
//! A parcel has no configuration, so that no agent runs what it has got from another one.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use anyhow::ensure;

/// The files beside the folders of the components that belong to their data.
const FILES: [&str; 2] = ["FORMAT", "writer-id"];
/// The beginnings of the folders that have configuration.
const CONFIGURATION: [&str; 2] = ["import.", "remotecfg"];
/// The folder in the storage into which a parcel is unpacked first.
const INCOMING: &str = ".incoming";

/// The files of a storage folder that make a parcel, each with its size.
pub(super) struct Contents {
    storage: PathBuf,
    files: Vec<(PathBuf, u64)>,
}

impl Contents {
    /// Lists the files. Links are left out, and so are files that go meanwhile.
    pub(super) fn list(storage: &Path) -> io::Result<Contents> {
        let (mut files, mut folders) = (Vec::new(), vec![PathBuf::new()]);
        while let Some(folder) = folders.pop() {
            let entries = match fs::read_dir(storage.join(&folder)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                entries => entries?,
            };
            for entry in entries {
                let entry = entry?;
                let path = folder.join(entry.file_name());
                match entry.metadata() {
                    Ok(found) if found.is_dir() && is_carried(&path.join("any")) => {
                        folders.push(path)
                    }
                    Ok(found) if found.is_file() && is_carried(&path) => {
                        files.push((path, found.len()))
                    }
                    _ => {}
                }
            }
        }
        Ok(Contents {
            storage: storage.to_owned(),
            files,
        })
    }

    /// Returns true if a file belongs to a WAL.
    pub(super) fn has_wal(&self) -> bool {
        self.files
            .iter()
            .any(|(path, _)| path.iter().any(|part| part == "wal"))
    }

    /// Returns the size of the parcel.
    pub(super) fn bytes(&self) -> u64 {
        let entry = |(path, bytes): &(PathBuf, u64)| 2 + path.as_os_str().len() as u64 + 8 + bytes;
        self.files.iter().map(entry).sum::<u64>() + 2
    }

    pub(super) fn write(&self, out: &mut (impl Write + ?Sized)) -> anyhow::Result<()> {
        for (path, bytes) in &self.files {
            let name = path.as_os_str().as_bytes();
            out.write_all(&u16::try_from(name.len())?.to_le_bytes())?;
            out.write_all(name)?;
            out.write_all(&bytes.to_le_bytes())?;
            copy_exactly(&mut File::open(self.storage.join(path))?, out, *bytes)?;
        }
        Ok(out.write_all(&[0; 2])?)
    }

    /// Removes the files. If the agent is started on this volume again, it takes its parcel back.
    pub(super) fn remove(&self) -> io::Result<()> {
        for (path, _) in &self.files {
            fs::remove_file(self.storage.join(path))?;
            // Only empty folders are removed.
            let folders = path
                .ancestors()
                .skip(1)
                .filter(|one| one.file_name().is_some());
            folders.for_each(|folder| _ = fs::remove_dir(self.storage.join(folder)));
        }
        Ok(())
    }
}

/// Reads a whole parcel, and then moves its files into the storage. Files that are there already stay.
pub(super) fn restore(input: &mut (impl Read + ?Sized), storage: &Path) -> anyhow::Result<()> {
    let incoming = storage.join(INCOMING);
    let restored = unpack(input, &incoming).and_then(|paths| {
        for path in paths.iter().filter(|path| !storage.join(path).exists()) {
            let to = storage.join(path);
            fs::create_dir_all(to.parent().unwrap_or(storage))?;
            fs::rename(incoming.join(path), to)?;
        }
        Ok(())
    });
    // The next parcel replaces what is left.
    let _ = fs::remove_dir_all(incoming);
    restored
}

/// Replaces a folder with the files of a parcel. Returns their paths.
pub(super) fn unpack(
    input: &mut (impl Read + ?Sized),
    folder: &Path,
) -> anyhow::Result<Vec<PathBuf>> {
    if folder.exists() {
        fs::remove_dir_all(folder)?;
    }
    let mut paths = Vec::new();
    loop {
        let mut name = vec![0; u16::from_le_bytes(read_array(input)?).into()];
        if name.is_empty() {
            return Ok(paths);
        }
        input.read_exact(&mut name)?;
        let path = PathBuf::from(OsStr::from_bytes(&name));
        ensure!(is_carried(&path), "a parcel may not have the file {path:?}");
        let to = folder.join(&path);
        fs::create_dir_all(to.parent().unwrap_or(folder))?;
        let mut file = File::create_new(to)?;
        let bytes = u64::from_le_bytes(read_array(input)?);
        copy_exactly(input, &mut file, bytes)?;
        file.sync_data()?;
        paths.push(path);
    }
}

pub(super) fn copy_exactly(
    from: &mut (impl Read + ?Sized),
    to: &mut (impl Write + ?Sized),
    bytes: u64,
) -> anyhow::Result<()> {
    let copied = io::copy(&mut from.take(bytes), to)?;
    ensure!(
        copied == bytes,
        "a file ends after {copied} of {bytes} bytes"
    );
    Ok(())
}

fn read_array<const N: usize>(input: &mut (impl Read + ?Sized)) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes).map(|()| bytes)
}

/// Returns true if a file with this path in the storage belongs into a parcel. The folder of a component has its ID, such as
/// `loki.write.default`.
fn is_carried(path: &Path) -> bool {
    let is_data = |part: Component<'_>| {
        let name = part.as_os_str().as_bytes();
        let is_configuration = CONFIGURATION
            .iter()
            .any(|start| name.starts_with(start.as_bytes()));
        matches!(part, Component::Normal(_)) && !is_configuration
    };
    let mut parts = path.iter().map(OsStr::to_string_lossy);
    match (parts.next(), parts.next()) {
        (Some(file), None) => FILES.contains(&&*file),
        (Some(top), Some(_)) => {
            top.contains('.') && !top.starts_with('.') && path.components().all(is_data)
        }
        (None, _) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CARRIED: [&str; 3] = [
        "FORMAT",
        "loki.write.a/wal/b/1.wal",
        "mine.a/loki.source.file.a/positions",
    ];
    const LEFT: [&str; 5] = [
        "config.alloy",
        ".kept/1",
        "lost+found/a",
        "import.git.a/b",
        "mine.a/import.git.b/c",
    ];

    fn parcel(old: &Path) -> (Contents, Vec<u8>) {
        for path in CARRIED.iter().chain(&LEFT) {
            fs::create_dir_all(old.join(path).parent().unwrap()).unwrap();
            fs::write(old.join(path), path).unwrap();
        }
        let (contents, mut bytes) = (Contents::list(old).unwrap(), Vec::new());
        contents.write(&mut bytes).unwrap();
        assert_eq!(bytes.len() as u64, contents.bytes());
        (contents, bytes)
    }

    #[test]
    fn the_data_of_components_moves_and_all_else_stays() {
        let (old, new) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (contents, bytes) = parcel(old.path());
        contents.remove().unwrap();
        restore(&mut &bytes[..], new.path()).unwrap();
        for (paths, there, gone) in [(&CARRIED[..], &new, &old), (&LEFT[..], &old, &new)] {
            for path in paths {
                assert_eq!(fs::read_to_string(there.path().join(path)).unwrap(), *path);
                assert!(!gone.path().join(path).exists(), "{path}");
            }
        }
    }

    #[test]
    fn a_cut_parcel_or_one_with_a_foreign_path_leaves_nothing() {
        let (old, new) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (_, bytes) = parcel(old.path());
        let mut bad: Vec<_> = (0..bytes.len())
            .step_by(7)
            .map(|end| bytes[..end].to_vec())
            .collect();
        let outside = new.path().join("a.b/c");
        for path in [
            "../a.b/c",
            "a.b/../../../c",
            outside.to_str().unwrap(),
            "config.alloy",
        ] {
            bad.push([&[path.len() as u8, 0], path.as_bytes(), &[0; 10]].concat());
        }
        let storage = new.path().join("storage");
        fs::create_dir(&storage).unwrap();
        for bytes in bad {
            assert!(restore(&mut &bytes[..], &storage).is_err());
            assert_eq!(fs::read_dir(&storage).unwrap().count(), 0);
            assert_eq!(fs::read_dir(new.path()).unwrap().count(), 1);
        }
    }
}
