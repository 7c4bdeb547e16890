//! The entries in the list of problems for stages that find nothing, or that drop lines above a rate.

use std::sync::{Mutex, PoisonError};

use crate::stages::searches::{Search, SearchKind};
use alloy_system::{Account, Attempts, Condition, Fault, report};

/// The number of lines after which a stage that has found nothing is listed.
const LINES_MIN: u64 = 20;

const FINDS_NOTHING: Fault = Fault::notice(
    "Stage fails",
    "a stage has matched or parsed no line",
    "Compare the first of these stages with the lines in live debugging or in `alloy test`, unless such lines are rare.",
);
const LIMITED: Fault = Fault::notice(
    "Lines above the rate",
    "a stage drops the lines above its rate",
    "Raise `rate` and `burst`, or set `drop = false` to delay the lines, unless this is intended.",
);

/// The results of a pipeline's searches since it was loaded.
#[derive(Default)]
pub(super) struct StageReport {
    totals: Mutex<Vec<Attempts>>,
    finds_nothing: Condition,
}

impl StageReport {
    /// Adds the results of a batch that was accepted, and brings the entries of the current account up to date.
    pub(super) fn add(&self, searches: &[Search], results: &[Attempts]) {
        let mut totals = self.totals.lock().unwrap_or_else(PoisonError::into_inner);
        totals.resize(searches.len(), Attempts::default());
        let mut in_vain = Vec::new();
        for ((search, result), total) in searches.iter().zip(results).zip(totals.iter_mut()) {
            *total += *result;
            let Search { stage, goal, kind } = search;
            let Attempts { tried, succeeded } = *total;
            if *kind == SearchKind::Rate && result.succeeded < result.tried {
                let dropped = tried - succeeded;
                report(
                    &LIMITED,
                    format_args!("{stage} has dropped {dropped} of {tried} lines"),
                );
            }
            if *kind == SearchKind::Format {
                add_to_past(stage, *result);
            }
            if succeeded == 0 && tried >= LINES_MIN {
                in_vain.push(format!("{stage}: 0 of {tried} lines {goal}"));
            }
        }
        let detail = (!in_vain.is_empty()).then(|| in_vain.join("; "));
        self.finds_nothing.set(&FINDS_NOTHING, detail);
    }
}

/// Lets the graph notice that a parser stops working. A parser has a past from the first line that it has parsed.
fn add_to_past(stage: &str, result: Attempts) {
    let account = Account::current();
    let mut counts = account.counts();
    if result.succeeded > 0 || counts.attempts().contains_key(stage) {
        counts.add_attempts(stage, result);
    }
}
