//! The arguments of `prometheus.exporter.process`, with Alloy's names and defaults.

use std::path::PathBuf;

use alloy_config::{Body, Decode};

use super::matcher::Matcher;

/// The decoded block.
pub struct Arguments {
    pub(super) matchers: Vec<Matcher>,
    pub(super) root: PathBuf,
    pub(super) tracks_children: bool,
    pub(super) shows_threads: bool,
    pub(super) reads_maps: bool,
    pub(super) rechecks: bool,
    pub(super) removes_empty_groups: bool,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments {
            matchers: body.blocks("matcher"),
            root: body.optional("procfs_path", "/proc".to_owned()).into(),
            tracks_children: body.optional("track_children", true),
            shows_threads: body.optional("track_threads", true),
            reads_maps: body.optional("gather_smaps", true),
            rechecks: body.optional("recheck_on_scrape", false),
            removes_empty_groups: body.optional("remove_empty_groups", false),
        }
    }
}
