//! The reason why a job has no targets.

use super::finding::{Finding, Selection};
use super::job::Job;
use alloy_component::SharedTarget;
use alloy_relabel::Rules;

/// The most dropped targets to which the rules are applied again.
const EXAMINED_MAX: usize = 32;

/// Explains a job whose objects have these targets, none of which is left. `first` are the rules of the component.
pub(super) fn reason<'a>(
    job: &Job,
    first: &Rules,
    objects: usize,
    targets: impl Iterator<Item = &'a SharedTarget>,
) -> String {
    let targets: Vec<&SharedTarget> = targets.take(EXAMINED_MAX).collect();
    if !targets.is_empty() {
        // The target that gets furthest is most likely the one that is meant.
        let dropping = targets
            .iter()
            .filter_map(|one| dropping_rule(job, first, one));
        return match dropping.max() {
            Some((_, rule)) => format!("no target passes the rule {rule}"),
            None => "the rules drop all targets".to_owned(),
        };
    }
    match &job.finding {
        Finding::Selected(_) if objects > 0 => {
            "the selected objects have no addresses or ports".to_owned()
        }
        Finding::Selected(selection) => unselected(selection),
        Finding::Listed(_) => "it lists none".to_owned(),
        Finding::Discovered(_) | Finding::Polled(_) => "its discovery finds none".to_owned(),
    }
}

fn unselected(selection: &Selection) -> String {
    let place = match &selection.namespaces {
        Some(names) => names.join(", "),
        None => "any namespace".to_owned(),
    };
    format!(
        "nothing in {place} matches the selector {{{}}}",
        selection.selector
    )
}

/// Returns the rule that drops a target, with its place among all rules.
fn dropping_rule(job: &Job, first: &Rules, target: &SharedTarget) -> Option<([usize; 2], String)> {
    let mut labels = target.target().0;
    for (list, rules) in [first, &job.rules].into_iter().enumerate() {
        let mut explained = rules.explain(&labels);
        if let Some(step) = explained.steps.pop().filter(|step| step.drops) {
            return Some(([list, step.number], step.rule));
        }
        labels = explained.result?;
    }
    None
}
