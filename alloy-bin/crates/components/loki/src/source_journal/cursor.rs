//! The cursor up to which the journal is delivered, in one file that is replaced atomically.

use std::io::{self, Write};
use std::path::Path;

use alloy_system::storage;

const FILE: &str = "cursor";

/// Returns the cursor that was saved last, or `None` if none was saved.
///
/// # Errors
/// Fails if the system reports an error or the file is damaged. Both are logged already.
pub fn load(folder: &Path) -> io::Result<Option<String>> {
    let effect = "the cursor is lost, beginning at max_age";
    storage::load(&folder.join(FILE), effect, |bytes| {
        let text = String::from_utf8(bytes).ok()?;
        let cursor = text.strip_suffix('\n').filter(|cursor| is_cursor(cursor))?;
        Some(cursor.to_owned())
    })
}

/// Returns true if a cursor was saved, readable or not.
pub(super) fn exists(folder: &Path) -> bool {
    folder.join(FILE).exists()
}

/// Replaces the file. After a crash at any point there is either the old file or the new one.
///
/// # Errors
/// Fails if the system reports an error; the old file is then unchanged.
pub(super) fn save(folder: &Path, cursor: &str) -> io::Result<()> {
    storage::replace(&folder.join(FILE), |file| {
        file.write_all(format!("{cursor}\n").as_bytes())
    })
}

/// Returns true if both cursors name the same entry. The copy of an entry in another file has another sequence number, but
/// the same boot, times and hash.
pub(super) fn is_same_entry(one: &str, other: &str) -> bool {
    let parts = |cursor| {
        Some((
            str::split_once(cursor, ';')?.0,
            str::split_once(cursor, ";b=")?.1,
        ))
    };
    match (parts(one), parts(other)) {
        (Some((sequence, entry)), Some((other_sequence, other_entry)))
            if sequence != other_sequence =>
        {
            entry == other_entry
        }
        _ => one == other,
    }
}

/// Returns true if the text has the form `s=...;i=...;b=...`.
fn is_cursor(text: &str) -> bool {
    text.starts_with("s=") && text.bytes().all(|byte| byte.is_ascii_graphic())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_cursor_comes_back_or_is_said_to_be_damaged() {
        let folder = tempfile::tempdir().unwrap();
        let nested = folder.path().join("not/there/yet");
        assert_eq!(load(&nested).unwrap(), None);
        save(&nested, "s=1;i=2").unwrap();
        save(&nested, "s=1;i=3").unwrap();
        assert_eq!(load(&nested).unwrap().as_deref(), Some("s=1;i=3"));
        for damaged in ["", "s=1;i", "\n", "--file=/etc/shadow\n"] {
            fs::write(nested.join(FILE), damaged).unwrap();
            assert!(load(&nested).is_err(), "{damaged:?}");
        }
    }
}
