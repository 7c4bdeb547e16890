//! The metadata of a page. Pages with the same statements share one list, so it is rarely read.

use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};

use super::line::hash;
use crate::policy::MetadataAudience;
use alloy_formats::telemetry::Metadata;
use alloy_formats::{Item, PageSink, SharedValues, Statement};
use alloy_relabel::Renames;

/// A hash of the statements on a page.
#[derive(Default)]
pub(super) struct Statements(u64);

impl Statements {
    pub(super) fn add(&mut self, family: &str, statement: &Statement<'_>) {
        let (kind, content) = match statement {
            Statement::Type(metric_type) => (0, *metric_type as u64),
            Statement::Help(help) => (1, hash(help.as_bytes())),
            Statement::Unit(unit) => (2, hash(unit.as_bytes())),
        };
        self.0 = hash(
            [self.0, hash(family.as_bytes()), kind, content]
                .map(u64::to_le_bytes)
                .as_flattened(),
        );
    }

    /// Returns the metadata of a page with these statements and renames. `read` is called if no other page has them.
    pub(super) fn metadata(
        &self,
        renames: &Renames,
        audience: MetadataAudience,
        read: impl FnOnce(&mut MetadataReader) -> anyhow::Result<()>,
    ) -> anyhow::Result<Arc<Vec<Metadata>>> {
        let is_internal = audience != MetadataAudience::All;
        let key = (self.0, renames.hash(), is_internal);
        if let Some(known) = all_lists().get(&key) {
            return Ok(known);
        }
        let mut reader = MetadataReader(Vec::new());
        read(&mut reader)?;
        for about in &mut reader.0 {
            about.is_internal = is_internal;
        }
        renames.apply(&mut reader.0);
        let list = Arc::new(reader.0);
        all_lists().insert(&key, &list);
        Ok(list)
    }
}

/// Returns the lists of all targets of the agent.
fn all_lists() -> MutexGuard<'static, SharedValues<Vec<Metadata>>> {
    static ALL: LazyLock<Mutex<SharedValues<Vec<Metadata>>>> = LazyLock::new(Mutex::default);
    ALL.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Collects the metadata of a page that was accepted.
pub(super) struct MetadataReader(Vec<Metadata>);

impl<'b> PageSink<'b> for MetadataReader {
    fn item(&mut self, item: Item<'_, 'b>) {
        let Item::Metadata(family, statement) = item else {
            return;
        };
        // All statements about one family follow each other on the page.
        if self.0.last().is_none_or(|last| last.family != family) {
            self.0.push(Metadata {
                family: family.to_owned(),
                ..Metadata::default()
            });
        }
        let Some(last) = self.0.last_mut() else {
            return;
        };
        match statement {
            Statement::Type(metric_type) => last.metric_type = metric_type,
            Statement::Help(help) => last.help = help.into_owned(),
            Statement::Unit(unit) => last.unit = unit.to_owned(),
        }
    }
}
