//! The value that `storage` of an exporter's queue or of a receiver refers to.

use std::sync::Arc;

use alloy_config::{Body, Capsule, CapsuleType, Value};

/// A storage. It has no content, because queues and positions are always on disk.
#[derive(Debug)]
pub(crate) struct Storage;

impl CapsuleType for Storage {
    const NAME: &'static str = "otelcol.StorageHandler";
}

impl Storage {
    /// Reads the argument `storage`. What it asks for is true with and without it.
    pub(crate) fn read(body: &mut Body<'_>) {
        let _: Option<Arc<Storage>> = body.optional("storage", None);
    }

    /// Returns a value that `storage` accepts.
    pub(crate) fn handler() -> Value {
        Capsule::new(Arc::new(Storage)).into()
    }
}
