//! Every name of 0.1.0, each struct with all of its fields, and each enum matched to the end: a
//! field, a variant or a required method more does not compile here.
#![allow(unused_imports)]

use std::ops::Range;
use std::task::{Context, Poll};

use alloy_wal::conformance::{Subject, Survives};
use alloy_wal::{
    Consumer, ConsumerEntry, ConsumerId, Crash, Cursor, CursorsState, Error, FaultyStorage,
    FileStorage, Fill, Gap, GapReason, Inspection, Item, Limit, Log, MemoryLog, Operation, Options,
    Policy, Position, Read, Record, Recovery, Result, SegmentEntry, SegmentFile, SegmentReport,
    SegmentState, Start, Stats, Storage, Wal, Watermarks,
};

fn options() -> Options {
    Options {
        segment_bytes: 64 << 20,
        max_bytes: 2 << 30,
        max_age_ms: None,
        policy: Policy::Refuse,
        max_record_bytes: 16 << 20,
        max_staged_bytes: 32 << 20,
        max_unsynced_bytes: 16 << 20,
        cache_bytes: 2 << 20,
        window: 65_536,
        max_consumers: 64,
        spares: 1,
        map: false,
    }
}

fn lost(item: Item) -> Range<Position> {
    match item {
        Item::Record(Record {
            position,
            stamp_ms: _,
            payload: _,
        }) => position..position,
        Item::Gap(Gap {
            positions,
            reason: _,
        }) => positions,
    }
}

fn words(start: Start, policy: Policy, fill: Fill, cursors: CursorsState) -> [&'static str; 4] {
    [
        match start {
            Start::Oldest => "oldest",
            Start::Newest => "newest",
        },
        match policy {
            Policy::Refuse => "refuse",
            Policy::DropOldest => "drop oldest",
        },
        match fill {
            Fill::Reserve => "reserve",
            Fill::Zeros => "zeros",
        },
        match cursors {
            CursorsState::Saved => "saved",
            CursorsState::Missing => "missing",
            CursorsState::Damaged => "damaged",
        },
    ]
}

/// A log of one's own has the methods that 0.1.0 required, and no other.
struct Empty;

impl Wal for Empty {
    fn append(&self, _batch: &[&[u8]], _stamp_ms: u64) -> Result<Range<Position>> {
        Ok(0..0)
    }
    fn write(&self) -> Result<Watermarks> {
        Ok(self.watermarks())
    }
    fn sync(&self) -> Result<Watermarks> {
        Ok(self.watermarks())
    }
    fn watermarks(&self) -> Watermarks {
        Watermarks {
            released: 0,
            durable: 0,
            written: 0,
            staged: 0,
        }
    }
    fn poll_watermarks(&self, _context: &mut Context<'_>, _seen: &Watermarks) -> Poll<Watermarks> {
        Poll::Pending
    }
    fn read(&self, _from: Position, Read { items: _, bytes: _ }: Read) -> Result<Vec<Item>> {
        Ok(Vec::new())
    }
    fn consumer(&self, _name: &str, _start: Start) -> Result<ConsumerId> {
        Err(Error::UnknownConsumer)
    }
    fn remove_consumer(&self, _id: ConsumerId) -> Result<()> {
        Err(Error::UnknownConsumer)
    }
    fn consumers(&self) -> Vec<Consumer> {
        Vec::new()
    }
    fn cursor(&self, _id: ConsumerId) -> Result<Cursor> {
        Ok(Cursor {
            acknowledged: 0,
            saved: 0,
            ahead: 0,
            dropped: 0,
            lag_records: 0,
            lag_bytes: 0,
            oldest_stamp_ms: None,
        })
    }
    fn acknowledge(&self, _id: ConsumerId, _positions: Range<Position>) -> Result<()> {
        Err(Error::UnknownConsumer)
    }
    fn next_unacknowledged(&self, _id: ConsumerId, _from: Position) -> Result<Position> {
        Err(Error::UnknownConsumer)
    }
    fn note_cursors(&self) -> Result<()> {
        Ok(())
    }
    fn save_cursors(&self) -> Result<()> {
        Ok(())
    }
    fn release(&self, _now_ms: u64) -> Result<Watermarks> {
        Ok(self.watermarks())
    }
    fn prepare(&self) -> Result<()> {
        Ok(())
    }
    fn stats(&self) -> Stats {
        Stats {
            appended_records: 0,
            appended_bytes: 0,
            writes: 0,
            syncs: 0,
            storage_failures: 0,
            dropped_records: 0,
            damaged_records: 0,
            segments: 0,
            disk_bytes: 0,
            limit_bytes: 0,
            memory_bytes: 0,
        }
    }
}

#[test]
fn a_log_can_be_closed_and_opened_in_one_scope() -> Result<()> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    for _ in 0..2 {
        let log = Log::open(directory.path(), options())?;
        log.close()?;
        let again = Log::open(directory.path(), options())?;
        assert_eq!(again.watermarks(), Empty.watermarks());
        again.close()?;
    }
    Ok(())
}
