//! The ways in which several Prometheus share their work, and which a cluster replaces: the rules of a shard, and the
//! external label of a replica.

use std::collections::BTreeSet;

use crate::Clustering;
use crate::rules::{Rules, action, setting, sources};
use crate::value::Value;

/// The names that Mimir, Cortex, Thanos and the Prometheus operator use for the label of a replica.
const REPLICA_LABELS: [&str; 4] = ["__replica__", "replica", "prometheus_replica", "replica_id"];
/// The parts of the names of variables that differ between machines.
const OF_MACHINE: [&str; 4] = ["HOST", "POD", "NODE", "INSTANCE"];

/// A rule `hashmod`, and a later one that keeps or drops by its result, as indexes into their list.
struct Shard<'a> {
    hash: usize,
    filter: usize,
    label: &'a str,
}

/// The treatment of the shard rules of one conversion.
pub(super) struct Shards {
    /// True if the jobs select different remainders. Then the file divides its own work, and is no shard.
    divides_work: bool,
}

impl Shards {
    pub(super) fn of(jobs: &[Value<'_>]) -> Shards {
        let mut remainders = BTreeSet::new();
        for job in jobs {
            let rules = Rules::take(&mut job.section(), "relabel_configs");
            for shard in find(rules.all()) {
                let filter = rules.all()[shard.filter];
                remainders.insert((action(filter), crate::rules::regex(filter)));
            }
        }
        Shards {
            divides_work: remainders.len() > 1,
        }
    }

    /// Removes the rules with which a shard selects its targets. It only names those that may have another purpose.
    pub(super) fn remove(&self, rules: &mut Rules<'_>) {
        let all = rules.all();
        let mut removed = BTreeSet::new();
        for Shard {
            hash,
            filter,
            label,
        } in find(all)
        {
            let rule = all[filter];
            let is_own = |source: &&str| *source == label || source.starts_with("__tmp");
            let is_plain = matches!(action(rule).as_str(), "keep" | "drop")
                && sources(rule).iter().all(is_own)
                && setting(rule, "if").is_none();
            if rule.context.options.clustering != Clustering::Replacing
                || !is_plain
                || self.divides_work
            {
                name(rule, "targets");
                continue;
            }
            rule.warn(
                "this rule selects the targets of one shard by hashmod, and is left out: the cluster shares all targets",
                "let the cluster replace all shards",
            );
            removed.insert(filter);
            let is_reader = |at: usize| at != filter && sources(all[at]).contains(&label);
            if label.starts_with("__tmp") && !(hash + 1..all.len()).any(is_reader) {
                removed.insert(hash);
            }
        }
        rules.remove(&removed);
    }
}

/// Names the rules with which a shard selects its part of a page.
pub(super) fn name_shards_of_series(rules: &Rules<'_>) {
    for shard in find(rules.all()) {
        name(rules.all()[shard.filter], "series");
    }
}

/// Returns false for the external label of a replica if a cluster replaces the replicas. It names the other labels that
/// may differ between members.
pub(super) fn keeps_label(label: Value<'_>, code: &str) -> bool {
    let (name, clustering) = (label.key(), label.context.options.clustering);
    let is_replica = REPLICA_LABELS.contains(&name);
    if is_replica && clustering == Clustering::Replacing {
        label.warn(
            &format!("the external label {name:?} names a replica, and is left out: the cluster writes each series once"),
            "a store that deduplicates replicas would keep only the targets of one member",
        );
        return false;
    }
    let mut variables = code.split("sys.env(").skip(1);
    let names_machine = variables.any(|name| OF_MACHINE.iter().any(|part| name.contains(part)));
    if clustering != Clustering::Off
        && (names_machine || name.contains("replica") || name.contains("shard"))
    {
        label.warn(
            &format!("the external label {name:?} seems to name a replica, a shard or a machine"),
            "remove it, or give it one value on all members: otherwise a target gets other series when it moves",
        );
    }
    true
}

fn name(filter: Value<'_>, items: &str) {
    if filter.context.options.clustering != Clustering::Off {
        filter.warn(
            &format!("this rule selects by hashmod, so the whole cluster has only these {items} of the job"),
            "remove it if it belongs to a shard that the cluster replaces",
        );
    }
}

fn find<'a>(rules: &[Value<'a>]) -> Vec<Shard<'a>> {
    let target = |rule| setting(rule, "target_label").and_then(Value::text);
    let mut shards = Vec::new();
    for (hash, &rule) in rules.iter().enumerate() {
        let (Some(label), "hashmod") = (target(rule), action(rule).as_str()) else {
            continue;
        };
        for (filter, &later) in rules.iter().enumerate().skip(hash + 1) {
            let action = action(later);
            let selects = action.starts_with("keep") || action.starts_with("drop");
            if selects && (sources(later).contains(&label) || target(later) == Some(label)) {
                shards.push(Shard {
                    hash,
                    filter,
                    label,
                });
            }
        }
    }
    shards
}
