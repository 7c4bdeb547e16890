//! The arguments of the `loki.source.file` block.

use std::path::PathBuf;
use std::time::Duration;

use crate::{Encoding, Format, Limits, PoolOptions, Reading};
use alloy_component::{LogsReceiver, SharedTarget};
use alloy_config::{Body, ConversionError, Decode, FromValue, Value, at_least, default_for_zero};
use alloy_ownership::Sharing;

/// The longest line that passes the stages whole. A stage may extract a short message from it, and `loki.write` splits
/// what is still too long for Loki.
const LINE_BYTES_MAX: usize = 2 << 20;

/// The arguments of the block.
#[derive(Clone)]
pub struct Arguments {
    /// The files. The label `__path__` of each target contains the path of a file.
    pub targets: Vec<SharedTarget>,
    /// The receivers of the lines.
    pub forward_to: Vec<LogsReceiver>,
    /// True if files without a position are read from their end.
    pub tail_from_end: bool,
    /// The place where reading begins if the saved positions cannot be read.
    pub on_positions_file_error: OnPositionsFileError,
    /// The positions file of Promtail or of the static mode of Grafana Agent. It is used when the
    /// component runs for the first time, for files without a position.
    pub legacy_positions_file: Option<PathBuf>,
    /// The encoding of the text.
    pub encoding: Encoding,
    /// The compression of the files, if they are compressed.
    pub decompression: Option<Decompression>,
    /// The settings for globs, if the targets are globs.
    pub file_match: Option<FileMatch>,
    /// The intervals at which files are checked.
    pub file_watch: FileWatch,
    /// The way in which the members of the cluster share the files.
    pub sharing: Sharing,
    /// The maximum sizes of lines and of the blocks that are read at once.
    pub limits: Limits,
    /// The place where reading begins in files that appear later.
    pub new_files: NewFiles,
}

/// The place where reading begins in files that appear after the first start of the component.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum NewFiles {
    /// `tail_from_end` is valid for them, too, unless they were created after the start.
    #[default]
    LikeOthers,
    /// The first line.
    FromBeginning,
}

/// The place where reading begins if the saved positions cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OnPositionsFileError {
    /// The first line: lines may be sent again, but none is lost.
    #[default]
    RestartFromBeginning,
    /// The next new line: lines may be lost, but none is sent again.
    RestartFromEnd,
    /// The file is not read until the agent is restarted.
    Skip,
}

/// The intervals at which files are checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileWatch {
    /// The interval after lines were read.
    pub poll_min: Duration,
    /// The longest interval: it doubles up to this value while nothing changes.
    pub poll_max: Duration,
}

impl Default for FileWatch {
    /// A quarter of a second, and one second for idle files, so that ten thousand of them cost
    /// little.
    fn default() -> Self {
        FileWatch {
            poll_min: Duration::from_millis(250),
            poll_max: Duration::from_secs(1),
        }
    }
}

/// The settings for compressed files, each of which is read once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Decompression {
    /// The compression format.
    pub format: Format,
    /// The delay between finding a file and reading it.
    pub initial_delay: Duration,
}

/// The settings for targets that are globs, as in `local.file_match`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileMatch {
    /// The interval at which the component looks for new files.
    pub sync_period: Duration,
    /// Files that have not changed for this time are left out. Zero means that no file is left out.
    pub ignore_older_than: Duration,
}

impl Arguments {
    pub(super) fn pool_options(&self) -> PoolOptions {
        let FileWatch { poll_min, poll_max } = self.file_watch;
        let (format, initial_delay) = match self.decompression {
            Some(Decompression {
                format,
                initial_delay,
            }) => (Some(format), initial_delay),
            None => (None, Duration::ZERO),
        };
        let reading = Reading {
            limits: self.limits,
            encoding: self.encoding,
            format,
        };
        PoolOptions {
            poll_min,
            poll_max,
            initial_delay,
            reading,
        }
    }
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        let legacy: String = body.optional("legacy_positions_file", String::new());
        let name: String = body.optional("encoding", String::new());
        let encoding = Encoding::by_name(&name).unwrap_or_else(|| {
            body.error_at(
                "encoding",
                format!("there is no encoding {name:?}; UTF-32 is not supported"),
            );
            Encoding::default()
        });
        Arguments {
            targets: body.required("targets"),
            forward_to: body.required("forward_to"),
            tail_from_end: body.optional("tail_from_end", false),
            on_positions_file_error: body
                .optional("on_positions_file_error", OnPositionsFileError::default()),
            legacy_positions_file: (!legacy.is_empty()).then(|| legacy.into()),
            encoding,
            decompression: body
                .block("decompression")
                .and_then(|IfEnabled(block)| block),
            file_match: body.block("file_match").and_then(|IfEnabled(block)| block),
            file_watch: body.block("file_watch").unwrap_or_default(),
            sharing: body.block("clustering").unwrap_or_default(),
            limits: Limits::default().with_long_lines(LINE_BYTES_MAX),
            new_files: NewFiles::default(),
        }
    }
}

/// A block with an argument `enabled`. The value is `None` if that argument is false.
struct IfEnabled<T>(Option<T>);

impl Decode for IfEnabled<Decompression> {
    fn decode(body: &mut Body<'_>) -> Self {
        let is_enabled: bool = body.required("enabled");
        let name: String = body.required("format");
        let initial_delay = body.optional("initial_delay", Duration::ZERO);
        let format = match name.as_str() {
            "gz" => Format::Gzip,
            "z" => Format::Zlib,
            "bz2" => Format::Bzip2,
            "zst" => Format::Zstd,
            _ if !body.has("format") => return IfEnabled(None),
            _ => {
                body.error_at("format", "must be \"gz\", \"z\", \"bz2\" or \"zst\"");
                return IfEnabled(None);
            }
        };
        IfEnabled(is_enabled.then_some(Decompression {
            format,
            initial_delay,
        }))
    }
}

impl Decode for IfEnabled<FileMatch> {
    fn decode(body: &mut Body<'_>) -> Self {
        let is_enabled = body.optional("enabled", false);
        let sync_period = body.optional("sync_period", Duration::from_secs(10));
        if sync_period.is_zero() {
            body.error_at("sync_period", "must be above zero");
        }
        let ignore_older_than = body.optional("ignore_older_than", Duration::ZERO);
        IfEnabled(is_enabled.then_some(FileMatch {
            sync_period,
            ignore_older_than,
        }))
    }
}

impl FromValue for OnPositionsFileError {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = [
            (
                "restart_from_beginning",
                OnPositionsFileError::RestartFromBeginning,
            ),
            ("restart_from_end", OnPositionsFileError::RestartFromEnd),
            ("skip", OnPositionsFileError::Skip),
        ];
        ConversionError::one_of(value, &choices)
    }
}

impl Decode for FileWatch {
    fn decode(body: &mut Body<'_>) -> Self {
        let default = FileWatch::default();
        let poll_min = default_for_zero(body, "min_poll_frequency", default.poll_min);
        let poll_max = body.optional("max_poll_frequency", default.poll_max.max(poll_min));
        let poll_max = at_least(
            body,
            ("min_poll_frequency", poll_min),
            ("max_poll_frequency", poll_max),
        );
        FileWatch { poll_min, poll_max }
    }
}
