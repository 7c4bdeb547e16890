//! The block `multiline` of the receivers of text: which lines belong to one entry.

use regex::Regex;

use alloy_config::{Body, Decode};
use alloy_go_compat::regex::go_regex;

/// The rule that joins lines.
#[derive(Debug, Clone)]
pub(crate) struct Multiline {
    /// An entry begins, or ends, with a line in which this matches.
    pattern: Regex,
    is_end: bool,
    omits_pattern: bool,
}

struct Block(Option<Multiline>);

impl Multiline {
    /// Reads the block, if it is there.
    pub(crate) fn read(body: &mut Body<'_>) -> Option<Self> {
        body.block("multiline")
            .and_then(|Block(multiline)| multiline)
    }

    /// Adds a line to the `open` entry, and returns the entry that this completes. An entry has the `place` of its first line.
    pub(crate) fn push<P>(
        &self,
        open: &mut Option<(P, String)>,
        place: P,
        line: &str,
    ) -> Option<(P, String)> {
        let is_match = self.pattern.is_match(line);
        let line = if is_match && self.omits_pattern {
            self.pattern.replace(line, "")
        } else {
            line.into()
        };
        let before = open.take_if(|_| is_match && !self.is_end);
        match open {
            Some((_, text)) => text.extend(["\n", &line]),
            None => *open = Some((place, line.into_owned())),
        }
        before.or_else(|| open.take_if(|_| is_match && self.is_end))
    }
}

impl Decode for Block {
    fn decode(body: &mut Body<'_>) -> Self {
        let start: String = body.optional("line_start_pattern", String::new());
        let end: String = body.optional("line_end_pattern", String::new());
        let omits_pattern = body.optional("omit_pattern", false);
        let (name, text) = match (start.is_empty(), end.is_empty()) {
            (false, true) => ("line_start_pattern", start),
            (true, false) => ("line_end_pattern", end),
            _ => {
                body.error("exactly one of line_start_pattern and line_end_pattern must be set");
                return Block(None);
            }
        };
        let pattern = go_regex(&text).map_err(|error| body.error_at(name, error));
        Block(pattern.ok().map(|pattern| Multiline {
            pattern,
            is_end: name == "line_end_pattern",
            omits_pattern,
        }))
    }
}
