//! `stage.decolorize`: removes the control sequences that colour text on a terminal.

use std::sync::LazyLock;

use super::line::{Line, text};

/// The sequences of ECMA-48: `ESC [ ... m` and others with parameters, `ESC ] ... BEL` for titles and
/// links, and those with one character.
static SEQUENCES: LazyLock<regex::Regex> = LazyLock::new(|| {
    let pattern = r"(?:\x1b\[|\u{9b})[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|\x1b[ -/]*[0-Z\\^-~]";
    regex::Regex::new(pattern).expect("the pattern is constant")
});

pub(super) fn apply(line: &mut Line<'_>) {
    if line.text.contains(&0x1b) || line.text.windows(2).any(|pair| pair == [0xc2, 0x9b]) {
        let plain = SEQUENCES.replace_all(&text(&line.text), "").into_owned();
        line.text = plain.into();
    }
}
