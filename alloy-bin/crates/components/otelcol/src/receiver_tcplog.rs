//! `otelcol.receiver.tcplog`: makes a log record of each line that arrives over TCP.

mod entries;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::BytesMut;
use tokio_util::sync::CancellationToken;

use self::entries::{Entries, Splitting};
use crate::multiline::Multiline;
use crate::otlp::ServerTls;
use alloy_collector::{DebugMetrics, Output};
use alloy_component::{Component, Context, Current, ExportType, Health};
use alloy_config::{Body, Decode, ignore_with_warning, refused};
use alloy_formats::telemetry::Signal;
use alloy_go_compat::size::ByteSize;
use alloy_otlp_core::{FullRecord, JsonMember, JsonValue, RecordWriter};
use alloy_server::sockets::listen_tcp;
use alloy_server::streams::{Forwarder, Messages, Rest, StreamPort};
use alloy_server::{Opening, Tls, TlsBlock};
use alloy_system::UniqueTimes;

/// The name of the records' scope in Alloy.
const SCOPE: &str =
    "github.com/open-telemetry/opentelemetry-collector-contrib/receiver/tcplogreceiver";
/// The range of `max_log_size`. The lower end is Alloy's.
const ENTRY_BYTES: std::ops::RangeInclusive<u64> = 64 << 10..=16 << 20;
/// A connection without a byte for this time is ended, because its sender may be gone without notice.
const IDLE_TIMEOUT: Duration = Duration::from_hours(24);

/// The arguments of `otelcol.receiver.tcplog`.
pub struct Arguments {
    address: String,
    tls: Option<TlsBlock>,
    settings: Settings,
}

/// The arguments that can change while the port is open. A connection keeps its way of splitting.
struct Settings {
    splitting: Splitting,
    has_attributes: bool,
    output: Output,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        refused(
            body,
            &[(
                "auth",
                "a connection has no headers; ask for client certificates with client_ca_file in tls",
            )],
        );
        ignore_with_warning(
            body,
            &[(
                "retry_on_failure",
                "a connection waits until its lines are taken",
            )],
        );
        let address: String = body.required("listen_address");
        if address
            .rsplit_once(':')
            .is_none_or(|(_, port)| port.parse::<u16>().is_err())
            && body.has("listen_address")
        {
            body.error_at(
                "listen_address",
                "must be a host and a port, such as \"0.0.0.0:1515\"",
            );
        }
        let bytes_max = body.optional("max_log_size", ByteSize(1 << 20)).0;
        if !ENTRY_BYTES.contains(&bytes_max) {
            body.error_at("max_log_size", "must be between 64KiB and 16MiB");
        }
        let name: String = body.optional("encoding", "utf-8".to_owned());
        let encoding = match name.as_str() {
            "" | "nop" | "ascii" | "utf8-raw" => Some(encoding_rs::UTF_8),
            name => encoding_rs::Encoding::for_label_no_replacement(name.as_bytes()),
        };
        if encoding.is_none() {
            body.error_at("encoding", format!("there is no encoding {name:?}"));
        }
        let splitting = Splitting {
            encoding: encoding.unwrap_or(encoding_rs::UTF_8),
            multiline: Multiline::read(body),
            is_whole: body.optional("one_log_per_packet", false),
            bytes_max: bytes_max as usize,
        };
        Arguments {
            address,
            tls: body.block("tls").map(|ServerTls(tls)| tls),
            settings: Settings {
                splitting,
                has_attributes: body.optional("add_attributes", false),
                output: body.required_block("output"),
            },
        }
    }
}

/// The component `otelcol.receiver.tcplog`.
pub struct ReceiverTcplog {
    address: String,
    tls: Option<TlsBlock>,
    port: Arc<StreamPort<Connection>>,
    intake: Arc<Intake>,
    opening: Opening,
    health: Health,
}

/// The state that all connections share.
struct Intake {
    settings: Current<Settings>,
    forwarder: Forwarder,
    times: UniqueTimes,
}

#[async_trait]
impl Component for ReceiverTcplog {
    const NAME: &'static str = "otelcol.receiver.tcplog";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Arguments {
            address,
            tls,
            settings,
        } = arguments;
        let intake = Arc::new(Intake {
            settings: Current::new(settings),
            forwarder: Forwarder::new(context.health.clone()),
            times: UniqueTimes::default(),
        });
        let shared = intake.clone();
        let port = StreamPort {
            id: context.id,
            tls: tls
                .clone()
                .map(|block| Tls::new(block, &[]).map(Arc::new))
                .transpose()?,
            idle_timeout: IDLE_TIMEOUT,
            open: Box::new(move |peer, local| Connection::new(shared.clone(), peer, local)),
        };
        Ok(ReceiverTcplog {
            address,
            tls,
            port: Arc::new(port),
            intake,
            opening: Opening::begin(),
            health: context.health,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let (id, address) = (&*self.port.id, &*self.address);
        let opened = self
            .opening
            .until_open((id, address), &self.health, &stop, || listen_tcp(address));
        let Some(tcp) = opened.await else { return };
        tracing::info!(
            component_id = id,
            address,
            tls = self.tls.is_some(),
            "taking log lines"
        );
        let stopping = async {
            stop.cancelled().await;
            self.intake.forwarder.begin_stop();
        };
        tokio::join!(self.port.clone().serve(tcp, stop.clone()), stopping);
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments.address == self.address && arguments.tls == self.tls,
            "another listener needs another port"
        );
        self.intake.settings.set(arguments.settings);
        Ok(())
    }
}

/// The lines of one connection.
struct Connection {
    intake: Arc<Intake>,
    buffer: BytesMut,
    entries: Entries,
    /// The attributes that name both ends.
    attributes: [JsonMember<'static>; 7],
}

impl Connection {
    fn new(intake: Arc<Intake>, peer: SocketAddr, local: SocketAddr) -> Self {
        let [peer_ip, local_ip] = [peer, local].map(|end| end.ip().to_canonical().to_string());
        let attributes = [
            ("net.transport", "IP.TCP"),
            ("net.peer.ip", &peer_ip),
            ("net.peer.port", &peer.port().to_string()),
            ("net.peer.name", &peer_ip),
            ("net.host.ip", &local_ip),
            ("net.host.port", &local.port().to_string()),
            ("net.host.name", &local_ip),
        ]
        .map(|(name, value)| (name.into(), value.to_owned().into()));
        Connection {
            entries: Entries::new(intake.settings.get().splitting.clone()),
            intake,
            buffer: BytesMut::new(),
            attributes,
        }
    }
}

impl Messages for Connection {
    fn buffer(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    fn held_bytes(&mut self) -> usize {
        self.buffer.len() + self.entries.held_bytes()
    }

    async fn take(&mut self, rest: Rest) {
        let mut bodies = Vec::new();
        self.entries.push(&self.buffer, rest, |text| {
            bodies.push(JsonValue::from(text.to_owned()))
        });
        self.buffer.clear();
        if bodies.is_empty() {
            return;
        }
        let (settings, items) = (self.intake.settings.get(), bodies.len());
        let attributes = if settings.has_attributes {
            &self.attributes[..]
        } else {
            &[]
        };
        // Loki keeps only one of several equal lines with the same time.
        let times = self.intake.times.reserve(items).max(0) as u64..;
        let mut writer = RecordWriter::default();
        for (body, observed_ns) in bodies.into_iter().zip(times) {
            writer.push(&FullRecord {
                observed_ns,
                body: Some(&body),
                attributes,
                scope: SCOPE,
                ..FullRecord::default()
            });
        }
        let batch = writer.finish();
        self.intake
            .forwarder
            .deliver(&batch, items, settings.output.of(Signal::Logs))
            .await;
    }
}

#[cfg(test)]
mod tests;
