//! [`Followed`]: one group of a target's series, with the last values of those that are added up.

use std::collections::HashMap;

use crate::buckets::{Buckets, Resolution};
use crate::budgets::Budgets;
use crate::kinds::Addition;
use crate::plan::{Plan, Remark, Role, is_marker};
use crate::state::{Last, SeriesState};
use crate::sums::{SumId, Sums};
use crate::unit::{UNKNOWN_METRIC, Unit};
use alloy_formats::telemetry::{KnownSamples, Partition, SeriesId};

/// The memory of a series that is added to one sum, in a component with a budget.
pub(crate) const SERIES_BYTES: usize = 48;

/// The entry of a series without a last value.
const NO_VALUE: (i64, f64) = (i64::MIN, 0.0);

/// The series of one group, by their places.
pub(crate) struct Followed {
    pub(crate) id: SeriesId,
    pub(crate) fingerprints: Box<[u64]>,
    pub(crate) places: Box<[Place]>,
    /// The unit of each place. Without a budget, it is empty.
    pub(crate) units: Box<[Unit]>,
    /// See [`Plan::remarks`].
    pub(crate) remarks: Vec<(Remark, String)>,
    /// The inputs whose series go on, by their places.
    inputs: Vec<Input>,
    /// The last time and value for each place, if there are inputs.
    last: Vec<(i64, f64)>,
    histograms: HashMap<u32, Buckets>,
    /// The series that are sent, once they are needed.
    sent: Option<Partition>,
}

/// The treatment of one series.
#[derive(Clone, Copy)]
pub(crate) struct Place {
    pub(crate) role: Role,
    /// True if the samples or the marker of the series are passed on.
    pub(crate) is_sent: bool,
}

/// A series that is added to a sum.
#[derive(Clone, Copy)]
pub(crate) struct Input {
    pub(crate) place: u32,
    pub(crate) sum: SumId,
}

/// A series that has left its group.
pub(crate) struct EndedSeries {
    pub(crate) fingerprint: u64,
    pub(crate) state: SeriesState,
    pub(crate) metric: u32,
    /// The sums whose room it holds, if there is a budget.
    pub(crate) held_sums: Vec<SumId>,
}

impl Followed {
    /// Creates a group of which only series such as `up` are sent. Each input has been added to its sum.
    pub(crate) fn new(id: SeriesId, plan: Plan, inputs: Vec<Input>) -> Self {
        let place = |role| Place {
            role,
            is_sent: role == Role::Own,
        };
        Followed {
            id,
            last: vec![
                NO_VALUE;
                if inputs.is_empty() {
                    0
                } else {
                    plan.roles.len()
                }
            ],
            fingerprints: plan.fingerprints.into(),
            places: plan.roles.into_iter().map(place).collect(),
            units: plan.units.into(),
            remarks: plan.remarks,
            inputs,
            histograms: HashMap::new(),
            sent: None,
        }
    }

    pub(crate) fn inputs(&self) -> &[Input] {
        &self.inputs
    }

    pub(crate) fn inputs_at(&self, place: u32) -> &[Input] {
        let first = self.inputs.partition_point(|input| input.place < place);
        let count = self.inputs[first..]
            .iter()
            .take_while(|input| input.place == place)
            .count();
        &self.inputs[first..first + count]
    }

    pub(crate) fn bytes(&self) -> usize {
        let histograms: usize = self.histograms.values().map(Buckets::bytes).sum();
        let further_inputs = self.inputs.len().saturating_sub(self.places.len());
        self.places.len() * SERIES_BYTES + further_inputs * size_of::<Input>() + histograms
    }

    /// Changes whether a series is sent.
    pub(crate) fn set_sent(&mut self, place: u32, is_sent: bool) {
        self.places[place as usize].is_sent = is_sent;
        self.sent = None;
    }

    /// Sets the last value of a series, if it is added up.
    pub(crate) fn set_last(&mut self, place: u32, (time_ms, last): (i64, Last)) {
        let Some(entry) = self.last.get_mut(place as usize) else {
            return;
        };
        match last {
            Last::Number(number) => *entry = (time_ms, number),
            Last::Histogram(buckets) => {
                entry.0 = time_ms;
                self.histograms.insert(place, *buckets);
            }
        }
    }

    /// Returns true if a series is added up, and has no last value.
    pub(crate) fn lacks_last(&self, place: u32) -> bool {
        let last = self.last.get(place as usize);
        last.is_some_and(|last| last.0 == NO_VALUE.0) && !self.inputs_at(place).is_empty()
    }

    pub(crate) fn forget_values(&mut self) {
        self.last.fill(NO_VALUE);
        self.histograms.clear();
    }

    /// Returns the state of a series that goes on, or `None` for any other.
    pub(crate) fn state(&self, place: u32, sums: &Sums) -> Option<SeriesState> {
        let Place { role, is_sent } = self.places[place as usize];
        if matches!(role, Role::Own | Role::Ended) {
            return None;
        }
        let inputs = self.inputs_at(place);
        let last = inputs.first().map(|_| self.last[place as usize]);
        let last = last
            .filter(|last| last.0 != NO_VALUE.0)
            .map(|(time_ms, number)| {
                let buckets = self.histograms.get(&place).cloned().map(Box::new);
                (
                    time_ms,
                    buckets.map_or(Last::Number(number), Last::Histogram),
                )
            });
        let sums = inputs.iter().map(|input| sums.get(input.sum));
        // The other operations say nothing about the type of the series.
        let telling = sums
            .clone()
            .min_by_key(|sum| (!sum.is_counter(), sum.kind.addition != Addition::Values));
        Some(SeriesState {
            is_sent,
            are_sums_sent: sums.clone().any(|sum| sum.is_sent),
            kind: telling.map(|sum| sum.kind),
            last,
        })
    }

    /// Ends the series that have a marker or no sample in `samples`, and returns them. Without
    /// samples, all series end.
    pub(crate) fn end_series(
        &mut self,
        samples: Option<&KnownSamples>,
        sums: &mut Sums,
        budgets: &mut Budgets,
    ) -> Vec<EndedSeries> {
        let places: Vec<u32> = match samples {
            Some(samples) => {
                let marked = (0..)
                    .zip(&samples.points)
                    .filter(|(_, (_, value))| is_marker(*value));
                marked
                    .map(|(place, _)| place)
                    .chain(samples.ended.iter().copied())
                    .collect()
            }
            None => (0..self.places.len() as u32).collect(),
        };
        let mut ended = Vec::new();
        for place in places {
            let Some(state) = self.state(place, sums) else {
                continue;
            };
            let unit = self.units.get(place as usize);
            let of_inputs = self.inputs_at(place).iter().map(|input| input.sum);
            let held_sums =
                Vec::from_iter(of_inputs.filter(|id| unit.is_some() && sums.get(*id).is_sent));
            held_sums.iter().for_each(|id| sums.sum(*id).hold());
            ended.push(EndedSeries {
                fingerprint: self.fingerprints[place as usize],
                state,
                metric: unit.map_or(UNKNOWN_METRIC, |unit| unit.metric),
                held_sums,
            });
            self.places[place as usize].role = Role::Ended;
            self.histograms.remove(&place);
        }
        if !ended.is_empty() {
            let has_ended =
                |input: &mut Input| self.places[input.place as usize].role == Role::Ended;
            for input in self.inputs.extract_if(.., has_ended) {
                sums.sum(input.sum).remove_input(budgets);
            }
        }
        ended
    }

    /// Adds the increases since the last samples to their sums, and keeps the new values. A series without a last value has
    /// no increase.
    pub(crate) fn add_samples(&mut self, samples: &KnownSamples, scrape_ms: i64, sums: &mut Sums) {
        let mut histograms = self.read_histograms(samples);
        for inputs in self.inputs.chunk_by(|one, other| one.place == other.place) {
            let place = inputs[0].place;
            let (now, last) = (
                samples.points[place as usize],
                &mut self.last[place as usize],
            );
            // Stores refuse such a sample, and its lower value would look like a reset.
            if now.0 < last.0 && now.0 != scrape_ms {
                continue;
            }
            let buckets = if histograms.is_empty() {
                None
            } else {
                histograms.remove(&place)
            };
            let observations = buckets.map(|buckets| {
                let observations = match self.histograms.remove(&place) {
                    Some(before) => buckets.increase_since(before),
                    None if *last == (now.0, 0.0) => buckets.increase_since(buckets.emptied()),
                    None => buckets.emptied(),
                };
                self.histograms.insert(place, buckets);
                observations
            });
            for input in inputs {
                let sum = sums.sum(input.sum);
                match (
                    sum.kind.addition,
                    sum.kind.is_native_histogram,
                    &observations,
                ) {
                    (Addition::Increases, false, None) => sum.add_number(increase(*last, now.1)),
                    (Addition::Increases, true, Some(added)) => sum.add_histogram(added.clone()),
                    (Addition::Max | Addition::Min, _, None) => sum.add_number(now.1),
                    _ => {}
                }
            }
            *last = now;
        }
    }

    /// Adds the last values to the gauges that are due, and notes the resolutions for the counters of native histograms.
    pub(crate) fn add_last_values(
        &self,
        sums: &mut Sums,
        resolutions: &mut HashMap<SumId, Resolution>,
    ) {
        for input in &self.inputs {
            let (sum, (time_ms, number)) = (sums.sum(input.sum), self.last[input.place as usize]);
            if !sum.is_due || time_ms == NO_VALUE.0 {
                continue;
            }
            let buckets = sum
                .kind
                .is_native_histogram
                .then(|| self.histograms.get(&input.place));
            match (sum.kind.addition, buckets) {
                (Addition::Increases, Some(Some(buckets))) => {
                    let own = buckets.resolution();
                    resolutions.entry(input.sum).or_insert(own).join(own);
                }
                (Addition::Increases, _) | (_, Some(None)) => {}
                (_, Some(Some(buckets))) => sum.add_histogram(buckets.clone()),
                (Addition::Count, None) => sum.add_number(1.0),
                (_, None) => sum.add_number(number),
            }
        }
    }

    /// Returns the samples that are passed on.
    pub(crate) fn sent_samples(&mut self, samples: &KnownSamples) -> KnownSamples {
        if self.sent.is_none() && self.places.iter().all(|place| place.is_sent) {
            return samples.clone();
        }
        let sent = self.sent.get_or_insert_with(|| {
            let sent = (0..).zip(&self.places).filter(|(_, place)| place.is_sent);
            Partition::new([sent.map(|(at, _)| at).collect()])
        });
        sent.split(samples).pop().expect("there is one part")
    }

    fn read_histograms(&self, samples: &KnownSamples) -> HashMap<u32, Buckets> {
        let mut all = HashMap::new();
        for (place, extras) in &samples.extras {
            if let Some(histogram) = &extras.histogram
                && !self.inputs_at(*place).is_empty()
            {
                all.insert(*place, Buckets::of(histogram));
            }
        }
        all
    }
}

/// Returns the increase of a counter. One that is negative or not finite would spoil its sum for good, and counts as none.
fn increase((last_ms, last): (i64, f64), now: f64) -> f64 {
    let increase = if now < last { now } else { now - last };
    let counts = last_ms != NO_VALUE.0 && last.is_finite() && increase.is_finite();
    if counts { increase.max(0.0) } else { 0.0 }
}
