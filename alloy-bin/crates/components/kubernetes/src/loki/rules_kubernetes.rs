//! `loki.rules.kubernetes`: copies PrometheusRule resources to the ruler of Loki.

use crate::rules::{Product, Ruler, Rules};

/// The component.
pub type RulesKubernetes = Rules<Loki>;

/// The ruler of Loki.
pub struct Loki;

impl Ruler for Loki {
    const NAME: &'static str = "loki.rules.kubernetes";
    const PRODUCT: Product = Product::Loki;
}
