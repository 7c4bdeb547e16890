//! One refusal in the store, and its bytes.
//!
//! ```text
//! | length u32 | hash u64 | version 1 | protocol | reason | in part | time ms u64 | answer | record | record ...
//! ```
//! The numbers are little-endian. Length and hash (XXH64) cover all that follows them. The answer and each record begin
//! with their length u32. A record is one of the log (`wal/record.rs`).

use bytes::{Buf as _, BufMut as _, Bytes};
use twox_hash::XxHash64;

use crate::settings::policy::Protocol;
use crate::wal::framing::{put_bytes, take_bytes};
use crate::wal::record::Refers;
use crate::{Piece, Rejection};

const VERSION: u8 = 1;
/// The most bytes that are kept of an answer.
const ANSWER_BYTES_MAX: usize = 1024;

/// The data of one refused request.
#[derive(Debug, Clone)]
pub struct Entry {
    /// The time of the refusal, in milliseconds since the Unix epoch.
    pub time_ms: u64,
    /// The encoding of the pieces.
    pub protocol: Protocol,
    /// The reason under which the items are counted.
    pub reason: Rejection,
    /// The endpoint's answer.
    pub why: String,
    /// True if the endpoint has stored some of the items, and has not said which.
    pub is_stored_in_part: bool,
    /// The data.
    pub pieces: Vec<Piece>,
}

impl Entry {
    /// Returns the number of items in the pieces.
    pub fn items(&self) -> u64 {
        crate::wal::endpoint_log::items(&self.pieces)
    }

    /// Returns the content of an entry of OTLP as text, or `None` if it is damaged.
    #[cfg(feature = "otelcol")]
    pub fn otlp_text(piece: &Piece) -> Option<String> {
        let list = alloy_otlp_core::ItemList::read(&piece.body)?;
        Some(alloy_otlp_core::print_otlp(list.batch()))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let in_part = self.is_stored_in_part.into();
        let mut content = vec![VERSION, self.protocol as u8, self.reason as u8, in_part];
        content.put_u64_le(self.time_ms);
        put_bytes(
            &mut content,
            &self.why.as_bytes()[..self.why.len().min(ANSWER_BYTES_MAX)],
        );
        for piece in &self.pieces {
            // No other member sends these lines any more.
            let piece = Piece {
                origin: None,
                ..piece.clone()
            };
            put_bytes(&mut content, &piece.encode(Refers::Nothing));
        }
        let mut bytes = Vec::with_capacity(12 + content.len());
        bytes.put_u32_le(content.len() as u32);
        bytes.put_u64_le(XxHash64::oneshot(0, &content));
        bytes.extend_from_slice(&content);
        bytes
    }

    /// Removes and returns the first entry. `None`: it is incomplete or damaged.
    pub(super) fn decode(bytes: &mut Bytes) -> Option<Entry> {
        let length = bytes.try_get_u32_le().ok()? as usize;
        let hash = bytes.try_get_u64_le().ok()?;
        let mut content = (length <= bytes.len()).then(|| bytes.split_to(length))?;
        if XxHash64::oneshot(0, &content) != hash {
            return None;
        }
        let [VERSION, protocol, reason, in_part] = content.try_get_u32().ok()?.to_be_bytes() else {
            return None;
        };
        let mut entry = Entry {
            time_ms: content.try_get_u64_le().ok()?,
            protocol: *Protocol::ALL.get(usize::from(protocol))?,
            reason: *Rejection::ALL.get(usize::from(reason))?,
            why: String::from_utf8_lossy(&take_bytes(&mut content)?).into_owned(),
            is_stored_in_part: in_part != 0,
            pieces: Vec::new(),
        };
        while !content.is_empty() {
            entry
                .pieces
                .push(Piece::decode(&take_bytes(&mut content)?)?.0);
        }
        Some(entry)
    }
}
