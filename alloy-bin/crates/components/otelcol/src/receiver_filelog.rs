//! `otelcol.receiver.filelog`: follows log files like `loki.source.file`, and parses their lines with operators of the
//! Collector.

use std::sync::{Arc, Mutex, PoisonError};

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::filelog::Reader;
use alloy_component::{Component, Context, ExportType, LogsReceiver};
use alloy_formats::telemetry::Page;
use alloy_tailing::followed_files::{self, FollowedFiles};

pub use crate::filelog::Arguments;

/// The component `otelcol.receiver.filelog`.
pub struct ReceiverFilelog {
    source: FollowedFiles,
    reader: Mutex<Arc<Reader>>,
}

/// Returns the arguments of the source, which hands its lines to the reader.
fn source(arguments: Arguments) -> (followed_files::Arguments, Arc<Reader>) {
    let Arguments { mut source, reader } = arguments;
    source.forward_to = vec![reader.clone() as LogsReceiver];
    (source, reader)
}

#[async_trait]
impl Component for ReceiverFilelog {
    const NAME: &'static str = "otelcol.receiver.filelog";
    const EXPORTS: &'static [ExportType] = &[];
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let (source, reader) = source(arguments);
        Ok(ReceiverFilelog {
            source: FollowedFiles::new(source, context)?,
            reader: Mutex::new(reader),
        })
    }

    async fn run(&self, stop: CancellationToken) {
        self.source.run(stop).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let (source, reader) = source(arguments);
        *self.reader.lock().unwrap_or_else(PoisonError::into_inner) = reader;
        self.source.update(source);
        Ok(())
    }

    fn collect(&self, page: &mut Page) {
        self.source.collect(page);
        self.reader
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .collect(page);
    }
}
