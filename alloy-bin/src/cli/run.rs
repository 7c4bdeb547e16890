//! The flags of `alloy run`.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;

use crate::handover_address::HandoverAddress;
use alloy_delivery::{MaxSize, keep_tenth_free, limit_logs};
use alloy_go_compat::duration::parse_duration;
use alloy_go_compat::size::ByteSize;
use alloy_ownership::ClusterFlags;
use alloy_server::PathPrefix;

use super::convert::FormatFlags;
use super::left_out::LeftOut;

/// The limit of a file with one number, which has at most 20 digits.
const NUMBER_BYTES_MAX: usize = 64;

/// The flags that `-h` shows.
const USUAL: [&str; 10] = [
    "storage.path",
    "storage.max-size",
    "memory.budget",
    "server.http.listen-addr",
    "cluster.enabled",
    "cluster.node-name",
    "cluster.name",
    "cluster.join-addresses",
    "cluster.advertise-address",
    "cluster.keys-file",
];

/// The headings of the help, each with the beginnings of its flags. The first match counts.
#[rustfmt::skip]
const HEADINGS: [(&str, &[&str]); 7] = [
    ("Configuration", &["config."]),
    ("Storage and memory", &["storage.", "memory."]),
    ("HTTP server", &["server."]),
    ("Start of a cluster", &["cluster.initial-", "cluster.wait-"]),
    ("Distribution of work", &["cluster.balance", "cluster.weight", "cluster.zone", "cluster.kubernetes-zones"]),
    ("Handover of data", &["cluster.backlog-", "cluster.handover-", "cluster.leave-"]),
    ("Cluster", &["cluster."]),
];

pub(super) const AFTER_HELP: &str = "\
Examples:
  alloy run config.alloy
  alloy run /etc/alloy --storage.path=/var/lib/alloy --server.http.listen-addr=0.0.0.0:12345
  alloy run config.alloy --cluster.enabled --cluster.join-addresses=alloy-0,alloy-1,alloy-2

Signals:
  SIGTERM, SIGINT  send the accepted data, hand the rest and the targets to other members, and stop; a second signal stops at once
  SIGHUP           load the configuration again

Environment:
  Every flag has a variable: --storage.path is ALLOY_STORAGE_PATH. Values in the configuration: sys.env(\"NAME\").

Exit codes:
  0  stopped as asked
  1  the first configuration is invalid, the storage or the port is not available, or a newer agent has taken the node's name
  2  the command line is invalid";

/// Flags of `alloy run`.
#[derive(Debug, Args)]
pub(crate) struct RunFlags {
    /// The configuration: a file, or a folder with *.alloy files.
    pub(crate) config: PathBuf,
    /// Components of Alloy to leave out, although the configuration has them and this agent does not.
    #[command(flatten)]
    pub(crate) left_out: LeftOut,
    /// The folder for write-ahead logs and positions.
    #[arg(
        long = "storage.path",
        value_name = "DIR",
        default_value = "data-alloy/"
    )]
    pub(crate) storage: PathBuf,
    /// The space for the write-ahead logs of all endpoints together, as a size or a share of the file system such as 80%. WALs
    /// without their own `max_bytes` share it equally [default: 4GiB each, while a tenth of the file system stays free].
    #[arg(long = "storage.max-size", value_name = "SIZE|PERCENT")]
    pub(crate) max_size: Option<MaxSize>,
    /// The address of the HTTP server.
    #[arg(
        long = "server.http.listen-addr",
        value_name = "HOST:PORT",
        default_value = "127.0.0.1:12345"
    )]
    pub(crate) listen: String,
    /// Disable support bundles (/-/support).
    #[arg(
        long = "server.http.disable-support-bundle",
        alias = "disable-support-bundle"
    )]
    pub(crate) disable_support_bundle: bool,
    /// The cluster.
    #[command(flatten)]
    pub(crate) cluster: ClusterFlags,
    #[command(flatten)]
    pub(crate) format: FormatFlags,
    /// Load the configuration again when its files change. SIGHUP and `alloy reload` work without this.
    #[arg(long = "config.watch", num_args = 0..=1, default_value_t = true, default_missing_value = "true", require_equals = true, action = clap::ArgAction::Set)]
    pub(crate) watch: bool,
    /// Try a changed configuration, and go back if a pipeline stops. Members with the same files share the
    /// verdict.
    #[arg(long = "config.staged-rollout")]
    pub(crate) staged_rollout: bool,
    /// The length of such a trial, at least 15s [default: 40s, or the longest scrape interval and 20s].
    #[arg(long = "config.trial-time", value_name = "DURATION", value_parser = duration)]
    pub(crate) trial_time: Option<Duration>,
    /// The path below which the pages and /api/v0/web are served.
    #[arg(
        long = "server.http.ui-path-prefix",
        value_name = "PATH",
        default_value = "/"
    )]
    pub(crate) ui_path_prefix: PathPrefix,
    /// Further host names under which browsers may reach the HTTP server on a loopback address, separated by commas.
    /// localhost and the machine's name always work.
    #[arg(
        long = "server.http.allowed-hosts",
        value_name = "NAMES",
        value_delimiter = ','
    )]
    pub(crate) allowed_hosts: Vec<String>,
    /// A folder that is used instead of --storage.path if an agent has stored data in it.
    #[arg(long = "storage.previous-path", value_name = "DIR")]
    pub(crate) previous_storage: Option<PathBuf>,
    /// The size of the volume, if it is a part of a larger file system. A share in --storage.max-size refers to the smaller one.
    #[arg(long = "storage.volume-size", value_name = "SIZE", value_parser = size)]
    pub(crate) volume_bytes: Option<u64>,
    /// Leave a tenth of the file system free also with --storage.max-size.
    #[arg(long = "storage.keep-free")]
    keeps_free: bool,
    /// The volume is deleted with the agent, so a stopping agent sends until --cluster.leave-timeout, also without a cluster.
    #[arg(long = "storage.ephemeral")]
    pub(crate) is_storage_ephemeral: bool,
    /// Agents of another installation are refused, even with the same --cluster.name. Agents that name none are accepted, so a
    /// rolling update can add this flag.
    #[arg(long = "cluster.installation", value_name = "NAME")]
    pub(crate) installation: Option<String>,
    /// A file with keys, as for --cluster.keys-file, that may be missing at the start. The agent uses it as soon as it exists,
    /// and lists an error if it is gone again.
    #[arg(long = "cluster.optional-keys-file", value_name = "FILE")]
    pub(crate) optional_keys_file: Option<PathBuf>,
    /// Without --cluster.enabled: the agents at this address take over each other's undelivered data, and share only pushed
    /// data and the targets of sums. Each listens on this port, or on --cluster.listen-addr.
    #[arg(long = "cluster.handover-address", value_name = "HOST:PORT")]
    pub(crate) handover: Option<HandoverAddress>,
    /// The name that this agent and its successor have, such as that of their machine. The agents at --cluster.handover-address
    /// then form no cluster: one of them keeps the WALs and positions of an agent that stops with undelivered data, until its
    /// successor starts.
    #[arg(long = "cluster.handover-name", value_name = "NAME")]
    pub(crate) handover_name: Option<String>,
    /// The members of a new cluster take no targets until so many are ready, or no further one has come for
    /// --cluster.wait-timeout. A member does not wait if it has seen an active one, or if its storage was used before
    /// [default: 1].
    #[arg(long = "cluster.initial-size", value_name = "MEMBERS")]
    initial_size: Option<usize>,
    /// A file with that number, which is read at the start. A missing file counts as 1. --cluster.initial-size has priority.
    #[arg(long = "cluster.initial-size-file", value_name = "FILE")]
    initial_size_file: Option<PathBuf>,
    /// The network interfaces whose address other members use, separated by commas, or `all`. --cluster.advertise-address
    /// has priority.
    #[arg(
        long = "cluster.advertise-interfaces",
        value_name = "NAMES",
        value_delimiter = ','
    )]
    pub(crate) advertise_interfaces: Vec<String>,
    /// Move a few heavy targets and files if a member has more than its share of the samples and bytes.
    #[arg(long = "cluster.balance", num_args = 0..=1, default_value_t = true, default_missing_value = "true", require_equals = true, action = clap::ArgAction::Set)]
    pub(crate) balance: bool,
    /// The labels that name the zone of a target, separated by commas. A member with that --cluster.zone scrapes it, if
    /// there is one.
    #[arg(
        long = "cluster.zone-labels",
        value_name = "LABELS",
        value_delimiter = ','
    )]
    pub(crate) zone_labels: Vec<String>,
    /// Scrape within zones on Kubernetes: this member and all discovered targets get the zones of their nodes.
    #[arg(long = "cluster.kubernetes-zones", num_args = 0..=1, default_value_t = false, default_missing_value = "true", require_equals = true, action = clap::ArgAction::Set)]
    pub(crate) kubernetes_zones: bool,
    /// The longest time that newer samples of a series wait for a member that is gone and had older ones.
    #[arg(long = "cluster.backlog-wait", value_name = "DURATION", default_value = "5m", value_parser = duration)]
    pub(crate) backlog_wait: Duration,
    /// Copy the backlog of each WAL to another member, which delivers it if this member dies.
    #[arg(long = "cluster.backlog-copies", num_args = 0..=1, default_value_t = true, default_missing_value = "true", require_equals = true, action = clap::ArgAction::Set)]
    pub(crate) backlog_copies: bool,
    /// The time from SIGTERM in which a member sends its WALs or hands them to other members.
    #[arg(long = "cluster.leave-timeout", value_name = "DURATION", default_value = "25s", value_parser = duration)]
    pub(crate) leave_timeout: Duration,
    /// The memory for the data that receivers and scrapes read, decompress and pass on [default: half of the container's limit
    /// or of the machine's memory, at most 1GiB]. If this is set, the state of components is limited to half as much.
    #[arg(long = "memory.budget", value_name = "SIZE", value_parser = budget)]
    pub(crate) memory_budget: Option<usize>,
    /// Each flag with its value, as the pages show it.
    #[arg(skip)]
    pub(crate) shown: Vec<String>,
}

impl RunFlags {
    /// Makes all logs that are opened from now on share the space of `--storage.max-size`. The storage must exist already.
    pub(crate) fn limit_logs(&self) -> anyhow::Result<()> {
        if self.max_size.is_none() || self.keeps_free {
            keep_tenth_free(&self.storage);
        }
        let volume_bytes = self.volume_bytes.unwrap_or(u64::MAX);
        self.max_size
            .map_or(Ok(()), |size| limit_logs(size, &self.storage, volume_bytes))
    }

    /// Returns the number of members with which a new cluster begins.
    pub(crate) fn initial_size(&self) -> anyhow::Result<usize> {
        match (self.initial_size, &self.initial_size_file) {
            (Some(size), _) => Ok(size),
            // The wait only eases the first start, so its absence must not keep an agent down.
            (None, Some(path)) if matches!(path.try_exists(), Ok(false)) => {
                tracing::warn!(
                    file = %path.display(),
                    "--cluster.initial-size-file does not exist, so this member waits for no others"
                );
                Ok(1)
            }
            (None, Some(path)) => read_number(path).with_context(|| {
                format!(
                    "cannot read {} (--cluster.initial-size-file)",
                    path.display()
                )
            }),
            (None, None) => Ok(1),
        }
    }
}

/// Puts a flag under its heading, and leaves it to `--help` unless most people need it.
pub(super) fn arrange_help(flag: clap::Arg) -> clap::Arg {
    let long = flag.get_long().unwrap_or_default();
    let is_usual = USUAL.contains(&long);
    let heading = HEADINGS
        .iter()
        .find(|(_, beginnings)| beginnings.iter().any(|one| long.starts_with(one)));
    match heading {
        Some((heading, _)) => flag.help_heading(*heading).hide_short_help(!is_usual),
        None => flag,
    }
}

fn read_number(path: &Path) -> anyhow::Result<usize> {
    let mut text = String::new();
    let mut file = File::open(path)?.take(NUMBER_BYTES_MAX as u64 + 1);
    file.read_to_string(&mut text)?;
    let number = text.trim().parse().ok();
    number
        .filter(|_| text.len() <= NUMBER_BYTES_MAX)
        .with_context(|| {
            format!("expected a number such as 3, in at most {NUMBER_BYTES_MAX} bytes")
        })
}

pub(super) fn duration(text: &str) -> Result<Duration, &'static str> {
    let found = if text == "0" {
        Some(Duration::ZERO)
    } else {
        parse_duration(text)
    };
    found
        .filter(|found| *found <= Duration::from_hours(24 * 30))
        .ok_or("expected a duration such as 30s or 5m, at most 720h")
}

fn size(text: &str) -> Result<u64, &'static str> {
    let bytes = ByteSize::parse(text).map(|size| size.0);
    bytes
        .filter(|bytes| *bytes > 0)
        .ok_or("expected a size such as 10GiB")
}

fn budget(text: &str) -> Result<usize, &'static str> {
    let bytes = ByteSize::parse(text).and_then(|size| usize::try_from(size.0).ok());
    bytes
        .filter(|bytes| *bytes >= 16 << 20)
        .ok_or("expected a size such as 256MiB, at least 16MiB")
}

#[cfg(test)]
mod tests {
    use clap::FromArgMatches;

    use super::*;

    #[test]
    fn the_initial_size_comes_from_its_flag_or_else_from_its_file() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join("members");
        let size = |flag| {
            let command = RunFlags::augment_args(clap::Command::new("run"));
            let flags = RunFlags {
                initial_size: flag,
                initial_size_file: Some(path.clone()),
                ..RunFlags::from_arg_matches(&command.get_matches_from(["run", "x"]))
                    .expect("valid")
            };
            flags.initial_size().map_err(|error| format!("{error:#}"))
        };
        assert_eq!((size(None), size(Some(2))), (Ok(1), Ok(2)));
        for text in ["3", " 3\r\n"] {
            std::fs::write(&path, text).expect("writable");
            assert_eq!((size(None), size(Some(1))), (Ok(3), Ok(1)));
        }
        for text in ["", "three", "-3", "3 4", &format!("3{:64}4", "")] {
            std::fs::write(&path, text).expect("writable");
            let error = size(None).expect_err(text);
            assert!(error.contains("members (--cluster.initial-size-file)"));
            assert!(error.ends_with("expected a number such as 3, in at most 64 bytes"));
        }
    }
}
