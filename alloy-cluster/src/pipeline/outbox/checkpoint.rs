//! [`Checkpoint`]: the state of a key whose records are numbered. Integers are little-endian.
//!
//! ```text
//! | "\xffALLOY" 0 | version (1) | epoch (u64) | sequence (u64) | delivered (u64) | 0, or 1 | progress ... |
//! ```
//! Any other state is bare progress, which is the format before version 1.

use bytes::{Buf, BufMut, Bytes};

const MAGIC: &[u8] = b"\xffALLOY\0\x01";
/// The bytes of a state that are not the job's.
pub(crate) const HEADER_BYTES: usize = MAGIC.len() + 25;

/// A job's progress, and the numbers of its records.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Checkpoint {
    /// The epoch of the job that has saved it.
    pub epoch: u64,
    /// The sequence of the first record after the progress.
    pub sequence: u64,
    /// The high-water mark of a source that is replayed: the sequence of its first undelivered record.
    pub(super) delivered: u64,
    /// The job's progress, or `None` if it has not appended yet.
    pub progress: Option<Bytes>,
}

impl Checkpoint {
    /// Reads the state of a key.
    pub fn decode(state: &Bytes) -> Self {
        let Some(mut fields) = state
            .get(..HEADER_BYTES)
            .and_then(|header| header.strip_prefix(MAGIC))
        else {
            return Checkpoint {
                progress: Some(state.clone()),
                ..Checkpoint::default()
            };
        };
        Checkpoint {
            epoch: fields.get_u64_le(),
            sequence: fields.get_u64_le(),
            delivered: fields.get_u64_le(),
            progress: (fields.get_u8() != 0).then(|| state.slice(HEADER_BYTES..)),
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut state = MAGIC.to_vec();
        state.put_u64_le(self.epoch);
        state.put_u64_le(self.sequence);
        state.put_u64_le(self.delivered);
        state.put_u8(u8::from(self.progress.is_some()));
        state.put_slice(self.progress.as_deref().unwrap_or_default());
        state.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_progress_an_empty_one_and_a_bare_one_stay_apart() {
        for progress in [None, Some(Bytes::new()), Some(Bytes::from(vec![7; 50]))] {
            let checkpoint = Checkpoint {
                epoch: 1,
                sequence: 2,
                delivered: 3,
                progress: progress.clone(),
            };
            assert_eq!(Checkpoint::decode(&checkpoint.encode()), checkpoint);
            assert_eq!(
                progress
                    .as_ref()
                    .and_then(|bare| Checkpoint::decode(bare).progress),
                progress
            );
        }
    }
}
