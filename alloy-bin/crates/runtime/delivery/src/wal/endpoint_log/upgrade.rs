//! Keeps series and streams in order across an upgrade. Earlier releases take the lane of a record from its source, later
//! ones take it from its labels. So a series can have two lanes in one log, and the old records have to be delivered first.

use std::io::Write;
use std::path::Path;

use alloy_system::storage;
use alloy_wal::Position;

/// The file in a log's folder that has the position of the first record with the lanes of this version.
const FILE: &str = "lanes";

/// Returns the position of the first record with the lanes of this version. `end` is the end of the log.
pub(super) fn position(directory: &Path, end: Position) -> Position {
    let file = directory.join(FILE);
    let effect = "the waiting records are sent before new ones";
    let decode = |bytes| {
        let text = String::from_utf8(bytes).ok()?;
        text.strip_suffix('\n')?.trim().parse::<Position>().ok()
    };
    if let Ok(Some(position)) = storage::load(&file, effect, decode) {
        return position.min(end);
    }
    // Without the file, more records than necessary wait after the next start.
    let _ = storage::replace(&file, |file| writeln!(file, "{end}"));
    end
}
