//! Recognizes the pieces that Docker 19 and 20 send twice. No I/O.
//!
//! These versions take the new file after a rotation for a truncated one, and send its first lines again.

use std::collections::VecDeque;

use http::HeaderMap;
use twox_hash::XxHash3_64;

use super::pieces::Piece;

/// The number of recent lines that are remembered: 4 KiB. Earlier lines are sent again with the same timestamp.
const LINES_MAX: usize = 256;

/// The recent lines of one answer.
#[derive(Debug, Default)]
pub(super) struct Repeats {
    /// The timestamp of each line, and the hash of its first piece.
    recent: VecDeque<(i64, u64)>,
    latest_ns: i64,
    /// The state of stdout and stderr. Each is set inside a line of several pieces, and true if that line is a repeat.
    begun: [Option<bool>; 2],
}

impl Repeats {
    /// Returns `None` if the engine that has sent these headers repeats nothing. Others may give equal lines one timestamp.
    pub(super) fn of_engine(headers: &HeaderMap) -> Option<Self> {
        let server = headers.get(http::header::SERVER)?.to_str().ok()?;
        let is_old = server.starts_with("Docker/19.") || server.starts_with("Docker/20.");
        (is_old && server.ends_with("(linux)")).then(Repeats::default)
    }

    /// Returns true if the piece belongs to a line that has come before.
    pub(super) fn has(&mut self, piece: &Piece) -> bool {
        let source = piece.source as usize;
        // A container can end inside a line. Its next run begins with a later timestamp.
        let begun = self.begun[source].filter(|_| piece.time_ns <= self.latest_ns);
        let is_repeat = begun.unwrap_or_else(|| self.has_line(piece));
        self.begun[source] = (!piece.is_whole).then_some(is_repeat);
        is_repeat
    }

    fn has_line(&mut self, first: &Piece) -> bool {
        let line = (
            first.time_ns,
            XxHash3_64::oneshot_with_seed(first.source as u64, &first.text),
        );
        if first.time_ns <= self.latest_ns && self.recent.contains(&line) {
            return true;
        }
        if self.recent.len() == LINES_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(line);
        self.latest_ns = self.latest_ns.max(first.time_ns);
        false
    }
}

#[cfg(test)]
mod tests {
    use super::super::pieces::Source::{self, Stderr, Stdout};
    use super::*;

    fn of(server: &'static str) -> Option<Repeats> {
        Repeats::of_engine(&HeaderMap::from_iter([(
            http::header::SERVER,
            server.parse().unwrap(),
        )]))
    }

    /// Checks which pieces are repeats. A text without a line break is continued.
    fn check(pieces: &[(Source, i64, &'static str)], expected: &[usize]) {
        let mut repeats = of("Docker/20.10.24+dfsg1 (linux)").unwrap();
        let is_repeat = |at: &usize| {
            let (source, time_ns, text) = pieces[*at];
            repeats.has(&Piece {
                source,
                time_ns,
                text: text.trim_end().into(),
                is_whole: text.ends_with('\n'),
            })
        };
        assert_eq!(
            (0..pieces.len()).filter(is_repeat).collect::<Vec<_>>(),
            expected,
            "{pieces:?}"
        );
    }

    #[test]
    fn a_line_with_the_same_time_and_text_is_a_repeat() {
        check(
            &[(Stdout, 1, "a\n"), (Stdout, 1, "a\n"), (Stdout, 2, "a\n")],
            &[1],
        );
        check(
            &[
                (Stdout, 1, "a\n"),
                (Stderr, 2, "b\n"),
                (Stdout, 1, "a\n"),
                (Stderr, 2, "b\n"),
            ],
            &[2, 3],
        );
        check(
            &[(Stdout, 1, "a\n"), (Stdout, 1, "b\n"), (Stderr, 1, "a\n")],
            &[],
        );
    }

    #[test]
    fn equal_chunks_of_one_line_are_no_repeats() {
        let long = [(Stdout, 1, "0"), (Stdout, 1, "0"), (Stdout, 1, "0\n")];
        check(&[long, long].concat(), &[3, 4, 5]);
        check(
            &[(Stdout, 1, "$"), (Stdout, 2, "a\n"), (Stdout, 2, "a\n")],
            &[2],
        );
    }

    #[test]
    fn other_engines_repeat_nothing() {
        for server in [
            "Docker/28.0.1 (linux)",
            "Docker/20.10.9 (windows)",
            "Libpod/4.3.1 (linux)",
        ] {
            assert!(of(server).is_none(), "{server}");
        }
    }
}
