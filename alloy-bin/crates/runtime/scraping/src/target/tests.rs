//! Tests of a target's scrapes, with a server that plays targets, and a receiver that remembers every sample.

mod known_series;
mod shared;
mod ticks;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};

use async_trait::async_trait;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::live::{live, live_as};
use super::scrape::STOP_PATIENCE;
use super::*;
use crate::in_flight::Budget;
use crate::{Common, Compression, Limits, Policy, SeriesRules};
use alloy_component::{ConsumeError, Consumer};
use alloy_formats::{Escaping, Protocol, accept_header};
use alloy_http::{HttpClient, HttpClientOptions};
use alloy_testing::wait::until_async;
use alloy_testing::{Behaviour, Targets};

/// The longest wait in a test. An operation that takes longer has hung.
const PATIENCE: Duration = Duration::from_secs(20);
const INTERVAL: Duration = Duration::from_millis(100);

/// Remembers every sample as `name` or `name{...}`, with its time and value.
#[derive(Default)]
struct Recorder {
    samples: watch::Sender<Vec<Seen>>,
}

#[derive(Debug, Clone)]
struct Seen {
    name: String,
    labels: String,
    timestamp_ms: i64,
    value: f64,
}

impl Seen {
    fn all(batch: &SampleBatch) -> Vec<Seen> {
        let seen = batch.iter().map(|sample| Seen {
            name: sample.labels.get("__name__").unwrap_or_default().to_owned(),
            labels: sample.labels.to_string(),
            timestamp_ms: sample.timestamp_ms,
            value: sample.value,
        });
        seen.collect()
    }

    fn is_marker(&self) -> bool {
        self.value.to_bits() == alloy_formats::telemetry::STALE_NAN.to_bits()
    }
}

#[async_trait]
impl Consumer<SampleBatch> for Recorder {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        self.samples
            .send_modify(|samples| samples.extend(Seen::all(batch)));
        Ok(())
    }
}

/// A receiver that refuses everything, as a full log does.
struct Full;

#[async_trait]
impl Consumer<SampleBatch> for Full {
    async fn consume(&self, _batch: &SampleBatch) -> Result<(), ConsumeError> {
        Err(ConsumeError::Full {
            by: "test".to_owned(),
            reason: "full".to_owned(),
        })
    }
}

/// One target, and the samples that were received from it.
struct World {
    targets: Targets,
    recorder: Arc<Recorder>,
    metrics: Arc<ScrapeMetrics>,
    spec: Arc<Spec>,
    settings: Settings,
}

/// A running target.
struct Living {
    task: JoinHandle<Ended>,
    stop: CancellationToken,
}

fn common(params: Vec<(String, String)>, job: &str) -> Common {
    let (scheme, path) = ("http".to_owned(), "/metrics".to_owned());
    Common {
        scheme,
        path,
        params,
        job: job.to_owned(),
        excluded_labels: Vec::new(),
    }
}

impl World {
    async fn new() -> World {
        let targets = Targets::start(1, 2).await.unwrap();
        let spec = Arc::new(Spec::new(&targets.target(0), &common(Vec::new(), "test")).unwrap());
        let settings = Settings {
            interval: INTERVAL,
            http: HttpClientOptions::default(),
            limits: Limits {
                timeout: PATIENCE,
                body_bytes: 1 << 20,
                compression: Compression::Gzip,
            },
            accept: accept_header(&Protocol::DEFAULT, Escaping::default()),
            fallback: None,
            rules: SeriesRules::default(),
            policy: Policy::default(),
            extra_metrics: false,
            refusal: None,
        };
        World {
            targets,
            recorder: Arc::default(),
            metrics: Arc::default(),
            spec,
            settings,
        }
    }

    fn slots(&self) -> Slots {
        Slots::new(self.spec.key, INTERVAL.as_millis() as i64)
    }

    fn begin(&self, done_ms: Option<i64>) -> Living {
        self.begin_with(done_ms, self.recorder.clone())
    }

    fn begin_with(&self, done_ms: Option<i64>, receiver: Arc<dyn Consumer<SampleBatch>>) -> Living {
        self.begin_after(
            Before {
                done_ms,
                series: Series::Unknown,
            },
            receiver,
        )
    }

    fn begin_after(&self, before: Before, receiver: Arc<dyn Consumer<SampleBatch>>) -> Living {
        let stop = CancellationToken::new();
        let shared = (
            Fetcher::new(HttpClient::new(&self.settings.http)),
            Fanout::new(vec![receiver]),
            self.metrics.clone(),
        );
        let settings = Arc::new(self.settings.clone());
        let living = live(
            self.spec.clone(),
            settings,
            shared,
            before,
            |_, _| {},
            stop.clone(),
        );
        let task = tokio::spawn(living);
        Living { task, stop }
    }

    /// Waits until there are `count` samples with this name, and returns them.
    async fn samples(&self, name: &str, count: usize) -> Vec<Seen> {
        let mut samples = self.recorder.samples.subscribe();
        let reached =
            samples.wait_for(|all| all.iter().filter(|seen| seen.name == name).count() >= count);
        let all = tokio::time::timeout(PATIENCE, reached)
            .await
            .expect("they come in time")
            .unwrap()
            .clone();
        all.into_iter().filter(|seen| seen.name == name).collect()
    }

    /// The timestamps of all samples with this name so far.
    fn times(&self, name: &str) -> Vec<i64> {
        let samples = self.recorder.samples.borrow();
        samples
            .iter()
            .filter(|seen| seen.name == name)
            .map(|seen| seen.timestamp_ms)
            .collect()
    }

    fn markers(&self) -> BTreeSet<String> {
        let samples = self.recorder.samples.borrow();
        samples
            .iter()
            .filter(|seen| seen.is_marker())
            .map(|seen| seen.labels.clone())
            .collect()
    }
}

impl Living {
    async fn end(self) -> Ended {
        self.stop.cancel();
        tokio::time::timeout(PATIENCE, self.task)
            .await
            .expect("it ends in time")
            .unwrap()
    }
}

fn count(counter: &AtomicU64) -> u64 {
    counter.load(Ordering::Relaxed)
}

/// The target is run several times in sequence, as different owners would do, each with the state that the one before
/// has left. Slots that a busy machine misses are counted, so the sum is exact in any case.
#[tokio::test]
async fn slots_are_taken_exactly_once_through_all_owners() {
    let world = World::new().await;
    let mut done_ms = None;
    for owner in 1..=4 {
        let living = world.begin(done_ms);
        world.samples("up", owner * 3).await;
        let ended = living.end().await;
        let last_ms = world
            .times("up")
            .last()
            .map(|time_ms| world.slots().last(*time_ms));
        assert_eq!(ended.last_slot_ms, last_ms, "what was taken is handed over");
        done_ms = ended.last_slot_ms;
    }
    let times = world.times("up");
    let slots: Vec<i64> = times
        .iter()
        .map(|time_ms| world.slots().last(*time_ms))
        .collect();
    assert!(
        slots.is_sorted_by(|before, after| before < after),
        "no slot is taken twice: {times:?}"
    );
    let passed = (slots[slots.len() - 1] - slots[0]) / INTERVAL.as_millis() as i64 + 1;
    assert_eq!(
        passed as u64,
        times.len() as u64 + count(&world.metrics.missed),
        "{times:?}"
    );
    assert_eq!(times, world.times("scrape_duration_seconds"));
    assert_eq!(
        count(&world.metrics.scrapes) + count(&world.metrics.failures),
        times.len() as u64
    );
    assert_eq!(
        world.targets.scrapes(0).len(),
        times.len(),
        "nobody asks more often than that"
    );
}

#[tokio::test]
async fn an_owner_that_comes_late_catches_up_one_slot_and_counts_the_rest() {
    let world = World::new().await;
    let (interval_ms, began_ms) = (INTERVAL.as_millis() as i64, now_ms());
    let done_ms = world.slots().last(began_ms) - 10 * interval_ms;
    let living = world.begin(Some(done_ms));
    let first_ms = world
        .slots()
        .last(world.samples("up", 1).await[0].timestamp_ms);
    living.end().await;
    assert!(
        first_ms <= now_ms() && first_ms > began_ms - interval_ms,
        "the latest slot is taken at once"
    );
    assert!(count(&world.metrics.caught_up) >= 1);
    let skipped = (first_ms - done_ms) / interval_ms - 1;
    assert!(
        skipped >= 9 && count(&world.metrics.missed) >= skipped as u64,
        "{skipped}, {:?}",
        world.metrics
    );
}

#[tokio::test]
async fn a_scraper_that_stops_ends_no_series_and_its_farewell_ends_all() {
    let world = World::new().await;
    let living = world.begin(None);
    world.samples("up", 2).await;
    let mut ended = living.end().await;
    assert_eq!(
        world.markers(),
        BTreeSet::new(),
        "the next owner goes on with the series"
    );

    let farewell = Seen::all(&ended.farewell());
    assert!(farewell.iter().all(Seen::is_marker), "{farewell:?}");
    let had: BTreeSet<String> = world
        .recorder
        .samples
        .borrow()
        .iter()
        .map(|seen| seen.labels.clone())
        .collect();
    assert_eq!(
        farewell
            .iter()
            .map(|seen| seen.labels.clone())
            .collect::<BTreeSet<_>>(),
        had
    );
    assert_eq!(had.len(), 3 + 5, "the page's and the agent's own");
}

#[tokio::test]
async fn a_run_without_a_scrape_passes_its_inherited_series_on() {
    let world = World::new().await;
    let living = world.begin(None);
    world.samples("test_gauge", 1).await;
    let mut ended = living.end().await;
    for _ in 0..2 {
        let before = Before {
            done_ms: Some(now_ms() + 10 * INTERVAL.as_millis() as i64),
            series: Series::Handed(ended.plain_series().expect("the page has series")),
        };
        ended = world
            .begin_after(before, Arc::<Recorder>::default())
            .end()
            .await;
    }
    let farewell = Seen::all(&ended.farewell());
    assert!(farewell.iter().any(|seen| seen.name == "test_gauge"));
}

/// A target that was removed and comes back is scraped in its next slot. A staleness marker with the time of that
/// slot would be a second value for the same time, which endpoints refuse.
#[tokio::test]
async fn a_farewell_is_behind_the_last_sample_and_never_in_a_slot() {
    let world = World::new().await;
    let living = world.begin(None);
    world.samples("up", 1).await;
    let mut ended = living.end().await;
    let last_ms = ended.last_slot_ms.unwrap();
    let next_ms = world.slots().after(last_ms);
    for marker in Seen::all(&ended.farewell()) {
        let time_ms = marker.timestamp_ms;
        assert!(
            last_ms < time_ms && time_ms < next_ms,
            "{last_ms} < {time_ms} < {next_ms}"
        );
    }
}

#[tokio::test]
async fn a_target_that_fails_is_down_in_its_slots_and_its_series_end() {
    let mut world = World::new().await;
    world.settings.limits.timeout = INTERVAL;
    world.settings.limits.body_bytes = 64 << 10;
    for behaviour in [
        Behaviour::Status(500),
        Behaviour::Hang,
        Behaviour::HangUp,
        Behaviour::Garbage,
        Behaviour::Endless,
        Behaviour::Slow(PATIENCE),
    ] {
        world.recorder = Arc::default();
        world.metrics = Arc::default();
        world.targets.behave(0, Behaviour::Text);
        let living = world.begin(None);
        world.samples("test_gauge", 2).await;
        world.targets.behave(0, behaviour);
        let mut up = world.samples("up", 2).await;
        while up.last().is_none_or(|last| last.value != 0.0) {
            up = world.samples("up", up.len() + 1).await;
        }
        let up = world.samples("up", up.len() + 1).await;
        let down = up.iter().filter(|seen| seen.value == 0.0).count();
        assert!(down >= 2, "{behaviour:?}: {up:?}");
        let slots = up.iter().map(|seen| world.slots().last(seen.timestamp_ms));
        assert!(
            slots.is_sorted_by(|before, after| before < after),
            "{behaviour:?}: {up:?}"
        );
        living.end().await;
        let markers = world.markers();
        assert_eq!(
            markers.len(),
            3,
            "{behaviour:?}: each series of the page ends once: {markers:?}"
        );
        assert!(
            count(&world.metrics.failures) >= 2,
            "{behaviour:?}: {:?}",
            world.metrics
        );
    }
}

impl World {
    /// All series that have had a value.
    fn series(&self) -> BTreeSet<String> {
        let samples = self.recorder.samples.borrow();
        samples
            .iter()
            .filter(|seen| !seen.is_marker())
            .map(|seen| seen.labels.clone())
            .collect()
    }

    /// Runs the target with the current settings, and then with changed ones until their first slots are done.
    /// Returns the series with a value before and after the change, and the series with a staleness marker.
    async fn change(&mut self, change: impl FnOnce(&mut World)) -> [BTreeSet<String>; 3] {
        let living = self.begin(None);
        self.samples("up", 2).await;
        let ended = living.end().await;
        assert_eq!(self.markers(), BTreeSet::new());
        let before = self.series();
        change(self);
        self.recorder = Arc::default();
        let living = self.begin_after(ended.into_before(), self.recorder.clone());
        self.samples("scrape_duration_seconds", 3).await;
        living.end().await;
        let markers = self
            .recorder
            .samples
            .borrow()
            .iter()
            .filter(|seen| seen.is_marker())
            .count();
        assert_eq!(markers, self.markers().len(), "one marker is enough");
        [before, self.series(), self.markers()]
    }
}

#[tokio::test]
async fn series_that_go_on_through_a_change_of_settings_get_no_marker_and_the_others_one() {
    let [before, after, marked] = World::new().await.change(|_| {}).await;
    assert_eq!(
        (before.len(), after, marked),
        (8, before, BTreeSet::new()),
        "nothing has changed"
    );

    let mut world = World::new().await;
    let [before, after, marked] = world
        .change(|world| world.targets.behave(0, Behaviour::Status(500)))
        .await;
    assert_eq!(
        (marked.len(), &marked | &after),
        (3, before),
        "the page's series, seen by the scraper before"
    );

    let mut world = World::new().await;
    let renamed = |world: &mut World| {
        let spec = Spec::new(&world.targets.target(0), &common(Vec::new(), "other")).unwrap();
        assert_eq!(spec.key, world.spec.key);
        world.spec = Arc::new(spec);
    };
    let [before, after, marked] = world.change(renamed).await;
    assert!(
        after.iter().all(|series| series.contains("job=\"other\"")),
        "{after:?}"
    );
    assert_eq!(
        (marked, after.len()),
        (before, 8),
        "all have another name now"
    );

    let mut world = World::new().await;
    world.settings.extra_metrics = true;
    let [before, after, marked] = world
        .change(|world| world.settings.extra_metrics = false)
        .await;
    assert_eq!(
        (marked.len(), &marked | &after),
        (3, before),
        "what is not said any more"
    );

    let mut world = World::new().await;
    let [before, after, marked] = world.change(|world| world.settings.interval *= 2).await;
    assert_eq!(
        (after, marked),
        (before, BTreeSet::new()),
        "only the pace is another"
    );
}

#[tokio::test]
async fn a_scraper_that_takes_no_slot_hands_on_what_it_was_given() {
    let mut world = World::new().await;
    let living = world.begin(None);
    world.samples("up", 1).await;
    let before = living.end().await.into_before();
    let had = world.series();
    // With slots that are a day apart, this run takes none.
    let settings = world.settings.clone();
    world.settings.interval = Duration::from_secs(86_400);
    world.settings.extra_metrics = true;
    let stopped = world
        .begin_after(before, world.recorder.clone())
        .end()
        .await;
    world.settings = settings;
    world.targets.behave(0, Behaviour::Status(500));
    let third = world.begin_after(stopped.into_before(), world.recorder.clone());
    tokio::time::timeout(PATIENCE, async {
        while world.markers().is_empty() {
            world.samples("up", world.times("up").len() + 1).await;
        }
    })
    .await
    .expect("they end in time");
    let mut ended = third.end().await;
    assert_eq!(world.markers().len(), 3, "the first scraper's page");
    let own: BTreeSet<String> = Seen::all(&ended.farewell())
        .into_iter()
        .map(|seen| seen.labels)
        .collect();
    assert_eq!(
        &own | &world.markers(),
        had,
        "nothing that was never written is ended"
    );
}

/// The memory budget is empty, so each page has only its free memory. The healthy pages and two of the hanging ones
/// need more. One of them at a time may continue, the two hanging pages must not keep the others waiting, and each
/// healthy page is scraped in its slot.
#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_targets_that_hang_cost_the_others_no_slot() {
    // A page that waits for a hanging one misses its slot at any interval. On a slow machine, only the short one fails.
    if slots_lost_beside_hanging_targets(Duration::from_secs(3)).await > 0 {
        println!("the machine may be too slow for an interval of 3 s");
        let lost = slots_lost_beside_hanging_targets(Duration::from_secs(12)).await;
        assert_eq!(lost, 0);
    }
}

async fn slots_lost_beside_hanging_targets(interval: Duration) -> u64 {
    const HANGING: usize = 1_000;
    const LARGE: usize = 2;
    const HEALTHY: usize = 20;
    const SLOTS: usize = 3;
    // A page has 25 KB, and 16 KiB are free. Larger pages would make this a test of the machine's speed.
    let targets = Targets::start(HANGING + HEALTHY, 600).await.unwrap();
    (0..HANGING).for_each(|index| targets.behave(index, Behaviour::Stall(8 << 10)));
    (0..LARGE).for_each(|index| targets.behave(index, Behaviour::Stall(64 << 10)));
    let with_timeout = async |timeout| {
        let mut settings = World::new().await.settings;
        (settings.interval, settings.limits.timeout) = (interval, timeout);
        Arc::new(settings)
    };
    let usual = with_timeout(interval).await;
    // With the usual timeout, a large page that hangs would end before those that wait for it anyway.
    let patient = with_timeout(PATIENCE).await;
    let fetcher = Fetcher::within(HttpClient::new(&usual.http), Budget::new(0));
    let (hanging, healthy) = (
        Arc::<ScrapeMetrics>::default(),
        Arc::<ScrapeMetrics>::default(),
    );
    let stop = CancellationToken::new();
    let tasks: Vec<_> = (0..HANGING + HEALTHY)
        .map(|index| {
            let spec = Spec::new(&targets.target(index), &common(Vec::new(), "test")).unwrap();
            let is_healthy = index >= HANGING;
            let print_failure = move |_, outcome: Outcome| {
                if let Some(error) = outcome.error.filter(|_| is_healthy) {
                    println!("healthy target {index}: {error}");
                }
            };
            let metrics = if is_healthy { &healthy } else { &hanging };
            let shared = (fetcher.clone(), Fanout::new(Vec::new()), metrics.clone());
            let settings = if index < LARGE { &patient } else { &usual };
            let (spec, settings) = (Arc::new(spec), settings.clone());
            tokio::spawn(live(
                spec,
                settings,
                shared,
                Before::default(),
                print_failure,
                stop.clone(),
            ))
        })
        .collect();
    until_async("the healthy targets have had their slots", [], || {
        count(&healthy.scrapes) + count(&healthy.failures) >= (HEALTHY * SLOTS) as u64
            && count(&hanging.failures) >= HANGING as u64
    })
    .await;
    stop.cancel();
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(count(&hanging.scrapes), 0, "{hanging:?}");
    count(&healthy.failures) + count(&healthy.missed)
}

#[test]
fn the_lane_stays_while_the_series_or_the_key_do() {
    let lane = |address: &str, label: (&str, &str), job: &str| {
        let pairs = [("__address__", address), ("instance", "pod"), label];
        let target = alloy_component::Target(
            pairs
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
        );
        let common = Common {
            excluded_labels: vec!["zone".to_owned()],
            ..common(Vec::new(), job)
        };
        Spec::new(&target, &common).unwrap().labels.lane()
    };
    let first = lane("a:1", ("zone", "x"), "j");
    assert_eq!(
        [
            lane("b:1", ("zone", "x"), "j"),
            lane("a:1", ("zone", "y"), "j"),
            lane("a:1", ("zone", "x"), "k")
        ],
        [first; 3]
    );
    assert_ne!(
        lane("a:1", ("job", "x"), "j"),
        lane("a:1", ("job", "y"), "j")
    );
    assert_ne!(lane("a:1", ("pod", "x"), "j"), first);
}

#[tokio::test]
async fn samples_that_nobody_takes_are_counted() {
    let world = World::new().await;
    let living = world.begin_with(None, Arc::new(Full));
    tokio::time::timeout(PATIENCE, async {
        while count(&world.metrics.refused_samples) < 16 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await
    .expect("two pages are refused in time");
    let ended = living.end().await;
    assert!(
        ended.last_slot_ms.is_some(),
        "the slot is past, taken or not"
    );
    assert_eq!(
        count(&world.metrics.refused_samples) % 8,
        0,
        "three of the page and five of the agent's own"
    );
}

#[tokio::test]
async fn what_is_said_of_a_scrape_can_be_more() {
    let mut world = World::new().await;
    world.settings.extra_metrics = true;
    world.settings.policy.sample_limit = 7;
    let living = world.begin(None);
    let value = async |name: &str| world.samples(name, 1).await[0].value;
    assert_eq!(value("scrape_sample_limit").await, 7.0);
    assert_eq!(
        value("scrape_timeout_seconds").await,
        PATIENCE.as_secs_f64()
    );
    assert!(value("scrape_body_size_bytes").await > 100.0);
    let farewell = Seen::all(&living.end().await.farewell());
    assert!(
        farewell
            .iter()
            .any(|seen| seen.name == "scrape_body_size_bytes" && seen.is_marker())
    );

    let mut world = World::new().await;
    world.settings.extra_metrics = true;
    world.settings.limits.body_bytes = 10;
    let living = world.begin(None);
    assert_eq!(
        world.samples("scrape_body_size_bytes", 1).await[0].value,
        -1.0
    );
    living.end().await;
}

#[tokio::test]
async fn too_many_targets_are_all_down() {
    let mut world = World::new().await;
    world.settings.refusal = Some("2 targets are more than 1 (target_limit)".to_owned());
    let living = world.begin(None);
    assert_eq!(world.samples("up", 1).await[0].value, 0.0);
    living.end().await;
    assert!(world.targets.scrapes(0).is_empty());
}

#[tokio::test]
async fn a_target_whose_address_is_wrong_is_down_and_nobody_else_is_asked() {
    let mut world = World::new().await;
    let mut target = world.targets.target(0);
    let address = format!("{}0", target.get("__address__").unwrap());
    target.0.insert("__address__".to_owned(), address);
    world.spec = Arc::new(Spec::new(&target, &common(Vec::new(), "test")).unwrap());
    let living = world.begin(None);
    assert_eq!(world.samples("up", 1).await[0].value, 0.0);
    living.end().await;
    assert!(world.targets.scrapes(0).is_empty());
}

/// A receiver that takes samples at once, and answers after the patience of a stop.
struct Slow(Arc<Recorder>);

#[async_trait]
impl Consumer<SampleBatch> for Slow {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        self.0.consume(batch).await?;
        tokio::time::sleep(STOP_PATIENCE * 3 / 2).await;
        Ok(())
    }
}

#[tokio::test]
async fn a_slot_counts_as_taken_if_a_stop_comes_while_its_samples_are_written() {
    let world = World::new().await;
    let living = world.begin_with(None, Arc::new(Slow(world.recorder.clone())));
    world.samples("up", 1).await;
    let ended = living.end().await;
    let last_ms = *world.times("up").last().unwrap();
    assert_eq!(ended.last_slot_ms, Some(world.slots().last(last_ms)));
}

#[tokio::test]
async fn samples_follow_those_of_an_owner_whose_clock_was_ahead() {
    let world = World::new().await;
    let done_ms = world.slots().last(now_ms() + 30_000);
    let living = world.begin(Some(done_ms));
    world.samples("up", 3).await;
    let mut ended = living.end().await;
    let times = world.times("up");
    assert_eq!(times[0], world.slots().after(done_ms));
    assert!(
        times.is_sorted_by(|earlier, later| earlier < later),
        "{times:?}"
    );
    let last_ms = times[times.len() - 1];
    assert!(world.slots().after(ended.last_slot_ms.unwrap()) > last_ms);
    assert!(
        ended
            .farewell()
            .iter()
            .all(|marker| marker.timestamp_ms > last_ms)
    );
}

#[tokio::test]
async fn series_that_end_while_the_receivers_refuse_get_their_markers_later() {
    let world = World::new().await;
    let living = world.begin(None);
    world.samples("up", 1).await;
    let before = living.end().await.into_before();
    world.targets.behave(0, Behaviour::Status(503));
    let living = world.begin_after(before, Arc::new(Full));
    let is_refused = || world.metrics.refused_samples.load(Ordering::Relaxed) > 0;
    alloy_testing::wait::until_async("the markers are refused", [], is_refused).await;
    let before = living.end().await.into_before();
    assert_eq!(world.markers(), BTreeSet::new());
    let _living = world.begin_after(before, world.recorder.clone());
    alloy_testing::wait::until_async("the markers come", [], || world.markers().len() == 3).await;
}
