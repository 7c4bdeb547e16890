//! Reads configuration files and parses them. This is the only place that reads configuration from
//! the disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail};
use sha2::{Digest, Sha256};

use alloy_config::decode_text;
use alloy_config::syntax::ast::Statement;
use alloy_config::syntax::{Diagnostics, Sources, parse};

/// The maximum size of a file. Larger files are not configurations: ten thousand lines have half a
/// MiB.
const FILE_BYTES_MAX: u64 = 32 << 20;

/// The texts with their names, in order.
pub(super) type Texts = Vec<(String, Arc<str>)>;

/// Reads a file, or all `*.alloy` files of a folder, in the order of their names, as one
/// configuration.
pub(super) fn read(path: &Path) -> anyhow::Result<Texts> {
    let mut texts = Vec::new();
    for (name, file) in files(path)? {
        let of = || format!("cannot read the configuration {}", name.display());
        let size = std::fs::metadata(&file).with_context(of)?.len();
        if size > FILE_BYTES_MAX {
            bail!(
                "{}: {size} bytes are more than the limit of {FILE_BYTES_MAX}",
                of()
            );
        }
        texts.push((
            name.display().to_string(),
            read_text(&file).with_context(of)?.into(),
        ));
    }
    Ok(texts)
}

/// Reads a file in UTF-8, or in UTF-16 with a byte-order mark.
///
/// IMPORTANT: the mark of UTF-8 stays in the text, and the lexer skips it. The hash of the text is the version that members
/// compare, and that `sha256sum` prints.
fn read_text(file: &Path) -> std::io::Result<String> {
    std::fs::read_to_string(file).or_else(|error| {
        let bytes = std::fs::read(file)?;
        decode_text(&bytes).map(String::from).ok_or(error)
    })
}

/// Returns the SHA-256 of each text that [`read`] finds, by the name of its file without folders.
pub fn file_hashes(path: &Path) -> anyhow::Result<BTreeMap<String, String>> {
    Ok(read(path)?.iter().map(named_hash).collect())
}

/// Returns the name of a text's file without folders, and its SHA-256.
pub(super) fn named_hash(text: &(String, Arc<str>)) -> (String, String) {
    let name = Path::new(&text.0).file_name().unwrap_or_default();
    (name.to_string_lossy().into_owned(), hash([text]))
}

/// Returns the display name of each file, and the path from which it is read.
fn files(path: &Path) -> anyhow::Result<Vec<(PathBuf, PathBuf)>> {
    let of = || format!("cannot read the configuration {}", path.display());
    if !std::fs::metadata(path).with_context(of)?.is_dir() {
        return Ok(vec![(path.to_owned(), path.to_owned())]);
    }
    // A mounted ConfigMap is replaced by changing one symbolic link. The link is resolved only once
    // for all files, so that old and new ones are never mixed.
    let folder = std::fs::canonicalize(path.join("..data")).unwrap_or_else(|_| path.to_owned());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(&folder).with_context(of)? {
        let file = entry.with_context(of)?.path();
        if file
            .extension()
            .is_some_and(|extension| extension == "alloy")
            && file.is_file()
        {
            files.push((path.join(file.file_name().unwrap_or_default()), file));
        }
    }
    if files.is_empty() {
        bail!("the folder {} has no *.alloy file", path.display());
    }
    files.sort();
    Ok(files)
}

/// Parses the texts as one body. Errors are added to `diagnostics`.
pub(super) fn parse_all(
    texts: &[(String, Arc<str>)],
    sources: &mut Sources,
    diagnostics: &mut Diagnostics,
) -> Vec<Statement> {
    let mut statements = Vec::new();
    for (name, text) in texts {
        let source = sources.add_shared(name.as_str(), text.clone());
        let (parsed, found) = parse(sources, source);
        statements.extend(parsed.statements);
        diagnostics.extend(found);
    }
    statements
}

/// Returns the SHA-256 of all texts together. For a single file, it is the same as the output of
/// `sha256sum`.
pub(super) fn hash<'a>(texts: impl IntoIterator<Item = &'a (String, Arc<str>)>) -> String {
    let mut sha256 = Sha256::new();
    for (_, text) in texts {
        sha256.update(text.as_bytes());
    }
    hex::encode(sha256.finalize())
}
