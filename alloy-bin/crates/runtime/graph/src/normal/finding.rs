//! A deviation from what was normal, with the texts for the list of problems.

use std::sync::Arc;

use alloy_system::{Fault, Severity};

use super::Reload;

pub(super) const FLOW_STOPPED: Fault = Fault::notice(
    "Flow stopped",
    "its rules or stages drop nearly all data",
    "Check them, and what has changed in the data. Live debugging shows what the component takes in.",
);
pub(super) const SOURCE_DROPPED: Fault = Fault::notice(
    "Source dropped",
    "later rules or stages drop all its data",
    "Check the components behind it. Live debugging shows what they take in.",
);
pub(super) const SOURCE_SILENT: Fault = Fault::notice(
    "Source silent",
    "it gets no data any more",
    "Check that its senders use its address, port and credentials, unless they have stopped on purpose.",
);
pub(super) const STAGE_FAILS: Fault = Fault::notice(
    "Stage fails",
    "a stage parses nearly no line",
    "Compare the stage with the lines in live debugging. It extracts no values from them.",
);
pub(crate) const NO_TARGETS: Fault = Fault::notice(
    "No targets",
    "it has no targets",
    "Check its discovery and the rules before it, unless the targets come later.",
);
pub(super) const TARGETS_GONE: Fault = Fault::notice(
    "Targets gone",
    "most of its targets are gone",
    "Check its discovery and the rules before it, unless the targets were removed on purpose.",
);
pub(super) const SERIES_GONE: Fault = Fault::notice(
    "Series gone",
    "a target has lost most of its series",
    "Check the target, and the path and the parameters of the scrape.",
);
pub(super) const SERIES_MULTIPLY: Fault = Fault::notice(
    "Series multiply",
    "a target has many times its normal number of series",
    "The page Targets shows the largest metrics and labels of its job. Drop them with a rule, or set `sample_limit`.",
);
pub(super) const STREAMS_MULTIPLY: Fault = Fault::notice(
    "Streams multiply",
    "the lines have many times the normal number of streams",
    "If a label has a value such as an ID, make it structured metadata, or leave it in the line.",
);

/// A deviation of one component.
#[derive(Debug, Clone)]
pub(crate) struct Finding {
    pub(crate) component: Arc<str>,
    pub(crate) fault: Fault,
    /// The current and the normal values, as a part of a sentence.
    pub(crate) figures: String,
    /// The key of the target that the figures are about.
    pub(crate) target: Option<u64>,
    cause: Option<Arc<Reload>>,
}

impl Finding {
    /// Creates a finding with the severity of the fault.
    pub(crate) fn new(component: &Arc<str>, fault: Fault, figures: String) -> Self {
        Finding {
            component: component.clone(),
            fault,
            figures,
            target: None,
            cause: None,
        }
    }

    /// Makes the finding a warning, because the deviation is hardly intended.
    pub(crate) fn warn(&mut self) {
        self.fault.severity = Severity::Warning;
    }

    /// Sets the reload that came right before the deviation. With one, the finding is a warning.
    pub(super) fn after(mut self, reload: Option<&Arc<Reload>>) -> Self {
        self.cause = reload.cloned();
        if reload.is_some() {
            self.warn();
        }
        self
    }

    pub(crate) fn cause(&self) -> Option<&Reload> {
        self.cause.as_deref()
    }

    pub(super) fn is(&self, fault: &Fault) -> bool {
        self.fault.message == fault.message
    }

    /// True if the labels of streams explain the finding.
    pub(crate) fn is_about_streams(&self) -> bool {
        self.is(&STREAMS_MULTIPLY)
    }
}
