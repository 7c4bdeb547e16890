//! Random scrapes, moves and reloads, with the raw samples as the oracle.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const PODS: [&str; 3] = ["1", "2", "3"];

#[derive(Debug, Clone)]
enum Step {
    /// Each series is missing, or changes by this amount. A negative one is a reset.
    Scrape(usize, Vec<Option<i8>>),
    Fail(usize),
    Move(usize),
    Reload(usize),
    Write(usize),
    WriteMoved(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let changes = prop::collection::vec(prop::option::weighted(0.8, -1..9_i8), 4);
    prop_oneof![
        6 => (0..3_usize, changes).prop_map(|(pod, changes)| Step::Scrape(pod, changes)),
        1 => (0..3_usize).prop_map(Step::Fail),
        1 => (0..3_usize).prop_map(Step::Move),
        1 => (0..2_usize).prop_map(Step::Reload),
        2 => (0..2_usize).prop_map(Step::Write),
        1 => (0..2_usize).prop_map(Step::WriteMoved),
    ]
}

/// Returns the increase of a counter as PromQL counts it.
fn increase(values: impl Iterator<Item = f64>) -> f64 {
    let values: Vec<f64> = values.collect();
    let steps = values.windows(2);
    steps
        .map(|pair| {
            if pair[1] < pair[0] {
                pair[1]
            } else {
                pair[1] - pair[0]
            }
        })
        .sum()
}

/// Returns the increase of all series that begin with this text, on any member.
fn increase_of(members: &[Member], start: &str) -> f64 {
    let mut joined = BTreeMap::<&String, Vec<(i64, Option<f64>)>>::new();
    for (series, samples) in members.iter().flat_map(|member| &member.sent) {
        joined.entry(series).or_default().extend(samples);
    }
    joined.retain(|series, _| series.starts_with(start));
    joined
        .values_mut()
        .for_each(|samples| samples.sort_by_key(|(time_ms, _)| *time_ms));
    let of_series = |samples: &Vec<(i64, Option<f64>)>| {
        increase(samples.iter().filter_map(|(_, value)| *value))
    };
    joined.values().map(of_series).sum()
}

fn run(config: &str, steps: &[Step]) -> [Member; 2] {
    let mut members = [Member::new("a", config), Member::new("b", config)];
    let (mut owners, mut values) = ([0; 3], [[50; 4]; 3]);
    PODS.iter()
        .for_each(|pod| members[0].start(pod, None, Arrival::New));
    for step in steps {
        let time_ms = members[0].time_ms.max(members[1].time_ms);
        members
            .iter_mut()
            .for_each(|member| member.time_ms = time_ms);
        match step {
            Step::Scrape(pod, changes) => {
                let mut page = "# TYPE c counter\n".to_owned();
                for (n, (value, change)) in values[*pod].iter_mut().zip(changes).enumerate() {
                    let Some(change) = change else { continue };
                    *value = if *change < 0 {
                        1
                    } else {
                        *value + i32::from(*change)
                    };
                    page += &format!("c{{n=\"{n}\"}} {value}\n");
                }
                members[owners[*pod]].scrape(PODS[*pod], &page);
            }
            Step::Fail(pod) => drop(members[owners[*pod]].scrape(PODS[*pod], DOWN)),
            Step::Move(pod) => {
                let [from, to] = members
                    .get_disjoint_mut([owners[*pod], 1 - owners[*pod]])
                    .unwrap();
                from.give(PODS[*pod], to);
                owners[*pod] = 1 - owners[*pod];
            }
            Step::Reload(member) => members[*member].reload(config),
            Step::Write(member) => members[*member].write(),
            Step::WriteMoved(member) => drop(members[*member].write_for(Due::Moved)),
        }
    }
    for (pod, owner) in PODS.into_iter().zip(owners) {
        members[owner].time_ms += 1000;
        members[owner].remove(pod);
    }
    members.iter_mut().for_each(Member::write);
    members
}

fn assert_all_ended(members: &[Member; 2]) {
    let mut last = BTreeMap::new();
    for (series, samples) in members.iter().flat_map(|member| &member.sent) {
        let newest = last.entry(series).or_insert(samples[0]);
        *newest = *samples
            .iter()
            .chain([&*newest])
            .max_by_key(|(time_ms, _)| *time_ms)
            .unwrap();
    }
    last.retain(|_, (_, value)| value.is_some());
    assert_eq!(last, BTreeMap::new());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, rng_seed: RngSeed::Fixed(7), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_parts_of_a_sum_have_the_increases_of_the_raw_series(steps in prop::collection::vec(step(), 0..60)) {
        let members = run(r#"aggregate { match = "c"; by = ["n"]; keep_raw = true }"#, &steps);
        for n in 0..4 {
            let raw = increase_of(&members, &format!("c/{n}/"));
            prop_assert_eq!(increase_of(&members, &format!("c:sum/{n}/")), raw);
        }
        assert_all_ended(&members);
    }

    #[test]
    fn a_budget_gets_all_its_room_back_and_ends_only_what_it_has_sent(steps in prop::collection::vec(step(), 0..60), has_sums: bool) {
        let config = r#"series_limit = 5; clustering { enabled = true; group_by = ["job"] }"#;
        let sums = r#"aggregate { match = "c"; by = ["n"]; keep_raw = true }"#;
        let members = run(&format!("{config}; {}", if has_sums { sums } else { "" }), &steps);
        assert_all_ended(&members);
        for member in &members {
            let mut locked = member.rules.engine.lock();
            locked.shared.budgets.remove_unused(i64::MAX);
            locked.shared.budgets.limit = Some(1);
            prop_assert_eq!((locked.shared.budgets.full(), locked.target_bytes), (0, 0));
            for series in member.sent.keys().filter(|series| series.starts_with("c/")) {
                let samples = members.iter().filter_map(|member| member.sent.get(series)).flatten();
                prop_assert!(samples.filter_map(|(_, value)| *value).count() > 0, "{series}");
            }
        }
    }
}
