//! The arguments of the `loki.source.api` block.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::shape::Shape;
use alloy_component::LogsReceiver;
use alloy_config::{Body, Decode};
use alloy_go_compat::size::ByteSize;
use alloy_relabel::Rules;
use alloy_server::{HttpBlock, Listen, PortBlock};

/// The arguments of the block.
pub struct Arguments {
    /// The receivers of the lines.
    pub forward_to: Vec<LogsReceiver>,
    /// The address on which the component listens.
    pub listen: Listen,
    /// The settings for TLS and authentication.
    pub protection: HttpBlock,
    /// The changes to labels and timestamps.
    pub shape: Shape,
    /// The limits for a request.
    pub bounds: Bounds,
}

/// The limits for a request.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Bounds {
    /// The maximum size of the body, both as received and after decompression.
    pub bytes: usize,
    /// The maximum time for receiving the body.
    pub read: Duration,
    /// The maximum time for forwarding the lines.
    pub write: Duration,
}

const MESSAGE_BYTES: u64 = 100 << 20;

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        alloy_config::ignore_with_warning(
            body,
            &[("grpc", "log lines come over HTTP only, as in Alloy")],
        );
        let rules: Option<Arc<Rules>> = body.optional("relabel_rules", None);
        let PortBlock {
            mut listen,
            read,
            write,
            protection,
        } = body.block("http").unwrap_or_default();
        // Converted configurations of Promtail have zeros, which stand for the defaults.
        let or = |given: u64, default: u64| if given == 0 { default } else { given };
        let bytes = or(
            body.optional("max_send_message_size", ByteSize(MESSAGE_BYTES))
                .0,
            MESSAGE_BYTES,
        );
        if bytes > u32::MAX.into() {
            body.error_at("max_send_message_size", "must be below 4GiB");
        }
        listen.read_drain(body);
        Arguments {
            forward_to: body.required("forward_to"),
            listen,
            protection,
            shape: Shape {
                labels: body.optional("labels", BTreeMap::new()),
                rules: rules.map(|rules| Rules::clone(&rules)).unwrap_or_default(),
                use_incoming_timestamp: body.optional("use_incoming_timestamp", false),
            },
            bounds: Bounds {
                bytes: bytes as usize,
                read,
                write,
            },
        }
    }
}
