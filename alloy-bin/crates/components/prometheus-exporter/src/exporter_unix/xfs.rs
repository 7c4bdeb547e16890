//! The collector for the statistics of XFS file systems: `/sys/fs/xfs/DEVICE/stats/stats`.

use std::io;

use super::host::{Host, folders, named, parse, read};
use alloy_formats::telemetry::Page;

/// The first word of a line, the beginning of its metrics' names, and their ends in the order of the columns.
#[rustfmt::skip]
const LINES: [(&str, &str, &str); 8] = [
    ("extent_alloc", "extent_allocation_", "extents_allocated blocks_allocated extents_freed blocks_freed"),
    ("abt", "allocation_btree_", "lookups compares records_inserted records_deleted"),
    ("blk_map", "block_mapping_",
     "reads writes unmaps extent_list_insertions extent_list_deletions extent_list_lookups extent_list_compares"),
    ("bmbt", "block_map_btree_", "lookups compares records_inserted records_deleted"),
    ("dir", "directory_operation_", "lookup create remove getdents"),
    ("ig", "inode_operation_", "attempts found recycled missed duplicates reclaims attribute_changes"),
    ("rw", "", "write_calls read_calls"),
    ("vnodes", "vnode_", "active allocate get hold release reclaim remove"),
];

pub(super) fn xfs(host: &Host, page: &mut Page) -> io::Result<()> {
    for (device, folder) in folders(&host.sys("fs/xfs"), "")? {
        // The folders with totals and settings have no such file.
        let Ok(stats) = read(&folder.join("stats/stats")) else {
            continue;
        };
        for line in stats.lines() {
            let mut words = line.split_ascii_whitespace();
            let first = words.next();
            let Some((word, prefix, names)) = LINES.iter().find(|(word, ..)| Some(*word) == first)
            else {
                continue;
            };
            for (name, value) in names.split(' ').zip(words) {
                let help = format!(
                    "The counter {name} of the line {word} in the statistics of an XFS file system."
                );
                let name = format!("node_xfs_{prefix}{name}_total");
                named(
                    page,
                    "counter",
                    &name,
                    help,
                    &[("device", &device)],
                    parse(value)?,
                );
            }
        }
    }
    Ok(())
}
