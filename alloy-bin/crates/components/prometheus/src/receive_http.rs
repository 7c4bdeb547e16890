//! `prometheus.receive_http`: receives samples over Prometheus remote write.
//!
//! | file | purpose |
//! | --- | --- |
//! | `arguments.rs` | the block |
//! | `intake.rs` | requests and their answers |
//! | `sharing.rs` | in a cluster, passes each series to the member that writes it |
//! | `relayed.rs` | the format of samples between members |

mod arguments;
mod intake;
mod relayed;
mod sharing;

use std::sync::Arc;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use self::arguments::Arguments;
use self::intake::RemoteWriteApi;
use self::sharing::Forwarder;
use alloy_component::{Component, Context, ExportType, OneWriter};
use alloy_formats::telemetry::{Page, write_metrics};
use alloy_ownership::Sharing;
use alloy_server::PushReceiver;

/// The `prometheus.receive_http` component.
pub struct ReceiveHttp {
    receiver: PushReceiver<RemoteWriteApi>,
    sharing: Sharing,
    /// The way to other members, if the agent can know others and shares the series.
    shared: Option<Arc<OneWriter<Forwarder>>>,
}

#[async_trait]
impl Component for ReceiveHttp {
    const NAME: &'static str = PushReceiver::<RemoteWriteApi>::NAME;
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(mut arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let sharing = arguments.sharing;
        let shared =
            (sharing == Sharing::Clustered && context.ownership.has_cluster()).then(|| {
                let local = Forwarder::new(context.id.clone(), arguments.forward_to.clone());
                OneWriter::new(&context.ownership, context.id.clone(), Arc::new(local))
            });
        arguments.shared.clone_from(&shared);
        Ok(ReceiveHttp {
            receiver: PushReceiver::build(arguments, context)?,
            sharing,
            shared,
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let following = async {
            if let Some(shared) = &self.shared {
                shared.follow(&stop).await;
            }
        };
        tokio::join!(self.receiver.run(stop.clone()), following);
    }

    fn update(&self, mut arguments: Arguments) -> anyhow::Result<()> {
        anyhow::ensure!(
            arguments.sharing == self.sharing,
            "clustering is switched by a restart of the component"
        );
        let forward_to = arguments.forward_to.clone();
        arguments.shared.clone_from(&self.shared);
        self.receiver.update(arguments)?;
        if let Some(shared) = &self.shared {
            shared.local().set_receivers(forward_to);
        }
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.receiver.collect(page);
        if let Some(shared) = &self.shared {
            let counts = shared.counts();
            write_metrics! { page,
                /// Samples that went to the member that owns their series, or came from another member.
                counter("alloy_receive_http_shared_samples_total", way = ["sent", "received"]) = counts.items,
                /// Members that share the series with this one, and members whose labels or endpoints differ.
                gauge("alloy_receive_http_members", kind = ["sharing", "different"]) = counts.members,
            }
        }
    }
}

#[cfg(test)]
mod tests;
