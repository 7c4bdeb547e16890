//! `loki.source.kubernetes`: reads the logs of containers through the Kubernetes API.

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use super::container_logs::ContainerLogs;
use alloy_component::{Component, Context, ExportType};
use alloy_formats::telemetry::Page;

pub use super::container_logs::Arguments;

/// The component `loki.source.kubernetes`.
pub struct SourceKubernetes(ContainerLogs);

#[async_trait]
impl Component for SourceKubernetes {
    const NAME: &'static str = "loki.source.kubernetes";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        ContainerLogs::new(arguments, context).map(SourceKubernetes)
    }

    async fn run(&self, stop: CancellationToken) {
        self.0.run(stop).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        self.0.update(arguments)
    }

    fn collect(&self, page: &mut Page) {
        self.0.collect(page);
    }
}
