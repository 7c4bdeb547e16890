//! Finds the series for which an endpoint refuses a request of remote write. The request is split by target, by scrape,
//! by metric and at last by series, and known culprits are sent apart from the start.
//!
//! Parts without a common series are sent at the same time, the others one after the other.

use std::collections::HashMap;
use std::pin::Pin;

use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::quarantine::{Culprit, Suspicion};
use crate::Rejection;
use crate::sending::delivery::{Closing, Delivery, Extent, Refused, Sent};
use crate::sending::lane::{Lane, Pending};
use alloy_formats::telemetry::is_shared_lane;
use alloy_formats::{Part, SeriesKey, SeriesList};

/// The most requests of one search at the same time.
const REQUESTS_MAX: usize = 8;
/// The most requests for the known culprits of a batch. A metric that has one for itself is no longer dropped from the
/// moment at which the endpoint takes it.
const CULPRIT_REQUESTS: usize = 4;
/// The number of series that are tested to see whether another member has overtaken a scrape.
const TESTED_SERIES: usize = 16;

/// The search in the records of one request. It acknowledges none of them.
pub(crate) struct SeriesSearch<'a> {
    delivery: &'a Delivery,
    lane: &'a Lane,
    began: Instant,
    records: Vec<(&'a Pending, SeriesList)>,
    requests: Semaphore,
}

/// One occurrence of a series in a record.
#[derive(Clone, Copy)]
struct Series {
    record: usize,
    place: usize,
    target: u64,
    /// The newest timestamp of the record, which tells scrapes apart.
    scrape_ms: i64,
    key: SeriesKey,
    /// True if the series was a known culprit before this search.
    is_known: bool,
}

/// The series that the search leaves to its caller: those that fail or are too large, and later samples of them.
type Left = Result<Vec<Series>, Closing>;
type Step<'s> = Pin<Box<dyn Future<Output = Left> + Send + 's>>;

/// The next step for a refused part.
#[derive(Clone, Copy)]
enum Next {
    SplitScrapes,
    SplitSeries,
    Drop,
}

impl<'a> SeriesSearch<'a> {
    /// Reads the records. Returns `None` if one of them has something else than series.
    pub(crate) fn new(
        delivery: &'a Delivery,
        lane: &'a Lane,
        began: Instant,
        part: &'a [Pending],
    ) -> Option<Self> {
        let read = |pending: &'a Pending| Some((pending, SeriesList::read(&pending.piece.body)?));
        let records = part.iter().map(read).collect::<Option<_>>()?;
        Some(SeriesSearch {
            delivery,
            lane,
            began,
            records,
            requests: Semaphore::new(REQUESTS_MAX),
        })
    }

    /// Sends or drops the series. `refused` is the answer to all of them together, if they were sent. Returns what is
    /// left of each record.
    pub(crate) async fn run(self, refused: Option<&Refused>) -> Result<Vec<Option<Part>>, Closing> {
        let all = self.all();
        let mut left = match refused {
            Some(refused) => self.split_scrapes(all, refused).await?,
            None => self.sort_out(all).await?,
        };
        left.sort_by_key(|series| (series.record, series.place));
        let mut parts = vec![None; self.records.len()];
        for of_record in left.chunk_by(|one, other| one.record == other.record) {
            parts[of_record[0].record] = Some(self.content(of_record));
        }
        Ok(parts)
    }

    fn all(&self) -> Vec<Series> {
        let quarantine = self.lane.quarantine();
        let mut all = Vec::new();
        for (record, (pending, list)) in self.records.iter().enumerate() {
            let target = pending.piece.lane;
            let scrape_ms = pending.piece.newest_ms;
            all.extend(list.keys().enumerate().map(|(place, key)| {
                let is_known =
                    quarantine.suspicion((target, Some(key)), self.began) == Suspicion::Known;
                Series {
                    record,
                    place,
                    target,
                    scrape_ms,
                    key,
                    is_known,
                }
            }));
        }
        all
    }

    /// Sends the known culprits, the suspected series and the others in separate requests.
    fn sort_out(&self, part: Vec<Series>) -> Step<'_> {
        // A scrape that is mostly refused is late as a whole, and the next one may not be.
        let is_bad_scrape = |scrape: &[Series]| {
            2 * scrape.iter().filter(|series| series.is_known).count() > scrape.len()
        };
        let has_bad_scrape = part.chunk_by(Series::has_scrape_of).any(is_bad_scrape);
        let mut known = Vec::new();
        let mut suspected = Vec::new();
        let mut good = Vec::with_capacity(part.len());
        let quarantine = self.lane.quarantine();
        for series in part {
            match series.is_known {
                true => known.push(series),
                false if quarantine.suspicion(series.culprit(), self.began) == Suspicion::None => {
                    good.push(series)
                }
                false => suspected.push(series),
            }
        }
        drop(quarantine);
        let known = match has_bad_scrape {
            true => self.send(known, Next::SplitScrapes),
            false => self.send_known(known, CULPRIT_REQUESTS),
        };
        both(
            self.send(good, Next::SplitScrapes),
            both(self.send(suspected, Next::SplitScrapes), known),
        )
    }

    /// Sends known culprits in at most this number of requests, and drops those that are refused.
    fn send_known(&self, part: Vec<Series>, requests: usize) -> Step<'_> {
        match (requests > 1)
            .then(|| by_target(&part).or_else(|| by_metric(&part)))
            .flatten()
        {
            Some([left, right]) => both(
                self.send_known(left, requests / 2),
                self.send_known(right, requests / 2),
            ),
            None => self.send(part, Next::Drop),
        }
    }

    fn send(&self, part: Vec<Series>, next: Next) -> Step<'_> {
        Box::pin(async move {
            let Some(first) = part.first() else {
                return Ok(part);
            };
            let permit = self.requests.acquire().await;
            let is_suspected = self
                .lane
                .quarantine()
                .suspicion(first.culprit(), self.began)
                != Suspicion::None;
            let tries = self.delivery.tries();
            let mut tries = if is_suspected {
                tries.beyond_limit()
            } else {
                tries
            };
            let mut request = self.request(&part);
            let sent = self
                .delivery
                .send(&mut request, Extent::Part, &mut tries)
                .await?;
            drop(permit);
            let refused = match sent {
                Sent::Done => {
                    if is_suspected {
                        self.forget(&part);
                    }
                    return Ok(Vec::new());
                }
                Sent::Refused(refused) if refused.reason != Rejection::TooLarge => refused,
                _ => return Ok(part),
            };
            if matches!(next, Next::Drop) || !refused.is_worth_splitting() {
                self.delivery.give_up(&request, &refused);
                return Ok(Vec::new());
            }
            drop(request);
            match next {
                Next::SplitScrapes => self.split_scrapes(part, &refused).await,
                _ => self.split_series(part, &refused).await,
            }
        })
    }

    /// Goes on with a refused part that may have several targets and scrapes.
    async fn split_scrapes(&self, part: Vec<Series>, refused: &Refused) -> Left {
        if let Some([left, right]) = by_target(&part) {
            return both(
                self.send(left, Next::SplitScrapes),
                self.send(right, Next::SplitScrapes),
            )
            .await;
        }
        if let Some([earlier, later]) = by_scrape(&part) {
            let left = self.send(earlier, Next::SplitScrapes).await?;
            return if left.is_empty() {
                self.sort_out(later).await
            } else {
                Ok([left, later].concat())
            };
        }
        if part.iter().all(|series| series.is_known) {
            self.delivery.give_up(&self.request(&part), refused);
            return Ok(Vec::new());
        }
        let may_be_overtaken =
            refused.reason == Rejection::OutOfOrder && is_shared_lane(part[0].target);
        if may_be_overtaken && part.len() > 4 * TESTED_SERIES {
            return self.test_scrape(part, refused).await;
        }
        self.split_series(part, refused).await
    }

    /// Drops a scrape of a shared target if `up` and series from all over it are late: then another member has sent a
    /// newer scrape. A backlog of such scrapes would otherwise cost two requests for each sample.
    async fn test_scrape(&self, part: Vec<Series>, refused: &Refused) -> Left {
        let keys: Vec<SeriesKey> = part
            .iter()
            .step_by(part.len() / TESTED_SERIES)
            .map(|series| series.key)
            .collect();
        let (tested, rest): (Vec<Series>, _) = part
            .iter()
            .partition(|series| series.key.is_of("up") || keys.contains(&series.key));
        let left = self.send(tested.clone(), Next::SplitSeries).await?;
        if !left.is_empty() {
            return Ok([left, rest].concat());
        }
        let is_refused = |series: &Series| {
            self.lane
                .quarantine()
                .suspicion(series.culprit(), self.began)
                != Suspicion::None
        };
        if !tested.iter().all(is_refused) {
            return self.send(rest, Next::SplitSeries).await;
        }
        self.forget(&part);
        self.delivery.give_up(&self.request(&rest), refused);
        Ok(Vec::new())
    }

    /// Goes on with a refused part of one scrape.
    async fn split_series(&self, part: Vec<Series>, refused: &Refused) -> Left {
        if let Some([left, right]) = by_metric(&part).or_else(|| by_labels(&part)) {
            return both(
                self.send(left, Next::SplitSeries),
                self.send(right, Next::SplitSeries),
            )
            .await;
        }
        if part.len() > 1 {
            let (earlier, later) = part.split_at(part.len() / 2);
            let left = self.send(earlier.to_vec(), Next::SplitSeries).await?;
            return match left.is_empty() {
                true => self.send(later.to_vec(), Next::SplitSeries).await,
                false => Ok([&left, later].concat()),
            };
        }
        let request = self.request(&part);
        if request[0].piece.items > 1 {
            return Ok(part);
        }
        self.delivery.give_up(&request, refused);
        self.lane
            .quarantine()
            .refused(part[0].culprit(), self.began);
        Ok(Vec::new())
    }

    fn forget(&self, part: &[Series]) {
        let mut quarantine = self.lane.quarantine();
        part.iter()
            .for_each(|series| quarantine.forget(series.culprit()));
    }

    fn request(&self, part: &[Series]) -> Vec<Pending> {
        let records = part.chunk_by(|one, other| one.record == other.record);
        records
            .map(|of_record| {
                self.records[of_record[0].record]
                    .0
                    .part(self.content(of_record))
            })
            .collect()
    }

    /// Encodes series of one record.
    fn content(&self, series: &[Series]) -> Part {
        let (Pending { piece, .. }, list) = &self.records[series[0].record];
        if series.len() == list.keys().len() {
            return Part {
                body: piece.body.clone(),
                items: piece.items,
            };
        }
        list.part(series.iter().map(|series| series.place))
    }
}

impl Series {
    fn culprit(&self) -> Culprit {
        (self.target, Some(self.key))
    }

    fn has_scrape_of(&self, other: &Series) -> bool {
        (self.target, self.scrape_ms) == (other.target, other.scrape_ms)
    }
}

/// Runs two steps at the same time.
fn both<'s>(one: Step<'s>, other: Step<'s>) -> Step<'s> {
    Box::pin(async move {
        let (one, other) = tokio::join!(one, other);
        Ok([one?, other?].concat())
    })
}

fn by_target(part: &[Series]) -> Option<[Vec<Series>; 2]> {
    halves(part, |series| series.target)
}

fn by_metric(part: &[Series]) -> Option<[Vec<Series>; 2]> {
    halves(part, |series| series.key.metric())
}

fn by_labels(part: &[Series]) -> Option<[Vec<Series>; 2]> {
    halves(part, |series| series.key)
}

/// Splits the series of one target between two scrapes.
fn by_scrape(part: &[Series]) -> Option<[Vec<Series>; 2]> {
    let scrapes: Vec<&[Series]> = part.chunk_by(Series::has_scrape_of).collect();
    let (earlier, later) = scrapes.split_at(scrapes.len() / 2);
    (!earlier.is_empty()).then(|| [earlier.concat(), later.concat()])
}

/// Puts the first half of the groups into one part and the rest into another. Both keep their order, in which bad series
/// are often neighbours. Returns `None` if there is only one group.
fn halves<G: Eq + std::hash::Hash>(
    part: &[Series],
    group: fn(&Series) -> G,
) -> Option<[Vec<Series>; 2]> {
    let mut ranks = HashMap::new();
    for series in part {
        let next = ranks.len();
        ranks.entry(group(series)).or_insert(next);
    }
    let halves: (Vec<Series>, _) = part
        .iter()
        .partition(|series| ranks[&group(series)] < ranks.len() / 2);
    (ranks.len() > 1).then(|| halves.into())
}
