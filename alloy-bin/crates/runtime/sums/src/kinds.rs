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
    /// The sum has the highest value that its series have had since its last sample.
    Max,
    Min,
    /// The sum has the number of its series.
    Count,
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
pub(crate) struct Types<'a>(HashMap<&'a str, &'a Metadata>);

impl<'a> Types<'a> {
    pub(crate) fn new(metadata: &'a [Metadata]) -> Self {
        Types(metadata.iter().map(|one| (&*one.family, one)).collect())
    }

    /// Returns the statement about the series with this name.
    pub(crate) fn of(&self, name: &str) -> Stated {
        use MetricType::{Counter, Gauge, GaugeHistogram, Histogram, Info, StateSet, Summary};

        let (family, suffix) = name.rsplit_once('_').unwrap_or_default();
        let type_of = |name: &str| self.0.get(name).map(|one| one.metric_type);
        let of_family = type_of(family);
        // In the text format of Prometheus, clients declare these series as gauges.
        if suffix == "created" {
            let counter = of_family.or_else(|| type_of(&format!("{family}_total")));
            if matches!(counter, Some(Counter | Histogram | Summary)) {
                return Stated::Created;
            }
        }
        let addition = match (type_of(name), of_family, suffix) {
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

    /// Returns the metadata of the sum of series with this name.
    pub(crate) fn family_of_sum(&self, name: &str, suffix: &str, kind: Kind) -> Metadata {
        let is_typed = self.of(name) != Stated::Untyped;
        let stem = name.rsplit_once('_').filter(|_| is_typed);
        let stated = self.0.get(name).or_else(|| self.0.get(stem?.0));
        let stated = stated.map_or_else(Metadata::default, |one| (*one).clone());
        if suffix.is_empty() && self.of(name) == Stated::Addable(kind.addition) {
            return stated;
        }
        // With another name or type, the series of a classic histogram are no family any more.
        let metric_type = match (kind.addition, kind.is_native_histogram) {
            (Addition::Increases, true) => MetricType::Histogram,
            (Addition::Increases, false) => MetricType::Counter,
            (_, true) => MetricType::GaugeHistogram,
            (_, false) => MetricType::Gauge,
        };
        let has_unit = kind.addition != Addition::Count
            && !name.ends_with("_bucket")
            && !name.ends_with("_count");
        Metadata {
            family: [name, suffix].concat(),
            help: stated.help,
            unit: if has_unit { stated.unit } else { String::new() },
            metric_type,
            is_internal: stated.is_internal,
        }
    }
}

/// Returns true if the name of a gauge suggests a maximum, an average, a ratio or a time, whose sum means nothing.
pub(crate) fn may_not_add_up(name: &str) -> bool {
    const ENDINGS: [&str; 12] = [
        "_max",
        "_min",
        "_avg",
        "_average",
        "_mean",
        "_ratio",
        "_percent",
        "_percentage",
        "_utilization",
        "_timestamp",
        "_timestamp_seconds",
        "_time_seconds",
    ];
    ENDINGS.iter().any(|ending| name.ends_with(ending))
}
