//! `otelcol.storage.file`: the storage that Alloy's configurations name for queues and positions. Both are
//! always on disk here, below `--storage.path`, so this component only has an export to refer to.

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::otlp::Storage;
use alloy_collector::DebugMetrics;
use alloy_component::{Component, Context, ExportType};
use alloy_config::{Body, Decode, ignore_with_warning};

/// The arguments of `otelcol.storage.file`. None of them has an effect.
#[derive(PartialEq)]
pub struct Arguments;

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        const PLACE: &str = "queues and positions are below --storage.path, which must be on a volume that \
                             outlives the agent";
        const SYNCED: &str =
            "a queue is synced after sync_interval in the block wal of its exporter";
        ignore_with_warning(
            body,
            &[
                ("directory", PLACE),
                ("create_directory", "no folder is used but --storage.path"),
                (
                    "directory_permissions",
                    "no folder is used but --storage.path",
                ),
                ("fsync", SYNCED),
                ("timeout", "nothing waits for a lock of the storage"),
                (
                    "compaction",
                    "space is freed as soon as the endpoint has the data",
                ),
            ],
        );
        Arguments
    }
}

/// The component `otelcol.storage.file`.
pub struct StorageFile;

#[async_trait]
impl Component for StorageFile {
    const NAME: &'static str = "otelcol.storage.file";
    const EXPORTS: &'static [ExportType] = &[("handler", Storage::handler)];
    type Arguments = Arguments;

    fn build(_: Arguments, context: Context) -> anyhow::Result<Self> {
        context.exports.set("handler", Storage::handler());
        Ok(StorageFile)
    }

    async fn run(&self, stop: CancellationToken) {
        stop.cancelled().await;
    }

    fn update(&self, _: Arguments) -> anyhow::Result<()> {
        Ok(())
    }
}
