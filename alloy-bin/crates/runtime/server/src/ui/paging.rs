//! The rows of a long list that a page shows. A list grows while the user scrolls, and each refresh has all its rows.

use maud::{Html, html};

/// The rows at first, and the most on one page.
const ROWS_MIN: usize = 100;
const ROWS_MAX: usize = 3200;

/// A range of rows.
#[derive(Clone, Copy)]
pub(super) struct Paging {
    offset: usize,
    rows: usize,
}

impl Paging {
    /// Takes the parameters of the same names.
    pub(super) fn new(offset: usize, rows: usize) -> Self {
        Paging {
            offset,
            rows: rows.clamp(ROWS_MIN, ROWS_MAX),
        }
    }

    pub(super) fn cut<T>(self, all: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
        all.into_iter().skip(self.offset).take(self.rows)
    }

    /// Renders the link to further rows, if there are any. `address` ends in a query.
    pub(super) fn more(self, address: &str, total: usize) -> Html {
        let Paging { offset, rows } = self;
        let end = offset.saturating_add(rows);
        html! {
            @if end < total {
                p {
                    @if rows < ROWS_MAX { a #more href={ (address) "&offset=" (offset) "&rows=" (rows * 2) } { "More of " (total) } }
                    @else { a href={ (address) "&offset=" (end) } { "The rows after " (end) " of " (total) } }
                }
            }
        }
    }
}
