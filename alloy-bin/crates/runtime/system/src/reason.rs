//! The descriptions of discarded data and of work that is not done. Each is a constant next to the code that uses it.

/// Another member has adopted these records, has delivered the same scrapes, or reads these lines of a shared file again.
pub const SENT_ELSEWHERE: Reason = Reason::filtered("sent_by_another_member");

/// The importance of a problem, the highest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Severity {
    /// Data is lost, late or missing.
    Error,
    /// Something fails, and data may be affected.
    Warning,
    /// The state may be intended, or the problem is over.
    Notice,
}

impl Severity {
    /// Returns the name in labels and in the API.
    pub fn name(self) -> &'static str {
        match self {
            Severity::Error => "error",
            Severity::Warning => "warning",
            Severity::Notice => "notice",
        }
    }
}

/// The consequence for discarded data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Fate {
    /// The data will never arrive.
    Lost,
    /// The sender still has the data, and knows that it was not taken.
    Refused,
    /// The configuration does not want the data.
    Filtered,
}

impl Fate {
    /// Returns the name in labels and in the API.
    pub fn name(self) -> &'static str {
        match self {
            Fate::Lost => "lost",
            Fate::Refused => "refused",
            Fate::Filtered => "filtered",
        }
    }
}

/// A reason to [`discard`](crate::discard) data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reason {
    /// The consequence for the data.
    pub fate: Fate,
    /// The value of the label `reason`.
    pub name: &'static str,
    /// The message of the log line: a sentence without a capital or a full stop.
    pub message: &'static str,
    /// The remedy, in whole sentences.
    pub remedy: &'static str,
}

impl Reason {
    /// Describes data that will never arrive. The loss is listed for a day.
    pub const fn lost(name: &'static str, message: &'static str, remedy: &'static str) -> Self {
        Reason {
            fate: Fate::Lost,
            name,
            message,
            remedy,
        }
    }

    /// Describes data that its sender keeps. The refusal is listed for a minute.
    pub const fn refused(name: &'static str, message: &'static str, remedy: &'static str) -> Self {
        Reason {
            fate: Fate::Refused,
            name,
            message,
            remedy,
        }
    }

    /// Describes data that the configuration drops, perhaps by mistake. This is listed as a notice.
    pub const fn unused(name: &'static str, message: &'static str, remedy: &'static str) -> Self {
        Reason {
            fate: Fate::Filtered,
            name,
            message,
            remedy,
        }
    }

    /// Describes data that is dropped on purpose. It is only counted.
    pub const fn filtered(name: &'static str) -> Self {
        Reason {
            fate: Fate::Filtered,
            name,
            message: "",
            remedy: "",
        }
    }
}

/// A kind of work that is not done; see [`Condition`](crate::Condition) and [`report`](crate::report).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fault {
    /// The importance.
    pub severity: Severity,
    /// The heading in the list of problems, in a few words.
    pub title: &'static str,
    /// The message of the log line: a sentence without a capital or a full stop.
    pub message: &'static str,
    /// The remedy, in whole sentences.
    pub remedy: &'static str,
    pub(crate) is_symptom: bool,
}

impl Fault {
    /// Describes a fault that makes data late or missing.
    pub const fn error(title: &'static str, message: &'static str, remedy: &'static str) -> Self {
        Fault {
            severity: Severity::Error,
            title,
            message,
            remedy,
            is_symptom: false,
        }
    }

    /// Describes a fault that may affect data.
    pub const fn warning(title: &'static str, message: &'static str, remedy: &'static str) -> Self {
        Fault {
            severity: Severity::Warning,
            title,
            message,
            remedy,
            is_symptom: false,
        }
    }

    /// Describes a state that may be intended.
    pub const fn notice(title: &'static str, message: &'static str, remedy: &'static str) -> Self {
        Fault {
            severity: Severity::Notice,
            title,
            message,
            remedy,
            is_symptom: false,
        }
    }

    /// Marks a fault that another fault of its component can cause. The list then shows it as a part of that one.
    #[must_use]
    pub const fn symptom(mut self) -> Self {
        self.is_symptom = true;
        self
    }
}
