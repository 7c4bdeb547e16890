//! Keeps series and streams in order across an upgrade. Earlier releases take the lane of a record from its source, later
//! ones take it from its labels. So a series can have two lanes in one log, and the old records have to be delivered first.

use std::path::Path;

use alloy_wal::Position;

/// The file in a log's folder that has the position of the first record with the lanes of this version.
const FILE: &str = "lanes";

/// Returns the position of the first record with the lanes of this version. `end` is the end of the log.
pub(super) fn position(directory: &Path, end: Position) -> Position {
    let file = directory.join(FILE);
    let noted = std::fs::read_to_string(&file)
        .ok()
        .and_then(|text| text.trim().parse::<Position>().ok());
    if let Some(position) = noted {
        return position.min(end);
    }
    // Without the file, more records than necessary wait after the next start.
    let _ = std::fs::write(file, format!("{end}\n"));
    end
}
