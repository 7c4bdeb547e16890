//! The effect of each rule on targets: a part of `/component/ID`, and of the page of a target.

use maud::{Html, html};
use twox_hash::XxHash3_64;

use super::super::problems::page_of;
use super::super::routes::State;
use super::super::targets::{matches, words_of};
use super::page::state_word;
use super::stages;
use alloy_component::{SharedTarget, StageCounts, long_work};
use alloy_config::{Pairs, ShownUrl, shown_label};
use alloy_http::escape;
use alloy_ownership::Owned;
use alloy_relabel::{Drops, Explained, LabelSet, Labels, RuleCounts, Rules, Step};

/// The most targets that are shown; the search finds the others.
const ROWS: usize = 100;
/// The most dropped targets of one component that a search on `/targets` shows.
const FOUND_MAX: usize = 10;

/// Renders the targets of the component that match the search, the dropped ones first. Renders
/// nothing for a component that does not relabel targets.
pub(super) fn list(state: &State, id: &str, search: &str) -> Html {
    let Some((targets, rules)) = state.components.relabeled(id) else {
        return Html::default();
    };
    let Sorted {
        dropped,
        kept,
        counts,
    } = sort(&targets, &rules, search);
    let count = dropped.len() + kept.len();
    let rows = dropped
        .iter()
        .chain(&kept)
        .take(ROWS)
        .map(|target| target.target().0);
    html! {
        h2 { "Relabeled targets" }
        form method="get" role="search" {
            label { "Search" input type="search" name="search" value=(search) placeholder="__meta_kubernetes_pod_name=web"; }
            button type="submit" { "Show" }
        }
        p { (count) " targets, " (dropped.len()) " dropped"
            @if count > ROWS { "; the first " (ROWS) " are shown" } }
        @if !rules.is_empty() { (stages::table(&StageCounts::of_rules(&rules, &counts))) }
        div #relabeled { @for labels in rows { (row(&labels, &rules.explain(&labels))) } }
    }
}

/// Renders the number of targets that each component drops. With a search, it lists the dropped targets that match.
pub(super) fn dropped(state: &State, search: &str) -> Html {
    let matching = |id: &str| {
        let (targets, rules) = state.components.relabeled(id)?;
        let dropped = sort(&targets, &rules, search).dropped;
        let rows = dropped
            .iter()
            .take(FOUND_MAX)
            .map(|target| target.target().0);
        Some(html! {
            @if !dropped.is_empty() {
                p { a href={ (page_of(id)) "?search=" (escape(search)) } { (dropped.len()) " dropped by " span .mono { (id) } } }
                @for labels in rows { (row(&labels, &rules.explain(&labels))) }
            }
        })
    };
    html! {
        div #dropped {
            @for (id, count) in state.components.dropped_targets() {
                @if search.trim().is_empty() { p { a href=(page_of(&id)) { (count) " dropped by " span .mono { (id) } } } }
                @else { (matching(&id).unwrap_or_default()) }
            }
        }
    }
}

/// The targets that match a search, by what the rules do with them.
struct Sorted<'a> {
    dropped: Vec<&'a SharedTarget>,
    kept: Vec<&'a SharedTarget>,
    counts: RuleCounts,
}

fn sort<'a>(targets: &'a [SharedTarget], rules: &Rules, search: &str) -> Sorted<'a> {
    let words = words_of(search);
    let (mut dropped, mut kept, mut drops) = (Vec::new(), Vec::new(), Drops::default());
    long_work(|| {
        for target in targets {
            target.read(|pairs| {
                if !matches(&words, "", pairs.iter().copied()) {
                    return;
                }
                let mut labels = LabelSet::new(pairs.iter().copied());
                let rule = match rules.try_apply(&mut labels) {
                    Err(rule) => rule,
                    Ok(()) if labels.into_pairs().is_empty() => rules.len(),
                    Ok(()) => return kept.push(target),
                };
                drops.add(rule, 1);
                dropped.push(target);
            });
        }
    });
    let counts = RuleCounts::new(rules);
    counts.add(dropped.len() + kept.len(), &drops);
    Sorted {
        dropped,
        kept,
        counts,
    }
}

/// Renders the labels that discovery has found for a target, and what each rule has done to them.
pub(super) fn of_target(state: &State, owned: &Owned) -> Html {
    let key = u64::from_str_radix(&owned.key, 16).ok();
    let Some(given) = key.and_then(|key| state.components.target(&owned.component, key)) else {
        return Html::default();
    };
    let (mut labels, mut stages) = (given.target().0, Vec::new());
    // Each component comes after those that it refers to, so this goes from the scrape back to the discovery.
    let mut earlier = vec![owned.component.clone()];
    for component in state.components.list().into_iter().rev() {
        let id = component.id();
        if !earlier.contains(&id) {
            continue;
        }
        if let Some((targets, rules)) = state.components.relabeled(&id) {
            let is_input = |pairs: &Pairs<'_>| gives(&rules, pairs, &labels);
            let Some(input) = long_work(|| targets.iter().find(|target| target.read(is_input)))
            else {
                continue;
            };
            let input = input.target().0;
            stages.push((id, rules.explain(&input)));
            labels = input;
            earlier.clear();
        }
        earlier.extend(component.references_to);
    }
    html! {
        h2 { "Discovered labels" }
        p .mono .text { (pairs(&labels)) }
        @for (id, Explained { steps, .. }) in stages.iter().rev() {
            h2 { "Rules of " a .mono href=(page_of(id)) { (id) } }
            @if steps.is_empty() { p .faint { "No rule has changed this target." } }
            @else { ol .text { @for step in steps { li value=(step.number) { (effect(step)) } } } }
        }
    }
}

/// True if the rules turn `input` into `output`.
fn gives(rules: &Rules, input: &Pairs<'_>, output: &Labels) -> bool {
    let mut labels = LabelSet::new(input.iter().copied());
    if !rules.apply(&mut labels) {
        return false;
    }
    let pairs = labels.into_pairs();
    pairs.len() == output.len()
        && pairs
            .iter()
            .all(|(name, value)| output.get(&**name).is_some_and(|one| **one == **value))
}

fn row(labels: &Labels, Explained { steps, result }: &Explained) -> Html {
    let name = labels
        .get("__address__")
        .map_or("(no address)", String::as_str);
    html! {
        details data-key=(XxHash3_64::oneshot(pairs(labels).as_bytes())) {
            summary {
                span .mono { (ShownUrl(name)) } " "
                @match steps.last() {
                    Some(step) if step.drops => (state_word(&format!("dropped by rule {}", step.number), "bad")),
                    _ if result.is_none() => (state_word("dropped: no label is left", "bad")),
                    _ if steps.len() == 1 => span .faint { "1 rule changed it" },
                    _ => span .faint { (steps.len()) " rules changed it" },
                }
            }
            p .mono { (pairs(labels)) }
            ol { @for step in steps { li value=(step.number) { (effect(step)) } } }
            @if let Some(result) = result { p .mono { (pairs(result)) } }
        }
    }
}

fn effect(
    Step {
        rule,
        changes,
        drops,
        ..
    }: &Step,
) -> Html {
    html! {
        span .mono .faint { (rule) }
        @for (name, before, after) in changes {
            br; span .mono { (name) ": " del { (format!("{:?}", shown_label(name, before))) } " \u{2192} " ins { (format!("{:?}", shown_label(name, after))) } }
        }
        @if *drops { br; (state_word("drops the target", "bad")) }
    }
}

fn pairs(labels: &Labels) -> String {
    labels
        .iter()
        .map(|(name, value)| format!("{name}={:?}", shown_label(name, value)))
        .collect::<Vec<_>>()
        .join(" ")
}
