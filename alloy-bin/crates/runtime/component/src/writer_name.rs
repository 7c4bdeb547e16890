//! [`WriterName`]: the name of this agent in the labels of its totals. Two agents that write totals to one series make it
//! jump between them, which queries take for resets.

use std::io::Write as _;
use std::path::Path;
use std::sync::OnceLock;

use alloy_formats::telemetry::random;
use alloy_ownership::Ownership;
use alloy_system::storage;

/// The file in the storage folder that has the ID, as hexadecimal digits.
const ID_FILE: &str = "writer-id";
const ID_DIGITS: usize = 8;

/// A name that no other agent has, and that stays the same after a restart.
#[derive(Default)]
pub struct WriterName(OnceLock<String>);

impl WriterName {
    /// Returns the name of this agent. Unless another one was set, it is the node's name.
    pub fn of(ownership: &Ownership) -> String {
        let name = ownership.shared::<WriterName>();
        name.0.get().cloned().unwrap_or_else(|| ownership.me())
    }

    /// Puts the name of the cluster in front of the node's name. Only the first name that is set counts.
    pub fn set_in_cluster(ownership: &Ownership, cluster: &str) {
        let name = ownership.shared::<WriterName>();
        name.0
            .get_or_init(|| format!("{cluster}/{}", ownership.me()));
    }

    /// Adds the ID of the storage folder to the node's name. This is for agents whose names nobody has chosen or compared:
    /// two of them can have the same host name, but not the same folder. Blocks.
    pub fn set_with_id(ownership: &Ownership, folder: &Path) {
        let name = ownership.shared::<WriterName>();
        name.0
            .get_or_init(|| format!("{}-{}", ownership.me(), id_of(folder)));
    }
}

/// Reads the ID of a storage folder, or makes one.
fn id_of(folder: &Path) -> String {
    let path = folder.join(ID_FILE);
    let is_id =
        |id: &String| id.len() == ID_DIGITS && id.bytes().all(|digit| digit.is_ascii_hexdigit());
    let read = |bytes| String::from_utf8(bytes).ok().filter(is_id);
    // `load` logs its errors.
    if let Ok(Some(id)) = storage::load(&path, "the agent's totals begin new series", read) {
        return id;
    }
    let id = format!("{:0ID_DIGITS$x}", random() as u32);
    if let Err(error) = storage::replace(&path, |file| file.write_all(id.as_bytes())) {
        tracing::warn!(problem = false, path = %path.display(), %error, "cannot save the agent's ID; its totals begin new series after a restart");
    }
    id
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_folder_keeps_an_id_of_its_own_and_a_damaged_one_is_replaced() {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let ids = || folders.each_ref().map(|folder| id_of(folder.path()));
        let first = ids();
        assert_ne!(first[0], first[1]);
        assert_eq!(ids(), first);
        std::fs::write(folders[0].path().join(ID_FILE), "").unwrap();
        assert_eq!(ids()[0].len(), ID_DIGITS);
    }
}
