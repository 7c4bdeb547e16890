//! `loki.source.syslog`: receives syslog messages.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::Context as _;
use async_trait::async_trait;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use alloy_component::{Component, Context, ExportType, Fanout};
use alloy_formats::telemetry::{Collect, Page, write_metrics};
use alloy_server::sockets::{listen_tcp, listen_udp};
use alloy_server::{Opening, Tls};

use crate::arguments::{Listener, Protocol, Socket};
use crate::intake::{ActiveSettings, Intake};
use crate::tcp::Port;
use crate::udp;

pub use crate::arguments::Arguments;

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

/// Opens the port and serves it.
async fn listen(
    port: Arc<Port>,
    opening: Arc<Opening>,
    open: Arc<Mutex<Vec<Option<SocketAddr>>>>,
    health: alloy_component::Health,
    stop: CancellationToken,
) {
    let Socket {
        address, protocol, ..
    } = &port.socket;
    let id = &*port.intake.id;
    let note = |bound: std::io::Result<SocketAddr>| {
        tracing::info!(component_id = id, %address, ?protocol, tls = port.tls.is_some(), "taking syslog messages");
        open.lock().unwrap_or_else(PoisonError::into_inner)[port.index] = bound.ok();
    };
    match protocol {
        Protocol::Tcp => {
            if let Some(tcp) = opening
                .until_open((id, address), &health, &stop, || listen_tcp(address))
                .await
            {
                note(tcp.local_addr());
                port.clone().over_tcp().serve(tcp, stop).await;
            }
        }
        Protocol::Udp => {
            if let Some(udp) = opening
                .until_open((id, address), &health, &stop, || listen_udp(address))
                .await
            {
                note(udp.local_addr());
                udp::serve(udp, port.intake.clone(), port.index, &port.socket, stop).await;
            }
        }
    }
}

#[cfg(test)]
mod tests;
