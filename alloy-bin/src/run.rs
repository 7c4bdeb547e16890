//! The command `alloy run`: connects all parts of the agent, and defines the order of start and
//! stop.

use alloy_component::WriterName;
use alloy_formats::telemetry::{Collect, Page, write_metrics};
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
use crate::cli::RunFlags;
use crate::first_configuration::FirstConfiguration;
use crate::keeping::Keeping;
use crate::readiness;
use crate::service_manager::ServiceManager;
use alloy_delivery::UnownedLogs;
use alloy_graph::logging::Logs;
use alloy_graph::{Hints, Host, LOOK_EVERY, Settings, watch};
use alloy_ownership::{ClusterFlags, Joined, Links, StartOptions};
use alloy_server::{Divert, Listener, leave_work_to, refuse_other_sites};
use alloy_system::{
    Fault, OwnThread, finished, inherit, open_files, report_panics, set_fault, spawn, storage,
    supervise,
};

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
pub(crate) fn run(flags: RunFlags) -> anyhow::Result<ExitCode> {
    if let Some(bytes) = flags.memory_budget {
        alloy_system::memory::Budget::set_shared(bytes);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(serve(flags));
    // A hanging disk must not keep the process alive: all important data has been synced by now.
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

async fn serve(mut flags: RunFlags) -> anyhow::Result<ExitCode> {
    let mut signals = Signals::new()?;

    // 1. Check everything that can be checked without changing anything.
    flags.left_out.apply();
    let format = flags.format.clone().in_cluster(flags.cluster.enabled);
    format.apply(&flags.config)?;
    // The name is a label of the agent's metrics, which the handover must not change.
    let cluster_name = flags.cluster.name.clone();
    flags.handover.take_if(|_| flags.cluster.enabled);
    let keeping = Keeping::take_from(&mut flags);
    if let Some(address) = &flags.handover {
        flags.installation = Some(address.apply(&mut flags.cluster));
    }
    let hostname = hostname();
    let previous = flags
        .previous_storage
        .as_ref()
        .filter(|folder| storage::was_used(folder));
    if let Some(previous) = previous {
        flags.storage.clone_from(previous);
    }
    let first = FirstConfiguration::load(&flags, &hostname)?;
    let Settings {
        logging,
        http,
        live_debugging,
    } = first.settings()?;
    let logs = Arc::new(Logs::start(&logging)?);
    report_panics();
    open_files::raise_limit();
    let initial_size = flags.initial_size()?;
    let (front, tail) = (
        Arc::new(alloy_server::Front::new(http)),
        Arc::new(alloy_server::Tail::new(live_debugging)),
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
    flags.limit_logs()?;
    set_fault(
        &IN_MEMORY,
        is_in_memory(&flags.storage).then(|| flags.storage.display()),
    );
    let (mut cluster, shared_port) = cluster_flags(&flags, address);
    match &flags.optional_keys_file {
        // For older agents, the chart can name the file in both flags.
        Some(file) if is_missing(file) => _ = cluster.keys_file.take_if(|named| named == file),
        Some(file) => cluster.keys_file = Some(file.clone()),
        None => {}
    }
    let zone_labels = crate::zones::set_up(&mut cluster, &flags).await?;
    let is_unnamed = !cluster.enabled && cluster.node_name.as_deref().is_none_or(str::is_empty);
    let Joined {
        ownership,
        member,
        links,
    } = alloy_ownership::start(StartOptions {
        flags: cluster,
        hostname: hostname.clone(),
        http: shared_port,
        storage: Some(flags.storage.clone()),
        optional_keys_file: flags.optional_keys_file.clone(),
        installation: flags.installation.clone().filter(|name| !name.is_empty()),
        is_handover_only: flags.handover.is_some(),
        // A member whose storage was used before has seen its cluster run.
        initial_size: if is_first_start { initial_size } else { 1 },
        // An agent that only hands over has its own work, which need not wait for others.
        is_newcomer: is_first_start && flags.handover.is_none(),
        backlog_wait: flags.backlog_wait,
        has_backlog_copies: flags.backlog_copies,
        zone_labels,
        is_balancing: flags.balance,
        has_storage_room: alloy_delivery::logs_have_room,
    })
    .await?;
    if is_unnamed {
        WriterName::set_with_id(&ownership, &flags.storage);
    } else if flags.handover.is_none() && !cluster_name.is_empty() {
        WriterName::set_in_cluster(&ownership, &cluster_name);
    }
    if ownership.has_cluster() {
        alloy_system::storage_watch::start(flags.storage.clone());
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
    if flags.staged_rollout {
        graph.stage_rollouts(flags.trial_time);
    }
    let unowned_logs = UnownedLogs::new(flags.storage.clone()).with_suspension(graph.suspension());
    let unowned_logs = Arc::new(unowned_logs);
    let support = (!flags.disable_support_bundle).then(|| {
        let recent_log = Box::new(Logs::recent);
        Arc::new(alloy_server::Support {
            flags: flags.shown,
            recent_log,
            started: Instant::now(),
        })
    });
    let state = Arc::new(alloy_server::State {
        ready: AtomicBool::new(false),
        collectors: vec![
            graph.clone(),
            Arc::new(ownership.clone()),
            Arc::new(BuildInfo),
            Arc::new(alloy_server::ProcessMetrics),
            unowned_logs.clone(),
        ],
        components: graph.clone(),
        ownership: ownership.clone(),
        tail,
        support,
        reload: graph.clone(),
        front: front.clone(),
        is_port_shared: links.is_some(),
        #[cfg(feature = "ui")]
        history: alloy_server::History::default(),
        pages: alloy_http::in_memory_page,
    });
    let shown = Arc::downgrade(&state);
    let own_page = Arc::new(move || {
        shown
            .upgrade()
            .map(|state| state.page())
            .unwrap_or_default()
    });
    let _own_page = alloy_http::serve_in_memory(alloy_http::OWN_PAGE, own_page);
    let (stop_server, stop_member, stop_graph) = (
        CancellationToken::new(),
        CancellationToken::new(),
        CancellationToken::new(),
    );
    let routes = flags
        .ui_path_prefix
        .apply(alloy_server::router(state.clone()));
    flags.allowed_hosts.push(hostname);
    let routes = refuse_other_sites(flags.allowed_hosts, routes);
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
    let watching = flags.watch.then(|| {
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
    let losses = Arc::new(alloy_server::SavedLosses::open(&flags.storage));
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
    let recording = supervise("recording the recent past", {
        let state = state.clone();
        move || {
            let state = state.clone();
            async move { alloy_server::History::follow(&state).await }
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
    recording.abort();
    tracing::info!(signal, "stopping");
    manager.tell("STOPPING=1");
    state.ready.store(false, Ordering::Relaxed);
    // After an exit of its own, the agent is started again on the same volume.
    let is_ephemeral = flags.is_storage_ephemeral && signal.is_some();
    if is_ephemeral {
        ownership.set_storage_ephemeral();
    }
    ownership.begin_leaving(tokio::time::Instant::now() + flags.leave_timeout);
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
fn cluster_flags(flags: &RunFlags, http: SocketAddr) -> (ClusterFlags, SocketAddr) {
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
        let found = match &flags.advertise_interfaces[..] {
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
