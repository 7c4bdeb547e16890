//! The positions that Promtail, Grafana Agent or Grafana Alloy have saved: a YAML file that maps
//! files to offsets.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde::Deserialize;

use alloy_formats::telemetry::Labels;

/// The offsets by the paths of the files.
pub type LegacyPositions = BTreeMap<String, u64>;

/// The offsets of another program, with the labels of the targets if it has saved them.
#[derive(Debug, Default)]
pub(crate) struct Offsets(BTreeMap<String, Vec<(String, u64)>>);

impl Offsets {
    /// Reads a file, as [`legacy_positions`] does.
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        let mut offsets = Offsets::default();
        for (path, labels, offset) in entries(path)? {
            match offset.parse() {
                Ok(offset) => offsets.0.entry(path).or_default().push((labels, offset)),
                Err(_) if path.starts_with('/') => {
                    return Err(io::Error::other(format!(
                        "the offset {offset:?} of {path} is no number"
                    )));
                }
                Err(_) => {}
            }
        }
        Ok(offsets)
    }

    /// Returns the number of files.
    pub(crate) fn files(&self) -> usize {
        self.0.len()
    }

    /// Returns the offset of the target with this path and these labels, or else the smallest one of the path. Alloy
    /// keeps the entries of earlier labels as long as the file exists.
    pub(crate) fn find(&self, path: &str, labels: &Labels) -> Option<u64> {
        let entries = self.0.get(path)?;
        let pairs: Vec<String> = labels
            .iter()
            .filter(|(name, _)| *name != "filename")
            .map(|(name, value)| format!("{name}={value:?}"))
            .collect();
        let text = format!("{{{}}}", pairs.join(", "));
        let own = entries.iter().find(|(labels, _)| *labels == text);
        own.map(|(_, offset)| *offset).or_else(|| smallest(entries))
    }
}

fn smallest(entries: &[(String, u64)]) -> Option<u64> {
    entries.iter().map(|(_, offset)| *offset).min()
}

/// The top level of the YAML file.
type Document = BTreeMap<String, Option<BTreeMap<Name, Text>>>;

/// The file that a position is for.
#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
#[serde(untagged)]
enum Name {
    /// The form that Promtail and the static mode of Grafana Agent write.
    Path(String),
    /// The form that Grafana Alloy writes.
    Entry { path: String, labels: String },
}

/// An offset. The programs write it as text, but people who edit the file leave out the quotes.
#[derive(Deserialize)]
#[serde(untagged)]
enum Text {
    Number(u64),
    Text(String),
}

/// Reads such a file. If several targets read the same file, the smallest offset counts. Entries
/// that are not for files (a cursor of systemd's journal) are left out. Blocks.
///
/// # Errors
/// Fails if the system reports an error, if the content has another format, or if an offset is not
/// a number.
pub fn legacy_positions(path: &Path) -> io::Result<LegacyPositions> {
    let position = |(path, entries): (String, Vec<_>)| Some((path, smallest(&entries)?));
    Ok(Offsets::read(path)?
        .0
        .into_iter()
        .filter_map(position)
        .collect())
}

/// Returns all entries with their values as text.
///
/// # Errors
/// Fails if the system reports an error or if the content has another format.
pub fn legacy_entries(path: &Path) -> io::Result<BTreeMap<String, String>> {
    let mut by_path = BTreeMap::new();
    for (path, _, position) in entries(path)? {
        let offset = |text: &String| text.parse().unwrap_or(u64::MAX);
        match by_path.get(&path) {
            Some(other) if offset(other) <= offset(&position) => {}
            _ => drop(by_path.insert(path, position)),
        }
    }
    Ok(by_path)
}

/// Returns the path, the labels and the value of each entry.
fn entries(path: &Path) -> io::Result<Vec<(String, String, String)>> {
    let bytes = std::fs::read(path)?;
    let text = alloy_config::decode_text(&bytes);
    let text = &*text.ok_or_else(|| io::Error::other("it is not UTF-8"))?;
    let is_empty = text
        .lines()
        .map(str::trim)
        .all(|line| line.is_empty() || line.starts_with('#') || line == "---");
    if is_empty {
        return Ok(Vec::new());
    }
    let mut document: Document = alloy_config::from_yaml(text)
        .map_err(|error| io::Error::other(format!("it is no YAML file of positions: {error}")))?;
    let positions = document
        .remove("positions")
        .ok_or_else(|| io::Error::other("it has no entry \"positions\" at its top"))?;
    let entry = |(name, position)| {
        let position = match position {
            Text::Number(number) => number.to_string(),
            Text::Text(text) => text,
        };
        match name {
            Name::Path(path) => (path, String::new(), position),
            Name::Entry { path, labels } => (path, labels, position),
        }
    };
    Ok(positions.into_iter().flatten().map(entry).collect())
}

/// Returns the file in which Grafana Alloy has left the positions of the component with this folder, if there is
/// one. As in Alloy, an empty file does not count. Blocks.
pub fn alloy_file(storage: &Path) -> Option<PathBuf> {
    let path = storage.join("positions.yml");
    let has_content = path.metadata().is_ok_and(|file| file.len() > 0);
    has_content.then_some(path)
}

/// Returns the times up to which Grafana Alloy has read containers or events, by its name for each. The unit depends
/// on the component. An unreadable file is only logged: lines that are sent again have their old timestamps. Blocks.
pub fn alloy_times(storage: &Path) -> BTreeMap<String, i64> {
    let Some(path) = alloy_file(storage) else {
        return BTreeMap::new();
    };
    let entries = legacy_entries(&path).unwrap_or_else(|error| {
        tracing::warn!(path = %path.display(), %error, "cannot take over Alloy's positions, lines are sent again");
        BTreeMap::new()
    });
    let time = |(name, time): (String, String)| {
        let time = time.parse().ok().filter(|time| *time > 0)?;
        Some((name.strip_prefix("cursor-")?.to_owned(), time))
    };
    entries.into_iter().filter_map(time).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_of_promtail_and_alloy_are_understood() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("positions.yml");
        let text = "positions:\n  /var/log/a.log: \"1234\"\n  '/var/log/b c.log': \"0\"\n  \
                    cursor-journal: s=12;i=3\n";
        std::fs::write(&path, text).unwrap();
        let expected = [
            ("/var/log/a.log".to_owned(), 1234),
            ("/var/log/b c.log".to_owned(), 0),
        ];
        assert_eq!(
            legacy_positions(&path).unwrap(),
            LegacyPositions::from(expected)
        );
        assert_eq!(legacy_entries(&path).unwrap()["cursor-journal"], "s=12;i=3");
        let alloys = "positions:\n  ? path: /var/log/a.log\n    labels: '{app=\"a\", job=\"b\"}'\n  : \"1234\"\n  \
                      ? path: /var/log/a.log\n    labels: '{}'\n  : \"99\"\n";
        std::fs::write(&path, alloys).unwrap();
        assert_eq!(
            legacy_positions(&path).unwrap(),
            LegacyPositions::from([("/var/log/a.log".to_owned(), 99)])
        );
        std::fs::write(&path, "positions: 5").unwrap();
        assert!(legacy_positions(&path).is_err());
        assert!(legacy_positions(&folder.path().join("missing")).is_err());
    }

    #[test]
    fn times_of_alloy_are_found_in_the_folder_of_a_component() {
        let folder = tempfile::tempdir().unwrap();
        let read = |text: &str| {
            std::fs::write(folder.path().join("positions.yml"), text).unwrap();
            alloy_times(folder.path())
        };
        let text = "positions:\n  ? path: cursor-shop/web:app:u1\n    labels: '{a=\"b\"}'\n  : \"17\"\n  \
                    ? path: cursor-events\n    labels: \"\"\n  : \"0\"\n";
        assert_eq!(read(text), [("shop/web:app:u1".to_owned(), 17)].into());
        assert!(read("positions: [").is_empty());
        assert!(read("").is_empty() && alloy_file(folder.path()).is_none());
    }

    #[test]
    fn files_that_hold_no_positions_are_told_from_those_that_hold_none_yet() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("positions.yml");
        let read = |text: &[u8]| {
            std::fs::write(&path, text).unwrap();
            legacy_positions(&path).map_err(|error| error.to_string())
        };
        let one = Ok(LegacyPositions::from([("/a".to_owned(), 12)]));
        assert_eq!(read(b"positions:\n  /a: \"12\"\n"), one);
        assert_eq!(read(b"\xef\xbb\xbfpositions:\r\n  /a: \"12\"\r\n"), one);
        assert_eq!(read(b"---\npositions:\n  /a: 12\n"), one);
        let utf_16 = "\u{feff}positions:\n  /a: 12\n".encode_utf16();
        let utf_16 = Vec::from_iter(utf_16.flat_map(u16::to_le_bytes));
        assert_eq!(read(&utf_16), one);
        for none in [
            "",
            "\n",
            "# nothing yet\n",
            "positions: {}\n",
            "positions:\n",
        ] {
            assert_eq!(
                read(none.as_bytes()),
                Ok(LegacyPositions::new()),
                "{none:?}"
            );
        }
        let check = |text: &[u8], expected: &str| {
            let error = read(text).unwrap_err();
            assert!(error.contains(expected), "{error}");
        };
        check(
            b"positions:\n  /a: twelve\n",
            "the offset \"twelve\" of /a is no number",
        );
        check(b"positions:\n  /a: \"-12\"\n", "is no number");
        check(b"positions:\n  /caf\xe9: \"12\"\n", "not UTF-8");
        check(b"\xff\xfep\0o", "not UTF-8");
        check(b"server:\n", "no entry \"positions\"");
        check(
            b"server:\n  http_listen_port: 9080\nclients:\n  - url: x\n",
            "no YAML file of positions",
        );
        check(b"positions: [\n", "no YAML file of positions");
        check(b"hello", "no YAML file of positions");
    }
}
