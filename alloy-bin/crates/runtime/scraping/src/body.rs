//! Passes a page to a parser part by part, and reserves the memory for the samples of each part before that.

use super::inflate::{Take, WHOLE_BYTES_MAX, inflate, stated_length};
use alloy_formats::PagePart;
use alloy_system::memory::{Reservation, Shortage};

/// The most memory and the most samples of a page that is light work. New series take about 2 µs each, so this is a tenth of a second.
pub(super) const LIGHT_BYTES: usize = 64 << 20;
const LIGHT_SAMPLES: usize = 50_000;
/// The memory of a sample beside its labels.
const SAMPLE_BYTES: usize = 32;
/// The forms in which the samples of a page are in memory: decoded, and encoded.
const COPIES: usize = 2;

/// A page as it was received. It can be read several times.
pub(super) struct Body<'a> {
    bytes: &'a [u8],
    /// The limit for the decompressed page. `None`: it is not compressed.
    gzip_limit: Option<usize>,
    /// The memory that the first reading has to reserve.
    memory: Option<(&'a mut Reservation, Costs)>,
    /// The size of the decompressed page, once it was read.
    pub(super) page_bytes: usize,
}

/// The properties of a page that decide how much memory its samples take.
#[derive(Clone, Copy)]
pub(super) struct Costs {
    pub(super) is_protobuf: bool,
    /// The size of the target's labels, which each sample gets.
    pub(super) label_bytes: usize,
    /// The number of samples on the target's last page, or 0 if that was refused.
    pub(super) last_samples: usize,
}

impl<'a> Body<'a> {
    /// Wraps a page that is not compressed.
    pub(super) fn plain(bytes: &'a [u8]) -> Self {
        Body {
            bytes,
            gzip_limit: None,
            memory: None,
            page_bytes: 0,
        }
    }

    /// Wraps a compressed page, which must have less than `limit` bytes.
    pub(super) fn gzip(bytes: &'a [u8], limit: usize) -> Self {
        Body {
            gzip_limit: Some(limit),
            ..Body::plain(bytes)
        }
    }

    /// Returns true if the page probably is heavy work. If that turns out while it is read, it is read again.
    pub(super) fn seems_heavy(&self, costs: Costs) -> bool {
        let bytes = costs.bytes(self.stated_bytes(), costs.last_samples);
        costs.last_samples > LIGHT_SAMPLES || bytes > LIGHT_BYTES / 8 * 7
    }

    /// Lets the page take its memory from this empty reservation. A large page that may exceed a limit is first decompressed
    /// without parsing, which refuses it much sooner.
    pub(super) fn within(
        mut self,
        memory: &'a mut Reservation,
        costs: Costs,
    ) -> anyhow::Result<Self> {
        let mut skip = |part: PagePart<'_>| Ok(part.bytes.len());
        if self
            .gzip_limit
            .is_some_and(|limit| self.stated_bytes() >= limit)
        {
            self.read(&mut skip)?;
        }
        self.memory = Some((memory, costs));
        if costs.last_samples == 0 && self.stated_bytes() > WHOLE_BYTES_MAX {
            self.read(&mut skip)?;
        }
        Ok(self)
    }

    /// Passes the page to `parse`. If that fails, the rest is still decompressed: damage or size may be the real cause.
    pub(super) fn read(&mut self, parse: &mut Take<'_>) -> anyhow::Result<()> {
        let (mut memory, mut failure) = (self.memory.take(), None);
        let (mut page_bytes, mut samples, mut unread) = (0, 0, 0);
        let mut take = |part: PagePart<'_>| {
            let new = &part.bytes[unread..];
            page_bytes += new.len();
            if let Some((memory, costs)) = &mut memory {
                samples += costs.samples_max(new);
                let buffer = if self.gzip_limit.is_some() {
                    part.bytes.len()
                } else {
                    0
                };
                reserve(
                    memory,
                    costs.bytes(page_bytes, samples).saturating_add(buffer),
                    samples,
                )?;
            }
            let read = if failure.is_none() {
                parse(part).map_err(|error| failure = Some(error)).ok()
            } else {
                None
            };
            unread = read.map_or(0, |read| part.bytes.len() - read);
            Ok(part.bytes.len() - unread)
        };
        match self.gzip_limit {
            Some(limit) => inflate(self.bytes, limit, &mut take)?,
            None => take(PagePart {
                bytes: self.bytes,
                is_last: true,
            })
            .map(drop)?,
        }
        self.page_bytes = page_bytes;
        failure.map_or(Ok(()), Err)
    }

    /// Returns the size that the page claims to have when it is decompressed.
    pub(super) fn stated_bytes(&self) -> usize {
        if self.gzip_limit.is_some() {
            stated_length(self.bytes)
        } else {
            self.bytes.len()
        }
    }
}

impl Costs {
    /// Returns about the highest number of samples that these bytes of a page can have.
    fn samples_max(self, bytes: &[u8]) -> usize {
        if self.is_protobuf {
            // These are the tags of a series, and of a bucket or a quantile.
            memchr::memchr2_iter(0x22, 0x1a, bytes).count()
        } else {
            memchr::memchr_iter(b'\n', bytes).count()
        }
    }

    fn bytes(self, page_bytes: usize, samples: usize) -> usize {
        samples
            .saturating_mul(SAMPLE_BYTES + self.label_bytes)
            .saturating_add(page_bytes)
            .saturating_mul(COPIES)
    }
}

/// Lets the reservation grow to this size.
fn reserve(memory: &mut Reservation, bytes: usize, samples: usize) -> Result<(), Shortage> {
    if samples > LIGHT_SAMPLES {
        memory.make_heavy();
    }
    memory.resize(bytes.max(memory.bytes()))
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use flate2::read::GzEncoder;

    use super::*;
    use crate::fetch::TooLarge;
    use alloy_system::memory::Budget;

    const LINES: usize = 1000;
    const COSTS: Costs = Costs {
        is_protobuf: false,
        label_bytes: 14,
        last_samples: 0,
    };
    /// The memory for the samples of the page.
    const SAMPLES_BYTES: usize = LINES * (SAMPLE_BYTES + 14 + "a 1\n".len()) * COPIES;

    fn packed() -> Vec<u8> {
        let (page, mut packed) = (b"a 1\n".repeat(LINES), Vec::new());
        GzEncoder::new(page.as_slice(), flate2::Compression::fast())
            .read_to_end(&mut packed)
            .unwrap();
        packed
    }

    #[test]
    fn each_byte_of_a_page_is_reserved_once_and_before_it_is_parsed() {
        let (budget, packed) = (Budget::new(1 << 20), packed());
        for last_samples in [0, LINES] {
            let mut memory = budget.reservation();
            let mut body = Body::gzip(&packed, usize::MAX)
                .within(
                    &mut memory,
                    Costs {
                        last_samples,
                        ..COSTS
                    },
                )
                .unwrap();
            for _ in 0..2 {
                let mut parsed = 0;
                let mut parse = |part: PagePart<'_>| {
                    let read = part.bytes.len() / 4 * 4;
                    parsed += read / 4;
                    assert!(budget.used_bytes() >= SAMPLES_BYTES / LINES * parsed);
                    Ok(read)
                };
                body.read(&mut parse).unwrap();
                assert_eq!((parsed, body.page_bytes), (LINES, 4 * LINES));
            }
            assert!((SAMPLES_BYTES..SAMPLES_BYTES + WHOLE_BYTES_MAX).contains(&memory.bytes()));
        }
    }

    #[test]
    fn a_page_above_a_limit_is_refused_before_it_is_parsed() {
        let refusal = |limit: usize| {
            let (mut memory, packed) = (Budget::new(SAMPLES_BYTES).reservation(), packed());
            Body::gzip(&packed, limit)
                .within(&mut memory, COSTS)
                .err()
                .expect("it is refused")
        };
        assert!(refusal(4 * LINES).is::<TooLarge>());
        assert!(matches!(
            refusal(4 * LINES + 1).downcast_ref(),
            Some(Shortage::TooLarge(_))
        ));
    }

    #[test]
    fn damage_behind_the_part_that_a_parser_refuses_is_the_cause() {
        let cause = |packed: &[u8]| {
            Body::gzip(packed, usize::MAX)
                .read(&mut |_| anyhow::bail!("syntax"))
                .unwrap_err()
                .to_string()
        };
        let packed = packed();
        assert_eq!(cause(&packed), "syntax");
        assert_eq!(
            cause(&packed[..packed.len() - 1]),
            "the page is not valid gzip"
        );
    }
}
