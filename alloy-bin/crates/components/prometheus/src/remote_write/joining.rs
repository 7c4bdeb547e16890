//! Joins records into a request of version 1.0.
//!
//! Each record is compressed alone, and has all its names once. For small records these are much of the request, so such a
//! request is compressed again as a whole. Large records would gain too little for the CPU time.

use bytes::Bytes;

use alloy_formats::{SpliceError, compress, decompress, decompressed_len, join};

/// The mean uncompressed size up to which records count as small: about 100 series.
const SMALL_RECORD_BYTES: usize = 12 << 10;

/// Returns one block with the content of all.
pub(super) fn join_records(blocks: &[Bytes]) -> Result<Bytes, SpliceError> {
    let joined = join(blocks)?;
    let are_small = |bytes| blocks.len() > 1 && bytes <= blocks.len() * SMALL_RECORD_BYTES;
    if !decompressed_len(&joined).is_some_and(are_small) {
        return Ok(joined);
    }
    // A damaged record stays as it is: the endpoint will refuse it and name the reason.
    let again = decompress(&joined).map(|plain| compress(&plain));
    Ok(again
        .filter(|again| again.len() < joined.len())
        .map_or(joined, Bytes::from))
}

#[cfg(test)]
mod tests {
    use alloy_formats::RemoteWriteEncoder;
    use alloy_formats::telemetry::{Labels, SampleBatch};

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
