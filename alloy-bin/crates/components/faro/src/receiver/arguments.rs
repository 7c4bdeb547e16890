//! The arguments of the `faro.receiver` block.

use std::collections::BTreeMap;

use super::fields::LineFormat;
use super::map_files::Location;
use super::rate_limit::Rate;
use alloy_component::{LogsReceiver, OtelConsumer};
use alloy_config::{
    Body, ConversionError, Decode, FromValue, Secret, Value, always, ignore_with_warning,
};
use alloy_go_compat::size::ByteSize;
use alloy_server::{Cors, Limits, Listen};

/// The headers that the SDK sends, or that Alloy allows.
const HEADERS: [&str; 5] = [
    "Traceparent",
    "X-API-Key",
    "X-Faro-Session-Id",
    "X-Scope-OrgID",
    "Idempotency-Key",
];
/// The arguments of the block.
pub struct Arguments {
    pub(super) labels: BTreeMap<String, String>,
    pub(super) format: LineFormat,
    pub(super) server: Server,
    /// The folders with source maps.
    pub(super) locations: Vec<Location>,
    pub(super) output: Output,
}

/// The arguments of the block `server`.
pub(super) struct Server {
    pub(super) listen: Listen,
    pub(super) origins: Vec<String>,
    /// The headers that pages of these origins may send.
    pub(super) headers: Vec<String>,
    pub(super) api_key: Secret,
    pub(super) bytes_max: usize,
    pub(super) rate: Option<Rate>,
}

/// The arguments of the block `output`.
pub(super) struct Output {
    pub(super) logs: Vec<LogsReceiver>,
    pub(super) traces: Vec<OtelConsumer>,
}

const PORT: u16 = 12347;
const PAYLOAD_BYTES: u64 = 5 << 20;
/// The largest value of `max_allowed_payload_size`. A request may take twenty times as much memory.
const PAYLOAD_BYTES_MAX: u64 = 64 << 20;
/// The most connections at a time. Every visitor of a page has one.
const CONNECTIONS: usize = 4096;

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments {
            labels: body.optional("extra_log_labels", BTreeMap::new()),
            format: body.optional("log_format", LineFormat::Logfmt),
            server: body.block_or_empty("server", Server::decode),
            locations: body
                .block("sourcemaps")
                .map_or_else(Vec::new, |Sourcemaps(locations)| locations),
            output: body.required_block("output"),
        }
    }
}

impl Decode for Server {
    fn decode(body: &mut Body<'_>) -> Self {
        always(
            body,
            "include_metadata",
            false,
            "no component here reads the headers of requests, because between a receiver and an exporter is a WAL",
        );
        let host = body.optional("listen_address", "127.0.0.1".to_owned());
        let port = body.optional("listen_port", PORT);
        let bytes_max = body
            .optional("max_allowed_payload_size", ByteSize(PAYLOAD_BYTES))
            .0;
        if bytes_max == 0 || bytes_max > PAYLOAD_BYTES_MAX {
            let message = format!(
                "must be above zero and at most {}",
                ByteSize(PAYLOAD_BYTES_MAX)
            );
            body.error_at("max_allowed_payload_size", message);
        }
        let limits = Limits {
            connections: CONNECTIONS,
            drain: super::intake::HAND_ON,
            ..Limits::default()
        };
        Server {
            listen: Listen::new(host, port, limits),
            origins: body.optional("cors_allowed_origins", Vec::new()),
            headers: Cors::header_names(body, "cors_allowed_headers", &HEADERS),
            api_key: body.optional("api_key", Secret::default()),
            bytes_max: bytes_max as usize,
            rate: body.block_or_empty("rate_limiting", RateBlock::decode).0,
        }
    }
}

struct RateBlock(Option<Rate>);

impl Decode for RateBlock {
    fn decode(body: &mut Body<'_>) -> Self {
        let is_enabled = body.optional("enabled", true);
        let Strategy { is_per_app } = body.optional("strategy", Strategy { is_per_app: false });
        let rate = Rate {
            is_per_app,
            rate: body.optional("rate", 50.0),
            burst: body.optional("burst_size", 100.0),
        };
        if rate.rate <= 0.0 {
            body.error_at(
                "rate",
                "must be above zero; enabled = false switches the limit off",
            );
        }
        if rate.burst < 1.0 {
            body.error_at("burst_size", "must be at least 1: a request takes 1");
        }
        RateBlock(is_enabled.then_some(rate))
    }
}

#[derive(Clone, Copy)]
struct Strategy {
    is_per_app: bool,
}

impl FromValue for Strategy {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [("global", false), ("per_app", true), ("", false)];
        ConversionError::one_of(value, &choices).map(|is_per_app| Strategy { is_per_app })
    }
}

impl FromValue for LineFormat {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            ("logfmt", LineFormat::Logfmt),
            ("json", LineFormat::Json),
            ("", LineFormat::Logfmt),
        ];
        ConversionError::one_of(value, &choices)
    }
}

impl Decode for Output {
    fn decode(body: &mut Body<'_>) -> Self {
        Output {
            logs: body.optional("logs", Vec::new()),
            traces: body.optional("traces", Vec::new()),
        }
    }
}

/// The block `sourcemaps`.
struct Sourcemaps(Vec<Location>);

impl Decode for Sourcemaps {
    fn decode(body: &mut Body<'_>) -> Self {
        let why = "the agent fetches no files from addresses that browsers name; put the maps into a folder, and name it \
                   in a block location";
        always(body, "download", false, why);
        ignore_with_warning(
            body,
            &[("download_from_origins", why), ("download_timeout", why)],
        );
        ignore_with_warning(
            body,
            &[("cache", "files that have changed are read again at once")],
        );
        Sourcemaps(body.blocks("location"))
    }
}

impl Decode for Location {
    fn decode(body: &mut Body<'_>) -> Self {
        let path: String = body.required("path");
        if path.starts_with("http://") || path.starts_with("https://") {
            body.error_at(
                "path",
                "must be a folder: source maps are not read over HTTP",
            );
        }
        // Between the pieces stands the release.
        let mut pieces = path.split("{{");
        let mut path = vec![pieces.next().unwrap_or_default().to_owned()];
        for piece in pieces {
            match piece.split_once("}}") {
                Some((inside, rest)) if inside.trim() == ".Release" => path.push(rest.to_owned()),
                _ => body.error_at("path", "may contain {{ .Release }}, but no other template"),
            }
        }
        Location {
            prefix: body.required("minified_path_prefix"),
            path,
        }
    }
}
