//! [`Progress`]: the state that a member reports beside its problems.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The state of one member that is no problem by itself: `alloy doctor` waits for it, or compares it between members.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The name without folders, and the SHA-256, of each file of the configuration as it was read last.
    pub files: Vec<(String, String)>,
    /// True while these files are being loaded or rolled out.
    pub is_loading: bool,
    /// True if they are invalid, or have failed their trial.
    pub has_refused: bool,
    /// True until the time after a reload has been compared with the time before.
    pub is_comparing: bool,
    /// True if members have had different configurations for longer than a change takes.
    #[serde(skip)]
    pub has_lasting_difference: bool,
    /// The components that deliver data.
    pub sinks: Vec<Sink>,
    /// The components that scrape without sharing their targets.
    pub unshared: Vec<Unshared>,
    /// The components that deliver data of shared targets or files.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub senders: Vec<Sender>,
    /// The components that have dropped all samples of shared targets, each with the sinks behind it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub dropping: Vec<(String, Vec<String>)>,
    /// The endpoints with rules, of components that have several.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<Endpoint>,
}

/// The samples that the rules of an endpoint have seen since its component was built.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Endpoint {
    /// The component's id.
    pub component: String,
    /// The endpoint's name.
    pub name: String,
    /// The samples that the rules have got.
    pub taken: u64,
    /// True if they have passed none on, although all targets have had time for a scrape.
    pub is_idle: bool,
}

/// The items of a component that delivers data, since its start.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Sink {
    /// The component's id.
    pub component: String,
    /// Items that their destination has taken.
    pub delivered: u64,
    /// Items in WALs.
    pub waiting: u64,
    /// Items that will never arrive.
    pub lost: u64,
    /// The time of the last delivery, in seconds since the Unix epoch.
    pub last_delivery_s: Option<u64>,
    /// True if it has sources, and has delivered nothing since the start or the last reload that affected it.
    pub is_awaited: bool,
}

/// A component that scrapes all its targets on each member.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Unshared {
    /// The component's id.
    pub component: String,
    /// The ids of the components that deliver its samples.
    pub sinks: Vec<String>,
    /// Some of its targets: a hash of the URL, the labels and the destination, and the URL.
    pub targets: Vec<(u64, String)>,
    /// True if it has an `aggregate`.
    pub has_sums: bool,
}

/// A component that delivers data of shared targets or files. It should do so with the same labels on all members.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Sender {
    /// The component's id.
    pub component: String,
    /// True if it gets data of shared targets, and not only of files.
    pub has_targets: bool,
    /// The value of its argument `external_labels`.
    pub external_labels: BTreeMap<String, String>,
}
