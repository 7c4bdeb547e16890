//! The targets that a component relabels, with the effect of each rule. A part of `/component/ID`.

use maud::{Markup, html};

use super::super::routes::State;
use super::super::targets::{matches, words_of};
use super::page::state_word;
use alloy_relabel::{Explained, Labels, Step};

/// The most targets that are shown; the search finds the others.
const ROWS: usize = 100;

/// Renders the targets of the component that match the search, the dropped ones first. Renders
/// nothing for a component that does not relabel targets.
pub(super) fn list(state: &State, id: &str, search: &str) -> Markup {
    let Some((targets, rules)) = state.components.relabeled(id) else { return Markup::default() };
    let words = words_of(search);
    let mut rows: Vec<(Labels, Explained)> = targets
        .iter()
        .map(|target| target.target().0)
        .filter(|labels| {
            matches(&words, "", labels.iter().map(|(name, value)| (name.as_str(), value.as_str())))
        })
        .map(|labels| {
            let explained = rules.explain(&labels);
            (labels, explained)
        })
        .collect();
    rows.sort_by_key(|(_, explained)| explained.result.is_some());
    let dropped = rows.iter().filter(|(_, explained)| explained.result.is_none()).count();
    html! {
        h2 { "Relabeled targets" }
        form method="get" role="search" {
            label { "Search" input type="search" name="search" value=(search) placeholder="__meta_kubernetes_pod_name=web"; }
            button type="submit" { "Show" }
        }
        p { (rows.len()) " targets, " (dropped) " dropped"
            @if rows.len() > ROWS { "; the first " (ROWS) " are shown" } }
        @for (labels, explained) in rows.iter().take(ROWS) { (row(labels, explained)) }
    }
}

fn row(labels: &Labels, Explained { steps, result }: &Explained) -> Markup {
    let name = labels.get("__address__").map_or("(no address)", String::as_str);
    html! {
        details {
            summary {
                span .mono { (name) } " "
                @match steps.last() {
                    Some(step) if step.drops => (state_word(&format!("dropped by rule {}", step.number), "bad")),
                    _ if result.is_none() => (state_word("dropped: no label is left", "bad")),
                    _ => span .faint { (steps.len()) " rules changed it" },
                }
            }
            p .mono { (pairs(labels)) }
            ol { @for step in steps { li value=(step.number) { (effect(step)) } } }
            @if let Some(result) = result { p .mono { (pairs(result)) } }
        }
    }
}

fn effect(Step { rule, changes, drops, .. }: &Step) -> Markup {
    html! {
        span .mono .faint { (rule) }
        @for (name, before, after) in changes {
            br; span .mono { (name) ": " del { (format!("{before:?}")) } " \u{2192} " ins { (format!("{after:?}")) } }
        }
        @if *drops { br; (state_word("drops the target", "bad")) }
    }
}

fn pairs(labels: &Labels) -> String {
    labels.iter().map(|(name, value)| format!("{name}={value:?}")).collect::<Vec<_>>().join(" ")
}
