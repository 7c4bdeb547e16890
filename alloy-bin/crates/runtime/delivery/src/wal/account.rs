//! The items of one log in the account of its component, and the reasons for which they are lost.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use alloy_system::{Account, Reason};

const NO_ROOM: &str = "the WAL refuses data";
pub(crate) const LOG_FULL: Reason = Reason::refused(
    "log_full",
    NO_ROOM,
    "Repair the endpoint, or give the WAL more space. The senders keep the data, and offer it again.",
);
pub(crate) const LOG_FULL_LOST: Reason = Reason::lost(
    "log_full",
    NO_ROOM,
    "Repair the endpoint, or give the WAL more space. Scrapes and data for an optional endpoint are not offered again.",
);
pub(crate) const TOO_OLD: Reason = Reason::lost(
    "too_old",
    "data has waited for longer than its age limit",
    "Repair the endpoint, or raise the age limit.",
);
pub(crate) const DAMAGED: Reason = Reason::lost(
    "damaged",
    "records of the WAL are gone",
    "Check the disk, and run `alloy tools wal verify` on the WAL.",
);
pub(crate) const OVERSIZED: Reason = Reason::lost(
    "larger_than_segment",
    "dropped data that is larger than half a segment of the WAL",
    "Raise `segment_bytes` in the block `wal`, or send smaller items.",
);

/// Counts the items of a log. The log itself knows only its records.
pub(crate) struct WalAccount {
    account: Account,
    endpoint: String,
    /// The items that were written in this run, or were found from an earlier one.
    stored: AtomicU64,
    /// Those of them that the reader has read, or has missed.
    read: AtomicU64,
    /// Those of them that are delivered or discarded.
    settled: AtomicU64,
}

impl WalAccount {
    /// Creates the account of a log of the current component.
    pub(crate) fn new(endpoint: &str) -> Self {
        let account = Account::current();
        let endpoint = endpoint.to_owned();
        WalAccount {
            account,
            endpoint,
            stored: 0.into(),
            read: 0.into(),
            settled: 0.into(),
        }
    }

    pub(crate) fn store(&self, items: u64) {
        self.stored.fetch_add(items, SeqCst);
        self.account.stored(items);
    }

    pub(crate) fn stored(&self) -> u64 {
        self.stored.load(SeqCst)
    }

    pub(crate) fn read(&self, items: u64) {
        self.read.fetch_add(items, SeqCst);
    }

    /// Notes that a new reader begins with the first undelivered record.
    pub(crate) fn read_again(&self) {
        self.read.store(self.settled.load(SeqCst), SeqCst);
    }

    /// Returns how many of the first `stored` items the reader has not seen.
    pub(crate) fn unread(&self, stored: u64) -> u64 {
        stored.saturating_sub(self.read.load(SeqCst))
    }

    /// Returns the number of items that are neither delivered nor discarded.
    pub(crate) fn unsettled(&self) -> u64 {
        self.stored().saturating_sub(self.settled.load(SeqCst))
    }

    /// Notes that items have moved into another log of the component.
    pub(crate) fn move_to(&self, other: &WalAccount, items: u64) {
        other.stored.fetch_add(items, SeqCst);
        self.settled.fetch_add(items, SeqCst);
    }

    pub(crate) fn deliver(&self, items: u64) {
        self.settled.fetch_add(items, SeqCst);
        self.account.delivered(items);
    }

    /// Discards items that are in the log.
    pub(crate) fn discard(&self, reason: &Reason, items: u64, detail: impl Display) {
        self.settled.fetch_add(items, SeqCst);
        self.turn_away(reason, items, detail);
    }

    /// Discards items that have not entered the log.
    pub(crate) fn turn_away(&self, reason: &Reason, items: u64, detail: impl Display) {
        self.account
            .discard(reason, items, format_args!("{}: {detail}", self.endpoint));
    }
}

impl Drop for WalAccount {
    fn drop(&mut self) {
        self.account.left_in_log(self.unsettled());
    }
}
