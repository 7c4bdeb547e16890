//! The memory of files that rest.

use super::File;

/// The allocator's next sizes are 320 and 384 bytes.
#[test]
fn a_file_takes_at_most_320_bytes() {
    assert!(size_of::<File>() <= 320, "{}", size_of::<File>());
}
