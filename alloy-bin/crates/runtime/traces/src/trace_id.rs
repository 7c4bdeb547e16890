//! The ID of a trace.

/// The ID of a trace. It has 16 bytes; a shorter one is filled up with zeros.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TraceId(pub [u8; 16]);

impl TraceId {
    /// Reads the ID of a span.
    pub fn of(bytes: &[u8]) -> Self {
        let mut id = [0; 16];
        let length = bytes.len().min(16);
        id[..length].copy_from_slice(&bytes[..length]);
        TraceId(id)
    }

    /// Returns the key that decides which member owns the trace.
    pub fn key(self) -> u64 {
        let half = |from: usize| {
            u64::from_be_bytes(self.0[from..from + 8].try_into().expect("eight bytes"))
        };
        // Some tracers set the first half to zero or to the time.
        half(0).rotate_left(32) ^ half(8)
    }
}
