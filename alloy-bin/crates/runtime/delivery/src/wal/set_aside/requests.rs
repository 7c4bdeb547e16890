//! The requests of `alloy tools set-aside`. Only the agent changes the data; the command leaves an empty file.
//!
//! ```text
//! set-aside/skip.request
//! set-aside/drop.request
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The folder with the data of one endpoint that is set aside.
#[doc(hidden)]
#[derive(Debug, Clone)]
pub struct SetAsideFolder(PathBuf);

/// A request to the agent.
#[doc(hidden)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetAsideRequest {
    /// Give up the items that block each queue, and go on with those behind them.
    Skip,
    /// Drop all data.
    Drop,
}

impl SetAsideFolder {
    /// Returns the folder of the log in this directory. It need not exist.
    pub fn of_log(directory: &Path) -> Self {
        SetAsideFolder(directory.join("set-aside"))
    }

    /// Returns the path of the folder.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Leaves a request for the agent, now or after its next start.
    pub fn request(&self, request: SetAsideRequest) -> io::Result<()> {
        fs::write(self.file(request), "")
    }

    /// Returns true if the agent has not taken the request yet.
    pub fn has_request(&self, request: SetAsideRequest) -> bool {
        self.file(request).exists()
    }

    pub(crate) fn take_request(&self) -> Option<SetAsideRequest> {
        let mut all = [SetAsideRequest::Drop, SetAsideRequest::Skip].into_iter();
        all.find(|request| fs::remove_file(self.file(*request)).is_ok())
    }

    fn file(&self, request: SetAsideRequest) -> PathBuf {
        self.0.join(match request {
            SetAsideRequest::Skip => "skip.request",
            SetAsideRequest::Drop => "drop.request",
        })
    }
}
