//! `loki.source.file`: follows log files and forwards their lines, each once.

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use alloy_component::{Component, Context, ExportType};
use alloy_formats::telemetry::Page;
use alloy_tailing::followed_files::{Arguments, FollowedFiles};

/// The `loki.source.file` component.
pub struct SourceFile(FollowedFiles);

#[async_trait]
impl Component for SourceFile {
    const NAME: &'static str = "loki.source.file";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        FollowedFiles::new(arguments, context).map(SourceFile)
    }

    async fn run(&self, stop: CancellationToken) {
        self.0.run(stop).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        self.0.update(arguments);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.0.collect(page);
    }
}
