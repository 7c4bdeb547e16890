//! [`LogBuilder`]: the choices for opening a log. New options are added here, because a new field of [`Options`] would
//! break programs.

use std::path::Path;
use std::sync::Arc;

use crate::{Access, FileStorage, Log, Options, Result};

/// Opens a [`Log`] with more choices than [`Options`] has. Later versions add their options as methods of this type.
///
/// ```
/// use alloy_wal::{Log, Options, storage::Access};
///
/// # let directory = tempfile::tempdir()?;
/// let options = Options { max_bytes: 100 << 20, ..Options::default() };
/// let log = Log::builder(options).with_access(Access::Umask).open(&directory)?;
/// assert_eq!(log.max_bytes(), 100 << 20);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone)]
#[must_use]
pub struct LogBuilder {
    options: Options,
    access: Access,
}

impl Log {
    /// Returns a builder that opens a log with these options.
    pub fn builder(options: Options) -> LogBuilder {
        LogBuilder {
            options,
            access: Access::default(),
        }
    }
}

impl LogBuilder {
    /// Sets the access rights of new files. Default [`Access::Owner`].
    pub fn with_access(mut self, access: Access) -> Self {
        self.access = access;
        self
    }

    /// Opens the log in a directory, like [`Log::open`].
    ///
    /// # Errors
    /// The errors of [`Log::open`].
    pub fn open(self, directory: impl AsRef<Path>) -> Result<Log> {
        // Wrong options are refused before the directory is created.
        let options = self.options.fitted()?;
        let storage = FileStorage::open_with(directory, self.access)?;
        Log::open_on(Arc::new(storage), options)
    }
}
