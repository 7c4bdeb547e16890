//! `prometheus.operator.scrapeconfigs`: scrapes the targets of ScrapeConfigs.

use super::operator::{Kind, Monitors, Operator};

/// The kind of monitor.
#[derive(PartialEq)]
pub struct ScrapeConfigs;

/// The component `prometheus.operator.scrapeconfigs`.
pub type OperatorScrapeconfigs = Operator<ScrapeConfigs>;

impl Monitors for ScrapeConfigs {
    const NAME: &'static str = "prometheus.operator.scrapeconfigs";
    const KIND: Kind = Kind::ScrapeConfig;
    const PLURAL: &'static str = "scrapeconfigs";
    const VERSION: &'static str = "/apis/monitoring.coreos.com/v1alpha1";
}
