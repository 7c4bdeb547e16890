//! The properties that identify a file, whatever its current name is.

use std::num::NonZeroU64;

use twox_hash::XxHash64;

/// The place where the file system keeps the file. Device numbers differ between nodes and reboots,
/// so only the inode is compared with saved values; a [`Fingerprint`] confirms the match.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default)]
pub struct Identity {
    /// The device.
    pub device: u64,
    /// The inode on it.
    pub inode: u64,
}

/// A hash of the first bytes that were delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fingerprint {
    /// The XXH64 hash of the first `bytes` bytes.
    pub hash: u64,
    /// The number of bytes that the hash covers, at most [`Fingerprint::BYTES_MAX`].
    pub bytes: u32,
}

impl Fingerprint {
    /// The maximum number of bytes that a fingerprint covers. Log lines begin with a time, so a few
    /// lines are enough to distinguish files.
    pub const BYTES_MAX: usize = 1024;

    /// Returns the fingerprint of a file that begins with `head`.
    pub fn of(head: &[u8]) -> Self {
        let head = &head[..head.len().min(Self::BYTES_MAX)];
        Fingerprint {
            hash: XxHash64::oneshot(0, head),
            bytes: head.len() as u32,
        }
    }

    /// Returns true if a file that begins with `head` may be the one with this fingerprint.
    pub fn matches(self, head: &[u8]) -> bool {
        head.get(..self.bytes as usize)
            .is_some_and(|covered| Self::of(covered) == self)
    }
}

/// The fingerprint of no bytes, which matches every file.
impl Default for Fingerprint {
    fn default() -> Self {
        Fingerprint::of(b"")
    }
}

/// A hash of the last bytes before a position. It distinguishes files whose first bytes are the
/// same, for example a long line with the names of columns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Preceding(
    /// The hash with [`Preceding::MARK`].
    NonZeroU64,
);

impl Preceding {
    /// The number of bytes that the hash covers.
    pub(crate) const BYTES: usize = 256;

    /// The bit that marks a saved number as such a hash. The hash is saved in the field of the
    /// device, and device numbers do not need this bit. JSON tools keep numbers up to 2^53 exact.
    const MARK: u64 = 1 << 52;

    /// Returns the hash of the last of these bytes, or `None` if there are fewer than
    /// [`Preceding::BYTES`].
    pub fn of(bytes: &[u8]) -> Option<Self> {
        let last = bytes.len().checked_sub(Self::BYTES)?;
        Preceding::decode((XxHash64::oneshot(0, &bytes[last..]) % Self::MARK) | Self::MARK)
    }

    /// Returns the number that is saved in the field of the device.
    pub(super) fn encode(self) -> u64 {
        self.0.get()
    }

    /// Decodes a saved number. `None` means that the number is a device.
    pub(super) fn decode(number: u64) -> Option<Self> {
        NonZeroU64::new(number)
            .filter(|_| (Self::MARK..2 * Self::MARK).contains(&number))
            .map(Preceding)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fingerprint_covers_what_it_was_made_of_and_nothing_behind() {
        let fingerprint = Fingerprint::of(b"one\ntwo\n");
        assert!(fingerprint.matches(b"one\ntwo\nthree\n"));
        assert!(!fingerprint.matches(b"one\ntwo"));
        assert!(!fingerprint.matches(b"one\n2wo\n"));
        assert!(Fingerprint::default().matches(b"anything"));
    }
}
