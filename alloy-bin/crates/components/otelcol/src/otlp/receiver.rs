//! The component that the receivers for OTLP, Zipkin and Jaeger share: ports that lead to one [`Ingest`].

use std::sync::Arc;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use super::{GrpcSettings, HttpSettings, Ingest, Packets, Port};
use alloy_collector::Output;
use alloy_component::{Component, Context, ExportType};
use alloy_config::Decode;
use alloy_formats::telemetry::Page;
use alloy_otlp::ThriftProtocol;

/// The arguments of a receiver.
pub trait ReceiverArguments: Decode + Send + 'static {
    /// The component's name in the configuration.
    const NAME: &'static str;

    /// Returns the settings of the ports, and the consumers.
    fn into_parts(self) -> (Protocols, Output);

    /// Logs the addresses on which the receiver listens.
    fn announce(receiver: &Receiver<Self>);
}

/// The settings of a receiver's ports.
#[derive(Debug, Clone, PartialEq)]
pub struct Protocols {
    pub(crate) grpc: Option<Arc<GrpcSettings>>,
    pub(crate) http: Option<Arc<HttpSettings>>,
    /// The addresses for packets, at most one for each encoding of Thrift.
    pub(crate) packets: Vec<(String, ThriftProtocol)>,
}

/// A receiver with its ports.
pub struct Receiver<A> {
    pub(crate) id: Arc<str>,
    pub(crate) grpc: Option<Port>,
    pub(crate) http: Option<Port>,
    pub(crate) packets: Vec<Packets>,
    protocols: Protocols,
    ingest: Arc<Ingest>,
    arguments: std::marker::PhantomData<fn(A)>,
}

impl<A> Receiver<A> {
    /// Warns of each port that is open for everybody although the configuration does not say so.
    pub(crate) fn warn_of_open_ports(&self) {
        let grpc = self
            .protocols
            .grpc
            .as_ref()
            .filter(|grpc| grpc.is_open_by_default)
            .and(self.grpc.as_ref());
        let http = self
            .protocols
            .http
            .as_ref()
            .filter(|http| http.is_open_by_default)
            .and(self.http.as_ref());
        for port in grpc.into_iter().chain(http) {
            port.warn_of_open(&self.id);
        }
    }

    async fn serve_packets(&self, index: usize, stop: &CancellationToken) {
        if let Some(packets) = self.packets.get(index) {
            packets.serve(&self.ingest, stop).await;
        }
    }
}

#[async_trait]
impl<A: ReceiverArguments> Component for Receiver<A> {
    const NAME: &'static str = A::NAME;
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = A;

    fn build(arguments: A, context: Context) -> anyhow::Result<Self> {
        let (protocols, output) = arguments.into_parts();
        let packets = protocols
            .packets
            .iter()
            .map(|(address, protocol)| Packets::bind(address, *protocol));
        Ok(Receiver {
            id: context.id,
            grpc: protocols
                .grpc
                .as_ref()
                .map(|settings| settings.bind())
                .transpose()?,
            http: protocols
                .http
                .as_ref()
                .map(|settings| settings.bind())
                .transpose()?,
            packets: packets.collect::<anyhow::Result<_>>()?,
            protocols,
            ingest: Arc::new(Ingest::new(output)),
            arguments: std::marker::PhantomData,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        A::announce(self);
        let grpc = async {
            if let (Some(settings), Some(port)) = (&self.protocols.grpc, &self.grpc) {
                settings
                    .clone()
                    .serve(port, self.ingest.clone(), stop.clone())
                    .await;
            }
        };
        let http = async {
            if let (Some(settings), Some(port)) = (&self.protocols.http, &self.http) {
                settings
                    .clone()
                    .serve(port, self.ingest.clone(), stop.clone())
                    .await;
            }
        };
        let draining = async {
            stop.cancelled().await;
            self.ingest.drain();
        };
        tokio::join!(
            grpc,
            http,
            self.serve_packets(0, &stop),
            self.serve_packets(1, &stop),
            draining
        );
    }

    fn update(&self, arguments: A) -> anyhow::Result<()> {
        let (protocols, output) = arguments.into_parts();
        anyhow::ensure!(
            protocols == self.protocols,
            "another way to listen needs the ports to be opened anew"
        );
        self.ingest.set_output(output);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.ingest.collect(page);
        self.packets
            .iter()
            .for_each(|packets| packets.collect(page));
    }
}
