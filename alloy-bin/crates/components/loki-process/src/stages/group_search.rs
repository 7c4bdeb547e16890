//! [`GroupSearch`]: finds the groups of an expression, without following `.*` at its ends.
//!
//! People write `.*level=(?P<level>\w+).*`. The engines that find groups take some 10 ns for each byte of a match, and
//! that match is the whole line. But `.*` at the end changes no group, and at the beginning it only selects one of the places
//! at which the rest matches. The engines that find such places are ten to a hundred times as fast.

use regex_automata::util::captures::Captures;
use regex_automata::{Anchored, Input, meta};
use regex_syntax::hir::{Dot, Hir, HirKind, Look};

/// An expression of which only the groups are needed, and not the bounds of the whole match.
#[derive(Debug, Clone)]
pub(super) struct GroupSearch {
    prefix: Option<Prefix>,
    /// The expression without its prefix, and without the optional parts at its end.
    core: meta::Regex,
}

/// A `.*` or `.*?` with which an expression begins.
#[derive(Debug, Clone, Copy)]
struct Prefix {
    /// True if `^` precedes it.
    is_anchored: bool,
    is_greedy: bool,
    /// True under the flag `s`.
    takes_line_breaks: bool,
}

impl GroupSearch {
    /// Prepares the search for the groups of this expression. They keep their indices. The error is human-readable.
    pub(super) fn new(regex: &regex::Regex) -> Result<Self, String> {
        let whole = regex_syntax::parse(regex.as_str()).map_err(|error| error.to_string())?;
        let mut parts = match whole.kind() {
            HirKind::Concat(parts) => parts.as_slice(),
            _ => std::slice::from_ref(&whole),
        };
        while let [before @ .., last] = parts
            && matches!(last.kind(), HirKind::Repetition(repetition) if repetition.min == 0)
            && last.properties().explicit_captures_len() == 0
        {
            parts = before;
        }
        let (prefix, parts) =
            Prefix::split(parts).map_or((None, parts), |(prefix, rest)| (Some(prefix), rest));
        let core = meta::Builder::new().build_from_hir(&Hir::concat(parts.to_vec()));
        let core = core.map_err(|error| error.to_string())?;
        Ok(GroupSearch { prefix, core })
    }

    /// Returns the groups of the first match. Group 0 has no meaning.
    pub(super) fn groups(&self, text: &str) -> Option<Captures> {
        let mut input = Input::new(text);
        if let Some(prefix) = self.prefix {
            input = input
                .range(self.end_of(prefix, text)?..)
                .anchored(Anchored::Yes);
        }
        let mut groups = self.core.create_captures();
        self.core.search_captures(&input, &mut groups);
        groups.is_match().then_some(groups)
    }

    /// Returns the place at which the prefix ends and the core begins.
    fn end_of(&self, prefix: Prefix, text: &str) -> Option<usize> {
        let next_start = |from: usize| {
            let input = Input::new(text).range(text.ceil_char_boundary(from)..);
            self.core.search(&input).map(|found| found.start())
        };
        let mut start = next_start(0)?;
        let line_start = if prefix.is_anchored { 0 } else { start };
        let line_break = memchr::memchr(b'\n', &text.as_bytes()[line_start..]);
        let mut last = line_break
            .filter(|_| !prefix.takes_line_breaks)
            .map_or(text.len(), |length| line_start + length);
        if start > last {
            return None;
        }
        // A greedy prefix ends at the last start up to `last`. Most lines have only one. The others are searched by
        // bisection, because a search from each start could take quadratic time.
        let mut from = start + 1;
        while prefix.is_greedy && start < last {
            match next_start(from).filter(|next| *next <= last) {
                Some(next) => start = next,
                None => last = from - 1,
            }
            from = start.midpoint(last) + 1;
        }
        Some(start)
    }
}

impl Prefix {
    /// Returns the prefix of an expression with these parts, and the parts after it.
    fn split(parts: &[Hir]) -> Option<(Self, &[Hir])> {
        let after_anchor = parts.strip_prefix(&[Hir::look(Look::Start)]);
        let (first, rest) = after_anchor.unwrap_or(parts).split_first()?;
        let HirKind::Repetition(repetition) = first.kind() else {
            return None;
        };
        let takes_line_breaks = *repetition.sub == Hir::dot(Dot::AnyChar);
        let is_dot = takes_line_breaks || *repetition.sub == Hir::dot(Dot::AnyCharExceptLF);
        let prefix = Prefix {
            is_anchored: after_anchor.is_some(),
            is_greedy: repetition.greedy,
            takes_line_breaks,
        };
        (is_dot && repetition.min == 0 && repetition.max.is_none()).then_some((prefix, rest))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn search(expression: &str) -> GroupSearch {
        GroupSearch::new(&regex::Regex::new(expression).unwrap()).unwrap()
    }

    #[test]
    fn the_ends_of_usual_expressions_are_left_out() {
        for prefix in [".*", ".*?", "^.*", "(?i).*", "(?s).*"] {
            let found = search(&format!("{prefix}b=([0-9]+).*")).groups("a=1 b=22 c=3");
            assert_eq!(
                found.unwrap().get_match().unwrap().range(),
                4..8,
                "{prefix}"
            );
        }
    }

    #[test]
    fn a_long_line_with_a_start_at_each_byte_is_no_quadratic_work() {
        let found = search(".*([a-z]+)").groups(&"a".repeat(200_000)).unwrap();
        assert_eq!(found.get_group(1).unwrap().range(), 199_999..200_000);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(1500))]
        #[test]
        fn the_groups_are_those_of_the_whole_expression(
            flags in select(&["", "", "(?s)", "(?m)", "(?U)", "(?i)", "(?R)"][..]),
            prefix in select(&["", ".*", ".*", ".*?", "^.*", "^.*?", ".+", "[^a]*", ".*.*", ".{0,2}"][..]),
            core in r"(\(a\)|\(a\+\)|\(b\*\)|\(é\|ab\)|\(\.\)|\(a\)\?|\(\\n\)|\(\.\*\)|b|\^|\$|\(\?-u:\\b\)|\|){1,3}",
            suffix in select(&["", ".*", ".*?", ".*$", "a*.*", "(b)*", ".+"][..]),
            texts in prop::collection::vec("[aabbéA \r\n]{0,12}", 20),
        ) {
            let whole = regex::Regex::new(&format!("{flags}{prefix}{core}{suffix}")).unwrap();
            let search = GroupSearch::new(&whole).unwrap();
            for text in texts {
                let indices = 1..whole.captures_len();
                let expected = whole.captures(&text).map(|found| {
                    Vec::from_iter(indices.clone().map(|index| Some(found.get(index)?.range())))
                });
                let found = search.groups(&text).map(|found| {
                    Vec::from_iter(indices.map(|index| Some(found.get_group(index)?.range())))
                });
                prop_assert_eq!(found, expected, "{} in {:?}", whole, text);
            }
        }
    }
}
