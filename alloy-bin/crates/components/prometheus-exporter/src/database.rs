//! The parts that the exporters of databases share: the component, the time of a scrape, and the list of its faults.
//!
//! Each scrape opens its own connections. So a restart or a failover needs no handling, and a member whose target has
//! moved holds none. `database/link.rs` has these connections.

#[cfg(any(feature = "postgres", feature = "redis"))]
pub(crate) mod link;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use alloy_component::{Component, Context, Current, ExportType};
use alloy_config::{Decode, Value};
use alloy_formats::telemetry::Page;
use alloy_http::{InMemoryPage, PageFuture, PageRequest, make_in_memory};
use alloy_system::{Condition, Fault};
use anyhow::anyhow;
use async_trait::async_trait;
use http::StatusCode;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::exporter;

/// The header with the scrape's timeout in seconds, and the timeout without it.
const TIMEOUT_HEADER: &str = "x-prometheus-scrape-timeout-seconds";
const TIMEOUT: Duration = Duration::from_secs(10);
/// The time for the page to reach the scraper, as in mysqld_exporter.
const TIMEOUT_OFFSET: Duration = Duration::from_millis(250);
/// The time without a scrape after which faults are no longer listed. Another member may have the target by then.
const FAULTS_AGE_MAX: Duration = Duration::from_secs(300);

/// The name of the step that connects to a server.
pub(crate) const CONNECTION: &str = "connection";

const COLLECTOR_FAILS: Fault = Fault::warning(
    "Collector fails",
    "a collector fails",
    "Correct the cause, such as a missing privilege or extension, or disable the collector.",
);

/// A kind of server, with the arguments of one component.
pub trait Database: Sized + Send + Sync + 'static {
    /// The name of the component.
    const NAME: &'static str;
    /// The label `job` of its target.
    const JOB: &'static str;
    /// The fault that is listed while no connection succeeds.
    const UNREADABLE: Fault;
    /// The decoded block.
    type Arguments: Decode + Send + 'static;

    /// Prepares the scrapes, without connecting.
    fn new(arguments: Self::Arguments) -> anyhow::Result<Self>;

    /// Returns the label `instance`, or `None` for the ID of the component.
    fn instance(&self) -> Option<String>;

    /// Asks the server, and returns by the deadline of the scrape.
    fn read(&self, scrape: &mut Scrape) -> impl Future<Output = ()> + Send;
}

/// The running component.
pub struct Exporter<D> {
    context: Context,
    reader: Arc<Current<Reader<D>>>,
    _page: InMemoryPage,
}

/// The part of the component that new arguments replace.
pub(crate) struct Reader<D> {
    database: D,
    /// The time of the last scrape, and its failed steps by server and name.
    faults: Mutex<(Instant, BTreeMap<Step, Condition>)>,
    /// Requests through the agent's port take turns, so that they cannot use up the server's connections.
    outside: tokio::sync::Mutex<()>,
}

type Step = (String, String);

/// One scrape.
pub struct Scrape {
    pub(crate) page: Page,
    pub(crate) deadline: Deadline,
    /// The steps that have failed, with their reasons.
    pub(crate) failures: Vec<(Step, String)>,
}

/// The end of a scrape, or of one of its steps.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadline {
    pub(crate) end: Instant,
    /// The time that was left at the beginning.
    pub(crate) time: Duration,
}

#[async_trait]
impl<D: Database> Component for Exporter<D> {
    const NAME: &'static str = D::NAME;
    const EXPORTS: &'static [ExportType] = exporter::EXPORTS;
    type Arguments = D::Arguments;

    fn build(arguments: D::Arguments, context: Context) -> anyhow::Result<Self> {
        let reader = Arc::new(Current::new(Reader::<D>::new(arguments)?));
        let current = reader.clone();
        let maker = move |request: PageRequest| -> PageFuture {
            let reader = current.get();
            // A task ends by itself even if nobody waits for the page any more, so that connections are always closed.
            let page = alloy_system::spawn(async move { reader.page(&request).await });
            Box::pin(async move {
                page.await
                    .map_err(|_| (StatusCode::INTERNAL_SERVER_ERROR, String::new()))
            })
        };
        let component = Exporter {
            _page: make_in_memory(&exporter::path(&context.id), Arc::new(maker)),
            context,
            reader,
        };
        component.export();
        Ok(component)
    }

    async fn run(&self, stop: CancellationToken) {
        let tick = FAULTS_AGE_MAX / 5;
        while tokio::time::timeout(tick, stop.cancelled()).await.is_err() {
            self.reader.get().forget_old_faults();
        }
    }

    fn update(&self, arguments: D::Arguments) -> anyhow::Result<()> {
        self.reader.set(Reader::new(arguments)?);
        self.export();
        Ok(())
    }
}

impl<D: Database> Exporter<D> {
    fn export(&self) {
        let id = &self.context.id;
        let instance = self.reader.get().database.instance();
        let target = exporter::target(id, D::NAME, D::JOB, instance.as_deref().unwrap_or(id));
        let targets = Value::array([Value::from(&target)]);
        self.context.exports.set("targets", targets);
    }
}

impl<D: Database> Reader<D> {
    pub(crate) fn new(arguments: D::Arguments) -> anyhow::Result<Self> {
        Ok(Reader {
            database: D::new(arguments)?,
            faults: Mutex::new((Instant::now(), BTreeMap::new())),
            outside: tokio::sync::Mutex::default(),
        })
    }

    /// Returns the page. It is ready before the scrape's timeout, whatever the server does.
    pub(crate) async fn page(&self, request: &PageRequest) -> String {
        let _turn = match request.is_from_outside {
            true => Some(self.outside.lock().await),
            false => None,
        };
        let mut scrape = Scrape {
            page: Page::default(),
            deadline: Deadline::after(time_for(request)),
            failures: Vec::new(),
        };
        self.database.read(&mut scrape).await;
        // A request from outside chooses its timeout, so its failures may say nothing about the server.
        if !request.is_from_outside || !request.headers.contains_key(TIMEOUT_HEADER) {
            self.list_faults(scrape.failures);
        }
        scrape.page.render()
    }

    /// Lists the steps that have failed, and logs those that have recovered.
    fn list_faults(&self, failures: Vec<(Step, String)>) {
        let mut faults = self.faults.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, mut before) = std::mem::replace(&mut *faults, (Instant::now(), BTreeMap::new()));
        let is_unreadable = failures.iter().any(|((_, name), _)| name == CONNECTION);
        for (step, reason) in failures {
            let (server, name) = &step;
            let condition = before.remove(&step).unwrap_or_default();
            let fault = if name == CONNECTION {
                D::UNREADABLE
            } else {
                COLLECTOR_FAILS
            };
            condition.raise(&fault, format_args!("{server}, {name}: {reason}"));
            faults.1.insert(step, condition);
        }
        for (server, collector) in before.into_keys() {
            if collector == CONNECTION {
                tracing::info!(server, "the server can be read again");
            } else if !is_unreadable {
                tracing::info!(server, collector, "a collector succeeds again");
            }
        }
    }

    fn forget_old_faults(&self) {
        let mut faults = self.faults.lock().unwrap_or_else(PoisonError::into_inner);
        if faults.0.elapsed() > FAULTS_AGE_MAX {
            faults.1.clear();
        }
    }
}

impl Scrape {
    /// Notes the outcome of a step, and returns its result.
    pub(crate) fn note<T>(
        &mut self,
        server: &str,
        step: &str,
        outcome: anyhow::Result<T>,
    ) -> Option<T> {
        let failed = |error: &anyhow::Error| {
            let step = (server.to_owned(), step.to_owned());
            self.failures.push((step, format!("{error:#}")));
        };
        outcome.inspect_err(failed).ok()
    }
}

impl Deadline {
    pub(crate) fn after(time: Duration) -> Self {
        let end = Instant::now() + time;
        Deadline { end, time }
    }

    /// Returns the deadline of a step that begins now. If the step hangs, a quarter of the time is left for the others.
    #[cfg(any(feature = "postgres", feature = "redis"))]
    pub(crate) fn of_step(self) -> Self {
        let left = self.end.saturating_duration_since(Instant::now());
        Deadline::after(Duration::from_millis(left.as_millis() as u64 * 3 / 4))
    }

    /// Runs work until the deadline.
    pub(crate) async fn run<T>(
        self,
        work: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let late = |_| Err(anyhow!("no answer within {:?}", self.time));
        timeout_at(self.end, work).await.unwrap_or_else(late)
    }
}

/// Returns the time for a scrape.
fn time_for(request: &PageRequest) -> Duration {
    /// No scrape takes longer, whatever a request asks for.
    const TIMEOUT_MAX: Duration = Duration::from_secs(3600);
    let header = request.headers.get(TIMEOUT_HEADER);
    let seconds = header.and_then(|header| header.to_str().ok()?.parse().ok());
    let timeout = seconds
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
        .filter(|timeout| !timeout.is_zero())
        .map_or(TIMEOUT, |timeout| timeout.min(TIMEOUT_MAX));
    // An offset that leaves no time does not count.
    timeout
        .checked_sub(TIMEOUT_OFFSET)
        .filter(|rest| !rest.is_zero())
        .unwrap_or(timeout)
}
