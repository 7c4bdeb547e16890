//! The running graph. It evaluates the nodes that depend on a change, replaces one configuration by the next in a
//! transaction, rebuilds failed components, and stops everything in order.
//!
//! ```text
//! read, parse, check ──► create new components ──► apply new arguments ──► start new components ──► stop removed ones
//!        │                         │                         │
//!        └─────────────────────────┴── after an error: ──────┴─► drop new components, apply the old arguments again
//! ```
//!
//! A single task does all this, one step after the other. Other tasks send requests to it, and read the state.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use alloy_config::syntax::Sources;
use alloy_config::{Scope, Value, stdlib};
use alloy_ownership::Ownership;
use alloy_server::progress::Progress;

use super::check::{Checkup, Original, Parsed, Settings};
use super::discovery;
use super::expand::Expansion;
use super::health_board::HealthBoard;
use super::imports::Contents;
use super::live::{Given, Live, blocking};
use super::load;
use super::make::{Host, Maker, Step};
use super::monitor::{Monitor, Pipelines, READ_EVERY};
use super::node::{Node, Role};
use super::normal::Purpose;
use super::reloading::Trigger;
use super::remotecfg::{self, Offered};
use super::renaming::Renaming;
use super::snapshot::{Notes, Snapshot};
use super::staging::Staging;
use super::status::Status;
use super::stop::{stop_all, stop_order};
use alloy_component::Registration;
use alloy_component::{Changes, News};

/// A configuration that was checked successfully, before any component is created.
pub struct Checked {
    parsed: Parsed,
    contents: Contents,
    world: World,
    checkup: Checkup,
    /// The notes that were saved with the configuration.
    notes: Notes,
}

/// The values that do not change while the agent runs.
struct World {
    path: PathBuf,
    registrations: Vec<Registration>,
    stdlib: Arc<Scope>,
}

impl Checked {
    /// Reads and checks a configuration. The error is a human-readable text. `hostname` is the
    /// value of `constants.hostname`.
    pub fn load(
        path: &Path,
        registrations: &[Registration],
        hostname: &str,
    ) -> Result<Self, String> {
        Checked::load_in(path, registrations, stdlib(hostname))
    }

    /// Does the same as [`Checked::load`] with the standard library in this scope.
    pub fn load_in(
        path: &Path,
        registrations: &[Registration],
        stdlib: Scope,
    ) -> Result<Self, String> {
        let parsed = Parsed::read(path).map_err(|error| format!("{error:#}"))?;
        Checked::new(parsed, &Contents::default(), registrations, stdlib)
    }

    /// Does the same as [`Checked::load_in`] with the last good texts that staged rollouts have saved in `storage`.
    pub fn load_saved(
        path: &Path,
        registrations: &[Registration],
        stdlib: Scope,
        storage: &Path,
    ) -> Result<Option<Self>, String> {
        let saved = Snapshot::read_saved(storage, path).map_err(|error| format!("{error:#}"))?;
        let Some((snapshot, notes)) = saved else {
            return Ok(None);
        };
        let contents = Contents::default().with_files(snapshot.imported);
        let checked = Checked::new(
            Parsed::new(snapshot.original),
            &contents,
            registrations,
            stdlib,
        )?;
        checked.settings()?;
        Ok(Some(Checked { notes, ..checked }))
    }

    /// True if this saved configuration ran in the place of exactly the present files. `files` is `None` if they are
    /// invalid. Blocks.
    pub fn stands_for(&self, files: Option<&Checked>) -> bool {
        let version =
            files.map(|files| Snapshot::of(&files.parsed.original, &files.contents).version());
        let refused = self.notes.refusal.as_ref().map(|(version, _)| version);
        if !self.notes.is_own && files.is_some() {
            return false;
        }
        self.notes.are_files_unchanged() || refused.is_some() && refused == version.as_ref()
    }

    fn new(
        parsed: Parsed,
        known: &Contents,
        registrations: &[Registration],
        stdlib: Scope,
    ) -> Result<Self, String> {
        let stdlib = Arc::new(stdlib);
        let (checkup, contents) = parsed.check(registrations, &stdlib, known);
        checkup.result()?;
        let world = World {
            path: parsed.original.path.clone(),
            registrations: registrations.to_vec(),
            stdlib,
        };
        Ok(Checked {
            parsed,
            contents,
            world,
            checkup,
            notes: Notes::default(),
        })
    }

    /// Returns the settings of the agent itself.
    pub fn settings(&self) -> Result<Settings, String> {
        self.parsed.agent_settings(&self.world.stdlib)
    }

    /// Creates the components in order, without starting them. `settings` is called with the
    /// agent's settings of each later configuration.
    pub async fn build(
        self,
        host: Host,
        settings: impl Fn(Settings) + Send + Sync + 'static,
    ) -> Result<Graph, String> {
        let Checked {
            parsed,
            contents,
            world,
            checkup,
            ..
        } = self;
        // The log starts only after the check.
        checkup.tell_warnings();
        let (requests, asked) = mpsc::channel(1);
        let inner = Inner {
            world,
            monitor: Mutex::new(Monitor::new(host.ownership.clone())),
            host,
            settings: Box::new(settings),
            changes: Arc::default(),
            state: Mutex::default(),
            health: HealthBoard::default(),
            pollers: Mutex::default(),
            status: Status::default(),
            is_suspended: watch::Sender::new(false),
        };
        let graph = Graph {
            inner: Arc::new(inner),
            requests,
            asked: Mutex::new(Some(asked)),
            trial_time: OnceLock::new(),
        };
        graph.inner.status.attempted(&parsed.original, &contents);
        let (first, _) = graph.inner.clone().make(Arc::new(parsed), contents).await?;
        let all: Vec<_> = components(&first.nodes).cloned().collect();
        // No component runs, so nothing is left to finish.
        Renaming::begin(graph.inner.storage(), &all, &all).await;
        graph.inner.status.succeeded(first.hash());
        graph.inner.status.decided();
        // New components start only when the graph runs.
        graph.inner.adopt(first);
        Ok(graph)
    }
}

/// A request to reload, with the channel on which its sender gets the result.
type Request = (Trigger, oneshot::Sender<Result<String, String>>);

/// The components and their references.
pub struct Graph {
    inner: Arc<Inner>,
    requests: mpsc::Sender<Request>,
    asked: Mutex<Option<mpsc::Receiver<Request>>>,
    /// Set by [`Graph::stage_rollouts`].
    trial_time: OnceLock<Option<Duration>>,
}

pub(super) struct Inner {
    world: World,
    host: Host,
    settings: Box<dyn Fn(Settings) + Send + Sync>,
    changes: Arc<Changes>,
    state: Mutex<State>,
    health: HealthBoard,
    /// The tasks that fetch imported modules periodically.
    pollers: Mutex<JoinSet<()>>,
    status: Status,
    monitor: Mutex<Monitor>,
    /// True while a staged rollout leaves this member without a version that it may run.
    is_suspended: watch::Sender<bool>,
}

/// A configuration with the nodes that were created from it.
#[derive(Default)]
pub(super) struct State {
    /// The nodes. Each comes after the nodes that it needs.
    pub(super) nodes: Vec<Node>,
    pub(super) sources: Sources,
    /// The texts without imports. They are parsed again when other nodes have to exist.
    original: Option<Arc<Original>>,
    contents: Contents,
}

impl State {
    /// Returns the SHA-256 of all texts.
    fn hash(&self) -> String {
        load::hash(
            self.original
                .iter()
                .flat_map(|original| self.contents.texts(original)),
        )
    }
}

impl Graph {
    /// Makes changes of the files take effect in staged rollouts. Call it before [`Graph::run`]. `trial_time` replaces
    /// the usual length of a trial.
    pub fn stage_rollouts(&self, trial_time: Option<Duration>) {
        self.trial_time.get_or_init(|| trial_time);
    }

    /// Returns a channel that tells whether this member has no version that it may run. Such a member must give up its
    /// share of the work, and then the graph stops all components.
    pub fn suspension(&self) -> watch::Receiver<bool> {
        self.inner.is_suspended.subscribe()
    }

    /// Runs all components until `stop`, then stops each one after those that send to it. It can be
    /// called only once.
    pub async fn run(&self, stop: CancellationToken) {
        let asked = self
            .asked
            .lock()
            .expect("no code panics while holding it")
            .take();
        let mut asked = asked.expect("a graph runs once");
        self.inner.observe();
        // Announce the configuration here and not when the graph is built: the task that talks to
        // the other members runs only now.
        self.inner
            .host
            .ownership
            .announce_configuration(&self.hash())
            .await;
        let mut staging = None;
        if let Some(trial_time) = self.trial_time.get() {
            // IMPORTANT: no component may have started, because the cluster may have refused this member's files.
            staging = Some(Staging::start(&self.inner, *trial_time).await);
            self.inner.status.decided();
        }
        self.inner
            .live_components()
            .iter()
            .for_each(|live| live.start());
        if staging.is_none() {
            let storage = self.inner.host.storage.clone();
            blocking(move || Snapshot::remove_saved(&storage)).await;
        }
        let (mut read_at, mut poll_at) = (Instant::now() + READ_EVERY, Instant::now());
        loop {
            // Between two steps, every change of exports is either applied or still among the news.
            let is_suspended = *self.inner.is_suspended.borrow();
            let next_report = match is_suspended {
                true => None,
                false => discovery::report(
                    &self.inner.state().nodes,
                    &self.inner.changes,
                    &self.inner.host.ownership,
                ),
            };
            tokio::select! {
                () = stop.cancelled() => break,
                () = tokio::time::sleep(next_report.unwrap_or_default()), if next_report.is_some() => {}
                news = self.inner.changes.next() => self.inner.handle_news(news).await,
                Some((trigger, answer)) = asked.recv() => {
                    let result = self.inner.reload(trigger, staging.as_mut()).await;
                    self.inner.status.decided();
                    drop(answer.send(result));
                }
                () = tokio::time::sleep_until(read_at) => {
                    self.inner.observe();
                    read_at = Instant::now() + READ_EVERY;
                }
                () = tokio::time::sleep_until(poll_at), if staging.is_some() => {
                    if let Some(staging) = &mut staging {
                        // The graph logs a version that cannot be loaded.
                        let _ = staging.step(&self.inner).await;
                        poll_at = Instant::now() + staging.pause();
                    }
                }
            }
        }
        self.inner
            .pollers
            .lock()
            .expect("no code panics while holding it")
            .abort_all();
        let groups = stop_order(&self.inner.state().nodes, &BTreeSet::new());
        stop_all(groups).await;
    }

    /// Reads the configuration again. Either the whole new configuration takes effect, or the old
    /// one stays and the error contains the reason.
    pub async fn reload(&self) -> Result<(), String> {
        self.request(Trigger::Asked).await.map(drop)
    }

    /// Does the same as [`Graph::reload`], and returns the result in a sentence.
    pub(super) async fn request(&self, trigger: Trigger) -> Result<String, String> {
        let (answer, answered) = oneshot::channel();
        let is_asked = self.requests.send((trigger, answer)).await.is_ok();
        match answered.await {
            Ok(result) if is_asked => result,
            _ => Err("the agent is stopping".to_owned()),
        }
    }

    /// Returns the SHA-256 of the running configuration.
    pub fn hash(&self) -> String {
        self.inner.status.hash()
    }

    /// Returns the files that the last attempt to load has read, with the hashes of their contents.
    pub(super) fn files(&self) -> BTreeMap<PathBuf, String> {
        self.inner.status.files()
    }

    pub(super) fn cluster_name(&self) -> &str {
        &self.inner.host.cluster_name
    }

    pub(super) fn status(&self) -> &Status {
        &self.inner.status
    }

    /// Returns the state that `alloy doctor` waits for and compares between members.
    pub(super) fn progress(&self) -> Progress {
        let pipelines = self.inner.pipelines();
        let mut progress = self.inner.monitor().progress(&pipelines);
        self.inner.status.add_to(&mut progress);
        progress
    }

    /// Calls `look` with the running state.
    pub(super) fn look<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.inner.state())
    }

    pub(super) fn live_components(&self) -> Vec<Arc<Live>> {
        self.inner.live_components()
    }

    pub(super) fn health(&self) -> &HealthBoard {
        &self.inner.health
    }
}

impl Inner {
    /// Replaces the running configuration by this one, and announces it to the other members.
    pub(super) async fn turn_to(
        self: &Arc<Self>,
        parsed: Arc<Parsed>,
        contents: Contents,
        purpose: Purpose,
    ) -> Result<(), String> {
        let offered = Offered::of(&self.state().nodes);
        let result = self
            .try_turn_to(parsed.clone(), contents.clone(), purpose)
            .await;
        match &result {
            Ok(()) => remotecfg::accept(&self.state().nodes),
            // A wrong configuration from a server must not keep other changes from taking effect.
            Err(error) if offered.refuse(error) => {
                return self.try_turn_to(parsed, contents, purpose).await;
            }
            Err(_) => {}
        }
        result
    }

    async fn try_turn_to(
        self: &Arc<Self>,
        parsed: Arc<Parsed>,
        contents: Contents,
        purpose: Purpose,
    ) -> Result<(), String> {
        let (next, steps) = self.clone().make(parsed, contents).await?;
        let hash = next.hash();
        let is_new = hash != self.status.hash();
        let changed: BTreeSet<Arc<str>> = steps.iter().filter_map(Step::changed).collect();
        if is_new {
            self.observe();
        }
        self.commit(next, steps).await?;
        if is_new {
            let version = self
                .snapshot()
                .map(|files| files.version())
                .unwrap_or_default();
            let detail = format!("version {version}");
            self.host
                .ownership
                .note_change("info", "a configuration is loaded", detail);
            let pipelines = self.pipelines();
            self.monitor()
                .handle_reload(&pipelines, version, purpose, &changed);
        } else if purpose == Purpose::Intended {
            let pipelines = self.pipelines();
            self.monitor().forget(&pipelines);
        }
        self.host.ownership.announce_configuration(&hash).await;
        self.status.succeeded(hash);
        Ok(())
    }

    /// Creates new components. Running ones are not changed. After an error the new ones are
    /// dropped.
    async fn make(
        self: Arc<Self>,
        parsed: Arc<Parsed>,
        contents: Contents,
    ) -> Result<(State, Vec<Step>), String> {
        let old: BTreeMap<Arc<str>, Arc<Live>> = self
            .live_components()
            .into_iter()
            .map(|live| (live.id().clone(), live))
            .collect();
        // This opens files and fetches modules.
        blocking(move || {
            let World {
                registrations,
                stdlib,
                ..
            } = &self.world;
            let maker = Maker {
                host: &self.host,
                changes: &self.changes,
                old: &old,
                steps: Vec::new(),
            };
            let mut walk = Expansion::new(
                registrations,
                stdlib,
                contents,
                parsed.sources.clone(),
                Some(maker),
            );
            walk.root(&parsed.statements, &parsed.module_path());
            let Expansion {
                nodes,
                sources,
                diagnostics,
                mut contents,
                maker,
                ..
            } = walk;
            if diagnostics.has_errors() {
                return Err(diagnostics.render(&sources));
            }
            contents.settle();
            let steps = maker.map(|maker| maker.steps).unwrap_or_default();
            Ok((
                State {
                    nodes,
                    sources,
                    original: Some(parsed.original.clone()),
                    contents,
                },
                steps,
            ))
        })
        .await
    }

    /// Replaces the running configuration by the next one.
    async fn commit(&self, next: State, steps: Vec<Step>) -> Result<(), String> {
        let new: Vec<_> = steps.iter().filter_map(Step::new_component).collect();
        let configured: Vec<_> = components(&next.nodes).cloned().collect();
        let renaming = Renaming::begin(self.storage(), &new, &configured).await;
        let mut applied: Vec<(&Arc<Live>, Given)> = Vec::new();
        for step in &steps {
            let Step::Apply(live, given) = step else {
                continue;
            };
            let before = live.given();
            if let Err(diagnostics) = live.apply(given.clone()).await {
                for (live, before) in applied.into_iter().rev() {
                    if live.apply(before).await.is_err() {
                        tracing::error!(
                            component_id = &**live.id(),
                            "cannot restore the previous arguments of a component"
                        );
                    }
                }
                let error = diagnostics.render(&next.sources);
                // Dropping new components closes their files.
                blocking(move || drop((next, steps, new, configured))).await;
                return Err(error);
            }
            applied.push((live, before));
        }
        // From here on, nothing can fail.
        let mut kept: BTreeSet<Arc<str>> = next.nodes.iter().map(|node| node.id.clone()).collect();
        // A new component may have the id of an old one, which it replaces.
        for step in &steps {
            if let Step::Start(live) = step {
                kept.remove(live.id());
            }
        }
        let old = self.adopt(next);
        // IMPORTANT: this comes first, because a new component may continue the work of a removed one.
        let mut removed = stop_order(&old, &kept);
        removed
            .iter()
            .flatten()
            .for_each(|live| live.context.removal.announce());
        for step in steps {
            match step {
                Step::Start(live) if !renaming.concerns(&live) => live.start(),
                Step::Reword(live, given) => live.reword(given),
                Step::Start(_) | Step::Apply(..) => {}
            }
        }
        let groups = removed.iter_mut();
        let renamed = groups.flat_map(|group| group.extract_if(.., |live| renaming.concerns(live)));
        let renamed: Vec<_> = renamed.collect();
        stop_all(removed).await;
        let waiting: Vec<_> = new
            .into_iter()
            .filter(|live| renaming.concerns(live))
            .collect();
        renaming.finish(&waiting, &renamed).await;
        waiting.iter().for_each(|live| live.start());
        blocking(move || drop((old, renamed))).await;
        Ok(())
    }

    /// Stores the new state as the running one. Returns the nodes of the previous one.
    fn adopt(&self, next: State) -> Vec<Node> {
        *self
            .pollers
            .lock()
            .expect("no code panics while holding it") =
            next.contents.poll(&self.changes, &self.host.storage);
        self.health.set(&next.nodes);
        std::mem::replace(&mut *self.state(), next).nodes
    }

    async fn handle_news(self: &Arc<Self>, news: News) {
        let _evaluating = self.status.evaluating();
        for live in self.live_components() {
            if news.ended.contains(live.id()) {
                live.await_revival();
            }
            if news.due.contains(live.id())
                && !live.is_up()
                && let Err(diagnostics) = live.revive().await
            {
                let error = diagnostics.render(&self.state().sources);
                tracing::error!(
                    problem = false,
                    component_id = &**live.id(),
                    error,
                    "a component cannot be restarted"
                );
            }
        }
        if let Some(since) = news.since {
            self.status.waited(since.elapsed());
        }
        let shape = self.propagate(&news.exports).await;
        let Some(shape) = shape.or_else(|| news.imports.keys().next().map(|id| id.as_str().into()))
        else {
            return;
        };
        let (original, mut contents) = {
            let state = self.state();
            (state.original.clone(), state.contents.clone())
        };
        news.imports
            .into_iter()
            .for_each(|(id, texts)| contents.replace(&id, texts));
        let Some(original) = original else { return };
        let parsed = blocking(move || Arc::new(Parsed::new(original))).await;
        if let Err(error) = self.turn_to(parsed, contents, Purpose::Change).await {
            tracing::error!(
                problem = false,
                error,
                "cannot apply a changed value; the components keep their previous arguments"
            );
            let mut state = self.state();
            if let Some(node) = state.nodes.iter_mut().find(|node| node.id == shape) {
                node.trouble = Some(error);
            }
            self.health.set(&state.nodes);
        }
    }

    /// Evaluates all nodes that depend on the exports of `changed`. Returns a node whose change
    /// requires other nodes to exist, if there is one.
    async fn propagate(&self, changed: &BTreeSet<Arc<str>>) -> Option<Arc<str>> {
        let mut dirty: Vec<bool> = self
            .state()
            .nodes
            .iter()
            .map(|node| changed.contains(&node.id))
            .collect();
        let mut shape = None;
        for index in 0..dirty.len() {
            let to_apply = {
                let mut state = self.state();
                if !state.nodes[index]
                    .needs
                    .iter()
                    .any(|(_, need)| dirty[*need])
                {
                    continue;
                }
                let scope = Arc::new(state.nodes[index].scope(&state.nodes).keeping_results());
                let started = Instant::now();
                let result = (state.nodes[index].formula)(&scope)
                    .map_err(|found| found.render(&state.sources));
                self.status.evaluation(started.elapsed());
                let node = &mut state.nodes[index];
                match (result, &node.role) {
                    (Err(error), Role::Component(live)) => {
                        live.refused(Some(error));
                        None
                    }
                    (Err(error), _) => {
                        node.trouble = Some(error);
                        None
                    }
                    (Ok(arguments), Role::Component(live)) => {
                        let given = Given {
                            scope,
                            arguments,
                            ..live.given()
                        };
                        Some((live.clone(), given)).filter(|(live, given)| {
                            let is_new = given.arguments != node.value;
                            if !is_new {
                                live.refused(None);
                            }
                            is_new
                        })
                    }
                    (Ok(value), role) => {
                        node.trouble = None;
                        if value != node.value {
                            dirty[index] = true;
                            let is_shape = match role {
                                Role::Keys => keys(&value) != keys(&node.value),
                                role => matches!(role, Role::Shape),
                            };
                            if is_shape {
                                shape = Some(node.id.clone());
                            }
                            node.value = value;
                        }
                        None
                    }
                }
            };
            if let Some((live, given)) = to_apply {
                let arguments = given.arguments.clone();
                let result = live.offer(given).await;
                let mut state = self.state();
                let trouble = result.map_err(|found| found.render(&state.sources)).err();
                if let Some(error) = &trouble {
                    tracing::error!(
                        problem = false,
                        component_id = &**live.id(),
                        error,
                        "a component refuses its new arguments, and keeps the previous ones"
                    );
                } else {
                    state.nodes[index].value = arguments;
                }
                live.refused(trouble);
            }
        }
        self.health.set(&self.state().nodes);
        shape
    }

    fn observe(&self) {
        let pipelines = self.pipelines();
        self.monitor().observe(&pipelines);
    }

    fn pipelines(&self) -> Pipelines {
        Pipelines::of(&self.state().nodes)
    }

    /// Returns the files of the running configuration.
    pub(super) fn snapshot(&self) -> Option<Snapshot> {
        let state = self.state();
        Some(Snapshot::of(state.original.as_ref()?, &state.contents))
    }

    pub(super) fn contents(&self) -> Contents {
        self.state().contents.clone()
    }

    pub(super) fn set_suspended(&self, is_suspended: bool) {
        self.is_suspended.send_replace(is_suspended);
    }

    pub(super) fn apply_settings(&self, settings: Settings) {
        (self.settings)(settings);
    }

    pub(super) fn path(&self) -> &Path {
        &self.world.path
    }

    pub(super) fn registrations(&self) -> &[Registration] {
        &self.world.registrations
    }

    pub(super) fn stdlib(&self) -> &Arc<Scope> {
        &self.world.stdlib
    }

    pub(super) fn storage(&self) -> &Path {
        &self.host.storage
    }

    pub(super) fn ownership(&self) -> &Ownership {
        &self.host.ownership
    }

    pub(super) fn status(&self) -> &Status {
        &self.status
    }

    pub(super) fn monitor(&self) -> MutexGuard<'_, Monitor> {
        self.monitor
            .lock()
            .expect("no code panics while holding it")
    }

    pub(super) fn live_components(&self) -> Vec<Arc<Live>> {
        components(&self.state().nodes).cloned().collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no code panics while holding it")
    }
}

fn components(nodes: &[Node]) -> impl Iterator<Item = &Arc<Live>> {
    nodes.iter().filter_map(|node| match &node.role {
        Role::Component(live) => Some(live),
        _ => None,
    })
}

fn keys(value: &Value) -> Vec<&str> {
    match value {
        Value::Object(fields) => fields.keys().collect(),
        _ => Vec::new(),
    }
}
