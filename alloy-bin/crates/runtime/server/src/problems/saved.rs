//! Keeps the losses of the last day in a file, so that a restart does not remove them from the list.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{PROBLEMS_MAX, Problem, accounts};
use crate::State;
use alloy_system::{Fate, Severity, now_s, storage};

/// The file in the storage folder.
const FILE: &str = "losses.json";
/// The interval at which new losses are saved. A crash removes those of this time from the list.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);

/// The losses of earlier runs. This is a global variable, because a process is one agent.
static EARLIER: Mutex<Vec<Loss>> = Mutex::new(Vec::new());

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Loss {
    last_s: u64,
    problem: Problem,
}

/// The file with the losses of an agent.
pub struct SavedLosses {
    path: PathBuf,
    /// The losses of this run that the file has.
    saved: Mutex<Vec<Loss>>,
}

impl SavedLosses {
    /// Adds the losses that earlier runs have saved in this storage folder to the list of problems. Blocks.
    pub fn open(storage: &Path) -> Self {
        let path = storage.join(FILE);
        let decode = |text: Vec<u8>| serde_json::from_slice(&text).ok();
        if let Ok(Some(losses)) = storage::load(&path, "earlier losses are not listed", decode) {
            *lock(&EARLIER) = losses;
        }
        SavedLosses {
            path,
            saved: Mutex::default(),
        }
    }

    /// Saves new losses regularly, forever.
    pub async fn follow(&self, state: &State) {
        loop {
            tokio::time::sleep(SAVE_INTERVAL).await;
            self.save(state).await;
        }
    }

    /// Saves the losses if there are new ones.
    pub async fn save(&self, state: &State) {
        let problems = accounts(state).flat_map(|account| account.problems());
        let losses = problems.filter(|problem| problem.fate == Some(Fate::Lost));
        let loss = |loss: alloy_system::Problem| Loss {
            last_s: loss.last_s.unwrap_or(0),
            problem: Problem::of_account(&loss),
        };
        let now: Vec<Loss> = losses.map(loss).collect();
        if now == *lock(&self.saved) {
            return;
        }
        let all: Vec<Loss> = now
            .iter()
            .cloned()
            .chain(still_listed())
            .take(PROBLEMS_MAX)
            .collect();
        let path = self.path.clone();
        let write =
            move || storage::replace(&path, |file| file.write_all(&serde_json::to_vec(&all)?));
        match alloy_system::finished(alloy_system::spawn_blocking(write).await) {
            Ok(()) => *lock(&self.saved) = now,
            // The usual cause is a full disk, which is listed already. The next call tries again.
            Err(error) => tracing::debug!(%error, "cannot save the list of losses"),
        }
    }
}

/// Returns the losses of earlier runs that are still listed.
pub(super) fn earlier() -> impl Iterator<Item = Problem> {
    still_listed().into_iter().map(|loss| loss.problem)
}

fn still_listed() -> Vec<Loss> {
    let aged = |loss: &Loss| {
        let severity = Severity::of_loss(now_s().saturating_sub(loss.last_s))?
            .name()
            .to_owned();
        Some(Loss {
            last_s: loss.last_s,
            problem: Problem {
                severity,
                ..loss.problem.clone()
            },
        })
    };
    lock(&EARLIER).iter().filter_map(aged).collect()
}

fn lock(losses: &Mutex<Vec<Loss>>) -> MutexGuard<'_, Vec<Loss>> {
    losses.lock().unwrap_or_else(PoisonError::into_inner)
}
