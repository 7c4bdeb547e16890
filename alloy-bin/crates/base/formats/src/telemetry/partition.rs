//! [`Partition`]: divides a group of series into smaller groups, whose labels need not be read again either.

use std::sync::{Arc, OnceLock};

use super::known_series::{KnownSamples, SeriesId};
use super::samples::SampleBatch;

/// The parts of one group. A series that is in none of them is left out.
#[derive(Clone)]
pub struct Partition {
    parts: Arc<[Part]>,
    /// The label that the series of the parts lack.
    dropped_label: Option<Arc<str>>,
}

struct Part {
    series: SeriesId,
    places: Box<[u32]>,
}

/// The location of each series of the group: the index of its part, and its place in that part.
type Locations = Vec<Option<(u32, u32)>>;

impl Partition {
    /// Creates a part for each list of places. The lists are sorted, and have no place in common.
    pub fn new(parts: impl IntoIterator<Item = Vec<u32>>) -> Self {
        let part = |places: Vec<u32>| Part {
            series: SeriesId::new(),
            places: places.into(),
        };
        Partition {
            parts: parts.into_iter().map(part).collect(),
            dropped_label: None,
        }
    }

    /// Removes a label from the series of all parts.
    #[must_use]
    pub fn without_label(mut self, name: Arc<str>) -> Self {
        self.dropped_label = Some(name);
        self
    }

    /// Returns the samples of each part. If somebody needs the labels of one, those of all are read in one pass.
    pub fn split(&self, group: &KnownSamples) -> Vec<KnownSamples> {
        let source = Arc::new(LabelSource {
            partition: self.clone(),
            group: without_samples(group),
            places: group.points.len(),
            labels: OnceLock::new(),
        });
        let mut all = Vec::with_capacity(self.parts.len());
        for (index, part) in self.parts.iter().enumerate() {
            let points = part.places.iter().map(|at| group.points[*at as usize]);
            let source = source.clone();
            let read = Arc::new(move || source.labels()[index].clone());
            all.push(KnownSamples::new(part.series, points.collect(), read));
        }
        if group.ended.is_empty() && group.extras.is_empty() {
            return all;
        }
        let locations = self.locations(group.points.len());
        for (part, place) in group.ended.iter().filter_map(|at| locations[*at as usize]) {
            all[part as usize].ended.push(place);
        }
        for (at, extras) in &group.extras {
            if let Some((part, place)) = locations[*at as usize] {
                all[part as usize].extras.push((place, extras.clone()));
            }
        }
        all
    }

    fn locations(&self, places: usize) -> Locations {
        let mut locations = vec![None; places];
        for (index, part) in (0..).zip(&*self.parts) {
            for (place, at) in (0..).zip(&part.places) {
                locations[*at as usize] = Some((index, place));
            }
        }
        locations
    }
}

/// The labels of all parts of one batch, once they are read.
struct LabelSource {
    partition: Partition,
    group: KnownSamples,
    places: usize,
    labels: OnceLock<Vec<SampleBatch>>,
}

impl LabelSource {
    fn labels(&self) -> &[SampleBatch] {
        self.labels.get_or_init(|| {
            let mut all = vec![SampleBatch::default(); self.partition.parts.len()];
            let mut locations = self.partition.locations(self.places).into_iter();
            let mut add = |some: &SampleBatch| {
                for (series, location) in some.iter().zip(&mut locations) {
                    let Some((part, _)) = location else { continue };
                    let labels = &mut all[part as usize];
                    match self.partition.dropped_label.as_deref() {
                        Some(name) => {
                            let kept = series.labels.iter().filter(|(other, _)| *other != name);
                            labels.push(kept, 0, 0.0);
                        }
                        None => labels.push_as(series.labels, &series),
                    }
                }
            };
            match (self.group.labels.get(), self.group.parts()) {
                (Some(labels), _) => add(labels),
                (None, Some(parts)) => parts(&mut add),
                (None, None) => add(&self.group.read()()),
            }
            all
        })
    }
}

/// Returns a group from which only the labels can be read.
fn without_samples(group: &KnownSamples) -> KnownSamples {
    let mut copy = KnownSamples::new(group.series, Vec::new(), group.read().clone());
    copy.labels = group.labels.clone();
    match group.parts() {
        Some(parts) => copy.with_parts(parts.clone()),
        None => copy,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::Extras;

    fn group() -> KnownSamples {
        let mut labels = SampleBatch::default();
        for name in ["a", "b", "c", "d"] {
            labels.push([("__name__", name), ("tenant", "t")], 0, 0.0);
        }
        let points = (0..4).map(|place| (7, f64::from(place))).collect();
        KnownSamples::new(SeriesId::new(), points, Arc::new(move || labels.clone()))
    }

    fn shown(part: &KnownSamples) -> Vec<String> {
        let show = |(_, sample): (u32, crate::telemetry::Sample<'_>)| {
            let has_extras = sample.extras.is_some();
            format!("{} {} {has_extras}", sample.labels, sample.value)
        };
        part.samples().map(show).collect()
    }

    #[test]
    fn each_part_has_its_samples_and_keeps_its_identity() {
        let partition = Partition::new([vec![0, 3], vec![2]]).without_label("tenant".into());
        let mut group = group();
        let first = partition.split(&group);
        assert_eq!(shown(&first[1]), [r#"{__name__="c"} 2 false"#]);
        group.ended = vec![0, 1];
        group.extras = vec![(3, Extras::default())];
        let second = partition.split(&group);
        assert_eq!(shown(&second[0]), [r#"{__name__="d"} 3 true"#]);
        assert_eq!(first[0].series, second[0].series);
        assert_ne!(second[0].series, second[1].series);
    }
}
