//! The arguments of a `pyroscope.scrape` block.

use std::collections::BTreeMap;
use std::time::Duration;

use alloy_component::{ProfilesReceiver, SharedTarget};
use alloy_config::{Body, Decode};
use alloy_go_compat::duration::format_duration;
use alloy_http::HttpClientOptions;
use alloy_scraping::scraper::Clustering;

/// The arguments of the block.
pub struct Arguments {
    pub(super) targets: Vec<SharedTarget>,
    pub(super) forward_to: Vec<ProfilesReceiver>,
    pub(super) clustering: Clustering,
    pub(super) options: Options,
}

/// The arguments that decide how targets are scraped.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Options {
    pub(super) job_name: Option<String>,
    pub(super) scheme: String,
    pub(super) params: BTreeMap<String, Vec<String>>,
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
    /// The time that a target records a profile, for types with `delta`.
    pub(super) recording: Duration,
    pub(super) path_prefix: String,
    /// The enabled types.
    pub(super) types: Vec<ProfileType>,
    pub(super) http: HttpClientOptions,
}

/// A type of profile that is fetched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProfileType {
    pub(super) name: String,
    pub(super) path: String,
    /// True if the target records the profile during the request.
    pub(super) is_recorded: bool,
}

/// The types that Alloy knows: the name, the path, whether the type is enabled, and `delta`.
const TYPES: [(&str, &str, bool, bool); 9] = [
    ("memory", "/debug/pprof/allocs", true, false),
    ("block", "/debug/pprof/block", true, false),
    ("goroutine", "/debug/pprof/goroutine", true, false),
    ("mutex", "/debug/pprof/mutex", true, false),
    ("process_cpu", "/debug/pprof/profile", true, true),
    ("fgprof", "/debug/fgprof", false, true),
    (
        "godeltaprof_memory",
        "/debug/pprof/delta_heap",
        false,
        false,
    ),
    (
        "godeltaprof_mutex",
        "/debug/pprof/delta_mutex",
        false,
        false,
    ),
    (
        "godeltaprof_block",
        "/debug/pprof/delta_block",
        false,
        false,
    ),
];

const INTERVAL: Duration = Duration::from_secs(15);
const SECOND: Duration = Duration::from_secs(1);

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let arguments = Arguments {
            targets: body.required("targets"),
            forward_to: body.required("forward_to"),
            clustering: body.block("clustering").unwrap_or_default(),
            options: Options::decode(body),
        };
        if arguments.clustering.falls_back {
            body.error("fallback in clustering is not supported for profiles; leave it out");
        }
        arguments
    }
}

impl Decode for Options {
    fn decode(body: &mut Body<'_>) -> Self {
        let (path_prefix, types) = body.block_or_empty("profiling_config", profiling_config);
        let interval = body.optional("scrape_interval", INTERVAL);
        let timeout = body.optional("scrape_timeout", Duration::from_secs(10));
        let default = INTERVAL - SECOND;
        let recording = body.optional("delta_profiling_duration", default);
        let scheme = body.optional("scheme", "http".to_owned());
        let is_recorded = types.iter().any(|one| one.is_recorded);
        // As in Alloy, the default stands for one second less than the interval.
        let recording = if recording == default {
            interval.saturating_sub(SECOND)
        } else {
            recording
        };
        if timeout.is_zero() {
            body.error_at("scrape_timeout", "must be above zero");
        }
        if interval < if is_recorded { 2 * SECOND } else { SECOND } {
            body.error_at(
                "scrape_interval",
                "must be at least 1s, and 2s for profiles with delta",
            );
        } else if is_recorded && (recording < SECOND || recording + SECOND > interval) {
            let most = format_duration(interval - SECOND);
            let message =
                format!("must be from 1s to {most}, one second less than scrape_interval");
            body.error_at("delta_profiling_duration", message);
        }
        if !matches!(scheme.as_str(), "http" | "https") {
            body.error_at("scheme", "must be \"http\" or \"https\"");
        }
        Options {
            job_name: body.optional("job_name", None),
            scheme,
            params: body.optional("params", BTreeMap::new()),
            interval,
            timeout,
            recording,
            path_prefix,
            types,
            http: HttpClientOptions::read(body, true),
        }
    }
}

/// Reads the block `profiling_config`: the prefix of all paths, and the enabled types.
fn profiling_config(body: &mut Body<'_>) -> (String, Vec<ProfileType>) {
    let mut types = Vec::new();
    for (name, path, is_enabled, is_recorded) in TYPES {
        types.extend(body.block_or_empty(&format!("profile.{name}"), |body| {
            let is_enabled = body.optional("enabled", is_enabled);
            let path = body.optional("path", path.to_owned());
            let is_recorded = body.optional("delta", is_recorded);
            is_enabled.then(|| ProfileType {
                name: name.to_owned(),
                path,
                is_recorded,
            })
        }));
    }
    let custom = body.blocks_of(&["profile.custom"], |_, body| {
        let name = body.label().unwrap_or_default().to_owned();
        if name.is_empty() {
            body.error("the block needs a label, which is the type of the profile");
        }
        let is_enabled: bool = body.required("enabled");
        let path = body.required("path");
        let is_recorded = body.optional("delta", false);
        is_enabled.then_some(ProfileType {
            name,
            path,
            is_recorded,
        })
    });
    for own in custom.into_iter().flatten() {
        // As in Alloy, a custom type replaces another one of its name.
        types.retain(|other: &ProfileType| other.name != own.name);
        types.push(own);
    }
    (body.optional("path_prefix", String::new()), types)
}
