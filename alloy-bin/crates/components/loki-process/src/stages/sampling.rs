//! `stage.sampling`: keeps a part of the lines.

use twox_hash::XxHash3_64;

use super::line::Line;

/// The stage's arguments. The decision depends only on the line and its time, so a line that is
/// processed again is kept or dropped again.
#[derive(Debug, Clone, PartialEq)]
pub struct Sampling {
    /// Lines with a hash up to this one are kept, or none.
    last: Option<u64>,
}

impl Sampling {
    /// Keeps this part of the lines, from 0 to 1. The error is human-readable.
    pub fn new(rate: f64) -> Result<Self, String> {
        if !(0.0..=1.0).contains(&rate) {
            return Err("rate must be between 0 and 1".to_owned());
        }
        Ok(Sampling {
            last: (rate > 0.0).then_some((rate * u64::MAX as f64) as u64),
        })
    }

    pub(super) fn keeps(&self, line: &Line<'_>) -> bool {
        let hash = XxHash3_64::oneshot_with_seed(line.timestamp_ns as u64, &line.text);
        self.last.is_some_and(|last| hash <= last)
    }
}
