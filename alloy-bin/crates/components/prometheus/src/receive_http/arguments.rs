//! The arguments of the `prometheus.receive_http` block.

use std::sync::Arc;
use std::time::Duration;

use super::sharing::Forwarder;
use alloy_component::{MetricsReceiver, OneWriter};
use alloy_config::{Body, Decode, ignore_with_warning, only};
use alloy_formats::RemoteWriteVersion;
use alloy_ownership::Sharing;
use alloy_server::{HttpBlock, Listen, PortBlock};

/// The arguments of the block.
pub struct Arguments {
    /// The receivers of the samples.
    pub forward_to: Vec<MetricsReceiver>,
    /// The address on which the component listens.
    pub listen: Listen,
    /// The settings for TLS and authentication.
    pub protection: HttpBlock,
    /// The maximum time for receiving a body.
    pub read: Duration,
    /// The maximum time for forwarding the samples.
    pub write: Duration,
    /// The versions that are accepted.
    pub accepted: Vec<RemoteWriteVersion>,
    /// True if metadata is forwarded, too.
    pub with_metadata: bool,
    /// Tells whether members pass series to their owners.
    pub sharing: Sharing,
    /// The way to these owners. The component sets it.
    pub(super) shared: Option<Arc<OneWriter<Forwarder>>>,
}

/// The versions with the names that the configuration and senders use.
pub(super) const MESSAGES: [(&str, RemoteWriteVersion); 2] = [
    ("prometheus.WriteRequest", RemoteWriteVersion::First),
    ("io.prometheus.write.v2.Request", RemoteWriteVersion::Second),
];

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        ignore_with_warning(
            body,
            &[("grpc", "samples come over HTTP only, as in Alloy")],
        );
        let PortBlock {
            mut listen,
            read,
            write,
            protection,
        } = body.block("http").unwrap_or_default();
        listen.read_drain(body);
        let name = "accepted_remote_write_protobuf_messages";
        let names: Vec<String> =
            body.optional(name, MESSAGES.map(|(name, _)| name.to_owned()).into());
        let version = |name: &String| {
            MESSAGES
                .iter()
                .find(|(known, _)| known == name)
                .map(|(_, version)| *version)
        };
        let accepted: Vec<RemoteWriteVersion> = names.iter().filter_map(version).collect();
        if accepted.is_empty() || accepted.len() < names.len() {
            let [first, second] = MESSAGES.map(|(name, _)| name);
            body.error_at(
                name,
                format!("must contain {first:?}, {second:?} or both, and nothing else"),
            );
        }
        let unsupported = "\"enable_type_and_unit_labels\" is known to Alloy but not supported here; leave it out";
        only(body, "enable_type_and_unit_labels", false, unsupported);
        Arguments {
            forward_to: body.required("forward_to"),
            listen,
            protection,
            read,
            write,
            accepted,
            with_metadata: body.optional("append_metadata", false),
            sharing: Sharing::read_for_pushes(body).unwrap_or(Sharing::Clustered),
            shared: None,
        }
    }
}
