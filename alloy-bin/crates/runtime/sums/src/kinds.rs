//! Finds out how a series is added up, from the types that its page states. A name alone says nothing: some gauges end with
//! `_total`.

use std::collections::HashMap;

use alloy_formats::telemetry::{Metadata, MetricType};

/// The thing that a sum adds up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Addition {
    /// The sum is a counter of the increases of its series.
    Increases,
    /// The sum has the last values of its series.
    Values,
}

/// The type of a sum.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Kind {
    pub(crate) addition: Addition,
    pub(crate) is_native_histogram: bool,
}

/// The statement of a page about a series.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Stated {
    Addable(Addition),
    /// The series has the time at which a counter was created, which says nothing about a sum.
    Created,
    Untyped,
}

/// The types of the families on a page.
pub(crate) struct Types<'a>(HashMap<&'a str, MetricType>);

impl<'a> Types<'a> {
    pub(crate) fn new(metadata: &'a [Metadata]) -> Self {
        Types(
            metadata
                .iter()
                .map(|one| (&*one.family, one.metric_type))
                .collect(),
        )
    }

    /// Returns the statement about the series with this name.
    pub(crate) fn of(&self, name: &str) -> Stated {
        use MetricType::{Counter, Gauge, GaugeHistogram, Histogram, Info, StateSet, Summary};

        let (family, suffix) = name.rsplit_once('_').unwrap_or_default();
        let of_family = self.0.get(family);
        // In the text format of Prometheus, clients declare these series as gauges.
        if suffix == "created" {
            let counter = of_family.or_else(|| self.0.get(&*format!("{family}_total")));
            if matches!(counter, Some(Counter | Histogram | Summary)) {
                return Stated::Created;
            }
        }
        let addition = match (self.0.get(name), of_family, suffix) {
            (Some(Counter | Histogram), ..) => Addition::Increases,
            (Some(Gauge | GaugeHistogram | Info | StateSet), ..) => Addition::Values,
            (_, Some(Counter), "total")
            | (_, Some(Histogram), "bucket")
            | (_, Some(Histogram | Summary), "sum" | "count") => Addition::Increases,
            (_, Some(GaugeHistogram), "bucket" | "gsum" | "gcount" | "sum" | "count")
            | (_, Some(Info), "info") => Addition::Values,
            _ => return Stated::Untyped,
        };
        Stated::Addable(addition)
    }
}
