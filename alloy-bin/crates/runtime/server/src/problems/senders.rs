//! Compares the external labels with which the members deliver the data of shared targets and files.

use std::collections::{BTreeMap, BTreeSet};

use super::Problem;
use crate::progress::{Progress, Sender};
use alloy_system::Severity::{Notice, Warning};

/// The most labels, and the most members for each label, that an entry names.
const NAMED_MAX: usize = 3;

const OF_TARGETS: &str = "A shared target gets other series whenever it moves to another member. A store that \
                          deduplicates replicas by this label keeps only the targets of one member.";
const OF_FILES: &str = "A shared file gets another stream whenever it moves to another member.";
const ADVICE: &str = "Give all members the same `external_labels`. If a label has to name the member, add it only \
                      to targets that are not shared.";

/// Returns a problem for each component whose labels differ between members, with these members. An older member does
/// not report its labels, and is left out.
pub(super) fn differences(progress: &BTreeMap<String, Progress>) -> Vec<(Problem, Vec<String>)> {
    let mut by_component: BTreeMap<&str, Vec<(&String, &Sender)>> = BTreeMap::new();
    for (name, member) in progress {
        for sender in &member.senders {
            let senders = by_component.entry(&sender.component).or_default();
            senders.push((name, sender));
        }
    }
    let mut found = Vec::new();
    for (component, senders) in by_component {
        let labels = different_labels(&senders);
        if labels.is_empty() {
            continue;
        }
        let (severity, effect) = match senders.iter().any(|(_, sender)| sender.has_targets) {
            true => (Warning, OF_TARGETS),
            false => (Notice, OF_FILES),
        };
        let detail = format!("{component}: {}. {effect}", labels.join("; "));
        let problem = Problem::new(severity, "External labels differ", detail, ADVICE);
        let members = senders.iter().map(|(name, _)| (*name).clone()).collect();
        found.push((problem.of_component(component).causing_others(), members));
    }
    found
}

/// Describes the labels that do not have the same value on all members. An empty label counts as missing.
fn different_labels(senders: &[(&String, &Sender)]) -> Vec<String> {
    let mut names = BTreeSet::new();
    for (_, sender) in senders {
        names.extend(sender.external_labels.keys());
    }
    let mut described = Vec::new();
    for name in names {
        let mut first_members = BTreeMap::new();
        for (member, sender) in senders {
            let value = sender.external_labels.get(name).map_or("", String::as_str);
            first_members.entry(value).or_insert(*member);
        }
        if first_members.len() < 2 || described.len() == NAMED_MAX {
            continue;
        }
        let mut values = Vec::new();
        for (value, member) in first_members.into_iter().take(NAMED_MAX) {
            values.push(match value {
                "" => format!("missing on {member}"),
                value => format!("{value:?} on {member}"),
            });
        }
        described.push(format!("{name} is {}", values.join(", ")));
    }
    described
}
