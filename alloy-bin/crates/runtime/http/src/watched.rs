//! Values that are built from files, and rebuilt when the files change.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use alloy_system::{Condition, Fault};
use anyhow::{Context, ensure};
use tokio::sync::Mutex;

const UNUSABLE: Fault = Fault::warning(
    "Credentials unusable",
    "cannot use what stands in files now, keeping what stood there before",
    "Correct the password, token or certificate file before the old content expires.",
);

/// The shortest interval between two checks of the files. A rotated password or certificate is in
/// use after one second.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The maximum size of a file. Bundles of all public certificate authorities have a quarter of it.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A value that is built from the content of files. Without files, it is built only once.
pub(super) struct Watched<T> {
    files: Vec<PathBuf>,
    state: Mutex<State<T>>,
}

struct State<T> {
    looked: Option<Instant>,
    /// The hash of the content from which `made` was built.
    hash: u64,
    made: Option<Arc<T>>,
    failing: Condition,
}

impl<T> Watched<T> {
    /// Creates the value's container. No file is read before the first use.
    pub(super) fn new(files: Vec<PathBuf>) -> Self {
        Watched {
            files,
            state: Mutex::new(State {
                looked: None,
                hash: 0,
                made: None,
                failing: Condition::default(),
            }),
        }
    }

    /// Returns the value for the current content of the files. While the files are unreadable or
    /// invalid, the last good value remains in use, so an unfinished rotation does no harm.
    pub(super) async fn current(
        &self,
        make: impl FnOnce(&[Vec<u8>]) -> anyhow::Result<T>,
    ) -> anyhow::Result<Arc<T>> {
        let mut state = self.state.lock().await;
        if let Some(made) = &state.made
            && (self.files.is_empty()
                || state
                    .looked
                    .is_some_and(|looked| looked.elapsed() < LOOK_EVERY))
        {
            return Ok(made.clone());
        }
        let tried = match self.read().await {
            Ok(contents) => {
                let hash = hash(&contents);
                if let Some(made) = state.made.clone().filter(|_| hash == state.hash) {
                    state.looked = Some(Instant::now());
                    state.failing.clear();
                    return Ok(made);
                }
                make(&contents).map(|made| (hash, Arc::new(made)))
            }
            Err(error) => Err(error),
        };
        state.looked = Some(Instant::now());
        match (tried, &state.made) {
            (Ok((hash, made)), _) => {
                (state.hash, state.made) = (hash, Some(made.clone()));
                state.failing.clear();
                Ok(made)
            }
            (Err(error), Some(last)) => {
                state.failing.raise(&UNUSABLE, error);
                Ok(last.clone())
            }
            (Err(error), None) => Err(error),
        }
    }

    /// Makes the next call of [`Watched::current`] read the files.
    pub(super) async fn expire(&self) {
        self.state.lock().await.looked = None;
    }

    async fn read(&self) -> anyhow::Result<Vec<Vec<u8>>> {
        let mut contents = Vec::new();
        for path in &self.files {
            let of = || format!("cannot read {}", path.display());
            let bytes = tokio::fs::metadata(path).await.with_context(of)?.len();
            ensure!(
                bytes <= FILE_BYTES_MAX,
                "{} has {bytes} bytes; {FILE_BYTES_MAX} are the limit",
                path.display()
            );
            contents.push(tokio::fs::read(path).await.with_context(of)?);
        }
        Ok(contents)
    }
}

fn hash(contents: &[Vec<u8>]) -> u64 {
    // The length is part of the hash, so that moving bytes from one file to another changes it.
    let parts = contents
        .iter()
        .map(|content| twox_hash::XxHash3_64::oneshot_with_seed(content.len() as u64, content));
    parts.fold(0, |hash, part| hash.rotate_left(17) ^ part)
}
