//! A pipeline on a log of its own. Its sink is away in the first run, and gets all records from that log in the second.
//!
//! Run: `cargo run -p examples --no-default-features --example own_wal`
//!
//! `journal.rs` implements `Wal`, and `entry.rs` has its file format. The tests need the feature `testing` of `alloy-wal`.

mod entry;
mod journal;

use std::error::Error;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use alloy_cluster::delivery::{AppendError, DeliveryStatus};
use alloy_cluster::{Key, Outgoing, Output, Pipeline, StableKey, StopSignal};
use tokio::time::timeout;

use journal::Journal;

const READINGS: u64 = 100;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = tempfile::tempdir()?;
    let left = run(
        folder.path(),
        async |_| false,
        |status| status.backlog_records,
    )
    .await?;
    println!("the sink was away, so {left} records wait in the journal");

    let stored = Mutex::new(Vec::new());
    let sink = async |records| stored.lock().map(|mut all| all.extend(records)).is_ok();
    run(folder.path(), sink, |status| status.stored_records).await?;
    let stored: Vec<Outgoing> = stored.into_inner()?;
    println!("after a restart, the sink has {} records", stored.len());
    assert_eq!(left, READINGS);
    assert!(stored.iter().map(|record| record.sequence).eq(0..READINGS));
    Ok(())
}

/// Runs a member until `count` has reached the number of readings. Returns the number of records that it could not deliver.
async fn run<A: Future<Output = bool>>(
    folder: &Path,
    sink: impl Fn(Vec<Outgoing>) -> A,
    count: fn(&DeliveryStatus) -> u64,
) -> Result<u64, Box<dyn Error>> {
    let pipeline = Pipeline::builder("sensors", folder)
        .with_copies()
        .with_wal(Journal::open)
        .build([(Key::of("boiler"), "boiler")])
        .await?
        .with_patience(Duration::from_secs(1));
    let mut status = pipeline.status();
    let until = status.wait_for(|status| count(status) >= READINGS);
    let until = timeout(Duration::from_secs(60), async { drop(until.await) });
    Ok(pipeline.try_run(measure, sink, until).await?.records_left)
}

async fn measure(sensor: &str, output: Output, _stop: StopSignal) -> Result<(), AppendError> {
    for number in output.next_sequence()..READINGS {
        let reading = format!("{sensor} {number}");
        output.append(vec![reading.into()], "").await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use alloy_wal::conformance::{self, Subject, Survives};
    use alloy_wal::{Appender, Options, Result, Wal};
    use tempfile::{TempDir, tempdir};

    use super::*;

    struct Journals(TempDir);

    impl Subject for Journals {
        fn create(&mut self, options: Options) -> Result<Arc<dyn Wal>> {
            self.0 = tempdir().expect("a temporary folder");
            self.restart(options)
        }

        fn restart(&mut self, options: Options) -> Result<Arc<dyn Wal>> {
            Ok(Arc::new(Journal::open(self.0.path(), options)?))
        }

        fn survives(&self) -> Survives {
            Survives::Process
        }
    }

    #[test]
    fn the_journal_keeps_the_contract() -> Result<()> {
        conformance::check(&mut Journals(tempdir().expect("a temporary folder")))
    }

    #[tokio::test]
    async fn an_appender_makes_its_records_durable() -> Result<()> {
        let folder = tempdir().expect("a temporary folder");
        let journal = Arc::new(Journal::open(folder.path(), Options::default())?);
        let (appender, writer) = Appender::new(journal.clone());
        std::thread::spawn(|| writer.run());
        assert_eq!(appender.append(&[b"one", b"two"], 0).await?, 0..2);
        assert_eq!(journal.watermarks().durable, 2);
        Ok(())
    }

    #[test]
    fn a_pipeline_delivers_through_it() {
        main().expect("it runs");
    }
}
