//! Spans of Jaeger over UDP. Nothing is acknowledged. What the consumers do not take waits in a queue and in the kernel's
//! buffer; further packets are lost, and counted.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::Context;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::ingest::Ingest;
use alloy_component::Attempt;
use alloy_formats::telemetry::{OtlpBatch, Page, write_metrics};
use alloy_otlp::{ThriftProtocol, jaeger_packet_to_otlp};
use alloy_otlp_core::{expanded_otlp_bytes, join_otlp};
use alloy_server::datagrams;
use alloy_server::sockets::bind_udp;
use alloy_system::memory::Reservation;
use alloy_system::{Reason, discard};

const NO_MEMORY: Reason = Reason::lost(
    "no_memory",
    "the memory budget has no room for a packet",
    "Raise --memory.budget, or send the spans over gRPC or HTTP.",
);
const MALFORMED: Reason = Reason::lost(
    "malformed",
    "a packet has no spans of Jaeger",
    "Check that the sender uses this port's protocol.",
);

/// The time that the consumers have for packets.
const PATIENCE: Duration = Duration::from_secs(5);
/// The number of packets that wait for the consumers, as in Jaeger's agent. They draw on the memory budget.
const QUEUE_MAX: usize = 1000;
/// The largest packet of UDP.
const PACKET_BYTES_MAX: usize = 65_535;

/// The spans of a packet, and their part of the memory budget.
type Packet = (OtlpBatch, Reservation);

/// A port for packets.
pub(crate) struct Packets {
    socket: Mutex<Option<std::net::UdpSocket>>,
    address: SocketAddr,
    protocol: ThriftProtocol,
    taken: AtomicU64,
    malformed: AtomicU64,
    refused: AtomicU64,
}

impl Packets {
    /// Binds the address.
    pub(crate) fn bind(endpoint: &str, protocol: ThriftProtocol) -> anyhow::Result<Self> {
        let of = || format!("cannot listen on {endpoint} (UDP)");
        let socket = bind_udp(endpoint).with_context(of)?;
        let address = socket.local_addr().with_context(of)?;
        Ok(Packets {
            socket: Mutex::new(Some(socket)),
            address,
            protocol,
            taken: AtomicU64::new(0),
            malformed: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        })
    }

    /// Returns the address that was bound.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Passes the spans of packets on until `stop`.
    pub(crate) async fn serve(&self, ingest: &Ingest, stop: &CancellationToken) {
        let socket = self
            .socket
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let Some(socket) = socket.and_then(|socket| UdpSocket::from_std(socket).ok()) else {
            return;
        };
        datagrams::enlarge_buffer(&socket);
        let (queue, waiting) = mpsc::channel(QUEUE_MAX);
        let receive = async move {
            let mut packet = vec![0; PACKET_BYTES_MAX];
            while let Some(received) = stop
                .run_until_cancelled(socket.recv_from(&mut packet))
                .await
            {
                let Ok((length, client)) = received else {
                    continue;
                };
                self.put(&packet[..length], client, &queue, ingest).await;
            }
            while let Ok((length, client)) = socket.try_recv_from(&mut packet) {
                self.put(&packet[..length], client, &queue, ingest).await;
            }
        };
        tokio::join!(
            receive,
            self.pass_on(waiting, ingest),
            datagrams::watch(Some(self.address), stop.clone())
        );
    }

    async fn put(
        &self,
        packet: &[u8],
        client: SocketAddr,
        queue: &mpsc::Sender<Packet>,
        ingest: &Ingest,
    ) {
        match jaeger_packet_to_otlp(packet, self.protocol) {
            Ok(mut batch) => {
                batch.client = Some(client.ip().to_canonical());
                let mut memory = ingest.reservation(PACKET_BYTES_MAX);
                match memory
                    .resize_soon(batch.body.len().saturating_add(expanded_otlp_bytes(&batch)))
                    .await
                {
                    Ok(()) => drop(queue.send((batch, memory)).await),
                    Err(shortage) => {
                        discard(
                            &NO_MEMORY,
                            batch.items.into(),
                            format_args!("from {client}: {shortage}"),
                        );
                        self.refused.fetch_add(1, Ordering::Relaxed);
                    }
                }
            }
            Err(error) => {
                discard(&MALFORMED, 0, format_args!("from {client}: {error}"));
                self.malformed.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Passes on the packets that wait, those of one client as one message.
    async fn pass_on(&self, mut waiting: mpsc::Receiver<Packet>, ingest: &Ingest) {
        let mut received = Vec::new();
        while waiting.recv_many(&mut received, QUEUE_MAX).await > 0 {
            let (packets, _memory): (Vec<OtlpBatch>, Vec<Reservation>) = received.drain(..).unzip();
            for of_client in packets.chunk_by(|one, next| one.client == next.client) {
                let Some(mut batch) = join_otlp(of_client) else {
                    continue;
                };
                batch.client = of_client[0].client;
                let taken = Attempt::Last.scope(ingest.pass_on(&batch, PATIENCE)).await;
                let count = if taken.is_ok() {
                    &self.taken
                } else {
                    &self.refused
                };
                count.fetch_add(of_client.len() as u64, Ordering::Relaxed);
            }
        }
    }

    /// Writes the metrics.
    pub(crate) fn collect(&self, page: &mut Page) {
        let transport = if self.protocol == ThriftProtocol::Binary {
            "udp_binary"
        } else {
            "udp_compact"
        };
        const OUTCOMES: [&str; 3] = ["ok", "malformed", "lost"];
        let lost =
            AtomicU64::new(self.refused.load(Ordering::Relaxed) + datagrams::dropped(self.address));
        write_metrics! { page,
            /// Packets by what became of them.
            counter("alloy_otelcol_receiver_packets_total", transport = transport, outcome = OUTCOMES) =
                [&self.taken, &self.malformed, &lost],
        }
    }
}
