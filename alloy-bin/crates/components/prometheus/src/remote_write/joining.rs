//! Joins records into a request of version 1.0.
//!
//! Each record is compressed alone, and has all its names once. For small records these are much of the request, so such a
//! request is compressed again as a whole. Large records would gain too little for the CPU time.

use std::sync::{Mutex, PoisonError};

use bytes::Bytes;

use alloy_formats::{SpliceError, compress, decompressed_len, join};

/// The mean uncompressed size up to which records count as small: about 100 series.
const SMALL_RECORD_BYTES: usize = 12 << 10;
/// The largest buffer that is kept: a request of 2,000 samples has about a quarter of it.
const KEPT_BYTES_MAX: usize = 1 << 20;

/// The buffer for an uncompressed request. New memory would take a quarter of the time for compressing it again.
static BUFFER: Mutex<Vec<u8>> = Mutex::new(Vec::new());

/// Returns one block with the content of all.
pub(super) fn join_records(blocks: &[Bytes]) -> Result<Bytes, SpliceError> {
    let joined = join(blocks)?;
    let are_small = |bytes| blocks.len() > 1 && bytes <= blocks.len() * SMALL_RECORD_BYTES;
    let Some(bytes) = decompressed_len(&joined).filter(|bytes| are_small(*bytes)) else {
        return Ok(joined);
    };
    let buffer = || BUFFER.lock().unwrap_or_else(PoisonError::into_inner);
    let mut plain = std::mem::take(&mut *buffer());
    plain.resize(bytes.max(plain.len()), 0);
    // A damaged record stays as it is: the endpoint will refuse it and name the reason.
    let length = snap::raw::Decoder::new().decompress(&joined, &mut plain);
    let again = length.ok().map(|length| compress(&plain[..length]));
    if plain.capacity() <= KEPT_BYTES_MAX {
        *buffer() = plain;
    }
    Ok(again
        .filter(|again| again.len() < joined.len())
        .map_or(joined, Bytes::from))
}

#[cfg(test)]
mod tests {
    use alloy_formats::telemetry::{Labels, SampleBatch};
    use alloy_formats::{RemoteWriteEncoder, decompress};

    use super::*;

    /// Returns the records of 50 targets with so many series.
    fn records(series: u32) -> Vec<Bytes> {
        let encoder = RemoteWriteEncoder::new(&Labels::new::<&str, &str>([]));
        let record = |target: u32| {
            let (mut batch, mut plain) = (SampleBatch::new(0), Vec::new());
            for number in 0..series {
                let name = format!("metric_{:x}_total", number.wrapping_mul(0x9e37_79b9));
                let instance = format!("10.0.0.{target}:9100");
                let labels = [("__name__", &*name), ("instance", &*instance)];
                batch.push(labels, 1_700_000_000_000, number.into());
            }
            encoder.encode(batch.iter(), &mut plain);
            compress(&plain).into()
        };
        (0..50).map(record).collect()
    }

    #[test]
    fn small_records_give_a_shorter_request_with_the_same_content() {
        let records = records(20);
        let (spliced, joined) = (join(&records).unwrap(), join_records(&records).unwrap());
        assert_eq!(decompress(&joined).unwrap(), decompress(&spliced).unwrap());
        assert!(3 * joined.len() < 2 * spliced.len());
    }

    #[test]
    fn large_and_damaged_records_are_only_spliced() {
        let mut damaged = records(20);
        damaged[7].truncate(30);
        for records in [records(500), damaged] {
            assert_eq!(join_records(&records), join(&records));
        }
    }
}
