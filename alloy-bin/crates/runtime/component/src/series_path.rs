//! [`SeriesPath`]: the rules that a series passes on its way to one endpoint.

use alloy_formats::telemetry::{Labels, LabelsRef};
use alloy_relabel::{LabelSet, Rules};

/// The way from a receiver of metrics to one endpoint.
#[derive(Clone, PartialEq)]
pub struct SeriesPath {
    rules: Vec<Rules>,
    external_labels: Labels,
    tenant_label: Option<String>,
}

impl SeriesPath {
    /// Creates the path that begins at an endpoint.
    pub fn new(rules: &Rules, external_labels: Labels, tenant_label: Option<String>) -> Self {
        let path = SeriesPath {
            rules: Vec::new(),
            external_labels,
            tenant_label,
        };
        path.after(rules)
    }

    /// Puts rules in front of the path.
    #[must_use]
    pub fn after(mut self, rules: &Rules) -> Self {
        if !rules.is_empty() {
            self.rules.insert(0, rules.clone());
        }
        self
    }

    /// Returns true if the path can change or drop labels.
    pub fn has_rules(&self) -> bool {
        !self.rules.is_empty()
    }

    /// Returns the labels that series get at the endpoint.
    pub fn external_labels(&self) -> &Labels {
        &self.external_labels
    }

    /// Returns the label whose value is the tenant of a series at the endpoint.
    pub fn tenant_label(&self) -> Option<&str> {
        self.tenant_label.as_deref()
    }

    /// Returns the labels that a series has at the endpoint, or `None` if a rule drops it.
    pub fn follow<'a>(&'a self, series: LabelsRef<'a>) -> Option<LabelSet<'a>> {
        let external = self.external_labels.iter();
        let added = external.filter(|(name, _)| series.get(name).is_none());
        let mut labels = LabelSet::new(series.iter().chain(added));
        let is_kept = self.rules.iter().all(|rules| rules.apply(&mut labels));
        is_kept.then_some(labels)
    }
}
