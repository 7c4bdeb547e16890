//! Compares a table that has followed many changes with the targets that the last lists stand for.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::scraper::Options;
use crate::{JobTargets, Preparation};
use alloy_component::{Fanout, SharedTarget, Target};

const JOBS: [&str; 2] = ["a", "b"];

/// Returns targets of which some have the same key, some the same identity, and some no address.
fn pool() -> Vec<SharedTarget> {
    let variants = [
        ("__meta_x", "1"),
        ("__scrape_interval__", "20s"),
        ("__scheme__", "http"),
        ("__metrics_path__", "/metrics"),
    ];
    let of =
        |address| variants.map(|more| Target::from_pairs([("__address__", address), more]).into());
    ["one:1", "two:1", ""].into_iter().flat_map(of).collect()
}

fn options(json: serde_json::Value) -> Arc<Options> {
    Arc::new(alloy_config::decode_foreign(json.as_object().unwrap(), &[]).unwrap())
}

fn preparation(name: &str, options: &Options) -> Preparation {
    Preparation::new(name, options, &[], &Default::default())
}

fn update(
    job: &mut JobTargets,
    name: &str,
    options: &Arc<Options>,
    list: &[SharedTarget],
) -> TargetChanges {
    let mut changes = TargetChanges::default();
    let objects = list.iter().map(SharedTarget::object);
    job.update(
        preparation(name, options),
        options,
        &Fanout::new(Vec::new()),
        objects,
        &mut changes,
    );
    changes
}

/// Returns the job, the URL and the interval in seconds of each key that counts.
fn counting(table: &Table) -> BTreeMap<u64, (String, Arc<str>, u64)> {
    let row = |key| {
        let listed = &table.entry(key)?.listed;
        let (spec, way) = listed.resolve();
        Some((
            key,
            (
                listed.job_name().to_owned(),
                spec.name.clone(),
                way.settings.interval.as_secs(),
            ),
        ))
    };
    table.keys().filter_map(row).collect()
}

proptest! {
    #[test]
    fn the_targets_that_count_do_not_depend_on_earlier_lists(
        steps in vec((0..2_usize, vec(any::<bool>(), 12), prop::bool::weighted(0.2)), 1..8),
    ) {
        let pool = pool();
        let mut table = Table::default();
        let mut jobs = [JobTargets::default(), JobTargets::default()];
        let mut given = BTreeMap::new();
        for (job, chosen, has_other_path) in steps {
            let path = if has_other_path { "/other" } else { "/metrics" };
            let options = options(serde_json::json!({"metrics_path": path}));
            let list: Vec<_> = (0..12).filter(|index| chosen[*index]).map(|index| pool[index].clone()).collect();
            let before = counting(&table);
            let effect = table.apply(update(&mut jobs[job], JOBS[job], &options, &list));
            let invalid = chosen[8..].iter().filter(|is_chosen| **is_chosen).count();
            prop_assert_eq!(jobs[job].problem().map_or(0, |(count, _)| count), invalid);
            given.insert(JOBS[job], (options, list));

            let mut expected = BTreeMap::new();
            for (name, (options, list)) in given.iter().rev() {
                for found in list.iter().filter_map(|target| preparation(name, options).prepare(target).ok()?) {
                    expected.insert(found.spec.key, (name.to_string(), found.spec.name, found.pace.interval.as_secs()));
                }
            }
            let mut seen = HashSet::new();
            expected.retain(|_, row| seen.insert(row.clone()));
            prop_assert_eq!(&counting(&table), &expected);
            for key in before.keys().chain(expected.keys()) {
                match effect.touched.get(key) {
                    Some(counted) => prop_assert_eq!(*counted, before.contains_key(key)),
                    None => prop_assert_eq!(before.get(key), expected.get(key)),
                }
            }
        }
    }
}

#[test]
fn a_change_touches_other_targets_only_across_the_limit() {
    let target = |port| Target::from_pairs([("__address__", &*format!("host:{port}"))]).into();
    let all: Vec<SharedTarget> = (0..101).map(target).collect();
    let options = options(serde_json::json!({"target_limit": 100}));
    let (mut table, mut job) = (Table::default(), JobTargets::default());
    let mut check = |list: &[SharedTarget], touched: usize, is_refused: bool| {
        let effect = table.apply(update(&mut job, "a", &options, list));
        assert_eq!(effect.touched.len(), touched);
        let (_, way) = table.entries.values().next().unwrap().listed.resolve();
        assert_eq!(way.settings.refusal.is_some(), is_refused);
    };
    check(&all[..100], 100, false);
    check(&all[..100], 0, false);
    check(&all[1..], 2, false);
    check(&all, 101, true);
    check(&all[1..], 101, false);
}
