//! The requests of `alloy tools set-aside`. Only the agent changes the data; the command leaves an empty file in the
//! folder of the endpoint's log.
//!
//! ```text
//! skip.request
//! skip-by-force.request
//! set-aside/drop.request
//! ```

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The folder with the data of one endpoint that is set aside.
#[derive(Debug, Clone)]
pub struct SetAsideFolder(PathBuf);

/// A request to the agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetAsideRequest {
    /// Give up the items that keep failing while the endpoint takes others, and go on with those behind them.
    Skip,
    /// Give up whole requests that keep failing, after any answer, and even if the endpoint takes nothing.
    SkipByForce,
    /// Drop all data that is set aside.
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
        let mut all = [
            SetAsideRequest::Drop,
            SetAsideRequest::Skip,
            SetAsideRequest::SkipByForce,
        ]
        .into_iter();
        all.find(|request| fs::remove_file(self.file(*request)).is_ok())
    }

    fn file(&self, request: SetAsideRequest) -> PathBuf {
        match request {
            SetAsideRequest::Skip => self.0.with_file_name("skip.request"),
            SetAsideRequest::SkipByForce => self.0.with_file_name("skip-by-force.request"),
            SetAsideRequest::Drop => self.0.join("drop.request"),
        }
    }
}
