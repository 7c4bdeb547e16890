//! Keeps flawed items from the backends, whichever receiver or processor has made them.

use alloy_component::{ConsumeError, discard_otlp};
use alloy_formats::telemetry::OtlpBatch;
use alloy_otlp_core::{Screened, screen_otlp};
use alloy_system::Reason;

const AHEAD: Reason = Reason::lost(
    "timestamp_ahead",
    "data points are left out: their times are more than ten minutes ahead",
    "Correct the clock of the sender or of this agent.",
);
const INVALID_ID: Reason = Reason::lost(
    "invalid_id",
    "items are left out: the ID of a trace must have 16 bytes, and that of a span 8",
    "Correct the sender, or the component that sets the ID.",
);

/// A message that an exporter is taking.
pub(crate) struct Screening<'b> {
    whole: &'b OtlpBatch,
    screened: Option<Screened>,
}

impl<'b> Screening<'b> {
    pub(crate) fn of(whole: &'b OtlpBatch) -> Self {
        let screened = screen_otlp(whole, alloy_system::now_ns() / 1_000_000);
        Screening { whole, screened }
    }

    /// Returns the message without its flawed items.
    pub(crate) fn sound(&self) -> &OtlpBatch {
        self.screened
            .as_ref()
            .map_or(self.whole, |screened| &screened.batch)
    }

    /// Discards the flawed items if the others were `taken`. A refused message comes again.
    pub(crate) fn finish(&self, taken: Result<(), ConsumeError>) -> Result<(), ConsumeError> {
        if let (Some(screened), Ok(())) = (&self.screened, &taken) {
            for (reason, items) in [
                (&AHEAD, screened.ahead),
                (&INVALID_ID, screened.invalid_ids),
            ] {
                if items > 0 {
                    discard_otlp(self.whole, reason, items.into(), reason.message);
                }
            }
        }
        taken
    }
}
