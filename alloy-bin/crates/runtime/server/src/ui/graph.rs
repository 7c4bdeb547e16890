//! The graph of components as an SVG drawing, with the rate on each edge and the losses of each component.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};

use super::super::components::Component;
use super::drawing::{path_of, shortened};
use alloy_system::{Account, Fate, Severity};

/// The width and the height of a component, and the distance between two of them.
const BOX: (usize, usize) = (210, 56);
const STEP: (usize, usize) = (300, 72);

/// The widest graph that shrinks to fit the page: seven columns. A wider one scrolls, so that it stays readable.
const FITTED_WIDTH_MAX: usize = 7 * STEP.0;

/// The ids of the component that has data or a value, and of the one that gets it.
type Edge = (String, String);

/// Draws the components in columns, so that data flows from left to right.
pub(super) fn graph(components: &[Component], accounts: &[Account]) -> Html {
    let accounts: BTreeMap<&str, &Account> = accounts
        .iter()
        .map(|account| (&**account.id(), account))
        .collect();
    let takers: BTreeSet<String> = components
        .iter()
        .filter(|component| component.takes_data)
        .map(Component::id)
        .collect();
    let mut edges = Vec::new();
    for component in components {
        for other in &component.references_to {
            let (this, other) = (component.id(), other.clone());
            edges.push(if takers.contains(&other) {
                (this, other)
            } else {
                (other, this)
            });
        }
    }
    let cells = cells(
        &components.iter().map(Component::id).collect::<Vec<_>>(),
        &edges,
    );
    let place = |id: &str| {
        cells
            .get(id)
            .map(|(column, row)| (column * STEP.0, row * STEP.1))
    };
    let width = cells
        .values()
        .map(|(column, _)| column * STEP.0 + BOX.0)
        .max()
        .unwrap_or(0)
        + 2;
    let height = cells
        .values()
        .map(|(_, row)| (row + 1) * STEP.1)
        .max()
        .unwrap_or(0);
    html! {
        div .scroll tabindex="0" role="region" aria-label="Graph of the components" {
            svg .graph .wide[width > FITTED_WIDTH_MAX] viewBox={ "-1 -1 " (width) " " (height + 2) } width=(width) height=(height) role="group"
                aria-label="The components, with items per second on the edges" {
                @for (from, to) in &edges {
                    @if let (Some(start), Some(end)) = (place(from), place(to)) {
                        @let account = accounts.get(to.as_str()).filter(|_| takers.contains(to));
                        (edge(start, end, account.map(|account| account.rate_from(from))))
                    }
                }
                @for component in components {
                    @let id = component.id();
                    (node(component, accounts.get(id.as_str()).copied(), place(&id).unwrap_or_default()))
                }
            }
        }
        p .faint { "Edges show the items per second on this member, over the last one or two minutes." }
    }
}

fn edge(from: (usize, usize), to: (usize, usize), rate: Option<f64>) -> Html {
    let (x1, y1, x2, y2) = (from.0 + BOX.0, from.1 + BOX.1 / 2, to.0, to.1 + BOX.1 / 2);
    let bend = (STEP.0 - BOX.0) / 2;
    // The label stays in the first gap between two columns, where no component hides it.
    let y = if x2 <= x1 + 2 * bend {
        (y1 + y2) / 2
    } else {
        y1 + 18
    };
    html! {
        path .edge d={ "M" (x1) " " (y1) " C" (x1 + bend) " " (y1) " " (x2.saturating_sub(bend)) " " (y2) " " (x2) " " (y2) } {}
        @if let Some(rate) = rate { text .rate x=(x1 + bend) y=(y - 4) { (per_second(rate)) } }
    }
}

fn node(component: &Component, account: Option<&Account>, (x, y): (usize, usize)) -> Html {
    let problems = account.map(Account::problems).unwrap_or_default();
    let losses = || {
        problems
            .iter()
            .filter(|problem| problem.fate == Some(Fate::Lost))
    };
    let worst = problems
        .iter()
        .filter(|problem| problem.severity < Severity::Notice)
        .min_by_key(|one| one.severity);
    let fault = match losses().map(|loss| loss.items).sum::<u64>() {
        0 if losses().next().is_some() => Some("data lost".to_owned()),
        0 if component.trouble.is_some() => Some("unhealthy".to_owned()),
        0 => worst.map(|problem| problem.title.to_lowercase()),
        items => Some(format!("{items} lost")),
    };
    let waiting = account.map_or(0, |account| account.balance().waiting);
    html! {
        a href={ "/component/" (path_of(&component.id())) } {
            title { (component.id()) }
            rect .box .bad[fault.is_some()] x=(x) y=(y) width=(BOX.0) height=(BOX.1) rx="5" {}
            text x=(x + 8) y=(y + 17) { (shortened(&component.name, 28)) }
            text x=(x + 8) y=(y + 33) { (shortened(&component.label, 28)) }
            @if let Some(fault) = &fault { text .bad x=(x + 8) y=(y + 49) { (fault) } }
            @else if waiting > 0 { text .faint x=(x + 8) y=(y + 49) { (waiting) " waiting" } }
        }
    }
}

/// Returns the column and the row of each component. Each pipeline has its own rows, so that two never cross.
fn cells(ids: &[String], edges: &[Edge]) -> BTreeMap<String, (usize, usize)> {
    let index: BTreeMap<&String, usize> = ids.iter().zip(0..).collect();
    let edges: Vec<(usize, usize)> = edges
        .iter()
        .filter_map(|(from, to)| Some((*index.get(from)?, *index.get(to)?)))
        .collect();
    // A pipeline is known by the first of its components.
    let (mut columns, mut pipelines) = (vec![0; ids.len()], (0..ids.len()).collect::<Vec<_>>());
    // The longest path has at most as many steps as there are components.
    for _ in ids {
        for &(from, to) in &edges {
            columns[to] = columns[to].max(columns[from] + 1);
            let first = pipelines[from].min(pipelines[to]);
            (pipelines[from], pipelines[to]) = (first, first);
        }
    }
    let mut order: Vec<usize> = (0..ids.len()).collect();
    order.sort_by_key(|one| pipelines[*one]);
    let (mut cells, mut top) = (BTreeMap::new(), 0);
    for pipeline in order.chunk_by(|one, next| pipelines[*one] == pipelines[*next]) {
        let mut rows: BTreeMap<usize, usize> = BTreeMap::new();
        for &one in pipeline {
            let row = rows.entry(columns[one]).or_insert(top);
            cells.insert(ids[one].clone(), (columns[one], *row));
            *row += 1;
        }
        top = rows.into_values().max().unwrap_or(top);
    }
    cells
}

/// Formats a rate: `0.2/s`, `35/s`, `1.5k/s`.
fn per_second(rate: f64) -> String {
    match rate {
        ..0.005 => "0/s".to_owned(),
        ..1.0 => format!("{rate:.2}/s"),
        ..10.0 => format!("{rate:.1}/s"),
        ..1e3 => format!("{rate:.0}/s"),
        ..1e6 => format!("{:.1}k/s", rate / 1e3),
        _ => format!("{:.1}M/s", rate / 1e6),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pipelines_do_not_cross() {
        let ids = ["write", "loki", "file", "scrape"].map(String::from);
        let edges = [("file", "loki"), ("scrape", "write")]
            .map(|(from, to)| (from.to_owned(), to.to_owned()));
        let cells = cells(&ids, &edges);
        assert_eq!(
            ["scrape", "write", "file", "loki"].map(|id| cells[id]),
            [(0, 0), (1, 0), (0, 1), (1, 1)]
        );
    }

    #[test]
    fn rates_are_short() {
        assert_eq!(
            [0.0, 0.02, 35.2, 1500.0].map(per_second),
            ["0/s", "0.02/s", "35/s", "1.5k/s"]
        );
    }
}
