//! [`StartOptions`]: everything that is fixed when a member starts.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use crate::member::flags::ClusterFlags;
use crate::member::zone_labels::ZoneLabels;

/// The options of [`start`](crate::start()).
pub struct StartOptions {
    /// The flags of the membership.
    pub flags: ClusterFlags,
    /// The node's name, unless a flag gives one.
    pub hostname: String,
    /// The address of the HTTP server. The cluster shares its port, unless a flag gives another address.
    pub http: SocketAddr,
    /// The folder that remembers that the optional keys file was there. Without it, that file is ignored.
    pub storage: Option<PathBuf>,
    /// The file of `--cluster.optional-keys-file`.
    pub optional_keys_file: Option<PathBuf>,
    /// The name of the installation. Members of other installations are refused.
    pub installation: Option<String>,
    /// True for a member that [only hands over](crate::Ownership::is_handover_only).
    pub is_handover_only: bool,
    /// The number of members with which a new cluster begins. `--cluster.wait-for-size` has priority.
    pub initial_size: usize,
    /// True if the volume is new, so that the member knows nothing of its cluster.
    pub is_newcomer: bool,
    /// The longest time that data waits for the backlog of a member that is gone.
    pub backlog_wait: Duration,
    /// True if the member sends and keeps copies of backlogs.
    pub has_backlog_copies: bool,
    /// The labels that name the zones of targets.
    pub zone_labels: ZoneLabels,
    /// True if the member gives and takes keys because of their load. It reports its load in any case.
    pub is_balancing: bool,
    /// Tells whether the logs take data. After a [refusal](crate::Keeper::report_refusal), it decides when the keys come back.
    pub has_storage_room: fn() -> bool,
}

impl StartOptions {
    /// Returns the options of a member without a storage folder. All others are as if no flag were given.
    pub fn new(flags: &ClusterFlags, hostname: &str, http: SocketAddr) -> Self {
        StartOptions {
            flags: flags.clone(),
            hostname: hostname.to_owned(),
            http,
            storage: None,
            optional_keys_file: None,
            installation: None,
            is_handover_only: false,
            initial_size: 1,
            is_newcomer: false,
            backlog_wait: Duration::from_mins(5),
            has_backlog_copies: true,
            zone_labels: ZoneLabels::default(),
            is_balancing: true,
            has_storage_room: || true,
        }
    }
}
