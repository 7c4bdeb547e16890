//! The data flow of the whole cluster in the last quarter of an hour: data in, data out, backlog and losses.

use maud::{Html, html};

use super::super::history::{INTERVAL, Point, TREND_POINTS};
use super::super::views::Answers;
use super::page::{bytes, duration, per_second};
use super::{drawing, members};

/// The points over which a rate is averaged: a minute, the default interval of scrapes.
const RATE_POINTS: usize = 6;
/// The points over which the change of the backlog is measured.
const SLOPE_POINTS: usize = 3;

pub(super) fn section(trends: &Answers<Vec<Point>>) -> Html {
    let points = sum(trends.of.values());
    let column = |of: fn(&Point) -> f64| points.iter().map(of).collect::<Vec<_>>();
    let [collected, delivered] = [
        column(|point| point.collected),
        column(|point| point.delivered),
    ]
    .map(|rates| averages(&rates));
    let (backlog, lost) = (
        column(|point| point.backlog_bytes),
        column(|point| point.lost),
    );
    let last = |values: &[f64]| values.last().copied().unwrap_or_default();
    let most = |values: &[f64]| values.iter().copied().fold(0.0, f64::max);
    // Both rates have one scale, so that they can be compared.
    let top = most(&collected).max(most(&delivered));
    let losses = lost.iter().fold(0.0, |sum, items| sum + items);
    let rate = |name: &str, rates: &[f64]| {
        html! {
            li data-key=(name) {
                span { (name) } b { (per_second(last(rates))) }
                (drawing::line(rates, TREND_POINTS, top, name))
                span { "at most " (per_second(most(rates))) }
            }
        }
    };
    html! {
        h2 { "The last 15 minutes" }
        @if points.is_empty() { p .faint { "The first point comes 10 s after the start." } }
        @else {
            ul .tiles #trend {
                (rate("Items in", &collected))
                (rate("Items out", &delivered))
                li data-key="Backlog" {
                    span { "Backlog" } b { (bytes(last(&backlog))) }
                    (drawing::line(&backlog, TREND_POINTS, most(&backlog), "Backlog"))
                    span { (outlook(&points)) }
                }
                li data-key="Lost" {
                    span { "Items lost" } b .bad[losses > 0.0] { (losses) }
                    (drawing::line(&lost, TREND_POINTS, most(&lost), "Items lost"))
                    span { "in this time" }
                }
            }
        }
        (members::gaps("The numbers", &trends.gaps))
    }
}

/// Adds up the points of the members. The newest ones belong together, whatever the clocks say.
fn sum<'a>(members: impl Iterator<Item = &'a Vec<Point>>) -> Vec<Point> {
    let mut sums = Vec::<Point>::new();
    for points in members {
        sums.resize(
            sums.len().max(points.len().min(TREND_POINTS)),
            Point::default(),
        );
        for (sum, point) in sums.iter_mut().zip(points.iter().rev()) {
            sum.collected += point.collected;
            sum.delivered += point.delivered;
            sum.lost += point.lost;
            sum.backlog_bytes += point.backlog_bytes;
            sum.oldest_s = sum.oldest_s.max(point.oldest_s);
        }
    }
    sums.reverse();
    sums
}

/// Replaces each rate by the average of the minute that ends with it.
fn averages(rates: &[f64]) -> Vec<f64> {
    let average = |end: usize| {
        let window = &rates[end.saturating_sub(RATE_POINTS)..end];
        window.iter().sum::<f64>() / window.len() as f64
    };
    (1..=rates.len()).map(average).collect()
}

/// Describes where the backlog is heading.
fn outlook(points: &[Point]) -> String {
    let Some(now) = points.last().filter(|now| now.backlog_bytes > 0.0) else {
        return "nothing is overdue".to_owned();
    };
    let steps = SLOPE_POINTS.min(points.len() - 1);
    let shrunk = points[points.len() - 1 - steps].backlog_bytes - now.backlog_bytes;
    let seconds = steps as f64 * INTERVAL.as_secs_f64();
    let behind = duration(now.oldest_s as u64);
    if shrunk > 0.0 {
        let left_s = (now.backlog_bytes * seconds / shrunk).ceil();
        format!(
            "{behind} behind; shrinks, and is gone in about {}",
            duration(left_s as u64)
        )
    } else if shrunk < 0.0 {
        format!("{behind} behind; grows by {}/s", bytes(-shrunk / seconds))
    } else {
        format!("{behind} behind")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn points(backlogs: &[f64], oldest_s: f64) -> Vec<Point> {
        let point = |bytes: &f64| Point {
            backlog_bytes: *bytes,
            oldest_s,
            ..Point::default()
        };
        backlogs.iter().map(point).collect()
    }

    #[test]
    fn a_backlog_says_whether_it_shrinks_and_when_it_is_gone() {
        let of = |backlogs: &[f64], oldest_s| outlook(&points(backlogs, oldest_s));
        assert_eq!(
            of(&[0.0, 900.0, 800.0, 700.0, 600.0], 60.0),
            "60 s behind; shrinks, and is gone in about 60 s"
        );
        assert_eq!(of(&[100.0, 200.0], 60.0), "60 s behind; grows by 10 B/s");
        assert_eq!(of(&[100.0], 60.0), "60 s behind");
        assert_eq!(of(&[100.0, 0.0], 0.0), "nothing is overdue");
    }

    #[test]
    fn a_member_that_has_started_later_counts_for_the_newest_points() {
        let members = [points(&[10.0], 1.0), points(&[1.0, 2.0, 3.0], 1.0)];
        assert_eq!(sum(members.iter()), points(&[1.0, 2.0, 13.0], 1.0));
    }
}
