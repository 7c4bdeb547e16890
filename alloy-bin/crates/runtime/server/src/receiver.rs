//! The shell of the components to which senders push data over HTTP. The shell has the port, the
//! reload, the limits, the health and the metrics of requests; a [`PushApi`] adds routes and formats.
//!
//! After a 2xx, the consumers have accepted the data. After a 5xx, the sender has to keep it.

use std::num::NonZero;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};

use async_trait::async_trait;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::IntoResponse;
use axum::routing::{MethodRouter, post};
use bytes::Bytes;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use twox_hash::XxHash64;

use super::{
    HttpBlock, Listen, Listener, Port, Protection, Refusal, RequestLimits, RequestMetrics,
};
use alloy_component::{Component, ConsumeError, Context, Current, ExportType, Fanout, Health};
use alloy_config::Decode;
use alloy_formats::telemetry::{Collect, Page};
use alloy_system::memory::Reservation;

/// The number of batches that can be forwarded at the same time. A series or stream always has the
/// same lane, which keeps it in order.
const LANES: usize = 8;

/// The number of requests that can be processed at the same time.
static PROCESSORS: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, NonZero::get));

/// The protocol of a push receiver, with its metrics and other state that lasts over reloads.
pub trait PushApi: Collect + Default + 'static {
    /// The component's name in the configuration.
    const NAME: &'static str;
    /// The first words of the names of the [`RequestMetrics`].
    const METRICS_PREFIX: &'static str;
    /// The type of the decoded block.
    type Arguments: Decode + Send + 'static;
    /// The settings that result from the arguments.
    type Settings: Send + Sync + 'static;

    /// Converts the arguments of the component with this id.
    fn configure(arguments: Self::Arguments, id: &str) -> PushConfig<Self::Settings>;

    /// Returns the routes. Those that take data are made by [`push_route`].
    fn routes() -> Router<Arc<Intake<Self>>>;

    /// Writes the metrics that depend on the settings.
    fn collect_settings(&self, _settings: &Self::Settings, _page: &mut Page) {}
}

/// The configuration of a push receiver.
pub struct PushConfig<S> {
    listen: Listen,
    protection: HttpBlock,
    limits: RequestLimits,
    settings: S,
}

impl<S> PushConfig<S> {
    /// Joins the settings of the shell and those of the protocol.
    pub fn new(listen: Listen, protection: HttpBlock, limits: RequestLimits, settings: S) -> Self {
        PushConfig {
            listen,
            protection,
            limits,
            settings,
        }
    }
}

/// The component of a [`PushApi`].
pub struct PushReceiver<A: PushApi> {
    id: Arc<str>,
    port: Port,
    intake: Arc<Intake<A>>,
}

impl<A: PushApi> PushReceiver<A> {
    /// Creates the component without opening its port.
    pub fn new(arguments: A::Arguments, id: Arc<str>, health: Health) -> anyhow::Result<Self> {
        let PushConfig {
            listen,
            protection,
            limits,
            settings,
        } = A::configure(arguments, &id);
        let port = Port::new(
            id.clone(),
            health.clone(),
            listen,
            Protection::new(protection)?,
        );
        let intake = Intake {
            api: A::default(),
            current: Current::new((limits, settings)),
            health,
            turns: Default::default(),
            lanes: std::array::from_fn(|index| XxHash64::oneshot(index as u64, id.as_bytes())),
            requests: RequestMetrics::default(),
        };
        Ok(PushReceiver {
            id,
            port,
            intake: Arc::new(intake),
        })
    }

    /// Returns the routes, which answer requests without a port.
    pub fn router(&self) -> Router {
        A::routes().with_state(self.intake.clone())
    }

    /// Serves requests on a port that is open already.
    pub async fn serve_on(&self, listener: Listener, stop: CancellationToken) {
        self.port.serve_on(listener, self.router(), stop).await;
    }
}

#[async_trait]
impl<A: PushApi> Component for PushReceiver<A> {
    const NAME: &'static str = A::NAME;
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = A::Arguments;

    fn build(arguments: A::Arguments, context: Context) -> anyhow::Result<Self> {
        PushReceiver::new(arguments, context.id, context.health)
    }

    async fn run(&self, stop: CancellationToken) {
        self.port.serve(self.router(), stop).await;
    }

    fn update(&self, arguments: A::Arguments) -> anyhow::Result<()> {
        let PushConfig {
            listen,
            protection,
            limits,
            settings,
        } = A::configure(arguments, &self.id);
        self.port.update(&listen, Protection::new(protection)?)?;
        self.intake.current.set((limits, settings));
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.intake.requests.collect(page, A::METRICS_PREFIX);
        self.intake.api.collect(page);
        self.intake
            .api
            .collect_settings(self.intake.push().settings(), page);
    }
}

/// The state that the requests of a push receiver share.
pub struct Intake<A: PushApi> {
    api: A,
    current: Current<(RequestLimits, A::Settings)>,
    health: Health,
    /// A lock for each lane, which is held while a batch of the lane is forwarded.
    turns: [Mutex<()>; LANES],
    lanes: [u64; LANES],
    requests: RequestMetrics,
}

impl<A: PushApi> Intake<A> {
    /// Begins a request with the current settings.
    pub fn push(self: &Arc<Self>) -> Arc<Push<A>> {
        Arc::new(Push {
            intake: self.clone(),
            current: self.current.get(),
        })
    }
}

/// Returns a route for POST requests, whose answers are measured.
pub fn push_route<A, F>(answer: fn(Arc<Push<A>>, Request) -> F) -> MethodRouter<Arc<Intake<A>>>
where
    A: PushApi,
    F: Future<Output: IntoResponse> + Send + 'static,
{
    post(
        move |State(intake): State<Arc<Intake<A>>>, request: Request| async move {
            let answer = async { answer(intake.push(), request).await.into_response() };
            intake.requests.measure(answer).await
        },
    )
}

/// One request's view of its receiver. A reload does not change it.
pub struct Push<A: PushApi> {
    intake: Arc<Intake<A>>,
    current: Arc<(RequestLimits, A::Settings)>,
}

impl<A: PushApi> Push<A> {
    /// Returns the state of the protocol.
    pub fn api(&self) -> &A {
        &self.intake.api
    }

    /// Returns the limits, which read and decompress the body.
    pub fn limits(&self) -> &RequestLimits {
        &self.current.0
    }

    /// Returns the settings of the protocol.
    pub fn settings(&self) -> &A::Settings {
        &self.current.1
    }

    /// Returns the lanes of the component's batches.
    pub fn lanes(&self) -> &[u64] {
        &self.intake.lanes
    }

    /// Reads a body, decodes it and forwards the result, within the memory budget and the timeouts.
    ///
    /// `decode` adds to the reservation before it allocates, and also what consumers need for its result. It may be called
    /// more than once, as [`Reservation::decode`] describes. `forward` also gets the size of the body as it came.
    pub async fn take<D, T, F: Future<Output = Result<T, Refusal>>>(
        &self,
        body: Body,
        mut decode: impl FnMut(Bytes, &mut Reservation) -> Result<D, Refusal>,
        forward: impl FnOnce(D, usize) -> F,
    ) -> Result<T, Refusal> {
        let (body, mut memory) = self.limits().receive(body).await?;
        let work = async {
            let decoded = memory.decode(|memory| decode(body.clone(), memory)).await?;
            memory.process(forward(decoded, body.len())).await
        };
        self.limits().in_time(work).await
    }

    /// Forwards batches of different lanes. `describe` returns the lane of a batch and the number of its items, which is added
    /// to `forwarded`.
    ///
    /// If the first batch is refused, the request is refused and nothing was accepted. The others are
    /// offered until they are accepted: after a refusal, the sender would send the first one again.
    pub async fn forward<B: Sync + 'static>(
        &self,
        next: &Fanout<B>,
        batches: &[B],
        describe: fn(&B) -> (u64, usize),
        forwarded: &AtomicU64,
    ) -> Result<(), Refusal> {
        // Batches that go together take one write of a WAL. But they hold all their lanes, so each request that can run at
        // the same time has to find others.
        let parts = match next.takes_all_or_none() {
            true => self.intake.requests.in_flight().clamp(1, *PROCESSORS),
            false => LANES,
        };
        let parts = batches.chunks(batches.len().div_ceil(parts).max(1));
        for (place, part) in parts.enumerate() {
            let mut turns = Vec::with_capacity(part.len());
            // IMPORTANT: all requests lock lanes in the same order.
            for (lane, turn) in self.lanes().iter().zip(&self.intake.turns) {
                if part.iter().any(|batch| describe(batch).0 == *lane) {
                    turns.push(turn.lock().await);
                }
            }
            let taken = if place == 0 {
                next.hand_on_all(part).await
            } else {
                next.complete_all(part).await
            };
            taken.map_err(|error| self.refused(&error))?;
            let items = part.iter().map(|batch| describe(batch).1 as u64);
            forwarded.fetch_add(items.sum(), Relaxed);
        }
        self.accepted();
        Ok(())
    }

    /// Reports that the consumers have accepted the data.
    pub fn accepted(&self) {
        self.intake.health.ok();
    }

    /// Reports that a consumer has refused the data, and asks the sender to repeat it.
    pub fn refused(&self, error: &ConsumeError) -> Refusal {
        self.intake.health.unhealthy(error.to_string());
        Refusal::later(error.to_string())
    }
}
