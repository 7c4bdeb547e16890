//! `prometheus.operator.probes`: scrapes probers for the targets of Probes.

use super::operator::{Kind, Monitors, Operator};

/// The kind of monitor.
#[derive(PartialEq)]
pub struct Probes;

/// The component `prometheus.operator.probes`.
pub type OperatorProbes = Operator<Probes>;

impl Monitors for Probes {
    const NAME: &'static str = "prometheus.operator.probes";
    const KIND: Kind = Kind::Probe;
    const PLURAL: &'static str = "probes";
}
