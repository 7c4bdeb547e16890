//! A writer for zip archives in memory (PKWARE APPNOTE 6.3.10, without its extensions), compressed
//! with deflate. The archives have few and small files. Existing crates also bring encryption and a
//! clock, and half of the dependency tree would have to be compiled again for them.

use std::io::Write as _;

use flate2::Compression;
use flate2::write::DeflateEncoder;

/// An archive to which files are added.
#[derive(Default)]
pub(super) struct Zip {
    out: Vec<u8>,
    directory: Vec<u8>,
    files: u16,
}

/// Fields that all files share. Version 2.0: deflate. Bit 11: names are UTF-8. Method 8: deflate.
/// Time: midnight of 1980-01-01, the earliest possible date.
const COMMON: [u16; 5] = [20, 1 << 11, 8, 0, 0x21];
/// The creator: version 2.0 on Unix.
const MADE_BY: u16 = 3 << 8 | 20;
/// The mode of a plain file, `rw-r--r--`.
const MODE: u32 = 0o100_644 << 16;

impl Zip {
    /// Adds a file. The file and the archive must be smaller than 4 GiB, and all files that the
    /// agent adds are much smaller.
    pub(super) fn add(&mut self, name: &str, content: &[u8]) {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
        let packed = encoder.write_all(content).and_then(|()| encoder.finish());
        let packed = packed.expect("memory takes all that is written");
        let mut entry: Vec<u8> = COMMON.iter().flat_map(|word| word.to_le_bytes()).collect();
        let size = |bytes: &[u8]| {
            u32::try_from(bytes.len())
                .expect("below 4 GiB")
                .to_le_bytes()
        };
        entry.extend(crc32fast::hash(content).to_le_bytes());
        entry.extend(size(&packed));
        entry.extend(size(content));
        entry.extend(
            u16::try_from(name.len())
                .expect("a short name")
                .to_le_bytes(),
        );
        // There is no extra field.
        entry.extend([0; 2]);

        let offset = size(&self.out);
        self.out.extend(b"PK\x03\x04");
        self.out.extend(&entry);
        self.out.extend(name.as_bytes());
        self.out.extend(&packed);

        self.directory.extend(b"PK\x01\x02");
        self.directory.extend(MADE_BY.to_le_bytes());
        self.directory.extend(&entry);
        // There is no comment, the disk number is 0, and there are no internal attributes.
        self.directory.extend([0; 6]);
        self.directory.extend(MODE.to_le_bytes());
        self.directory.extend(offset);
        self.directory.extend(name.as_bytes());
        self.files += 1;
    }

    /// Completes the archive and returns it.
    pub(super) fn finish(mut self) -> Vec<u8> {
        let word = |bytes: &[u8]| {
            u32::try_from(bytes.len())
                .expect("below 4 GiB")
                .to_le_bytes()
        };
        let (size, offset) = (word(&self.directory), word(&self.out));
        self.out.extend(&self.directory);
        self.out.extend(b"PK\x05\x06\0\0\0\0");
        self.out.extend(self.files.to_le_bytes());
        self.out.extend(self.files.to_le_bytes());
        self.out.extend(size);
        self.out.extend(offset);
        // There is no comment.
        self.out.extend([0; 2]);
        self.out
    }
}
