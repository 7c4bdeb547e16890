//! Follows a sum through the rules behind its component, to find the labels that it cannot do without.

use crate::plan::{Remark, Unsummed};
use crate::rule::{PART_LABEL, Rule};
use alloy_component::SeriesPath;
use alloy_formats::telemetry::{Labels, LabelsRef};

/// Returns the sum to which a rule adds a series, with the labels that name its tenants. The remark says that the rule
/// would have dropped one.
pub(crate) fn sum_of(
    rule: &Rule,
    series: LabelsRef<'_>,
    part: &str,
    paths: &[SeriesPath],
) -> Result<(Labels, Option<Remark>), Unsummed> {
    let sum = rule.sum_of(series, part, |_| false);
    if paths.iter().all(|path| path.tenant_label().is_none()) {
        return Ok((sum, None));
    }
    // Rules may treat the name of the sum differently, so the series is followed under that name.
    let whole = rule.sum_of(series, part, |_| true);
    let keeps_tenants = |sum: &Labels| {
        let mut paths = paths.iter();
        paths.all(|path| has_same_tenant(path, sum.as_ref(), whole.as_ref()))
    };
    if keeps_tenants(&sum) {
        return Ok((sum, None));
    }
    let names_tenant = |label: &str| paths.iter().any(|path| path.tenant_label() == Some(label));
    let sum = rule.sum_of(series, part, names_tenant);
    match keeps_tenants(&sum) {
        true => Ok((sum, Some(Remark::TenantKept))),
        false => Err(Unsummed::OtherTenant),
    }
}

/// Returns true if another member's part of this sum would be the same series at an endpoint.
pub(crate) fn loses_part(sum: &Labels, paths: &[SeriesPath]) -> bool {
    paths.iter().filter(|path| path.has_rules()).any(|path| {
        let other = Labels::new(sum.iter().chain([(PART_LABEL, "other/part")]));
        let [own, other] =
            [sum, &other].map(|one| Some(Labels::new(path.follow(one.as_ref())?.into_pairs())));
        own.is_some() && own == other
    })
}

fn has_same_tenant(path: &SeriesPath, sum: LabelsRef<'_>, series: LabelsRef<'_>) -> bool {
    let (Some(label), Some(sum)) = (path.tenant_label(), path.follow(sum)) else {
        return true;
    };
    match path.follow(series) {
        Some(series) => series.get(label) == sum.get(label),
        None => series.get(label).is_none_or(|own| own == sum.get(label)),
    }
}
