//! Tests of the component in a graph of three: a component that discovers targets, the scraper, and
//! a component that receives samples.

use std::collections::HashMap;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use tokio::sync::watch;

use tokio::task::JoinHandle;

use super::*;
use alloy_component::Target;
use alloy_component::{ConsumeError, Consumer, Exports, MetricsReceiver, Registration, export};
use alloy_config::{Body, Decode, Value};
use alloy_formats::telemetry::{Collect as _, STALE_NAN, SampleBatch};
use alloy_graph::{Checked, Graph, Host};
use alloy_ownership::{ClusterFlags, Ownership, StartOptions};
use alloy_server::Components as _;
use alloy_testing::{Behaviour, Targets};

/// The longest wait in a test. An operation that takes longer has hung.
const PATIENCE: Duration = Duration::from_secs(20);

/// The state that the components of one `World` share with its test. It is found by the folder of
/// their storage.
#[derive(Clone, Default)]
struct Shared {
    exports: Arc<Mutex<Option<Exports>>>,
    samples: watch::Sender<Vec<Seen>>,
    /// The samples that the second sink has received.
    elsewhere: watch::Sender<Vec<Seen>>,
    /// The lanes of all batches.
    lanes: Arc<Mutex<BTreeSet<u64>>>,
    /// If set, the sinks refuse batches, and count those with markers.
    refused_markers: Arc<Mutex<Option<usize>>>,
}

/// A sample: its series, time and value.
type Seen = (String, i64, f64);

static WORLDS: LazyLock<Mutex<HashMap<std::path::PathBuf, Shared>>> = LazyLock::new(Mutex::default);

fn shared(context: &Context) -> Shared {
    WORLDS.lock().unwrap()[context.storage.parent().unwrap()].clone()
}

struct Nothing;

impl Decode for Nothing {
    fn decode(_: &mut Body<'_>) -> Self {
        Nothing
    }
}

/// `test.discovery`: exports the targets that the test sets.
struct Discovery;

#[async_trait]
impl Component for Discovery {
    const NAME: &'static str = "test.discovery";
    const EXPORTS: &'static [ExportType] = &[("targets", export::targets)];
    type Arguments = Nothing;

    fn build(_: Nothing, context: Context) -> anyhow::Result<Self> {
        context.exports.set("targets", Value::array([]));
        *shared(&context).exports.lock().unwrap() = Some(context.exports.clone());
        Ok(Discovery)
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, _: Nothing) -> anyhow::Result<()> {
        Ok(())
    }
}

/// `test.sink`: remembers every sample.
struct Sink(
    watch::Sender<Vec<Seen>>,
    Arc<Mutex<BTreeSet<u64>>>,
    Arc<Mutex<Option<usize>>>,
);

#[async_trait]
impl Component for Sink {
    const NAME: &'static str = "test.sink";
    const EXPORTS: &'static [ExportType] = &[("receiver", export::metrics_receiver)];
    type Arguments = Nothing;

    fn build(_: Nothing, context: Context) -> anyhow::Result<Self> {
        let Shared {
            samples,
            elsewhere,
            lanes,
            refused_markers,
            ..
        } = shared(&context);
        let samples = if context.id.ends_with(".b") {
            elsewhere
        } else {
            samples
        };
        context.exports.set(
            "receiver",
            Value::from(Arc::new(Sink(
                samples.clone(),
                lanes.clone(),
                refused_markers.clone(),
            )) as MetricsReceiver),
        );
        Ok(Sink(samples, lanes, refused_markers))
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, _: Nothing) -> anyhow::Result<()> {
        Ok(())
    }
}

#[async_trait]
impl Consumer<SampleBatch> for Sink {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        if let Some(refused) = &mut *self.2.lock().unwrap() {
            *refused += usize::from(batch.iter().any(|sample| sample.value.is_nan()));
            let (by, reason) = ("test".to_owned(), "full".to_owned());
            return Err(ConsumeError::Full { by, reason });
        }
        let seen = batch
            .iter()
            .map(|sample| (sample.labels.to_string(), sample.timestamp_ms, sample.value));
        self.0.send_modify(|samples| samples.extend(seen));
        self.1.lock().unwrap().insert(batch.lane());
        Ok(())
    }
}

struct World {
    targets: Targets,
    shared: Shared,
    graph: Arc<Graph>,
    ownership: Ownership,
    stop: CancellationToken,
    running: Option<JoinHandle<()>>,
    folder: tempfile::TempDir,
}

fn configuration(sink: &str, more: &str) -> String {
    format!(
        r#"
        test.discovery "a" {{ }}
        test.sink "a" {{ }}
        test.sink "b" {{ }}
        prometheus.scrape "a" {{
            targets         = test.discovery.a.targets
            forward_to      = [test.sink.{sink}.receiver]
            scrape_interval = "250ms"
            scrape_timeout  = "250ms"
            {more}
        }}"#
    )
}

impl World {
    /// Runs the three components with these targets, in an agent that is in no cluster and not
    /// ready yet.
    async fn new(targets: usize) -> World {
        let http = SocketAddr::from(([127, 0, 0, 1], 1));
        let ownership =
            alloy_ownership::start(StartOptions::new(&ClusterFlags::default(), "host", http))
                .await
                .unwrap()
                .ownership;
        let folder = tempfile::tempdir().unwrap();
        let config = folder.path().join("main.alloy");
        std::fs::write(&config, configuration("a", "")).unwrap();
        let shared = Shared::default();
        WORLDS
            .lock()
            .unwrap()
            .insert(folder.path().to_owned(), shared.clone());
        let registrations = [
            Registration::of::<Discovery>(),
            Registration::of::<Sink>(),
            Registration::of::<Scrape>(),
        ];
        let (storage, cluster_name) = (folder.path().to_owned(), String::new());
        let host = Host {
            storage,
            ownership: ownership.clone(),
            cluster_name,
        };
        let checked = Checked::load(&config, &registrations, "host").unwrap();
        let graph = Arc::new(checked.build(host, |_| ()).await.unwrap());
        let (stop, running) = (CancellationToken::new(), graph.clone());
        let token = stop.clone();
        let running = Some(tokio::spawn(async move { running.run(token).await }));
        let targets = Targets::start(targets, 2).await.unwrap();
        World {
            targets,
            shared,
            graph,
            ownership,
            stop,
            running,
            folder,
        }
    }

    /// Exports these targets as discovered, and optionally an invalid one.
    fn discover(&self, indexes: &[usize], mistake: Option<Target>) {
        let found = indexes
            .iter()
            .map(|index| self.targets.target(*index))
            .chain(mistake);
        let exports = self.shared.exports.lock().unwrap().clone().unwrap();
        exports.set(
            "targets",
            Value::array(found.map(|target| Value::from(&target))),
        );
    }

    async fn reload(&self, sink: &str, more: &str) {
        std::fs::write(
            self.folder.path().join("main.alloy"),
            configuration(sink, more),
        )
        .unwrap();
        self.graph.reload().await.unwrap();
    }

    async fn wait_for(&self, what: &str, reached: impl Fn(&[Seen]) -> bool) {
        let mut samples = self.shared.samples.subscribe();
        let found = tokio::time::timeout(PATIENCE, samples.wait_for(|all| reached(all)))
            .await
            .map(drop);
        found.unwrap_or_else(|_| panic!("not in time: {what}"));
    }

    /// The series of the target that have ended.
    fn ended(&self, target: usize) -> BTreeSet<String> {
        let samples = self.shared.samples.borrow();
        ended(&samples, target).collect()
    }

    async fn stop(&mut self) {
        self.stop.cancel();
        let running = self.running.take().expect("it is stopped once");
        tokio::time::timeout(PATIENCE, running)
            .await
            .expect("it stops in time")
            .unwrap();
    }
}

fn of(seen: &Seen, target: usize) -> bool {
    seen.0.contains(&format!("instance=\"target-{target}\""))
}

fn ended(samples: &[Seen], target: usize) -> impl Iterator<Item = String> {
    let markers = samples
        .iter()
        .filter(move |seen| of(seen, target) && seen.2.to_bits() == STALE_NAN.to_bits());
    markers.map(|seen| seen.0.clone())
}

fn is_up(samples: &[Seen], target: usize, times: usize) -> bool {
    let up = |seen: &&Seen| of(seen, target) && seen.0.contains("__name__=\"up\"") && seen.2 == 1.0;
    samples.iter().filter(up).count() >= times
}

#[tokio::test]
async fn the_series_of_a_target_that_is_gone_end_and_those_of_others_go_on() {
    let mut world = World::new(2).await;
    world.discover(&[0, 1], None);
    world
        .wait_for("both are up", |all| is_up(all, 0, 2) && is_up(all, 1, 2))
        .await;
    world.discover(&[1], None);
    world
        .wait_for("eight series end", |all| ended(all, 0).count() >= 8)
        .await;
    let asked = world.targets.scrapes(0).len();
    let seen = world.shared.samples.borrow().len();
    world
        .wait_for("the other goes on", |all| is_up(&all[seen..], 1, 3))
        .await;
    assert_eq!(
        world.targets.scrapes(0).len(),
        asked,
        "it is not asked any more"
    );
    assert_eq!(world.ended(1), BTreeSet::new());

    world.discover(&[0, 1], None);
    let seen = world.shared.samples.borrow().len();
    world
        .wait_for("it comes back", |all| is_up(&all[seen..], 0, 2))
        .await;
    world.stop().await;
    let samples = world.shared.samples.borrow();
    let mut points: Vec<(&str, i64)> = samples
        .iter()
        .map(|(series, time, _)| (series.as_str(), *time))
        .collect();
    points.sort_unstable();
    let doubled: Vec<_> = points
        .windows(2)
        .filter(|pair| pair[0] == pair[1])
        .collect();
    assert!(doubled.is_empty(), "no moment has two values: {doubled:?}");
}

#[tokio::test]
async fn series_go_on_in_order_and_in_their_lane_when_the_address_changes() {
    let mut world = World::new(20).await;
    let others = Targets::start(20, 1).await.unwrap();
    for targets in [&world.targets, &others, &world.targets, &others] {
        let exports = world.shared.exports.lock().unwrap().clone().unwrap();
        exports.set(
            "targets",
            Value::array((0..20).map(|index| Value::from(&targets.target(index)))),
        );
        let seen = world.shared.samples.borrow().len();
        world
            .wait_for("all are up", |all| {
                (0..20).all(|target| is_up(&all[seen..], target, 3))
            })
            .await;
    }
    world.stop().await;
    let mut newest = BTreeMap::new();
    for (series, time_ms, _) in &*world.shared.samples.borrow() {
        assert!(
            newest.insert(series.clone(), *time_ms) < Some(*time_ms),
            "{series} is out of order"
        );
    }
    assert_eq!(world.shared.lanes.lock().unwrap().len(), 20);
    for target in 0..20 {
        let ended = world.ended(target);
        assert!(!ended.is_empty(), "the second address has one series less");
        assert!(
            !ended
                .iter()
                .any(|series| series.contains("__name__=\"up\"")),
            "{ended:?}"
        );
    }
}

#[tokio::test]
async fn the_series_that_other_settings_rename_end_and_new_receivers_get_what_follows() {
    let mut world = World::new(1).await;
    world.discover(&[0], None);
    world.wait_for("it is up", |all| is_up(all, 0, 2)).await;
    let before: BTreeSet<String> = world
        .shared
        .samples
        .borrow()
        .iter()
        .map(|(series, ..)| series.clone())
        .collect();
    world.reload("a", r#"job_name = "other""#).await;
    world
        .wait_for("it is up under another name", |all| {
            all.iter().any(|(series, ..)| {
                series.contains("__name__=\"up\"") && series.contains("job=\"other\"")
            })
        })
        .await;
    world
        .wait_for("eight series end", |all| ended(all, 0).count() >= 8)
        .await;
    assert_eq!((world.ended(0), before.len()), (before, 8));

    world.reload("b", r#"job_name = "other""#).await;
    let mut elsewhere = world.shared.elsewhere.subscribe();
    let reached = elsewhere.wait_for(|all| is_up(all, 0, 3));
    tokio::time::timeout(PATIENCE, reached)
        .await
        .expect("the new receiver gets samples")
        .unwrap();
    world.stop().await;
    let (first, second) = (
        world.shared.samples.borrow(),
        world.shared.elsewhere.borrow(),
    );
    let last_ms = first.iter().map(|(_, time_ms, _)| *time_ms).max();
    assert!(
        second
            .iter()
            .all(|(_, time_ms, _)| Some(*time_ms) > last_ms),
        "no slot goes to both"
    );
    assert_eq!(world.ended(0).len(), 8, "and no series ends for it");
}

#[tokio::test]
async fn a_change_of_excluded_labels_ends_only_the_series_of_a_target_that_it_merges_with_another()
{
    let mut world = World::new(1).await;
    let mut twin = world.targets.target(0);
    twin.0.insert("instance".to_owned(), "target-1".to_owned());
    world.discover(&[0], Some(twin));
    world
        .wait_for("both are up", |all| is_up(all, 0, 2) && is_up(all, 1, 2))
        .await;
    world
        .reload(
            "a",
            "clustering {\nenabled = false\nexcluded_labels = [\"instance\"]\n}",
        )
        .await;
    let seen = world.shared.samples.borrow().len();
    let goes_on = |all: &[Seen]| (0..2).find(|target| is_up(&all[seen..], *target, 4));
    world
        .wait_for("one goes on", |all| goes_on(all).is_some())
        .await;
    let kept = goes_on(&world.shared.samples.borrow()).unwrap();
    world
        .wait_for("the other ends", |all| ended(all, 1 - kept).count() >= 8)
        .await;

    world.reload("a", "").await;
    let seen = world.shared.samples.borrow().len();
    let are_up = |all: &[Seen]| (0..2).all(|target| is_up(&all[seen..], target, 3));
    world.wait_for("both are up again", are_up).await;
    assert_eq!(world.ended(kept), BTreeSet::new());
    world.stop().await;
}

#[tokio::test]
async fn the_series_of_a_block_that_a_reload_removes_end() {
    let mut world = World::new(2).await;
    world.discover(&[0, 1], None);
    world
        .wait_for("both are up", |all| is_up(all, 0, 2) && is_up(all, 1, 2))
        .await;
    let before: BTreeSet<String> = world
        .shared
        .samples
        .borrow()
        .iter()
        .map(|(series, ..)| series.clone())
        .collect();
    let without = configuration("a", "")
        .split("prometheus.scrape")
        .next()
        .unwrap()
        .to_owned();
    std::fs::write(world.folder.path().join("main.alloy"), without).unwrap();
    world.graph.reload().await.unwrap();
    assert_eq!(&world.ended(0) | &world.ended(1), before);
    world.stop().await;
}

#[tokio::test]
async fn a_renamed_block_ends_its_series_only_if_their_job_changes() {
    for (job, is_continued) in [("prometheus.scrape.a", true), ("another", false)] {
        let mut world = World::new(1).await;
        world.discover(&[0], None);
        world.wait_for("it is up", |all| is_up(all, 0, 2)).await;
        let renamed = configuration("a", &format!("job_name = {job:?}"))
            .replace("prometheus.scrape \"a\"", "prometheus.scrape \"renamed\"");
        std::fs::write(world.folder.path().join("main.alloy"), renamed).unwrap();
        world.graph.reload().await.unwrap();
        assert_eq!(world.ended(0).is_empty(), is_continued);
        world.stop().await;
    }
}

#[tokio::test]
async fn an_agent_that_stops_ends_no_series() {
    let mut world = World::new(2).await;
    world.discover(&[0, 1], None);
    world
        .wait_for("both are up", |all| is_up(all, 0, 2) && is_up(all, 1, 2))
        .await;
    world.stop().await;
    assert_eq!(
        (world.ended(0), world.ended(1)),
        (BTreeSet::new(), BTreeSet::new())
    );
}

#[tokio::test]
async fn a_target_that_cannot_be_one_is_left_out_and_shows_in_the_health() {
    let mut world = World::new(1).await;
    world.discover(
        &[0],
        Some(Target(BTreeMap::from([("job".to_owned(), "x".to_owned())]))),
    );
    world
        .wait_for("the good one is up", |all| is_up(all, 0, 1))
        .await;
    let unhealthy = world.graph.unhealthy();
    let reason = "1 targets cannot be scraped; the first: target : has no label __address__";
    assert_eq!(
        unhealthy,
        [("prometheus.scrape.a".to_owned(), reason.to_owned())]
    );
    world.discover(&[], None);
    world
        .wait_for("the good one ends", |all| ended(all, 0).count() >= 8)
        .await;
    assert_eq!(world.graph.unhealthy(), []);
    world.stop().await;
}

#[tokio::test]
async fn a_target_is_scraped_as_often_as_its_labels_say() {
    let mut world = World::new(2).await;
    let mut rare = world.targets.target(1);
    rare.0
        .insert("__scrape_interval__".to_owned(), "1y".to_owned());
    let mut wrong = world.targets.target(1);
    wrong
        .0
        .insert("__scrape_timeout__".to_owned(), "1h".to_owned());
    world.discover(&[0], Some(rare));
    world
        .wait_for("the other one is up", |all| is_up(all, 0, 4))
        .await;
    assert!(
        !is_up(&world.shared.samples.borrow(), 1, 1),
        "its slot is within a year"
    );
    world.discover(&[0], Some(wrong));
    let unhealthy = || {
        world
            .graph
            .unhealthy()
            .into_iter()
            .map(|(_, reason)| reason)
            .collect::<String>()
    };
    world
        .wait_for("a wrong label is said", |_| {
            unhealthy().contains("invalid __scrape_timeout__ 3600s")
        })
        .await;
    world.stop().await;
}

#[tokio::test]
async fn failures_are_counted() {
    let mut world = World::new(2).await;
    world.targets.behave(0, Behaviour::Status(500));
    world.discover(&[0, 1], None);
    world
        .wait_for("the good one is up", |all| is_up(all, 1, 3))
        .await;
    world.stop().await;
    let mut page = Page::default();
    world.graph.collect(&mut page);
    let page = page.render();
    let value = |name: &str| -> usize {
        let line = page
            .lines()
            .find(|line| line.starts_with(&format!("{name}{{")))
            .expect(name);
        line.rsplit(' ').next().unwrap().parse().unwrap()
    };
    let failures = value("alloy_scrape_failures_total");
    assert!(
        failures >= 1 && value("alloy_scrape_pages_total") >= 3,
        "{page}"
    );
    assert_eq!(world.ownership.list(&Default::default()).len(), 2);
}

#[test]
fn native_histograms_need_the_protocol_that_has_them() {
    use alloy_config::syntax::{Sources, ast::Statement, parse};
    use alloy_config::{Scope, decode_block};
    use alloy_formats::{Escaping, Histograms, Protocol, accept_header};

    let decode = |inside: &str| {
        let mut sources = Sources::default();
        let text =
            format!("prometheus.scrape \"a\" {{\ntargets = []\nforward_to = []\n{inside}\n}}");
        let id = sources.add("main.alloy", text);
        let (file, _) = parse(&sources, id);
        let Statement::Block(block) = &file.statements[0] else {
            panic!("it is a block")
        };
        decode_block::<Arguments>(block, &Scope::default())
            .map(|arguments| arguments.options.settings)
            .map(|settings| (settings.accept, settings.policy.histograms))
            .map_err(|diagnostics| diagnostics.render(&sources))
    };
    let asks = |protocols: &[Protocol]| accept_header(protocols, Escaping::default());
    let (default, all) = (asks(&Protocol::DEFAULT), asks(&Protocol::ALL));
    assert_eq!(decode(""), Ok((default.clone(), Histograms::Classic)));
    let (native, classic) = (
        "scrape_native_histograms = true",
        "scrape_classic_histograms = true",
    );
    assert_eq!(decode(native), Ok((all.clone(), Histograms::Native)));
    assert_eq!(
        decode(&format!("{native}\n{classic}")),
        Ok((all.clone(), Histograms::Both))
    );
    assert_eq!(decode(classic), Ok((default, Histograms::Classic)));
    let protobuf = "enable_protobuf_negotiation = true";
    assert_eq!(
        decode(protobuf),
        Ok((all.clone(), Histograms::Both)),
        "no endpoint loses what it has"
    );
    assert_eq!(
        decode(&format!("{protobuf}\n{native}")),
        Ok((all.clone(), Histograms::Native))
    );
    let no_native = format!("{protobuf}\nscrape_native_histograms = false");
    assert_eq!(decode(&no_native), Ok((all.clone(), Histograms::Classic)));
    let utf8 = decode("metric_name_validation_scheme = \"utf8\"")
        .unwrap()
        .0;
    assert_eq!(
        utf8,
        accept_header(&Protocol::DEFAULT, Escaping::AllowUtf8),
        "names need no escaping"
    );
    let only_text = "scrape_protocols = [\"PrometheusText0.0.4\"]";
    for (inside, expected) in [
        (
            format!("{native}\n{only_text}"),
            "needs \"PrometheusProto\"",
        ),
        (
            format!("enable_protobuf_negotiation = true\n{only_text}"),
            "only one of them can be set",
        ),
        (
            "scrape_protocols = [\"Text\"]".to_owned(),
            "\"Text\" is not supported here",
        ),
    ] {
        assert!(decode(&inside).unwrap_err().contains(expected), "{inside}");
    }
}

#[tokio::test]
async fn a_target_that_is_removed_while_the_receivers_refuse_gets_its_markers_later() {
    let mut world = World::new(1).await;
    world.discover(&[0], None);
    world.wait_for("it is up", |all| is_up(all, 0, 1)).await;
    let refused = world.shared.refused_markers.clone();
    *refused.lock().unwrap() = Some(0);
    world.discover(&[], None);
    let is_refused = || *refused.lock().unwrap() > Some(0);
    alloy_testing::wait::until_async("the markers are refused", [], is_refused).await;
    *refused.lock().unwrap() = None;
    world
        .wait_for("eight series end", |all| ended(all, 0).count() >= 8)
        .await;
    world.stop().await;
}

#[tokio::test]
async fn a_target_that_is_listed_twice_is_scraped_once_in_the_slots_of_the_lower_key() {
    for default in [
        ("__scheme__", "http"),
        ("__tmp_unused", "a"),
        ("job", "prometheus.scrape.a"),
    ] {
        let mut world = World::new(1).await;
        let (plain, mut twin) = (world.targets.target(0), world.targets.target(0));
        twin.0.insert(default.0.to_owned(), default.1.to_owned());
        let lower = plain.key_without(&[]).min(twin.key_without(&[]));
        world.discover(&[0], Some(twin));
        world.wait_for("it is up", |all| is_up(all, 0, 4)).await;
        world.stop().await;
        let samples = world.shared.samples.borrow();
        let slots = alloy_scraping::Slots::new(lower, 250);
        let up = samples
            .iter()
            .filter(|seen| seen.0.contains("__name__=\"up\""));
        let taken: Vec<i64> = up.map(|seen| slots.last(seen.1)).collect();
        assert!(
            taken.is_sorted_by(|earlier, later| earlier < later),
            "{default:?}: {taken:?}"
        );
    }
}
