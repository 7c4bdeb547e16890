//! Following log files: from bytes that appear in files to batches that the receivers accept, each
//! line once.
//!
//! | file | content |
//! | --- | --- |
//! | `followed_files.rs` | the files of one component: its targets, its share of them, and the saving of positions |
//! | `identity.rs` | the identity of a file: device, inode, and hashes of some of its bytes |
//! | `position.rs` | the position up to which a file is delivered: saved, and handed over with the file |
//! | `text.rs` | from bytes to lines, in each encoding |
//! | `cri_parts.rs` | characters that a container runtime has split between two lines |
//! | `follower.rs` | the core without I/O: takes sizes and bytes, answers which range to read and returns lines |
//! | `disk.rs` | the access to the disk: stat, open, read |
//! | `packed.rs` | compressed files, read from front to back |
//! | `not_text.rs` | files that give no lines: compressed ones, and those without line feeds |
//! | `content.rs` | the bytes of plain and compressed files |
//! | `locate.rs` | the files that a position may be in |
//! | `rotated.rs` | files that were rotated from a path, also those next to the target of a link |
//! | `rotated_name.rs` | the meaning of their names: which file is older |
//! | `ledger.rs` | the table of files: which tail reads which file, so that a rotated file is not read twice |
//! | `ledger/members.rs`, `tail/elsewhere.rs` | the same for shared files, whose names belong to different members |
//! | `originals.rs`, `tail/copies.rs` | the files of that table by their content, so that a copy is not read twice |
//! | `given_up.rs` | the warning for lines in rotated files that are no longer read |
//! | `put_off.rs` | lines that stay in the file until the next ones are written |
//! | `tail.rs` | one path across all its rotations: connects the follower with the disk |
//! | `tail/seam.rs`, `tail/lingering.rs` | lines that a rotation divides, and lines that are written to a rotated file |
//! | `watches.rs` | notifications of the kernel when an idle file changes |
//! | `pool.rs` | many tails: looks at files when they are due, a limited number of readers |
//! | `reader.rs` | the turn of one file: read, deliver, wait while there is no room |
//! | `steps.rs` | the threads of the readers: short steps run together |
//! | `room.rs` | the memory for blocks that are not accepted yet, shared by all readers |
//! | `bookmarks.rs` | the positions of one component, saved whole or as changes: used after a power loss |
//! | `journal.rs` | the positions since the last save: used if only the process has died |
//! | `recovery.rs` | loads both as the previous process left them |
//! | `predecessors.rs`, `components.rs` | the positions of removed components, and the components that exist |
//! | `legacy.rs` | the positions of other programs |
//! | `for_alloy.rs` | the positions in Grafana Alloy's format, for the way back |
//! | `metrics.rs` | counters that the component exports |
//!
//! A block of the file is read into one buffer; its lines are slices of that buffer, and one block is one batch:
//!
//! ```text
//!  file   ├─ delivered ─┼──────── batch [from, to) ────────┼ partial line ┤
//!                    offset                            intent.to         size
//! ```
//!
//! No bytes of a file are kept in memory between reads: a partial line is read again when the file
//! has grown. Invariant: a position moves only after the receivers have accepted the batch, and is
//! saved only after the batch is durable. It is in the journal before the next batch is offered.
#![forbid(unsafe_code)]

mod bookmarks;
mod components;
mod content;
mod cri_parts;
mod disk;
pub mod followed_files;
mod follower;
pub mod for_alloy;
mod given_up;
mod identity;
mod journal;
mod ledger;
mod legacy;
mod locate;
mod metrics;
mod not_text;
mod originals;
mod packed;
mod pool;
mod position;
mod predecessors;
mod put_off;
mod reader;
mod recovery;
mod room;
mod rotated;
mod rotated_name;
mod steps;
mod tail;
mod text;
mod watches;

pub use bookmarks::{Bookmark, Bookmarks, LoadError};
pub use cri_parts::is_cri_part;
pub use follower::{Chunk, Ending, Extent, Follower, Growth, Limits};
pub use identity::{Fingerprint, Identity, Preceding};
use journal::{Boot, Journal, Noted};
pub use legacy::{LegacyPositions, alloy_file, alloy_times, legacy_entries, legacy_positions};
pub use metrics::{FileMetrics, Metrics};
pub use packed::Format;
pub use pool::Source;
use pool::{Event, Pool, PoolOptions};
pub use position::{Intent, Position};
use recovery::Recovery;
pub use tail::{Begin, Reading, Step};
pub use text::Encoding;
