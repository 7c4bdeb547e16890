//! The metadata of a page. Pages with the same statements share one list, so it is rarely read.

use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use super::line::hash;
use alloy_formats::telemetry::Metadata;
use alloy_formats::{SharedValues, Statement};

/// A hash of the statements on a page.
#[derive(Default, Hash)]
pub(super) struct Statements(u64);

impl Statements {
    pub(super) fn add(&mut self, family: &str, statement: &Statement<'_>) {
        let (kind, content) = match statement {
            Statement::Type(metric_type) => (0, *metric_type as u64),
            Statement::Help(help) => (1, hash(help.as_bytes())),
            Statement::Unit(unit) => (2, hash(unit.as_bytes())),
        };
        self.0 = hash([self.0, hash(family.as_bytes()), kind, content].map(u64::to_le_bytes).as_flattened());
    }

    /// Returns the metadata of a page with these statements. `read` is called if no other page has them.
    pub(super) fn metadata(&self, read: impl FnOnce() -> Vec<Metadata>) -> Arc<Vec<Metadata>> {
        let known = all_lists().get(self);
        known.unwrap_or_else(|| {
            let list = Arc::new(read());
            all_lists().insert(self, &list);
            list
        })
    }
}

/// Returns the lists of all targets of the agent.
fn all_lists() -> MutexGuard<'static, SharedValues<Vec<Metadata>>> {
    static ALL: LazyLock<Mutex<SharedValues<Vec<Metadata>>>> = LazyLock::new(Mutex::default);
    ALL.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Adds a statement to the metadata of its family. All statements about one family follow each other on the page.
pub(super) fn note(metadata: &mut Vec<Metadata>, family: &str, statement: Statement<'_>) {
    if metadata.last().is_none_or(|last| last.family != family) {
        metadata.push(Metadata { family: family.to_owned(), ..Metadata::default() });
    }
    let Some(last) = metadata.last_mut() else { return };
    match statement {
        Statement::Type(metric_type) => last.metric_type = metric_type,
        Statement::Help(help) => last.help = help.into_owned(),
        Statement::Unit(unit) => last.unit = unit.to_owned(),
    }
}
