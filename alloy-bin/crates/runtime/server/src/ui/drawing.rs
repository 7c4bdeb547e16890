//! SVG drawings: bars, and lines over time. Each has a text alternative for screen readers.

use maud::{Html, html};

use alloy_http::escape;

const WIDTH: usize = 540;
const ROW: usize = 26;
const NAME: usize = 130;

/// Draws a bar for each name with its number of `what`, and a mark for the number in an even distribution.
pub(super) fn bars(what: &str, rows: &[(String, usize, f64)]) -> Html {
    let most = rows
        .iter()
        .map(|(_, keys, even)| (*keys as f64).max(*even))
        .fold(1.0, f64::max);
    let rail = WIDTH - NAME - 70;
    let x = |number: f64| NAME + (number / most * rail as f64) as usize;
    let description: Vec<String> = rows
        .iter()
        .map(|(name, keys, _)| format!("{name} {keys}"))
        .collect();
    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (rows.len() * ROW) } width=(WIDTH) role="img"
            aria-label={ (what) " of each active member: " (description.join(", ")) } {
            @for (index, (name, keys, even)) in rows.iter().enumerate() {
                text x="0" y=(index * ROW + 18) { (shortened(name, 18)) }
                rect .rail x=(NAME) y=(index * ROW + 4) width=(rail) height=(ROW - 8) {}
                rect .bar x=(NAME) y=(index * ROW + 4) width=(x(*keys as f64) - NAME) height=(ROW - 8) {}
                line .mark x1=(x(*even)) x2=(x(*even)) y1=(index * ROW + 1) y2=(index * ROW + ROW - 1) {}
                text x=(WIDTH - 62) y=(index * ROW + 18) { (keys) }
            }
        }
        p .faint { "The dashed line is an even share by weight." }
    }
}

/// Converts an id to a part of a URL, without escaping its slashes.
pub(super) fn path_of(id: &str) -> String {
    id.split('/').map(escape).collect::<Vec<_>>().join("/")
}

/// Draws a value over time, the newest point at the right. The drawing has room for `slots` points, and for values up to `top`.
pub(super) fn line(points: &[f64], slots: usize, top: f64, description: &str) -> Html {
    const HEIGHT: f64 = 40.0;
    const LENGTH: f64 = 240.0;
    let step = LENGTH / (slots - 1) as f64;
    let place = |(age, value): (usize, &f64)| {
        let y = HEIGHT - 1.0 - value / top.max(f64::MIN_POSITIVE) * (HEIGHT - 3.0);
        format!("{:.1},{y:.1}", LENGTH - age as f64 * step)
    };
    let points: Vec<String> = points
        .iter()
        .rev()
        .take(slots)
        .enumerate()
        .map(place)
        .collect();
    html! {
        svg .trend viewBox={ "0 0 " (LENGTH) " " (HEIGHT) } preserveAspectRatio="none" role="img" aria-label=(description) {
            line .axis x1="0" x2=(LENGTH) y1=(HEIGHT - 1.0) y2=(HEIGHT - 1.0) {}
            polyline .lag points=(points.join(" ")) {}
        }
    }
}

/// Cuts a text to this number of characters.
pub(super) fn shortened(text: &str, most: usize) -> String {
    match text.chars().count() > most {
        true => text.chars().take(most - 1).chain(['\u{2026}']).collect(),
        false => text.to_owned(),
    }
}
