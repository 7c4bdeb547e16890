//! Tests of targets that share a loop and a tick.

use std::sync::Mutex;

use super::*;
use crate::scrape_loop::ScrapeLoop;
use crate::tick::Tick;
use crate::waiting::Waiting;

const HOUR: Duration = Duration::from_secs(3600);
const HOUR_MS: i64 = 3_600_000;
const SMALL: Option<Cost> = cost(1, 1000);

const fn cost(duration_ms: u32, memory_bytes: u32) -> Option<Cost> {
    Some(Cost {
        micros: std::num::NonZeroU32::new(duration_ms * 1000).unwrap(),
        memory_bytes,
    })
}

/// Remembers the values of `up` in each call, as `instance=value`.
#[derive(Default)]
struct Calls {
    ups: Mutex<Vec<String>>,
    is_full: bool,
    /// A call with this instance never ends.
    hangs_on: Option<&'static str>,
}

#[async_trait]
impl Consumer<SampleBatch> for Calls {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        self.consume_several(std::slice::from_ref(batch)).await
    }

    fn takes_several(&self) -> bool {
        true
    }

    async fn consume_several(&self, batches: &[SampleBatch]) -> Result<(), ConsumeError> {
        let ups: Vec<String> = batches
            .iter()
            .flat_map(SampleBatch::iter)
            .filter(|sample| sample.labels.get("__name__") == Some("up"))
            .map(|up| format!("{}={}", up.labels.get("instance").unwrap(), up.value))
            .collect();
        let ups = ups.join(" ").replace("target-", "");
        if self.hangs_on.is_some_and(|instance| ups.contains(instance)) {
            return std::future::pending().await;
        }
        self.ups.lock().unwrap().push(ups);
        match self.is_full {
            true => Full.consume(&batches[0]).await,
            false => Ok(()),
        }
    }
}

/// A loop, and what its receiver and its owners have got.
struct Site {
    servers: Targets,
    settings: Settings,
    calls: Arc<Calls>,
    /// The errors of the slots of each tick.
    noted: Arc<Mutex<Vec<Vec<Option<String>>>>>,
    scrape_loop: ScrapeLoop,
    stop: CancellationToken,
    ended: Vec<oneshot::Receiver<Ended>>,
}

impl Site {
    async fn new(behaviours: &[Behaviour], calls: Calls) -> Site {
        let servers = Targets::start(behaviours.len(), 2).await.unwrap();
        for (index, behaviour) in behaviours.iter().enumerate() {
            servers.behave(index, *behaviour);
        }
        let noted = Arc::<Mutex<Vec<_>>>::default();
        let ticks = noted.clone();
        let scrape_loop = ScrapeLoop::spawn(move |slots| {
            let errors = slots.into_iter().map(|slot| slot.outcome.error);
            ticks.lock().unwrap().push(errors.collect());
        });
        let mut settings = World::new().await.settings;
        (settings.interval, settings.limits.body_bytes) = (1000 * HOUR, 16 << 20);
        Site {
            servers,
            settings,
            calls: Arc::new(calls),
            noted,
            scrape_loop,
            stop: CancellationToken::new(),
            ended: Vec::new(),
        }
    }

    fn setup(&self, servers: &Targets, index: usize) -> Setup {
        let spec = Spec::new(&servers.target(index), &common(Vec::new(), "test"));
        Setup {
            spec: Arc::new(spec.unwrap()),
            settings: Arc::new(self.settings.clone()),
            fetcher: Fetcher::new(HttpClient::new(&self.settings.http)),
            receivers: Fanout::new(vec![self.calls.clone()]),
            metrics: Arc::default(),
            keeper: None,
            reducer: None,
            stop: self.stop.child_token(),
        }
    }

    /// Returns a target whose last slot has passed, so that it is due.
    fn due(&mut self, setup: Setup, last_cost: Option<Cost>) -> Box<Target> {
        let interval_ms = setup.settings.interval.as_millis() as i64;
        let before = Before {
            done_ms: Some(now_ms() - interval_ms),
            ..Before::default()
        };
        let (sender, ended) = oneshot::channel();
        let mut target = Target::new(self.ended.len() as u64, setup, before, sender);
        target.last_cost = last_cost;
        self.ended.push(ended);
        target
    }

    fn all_due(&mut self) -> crate::target::Targets {
        let indices = 0..self.servers.len();
        let due = |index| self.due(self.setup(&self.servers, index), SMALL);
        indices.map(due).collect()
    }

    fn run(&self, targets: crate::target::Targets, patience: Duration) {
        tokio::spawn(Tick::with_patience(targets, patience).run(self.scrape_loop.inbox()));
    }

    /// Waits until this number of slots is noted, and returns the calls of the receiver, sorted.
    async fn calls_after(&self, slots: usize) -> Vec<String> {
        let noted = || self.noted.lock().unwrap().concat().len();
        until_async("the slots are noted", [], || noted() >= slots).await;
        let mut calls = self.calls.ups.lock().unwrap().clone();
        calls.sort();
        calls
    }
}

#[test]
fn a_waiting_target_is_small() {
    assert!(size_of::<Target>() <= 400, "tens of thousands wait");
}

#[tokio::test]
async fn the_usual_pages_of_a_tick_are_passed_on_at_once_and_the_others_alone() {
    use Behaviour::{Garbage, Gzip, HangUp, OpenMetrics, Status, Text};
    let behaviours = [Text, Status(503), Gzip, Garbage, OpenMetrics, HangUp];
    let mut site = Site::new(&behaviours, Calls::default()).await;
    let mut targets = site.all_due();
    let grown = Targets::start(8, 20_000).await.unwrap();
    grown.behave(7, Gzip);
    for index in [6, 7] {
        targets.push(site.due(site.setup(&grown, index), SMALL));
    }
    site.run(targets, PATIENCE);
    let calls = site.calls_after(8).await;
    assert_eq!(calls, ["0=1 2=1 4=1", "1=0", "3=0", "5=0", "6=1", "7=1"]);
    let noted = site.noted.lock().unwrap().clone();
    assert!(noted.len() == 6 && noted.contains(&vec![None; 3]));
    assert_eq!(
        site.servers.scrape_counts(),
        [1; 6],
        "no request is repeated"
    );
    assert_eq!(grown.scrape_counts()[6..], [1; 2]);
}

#[tokio::test]
async fn pages_that_have_all_grown_take_no_more_than_the_memory_of_a_tick() {
    let mut site = Site::new(&[], Calls::default()).await;
    // Each takes more than 1 MiB.
    let grown = Targets::start(9, 5000).await.unwrap();
    let due = |index| site.due(site.setup(&grown, index), SMALL);
    let targets = (0..9).map(due).collect();
    site.run(targets, PATIENCE);
    let calls = site.calls_after(9).await;
    let together = calls[0].split(' ').count();
    assert!((4..8).contains(&together), "{calls:?}");
    assert_eq!(calls.len(), 1 + 9 - together, "{calls:?}");
}

#[tokio::test]
async fn a_late_page_leaves_its_tick_and_keeps_its_request_and_its_timeout() {
    let slow = Behaviour::Slow(Duration::from_secs(1));
    let behaviours = [Behaviour::Text, slow, Behaviour::Hang];
    let mut site = Site::new(&behaviours, Calls::default()).await;
    site.settings.limits.timeout = Duration::from_secs(3);
    let targets = site.all_due();
    site.run(targets, Duration::from_millis(50));
    site.calls_after(3).await;
    assert_eq!(*site.calls.ups.lock().unwrap(), ["0=1", "1=1", "2=0"]);
    assert_eq!(site.servers.scrape_counts(), [1; 3]);
    let error = site.noted.lock().unwrap()[2][0].clone().unwrap();
    assert!(error.contains("within 3s (scrape_timeout)"), "{error}");
}

#[tokio::test]
async fn a_stop_keeps_the_slots_of_a_tick_and_cuts_off_a_target_that_hangs() {
    let behaviours = [Behaviour::Text, Behaviour::Hang];
    let mut site = Site::new(&behaviours, Calls::default()).await;
    let targets = site.all_due();
    let before: Vec<_> = targets.iter().map(|target| target.last_slot_ms).collect();
    site.run(targets, Duration::from_secs(1));
    let are_asked = || site.servers.scrape_counts() == [1; 2];
    until_async("both are asked", [], are_asked).await;
    site.stop.cancel();
    let mut has_taken = Vec::new();
    for (ended, before) in site.ended.drain(..).zip(before) {
        let ended = tokio::time::timeout(PATIENCE / 2, ended).await;
        has_taken.push(ended.unwrap().unwrap().last_slot_ms != before);
    }
    assert_eq!(has_taken, [true, false]);
    assert_eq!(site.calls_after(1).await, ["0=1"]);
}

#[tokio::test]
async fn a_refusal_is_that_of_every_target_of_the_tick() {
    let calls = Calls {
        is_full: true,
        ..Calls::default()
    };
    let mut site = Site::new(&[Behaviour::Text; 2], calls).await;
    let targets = site.all_due();
    site.run(targets, PATIENCE);
    assert_eq!(site.calls_after(2).await, ["0=1 1=1"]);
    let error = "the samples were refused: test has no room: full".to_owned();
    assert_eq!(*site.noted.lock().unwrap(), [vec![Some(error); 2]]);
}

#[tokio::test]
async fn a_receiver_or_a_target_that_hangs_holds_no_other_target_of_the_loop() {
    let calls = Calls {
        hangs_on: Some("0="),
        ..Calls::default()
    };
    let behaviours = [Behaviour::Text, Behaviour::Hang, Behaviour::Text];
    let mut site = Site::new(&behaviours, calls).await;
    site.settings.interval = INTERVAL;
    let start = |index| {
        let setup = site.setup(&site.servers, index);
        site.scrape_loop.start(setup, Before::default())
    };
    let _runs = [0, 1, 2].map(start);
    assert_eq!(site.calls_after(10).await[..10], ["2=1"; 10]);
    assert_eq!(site.servers.scrape_counts()[..2], [1; 2]);
}

#[tokio::test]
async fn only_targets_that_were_quick_and_small_share_a_tick() {
    let mut site = Site::new(&[Behaviour::Text], Calls::default()).await;
    let mut check = |costs: &[Option<Cost>], expected: &[&[u64]]| {
        site.ended.clear();
        let due = |cost: &Option<Cost>| site.due(site.setup(&site.servers, 0), *cost);
        let ticks = Tick::form(costs.iter().map(due).collect());
        assert_eq!(ticks.iter().map(Tick::ids).collect::<Vec<_>>(), expected);
    };
    let (slow, large, half) = (cost(50, 1000), cost(1, 3 << 20), cost(49, 2 << 20));
    check(
        &[SMALL, None, slow, SMALL, large, half],
        &[&[0, 3, 5], &[1], &[2], &[4]],
    );
    check(&[half; 4], &[&[0, 1, 2], &[3]]);
    check(&[SMALL; 65], &[&Vec::from_iter(0..64), &[64]]);

    let mut other = site.setup(&site.servers, 0);
    other.receivers = Fanout::new(vec![Arc::new(Full)]);
    let mut due = site.all_due();
    due.push(site.due(other, SMALL));
    assert_eq!(Tick::form(due).len(), 2, "they have other receivers");
}

#[tokio::test]
async fn waiting_targets_choose_their_times_again_only_if_the_clock_is_set() {
    let mut site = Site::new(&[Behaviour::Text; 2], Calls::default()).await;
    site.settings.interval = Duration::from_secs(60);
    let start = Clocks::read();
    let at = |passed_ms, set_ms| Clocks {
        wall_ms: start.wall_ms + passed_ms + set_ms,
        uptime_ms: start.uptime_ms + passed_ms,
    };
    let mut waiting = Waiting::new(start);
    let targets = site.all_due();
    targets.into_iter().for_each(|one| waiting.add(one, start));
    assert!(!waiting.follow_clock(at(HOUR_MS, 1)));
    assert!(waiting.take_due(at(0, -HOUR_MS)).is_empty());
    assert!(waiting.follow_clock(at(0, -HOUR_MS)));
    waiting.end(1);
    assert!(site.ended[1].try_recv().is_ok() && site.ended[0].try_recv().is_err());
    let due = waiting.take_due(at(100, -HOUR_MS));
    assert!(due.len() == 1 && waiting.first_ms().is_none());
}

fn page_of_replaced_target() -> bytes::Bytes {
    crate::handed_page::pack(b"old 1\n", 1000).unwrap().into()
}

#[tokio::test]
async fn added_series_cancel_no_running_scrape_and_end_with_the_next_one() {
    let mut site = Site::new(&[Behaviour::Slow(2 * STOP_PATIENCE)], Calls::default()).await;
    site.settings.interval = INTERVAL;
    let recorder = Arc::new(Recorder::default());
    let setup = Setup {
        receivers: Fanout::new(vec![recorder.clone()]),
        ..site.setup(&site.servers, 0)
    };
    let run = site.scrape_loop.start(setup, Before::default());
    until_async("a scrape runs", [], || site.servers.scrape_counts() == [1]).await;
    site.servers.behave(0, Behaviour::Text);
    run.add_series(page_of_replaced_target());
    let has_marker = || recorder.samples.borrow().iter().any(Seen::is_marker);
    until_async("a series has ended", [], has_marker).await;

    let samples = recorder.samples.borrow();
    let first = samples
        .iter()
        .find(|seen| seen.name == "test_scrapes_total");
    assert_eq!(first.unwrap().value, 1.0);
    let markers = samples.iter().filter(|seen| seen.is_marker());
    assert_eq!(Vec::from_iter(markers.map(|seen| &seen.name)), ["old"]);
}

#[tokio::test]
async fn added_series_end_with_a_target_that_is_removed_before_its_next_scrape() {
    let site = Site::new(&[Behaviour::Text], Calls::default()).await;
    let setup = site.setup(&site.servers, 0);
    let run = site.scrape_loop.start(setup, Before::default());
    run.add_series(page_of_replaced_target());
    run.stop();
    let markers = Seen::all(&run.ended().await.unwrap().farewell());
    assert!(markers.iter().any(|seen| seen.name == "old"));
}
