//! `pyroscope.receive_http`: receives profiles through Pyroscope's APIs.
//!
//! | file | what |
//! | --- | --- |
//! | `intake.rs` | the routes, the limits and the answers |
//! | `push.rs` | requests to the push API, in protobuf and JSON |
//! | `ingest.rs` | the parameters of requests to `/ingest` |

mod ingest;
mod intake;
mod push;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use self::intake::{Intake, Now, router};
use alloy_component::{Component, Context, ExportType, Fanout, ProfilesReceiver};
use alloy_config::{Body, Decode, meaningless};
use alloy_formats::telemetry::Page;
use alloy_server::{HttpBlock, Listen, Port, PortBlock, Protection};

/// The arguments of the block.
pub struct Arguments {
    forward_to: Vec<ProfilesReceiver>,
    listen: Listen,
    protection: HttpBlock,
    read: Duration,
    write: Duration,
}

const DRAIN: Duration = Duration::from_secs(30);

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        meaningless(
            body,
            &[
                ("grpc", "profiles come over HTTP only, as in Alloy"),
                ("debug_info_upload_timeout", "debug information is not forwarded"),
            ],
        );
        let PortBlock { mut listen, read, write, protection } = body.block("http").unwrap_or_default();
        let drain = body.optional("graceful_shutdown_timeout", DRAIN);
        listen.limits.drain = if drain.is_zero() { DRAIN } else { drain };
        Arguments { forward_to: body.required("forward_to"), listen, protection, read, write }
    }
}

/// The `pyroscope.receive_http` component.
pub struct ReceiveHttp {
    port: Port,
    intake: Arc<Intake>,
}

#[async_trait]
impl Component for ReceiveHttp {
    const NAME: &'static str = "pyroscope.receive_http";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let Context { id, health, .. } = context;
        let (listen, protection, now) = taken_apart(arguments)?;
        let intake = Arc::new(Intake::new(health.clone(), now));
        Ok(ReceiveHttp { port: Port::new(id, health, listen, protection), intake })
    }

    async fn run(&self, stop: CancellationToken) {
        self.port.serve(router(self.intake.clone()), stop).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let (listen, protection, now) = taken_apart(arguments)?;
        self.port.update(&listen, protection)?;
        self.intake.set(now);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.intake.collect(page);
    }
}

fn taken_apart(arguments: Arguments) -> anyhow::Result<(Listen, Protection, Now)> {
    let Arguments { forward_to, listen, protection, read, write } = arguments;
    Ok((listen, Protection::new(protection)?, Now { next: Fanout::new(forward_to), read, write }))
}
