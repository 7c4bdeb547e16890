//! The program in the guide of 0.1.0.

use alloy_wal::{Item, Log, Options, Read, Start, Wal};

fn main() -> alloy_wal::Result<()> {
    let directory = std::env::temp_dir().join(format!("my-queue-{}", std::process::id()));
    let log = Log::open(&directory, Options::default())?;
    let sender = log.consumer("sender", Start::Oldest)?;
    let now_ms = 1_700_000_000_000; // yours: the log has no clock

    // Accept. Answer your client behind `write` (survives kill -9) or `sync` (survives power loss).
    log.append(&[b"one", b"two"], now_ms)?;
    log.sync()?;

    // Deliver, and say what is delivered.
    let mut next = log.next_unacknowledged(sender, 0)?;
    for item in log.read(next, Read::default())? {
        match &item {
            Item::Record(record) => println!("{}: {} bytes", record.position, record.payload.len()),
            Item::Gap(gap) => println!("{:?} are gone: {:?}", gap.positions, gap.reason),
        }
        log.acknowledge(sender, next..item.next())?;
        next = item.next();
    }

    // Forget: saves where consumers stand, and frees segments that nobody needs.
    log.release(now_ms)?;
    std::fs::remove_dir_all(&directory).ok();
    Ok(())
}

#[test]
fn it_runs() {
    main().expect("it ends well");
}
