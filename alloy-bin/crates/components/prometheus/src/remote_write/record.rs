//! The series of one record of the WAL. Their labels are kept, so that their next samples need none.

use std::ops::Range;

use alloy_delivery::{Piece, Series};
use alloy_formats::telemetry::{CUSTOM_BUCKETS_SCHEMA, NativeHistogram, Place};
use alloy_formats::{Changes, PreparedRequest, Sends, raw_samples};

/// The series of a record.
pub(super) struct Record {
    /// Identifies the series that the record had at first.
    fingerprint: u128,
    /// The place of each of these series in its group.
    places: Places,
    /// The indices of those that have ended since, in this order.
    ended: Vec<u32>,
    request: PreparedRequest,
}

/// The places of a record's series.
pub(super) enum Places {
    Run(Range<u32>),
    List(Box<[u32]>),
}

/// The samples of a group in one batch, and what an endpoint takes of them.
pub(super) struct Samples<'a> {
    pub(super) lane: u64,
    pub(super) points: &'a [(i64, f64)],
    /// `None`: all samples are there, and are plain.
    pub(super) places: Option<Vec<Place<'a>>>,
    pub(super) sends: Sends,
    /// True if the version of the protocol has histograms with custom bounds.
    pub(super) has_custom_bounds: bool,
}

/// The error for samples that do not fit a record, because its series have to be encoded again.
#[derive(Debug)]
pub(super) struct Unfit;

impl Places {
    pub(super) fn new(places: &[u32]) -> Self {
        let run = places
            .first()
            .map_or(0..0, |first| *first..*first + places.len() as u32);
        if run.clone().eq(places.iter().copied()) {
            Places::Run(run)
        } else {
            Places::List(places.into())
        }
    }

    fn iter(&self) -> impl Iterator<Item = usize> {
        let (run, list) = match self {
            Places::Run(run) => (run.clone(), &[][..]),
            Places::List(list) => (0..0, &**list),
        };
        run.chain(list.iter().copied()).map(|place| place as usize)
    }

    fn len(&self) -> usize {
        match self {
            Places::Run(run) => run.len(),
            Places::List(list) => list.len(),
        }
    }
}

impl Samples<'_> {
    fn takes(&self, histogram: &NativeHistogram) -> bool {
        self.sends.native_histograms
            && (self.has_custom_bounds || histogram.schema != CUSTOM_BUCKETS_SCHEMA)
    }
}

/// The samples of one record.
#[derive(Default)]
struct Chosen<'a> {
    points: Vec<(i64, f64)>,
    changes: Changes<'a>,
    /// The indices of the histograms that the endpoint does not take.
    left_out: Vec<u32>,
}

impl Record {
    /// Creates a record of the series of `request`.
    pub(super) fn new(fingerprint: u128, places: Places, request: PreparedRequest) -> Self {
        Record {
            fingerprint,
            places,
            ended: Vec::new(),
            request,
        }
    }

    /// Returns a record that takes the samples of other places, which have the same series.
    pub(super) fn moved_to(self, places: Places) -> Self {
        Record { places, ..self }
    }

    /// Returns true if all series have ended.
    pub(super) fn has_ended(&self) -> bool {
        self.ended.len() == self.places.len()
    }

    /// Returns the number of bytes that this takes in memory, without those that similar records share.
    pub(super) fn bytes(&self) -> usize {
        let places = if let Places::List(list) = &self.places {
            list.len()
        } else {
            0
        };
        self.request.bytes() + (places + self.ended.len()) * size_of::<u32>()
    }

    /// Returns the piece for these samples. `None`: the endpoint gets none of them.
    pub(super) fn piece(&mut self, samples: &Samples<'_>) -> Result<Option<Piece>, Unfit> {
        let mut chosen = self.choose(samples)?;
        let Some(newest_ms) = chosen.points.iter().map(|(time_ms, _)| *time_ms).max() else {
            return Ok(None);
        };
        let ended = [self.ended.as_slice(), &chosen.left_out].concat();
        chosen.changes.ended = &ended;
        let packed = raw_samples(&chosen.points, &chosen.changes);
        let body = self.request.with_samples(&packed).ok_or(Unfit)?;
        // IMPORTANT: series that are left out may come again, so later records must not refer to this one.
        let series = chosen.left_out.is_empty().then(|| Series {
            fingerprint: self.fingerprint,
            points: packed.into(),
        });
        let items = chosen.points.len() as u32;
        Ok(Some(Piece {
            lane: samples.lane,
            items,
            newest_ms,
            tenant: None,
            origin: None,
            series,
            body,
        }))
    }

    /// Returns the samples of the record's series, and notes which of these have ended.
    fn choose<'a>(&mut self, samples: &Samples<'a>) -> Result<Chosen<'a>, Unfit> {
        let mut chosen = Chosen {
            points: Vec::with_capacity(self.places.len()),
            ..Chosen::default()
        };
        let Some(states) = &samples.places else {
            match &self.places {
                Places::Run(run) => chosen
                    .points
                    .extend_from_slice(&samples.points[run.start as usize..run.end as usize]),
                Places::List(list) => chosen
                    .points
                    .extend(list.iter().map(|place| samples.points[*place as usize])),
            }
            return if self.ended.is_empty() {
                Ok(chosen)
            } else {
                Err(Unfit)
            };
        };
        let mut had_ended = vec![false; self.places.len()];
        self.ended
            .iter()
            .for_each(|index| had_ended[*index as usize] = true);
        for ((index, place), had_ended) in (0..).zip(self.places.iter()).zip(had_ended) {
            match (states[place], had_ended) {
                (Place::Ended, true) => {}
                (Place::Ended, false) => self.ended.push(index),
                (_, true) => return Err(Unfit),
                (Place::Plain, _) => chosen.points.push(samples.points[place]),
                (Place::With(extras), _) => {
                    let histogram = extras.histogram.as_ref();
                    if histogram.is_some_and(|histogram| !samples.takes(histogram)) {
                        chosen.left_out.push(index);
                        continue;
                    }
                    let exemplars = if samples.sends.exemplars {
                        extras.exemplars.as_slice()
                    } else {
                        &[]
                    };
                    if histogram.is_some() || !exemplars.is_empty() {
                        chosen
                            .changes
                            .extras
                            .push((chosen.points.len(), histogram, exemplars));
                    }
                    chosen.points.push(samples.points[place]);
                }
            }
        }
        Ok(chosen)
    }
}
