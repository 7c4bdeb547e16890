//! The command `alloy run`: connects all parts of the agent, and defines the order of start and
//! stop.

use alloy_component::WriterName;
use alloy_formats::telemetry::write_metrics;
use alloy_server::sockets::widest_address;
use std::io;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use tokio::runtime::Handle;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::advertise;
use crate::cli::{MoreFlags, RunFlags};
use crate::first_configuration::FirstConfiguration;
use crate::graph::{Hints, Host, LOOK_EVERY, Settings, watch};
use crate::http_client;
use crate::keeping::Keeping;
use crate::logging::Logs;
use crate::open_files;
use crate::outbox::UnownedLogs;
use crate::ownership::{self, ClusterFlags, Joined, Links};
use crate::readiness;
use crate::server::{self, Divert, Listener};
use crate::service_manager::ServiceManager;
use crate::storage;
use crate::telemetry::{Collect, Page};
use alloy_server::internal::{leave_work_to, refuse_other_sites};
use alloy_system::internal::OwnThread;
use alloy_system::{Fault, finished, inherit, report_panics, set_fault, spawn, supervise};

/// The maximum time that a leaving agent waits for other members to claim its keys. After it, the
/// agent stops anyway.
const HAND_OVER_PATIENCE: Duration = Duration::from_secs(10);

/// The time from a withdrawal to the exit. A restart takes the name back, so the agent first leaves time for a rolling update
/// to stop it in favour of the newer one.
const WITHDRAWN_PATIENCE: Duration = Duration::from_secs(30);

/// The longest wait for a port that is in use. If an agent is killed while it starts a program such as git, that process
/// keeps the port for a moment.
const PORT_PATIENCE: Duration = Duration::from_secs(2);

/// The longest time that a stopping agent waits until its list of losses is saved.
const SAVE_PATIENCE: Duration = Duration::from_secs(1);

/// The interval at which suppressed log lines are reported.
const REPEATS_INTERVAL: Duration = Duration::from_secs(10);

/// The type of a tmpfs in the answer of `statfs`.
const TMPFS_MAGIC: rustix::fs::FsWord = 0x0102_1994;

const IN_MEMORY: Fault = Fault::notice(
    "Storage in memory",
    "--storage.path is on a tmpfs, so undelivered data takes memory, and a restart of the machine loses it",
    "Put the folder on a disk, unless this is intended.",
);

/// Runs the agent until it is asked to stop.
pub fn run(flags: RunFlags) -> anyhow::Result<ExitCode> {
    run_with(flags, MoreFlags::default())
}

pub(crate) fn run_with(flags: RunFlags, more: MoreFlags) -> anyhow::Result<ExitCode> {
    if let Some(bytes) = more.memory_budget {
        alloy_system::memory::Budget::set_shared(bytes);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(serve(flags, more));
    // A hanging disk must not keep the process alive: all important data has been synced by now.
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

async fn serve(mut flags: RunFlags, mut more: MoreFlags) -> anyhow::Result<ExitCode> {
    let mut signals = Signals::new()?;

    // 1. Check everything that can be checked without changing anything.
    flags.left_out.apply();
    let format = more.format.clone().in_cluster(flags.cluster.enabled);
    format.apply(&flags.config)?;
    // The name is a label of the agent's metrics, which the handover must not change.
    let cluster_name = flags.cluster.name.clone();
    more.handover.take_if(|_| flags.cluster.enabled);
    let keeping = Keeping::take_from(&flags, &mut more);
    if let Some(address) = &more.handover {
        more.installation = Some(address.apply(&mut flags.cluster));
    }
    let hostname = hostname();
    let previous = more
        .previous_storage
        .as_ref()
        .filter(|folder| storage::was_used(folder));
    if let Some(previous) = previous {
        flags.storage.clone_from(previous);
    }
    let first = FirstConfiguration::load(&flags, &more, &hostname)?;
    let Settings {
        logging,
        http,
        live_debugging,
    } = first.settings()?;
    let logs = Arc::new(Logs::start(&logging)?);
    report_panics();
    open_files::raise_limit();
    let initial_size = more.initial_size()?;
    let (front, tail) = (
        Arc::new(server::Front::new(http)),
        Arc::new(server::Tail::new(live_debugging)),
    );

    // 2. Open the port and the storage, and join the cluster. The node sees the other members, but owns nothing yet.
    let of = || {
        format!(
            "cannot listen on {} (--server.http.listen-addr)",
            flags.listen
        )
    };
    let http_thread = OwnThread::start("http").context("cannot start the server's thread")?;
    let listen = flags.listen.clone();
    let opening = async move { open_port(&listen).await };
    let listener = finished(http_thread.handle().spawn(inherit(opening)).await).with_context(of)?;
    let address = listener.address()?;
    if let Some(previous) = previous {
        tracing::info!(storage = %previous.display(), "--storage.previous-path has data, so it stays in use");
    }
    let is_first_start = !storage::was_used(&flags.storage);
    if let Some(keeping) = &keeping {
        let _locked = storage::open(&flags.storage)?;
        keeping.take_back(&flags.storage).await;
    }
    // This also checks the format of what was taken back.
    let _locked = storage::open(&flags.storage)?;
    flags.limit_logs(&more)?;
    set_fault(
        &IN_MEMORY,
        is_in_memory(&flags.storage).then(|| flags.storage.display()),
    );
    let (mut cluster, shared_port) = cluster_flags(&flags, &more, address);
    match &more.optional_keys_file {
        // For older agents, the chart can name the file in both flags.
        Some(file) if is_missing(file) => _ = cluster.keys_file.take_if(|named| named == file),
        Some(file) => cluster.keys_file = Some(file.clone()),
        None => {}
    }
    let zone_labels = crate::zones::set_up(&mut cluster, &more).await?;
    let Joined {
        ownership,
        mut member,
        links,
    } = ownership::start(&cluster, &hostname, shared_port).await?;
    member.set_optional_keys(more.optional_keys_file.as_deref(), &flags.storage);
    if let Some(name) = more.installation.as_deref().filter(|name| !name.is_empty()) {
        member.set_installation(name);
    }
    if more.handover.is_some() {
        member.set_handover_only();
    }
    if is_first_start {
        ownership.set_initial_size(initial_size);
        if more.handover.is_none() {
            member.set_newcomer();
        }
    }
    ownership.set_backlog_wait(more.backlog_wait);
    if !more.backlog_copies {
        ownership.turn_off_copies();
    }
    ownership.set_zone_labels(zone_labels);
    if !more.balance {
        ownership.stop_balancing();
    }
    if !cluster.enabled && cluster.node_name.as_deref().is_none_or(str::is_empty) {
        WriterName::set_with_id(&ownership, &flags.storage);
    } else if more.handover.is_none() && !cluster_name.is_empty() {
        WriterName::set_in_cluster(&ownership, &cluster_name);
    }
    ownership.set_storage_probe(crate::outbox::logs_have_room);
    if ownership.has_cluster() {
        alloy_system::internal::storage_watch::start(flags.storage.clone());
    }

    // 3. Create the components, and the server that shows them.
    let host = Host {
        storage: flags.storage.clone(),
        ownership: ownership.clone(),
        cluster_name,
    };
    let settings = {
        let (logs, front, tail) = (logs.clone(), front.clone(), tail.clone());
        move |settings: Settings| {
            logs.change(&settings.logging);
            front.set(settings.http);
            tail.set(settings.live_debugging);
        }
    };
    let graph = Arc::new(first.build(host, settings).await?);
    if more.staged_rollout {
        graph.stage_rollouts(more.trial_time);
    }
    let unowned_logs = UnownedLogs::new(flags.storage.clone()).with_suspension(graph.suspension());
    let unowned_logs = Arc::new(unowned_logs);
    let support = (!flags.disable_support_bundle).then(|| {
        let recent_log = Box::new(Logs::recent);
        Arc::new(server::Support {
            flags: flags.shown,
            recent_log,
            started: Instant::now(),
        })
    });
    let state = Arc::new(server::State {
        ready: AtomicBool::new(false),
        collectors: vec![
            graph.clone(),
            Arc::new(ownership.clone()),
            Arc::new(BuildInfo),
            Arc::new(server::ProcessMetrics),
            unowned_logs.clone(),
        ],
        components: graph.clone(),
        ownership: ownership.clone(),
        tail,
        support,
        reload: graph.clone(),
        #[cfg(feature = "ui")]
        lag: server::LagHistory::default(),
        pages: http_client::in_memory_page,
    });
    let shown = Arc::downgrade(&state);
    let own_page = Arc::new(move || {
        shown
            .upgrade()
            .map(|state| state.page())
            .unwrap_or_default()
    });
    let _own_page = http_client::serve_in_memory(http_client::OWN_PAGE, own_page);
    let (stop_server, stop_member, stop_graph) = (
        CancellationToken::new(),
        CancellationToken::new(),
        CancellationToken::new(),
    );
    let routes = more.ui_path_prefix.apply(server::router(state.clone()));
    more.allowed_hosts.push(hostname);
    let routes = refuse_other_sites(more.allowed_hosts, routes);
    let mut serving = Some(http_thread.handle().spawn(inherit(listener.serve(
        leave_work_to(Handle::current(), routes),
        front,
        links.map(divert),
        stop_server.clone(),
    ))));
    let mut member = Some(spawn(member.run(stop_member.clone())));
    let mut running = Some(spawn({
        let (graph, stop) = (graph.clone(), stop_graph.clone());
        async move { graph.run(stop).await }
    }));
    let watching = more.watch.then(|| {
        let graph = graph.clone();
        supervise("watching the configuration", move || {
            let graph = graph.clone();
            async move { watch(&graph, LOOK_EVERY, Hints::Kernel).await }
        })
    });

    let looking = supervise("looking for WALs without an endpoint", move || {
        unowned_logs.clone().follow()
    });
    let keeper = keeping.map(|keeping| keeping.start(&flags.storage, &ownership));
    let losses = Arc::new(server::SavedLosses::open(&flags.storage));
    let saving = supervise("saving the list of losses", {
        let (losses, state) = (losses.clone(), state.clone());
        move || {
            let (losses, state) = (losses.clone(), state.clone());
            async move { losses.follow(&state).await }
        }
    });
    let telling = supervise("counting repeated log lines", {
        let logs = logs.clone();
        move || tell_repeats(logs.clone())
    });
    #[cfg(feature = "ui")]
    let lag = supervise("recording the lag of the WALs", {
        let state = state.clone();
        move || {
            let state = state.clone();
            async move { server::LagHistory::follow(&state).await }
        }
    });

    // 4. When discovery has answered, the agent is ready: the node takes its share of the keys.
    let manager = Arc::new(ServiceManager::from_environment());
    let (node, config) = (ownership.me(), flags.config.clone());
    let starting = spawn(readiness::follow(
        state.clone(),
        manager.clone(),
        graph.suspension(),
        move || tracing::info!(%address, node, config = %config.display(), "the agent is running"),
    ));

    // 5. Stop: hand over the keys, stop each component before those it sends to, finish the logs, and leave the cluster.
    let mut withdrawn = std::pin::pin!(async {
        ownership.withdrawal().await;
        tokio::time::sleep(WITHDRAWN_PATIENCE).await;
    });
    let signal = loop {
        let asked = tokio::select! {
            asked = signals.next() => asked,
            () = &mut withdrawn => break None,
            // These tasks own the ports and the components, so only a new process can restart them.
            () = panicked(&mut serving) => anyhow::bail!("the HTTP server has failed; start the agent again"),
            () = panicked(&mut member) => anyhow::bail!("the cluster's task has failed; start the agent again"),
            () = panicked(&mut running) => anyhow::bail!("the graph has failed; start the agent again"),
        };
        match asked {
            Asked::Stop(signal) => break Some(signal),
            Asked::Reload => manager.reloading(graph.reload()).await,
        }
    };
    starting.abort();
    let _ = starting.await;
    watching.iter().for_each(JoinHandle::abort);
    looking.abort();
    #[cfg(feature = "ui")]
    lag.abort();
    tracing::info!(signal, "stopping");
    manager.tell("STOPPING=1");
    state.ready.store(false, Ordering::Relaxed);
    // After an exit of its own, the agent is started again on the same volume.
    let is_ephemeral = more.is_storage_ephemeral && signal.is_some();
    if is_ephemeral {
        ownership.set_storage_ephemeral();
    }
    ownership.begin_leaving(tokio::time::Instant::now() + more.leave_timeout);
    let mut undelivered_records = None;
    let handing_over = async {
        if !ownership.hand_over(HAND_OVER_PATIENCE).await {
            tracing::warn!(patience = ?HAND_OVER_PATIENCE, "the other members have not claimed all targets and files in time; they continue as after a crash");
        }
        let finishing = async {
            stop_graph.cancel();
            ended(running).await;
            ownership.logs_finished().await
        };
        undelivered_records = Some(match keeper.filter(|_| is_ephemeral) {
            Some(keeper) => keeper.leave(finishing).await,
            None => finishing.await,
        });
        ownership.leave().await;
        saving.abort();
        // A hanging disk must not keep the process alive.
        let _ = tokio::time::timeout(SAVE_PATIENCE, losses.save(&state)).await;
    };
    tokio::select! {
        () = handing_over => {}
        signal = signals.stop() => tracing::warn!(signal, "stopping at once"),
    }
    stop_member.cancel();
    stop_server.cancel();
    ended(member).await;
    ended(serving).await;
    telling.abort();
    logs.tell_repeats();
    let storage = flags.storage.display();
    match undelivered_records {
        Some(undelivered_records @ 1..) if is_ephemeral => tracing::error!(
            undelivered_records,
            %storage,
            "stopped; undelivered data is lost when the volume is deleted"
        ),
        Some(undelivered_records @ 1..) => tracing::warn!(
            undelivered_records,
            %storage,
            "stopped; undelivered data stays on the volume until the next start"
        ),
        _ => tracing::info!("stopped"),
    }
    match ownership.withdrawn().filter(|_| signal.is_none()) {
        Some(reason) => {
            anyhow::bail!("{reason}: give each agent its own name, or stop the other one")
        }
        None => Ok(ExitCode::SUCCESS),
    }
}

async fn open_port(address: &str) -> anyhow::Result<Listener> {
    let until = Instant::now() + PORT_PATIENCE;
    let is_in_use = |error: &anyhow::Error| {
        let cause = error.downcast_ref::<io::Error>();
        cause.is_some_and(|cause| cause.kind() == io::ErrorKind::AddrInUse)
    };
    loop {
        match Listener::bind(address).await {
            Err(error) if is_in_use(&error) && Instant::now() < until => {
                tokio::time::sleep(PORT_PATIENCE / 40).await;
            }
            result => return result,
        }
    }
}

fn is_in_memory(folder: &std::path::Path) -> bool {
    rustix::fs::statfs(folder).is_ok_and(|found| found.f_type == TMPFS_MAGIC)
}

async fn tell_repeats(logs: Arc<Logs>) {
    loop {
        tokio::time::sleep(REPEATS_INTERVAL).await;
        logs.tell_repeats();
    }
}

/// Returns when the task has panicked. A task that ends in order is removed.
async fn panicked(task: &mut Option<JoinHandle<()>>) {
    if let Some(running) = task
        && running.await.is_err()
    {
        return;
    }
    *task = None;
    std::future::pending().await
}

async fn ended(task: Option<JoinHandle<()>>) {
    if let Some(task) = task {
        // A panic is reported where it happens.
        let _ = task.await;
    }
}

/// Returns the cluster's flags with the addresses that depend on the machine, and the address at which the cluster shares
/// the port of the HTTP server.
fn cluster_flags(
    flags: &RunFlags,
    more: &MoreFlags,
    http: SocketAddr,
) -> (ClusterFlags, SocketAddr) {
    let mut cluster = flags.cluster.clone().with_storage(&flags.storage);
    let shared = widest_address(&flags.listen)
        .map_or(http, |widest| SocketAddr::new(widest.ip(), http.port()));
    cluster.gossip_listen = cluster
        .gossip_listen
        .map(|own| widest_address(&own.to_string()).unwrap_or(own));
    if cluster.enabled && cluster.advertise_address.is_empty() {
        // With an address to join, the cluster takes the address of the route to it.
        let has_no_route = cluster.join_addresses.iter().all(String::is_empty);
        let listens_everywhere = cluster
            .gossip_listen
            .unwrap_or(shared)
            .ip()
            .is_unspecified();
        let found = match &more.advertise_interfaces[..] {
            [] if has_no_route && listens_everywhere => advertise::usual_address(),
            [] => None,
            interfaces => advertise::address_of(interfaces),
        };
        cluster.advertise_address = found.map(|address| address.to_string()).unwrap_or_default();
    }
    (cluster, shared)
}

/// Returns true if there is no such file. Other errors are left to the code that reads it.
fn is_missing(path: &std::path::Path) -> bool {
    matches!(path.try_exists(), Ok(false))
}

/// Passes connections that begin like a stream between members to the cluster.
fn divert(links: Links) -> Divert {
    let take = move |stream| {
        let links = links.clone();
        spawn(async move { links.accept(stream).await });
    };
    Divert {
        magic: Links::MAGIC,
        take: Arc::new(take),
    }
}

/// The signals that the operating system may send to the agent.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

impl Signals {
    /// Starts to listen for these signals. From now on they no longer end the process.
    fn new() -> anyhow::Result<Self> {
        let listen = |kind| signal(kind).context("cannot listen for signals");
        Ok(Signals {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            hang_up: listen(SignalKind::hangup())?,
        })
    }

    /// Waits for the next request.
    async fn next(&mut self) -> Asked {
        tokio::select! {
            _ = self.terminate.recv() => Asked::Stop("SIGTERM"),
            _ = self.interrupt.recv() => Asked::Stop("SIGINT"),
            _ = self.hang_up.recv() => Asked::Reload,
        }
    }

    /// Waits for a request to stop.
    async fn stop(&mut self) -> &'static str {
        loop {
            if let Asked::Stop(signal) = self.next().await {
                return signal;
            }
        }
    }
}

/// A request from outside.
enum Asked {
    Stop(&'static str),
    Reload,
}

/// Returns the name of the machine; in a pod, the name of the pod.
pub(crate) fn hostname() -> String {
    rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned()
}

/// The metric `alloy_build_info`.
struct BuildInfo;

impl Collect for BuildInfo {
    fn collect(&self, page: &mut Page) {
        write_metrics! { page,
            /// The version of the agent.
            gauge("alloy_build_info", version = env!("CARGO_PKG_VERSION")) = 1.0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_that_is_released_in_a_moment_is_opened() {
        let address = crate::testing::process::free_addresses(1).unwrap()[0];
        let holder = std::net::TcpListener::bind(address).unwrap();
        let text = address.to_string();
        let mut opening = std::pin::pin!(open_port(&text));
        let first_try = tokio::time::timeout(Duration::from_millis(10), &mut opening).await;
        assert!(first_try.is_err(), "it waits");
        drop(holder);
        assert_eq!(opening.await.unwrap().address().unwrap(), address);
    }
}
