//! With and without the caches of scraping and relabeling, the samples are the same. Twin targets share their pages,
//! while series, policies, clocks and receivers change at random. `CACHE_SEED` sets the first seed.

use std::net::SocketAddr;
use std::sync::Mutex;

use http::{Request, Response};
use hyper::body::Incoming;

use super::*;
use crate::{LabelPolicy, TimestampPolicy};
use alloy_config::Decode;
use alloy_formats::telemetry::Labels;
use alloy_relabel::{CacheLimit, Relabeler, Rules};
use alloy_testing::Random;
use alloy_testing::server::{Body, Handler, HangUp, Server, answer};

const HOUR_MS: i64 = 3_600_000;

/// The next answer of every target. `None`: an error.
#[derive(Default)]
struct NextPage(Mutex<Option<String>>);

impl Handler for NextPage {
    async fn handle(&self, _: SocketAddr, _: Request<Incoming>) -> Result<Response<Body>, HangUp> {
        Ok(self.0.lock().unwrap().clone().map_or_else(|| answer(500, ""), |page| answer(200, page)))
    }
}

/// Keeps the last batch without reading its labels.
#[derive(Default)]
struct LastBatch(Mutex<SampleBatch>);

#[async_trait]
impl Consumer<SampleBatch> for LastBatch {
    async fn consume(&self, batch: &SampleBatch) -> Result<(), ConsumeError> {
        *self.0.lock().unwrap() = batch.clone();
        Ok(())
    }
}

struct RuleBlocks(Rules);

impl Decode for RuleBlocks {
    fn decode(body: &mut alloy_config::Body<'_>) -> Self {
        RuleBlocks(Rules::read(body, "rule"))
    }
}

/// A target that is scraped twice: with the caches, and without them.
struct Twin {
    scrapers: [TargetScraper; 2],
    /// The series on its page, one bit for each.
    series: u64,
    /// The time by which its clock is ahead.
    ahead_ms: i64,
}

impl Twin {
    fn page(&self, random: &mut Random, seed: u64, time_ms: i64) -> String {
        let line = |number: u64| {
            let time = if number.is_multiple_of(3) {
                format!(" {}", time_ms + self.ahead_ms)
            } else {
                String::new()
            };
            let job = if number == 4 { ",job=\"page\"" } else { "" };
            format!(
                "# TYPE m{number} gauge\nm{number}{{seed=\"{seed}\"{job}}} {}{time}\n",
                random.below(1000)
            )
        };
        (0..8).filter(|number| self.series & 1 << number != 0).map(line).collect()
    }

    /// Starts the target again with other settings, as a reload does.
    fn reload(&mut self, random: &mut Random) {
        let mut settings = Settings::clone(&self.scrapers[0].settings);
        settings.extra_metrics = random.below(4) == 0;
        settings.policy = Policy {
            labels: random.pick(&[LabelPolicy::Target, LabelPolicy::Page]),
            timestamps: random.pick(&[TimestampPolicy::Slot, TimestampPolicy::Page]),
            tracks_timestamps: random.below(2) == 0,
            metadata: random.below(2) == 0,
            sample_limit: random.pick(&[0, 0, 0, 7]),
            ..Policy::default()
        };
        for scraper in &mut self.scrapers {
            let before = std::mem::replace(&mut scraper.settings, Arc::new(settings.clone()));
            scraper.read_before.get_or_insert((scraper.spec.clone(), before));
            scraper.known_series = KnownSeries::default();
        }
    }
}

/// Returns everything in a batch, except the duration of the scrape.
fn content(batch: &SampleBatch) -> (u64, u64, Vec<String>, String) {
    let samples =
        batch.iter().filter(|sample| sample.labels.get("__name__") != Some("scrape_duration_seconds"));
    let samples = samples.map(|one| format!("{} {} {:x}", one.labels, one.timestamp_ms, one.value.to_bits()));
    (batch.lane(), batch.source(), samples.collect(), format!("{:?}", batch.metadata()))
}

/// Runs one random history. Returns the number of batches that came from the caches.
async fn check(seed: u64, server: &Server<NextPage>, settings: &Settings) -> usize {
    let (random, last) = (&mut Random::new(seed), Arc::new(LastBatch::default()));
    let fetcher = Fetcher::new(HttpClient::new(&settings.http));
    let mut twins = [0, 1, 2].map(|number: usize| {
        // Two of them have the same labels, and so the same lane.
        let labels = [
            ("__address__", server.address().to_string()),
            ("__param_twin", number.to_string()),
            ("instance", (number / 2).to_string()),
        ];
        let target = alloy_component::Target(labels.map(|(name, value)| (name.to_owned(), value)).into());
        let spec = Arc::new(Spec::new(&target, &common(Vec::new(), "test")).unwrap());
        let scrapers = [0, 1].map(|_| {
            let (settings, receivers) = (Arc::new(settings.clone()), Fanout::new(vec![last.clone()]));
            TargetScraper::new(spec.clone(), settings, fetcher.clone(), receivers, Arc::default())
        });
        Twin { scrapers, series: 0xff, ahead_ms: random.pick(&[-5000, HOUR_MS]) }
    });
    twins.iter_mut().for_each(|twin| twin.reload(random));
    let relabeler = |dropped: u64| {
        let rule =
            format!("rule {{\naction = \"drop\"\nsource_labels = [\"__name__\"]\nregex = \"m{dropped}\"\n}}");
        let RuleBlocks(rules) = alloy_testing::otlp::decode(&rule).unwrap();
        Arc::new(Relabeler::new(rules, Labels::new([("added", "1")]), CacheLimit::Entries(10)))
    };
    let (mut dropped, mut cached_rules) = (0, relabeler(0));
    let (mut time_ms, mut hits, stop) = (1000 * HOUR_MS, 0, CancellationToken::new());
    for step in 0..150 {
        let twin = &mut twins[step % 3];
        time_ms += 1000;
        match random.below(60) {
            0 | 1 => twin.series ^= 1 << random.below(8),
            2 => twin.series = 0xff,
            3 | 4 => twin.ahead_ms = random.pick(&[-5000, 0, 0, HOUR_MS, -HOUR_MS]),
            5 | 6 => twin.reload(random),
            7 => time_ms += random.pick(&[-HOUR_MS, -60_000, HOUR_MS]),
            8 => {
                dropped = random.below(8);
                cached_rules = relabeler(dropped);
            }
            _ => {}
        }
        *server.handler().0.lock().unwrap() =
            (random.below(40) > 0).then(|| twin.page(random, seed, time_ms));
        twin.scrapers[1].known_series = KnownSeries::off();
        let mut batches = Vec::new();
        for scraper in &mut twin.scrapers {
            assert!(scraper.scrape(time_ms, &stop).await.is_ok());
            batches.push(std::mem::take(&mut *last.0.lock().unwrap()));
        }
        assert!(batches[1].series_id().is_none());
        let relabeled = cached_rules.relabel_known(&batches[0], Instant::now());
        hits += usize::from(relabeled.points().is_some());
        // A target that learns that its labels were read stops using the cache for a while.
        let has_noticed = random.below(10) == 0;
        assert_eq!(content(&batches[0]), content(&batches[1]), "seed {seed}, step {step}");
        let expected = relabeler(dropped).relabel(&batches[1], Instant::now());
        assert_eq!(content(&relabeled), content(&expected), "seed {seed}, step {step}");
        if !has_noticed {
            twin.scrapers[0].known_series.forget_reading();
        }
    }
    hits
}

#[tokio::test]
async fn samples_are_the_same_with_and_without_the_caches() {
    let server = Server::start(([127, 0, 0, 1], 0).into(), Arc::new(NextPage::default())).await.unwrap();
    let settings = Settings { fallback: Some(Protocol::PrometheusText0_0_4), ..World::new().await.settings };
    let first = std::env::var("CACHE_SEED").map_or(0, |seed| seed.parse().expect("a number"));
    let mut hits = 0;
    for seed in first..first + 12 {
        hits += check(seed, &server, &settings).await;
    }
    assert!(hits > 200, "only {hits} of 1,800 batches came from the caches");
}
