//! The members that this node saw last, saved for the next start: a node that finds none of them
//! then waits before it takes over all keys.
//!
//! While the node waits for the saved states of a member, a second file has the same members and the times of these waits.
//! The first file keeps the format that every release reads.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use alloy_cluster::membership::Hint;
use alloy_cluster::{Membership, NodeName};
use alloy_system::storage_watch::checked_in;
use alloy_system::{finished, spawn_blocking, storage};

/// The time for which saved waits count. Kubernetes waits up to 5 minutes before it restarts a container.
const WAITS_AGE_MAX: Duration = Duration::from_secs(6 * 60);

/// The file with the last view.
pub(crate) struct LastView {
    path: PathBuf,
}

impl LastView {
    pub(crate) fn new(path: PathBuf) -> Self {
        LastView { path }
    }

    /// Reads the file. The result has no members if the file is missing or damaged.
    pub(crate) fn read(&self) -> Hint {
        let effect = "this start does not wait for the members of the last run";
        let members = load(&self.path, effect).unwrap_or_default();
        let effect = "the wait for missing members begins anew";
        load(&waits_path(&self.path), effect)
            .filter(|waits| waits.without_waits() == members && are_waits_current(&self.path))
            .unwrap_or(members)
    }

    /// Writes the file whenever the members have changed. It keeps those whose saved states are `awaited`.
    pub(crate) async fn follow(
        self,
        membership: &dyn Membership,
        awaited: impl Fn() -> BTreeSet<NodeName>,
    ) {
        let write = |hint: Hint| {
            let path = self.path.clone();
            let write = move || {
                let write = || save(&path, &hint);
                checked_in(&path.with_file_name(""), "the list of members", 0, write).is_ok()
            };
            async { finished(spawn_blocking(write).await) }
        };
        self.read().follow_keeping(membership, awaited, write).await;
    }
}

fn waits_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".waits");
    name.into()
}

/// Returns false if an older version may have run since the waits were saved. It leaves them as they are, also if it meets
/// the members. A whole wait only delays lines, but one that is too short doubles them.
fn are_waits_current(path: &Path) -> bool {
    let written = |path: &Path| std::fs::metadata(path).and_then(|file| file.modified());
    let (Ok(members), Ok(waits)) = (written(path), written(&waits_path(path))) else {
        return false;
    };
    members <= waits && waits.elapsed().is_ok_and(|age| age < WAITS_AGE_MAX)
}

fn load(path: &Path, effect: &str) -> Option<Hint> {
    let decode = |bytes: Vec<u8>| {
        // Damaged bytes give a hint without members, or one with too few of them.
        Some(Hint::decode(&bytes)).filter(|hint| hint.encode() == bytes)
    };
    storage::load(path, effect, decode).ok().flatten()
}

fn save(path: &Path, hint: &Hint) -> std::io::Result<()> {
    let members = hint.without_waits();
    replace(path, &members.encode())?;
    if members != *hint {
        return replace(&waits_path(path), &hint.encode());
    }
    match std::fs::remove_file(waits_path(path)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Replaces the file without syncing it: losing it in a power loss is harmless.
fn replace(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    let next = path.with_extension("next");
    std::fs::write(&next, bytes)
        .and_then(|()| std::fs::rename(&next, path))
        .inspect_err(|_| {
            // The incomplete file is removed, because the disk may be full.
            let _ = std::fs::remove_file(&next);
        })
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloy_cluster::{Member, Node, View};

    fn hint(name: &str) -> Hint {
        let member = Member::new(Node::new(name, ([10, 0, 0, 1], 1).into()));
        Hint::of(&View::new(1, vec![member]), &"me".into())
    }

    #[test]
    fn the_waits_that_0_6_0_has_saved_are_read() {
        let fixture = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../../tests/fixtures/storage/0.6.0-waits/cluster-members");
        let [members, waits] =
            [fixture.clone(), waits_path(&fixture)].map(|path| std::fs::read(path).unwrap());
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster-members");
        std::fs::write(&path, &members).unwrap();
        std::fs::write(waits_path(&path), &waits).unwrap();
        let hint = LastView::new(path).read();
        assert_eq!(hint.encode(), waits);
        assert_eq!(hint.without_waits().encode(), members);
        assert_ne!(members, waits);
    }

    #[test]
    fn waits_survive_a_restart_in_a_file_of_their_own_until_the_members_change() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("cluster-members");
        let read = || LastView::new(path.clone()).read();
        let waiting = Hint::decode(&[&hint("a").encode()[..], &[42]].concat());
        assert_ne!(waiting, hint("a"));

        save(&path, &waiting).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), hint("a").encode());
        assert_eq!(read(), waiting);

        // An older version has written the same members since, or has had the time to meet them.
        let set_age = |path: &Path, age| {
            let file = std::fs::File::options().write(true).open(path).unwrap();
            file.set_modified(std::time::SystemTime::now() - age)
                .unwrap();
        };
        set_age(&waits_path(&path), WAITS_AGE_MAX / 2);
        assert_eq!(read(), hint("a"));
        set_age(&path, WAITS_AGE_MAX * 2);
        assert_eq!(read(), waiting);
        set_age(&waits_path(&path), WAITS_AGE_MAX);
        assert_eq!(read(), hint("a"));

        // An older version has met another member.
        save(&path, &waiting).unwrap();
        std::fs::write(&path, hint("b").encode()).unwrap();
        assert_eq!(read(), hint("b"));

        save(&path, &hint("a")).unwrap();
        assert_eq!(read(), hint("a"));
        assert!(!waits_path(&path).exists());
    }
}
