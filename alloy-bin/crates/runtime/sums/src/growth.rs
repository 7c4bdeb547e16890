//! [`Growth`]: finds the metric and the label for which a group exceeds its budget.

use std::collections::{BTreeMap, BTreeSet};

use crate::plan::name;
use alloy_formats::telemetry::{Labels, LabelsRef};

/// The most series that are looked at. The cause of an excess shows in far fewer.
const SERIES_MAX: usize = 20_000;

/// The series of one target.
#[derive(Default)]
pub(crate) struct Growth {
    /// The series of each metric, and the number of those that are dropped.
    metrics: BTreeMap<String, (Vec<Labels>, usize)>,
    series: usize,
}

impl Growth {
    pub(crate) fn add_sent(&mut self, series: LabelsRef<'_>) {
        self.add(series, 0);
    }

    pub(crate) fn add_dropped(&mut self, series: LabelsRef<'_>) {
        self.add(series, 1);
    }

    /// Names the metric with the most dropped series, and its label with the most values.
    /// `ended` is the number of the target's series that have ended and still have room.
    pub(crate) fn describe(&self, ended: usize) -> String {
        let largest = self.metrics.iter().max_by_key(|(_, (_, dropped))| *dropped);
        let Some((metric, (series, dropped))) = largest else {
            return String::new();
        };
        let mut values = BTreeMap::<&str, BTreeSet<&str>>::new();
        for (label, value) in series.iter().flat_map(Labels::iter) {
            values.entry(label).or_default().insert(value);
        }
        // The bounds of a histogram are fixed.
        values.retain(|label, values| *label != "le" && values.len() > 1);
        match values.iter().max_by_key(|(_, values)| values.len()) {
            // The new series would fit if they could replace the old ones, so any label may have changed.
            Some((label, values)) if ended >= *dropped => format!(
                "the metric {metric} gets new series, while {ended} of one target that have ended keep their room for 20 minutes. Look for a label whose values change; {label} has the most at a time ({})",
                values.len()
            ),
            Some((label, values)) => format!(
                "the metric {metric} grows by the label {label}, which has {} values on one target",
                values.len()
            ),
            None if ended > 0 => format!(
                "the metric {metric} gets new series, while {ended} of one target that have ended keep their room for 20 minutes"
            ),
            None => format!(
                "the metric {metric} grows by the label instance, with the number of targets"
            ),
        }
    }

    fn add(&mut self, series: LabelsRef<'_>, dropped: usize) {
        let metric = self.metrics.entry(name(series).to_owned()).or_default();
        metric.1 += dropped;
        // Each metric keeps some, because the one that grows may come last.
        if self.series < SERIES_MAX || metric.0.len() < 100 {
            metric.0.push(series.to_owned());
            self.series += 1;
        }
    }
}
