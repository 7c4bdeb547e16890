//! Paths as text, for labels and saved positions. Bytes that are not UTF-8 (names in Latin-1) are
//! written as `\xe4`, so that the text can be converted back to the path.

use std::borrow::Cow;
use std::ffi::OsString;
use std::fmt::Write;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::path::{Path, PathBuf};

/// Converts the path to text.
pub fn path_to_text(path: &Path) -> Cow<'_, str> {
    if let Some(text) = path.to_str() {
        return Cow::Borrowed(text);
    }
    let mut text = String::new();
    for chunk in path.as_os_str().as_bytes().utf8_chunks() {
        text.push_str(chunk.valid());
        for byte in chunk.invalid() {
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    Cow::Owned(text)
}

/// Converts the text back to a path. Text that [`path_to_text`] cannot have produced is used as the
/// path unchanged.
pub fn text_to_path(text: &str) -> PathBuf {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some(at) = rest.find("\\x") {
        bytes.extend_from_slice(&rest.as_bytes()[..at]);
        let byte = rest
            .get(at + 2..at + 4)
            .and_then(|digits| u8::from_str_radix(digits, 16).ok());
        let taken = match byte.filter(|byte| *byte >= 0x80) {
            Some(byte) => {
                bytes.push(byte);
                4
            }
            None => {
                bytes.extend_from_slice(b"\\x");
                2
            }
        };
        rest = &rest[at + taken..];
    }
    bytes.extend_from_slice(rest.as_bytes());
    let path = PathBuf::from(OsString::from_vec(bytes));
    if path_to_text(&path) == text {
        path
    } else {
        PathBuf::from(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_path_comes_back_from_its_text() {
        let check = |path: &[u8], text: &str| {
            let path = PathBuf::from(OsString::from_vec(path.to_vec()));
            assert_eq!(path_to_text(&path), text);
            assert_eq!(text_to_path(text), path);
        };
        check(b"/var/log/a.log", "/var/log/a.log");
        check("/\u{e4}.log".as_bytes(), "/\u{e4}.log");
        check(b"/caf\xe9.log", "/caf\\xe9.log");
        check(b"/\xe4\xf6\xfc \xc3\xa4.log", "/\\xe4\\xf6\\xfc \u{e4}.log");
        check(b"/dev-disk-by\\x2dlabel.log", "/dev-disk-by\\x2dlabel.log");
        check(b"/caf\\xc3\\xa9.log", "/caf\\xc3\\xa9.log");
        check(b"/\\x\\xg", "/\\x\\xg");
    }
}
