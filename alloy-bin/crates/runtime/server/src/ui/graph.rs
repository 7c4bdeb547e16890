//! The graph of components as an SVG drawing, with the rate on each edge and the losses of each component.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};

use super::super::components::Component;
use super::super::problems::{Findings, page_of};
use super::super::views::Answers;
use super::super::views::activity::{Activities, Activity};
use super::drawing::shortened;
use super::page::per_second;
use super::problems::worst;

/// The width and the height of a component, and the distance between two of them.
const BOX: (usize, usize) = (210, 56);
const STEP: (usize, usize) = (300, 72);

/// The widest graph that shrinks to fit the page: seven columns. A wider one scrolls, so that it stays readable.
const FITTED_WIDTH_MAX: usize = 7 * STEP.0;

/// The ids of the component that has data or a value, and of the one that gets it.
type Edge = (String, String);

/// A column and a row.
type Cell = (usize, usize);

/// The places of the components, and of the edges that skip columns.
struct Layout {
    cells: BTreeMap<String, Cell>,
    /// The row that is kept free in a column for the edges to a component.
    lanes: BTreeMap<(String, usize), usize>,
}

/// Draws the components in columns, so that data flows from left to right.
pub(super) fn graph(
    components: &[Component],
    activities: &Answers<Activities>,
    findings: &Findings,
) -> Html {
    let sum = |id: String| {
        let sum = Activity::sum(activities.running(&id).map(|(_, activity)| activity));
        (id, sum)
    };
    let sums: BTreeMap<String, Activity> = components.iter().map(Component::id).map(sum).collect();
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
    let layout = Layout::new(
        &components.iter().map(Component::id).collect::<Vec<_>>(),
        &edges,
    );
    let columns = layout
        .cells
        .values()
        .map(|(column, _)| column * STEP.0 + BOX.0);
    let width = columns.max().unwrap_or(0) + 2;
    let rows = layout
        .cells
        .values()
        .map(|(_, row)| row)
        .chain(layout.lanes.values());
    let height = rows.map(|row| (row + 1) * STEP.1).max().unwrap_or(0);
    html! {
        div .scroll tabindex="0" role="region" aria-label="Graph of the components" {
            svg .graph .wide[width > FITTED_WIDTH_MAX] viewBox={ "-1 -1 " (width) " " (height + 2) } width=(width) height=(height) role="group"
                aria-label="The components, with items per second on the edges" {
                @for (from, to) in &edges {
                    (edge(&layout.route(from, to), sums.get(to).and_then(|sum| sum.rates.get(from))))
                }
                @for component in components {
                    @let id = component.id();
                    (node(component, &sums[&id], worst(findings, &id, None), layout.cells[&id]))
                }
            }
        }
        p .faint { "Edges show the items per second on all members together, over the last one or two minutes." }
    }
}

/// Draws an edge through these cells. It bends only in the gaps between columns.
fn edge(route: &[Cell], rate: Option<&f64>) -> Html {
    let bend = (STEP.0 - BOX.0) / 2;
    let left = |(column, row): Cell| (column * STEP.0, row * STEP.1 + BOX.1 / 2);
    let [first, second, ..] = route else {
        return Html::default();
    };
    let (x, y) = left(*first);
    let mut path = format!("M{} {y}", x + BOX.0);
    for pair in route.windows(2) {
        let ((x1, y1), (x2, y2)) = (left(pair[0]), left(pair[1]));
        let x1 = x1 + BOX.0;
        path += &format!(
            " H{x1} C{} {y1} {} {y2} {x2} {y2}",
            x1 + bend,
            x2.saturating_sub(bend)
        );
    }
    html! {
        path .edge d=(path) {}
        @if let Some(rate) = rate { text .rate x=(x + BOX.0 + bend) y=((y + left(*second).1) / 2 - 4) { (per_second(*rate)) } }
    }
}

fn node(
    component: &Component,
    sum: &Activity,
    worst: Option<(String, &str)>,
    (column, row): Cell,
) -> Html {
    let (x, y) = (column * STEP.0, row * STEP.1);
    let fault = match sum.recently_lost {
        0 => worst.map(|(word, _)| word),
        items => Some(format!("{items} lost")),
    };
    html! {
        a href=(page_of(&component.id())) data-key=(component.id()) {
            title { (component.id()) }
            rect .box .bad[fault.is_some()] x=(x) y=(y) width=(BOX.0) height=(BOX.1) rx="5" {}
            text x=(x + 8) y=(y + 17) { (shortened(&component.name, 28)) }
            text x=(x + 8) y=(y + 33) { (shortened(&component.label, 28)) }
            @if let Some(fault) = &fault { text .bad x=(x + 8) y=(y + 49) { (shortened(fault, 26)) } }
            @else if sum.waiting > 0 { text .faint x=(x + 8) y=(y + 49) { (sum.waiting) " waiting" } }
        }
    }
}

impl Layout {
    /// Places the components. Each pipeline has its own rows, so that two never cross.
    fn new(ids: &[String], edges: &[Edge]) -> Self {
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
        let (mut cells, mut lanes, mut top) = (BTreeMap::new(), BTreeMap::new(), 0);
        for pipeline in order.chunk_by(|one, next| pipelines[*one] == pipelines[*next]) {
            let mut rows: BTreeMap<usize, usize> = BTreeMap::new();
            let mut next_row = |column: usize| {
                let row = rows.entry(column).or_insert(top);
                std::mem::replace(row, *row + 1)
            };
            for &one in pipeline {
                cells.insert(ids[one].clone(), (columns[one], next_row(columns[one])));
            }
            for &(from, to) in edges.iter().filter(|(_, to)| pipeline.contains(to)) {
                for column in columns[from] + 1..columns[to] {
                    lanes
                        .entry((ids[to].clone(), column))
                        .or_insert_with(|| next_row(column));
                }
            }
            top = rows.into_values().max().unwrap_or(top);
        }
        Layout { cells, lanes }
    }

    /// Returns the cells of an edge, from its first component to its last.
    fn route(&self, from: &str, to: &str) -> Vec<Cell> {
        let (Some(&first), Some(&last)) = (self.cells.get(from), self.cells.get(to)) else {
            return Vec::new();
        };
        let lane = |column| (column, self.lanes[&(to.to_owned(), column)]);
        [first]
            .into_iter()
            .chain((first.0 + 1..last.0).map(lane))
            .chain([last])
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(ids: &[&str], edges: &[(&str, &str)]) -> Layout {
        let ids: Vec<String> = ids.iter().map(|id| (*id).to_owned()).collect();
        let edge = |(from, to): &(&str, &str)| ((*from).to_owned(), (*to).to_owned());
        Layout::new(&ids, &edges.iter().map(edge).collect::<Vec<_>>())
    }

    #[test]
    fn pipelines_do_not_cross() {
        let layout = layout(
            &["write", "loki", "file", "scrape"],
            &[("file", "loki"), ("scrape", "write")],
        );
        assert_eq!(
            ["scrape", "write", "file", "loki"].map(|id| layout.cells[id]),
            [(0, 0), (1, 0), (0, 1), (1, 1)]
        );
    }

    #[test]
    fn a_direct_edge_goes_around_a_longer_path() {
        let edges = [
            ("scrape", "relabel"),
            ("relabel", "write"),
            ("scrape", "write"),
        ];
        let layout = layout(&["write", "relabel", "scrape", "other"], &edges);
        assert_eq!(layout.route("scrape", "relabel"), [(0, 0), (1, 0)]);
        assert_eq!(layout.route("scrape", "write"), [(0, 0), (1, 1), (2, 0)]);
        assert_eq!(layout.cells["other"], (0, 2));
    }
}
