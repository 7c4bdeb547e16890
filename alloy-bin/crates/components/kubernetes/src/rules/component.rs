//! The component. The cluster gives its one key to one member, which compares the resources with the ruler.

use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use async_trait::async_trait;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::authorship::Authorship;
use super::round::{Round, RoundResult};
use super::settings::{Product, Settings};
use alloy_component::{Component, Context, ExportType};
use alloy_config::{Body, Decode};
use alloy_formats::telemetry::{Histogram, Page, write_metrics};
use alloy_kube_client::{Api, Backoff};
use alloy_ownership::{Keeper, Shard, Sharing, Turn};
use alloy_system::{BoxFuture, with_asked_pause};

/// The time during which changes are collected for one round.
const COLLECT: Duration = Duration::from_secs(1);

/// A kind of ruler. Each kind has its own component.
pub trait Ruler: Send + Sync + 'static {
    /// The name of the component.
    const NAME: &'static str;
    /// The product that the ruler belongs to.
    const PRODUCT: Product;
}

/// The arguments of a component.
pub struct Arguments<R>(Arc<Settings>, PhantomData<R>);

impl<R: Ruler> Decode for Arguments<R> {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments(Arc::new(Settings::read(body, R::PRODUCT)), PhantomData)
    }
}

/// The component for a kind of ruler.
pub struct Rules<R>(Worker, PhantomData<R>);

#[async_trait]
impl<R: Ruler> Component for Rules<R> {
    const NAME: &str = R::NAME;
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments<R>;

    fn build(arguments: Arguments<R>, context: Context) -> anyhow::Result<Self> {
        Ok(Rules(Worker::new(arguments.0, context)?, PhantomData))
    }

    async fn run(&self, stop: CancellationToken) {
        self.0.run(stop).await;
    }

    fn update(&self, arguments: Arguments<R>) -> anyhow::Result<()> {
        Api::shared(&arguments.0.access)?;
        self.0.settings.send_replace(arguments.0);
        self.0.updates.fetch_add(1, Relaxed);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.0.collect(page, R::PRODUCT);
    }
}

/// The part of the component that is the same for all rulers.
struct Worker {
    context: Context,
    key: u64,
    settings: watch::Sender<Arc<Settings>>,
    authorship: tokio::sync::Mutex<Authorship>,
    is_owner: AtomicBool,
    updates: AtomicU64,
    rounds: AtomicU64,
    failures: AtomicU64,
    request_seconds: Histogram,
}

impl Worker {
    fn new(settings: Arc<Settings>, context: Context) -> anyhow::Result<Self> {
        Api::shared(&settings.access)?;
        Ok(Worker {
            key: twox_hash::XxHash64::oneshot(0, context.id.as_bytes()),
            context,
            settings: watch::Sender::new(settings),
            authorship: tokio::sync::Mutex::default(),
            is_owner: AtomicBool::new(false),
            updates: AtomicU64::new(0),
            rounds: AtomicU64::new(0),
            failures: AtomicU64::new(0),
            request_seconds: Histogram::new(Histogram::SECONDS),
        })
    }

    /// Works whenever this member has the key.
    fn run(&self, stop: CancellationToken) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let shard = self
                .context
                .ownership
                .shard(&self.context.id, Sharing::Clustered);
            shard.set_keys(vec![(self.key, "rules".to_owned())]);
            let keeper = shard.keeper();
            let mut settings = self.settings.subscribe();
            loop {
                let now = settings.borrow_and_update().clone();
                let turn = tokio::select! {
                    biased;
                    () = stop.cancelled() => break,
                    turn = shard.next() => turn,
                    _ = settings.changed() => continue,
                    () = self.follow(&now, &keeper), if self.is_owner.load(Relaxed) => continue,
                };
                self.handle_turn(&shard, &turn);
            }
            if self.is_owner.swap(false, Relaxed) {
                shard.stopped(self.key, None);
            }
        })
    }

    fn handle_turn(&self, shard: &Shard, turn: &Turn) {
        match turn {
            Turn::Start { .. } => self.is_owner.store(true, Relaxed),
            Turn::Stop { key } => {
                self.is_owner.store(false, Relaxed);
                self.context.health.ok();
                shard.stopped(*key, None);
            }
            Turn::Try { .. } => {}
        }
    }

    async fn follow(&self, settings: &Settings, keeper: &Keeper) {
        let mut backoff = Backoff::default();
        loop {
            backoff.wait().await;
            let round = std::pin::pin!(self.compare_and_wait(settings, keeper));
            let (result, asked) = with_asked_pause(round).await;
            match result {
                Ok(()) => backoff.reset(),
                Err(error) => {
                    self.report(format!("{error:#}"));
                    backoff.fail();
                    backoff.extend(asked);
                }
            }
        }
    }

    /// Runs a round, and waits until the next one is due.
    async fn compare_and_wait(&self, settings: &Settings, keeper: &Keeper) -> anyhow::Result<()> {
        self.rounds.fetch_add(1, Relaxed);
        let (api, started) = (Api::shared(&settings.access)?, Instant::now());
        let may_write = || keeper.may_act(self.key);
        let round = Round::new(settings, &may_write, &self.request_seconds);
        let RoundResult {
            versions,
            problems,
            has_made_room,
        } = round.run(&api, &mut *self.authorship.lock().await).await?;
        let took = started.elapsed();
        if has_made_room {
            tokio::time::sleep(COLLECT).await;
            return Ok(());
        }
        let mut changes = versions.watch(&api).await?;
        match problems.first() {
            None => self.context.health.ok(),
            Some(first) => self.report(format!("{} problems with rules: {first}", problems.len())),
        }
        if tokio::time::timeout(settings.interval, changes.next())
            .await
            .is_ok()
        {
            // While resources keep changing, rounds take at most half of the time.
            tokio::time::sleep(COLLECT.max(took).min(settings.interval)).await;
        }
        Ok(())
    }

    fn report(&self, error: String) {
        self.failures.fetch_add(1, Relaxed);
        let Context { id, health, .. } = &self.context;
        if health.trouble().as_ref() != Some(&error) {
            tracing::error!(
                component_id = &**id,
                error,
                "cannot update all rules, the ruler keeps the last ones"
            );
        }
        health.unhealthy(error);
    }

    fn collect(&self, page: &mut Page, product: Product) {
        let [updates, rounds, failures, seconds] = match product {
            Product::Mimir => [
                "mimir_rules_config_updates_total",
                "mimir_rules_events_total",
                "mimir_rules_events_failed_total",
                "mimir_rules_mimir_client_request_duration_seconds",
            ],
            Product::Loki => [
                "loki_rules_config_updates_total",
                "loki_rules_events_total",
                "loki_rules_events_failed_total",
                "loki_rules_client_request_duration_seconds",
            ],
        };
        write_metrics! { page,
            /// 1 if this member copies the rules to the ruler.
            gauge("alloy_rules_owner") = self.is_owner,
            /// Changes of the component's arguments.
            counter(updates) = self.updates,
            /// Comparisons of the resources with the ruler.
            counter(rounds) = self.rounds,
            /// Comparisons after which the ruler may have other rules than the resources.
            counter(failures) = self.failures,
            /// Duration of requests to the ruler.
            histogram(seconds) = self.request_seconds,
        }
    }
}
