//! The reasons for which several components of this crate lose items.

use alloy_component::discard_otlp;
use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_system::Reason;

pub(crate) const WRONG_SIGNAL: Reason = Reason::lost(
    "wrong_signal",
    "the component was sent a signal that it cannot use",
    "Remove the component from this signal's list in `output`.",
);
pub(crate) const NOT_CONVERTIBLE: Reason = Reason::lost(
    "not_convertible",
    "items have no form in the other format",
    "Change or filter these items before this component, or send them in their own format.",
);

/// Returns true if a connector is given spans, and discards any other message.
pub(crate) fn has_spans(batch: &OtlpBatch) -> bool {
    if batch.signal != Signal::Traces && batch.items > 0 {
        discard_otlp(
            batch,
            &WRONG_SIGNAL,
            batch.items.into(),
            "a connector takes traces alone",
        );
    }
    batch.signal == Signal::Traces
}
