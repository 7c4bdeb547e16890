//! [`Unsynced`]: the writes that a power failure takes back. Changes of folders count as durable at once.

use std::collections::{BTreeMap, VecDeque};
use std::os::fd::RawFd;

use crate::clock::{self, MS, Ns};
use crate::kernel::{self, FileFacts};

/// Linux writes a dirty page back after this time, by default.
const WRITEBACK: Ns = 30_000 * MS;

/// The files with unsynced writes, by their inodes.
#[derive(Default)]
pub(crate) struct Unsynced(BTreeMap<u64, File>);

struct File {
    /// A second descriptor, which stays open when the program closes or renames the file.
    fd: RawFd,
    writes: VecDeque<Overwritten>,
}

/// The state of a file before one write.
struct Overwritten {
    at: Ns,
    file_bytes: u64,
    offset: u64,
    content: Vec<u8>,
}

impl Unsynced {
    /// Keeps the bytes that a write is about to replace.
    pub(crate) fn note_write(&mut self, fd: RawFd, facts: FileFacts, offset: u64, bytes: usize) {
        let file = self.0.entry(facts.inode).or_insert_with(|| File {
            fd: kernel::reopen(fd),
            writes: VecDeque::new(),
        });
        file.write_back();
        file.writes.push_back(Overwritten {
            at: clock::now(),
            file_bytes: facts.bytes,
            offset,
            content: kernel::read_at(file.fd, offset, bytes),
        });
    }

    /// Makes the writes durable that came before this time.
    pub(crate) fn note_sync(&mut self, inode: u64, began: Ns) {
        let Some(file) = self.0.get_mut(&inode) else {
            return;
        };
        file.writes.retain(|write| write.at > began);
        if file.writes.is_empty() {
            kernel::close(file.fd);
            self.0.remove(&inode);
        }
    }

    pub(crate) fn take_back(&mut self) {
        for file in self.0.values_mut() {
            file.write_back();
            for write in file.writes.iter().rev() {
                kernel::write_at(file.fd, write.offset, &write.content);
                kernel::truncate(file.fd, write.file_bytes);
            }
        }
    }
}

impl File {
    fn write_back(&mut self) {
        let now = clock::now();
        while self
            .writes
            .front()
            .is_some_and(|write| write.at + WRITEBACK < now)
        {
            self.writes.pop_front();
        }
    }
}
