//! The entries of sums and budgets in the list of problems.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use crate::plan::Unsummed;
use alloy_component::{Condition, Fault, Reason};

pub(crate) const OVER_LIMIT: Reason = Reason::filtered("series_limit");

pub(crate) const LIMIT_REACHED: Fault = Fault::warning(
    "Series limit reached",
    "new series of a group are dropped, because it sends as many as `series_limit` allows",
    "Sum this label away with `aggregate`, drop the metric with a rule, or raise `series_limit`.",
);

pub(crate) const STATE_UNUSABLE: Fault = Fault::warning(
    "State of sums unusable",
    "the file `sums` cannot be used, so a restart costs an interval of the sums, and may change the series within `series_limit`",
    "Check the volume. The agent replaces a damaged file by itself.",
);

const QUANTILE: Fault = Fault::error(
    "Series not summed",
    "an `aggregate` matches the quantiles of a summary, which cannot be added up and are sent as they are",
    "Add quantile=\"\" to `match`, and drop the quantiles with `metric_relabel_config` unless you need them.",
);

const UNTYPED: Fault = Fault::error(
    "Series not summed",
    "an `aggregate` matches a metric whose page states no type, so its series are sent as they are",
    "Match it in a block with type = \"counter\" or type = \"gauge\".",
);

const CUSTOM_BUCKETS: Fault = Fault::error(
    "Series not summed",
    "an `aggregate` matches a native histogram with custom buckets, whose series are sent as they are",
    "Scrape its classic form, or leave it out of `match`.",
);

const OTHER_TYPE: Fault = Fault::error(
    "Series not summed",
    "targets state different types for one metric, so the series of some are sent as they are",
    "Set `type` in the block `aggregate`, or keep a label in which these targets differ.",
);

const NO_MEMORY: Fault = Fault::error(
    "Series not summed",
    "there is no memory for further sums, so their series are sent as they are",
    "Sum more labels away, or raise the memory limit (--memory.budget).",
);

/// The faults of a component's targets. Each is listed once, for as long as a target has it.
#[derive(Default)]
pub(crate) struct TargetFaults(Mutex<HashMap<&'static str, Weak<Condition>>>);

impl TargetFaults {
    /// Lists a fault until all results for it are dropped.
    pub(crate) fn raise(&self, fault: &Fault, detail: impl Display) -> Arc<Condition> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let listed = all.entry(fault.message).or_default();
        let condition = listed.upgrade().unwrap_or_default();
        *listed = Arc::downgrade(&condition);
        condition.raise(fault, detail);
        condition
    }
}

/// Returns the fault of a metric whose series are sent although a rule matches them.
pub(crate) fn fault_of(reason: Unsummed) -> &'static Fault {
    match reason {
        Unsummed::Quantile => &QUANTILE,
        Unsummed::Untyped => &UNTYPED,
        Unsummed::CustomBuckets => &CUSTOM_BUCKETS,
        Unsummed::OtherType => &OTHER_TYPE,
        Unsummed::NoMemory => &NO_MEMORY,
    }
}
