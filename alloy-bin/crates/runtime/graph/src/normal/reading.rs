//! The counts of one component at one time, and its place in the graph.

use std::sync::Arc;
use std::time::Duration;

use alloy_system::Attempts;

/// The state of one component.
#[derive(Debug, Clone, Default)]
pub(crate) struct Reading {
    pub(crate) id: Arc<str>,
    pub(crate) role: Role,
    /// The effect of a reload; set only in the readings right after it.
    pub(crate) effect: Effect,
    /// True if the component is on a way from a source to a sink.
    pub(crate) is_connected: bool,
    /// True if no sink behind the component has ever got an item, or if it is a sink with rules of its own.
    pub(crate) leads_to_idle_sinks: bool,
    /// True if it gets targets or other values from other components.
    pub(crate) has_suppliers: bool,
    /// The longest interval, if all its data comes from scrapes.
    pub(crate) interval: Option<Duration>,
    /// True if other members share the work of its sources, so that data can move away.
    pub(crate) is_shared: bool,
    /// The number of targets and files from which its data comes, if all its sources have such.
    pub(crate) origins: Option<usize>,
    /// The items that it has taken since its start.
    pub(crate) taken: u64,
    /// The component's attempts since its start, by measure.
    pub(crate) attempts: Vec<(Measure, Attempts)>,
    /// The number of its own targets or files in the whole cluster, if it has such.
    pub(crate) keys: Option<usize>,
    /// The targets that this member scrapes, each with its samples if it is up.
    pub(crate) targets: Vec<(u64, Option<u64>)>,
    /// The number of different streams that it has stored recently.
    pub(crate) streams: usize,
    /// The reason why it is unhealthy.
    pub(crate) trouble: Option<String>,
    /// The reason why its endpoint takes no data.
    pub(crate) delay: Option<String>,
    /// True if other members deliver its data, and its endpoint has not answered since. No request is left to fail then.
    pub(crate) is_unanswered: bool,
    /// The items that it has delivered since its start, and those that wait for delivery.
    pub(crate) delivered: u64,
    pub(crate) waiting: u64,
}

/// The place of a component in a pipeline.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Role {
    Source,
    Sink,
    #[default]
    Other,
}

/// The effect of a reload on a component.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    #[default]
    None,
    /// The component is a source whose data passes a component that has changed.
    Receivers,
    /// The component gets its targets or its data from a component that has changed.
    Indirect,
    /// The component is new, or has new arguments.
    Direct,
}

/// A kind of attempt whose share of successes is compared.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Measure {
    /// Items that the configuration does not filter out.
    Passed,
    /// Batches of a source of which later components do not filter out everything.
    Arrived,
    /// Items that are not lost.
    Kept,
    /// Scrapes that succeed.
    Scrapes,
    /// Lines that the stage with this name can parse.
    Stage(String),
}
