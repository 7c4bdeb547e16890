//! `otelcol.processor.groupbyattrs`: moves attributes of items to their resources, and joins equal resources.

use crate::processing::{Process, Processor};
use alloy_config::Body;
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::regroup_otlp;

/// The component `otelcol.processor.groupbyattrs`.
pub type ProcessorGroupbyattrs = Processor<Grouping>;

/// The names of the attributes that move.
pub struct Grouping(Vec<String>);

impl Process for Grouping {
    const NAME: &'static str = "otelcol.processor.groupbyattrs";

    fn decode(body: &mut Body<'_>, _: &[Signal]) -> Self {
        Grouping(body.optional("keys", Vec::new()))
    }

    fn process(&self, batch: &OtlpBatch) -> OtlpBatch {
        regroup_otlp(batch, &self.0)
    }
}
