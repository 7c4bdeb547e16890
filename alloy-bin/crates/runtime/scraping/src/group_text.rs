//! The text of a group: a page in Prometheus text with one line for each series, as one zstd frame. A long text is written
//! and read in parts.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};

/// The most bytes of a text that are in memory at once. Tests have short pages.
const WHOLE_BYTES_MAX: usize = if cfg!(test) { 200 } else { 512 << 10 };
/// The size of the parts in which a longer text is read.
const PART_BYTES: u64 = if cfg!(test) { 100 } else { 128 << 10 };
/// Higher levels take longer and gain little.
const LEVEL: i32 = 3;
const ANY_TEXT: &str = "the level is valid, and any text can be compressed";
const OWN_TEXT: &str = "this process has compressed the text";

/// A text that is complete.
pub(super) struct GroupText {
    frame: Box<[u8]>,
    /// The size of the decompressed text.
    bytes: usize,
}

/// A text that is being written.
#[derive(Default)]
pub(crate) struct TextWriter {
    /// The lines that are not compressed yet.
    lines: Vec<u8>,
    /// The earlier lines of a long text, and their size.
    earlier: Option<Box<zstd::Encoder<'static, Vec<u8>>>>,
    earlier_bytes: usize,
}

impl TextWriter {
    /// Adds the line that `write` appends.
    pub(crate) fn push(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        write(&mut self.lines);
        if self.lines.len() > WHOLE_BYTES_MAX {
            let encoder = self.earlier.get_or_insert_with(|| {
                Box::new(zstd::Encoder::new(Vec::new(), LEVEL).expect(ANY_TEXT))
            });
            encoder.write_all(&self.lines).expect(ANY_TEXT);
            self.earlier_bytes += self.lines.len();
            self.lines.clear();
        }
    }

    /// Returns the same as [`GroupText::is_long`].
    pub(crate) fn is_long(&self) -> bool {
        self.earlier.is_some()
    }

    pub(super) fn finish(self) -> GroupText {
        let frame = match self.earlier {
            Some(mut encoder) => encoder
                .write_all(&self.lines)
                .and_then(|()| encoder.finish()),
            None => zstd::bulk::compress(&self.lines, LEVEL),
        };
        // The vector has more room than the frame needs.
        GroupText {
            frame: frame.expect(ANY_TEXT).as_slice().into(),
            bytes: self.earlier_bytes + self.lines.len(),
        }
    }
}

impl GroupText {
    /// Returns the compressed text.
    pub(super) fn frame(&self) -> &[u8] {
        &self.frame
    }

    /// Returns true if the text has several parts.
    pub(super) fn is_long(&self) -> bool {
        self.bytes > WHOLE_BYTES_MAX
    }

    /// Decompresses the text in parts of whole lines.
    pub(super) fn for_each_part(&self, mut visit: impl FnMut(&[u8])) {
        if !self.is_long() {
            return visit(&zstd::bulk::decompress(&self.frame, self.bytes).expect(OWN_TEXT));
        }
        let mut text = BufReader::new(zstd::Decoder::with_buffer(&*self.frame).expect(OWN_TEXT));
        let mut part = Vec::new();
        while text
            .by_ref()
            .take(PART_BYTES)
            .read_to_end(&mut part)
            .expect(OWN_TEXT)
            > 0
        {
            if !part.ends_with(b"\n") {
                text.read_until(b'\n', &mut part).expect(OWN_TEXT);
            }
            visit(&part);
            part.clear();
        }
    }
}
