//! A value that others use while it is replaced, such as the settings that result from a component's arguments.

use std::sync::{Arc, PoisonError, RwLock};

/// A value that is only ever replaced as a whole.
#[derive(Debug, Default)]
pub struct Current<T>(RwLock<Arc<T>>);

impl<T> Current<T> {
    /// Creates the first value.
    pub fn new(value: T) -> Self {
        Current(RwLock::new(Arc::new(value)))
    }

    /// Returns the value of this moment. It stays the same as long as the caller keeps it.
    pub fn get(&self) -> Arc<T> {
        // A poisoned lock does no harm, because it still has a whole value.
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Replaces the value for those who ask from now on.
    pub fn set(&self, value: T) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(value);
    }
}
