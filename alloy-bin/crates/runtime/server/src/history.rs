//! The recent past of this member, with one point every ten seconds: its data flow, and the lag of each WAL.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::routes::State;
use alloy_system::{Account, Flow};

pub(super) const INTERVAL: Duration = Duration::from_secs(10);
/// The points of the data flow: a quarter of an hour.
pub(super) const TREND_POINTS: usize = 90;
/// The points of a WAL's lag: an hour.
const LAG_POINTS: usize = 360;

/// The age below which undelivered data only waits for its request to fill up.
const ORDINARY_AGE_S: f64 = 20.0;

const LAG_RECORDS: &str = "alloy_wal_lag_records";
const LAG_BYTES: &str = "alloy_wal_lag_bytes";
const LAG_SECONDS: &str = "alloy_wal_lag_seconds";

/// The recent past of an agent.
#[derive(Default)]
pub struct History(Mutex<Past>);

/// Each list has its oldest point first.
#[derive(Default)]
struct Past {
    trend: VecDeque<Point>,
    /// The undelivered records of each WAL, by its labels.
    lags: BTreeMap<String, VecDeque<f64>>,
}

/// The data flow in one interval.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Point {
    /// The items that sources have collected, per second.
    pub(super) collected: f64,
    /// The items that destinations have taken, per second.
    pub(super) delivered: f64,
    /// The items that were lost.
    pub(super) lost: f64,
    /// The undelivered bytes of the WALs that are behind. Unlike a count of items, they include those of an earlier run.
    pub(super) backlog_bytes: f64,
    /// The age of the oldest of them.
    pub(super) oldest_s: f64,
}

/// The collected, delivered and lost items of each component since its start.
type Totals = BTreeMap<Arc<str>, [u64; 3]>;

impl History {
    /// Adds a point at each interval until the future is dropped.
    pub async fn follow(state: &State) {
        let (mut before, mut since) = (totals(&state.components.accounts()), Instant::now());
        loop {
            tokio::time::sleep(INTERVAL).await;
            let now = totals(&state.components.accounts());
            let [collected, delivered, lost] = growth(&before, &now);
            let seconds = since.elapsed().as_secs_f64();
            (before, since) = (now, Instant::now());
            let metrics = state.metrics_of(&[LAG_RECORDS, LAG_BYTES, LAG_SECONDS]);
            let (backlog_bytes, oldest_s) =
                overdue(&metrics.series(LAG_BYTES), &metrics.series(LAG_SECONDS));
            let point = Point {
                collected: collected / seconds,
                delivered: delivered / seconds,
                lost,
                backlog_bytes,
                oldest_s,
            };
            state.history.note(point, &metrics.series(LAG_RECORDS));
        }
    }

    fn note(&self, point: Point, lags: &[(String, f64)]) {
        let mut past = self.lock();
        push(&mut past.trend, point, TREND_POINTS);
        past.lags
            .retain(|labels, _| lags.iter().any(|(known, _)| known == labels));
        for (labels, records) in lags {
            push(
                past.lags.entry(labels.clone()).or_default(),
                *records,
                LAG_POINTS,
            );
        }
    }

    pub(super) fn trend(&self) -> Vec<Point> {
        self.lock().trend.iter().copied().collect()
    }

    /// Returns the undelivered records of the WAL with these labels.
    pub(super) fn lag(&self, labels: &str) -> Vec<f64> {
        let past = self.lock();
        past.lags
            .get(labels)
            .into_iter()
            .flatten()
            .copied()
            .collect()
    }

    fn lock(&self) -> MutexGuard<'_, Past> {
        self.0.lock().expect("no code panics while holding it")
    }
}

fn push<T>(points: &mut VecDeque<T>, point: T, most: usize) {
    if points.len() == most {
        points.pop_front();
    }
    points.push_back(point);
}

/// Returns the bytes of the WALs that are behind, and their highest age. The ups and downs of the others would hide where
/// a backlog is heading.
fn overdue(bytes: &[(String, f64)], ages: &[(String, f64)]) -> (f64, f64) {
    let (mut sum, mut oldest_s) = (0.0, 0.0_f64);
    for (labels, age_s) in ages.iter().filter(|(_, age_s)| *age_s >= ORDINARY_AGE_S) {
        let own = bytes.iter().find(|(other, _)| other == labels);
        sum += own.map_or(0.0, |(_, bytes)| *bytes);
        oldest_s = oldest_s.max(*age_s);
    }
    (sum, oldest_s)
}

fn totals(accounts: &[Account]) -> Totals {
    let of = |account: &Account| {
        let balance = account.balance();
        let collected = match account.flow() {
            Flow::Source => balance.received,
            _ => 0,
        };
        (
            account.id().clone(),
            [collected, balance.delivered, balance.lost],
        )
    };
    accounts.iter().map(of).collect()
}

/// Returns the sums of what each component has added to its totals. One that was created again begins at 0.
fn growth(before: &Totals, now: &Totals) -> [f64; 3] {
    std::array::from_fn(|kind| {
        let grown = |(id, totals): (&Arc<str>, &[u64; 3])| {
            let earlier = before.get(id).map_or(0, |totals| totals[kind]);
            totals[kind].checked_sub(earlier).unwrap_or(totals[kind])
        };
        now.iter().map(grown).sum::<u64>() as f64
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_hour_is_kept_of_logs_that_are_there() {
        let history = History::default();
        for point in 0..LAG_POINTS + 5 {
            let lags = [("a".to_owned(), point as f64), ("b".to_owned(), 1.0)];
            history.note(Point::default(), &lags);
        }
        assert_eq!(
            (history.lag("a").len(), history.lag("a")[0]),
            (LAG_POINTS, 5.0)
        );
        assert_eq!(history.trend().len(), TREND_POINTS);
        history.note(Point::default(), &[("a".to_owned(), 0.0)]);
        assert!(history.lag("b").is_empty());
    }

    #[test]
    fn only_logs_that_are_behind_have_a_backlog() {
        let of = |a: f64, b: f64| [("a".to_owned(), a), ("b".to_owned(), b)];
        assert_eq!(overdue(&of(5.0, 900.0), &of(60.0, 4.0)), (5.0, 60.0));
        assert_eq!(overdue(&of(5.0, 900.0), &of(3.0, 4.0)), (0.0, 0.0));
    }

    #[test]
    fn a_reload_that_removes_or_replaces_components_makes_no_jump() {
        let of = |all: [(&str, u64); 3]| all.map(|(id, items)| (id.into(), [items, 0, 0])).into();
        let before = of([("kept", 100), ("removed", 900), ("replaced", 500)]);
        let now = of([("kept", 110), ("new", 2), ("replaced", 1)]);
        assert_eq!(growth(&before, &now), [13.0, 0.0, 0.0]);
    }
}
