//! The entries of sums and budgets in the list of problems.

use std::collections::HashMap;
use std::fmt::Display;
use std::sync::{Arc, Mutex, PoisonError, Weak};

use crate::plan::{Remark, Unsummed};
use alloy_ownership::Sharing;
use alloy_system::{Condition, Fault, Reason};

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

const NATIVE_EXTREME: Fault = Fault::error(
    "Series not summed",
    "an `aggregate` asks for the maximum or minimum of native histograms, which have none and are sent as they are",
    "Leave them out of `match`, or sum them in another block.",
);

const OTHER_TENANT: Fault = Fault::error(
    "Series not summed",
    "an `aggregate` drops a label from which a later rule makes the tenant, so its series are sent as they are",
    "Keep that label with `by` or `without`. The series of different tenants are never added up.",
);

const TENANT_KEPT: Fault = Fault::notice(
    "Sums keep their tenant",
    "an `aggregate` would drop the label of `tenant_label`, so its sums keep that label all the same",
    "Keep that label with `by` or `without`. The series of different tenants are never added up.",
);

const NOT_ADDITIVE: Fault = Fault::notice(
    "Sum without meaning",
    "an `aggregate` adds up a gauge whose name suggests a maximum, an average, a ratio or a time",
    "Match it in an earlier block with operation = \"max\" or \"min\". If the sum is intended, set operation = \"sum\".",
);

const PARTS_COLLIDE: Fault = Fault::error(
    "Parts of sums collide",
    "a later rule drops the label `summed_by`, so the members write their parts of a sum to one series, and it is wrong",
    "Keep `summed_by` in the rules of `prometheus.relabel` and `write_relabel_config`.",
);

const PART_DROPPED: Fault = Fault::notice(
    "Sums lose their part",
    "a later rule drops the label `summed_by`, so a sum is only right while no other agent or component writes it",
    "Keep `summed_by` in the rules of `prometheus.relabel` and `write_relabel_config`.",
);

/// `alloy doctor` lists this only if all members have it.
pub(crate) const UNUSED_RULE: Fault = Fault::notice(
    "Rule without series",
    "an `aggregate` has had no series",
    "Correct its `match`. It never gets `up` and `scrape_*`, nor the series of an earlier block with the same suffix.",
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

/// Returns the fault for a remark. `sharing` tells whether other members write parts of the same sums.
pub(crate) fn fault_of(remark: Remark, sharing: Sharing) -> &'static Fault {
    match remark {
        Remark::Unsummed(Unsummed::Quantile) => &QUANTILE,
        Remark::Unsummed(Unsummed::Untyped) => &UNTYPED,
        Remark::Unsummed(Unsummed::CustomBuckets) => &CUSTOM_BUCKETS,
        Remark::Unsummed(Unsummed::NativeExtreme) => &NATIVE_EXTREME,
        Remark::Unsummed(Unsummed::OtherType) => &OTHER_TYPE,
        Remark::Unsummed(Unsummed::OtherTenant) => &OTHER_TENANT,
        Remark::Unsummed(Unsummed::NoMemory) => &NO_MEMORY,
        Remark::NotAdditive => &NOT_ADDITIVE,
        Remark::TenantKept => &TENANT_KEPT,
        Remark::PartDropped if sharing == Sharing::Clustered => &PARTS_COLLIDE,
        Remark::PartDropped => &PART_DROPPED,
    }
}
