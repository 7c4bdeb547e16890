//! The arguments of `otelcol.receiver.filelog`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alloy_component::{SharedTarget, Target};
use alloy_config::{Body, Decode, Value, ignore_with_warning};
use alloy_go_compat::size::ByteSize;
use alloy_tailing::followed_files::{
    self, Decompression, FileMatch, FileWatch, OnPositionsFileError,
};
use alloy_tailing::{Encoding, Format, Limits};

use super::evaluate::Template;
use super::lines::{FileAttributes, Reader, Settings};
use super::operators::Operator;
use super::pipeline::Pipeline;
use crate::multiline::Multiline;
use crate::otlp::Storage;
use alloy_collector::DebugMetrics;

/// The arguments of the block: the lines, and what becomes of them.
pub struct Arguments {
    /// The settings for reading the files, without receivers.
    pub(crate) source: followed_files::Arguments,
    pub(crate) reader: Arc<Reader>,
}

/// The shortest interval at which the component looks for new files.
const LOOK_EVERY_MIN: Duration = Duration::from_secs(1);
/// The limits of `max_log_size`: a file needs a buffer of this size while it is read.
const LOG_BYTES: std::ops::RangeInclusive<u64> = 64..=16 << 20;

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        body.block::<DebugMetrics>("debug_metrics");
        Storage::read(body);
        read_refused(body);
        body.block::<Retry>("retry_on_failure");
        let output = body.required_block("output");
        let settings = Settings {
            multiline: Multiline::read(body),
            flush_period: body.optional("force_flush_period", Duration::from_millis(500)),
            keeps_leading_spaces: body.optional("preserve_leading_whitespaces", false),
            keeps_trailing_spaces: body.optional("preserve_trailing_whitespaces", false),
            file: FileAttributes {
                name: body.optional("include_file_name", true),
                path: body.optional("include_file_path", false),
                resolved_name: body.optional("include_file_name_resolved", false),
                resolved_path: body.optional("include_file_path_resolved", false),
            },
            attributes: templates(body, "attributes"),
            resource: templates(body, "resource"),
            pipeline: pipeline(body),
        };
        let mut source = source(body);
        source.limits = source.limits.with_line_end_wait(settings.flush_period);
        Arguments {
            source,
            reader: Arc::new(Reader {
                settings: Arc::new(settings),
                output,
            }),
        }
    }
}

/// Reads arguments that have no effect, and those that would change which lines are read.
fn read_refused(body: &mut Body<'_>) {
    const READERS: &str = "a fixed number of files is read at the same time";
    ignore_with_warning(
        body,
        &[
            ("acquire_fs_lock", "files are read without locks"),
            ("file_cache_advise", "files are read in blocks"),
            (
                "fingerprint_size",
                "a file is known by its inode and parts of its content",
            ),
            ("max_batches", READERS),
            ("max_concurrent_files", READERS),
        ],
    );
    for (name, why) in [
        ("delete_after_read", "files are never deleted"),
        (
            "include_file_owner_group_name",
            "the owner of a file is not read",
        ),
        ("include_file_owner_name", "the owner of a file is not read"),
        (
            "include_file_permissions",
            "the permissions of a file are not read",
        ),
        ("include_file_record_number", "lines are not numbered"),
    ] {
        alloy_config::only(body, name, false, why);
    }
    body.unsupported(
        &["header"],
        "parse the first lines of the files with operators",
    );
    body.unsupported(
        &["ordering_criteria"],
        "all files that match are read; narrow include or exclude",
    );
    alloy_config::always(
        body,
        "skip_unmodified_files",
        true,
        "a file that has not changed is never opened",
    );
}

fn source(body: &mut Body<'_>) -> followed_files::Arguments {
    let include: Vec<String> = body.required("include");
    if include.is_empty() && body.has("include") {
        body.error_at("include", "needs at least one path");
    }
    let exclude: Vec<String> = body.optional("exclude", Vec::new());
    let exclude = match exclude.as_slice() {
        [] => String::new(),
        [only] => only.clone(),
        several => format!("{{{}}}", several.join(",")),
    };
    let targets = include.into_iter().map(|path| {
        let labels = [
            ("__path__".to_owned(), path),
            ("__path_exclude__".to_owned(), exclude.clone()),
        ];
        SharedTarget::from(Target(
            labels
                .into_iter()
                .filter(|(_, value)| !value.is_empty())
                .collect(),
        ))
    });
    let start_at = body.optional("start_at", "end".to_owned());
    if !matches!(start_at.as_str(), "end" | "beginning") {
        body.error_at("start_at", "must be \"end\" or \"beginning\"");
    }
    let name: String = body.optional("encoding", "utf-8".to_owned());
    let encoding = match name.as_str() {
        "utf8-raw" | "nop" | "ascii" | "" => Some(Encoding::default()),
        name => Encoding::by_name(name),
    };
    if encoding.is_none() {
        body.error_at("encoding", format!("there is no encoding {name:?}"));
    }
    let compression: String = body.optional("compression", String::new());
    let decompression = match compression.as_str() {
        "" => None,
        "gzip" => Some(Decompression {
            format: Format::Gzip,
            initial_delay: Duration::ZERO,
        }),
        _ => {
            body.error_at("compression", "only \"\" and \"gzip\" are supported");
            None
        }
    };
    let poll_min = body.optional("poll_interval", Duration::from_millis(200));
    if poll_min.is_zero() {
        body.error_at("poll_interval", "must be above zero");
    }
    let line_bytes = body.optional("max_log_size", ByteSize(1 << 20)).0;
    if !LOG_BYTES.contains(&line_bytes) {
        let (least, most) = (ByteSize(*LOG_BYTES.start()), ByteSize(*LOG_BYTES.end()));
        body.error_at("max_log_size", format!("must be from {least} to {most}"));
    }
    followed_files::Arguments {
        targets: targets.collect(),
        forward_to: Vec::new(),
        tail_from_end: start_at == "end",
        on_positions_file_error: OnPositionsFileError::default(),
        legacy_positions_file: None,
        encoding: encoding.unwrap_or_default(),
        decompression,
        file_match: Some(FileMatch {
            sync_period: poll_min.max(LOOK_EVERY_MIN),
            ignore_older_than: body.optional("exclude_older_than", Duration::ZERO),
        }),
        file_watch: FileWatch {
            poll_min,
            poll_max: poll_min.max(FileWatch::default().poll_max),
        },
        sharing: Default::default(),
        limits: Limits::default().with_long_lines(line_bytes as usize),
        new_files: followed_files::NewFiles::FromBeginning,
    }
}

fn templates(body: &mut Body<'_>, name: &str) -> Vec<(String, Template)> {
    let templates: BTreeMap<String, Template> = body.optional(name, BTreeMap::new());
    templates.into_iter().collect()
}

fn pipeline(body: &mut Body<'_>) -> Pipeline {
    let list: Vec<Value> = body.optional("operators", Vec::new());
    let (mut operators, mut is_complete) = (Vec::new(), true);
    for (at, value) in list.iter().enumerate() {
        match Operator::read(value) {
            Ok(operator) => operators.push(operator),
            Err(errors) => {
                is_complete = false;
                errors.iter().for_each(|error| {
                    body.error_at("operators", format!("operators[{at}]: {error}"))
                });
            }
        }
    }
    let pipeline = if is_complete {
        Pipeline::new(operators)
    } else {
        Ok(Pipeline::default())
    };
    pipeline.unwrap_or_else(|error| {
        body.error_at("operators", format!("operators: {error}"));
        Pipeline::default()
    })
}

/// A `retry_on_failure` block. Lines wait in their file until the receivers take them.
struct Retry;

impl Decode for Retry {
    fn decode(body: &mut Body<'_>) -> Self {
        let _: bool = body.optional("enabled", false);
        const WAIT: &str = "lines stay in the file until they are taken";
        ignore_with_warning(
            body,
            &[
                ("initial_interval", WAIT),
                ("max_elapsed_time", WAIT),
                ("max_interval", WAIT),
            ],
        );
        Retry
    }
}
