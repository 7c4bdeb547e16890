//! Tests of the comparison, with one component whose counts the test writes.

use alloy_system::Severity;
use alloy_system::internal::Attempts;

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

    fn verdict(&self) -> Option<Result<(), String>> {
        self.normal.verdict(self.now, None)
    }

    fn refusal(&self) -> String {
        self.verdict().unwrap().unwrap_err()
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
    bench.run(15, 100, 1);
    assert!(
        bench.refusal().contains("normally 80 %"),
        "the failure is not learned"
    );
}

#[test]
fn a_reload_that_drops_a_part_or_meets_a_quiet_source_passes() {
    for (taken, passed) in [(100, 20), (0, 0)] {
        let mut bench = Bench::of_lines();
        bench.run(60, 100, 80);
        bench.change();
        bench.run(35, taken, passed);
        assert_eq!(bench.verdict(), None);
        bench.run(5, taken, passed);
        assert_eq!(bench.verdict(), Some(Ok(())));
    }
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
    assert_eq!(bench.verdict(), Some(Ok(())));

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
        assert_eq!(bench.verdict(), Some(Ok(())));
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
fn a_reload_fails_if_it_leaves_no_targets() {
    let mut bench = Bench::of_scrapes(5);
    bench.reading.keys = Some(3);
    bench.run(30, 1, 1);
    bench.change();
    bench.reading.keys = Some(0);
    bench.run(15, 0, 0);
    assert_eq!(bench.refusal(), "it: 0 targets or files, normally 3");
}

#[test]
fn a_changed_sink_has_to_deliver_and_an_outage_of_another_does_not_count() {
    for (effect, expected) in [
        (Effect::Direct, Err("it: timeout".to_owned())),
        (Effect::Indirect, Ok(())),
    ] {
        let mut bench = Bench::of_lines();
        bench.reload(Purpose::Change, effect);
        bench.reading.waiting = 10;
        bench.run(40, 1, 1);
        assert_eq!(bench.verdict().is_none(), effect == Effect::Direct);
        bench.reading.delay = Some("timeout".to_owned());
        bench.run(15, 1, 1);
        assert_eq!(bench.verdict(), Some(expected));
    }
}

#[test]
fn a_source_may_be_renamed_but_not_removed() {
    for (role, is_refused) in [(Role::Source, false), (Role::Other, true)] {
        let mut bench = Bench::new(Reading {
            role: Role::Source,
            ..Reading::default()
        });
        bench.run(30, 1, 1);
        (bench.reading.id, bench.reading.role) = ("another".into(), role);
        bench.change();
        bench.run(40, 1, 1);
        assert_eq!(bench.verdict().unwrap().is_err(), is_refused);
    }
}
