//! `stage.cri`: `2025-03-09T07:15:42.316020754Z stdout F text`, the format of the container
//! runtimes of Kubernetes. The parts (`P`) of a line that was too long for the runtime are joined
//! with its last part (`F`). More tags may follow the first one after colons. A line without tags
//! is complete.

use bytes::Bytes;

/// The stage's arguments.
#[derive(Debug, Clone, PartialEq)]
pub struct Cri {
    /// The maximum number of streams with unfinished lines. If there are more, all unfinished lines
    /// continue as they are.
    pub max_partial_lines: usize,
    /// The maximum length of a joined line, or `None` if joined lines are not cut.
    pub max_bytes: Option<usize>,
}

impl Default for Cri {
    fn default() -> Self {
        Cri {
            max_partial_lines: 100,
            max_bytes: None,
        }
    }
}

/// The fields before the text, and the text.
#[derive(Debug, PartialEq)]
pub(super) struct Parts {
    pub(super) time: Bytes,
    pub(super) stream: Stream,
    pub(super) flags: Bytes,
    pub(super) content: Bytes,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Stream {
    Stdout,
    Stderr,
}

impl Stream {
    pub(super) fn name(self) -> &'static str {
        match self {
            Stream::Stdout => "stdout",
            Stream::Stderr => "stderr",
        }
    }
}

impl Parts {
    /// Returns true if the next line of the stream continues this one.
    pub(super) fn is_partial(&self) -> bool {
        self.flags.first() == Some(&b'P')
    }
}

/// Parses a line like the regular expression `^(?s)(\S+?) (stdout|stderr) (?:([FP](?::\S*)?)(?:
/// |$))?(.*)$`.
pub(super) fn parse(line: &Bytes) -> Option<Parts> {
    let time = word(line)?;
    let rest = &line[time + 1..];
    let stream = match rest.get(..7)? {
        b"stdout " => Stream::Stdout,
        b"stderr " => Stream::Stderr,
        _ => return None,
    };
    let tagged = &line[time + 8..];
    let tags = tags(tagged);
    let behind = if tags > 0 {
        (tags + 1).min(tagged.len())
    } else {
        0
    };
    let (flags, content) = (
        line.slice_ref(&tagged[..tags]),
        line.slice_ref(&tagged[behind..]),
    );
    Some(Parts {
        time: line.slice(..time),
        stream,
        flags,
        content,
    })
}

/// Returns the length of the tags at the beginning of the text, or 0 if it has none.
fn tags(text: &[u8]) -> usize {
    let is_tagged = matches!(text, [b'F' | b'P'] | [b'F' | b'P', b' ' | b':', ..]);
    let is_blank = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\n' | b'\x0c' | b'\r');
    let end = text.iter().position(is_blank).unwrap_or(text.len());
    if is_tagged && text.get(end).is_none_or(|byte| *byte == b' ') {
        end
    } else {
        0
    }
}

/// Returns the length of the first word, which must end with a space, or `None` if there is none.
fn word(text: &[u8]) -> Option<usize> {
    let end = text
        .iter()
        .position(|byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\x0c' | b'\r'))?;
    (end > 0 && text[end] == b' ').then_some(end)
}

/// Cuts the text to the maximum length, but never inside a character.
pub(super) fn cut(text: Bytes, max_bytes: Option<usize>) -> Bytes {
    match max_bytes {
        Some(max) if text.len() > max => {
            let end = (0..=max)
                .rev()
                .find(|at| text[*at] & 0xc0 != 0x80)
                .unwrap_or(0);
            text.slice(..end)
        }
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn regex() -> ::regex::Regex {
        let slow = r"^(?s)(?P<time>[^\t\n\f\r ]+?) (?P<stream>stdout|stderr) (?:(?P<flags>[FP](?::[^\t\n\f\r ]*)?)(?: |$))?(?P<content>.*)$";
        ::regex::Regex::new(slow).unwrap()
    }

    proptest! {
        #[test]
        fn heads_are_found_as_the_regular_expression_finds_them(
            line in "([0-9TZ:]{0,6}[ \t]?)(stdout|stderr|std|)( |\n|)[PFé:]{0,3}[ \t]?.{0,9}"
        ) {
            let bytes = Bytes::from(line.clone());
            let fast = parse(&bytes).map(|parts| {
                [parts.time, parts.stream.name().into(), parts.flags, parts.content].map(|part| text(&part))
            });
            let slow = regex().captures(&line).map(|found| {
                ["time", "stream", "flags", "content"]
                    .map(|name| found.name(name).map_or_else(String::new, |part| part.as_str().to_owned()))
            });
            prop_assert_eq!(fast, slow);
        }
    }

    fn text(bytes: &[u8]) -> String {
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[test]
    fn a_cut_leaves_characters_whole() {
        let cut = |max| text(&cut(Bytes::from_static("aé€".as_bytes()), Some(max)));
        assert_eq!(
            [0, 1, 2, 3, 4, 5, 6, 7].map(cut),
            ["", "a", "a", "aé", "aé", "aé", "aé€", "aé€"]
        );
    }
}
