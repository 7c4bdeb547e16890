//! `prometheus.operator.podmonitors`: scrapes the pods that PodMonitors select.

use super::operator::{Kind, Monitors, Operator};

/// The kind of monitor.
#[derive(PartialEq)]
pub struct PodMonitors;

/// The component `prometheus.operator.podmonitors`.
pub type OperatorPodmonitors = Operator<PodMonitors>;

impl Monitors for PodMonitors {
    const NAME: &'static str = "prometheus.operator.podmonitors";
    const KIND: Kind = Kind::Pod;
    const PLURAL: &'static str = "podmonitors";
}
