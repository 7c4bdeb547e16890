//! `loki.source.syslog`: receives syslog messages.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context as _;
use async_trait::async_trait;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use alloy_component::{Component, Context, ExportType, Fanout};
use alloy_formats::telemetry::{Collect, Page, write_metrics};
use alloy_server::Tls;
use alloy_server::internal::Opening;
use alloy_server::sockets::{listen_tcp, listen_udp};

use crate::arguments::{Listener, Protocol, Socket};
use crate::intake::{ActiveSettings, Intake};
use crate::tcp::Port;
use crate::udp;

pub use crate::arguments::Arguments;

/// The wait before a port is opened again: it doubles from the first to the last of these values.
const RETRY: std::ops::Range<Duration> = Duration::from_millis(250)..Duration::from_secs(15);

/// The `loki.source.syslog` component.
pub struct SourceSyslog {
    intake: Arc<Intake>,
    sockets: Vec<(Socket, Option<Arc<Tls>>)>,
    openings: Vec<Arc<Opening>>,
    /// The open ports, by the index of their listener.
    open: Arc<Mutex<Vec<Option<SocketAddr>>>>,
    /// The listeners whose port cannot be opened.
    health: alloy_component::Health,
}

#[async_trait]
impl Component for SourceSyslog {
    const NAME: &'static str = "loki.source.syslog";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Context { id, health, .. } = context;
        let (sockets, now) = taken_apart(arguments);
        let with_tls = |socket: Socket| {
            let tls = socket
                .tls
                .clone()
                .map(|block| Tls::new(block, &[]))
                .transpose();
            let tls =
                tls.with_context(|| format!("tls_config of the listener {}", socket.address))?;
            Ok((socket, tls.map(Arc::new)))
        };
        let sockets: Vec<_> = sockets
            .into_iter()
            .map(with_tls)
            .collect::<anyhow::Result<_>>()?;
        let open = Arc::new(Mutex::new(vec![None; sockets.len()]));
        Ok(SourceSyslog {
            intake: Arc::new(Intake::new(id, health.clone(), now)),
            openings: sockets.iter().map(|_| Opening::begin().into()).collect(),
            sockets,
            open,
            health,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let mut listeners = JoinSet::new();
        for (index, (socket, tls)) in self.sockets.iter().enumerate() {
            let port = Port {
                intake: self.intake.clone(),
                index,
                socket: socket.clone(),
                tls: tls.clone(),
            };
            listeners.spawn(alloy_system::essential(listen(
                Arc::new(port),
                self.openings[index].clone(),
                self.open.clone(),
                self.health.clone(),
                stop.clone(),
            )));
        }
        let listening = async {
            stop.cancelled().await;
            self.intake.lanes.begin_stop();
            while listeners.join_next().await.is_some() {}
            self.intake.lanes.close();
        };
        tokio::join!(listening, self.intake.release_held_lines());
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let (sockets, now) = taken_apart(arguments);
        let is_same = sockets
            .iter()
            .eq(self.sockets.iter().map(|(socket, _)| socket));
        anyhow::ensure!(is_same, "other listeners need other ports");
        self.intake.set(now);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.intake.metrics.collect(page);
        let open = self
            .open
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone();
        for ((socket, _), address) in self.sockets.iter().zip(open) {
            if let Some(address) = address.filter(|_| socket.protocol == Protocol::Udp) {
                write_metrics! { page,
                    /// Datagrams that the kernel has dropped, because they were not read fast enough.
                    counter("alloy_loki_source_syslog_udp_dropped_total", address = &*socket.address) =
                        alloy_server::datagrams::dropped(address),
                }
            }
        }
    }
}

fn taken_apart(
    Arguments {
        forward_to,
        rules,
        listeners,
    }: Arguments,
) -> (Vec<Socket>, ActiveSettings) {
    let parts = listeners
        .into_iter()
        .map(|Listener { socket, reading }| (socket, reading));
    let (sockets, readings) = parts.unzip();
    (
        sockets,
        ActiveSettings {
            next: Fanout::new(forward_to),
            rules,
            readings,
        },
    )
}

/// Opens the port and serves it. Another component may use the port until it has stopped, so this
/// retries until the port is free.
async fn listen(
    port: Arc<Port>,
    opening: Arc<Opening>,
    open: Arc<Mutex<Vec<Option<SocketAddr>>>>,
    health: alloy_component::Health,
    stop: CancellationToken,
) {
    let mut wait = RETRY.start;
    while !stop.is_cancelled() {
        let Socket {
            address, protocol, ..
        } = &port.socket;
        let note = |bound: std::io::Result<SocketAddr>| {
            health.ok();
            let id = &*port.intake.id;
            tracing::info!(component_id = id, %address, ?protocol, tls = port.tls.is_some(), "taking syslog messages");
            open.lock().unwrap_or_else(PoisonError::into_inner)[port.index] = bound.ok();
        };
        let opened = match protocol {
            Protocol::Tcp => listen_tcp(address).await.map(|tcp| (Some(tcp), None)),
            Protocol::Udp => listen_udp(address).await.map(|udp| (None, Some(udp))),
        };
        opening.end();
        match opened {
            Ok((Some(tcp), _)) => {
                note(tcp.local_addr());
                return port.serve(tcp, stop).await;
            }
            Ok((None, Some(udp))) => {
                note(udp.local_addr());
                return udp::serve(udp, port.intake.clone(), port.index, &port.socket, stop).await;
            }
            Ok((None, None)) => return,
            Err(error) => {
                health.unhealthy(format!("cannot listen on {address}: {error}"));
                tracing::warn!(component_id = &*port.intake.id, %address, %error, "cannot listen, trying again");
            }
        }
        let _ = tokio::time::timeout(wait, stop.cancelled()).await;
        wait = (wait * 2).min(RETRY.end);
    }
}

#[cfg(test)]
mod tests;
