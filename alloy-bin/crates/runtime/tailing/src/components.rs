//! The components of an agent that follow files. All components of a configuration are built before one of them
//! runs, so this list tells the folders of removed components from those that are in use.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, SystemTime};

use alloy_component::Removal;
use alloy_ownership::lock;

/// The interval at which a new component checks whether the removed ones have stopped.
const STOP_POLL: Duration = Duration::from_millis(20);

/// The components by folder. A folder has two while one replaces the other.
type List = BTreeMap<PathBuf, Vec<Weak<State>>>;

/// The list of one agent.
#[derive(Debug, Default)]
pub(super) struct Components {
    list: Mutex<List>,
    /// The folders of removed components whose positions were taken. The mark in such a folder follows only when the
    /// positions are saved again.
    taken: Mutex<BTreeMap<PathBuf, Taken>>,
}

/// The first use of a removed component's positions.
#[derive(Debug, Clone, Copy)]
pub(super) struct Taken {
    pub(super) at: SystemTime,
    /// The time at which their taker began to run. Components that were built before it have the same configuration.
    pub(super) since: SystemTime,
}

/// The entry of one component, which is listed as long as this value lives.
pub(super) struct Component {
    folder: PathBuf,
    root: Option<PathBuf>,
    built: SystemTime,
    state: Arc<State>,
    all: Arc<Components>,
}

struct State {
    removal: Removal,
    is_running: AtomicBool,
    /// The time at which the component first ran.
    started: OnceLock<SystemTime>,
    /// True when it has taken the positions of its first targets.
    is_settled: AtomicBool,
}

/// The component may write its positions until this value is dropped.
pub(super) struct Running<'a>(&'a State);

impl Components {
    /// Returns true if the component with this folder is in the configuration, or has not stopped yet.
    pub(super) fn exists(&self, folder: &Path) -> bool {
        let is_there =
            |state: Arc<State>| !state.removal.is_announced() || state.is_running.load(SeqCst);
        let list = self.lock();
        let states = list.get(folder).into_iter().flatten();
        states.filter_map(Weak::upgrade).any(is_there)
    }

    pub(super) fn taken(&self, folder: &Path) -> Option<Taken> {
        lock(&self.taken).get(folder).copied()
    }

    /// Forgets that the positions in this folder were taken, because its component runs again.
    pub(super) fn forget_taken(&self, folder: &Path) {
        lock(&self.taken).remove(folder);
    }

    /// The list is never left half changed, so a poisoned lock does no harm.
    fn lock(&self) -> MutexGuard<'_, List> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Component {
    pub(super) fn new(id: &str, folder: &Path, removal: Removal, all: Arc<Components>) -> Self {
        let state = Arc::new(State {
            removal,
            is_running: AtomicBool::new(false),
            started: OnceLock::new(),
            is_settled: AtomicBool::new(false),
        });
        let entry = Arc::downgrade(&state);
        all.lock().entry(folder.to_owned()).or_default().push(entry);
        let root = folder.ancestors().nth(Path::new(id).components().count());
        Component {
            folder: folder.to_owned(),
            root: root.filter(|_| folder.ends_with(id)).map(Path::to_owned),
            built: SystemTime::now(),
            state,
            all,
        }
    }

    pub(super) fn all(&self) -> &Arc<Components> {
        &self.all
    }

    /// Returns the folder of `--storage.path`.
    pub(super) fn root(&self) -> Option<&Path> {
        self.root.as_deref()
    }

    pub(super) fn is_removed(&self) -> bool {
        self.state.removal.is_announced()
    }

    pub(super) fn built(&self) -> SystemTime {
        self.built
    }

    pub(super) fn run(&self) -> Running<'_> {
        self.state.started.get_or_init(SystemTime::now);
        self.state.is_running.store(true, SeqCst);
        Running(&self.state)
    }

    /// Notes that this component goes on from the positions in the folder of a removed one.
    pub(super) fn take_from(&self, folder: &Path) {
        let at = SystemTime::now();
        let since = self.state.started.get().copied().unwrap_or(at);
        let mut taken = lock(&self.all.taken);
        taken
            .entry(folder.to_owned())
            .or_insert(Taken { at, since });
    }

    /// Notes that this component has taken the positions of its first targets.
    pub(super) fn settle(&self) {
        self.state.is_settled.store(true, SeqCst);
    }

    /// Waits until the removed components of this agent have saved their last positions, and those of earlier
    /// configurations have taken theirs. The graph ends one by force that does not stop.
    pub(super) async fn wait_for_removed(&self) {
        while self.is_any_awaited() {
            tokio::time::sleep(STOP_POLL).await;
        }
    }

    fn is_any_awaited(&self) -> bool {
        let Some(root) = self.root() else {
            return false;
        };
        let is_other = |folder: &Path| folder.starts_with(root) && folder != self.folder;
        let comes_first = |state: &State| {
            let is_earlier = state.started.get().is_some_and(|at| *at < self.built);
            state.removal.is_announced() || is_earlier && !state.is_settled.load(SeqCst)
        };
        let list = self.all.lock();
        let others = list.iter().filter(|(folder, _)| is_other(folder));
        others
            .flat_map(|(_, states)| states)
            .filter_map(Weak::upgrade)
            .any(|state| state.is_running.load(SeqCst) && comes_first(&state))
    }
}

impl Drop for Component {
    fn drop(&mut self) {
        let mut list = self.all.lock();
        if let Some(states) = list.get_mut(&self.folder) {
            states.retain(|state| state.as_ptr() != Arc::as_ptr(&self.state));
            if states.is_empty() {
                list.remove(&self.folder);
            }
        }
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.is_running.store(false, SeqCst);
    }
}
