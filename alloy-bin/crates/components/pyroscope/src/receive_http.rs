//! `pyroscope.receive_http`: receives profiles through Pyroscope's APIs.
//!
//! | file | what |
//! | --- | --- |
//! | `intake.rs` | the routes, the limits and the answers |
//! | `push.rs` | requests to the push API, in protobuf and JSON |
//! | `ingest.rs` | the parameters of requests to `/ingest` |

mod ingest;
mod intake;
pub(crate) mod push;

use std::time::Duration;

use alloy_component::ProfilesReceiver;
use alloy_config::{Body, Decode, ignore_with_warning};
use alloy_server::{HttpBlock, Listen, PortBlock, PushReceiver};

/// The arguments of the block.
pub struct Arguments {
    forward_to: Vec<ProfilesReceiver>,
    listen: Listen,
    protection: HttpBlock,
    read: Duration,
    write: Duration,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        ignore_with_warning(
            body,
            &[
                ("grpc", "profiles come over HTTP only, as in Alloy"),
                (
                    "debug_info_upload_timeout",
                    "debug information is not forwarded",
                ),
            ],
        );
        let PortBlock {
            mut listen,
            read,
            write,
            protection,
        } = body.block("http").unwrap_or_default();
        listen.read_drain(body);
        Arguments {
            forward_to: body.required("forward_to"),
            listen,
            protection,
            read,
            write,
        }
    }
}

/// The `pyroscope.receive_http` component.
pub type ReceiveHttp = PushReceiver<intake::PyroscopeApi>;
