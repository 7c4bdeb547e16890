//! The files that earlier instances of the component have read.

use std::sync::Arc;

use super::{Claims, Pool, Position, Source};

impl Pool {
    /// Remembers that an earlier instance of the component has read a file of this source up to
    /// `position`. If the file was rotated since then and its new name is also a source, it is not
    /// read again under that name.
    pub fn remember(&self, source: &Source, position: Position) {
        Claims::new(Arc::clone(&self.ledger), &source.labels, &source.path).remember(position);
    }
}
