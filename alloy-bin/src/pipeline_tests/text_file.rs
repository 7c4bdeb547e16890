//! A text file as an editor has saved it. It is written again in UTF-8, with the same line ends.

use std::io::Read;
use std::path::Path;

use anyhow::{Context as _, ensure};

use alloy_config::decode_text;

/// The maximum size of a test file, of a file that it names, and of standard input.
const BYTES_MAX: u64 = 16 << 20;

/// The text with `\n` as its line end, and the line end with which it was saved.
pub(super) struct TextFile {
    text: String,
    line_end: &'static str,
}

impl TextFile {
    pub(super) fn read(path: &Path) -> anyhow::Result<Self> {
        let read = || {
            let bytes = read_limited(&mut std::fs::File::open(path)?)?;
            let text = decode_text(&bytes).context(
                "it is neither UTF-8 nor UTF-16 with a byte-order mark; save it as UTF-8",
            )?;
            ensure!(!text.contains('\0'), "it has zero bytes; save it as UTF-8");
            let line_end = ["\r\n", "\n", "\r"]
                .into_iter()
                .find(|end| text.contains(end));
            Ok(TextFile {
                text: text.replace("\r\n", "\n").replace('\r', "\n"),
                line_end: line_end.unwrap_or("\n"),
            })
        };
        read().with_context(|| format!("cannot read {}", path.display()))
    }

    pub(super) fn text(&self) -> &str {
        &self.text
    }

    /// Writes another text with the line ends of this file. Links and permissions stay.
    pub(super) fn write(&self, path: &Path, text: &str) -> anyhow::Result<()> {
        let text = text.replace('\n', self.line_end);
        std::fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
    }
}

/// Reads an input to its end, unless it is too large.
pub(super) fn read_limited(input: &mut dyn Read) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    let is_small = bytes.len() as u64 <= BYTES_MAX;
    ensure!(is_small, "it has more than {} MiB", BYTES_MAX >> 20);
    Ok(bytes)
}
