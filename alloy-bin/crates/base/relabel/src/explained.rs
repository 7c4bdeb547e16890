//! The effect of each rule on one set of labels, for people who look for the rule that dropped or
//! changed a target.

use std::collections::BTreeMap;

use super::label_set::LabelSet;
use super::rules::Rules;

/// Labels by name.
pub type Labels = BTreeMap<String, String>;

/// The effect of rules on one set of labels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Explained {
    /// The rules that had an effect, in their order.
    pub steps: Vec<Step>,
    /// The labels after all rules; `None` if a rule dropped them or no label is left.
    pub result: Option<Labels>,
}

/// The effect of one rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The rule's number, from 1.
    pub number: usize,
    /// The rule, as it is written in a configuration, without arguments that have their default.
    pub rule: String,
    /// The labels that the rule has changed, each with its old and its new value. An empty value is
    /// that of a missing label.
    pub changes: Vec<(String, String, String)>,
    /// True if the rule has dropped the labels.
    pub drops: bool,
}

impl Rules {
    /// Applies the rules one by one and describes the effect of each.
    pub fn explain(&self, labels: &Labels) -> Explained {
        let mut set = LabelSet::new(
            labels
                .iter()
                .map(|(name, value)| (name.as_str(), value.as_str())),
        );
        let mut before = current(&set);
        let mut steps = Vec::new();
        for (index, rule) in self.iter().enumerate() {
            let drops = !rule.apply(&mut set);
            let after = current(&set);
            let changes = changes(&before, &after);
            if drops || !changes.is_empty() {
                steps.push(Step {
                    number: index + 1,
                    rule: rule.shown(),
                    changes,
                    drops,
                });
            }
            if drops {
                return Explained {
                    steps,
                    result: None,
                };
            }
            before = after;
        }
        Explained {
            steps,
            result: Some(before).filter(|labels| !labels.is_empty()),
        }
    }
}

fn current(set: &LabelSet<'_>) -> Labels {
    set.pairs()
        .iter()
        .map(|(name, value)| (name.to_string(), value.to_string()))
        .collect()
}

fn changes(before: &Labels, after: &Labels) -> Vec<(String, String, String)> {
    let mut names: Vec<&String> = before.keys().chain(after.keys()).collect();
    names.sort_unstable();
    names.dedup();
    let value = |labels: &Labels, name: &String| labels.get(name).cloned().unwrap_or_default();
    let pairs = names
        .into_iter()
        .map(|name| (name.clone(), value(before, name), value(after, name)));
    pairs.filter(|(_, old, new)| old != new).collect()
}
