//! Tests of the comparison, with one component whose counts the test writes.

use alloy_system::{Attempts, Severity};

use super::*;

const TICK: Duration = Duration::from_secs(5);

struct Bench {
    now: Instant,
    normal: Normal,
    reading: Reading,
}

impl Bench {
    fn new(reading: Reading) -> Self {
        let now = Instant::now();
        let mut bench = Bench {
            now,
            normal: Normal::new(now),
            reading: Reading {
                id: "it".into(),
                is_connected: true,
                attempts: vec![(Measure::Passed, Attempts::default())],
                ..reading
            },
        };
        bench.run(5, 0, 0);
        bench
    }

    fn of_lines() -> Self {
        Bench::new(Reading::default())
    }

    fn of_scrapes(interval_s: u64) -> Self {
        Bench::new(Reading {
            interval: Some(Duration::from_secs(interval_s)),
            ..Reading::default()
        })
    }

    /// Lets time pass. In each tick, the component takes and passes on so many items.
    fn run(&mut self, seconds: u64, taken: u64, passed: u64) {
        for _ in 0..seconds / TICK.as_secs() {
            self.now += TICK;
            self.reading.taken += taken;
            self.reading.attempts[0].1 += Attempts {
                tried: taken,
                succeeded: passed,
            };
            self.normal
                .handle_readings(self.now, vec![self.reading.clone()]);
        }
    }

    fn reload(&mut self, purpose: Purpose, effect: Effect) {
        let reload = Reload {
            version: "v".to_owned(),
            time: String::new(),
        };
        let reading = Reading {
            effect,
            ..self.reading.clone()
        };
        self.normal
            .handle_reload(self.now, reload, purpose, vec![reading]);
    }

    fn change(&mut self) {
        self.reload(Purpose::Change, Effect::Direct);
    }

    fn findings(&self) -> Vec<(Severity, &'static str)> {
        let findings = self.normal.findings();
        findings
            .iter()
            .map(|found| (found.fault.severity, found.fault.title))
            .collect()
    }

    fn verdict(&self) -> Option<Verdict> {
        self.normal.verdict(self.now, TrialLength::Full, 0)
    }

    fn refusal(&self) -> String {
        match self.verdict() {
            Some(Verdict::Failed(reason)) => reason,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_reload_that_stops_a_flow_fails_with_the_figures_until_it_is_taken_back() {
    let mut bench = Bench::of_lines();
    bench.run(60, 100, 80);
    bench.change();
    bench.run(15, 100, 0);
    assert_eq!(bench.findings(), [(Severity::Warning, "Flow stopped")]);
    assert_eq!(
        bench.refusal(),
        "it: 0 of 300 items are passed on, normally 80 %"
    );

    bench.reload(Purpose::Return, Effect::Direct);
    assert_eq!(bench.findings(), []);
    bench.change();
    bench.run(15, 100, 0);
    assert!(
        bench.refusal().contains("normally 80 %"),
        "the failure is not learned"
    );
}

#[test]
fn a_reload_that_drops_a_part_or_meets_a_quiet_source_passes() {
    for (taken, passed) in [(100, 20), (100, 1), (0, 0)] {
        let mut bench = Bench::of_lines();
        bench.run(60, 100, 80);
        bench.change();
        bench.run(35, taken, passed);
        assert_eq!(bench.verdict(), None);
        bench.run(5, taken, passed);
        assert_eq!(bench.verdict(), Some(Verdict::Passed));
    }
}

#[test]
fn a_trial_does_not_pass_before_its_counts_are_read() {
    let mut bench = Bench::of_lines();
    bench.change();
    bench.run(35, 1, 1);
    bench.now += TICK;
    assert_eq!(bench.verdict(), None);
}

#[test]
fn a_trial_sees_one_scrape_of_a_slow_job() {
    let mut bench = Bench::of_scrapes(60);
    bench.run(5, 7, 7);
    bench.run(60, 0, 0);
    bench.change();
    bench.run(55, 0, 0);
    assert_eq!(bench.verdict(), None);
    bench.run(5, 7, 0);
    bench.run(5, 0, 0);
    assert!(bench.refusal().starts_with("it: 0 of 7"));
}

#[test]
fn a_night_with_only_unwanted_lines_is_no_fault_and_not_that_of_a_reload() {
    let mut bench = Bench::of_lines();
    bench.run(600, 100, 50);
    bench.run(600, 10, 0);
    assert_eq!(bench.findings(), [(Severity::Notice, "Flow stopped")]);
    bench.change();
    bench.run(40, 10, 0);
    assert_eq!(bench.verdict(), Some(Verdict::Passed));

    bench.run(600, 100, 50);
    bench.run(600, 10, 0);
    assert_eq!(bench.findings(), [], "the second night is known");
}

#[test]
fn bursts_of_any_size_and_mix_cause_no_warning_in_a_day() {
    for seed in 0..10 {
        let mut bench = Bench::of_lines();
        let draw =
            |tick: u64, below| XxHash3_64::oneshot_with_seed(seed, &tick.to_le_bytes()) % below;
        for tick in 0..17_280 {
            let taken = [0, 0, 0, 1, 30, 50_000][draw(tick / 7, 6) as usize];
            let percent = [0, 0, 1, 50, 100][draw(tick / 31 + (1 << 32), 5) as usize];
            bench.run(5, taken, taken * percent / 100);
            let findings = bench.findings();
            assert!(
                findings.iter().all(|found| found.0 == Severity::Notice),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn samples_that_stop_without_a_reload_are_a_warning_for_an_hour() {
    let mut bench = Bench::of_scrapes(5);
    bench.run(60, 100, 10);
    bench.run(3000, 100, 0);
    assert_eq!(bench.findings(), [(Severity::Warning, "Flow stopped")]);
    bench.run(700, 100, 0);
    assert_eq!(bench.findings(), [(Severity::Notice, "Flow stopped")]);
}

#[test]
fn a_forced_version_and_a_reload_of_other_components_are_not_blamed() {
    for (purpose, effect) in [
        (Purpose::Intended, Effect::Direct),
        (Purpose::Change, Effect::None),
    ] {
        let mut bench = Bench::of_lines();
        bench.run(60, 100, 80);
        bench.reload(purpose, effect);
        bench.run(60, 100, 0);
        assert_eq!(bench.findings(), [(Severity::Notice, "Flow stopped")]);
        assert_eq!(bench.verdict(), Some(Verdict::Passed));
    }
}

#[test]
fn series_that_multiply_step_by_step_are_found_and_a_new_large_target_is_not() {
    let mut bench = Bench::of_scrapes(5);
    for size in [100, 400, 1600, 6400, 25_600] {
        bench.reading.targets = vec![(1, Some(size)), (size, Some(90_000))];
        bench.run(15, 1, 1);
        let expected = match size {
            ..1000 => vec![],
            1000..10_000 => vec![(Severity::Notice, "Series multiply")],
            _ => vec![(Severity::Warning, "Series multiply")],
        };
        assert_eq!(bench.findings(), expected, "{size}");
    }
}

#[test]
fn streams_may_grow_with_the_files_but_not_beyond() {
    let mut bench = Bench::of_lines();
    (bench.reading.origins, bench.reading.streams) = (Some(5000), 10_000);
    bench.run(30, 1, 1);
    assert_eq!(bench.findings(), []);
    bench.reading.streams = 60_000;
    bench.run(15, 1, 1);
    assert_eq!(bench.findings(), [(Severity::Warning, "Streams multiply")]);
}

#[test]
fn a_stopped_flow_does_not_count_while_another_member_passes_data_on() {
    let mut bench = Bench::of_scrapes(5);
    bench.run(30, 100, 80);
    let working = bench.normal.work(bench.now);
    bench.change();
    bench.run(40, 100, 0);
    let verdict = |elsewhere| {
        bench
            .normal
            .verdict(bench.now, TrialLength::Full, elsewhere)
    };
    assert_eq!(verdict(working), Some(Verdict::Passed));
    let idle = bench.normal.work(bench.now);
    assert!(matches!(verdict(idle), Some(Verdict::Failed(_))));
}

#[test]
fn a_flow_that_an_earlier_change_has_stopped_does_not_count() {
    let mut bench = Bench::of_lines();
    bench.run(60, 100, 80);
    for _ in 0..2 {
        bench.change();
        bench.run(40, 100, 0);
    }
    assert_eq!(bench.verdict(), Some(Verdict::Passed));
}

#[test]
fn a_job_that_a_later_rule_drops_is_named_and_fails() {
    let mut bench = Bench::of_scrapes(5);
    bench.reading.attempts[0].0 = Measure::Arrived;
    bench.run(30, 3, 3);
    bench.reload(Purpose::Change, Effect::Receivers);
    bench.run(15, 3, 0);
    assert_eq!(bench.findings(), [(Severity::Warning, "Source dropped")]);
    assert!(bench.refusal().starts_with("it: 0 of 9 batches"));
}

#[test]
fn a_source_of_lines_that_a_later_filter_drops_for_a_while_passes() {
    let mut bench = Bench::of_lines();
    bench.reading.attempts[0].0 = Measure::Arrived;
    bench.run(30, 3, 3);
    bench.reload(Purpose::Change, Effect::Receivers);
    bench.run(80, 3, 0);
    assert_eq!(bench.verdict(), Some(Verdict::Passed));
}

#[test]
fn a_changed_receiver_that_goes_silent_is_named_and_passes_unless_it_was_quiet_before() {
    for (pause_s, expected) in [
        (0, vec![(Severity::Warning, "Source silent")]),
        (60, vec![]),
    ] {
        let mut bench = Bench::new(Reading {
            role: Role::Source,
            ..Reading::default()
        });
        bench.run(10, 1, 1);
        bench.run(pause_s, 0, 0);
        bench.run(10, 1, 1);
        bench.change();
        bench.run(40, 0, 0);
        assert_eq!(bench.findings(), expected);
        assert_eq!(bench.verdict(), Some(Verdict::Passed));
        bench.run(5, 1, 1);
        assert_eq!(bench.findings(), []);
    }
}

#[test]
fn a_reload_fails_if_it_leaves_no_targets_unless_the_file_lists_none() {
    for has_suppliers in [true, false] {
        let mut bench = Bench::of_scrapes(5);
        (bench.reading.keys, bench.reading.has_suppliers) = (Some(3), has_suppliers);
        bench.run(30, 1, 1);
        bench.change();
        bench.reading.keys = Some(0);
        bench.run(40, 0, 0);
        assert_eq!(bench.verdict() == Some(Verdict::Passed), !has_suppliers);
    }
}

#[test]
fn an_outage_counts_only_for_a_changed_sink_that_has_worked_before() {
    for (effect, was_down, expected) in [
        (
            Effect::Direct,
            false,
            Verdict::Doubtful("it: timeout".to_owned()),
        ),
        (Effect::Direct, true, Verdict::Passed),
        (Effect::Indirect, false, Verdict::Passed),
    ] {
        let mut bench = Bench::of_lines();
        bench.reading.role = Role::Sink;
        bench.reading.waiting = u64::from(was_down);
        bench.run(15, 1, 1);
        bench.reload(Purpose::Change, effect);
        bench.reading.waiting = 10;
        bench.run(40, 1, 1);
        assert_eq!(bench.verdict().is_none(), expected != Verdict::Passed);
        bench.reading.delay = Some("timeout".to_owned());
        bench.run(15, 1, 1);
        assert_eq!(bench.verdict(), Some(expected));
    }
}

#[test]
fn the_outage_of_a_changed_sink_ends_with_a_delivery_and_not_with_the_handover_of_its_backlog() {
    let doubtful = Verdict::Doubtful("it: status 404".to_owned());
    // The items that wait during the outage, and those that are delivered after it.
    for (waiting, delivered, expected) in [
        (10, 0, doubtful),
        (10, 10, Verdict::Passed),
        (0, 0, Verdict::Passed),
    ] {
        let mut bench = Bench::of_lines();
        bench.reading.role = Role::Sink;
        bench.run(15, 1, 1);
        bench.change();
        bench.reading.waiting = waiting;
        bench.reading.trouble = Some("status 404".to_owned());
        bench.run(10, 1, 1);
        assert_eq!(bench.verdict(), None);
        (bench.reading.waiting, bench.reading.trouble) = (0, None);
        bench.reading.delivered += delivered;
        bench.run(30, 0, 0);
        assert_eq!(bench.verdict(), Some(expected));
    }
}

#[test]
fn a_changed_sink_fails_only_if_its_endpoint_is_silent_until_the_end_of_the_extension() {
    let doubtful = Verdict::Doubtful("it: the endpoint does not answer".to_owned());
    // The seconds after the reload at which the silence ends and the verdict comes.
    for (effect, was_silent, silent_until, decided_at, expected) in [
        (Effect::Direct, false, 85, 85, doubtful),
        (Effect::Direct, false, 35, 40, Verdict::Passed),
        (Effect::Direct, false, 60, 65, Verdict::Passed),
        (Effect::Direct, true, 85, 40, Verdict::Passed),
        (Effect::Indirect, false, 85, 40, Verdict::Passed),
    ] {
        let mut bench = Bench::of_lines();
        (bench.reading.role, bench.reading.is_unanswered) = (Role::Sink, was_silent);
        bench.run(15, 1, 1);
        bench.reload(Purpose::Change, effect);
        for second in (5..=decided_at).step_by(5) {
            assert_eq!(bench.verdict(), None);
            bench.reading.is_unanswered = (20..=silent_until).contains(&second);
            bench.run(5, 0, 0);
        }
        assert_eq!(bench.verdict(), Some(expected));
    }
}

#[test]
fn a_source_may_be_removed() {
    let mut bench = Bench::of_lines();
    bench.reading.role = Role::Source;
    bench.run(30, 1, 1);
    (bench.reading.id, bench.reading.role) = ("another".into(), Role::Other);
    bench.change();
    bench.run(40, 1, 1);
    assert_eq!(bench.verdict(), Some(Verdict::Passed));
}
