//! The position up to which a file is delivered. It is saved, replicated and handed over.

use std::time::{Duration, SystemTime};

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::{Fingerprint, Identity, Preceding};

/// The position up to which a file is delivered. It is valid on every node that sees the same file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Position {
    /// The identity of the file, whatever its current name is.
    pub identity: Identity,
    /// The hash of the first bytes of the file: of the delivered ones, or of all if none is
    /// delivered yet.
    pub fingerprint: Fingerprint,
    /// The hash of the bytes before the offset. `None` while the fingerprint covers all of them, or
    /// if the position was written by an agent that does not support this hash.
    pub preceding: Option<Preceding>,
    /// All bytes before this offset were accepted by the receivers. A line begins here, or the next
    /// piece of a very long one.
    pub offset: u64,
    /// The timestamp of the last line, in nanoseconds since the Unix epoch. The next line gets a
    /// larger one.
    pub last_ns: i64,
    /// The batch that was in progress.
    pub intent: Option<Intent>,
}

/// A batch that was offered and may have been accepted. It is offered again with the same bytes and
/// the same timestamps, so that the receiver can recognize it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Intent {
    /// The offset at which the batch ends (exclusive).
    pub to: u64,
    /// The timestamp of the first line. Each further line is one nanosecond later.
    pub base_ns: i64,
}

/// The two ranges of a batch that ends in the file after that of its position.
///
/// They are packed into [`Intent::to`], so that positions keep their format. An agent that does not know this takes it
/// for an offset beyond the file, and reads the lines with new times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Span {
    /// The offset at which the batch leaves the first file.
    pub(super) to: u64,
    /// The number of bytes that it takes from the beginning of the next file.
    pub(super) next_bytes: u64,
}

impl Span {
    /// No offset has the highest bit. Below it are 23 bits for `next_bytes` (8 MiB), and 40 for `to` (1 TiB).
    const MARK: u64 = 1 << 63;
    const TO_BITS: u32 = 40;

    /// Returns the intent of the batch, or `None` if a number is too large.
    pub(super) fn intent(self, base_ns: i64) -> Option<Intent> {
        let fits = self.to < 1 << Self::TO_BITS && self.next_bytes < Self::MARK >> Self::TO_BITS;
        fits.then_some(Intent {
            to: Self::MARK | self.next_bytes << Self::TO_BITS | self.to,
            base_ns,
        })
    }

    /// Returns the ranges of the intent, or `None` if its batch lies in one file.
    pub(super) fn of(intent: Intent) -> Option<Self> {
        let packed = intent.to.checked_sub(Self::MARK)?;
        Some(Span {
            to: packed % (1 << Self::TO_BITS),
            next_bytes: packed >> Self::TO_BITS,
        })
    }
}

/// The first byte of an encoded position.
const VERSION: u8 = 1;

/// The number of bytes from which the beginning of a log differs from that of the next one: they include a time.
pub(super) const DISTINCT_BYTES: u32 = 64;

impl Position {
    /// Returns true if nothing of the file was offered, and its known bytes may be the beginning of any other file.
    pub(super) fn is_ambiguous(&self) -> bool {
        self.offset == 0 && self.intent.is_none() && self.fingerprint.bytes < DISTINCT_BYTES
    }

    /// Returns this position for content that is gone. No file has it, not even one that gets the same bytes again.
    pub(super) fn ended(self) -> Self {
        let fingerprint = Fingerprint {
            hash: 0,
            ..self.fingerprint
        };
        Position {
            fingerprint,
            ..self
        }
    }

    /// Returns the time at which the last line before the position was read, or `None` if no line was read.
    pub(super) fn read_at(&self) -> Option<SystemTime> {
        let ns = u64::try_from(self.last_ns).ok().filter(|ns| *ns > 0)?;
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_nanos(ns))
    }

    /// The length of an encoded position: version, device or hash of the preceding bytes, inode,
    /// fingerprint, offset, timestamp, presence of the intent, intent.
    pub(super) const ENCODED_BYTES: usize = 1 + 16 + 12 + 8 + 8 + 1 + 16;

    /// Returns the beginning of that file.
    pub(crate) fn beginning(identity: Identity, last_ns: i64) -> Self {
        Position {
            identity,
            last_ns,
            ..Position::default()
        }
    }

    /// Encodes the position in its compact form: 62 bytes, little endian, the version first.
    pub fn encode(&self) -> Bytes {
        let intent = self.intent.unwrap_or(Intent { to: 0, base_ns: 0 });
        let mut out = BytesMut::with_capacity(Self::ENCODED_BYTES);
        out.put_u8(VERSION);
        out.put_u64_le(self.device_or_preceding());
        out.put_u64_le(self.identity.inode);
        out.put_u64_le(self.fingerprint.hash);
        out.put_u32_le(self.fingerprint.bytes);
        out.put_u64_le(self.offset);
        out.put_i64_le(self.last_ns);
        out.put_u8(u8::from(self.intent.is_some()));
        out.put_u64_le(intent.to);
        out.put_i64_le(intent.base_ns);
        out.freeze()
    }

    /// Decodes the compact form. Returns `None` if it has another version or is invalid.
    pub fn decode(mut encoded: &[u8]) -> Option<Self> {
        if encoded.len() != Self::ENCODED_BYTES || encoded.get_u8() != VERSION {
            return None;
        }
        let (device, inode) = (encoded.get_u64_le(), encoded.get_u64_le());
        let fingerprint = Fingerprint {
            hash: encoded.get_u64_le(),
            bytes: encoded.get_u32_le(),
        };
        let offset = encoded.get_u64_le();
        let last_ns = encoded.get_i64_le();
        let has_intent = encoded.get_u8() == 1;
        let intent = Intent {
            to: encoded.get_u64_le(),
            base_ns: encoded.get_i64_le(),
        };
        let identity = Identity { device: 0, inode };
        let intent = has_intent.then_some(intent);
        let position = Position {
            identity,
            fingerprint,
            preceding: None,
            offset,
            last_ns,
            intent,
        };
        position
            .is_sound()
            .then_some(position.with_device_or_preceding(device))
    }

    /// Returns the number that is saved in the field of the device. Agents ignore the device of a
    /// saved position, because it differs between nodes. So the hash of the preceding bytes is
    /// saved there, and agents that do not support the hash can still read the position.
    pub(super) fn device_or_preceding(&self) -> u64 {
        self.preceding
            .map_or(self.identity.device, Preceding::encode)
    }

    /// Sets the fields that [`Position::device_or_preceding`] has encoded.
    pub(super) fn with_device_or_preceding(self, number: u64) -> Self {
        let preceding = Preceding::decode(number);
        let device = if preceding.is_some() { 0 } else { number };
        Position {
            identity: Identity {
                device,
                ..self.identity
            },
            preceding,
            ..self
        }
    }

    /// Returns true if the parts are consistent: the fingerprint covers delivered bytes if there
    /// are any, and the intent ends after the offset.
    pub(super) fn is_sound(&self) -> bool {
        let covered = self.fingerprint.bytes as usize;
        covered <= Fingerprint::BYTES_MAX
            && (covered as u64 <= self.offset || self.offset == 0)
            && self.intent.is_none_or(|intent| intent.to > self.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_survives_its_encoding() {
        let plain = Position {
            identity: Identity {
                device: 5,
                inode: 6,
            },
            fingerprint: Fingerprint { hash: 7, bytes: 8 },
            preceding: None,
            offset: 9,
            last_ns: -10,
            intent: None,
        };
        let underway = Position {
            intent: Some(Intent {
                to: 11,
                base_ns: 12,
            }),
            ..plain
        };
        let identity = Identity {
            device: 0,
            inode: 6,
        };
        let long = Position {
            identity,
            preceding: Preceding::of(&[7; 300]),
            offset: 2000,
            ..plain
        };
        assert!(long.preceding.is_some());
        for position in [plain, underway, long, Position::default()] {
            assert_eq!(Position::decode(&position.encode()), Some(position));
        }
    }

    #[test]
    fn what_is_no_position_is_refused() {
        let good = Position {
            offset: 20,
            ..Position::default()
        };
        let check = |encoded: &[u8]| assert_eq!(Position::decode(encoded), None, "{encoded:?}");
        check(b"");
        check(&good.encode()[1..]);
        check(&[b"\x02", &good.encode()[1..]].concat());
        check(
            &Position {
                fingerprint: Fingerprint { hash: 1, bytes: 21 },
                ..good
            }
            .encode(),
        );
        check(
            &Position {
                fingerprint: Fingerprint {
                    hash: 1,
                    bytes: 1025,
                },
                ..Position::default()
            }
            .encode(),
        );
        check(
            &Position {
                intent: Some(Intent { to: 20, base_ns: 1 }),
                ..good
            }
            .encode(),
        );
    }
}
