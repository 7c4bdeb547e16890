//! Reads the arguments beside the block `output`.

use std::collections::BTreeMap;
use std::time::Duration;

use super::policies;
use alloy_config::{Body, Decode};
use alloy_go_compat::size::ByteSize;
use alloy_ownership::Sharing;
use alloy_traces::{Limits, Policy};

/// The smallest limit for all traces. By default, a message has up to 20 MiB.
const BYTES_MAX_LEAST: ByteSize = ByteSize(32 << 20);

/// The limit for all traces if none is set and there is enough memory.
pub(super) const BYTES_MAX_DEFAULT: usize = 512 << 20;

/// The arguments beside the block `output`.
pub(crate) struct Settings {
    pub(crate) limits: Limits,
    /// True if the limit for all traces is not set, and follows the memory.
    pub(crate) follows_memory: bool,
    pub(crate) policies: Vec<Policy>,
    /// `None` means that there is no block `clustering`.
    pub(crate) sharing: Option<Sharing>,
    /// True if senders wait while there is no room. Otherwise, the oldest traces are decided early.
    pub(crate) blocks: bool,
    /// True if traces under decision are dropped when the component stops.
    pub(crate) drops_pending: bool,
}

impl Decode for Settings {
    fn decode(body: &mut Body<'_>) -> Self {
        let by_itself = "memory grows and shrinks by itself";
        alloy_config::ignore_with_warning(
            body,
            &[
                ("expected_new_traces_per_sec", by_itself),
                ("num_shards", "it only tunes the threads of Go's program"),
            ],
        );
        let wait = body.optional("decision_wait", Duration::from_secs(30));
        if wait.is_zero() {
            body.error_at("decision_wait", "must be above zero");
        }
        let wait_after_root = body.optional("decision_wait_after_root_received", Duration::ZERO);
        let traces_max = body.optional("num_traces", 50_000);
        if traces_max == 0 {
            body.error_at("num_traces", "must be above zero");
        }
        let trace_bytes_max: usize = body.optional("maximum_trace_size_bytes", 0);
        let set_bytes_max: Option<ByteSize> = body.optional("maximum_total_size_bytes", None);
        let bytes_max = set_bytes_max.unwrap_or(ByteSize(BYTES_MAX_DEFAULT as u64));
        if bytes_max < BYTES_MAX_LEAST {
            body.error_at(
                "maximum_total_size_bytes",
                format!("must be at least {BYTES_MAX_LEAST}"),
            );
        }
        let remembered: BTreeMap<String, usize> = body.optional("decision_cache", BTreeMap::new());
        const SIZES: [&str; 2] = ["sampled_cache_size", "non_sampled_cache_size"];
        if let Some(name) = remembered
            .keys()
            .find(|name| !SIZES.contains(&name.as_str()))
        {
            body.error_at(
                "decision_cache",
                format!("expected the fields {SIZES:?}, got {name:?}"),
            );
        }
        let [sampled_max, not_sampled_max] = SIZES.map(|name| {
            remembered
                .get(name)
                .copied()
                .filter(|size| *size > 0)
                .unwrap_or(traces_max)
        });
        let limits = Limits {
            wait,
            wait_after_root: Some(wait_after_root).filter(|wait| !wait.is_zero()),
            traces_max,
            bytes_max: usize::try_from(bytes_max.0).unwrap_or(usize::MAX),
            trace_bytes_max: Some(trace_bytes_max).filter(|max| *max > 0),
            takes_first: body.optional("sample_on_first_match", false),
            sampled_max,
            not_sampled_max,
        };
        Settings {
            limits,
            follows_memory: set_bytes_max.is_none(),
            blocks: body.optional("block_on_overflow", false),
            drops_pending: body.optional("drop_pending_traces_on_shutdown", false),
            sharing: Sharing::read_for_pushes(body),
            policies: policies::read(body),
        }
    }
}
