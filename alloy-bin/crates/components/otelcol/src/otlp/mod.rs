//! OTLP input and output, from which the components of the namespace `otelcol` are built.
//!
//! | file | purpose |
//! | --- | --- |
//! | `receiver.rs` | the component that the receivers share |
//! | `settings.rs` | the blocks `grpc` and `http` of a receiver |
//! | `listener.rs` | a port: connections, TLS, limits, and a shutdown that loses no request |
//! | `grpc.rs`, `http.rs` | convert a request of either protocol to a message, and the result to a response |
//! | `zipkin.rs`, `jaeger.rs` | the same for spans of Zipkin and Jaeger |
//! | `packets.rs` | spans of Jaeger over UDP |
//! | `reply.rs` | the body of a response, with the trailers that gRPC requires |
//! | `ingest.rs` | decompresses and checks a message and passes it to the consumers, within a memory limit |
//! | `exporter.rs` | a log for each signal, and the configuration blocks of exporters |
//! | `htpasswd.rs` | the users of a file of Apache |
//! | `auth.rs` | credentials that exporters send and receivers require |
//! | `storage.rs` | the value that `storage` of a queue refers to |
//!
//! ```text
//! port -- listener --> grpc | http -- bytes --> ingest -- OtlpBatch --> output --> consumers
//!                          <-- reply --        <-- Ok | Refusal --
//! ```
//!
//! A gRPC call is a POST over HTTP/2 with five bytes before the message and trailers after the
//! answer. Therefore hyper is sufficient. A message is never decoded into structs, and only its
//! decompression copies it.

mod auth;
mod client;
mod exporter;
mod grpc;
mod htpasswd;
mod http;
mod ingest;
mod jaeger;
mod listener;
mod packets;
mod receiver;
mod reply;
mod settings;
mod storage;
mod zipkin;

pub use auth::Handler;
pub(crate) use auth::TenantHeader;
pub(crate) use auth::sensitive;
pub(crate) use client::ClientTls;
pub(crate) use client::grpc_urls;
pub use client::{ClientBlock, Common};
pub use exporter::{Balance, Destination, Exporter};
pub(crate) use ingest::Ingest;
pub(crate) use listener::Port;
pub(crate) use packets::Packets;
pub(crate) use receiver::{Protocols, Receiver, ReceiverArguments};
pub(crate) use settings::ServerTls;
pub(crate) use settings::{GrpcSettings, HttpSettings};
pub(crate) use storage::Storage;

#[cfg(test)]
mod tests;
