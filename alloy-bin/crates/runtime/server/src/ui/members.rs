//! Links to one member's part of a page, and the members that are missing on a page.

use std::collections::BTreeMap;

use maud::{Html, html};

use super::super::views::Gap;
use alloy_http::escape;

/// The most members that a sentence names.
const NAMED_MAX: usize = 10;

/// Returns the address at which the reached member shows another one's part of the page.
pub(super) fn on_member(path: &str, member: &str) -> String {
    format!("{path}?member={}", escape(member))
}

/// Renders which members have not contributed to the page, and why. `what` is a plural, such as "Counts".
pub(super) fn gaps(what: &str, gaps: &BTreeMap<String, Gap>) -> Html {
    let having = |wanted: Gap| {
        let names = gaps.iter().filter(|(_, gap)| **gap == wanted);
        names_of(&names.map(|(name, _)| name.as_str()).collect::<Vec<_>>())
    };
    let (silent, withheld) = (having(Gap::Silent), having(Gap::Withheld));
    html! {
        @if !silent.is_empty() { p .gap .warn { (what) " of " (silent) " are missing: no answer has come in time." } }
        @if !withheld.is_empty() {
            p .gap .faint { (what) " of " (withheld) " are missing. A member keeps them to itself if its pages are protected, or if it is older." }
        }
    }
}

/// Joins names with commas, and counts those beyond [`NAMED_MAX`].
pub(super) fn names_of(names: &[&str]) -> String {
    match names.split_at_checked(NAMED_MAX) {
        Some((first, rest @ [_, ..])) => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
