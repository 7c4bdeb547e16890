//! `prometheus.operator.servicemonitors`: scrapes the targets that ServiceMonitors select.

use super::operator::{Kind, Monitors, Operator};

/// The kind of monitor.
#[derive(PartialEq)]
pub struct ServiceMonitors;

/// The component `prometheus.operator.servicemonitors`.
pub type OperatorServicemonitors = Operator<ServiceMonitors>;

impl Monitors for ServiceMonitors {
    const NAME: &'static str = "prometheus.operator.servicemonitors";
    const KIND: Kind = Kind::Service;
    const PLURAL: &'static str = "servicemonitors";
}
