//! Errors: those of a statement's text, and those that occur while it is executed.

use std::borrow::Cow;

/// The reason why a statement or a condition was refused, and its place in the text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("column {}: {message}", .at + 1)]
pub struct Problem {
    /// The position in the text, in bytes from 0.
    pub at: usize,
    /// The fault and the remedy.
    pub message: String,
}

impl Problem {
    pub(crate) fn new(at: usize, message: impl Into<String>) -> Self {
        Problem {
            at,
            message: message.into(),
        }
    }
}

/// The reason why a statement could not be executed on an item.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Fault(pub(crate) Cow<'static, str>);

impl From<&'static str> for Fault {
    fn from(message: &'static str) -> Self {
        Fault(message.into())
    }
}

impl From<String> for Fault {
    fn from(message: String) -> Self {
        Fault(message.into())
    }
}
