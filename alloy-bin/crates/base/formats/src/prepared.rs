//! Keeps the series of a remote-write request, and writes compressed requests with other samples of them. Most requests
//! have the series of an earlier one.
//!
//! | file | what |
//! | --- | --- |
//! | `parts.rs` | the labels of a request, each of them once |
//! | `texts.rs` | their bytes, and which of these repeat earlier ones |
//! | `writer.rs` | a request with these labels and any samples |
//! | `block.rs` | the elements of a snappy block |
//! | `similar.rs` | requests that differ only in the labels of their targets |
//!
//! A snappy block consists of literals, and of copies of earlier bytes. An encoder spends its time on searching for these
//! bytes. Here it is known which labels are equal, so a label is a copy of an earlier occurrence, at any distance. The
//! uncompressed request is never made.

mod block;
mod parts;
mod similar;
mod texts;
mod writer;

use std::sync::Arc;

use bytes::Bytes;

use self::parts::Parts;
use self::similar::Counted;
pub use self::similar::SimilarRequests;
use self::texts::Texts;
use crate::points::Samples;
use crate::snappy::decompress;

/// The series of a request (1.0 or 2.0), whose samples can be replaced.
#[derive(Debug, Clone)]
pub struct PreparedRequest {
    common: Arc<Common>,
    /// The parts that all series have, such as the labels of their target.
    own: Texts,
    head: Head,
}

/// The parts that a request shares with similar ones.
#[derive(Debug)]
struct Common {
    parts: Parts,
    /// Set if [`SimilarRequests`] counts these bytes.
    counted: Option<Counted>,
}

/// The fields of a request that are not series. In version 2.0 these are the symbols.
#[derive(Debug, Clone)]
struct Head {
    /// The fields as a snappy block; empty if there are none.
    block: Box<[u8]>,
    /// The number of symbols. Version 1.0 has none.
    symbols: u32,
}

impl PreparedRequest {
    /// Prepares a compressed request. Each of its samples and histograms counts as a series. `None`: it is damaged, or has
    /// no sample.
    ///
    /// ```
    /// use alloy_formats::telemetry::{Labels, SampleBatch};
    /// use alloy_formats::{PreparedRequest, RemoteWriteEncoder, compress, pack_points};
    ///
    /// let mut batch = SampleBatch::new(0);
    /// batch.push([("__name__", "up"), ("job", "node")], 1_700_000_000_000, 1.0);
    /// let mut plain = Vec::new();
    /// RemoteWriteEncoder::new(&Labels::new::<&str, &str>([])).encode(batch.iter(), &mut plain);
    /// let prepared = PreparedRequest::new(&compress(&plain)).expect("it has a sample");
    /// let points = pack_points(&[(1_700_000_015_000, 0.0)]);
    /// let body = prepared.with_samples(&points).expect("as many points");
    /// # assert!(!body.is_empty());
    /// ```
    pub fn new(body: &[u8]) -> Option<Self> {
        let (parts, own, head) = parts::read(&decompress(body)?)?;
        Some(PreparedRequest {
            common: Arc::new(Common {
                parts,
                counted: None,
            }),
            own,
            head,
        })
    }

    /// Returns the number of bytes that this takes in memory, without those that [`SimilarRequests`] counts.
    pub fn bytes(&self) -> usize {
        let common = if self.common.counted.is_none() {
            self.common.parts.bytes()
        } else {
            0
        };
        size_of::<Self>() + self.own.bytes() + self.head.block.len() + common
    }

    /// Returns the compressed request with these times and values. `None`: there are more or fewer points than series.
    #[cfg(test)]
    pub(crate) fn with_points(&self, points: &[(i64, f64)]) -> Option<Bytes> {
        writer::write(
            self,
            &Samples {
                points: points.to_vec(),
                ended: Vec::new(),
                extras: &[],
            },
        )
    }

    /// Returns the compressed request with these packed samples. `None`: they are damaged, or are those of other series.
    pub fn with_samples(&self, packed: &[u8]) -> Option<Bytes> {
        writer::write(self, &Samples::unpack(packed)?)
    }
}

#[cfg(test)]
mod tests;
