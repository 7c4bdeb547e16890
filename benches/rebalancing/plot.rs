//! The drawing for the documentation.

use std::fmt::Write as _;

use super::model::Method;
use super::outcome::Outcome;

/// Draws two bar charts side by side, for the first event.
pub(crate) fn draw(rows: &[(Method, Vec<Outcome>)]) -> String {
    let mut svg = String::from(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 760 170' font-family='sans-serif' font-size='13'>\n\
         <rect width='760' height='170' fill='white'/>\n\
         <text x='10' y='20' font-weight='bold'>A member joins 10 others; 10,000 keys with Zipf costs. 1 is the ideal.</text>\n\
         <text x='160' y='48'>keys moved / the fewest possible (log scale)</text>\n\
         <text x='480' y='48'>load of the busiest member / mean</text>\n",
    );
    for (row, (method, outcomes)) in rows.iter().enumerate() {
        let (top, baseline, outcome) = (58 + 26 * row, 72 + 26 * row, outcomes[0]);
        let _ = writeln!(svg, "<text x='10' y='{baseline}'>{}</text>", method.name());
        let moves = (
            160.0,
            10.0 + 110.0 * outcome.moves_ratio().max(1.0).log10(),
            outcome.moves_ratio(),
        );
        for (left, width, value) in [moves, (480.0, 120.0 * outcome.busiest, outcome.busiest)] {
            let _ = writeln!(
                svg,
                "<rect x='{left}' y='{top}' width='{width:.0}' height='18' fill='#3274a1'/>"
            );
            let _ = writeln!(
                svg,
                "<text x='{:.0}' y='{baseline}'>{value:.2}</text>",
                left + width + 6.0
            );
        }
    }
    svg + "</svg>\n"
}
