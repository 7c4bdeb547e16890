//! [`StageCounts`]: the items that one stage or rule of a component has taken, dropped, and failed on.

use serde::{Deserialize, Serialize};

use alloy_relabel::{RuleCounts, Rules};

/// The counts of a stage or a rule, since the component last got new arguments.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StageCounts {
    /// The name, such as `stage.drop (2 of 2)` or `rule 1 of 3`.
    pub name: String,
    /// The arguments of a rule. Other members do not get them, because they are text of the configuration.
    #[serde(skip)]
    pub arguments: String,
    /// The number of `stage.match` blocks around the stage.
    pub depth: usize,
    /// The reason under which dropped lines are counted in metrics; empty if there is none.
    pub reason: String,
    /// The items that have reached the stage.
    pub taken: u64,
    /// The items that it has dropped.
    pub dropped: u64,
    /// The items that it could not parse, or for which it had no result.
    pub failed: u64,
}

impl StageCounts {
    /// Returns the counts of each rule. Items that have no label left are listed last, if there are any.
    pub fn of_rules(rules: &Rules, counts: &RuleCounts) -> Vec<Self> {
        let mut all = Vec::new();
        let mut shown = rules.shown();
        for (index, (taken, dropped)) in counts.by_rule().into_iter().enumerate() {
            let (name, arguments) = match shown.next() {
                Some(arguments) => (rules.name(index), arguments),
                None if dropped > 0 => ("no label is left".to_owned(), String::new()),
                None => break,
            };
            all.push(StageCounts {
                name,
                arguments,
                taken,
                dropped,
                ..StageCounts::default()
            });
        }
        all
    }
}
