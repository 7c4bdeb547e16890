//! A receiver of logs inside the process, for tests of a component's parts.

use std::sync::Mutex;
use std::time::Duration;

use alloy_component::{ConsumeError, Consumer};
use alloy_formats::telemetry::LogBatch;
use tokio::sync::Notify;

/// The limit for each wait; a longer wait means that the test hangs.
const PATIENCE: Duration = Duration::from_secs(60);

/// Takes all lines, and keeps their texts.
#[derive(Default)]
pub struct LogSink {
    taken: Mutex<Vec<String>>,
    earlier: Mutex<Vec<String>>,
    changed: Notify,
}

impl LogSink {
    /// Waits until there is this number of lines, and returns all of them, or what is there after a minute.
    pub async fn lines(&self, count: usize) -> Vec<String> {
        let wait = async {
            while self.taken.lock().expect("no test panics here").len() < count {
                self.changed.notified().await;
            }
        };
        let _ = tokio::time::timeout(PATIENCE, wait).await;
        self.taken.lock().expect("no test panics here").clone()
    }

    /// Returns the lines that were shown with [`Consumer::remember`].
    pub fn earlier(&self) -> Vec<String> {
        self.earlier.lock().expect("no test panics here").clone()
    }
}

#[async_trait::async_trait]
impl Consumer<LogBatch> for LogSink {
    async fn consume(&self, batch: &LogBatch) -> Result<(), ConsumeError> {
        self.taken
            .lock()
            .expect("no test panics here")
            .extend(texts(batch));
        self.changed.notify_one();
        Ok(())
    }

    fn remembers(&self) -> bool {
        true
    }

    fn remember(&self, earlier: &LogBatch) {
        self.earlier
            .lock()
            .expect("no test panics here")
            .extend(texts(earlier));
    }
}

fn texts(batch: &LogBatch) -> impl Iterator<Item = String> {
    let entries = batch.streams.iter().flat_map(|stream| &stream.entries);
    entries.map(|entry| String::from_utf8_lossy(&entry.line).into_owned())
}
