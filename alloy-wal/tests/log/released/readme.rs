//! The program in the README of 0.1.0.

use alloy_wal::{Item, Log, Options, Read, Start, Wal};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let directory = tempfile::tempdir()?;
    let log = Log::open(directory.path(), Options::default())?;
    let sender = log.consumer("sender", Start::Oldest)?;

    log.append(&[b"one", b"two"], 1_700_000_000_000)?; // staged: lost with the process
    log.write()?; // written: survives `kill -9`
    log.sync()?; // durable: survives power loss

    let mut next = log.next_unacknowledged(sender, 0)?;
    for item in log.read(next, Read::default())? {
        if let Item::Record(record) = &item {
            assert!(["one", "two"].contains(&std::str::from_utf8(&record.payload)?));
        }
        log.acknowledge(sender, next..item.next())?; // a gap is acknowledged like a record
        next = item.next();
    }
    log.release(1_700_000_000_000)?; // saves the cursors, frees what nobody needs
    Ok(())
}

#[test]
fn it_runs() {
    main().expect("it ends well");
}
