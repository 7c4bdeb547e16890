//! `stage.decolorize`: removes the control sequences that colour text on a terminal.

use std::borrow::Cow;
use std::sync::LazyLock;

use super::line::{Line, text};

/// The sequences of ECMA-48: `ESC [ ... m` and others with parameters, `ESC ] ... BEL` for titles and
/// links, and those with one character.
static SEQUENCES: LazyLock<regex::Regex> = LazyLock::new(|| {
    let pattern = r"(?:\x1b\[|\u{9b})[0-?]*[ -/]*[@-~]|\x1b\][^\x07\x1b]*(?:\x07|\x1b\\)|\x1b[ -/]*[0-Z\\^-~]";
    regex::Regex::new(pattern).expect("the pattern is constant")
});

pub(super) fn apply(line: &mut Line<'_>) {
    // Each sequence has one of these bytes. U+009B ends with the second.
    if memchr::memchr2(0x1b, 0x9b, &line.text).is_none() {
        return;
    }
    let whole = text(&line.text);
    if let Cow::Owned(plain) = SEQUENCES.replace_all(&whole, "") {
        line.text = plain.into();
    }
}
