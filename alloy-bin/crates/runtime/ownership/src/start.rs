//! The start of this node's cluster membership from the agent's flags. The library's driver runs on a thread of its own,
//! and shares only queues, counters and a pulse with the agent's work.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use alloy_cluster::membership::Solo;
use alloy_cluster::network::{Driver, LINK_MAGIC};
use alloy_cluster::{Cluster, ClusterConfig, ClusterEvent, LinkListen, Member, Node, bind};
use alloy_system::{OwnThread, finished, inherit};
use anyhow::Context;
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use crate::member::keys::Keys;
use crate::member::last_view::LastView;
use crate::member::liveness;
use crate::member::local::Peers;
use crate::options::StartOptions;
use crate::service::Ownership;

/// The major and minor version of the last release, which is the oldest that works in one cluster with this one.
const LAST_RELEASE: (u32, u32) = (0, 6);

/// A started node.
pub struct Joined {
    /// The distribution of keys over the members.
    pub ownership: Ownership,
    /// The node's task, which runs until the agent stops.
    pub member: MemberTask,
    /// Accepts the cluster's connections that arrive at the HTTP port, if the two share the port.
    pub links: Option<Links>,
}

/// The streams between members that arrive at a port shared with another server.
#[derive(Clone)]
pub struct Links {
    cluster: Cluster,
    thread: Handle,
}

impl Links {
    /// The first bytes of such a stream.
    pub const MAGIC: [u8; 4] = LINK_MAGIC;

    /// Accepts a stream that begins with [`Links::MAGIC`]; nothing has been read from it yet.
    pub async fn accept(&self, stream: TcpStream) {
        let moved = stream.into_std().and_then(|stream| {
            let _entered = self.thread.enter();
            TcpStream::from_std(stream)
        });
        // After an error the stream is closed, and the other member connects again.
        if let Ok(stream) = moved {
            self.cluster.accept(stream).await;
        }
    }
}

/// The node's task.
pub struct MemberTask {
    ownership: Ownership,
    pub(super) network: Option<Network>,
}

/// The network parts of a node in a cluster with more than one member.
pub(super) struct Network {
    driver: Driver,
    thread: OwnThread,
    cluster: Cluster,
    pub(super) keys: Keys,
    listen: SocketAddr,
    last_view: Option<LastView>,
}

/// Binds the node's sockets. The node sees the other members as soon as its task runs, and owns no
/// keys before it is activated.
pub async fn start(options: StartOptions) -> anyhow::Result<Joined> {
    let flags = &options.flags;
    flags.check()?;
    let name = flags
        .node_name
        .clone()
        .filter(|name| !name.is_empty())
        .unwrap_or_else(|| options.hostname.clone());
    let listen = flags.gossip_listen.unwrap_or(options.http);
    let address = flags.advertised(listen)?;
    let node = Node::new(name, address);
    let version = env!("CARGO_PKG_VERSION");
    let pulse = liveness::pulse(flags);
    if !flags.enabled {
        let me = Member {
            version: version.into(),
            ..Member::new(node)
        };
        let ownership = Ownership::new(Arc::new(Solo::new(me)), None, pulse, &options);
        let member = MemberTask {
            ownership: ownership.clone(),
            network: None,
        };
        return Ok(Joined {
            ownership,
            member,
            links: None,
        });
    }
    let (mut keys, ring) = Keys::read(flags.keys_file.as_deref())?;
    let last_view = flags.members_file.clone().map(LastView::new);
    let cluster_name = if flags.name.is_empty() {
        "default"
    } else {
        &flags.name
    };
    let hint = last_view.as_ref().map(LastView::read).unwrap_or_default();
    let config = ClusterConfig {
        join: flags
            .join_addresses
            .iter()
            .filter(|address| !address.is_empty())
            .cloned()
            .collect(),
        rejoin_interval: flags.rejoin_pause(),
        timing: flags.timing.timing(),
        zone: flags.zone.clone(),
        weight: flags.weight,
        version: version.into(),
        hint: hint.clone(),
        keys: ring,
        ..ClusterConfig::new(cluster_name, node)
    };
    let links = if flags.gossip_listen.is_some() {
        LinkListen::Own
    } else {
        LinkListen::Shared
    };
    let thread = OwnThread::start("membership").context("cannot start the cluster's thread")?;
    let binding = thread
        .handle()
        .spawn(inherit(bind_node(config, listen, links)));
    let (cluster, mut driver) = finished(binding.await).context("cannot start the cluster")?;
    driver.refuse_older_programs(is_before_last_release);
    driver.follow(pulse.clone());
    if let Some(storage) = &options.storage {
        keys.set_optional(options.optional_keys_file.as_deref(), storage);
    }
    if let Some(name) = &options.installation {
        driver.set_installation(name);
    }
    let peers = Peers {
        cluster: cluster.clone(),
        hint,
        started: Instant::now(),
        is_newcomer: options.is_newcomer,
        is_closed: false.into(),
        wanted: flags.wait_for_size,
        patience: Some(flags.wait_timeout).filter(|time| !time.is_zero()),
    };
    let ownership = Ownership::new(Arc::new(cluster.clone()), Some(peers), pulse, &options);
    // A member that waits for a size has its own time for that.
    let waits_for_size = flags.wait_for_size > 1 || ownership.admission().founders().is_some();
    if options.is_newcomer && !waits_for_size {
        driver.wait_as_newcomer();
    }
    let links = (links == LinkListen::Shared).then(|| Links {
        cluster: cluster.clone(),
        thread: thread.handle().clone(),
    });
    let network = Network {
        driver,
        thread,
        cluster,
        keys,
        listen,
        last_view,
    };
    let member = MemberTask {
        ownership: ownership.clone(),
        network: Some(network),
    };
    Ok(Joined {
        ownership,
        member,
        links,
    })
}

/// Binds the node. If it is unclear which address the others reach, the agent still starts and
/// collects, and a warning says what to set.
async fn bind_node(
    mut config: ClusterConfig,
    listen: SocketAddr,
    links: LinkListen,
) -> Result<(Cluster, Driver), alloy_cluster::Error> {
    match bind(config.clone(), listen, links).await {
        Err(alloy_cluster::Error::Advertise { candidates, .. }) => {
            tracing::warn!(
                ?candidates,
                "this member advertises 127.0.0.1, which other machines cannot reach: set --cluster.advertise-address"
            );
            config.node.address.set_ip(Ipv4Addr::LOCALHOST.into());
            bind(config, listen, links).await
        }
        bound => bound,
    }
}

impl MemberTask {
    /// Runs until `stop` is cancelled, or until the node has left the cluster.
    pub async fn run(self, stop: CancellationToken) {
        let MemberTask { ownership, network } = self;
        let beats = liveness::beat(ownership.pulse());
        let Some(Network {
            driver,
            thread,
            cluster,
            keys,
            listen,
            last_view,
        }) = network
        else {
            tokio::select! {
                () = ownership.run(None, stop) => {}
                () = beats => {}
            }
            return;
        };
        let mut driver = thread.handle().spawn(inherit(driver.run()));
        let incoming = cluster.incoming();
        let events = async {
            let Some(mut events) = cluster.events() else {
                return;
            };
            while let Some(event) = events.recv().await {
                ownership.member().history().note(&event);
                if let ClusterEvent::NameTaken(node) = &event {
                    ownership.member().withdraw(node.address);
                }
            }
        };
        let awaited = || {
            let components = ownership.awaited_members().into_iter();
            let members = components.flat_map(|(_, members)| members);
            members.map(|name| name.as_str().into()).collect()
        };
        let last_view = async {
            if let Some(last_view) = last_view {
                last_view.follow(&cluster, awaited).await;
            }
        };
        let beside = async {
            tokio::join!(
                events,
                last_view,
                keys.follow(ownership.member(), listen),
                ownership.admission().admit(),
                ownership.admission().follow_founding(),
                ownership.probe_storage()
            )
        };
        tokio::select! {
            ended = &mut driver => return finished(ended),
            () = beats => {}
            () = ownership.run(incoming, stop) => {}
            _ = async { beside.await; std::future::pending().await } => {}
        }
        // The ports are free when this function returns.
        driver.abort();
        let _cancelled = driver.await;
    }
}

/// Returns true if a member with this version is too old. A text that is no version proves nothing.
fn is_before_last_release(version: &str) -> bool {
    let mut numbers = version.split('.').map(|number| number.parse().ok());
    let release = numbers.next().flatten().zip(numbers.next().flatten());
    release.is_some_and(|release| release < LAST_RELEASE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_members_before_the_last_release_are_too_old() {
        for version in ["0.1.0", "0.5.0", "0.5.12"] {
            assert!(is_before_last_release(version), "{version}");
        }
        for version in [
            "0.6.0",
            "0.10.0",
            "1.0.0",
            env!("CARGO_PKG_VERSION"),
            "",
            "0",
        ] {
            assert!(!is_before_last_release(version), "{version}");
        }
    }
}
