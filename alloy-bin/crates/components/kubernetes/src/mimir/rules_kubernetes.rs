//! `mimir.rules.kubernetes`: copies PrometheusRule resources to the ruler of Mimir.

use crate::rules::{Product, Ruler, Rules};

/// The component.
pub type RulesKubernetes = Rules<Mimir>;

/// The ruler of Mimir.
pub struct Mimir;

impl Ruler for Mimir {
    const NAME: &'static str = "mimir.rules.kubernetes";
    const PRODUCT: Product = Product::Mimir;
}
