//! The trait [`Component`], the [`Context`] that the agent gives to a component, and the registry's
//! entry for a component.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

use crate::{SharedTarget, StageCounts, Watcher};
use alloy_config::syntax::ast::Block;
use alloy_config::syntax::{Diagnostic, Diagnostics};
use alloy_config::{
    Argument, AskedBody, Decode, Object, Scope, Value, asked, check_block, decode_block,
    shown_arguments,
};
use alloy_formats::telemetry::Page;
use alloy_ownership::Ownership;
use alloy_relabel::Rules;

use super::changes::Changes;
use super::values::{self, ExportType};
use alloy_system::{Account, Flow};

/// A running part of the pipeline. The component's name tells where its source file is.
///
/// # Contract
/// 1. `build` opens what the component needs and sets its first exports; it starts no task.
/// 2. `run` returns soon after `stop` is cancelled. By then, all data that the component has
///    accepted is passed on to the next component or is in its own log.
/// 3. `update` takes effect without losing data in progress, or changes nothing and returns the
///    reason. Arguments that were accepted once are accepted again: a reload that fails half-way
///    restores them.
/// 4. If `update` returns an error, the component is stopped and built with the new arguments in
///    the same place. So `build` must be able to continue with the files that the ended `run` has
///    left; batches for the component's receivers wait in the meantime.
/// 5. A component that was built and is dropped without having run has changed nothing on disk that
///    a predecessor had left.
/// 6. A receiver accepts batches as soon as `build` returns, before `run` begins.
#[async_trait]
pub trait Component: Send + Sync + Sized + 'static {
    /// The component's name in the configuration, such as `prometheus.scrape`.
    const NAME: &'static str;

    /// The component's exports, so that configurations can be checked without building anything.
    const EXPORTS: &'static [ExportType];
    /// True if the component's arguments determine exports from which other arguments are
    /// calculated, such as the text of a file. A reload with other arguments then creates a new
    /// component beside the running one, so that the rest of the new configuration is evaluated with
    /// the new exports. The two components must not exclude each other.
    const EXPORTS_DATA: bool = false;
    /// The relation between the items that the component takes and those that it passes on. Each component that
    /// exports a receiver declares it.
    const FLOW: Flow = Flow::Source;
    /// The type of the decoded block.
    type Arguments: Decode + Send + 'static;

    /// Builds the component.
    fn build(arguments: Self::Arguments, context: Context) -> anyhow::Result<Self>;

    /// Runs the component until `stop` is cancelled.
    async fn run(&self, stop: CancellationToken);

    /// Gives the data that an earlier run has left to other members. It is called in place of `run`, if this member may not
    /// run its configuration.
    async fn hand_over(&self) {}

    /// Applies new arguments, after a change of the configuration or of a value that the block refers
    /// to. An error means that the running component cannot apply them and has to be rebuilt.
    fn update(&self, arguments: Self::Arguments) -> anyhow::Result<()>;

    /// Writes the component's metrics; the page adds the component's id as a label.
    fn collect(&self, _page: &mut Page) {}

    /// Returns the targets that the component is given and the rules that it applies to them, for
    /// status pages. `None` if the component relabels no targets.
    fn relabeled(&self) -> Option<(Vec<SharedTarget>, Rules)> {
        None
    }

    /// Returns the stages or rules that the component applies to data, in their order, for status pages.
    fn stages(&self) -> Vec<StageCounts> {
        Vec::new()
    }

    /// Returns the target with this key as the component was given it, for status pages.
    fn target(&self, _key: u64) -> Option<SharedTarget> {
        None
    }

    /// Shows a watcher the data that the component sends. Returns the watcher if there is nothing to
    /// see, or only what the component receives.
    fn watch(&self, watcher: Watcher) -> Result<(), Watcher> {
        Err(watcher)
    }
}

/// The services and data that the agent gives to a component.
#[derive(Clone)]
pub struct Context {
    /// The full id: `prometheus.scrape.default`, or inside a module with the module's id before it:
    /// `monitoring.app.default/prometheus.scrape.default`. The id stays the same over reloads and restarts.
    pub id: Arc<str>,
    /// The component's own folder below `--storage.path`, which is created at the first use.
    pub storage: PathBuf,
    /// The distribution of targets and files over the members of the cluster.
    pub ownership: Ownership,
    /// The component's exports, which other components can refer to.
    pub exports: Exports,
    /// The component's health.
    pub health: Health,
    /// The reason why the component is stopped.
    pub removal: Removal,
}

/// Tells a component that is stopped whether it was removed from the configuration or is being
/// replaced. If neither is set, the agent itself stops, and may be started again.
#[derive(Clone, Default)]
pub struct Removal(Arc<Reasons>);

#[derive(Default)]
struct Reasons {
    is_removed: AtomicBool,
    is_restarted: AtomicBool,
    is_suspended: AtomicBool,
}

impl Removal {
    /// Marks the component as removed. Called before the component is stopped.
    pub fn announce(&self) {
        self.0.is_removed.store(true, Ordering::Relaxed);
    }

    /// True if the component is removed from the configuration. Useful when `run` is about to return.
    pub fn is_announced(&self) -> bool {
        self.0.is_removed.load(Ordering::Relaxed)
    }

    /// Sets whether the component is being replaced. Set before the component is stopped, and reset
    /// when its successor is built.
    pub fn is_for_successor(&self, is_so: bool) {
        self.0.is_restarted.store(is_so, Ordering::Relaxed);
    }

    /// True if a successor takes the component's place at once and continues with its files on
    /// disk. Useful when `run` is about to return.
    pub fn has_successor(&self) -> bool {
        self.0.is_restarted.load(Ordering::Relaxed)
    }

    /// Notes that the component is removed because this member may run no configuration, while the others go on with theirs.
    pub fn announce_suspension(&self) {
        self.0.is_suspended.store(true, Ordering::Relaxed);
    }

    /// Returns true after [`Removal::announce_suspension`].
    pub fn is_suspension(&self) -> bool {
        self.0.is_suspended.load(Ordering::Relaxed)
    }
}

/// The component's exports, which other components can refer to: `prometheus.remote_write.default.receiver`.
#[derive(Clone)]
pub struct Exports {
    fields: Arc<Mutex<Object>>,
    id: Arc<str>,
    changes: Arc<Changes>,
}

impl Exports {
    /// Creates the exports of the component with this id. `changes` is notified when an export changes.
    pub fn new(id: Arc<str>, changes: Arc<Changes>) -> Self {
        Exports {
            fields: Arc::default(),
            id,
            changes,
        }
    }

    /// Sets one export. If its value has changed, the components that refer to it are evaluated
    /// again. A new receiver replaces the old one, and its senders do not notice.
    pub fn set(&self, name: &str, value: Value) {
        let mut fields = self.lock();
        match fields.get(name) {
            Some(old) if *old == value || values::adopt(old, &value) => {}
            _ => {
                *fields = fields.with([(name.into(), value)]);
                drop(fields);
                self.changes.note(|news| {
                    news.exports.insert(self.id.clone());
                });
            }
        }
    }

    /// Makes batches wait until another receiver is set. The returned function tells whether all
    /// users have released the old receivers.
    pub fn close(&self) -> impl Fn() -> bool + Send + use<> {
        let closed: Vec<_> = self.lock().values().filter_map(values::close).collect();
        move || closed.iter().all(|is_released| is_released())
    }

    /// True if the exports have exactly these names and types.
    fn are(&self, types: &[ExportType]) -> bool {
        let fields = self.lock();
        let is_set = |(name, placeholder): &ExportType| {
            let expected = placeholder().type_name();
            fields
                .get(name)
                .is_some_and(|value| expected == "anything" || value.type_name() == expected)
        };
        fields.len() == types.len() && types.iter().all(is_set)
    }

    /// Returns all exports as one object.
    pub fn value(&self) -> Value {
        Value::Object(Arc::new(self.lock().clone()))
    }

    fn lock(&self) -> MutexGuard<'_, Object> {
        self.fields.lock().expect("no code panics while holding it")
    }
}

/// The health of a component, which is healthy until it reports a problem.
#[derive(Clone, Default)]
pub struct Health {
    troubles: Arc<Mutex<Troubles>>,
    account: Account,
}

/// The current problems, by their source: each source clears only its own.
#[derive(Default)]
struct Troubles {
    /// Reported by the component itself.
    own: Option<String>,
    /// True if that problem leaves a part of the component's targets up to date.
    is_partial: bool,
    /// The problem with the arguments that the component was given last.
    arguments: Option<String>,
    /// Set when the component's task has ended; the problem remains until the component is built again.
    ended: Option<String>,
    /// Reported by the component: outages that may end by themselves.
    delays: Vec<String>,
    /// True while the component has not found its first targets.
    is_discovering: bool,
    /// The time between two of its searches for targets.
    refresh_interval: Duration,
}

impl Health {
    /// Creates the health of the component that has this account.
    pub fn of(account: Account) -> Self {
        Health {
            troubles: Arc::default(),
            account,
        }
    }

    /// Returns the component's account.
    pub fn account(&self) -> &Account {
        &self.account
    }

    /// Clears the problem that the component has reported.
    pub fn ok(&self) {
        if self.lock().own.take().is_some() {
            self.account.forget_log_lines();
        }
    }

    /// Reports a problem; `/-/healthy` shows it until [`Health::ok`] is called.
    pub fn unhealthy(&self, reason: impl Into<String>) {
        let mut troubles = self.lock();
        (troubles.own, troubles.is_partial) = (Some(reason.into()), false);
    }

    /// Reports a problem like [`Health::unhealthy`], for a discovery that still learns of changes in its other sources.
    pub fn unhealthy_in_part(&self, reason: impl Into<String>) {
        let mut troubles = self.lock();
        (troubles.own, troubles.is_partial) = (Some(reason.into()), true);
    }

    /// Returns true if the component has a problem that concerns all its work.
    pub fn fails_altogether(&self) -> bool {
        let troubles = self.lock();
        let is_whole = troubles.own.is_some() && !troubles.is_partial;
        is_whole || troubles.ended.is_some() || troubles.arguments.is_some()
    }

    /// Sets the outages that may end by themselves, such as an endpoint that does not answer. Status
    /// pages show them; the component stays healthy.
    pub fn delayed(&self, delays: Vec<String>) {
        self.lock().delays = delays;
    }

    /// Returns the outages that may end by themselves.
    pub fn delays(&self) -> Vec<String> {
        self.lock().delays.clone()
    }

    /// Reports that the component does not know its targets yet. Every component that finds targets after it is built
    /// calls this in `build`. If they are shared, the agent is not ready until [`Health::discovered`] is called.
    pub fn discovering(&self) {
        self.lock().is_discovering = true;
    }

    /// Reports that discovery has answered, and the longest time that it takes to notice a change.
    pub fn discovered(&self, refresh_interval: Duration) {
        let mut troubles = self.lock();
        (troubles.is_discovering, troubles.refresh_interval) = (false, refresh_interval);
    }

    /// Returns true between [`Health::discovering`] and [`Health::discovered`].
    pub fn is_discovering(&self) -> bool {
        self.lock().is_discovering
    }

    /// Returns the time that was given to [`Health::discovered`].
    pub fn refresh_interval(&self) -> Duration {
        self.lock().refresh_interval
    }

    /// Sets or clears the problem with the arguments that the component was given last.
    pub fn arguments(&self, trouble: Option<String>) {
        let is_well = trouble.is_none();
        if std::mem::replace(&mut self.lock().arguments, trouble).is_some() && is_well {
            self.account.forget_log_lines();
        }
    }

    /// Reports that the component's task has ended.
    pub fn ended(&self, reason: impl Into<String>) {
        self.lock().ended = Some(reason.into());
    }

    /// Clears all problems, because the component is built again.
    pub fn reborn(&self) {
        *self.lock() = Troubles::default();
    }

    /// Returns the reason why the component is unhealthy, or `None` if it is healthy.
    pub fn trouble(&self) -> Option<String> {
        let troubles = self.lock();
        [&troubles.ended, &troubles.arguments, &troubles.own]
            .into_iter()
            .find_map(Clone::clone)
    }

    fn lock(&self) -> MutexGuard<'_, Troubles> {
        self.troubles
            .lock()
            .expect("no code panics while holding it")
    }
}

/// A type of component that configurations can use.
#[derive(Clone, Copy)]
pub struct Registration {
    /// The name in configurations, such as `prometheus.scrape`.
    pub name: &'static str,
    /// The exports, for configurations that are only checked.
    pub exports: &'static [ExportType],
    /// See [`Component::EXPORTS_DATA`].
    pub exports_data: bool,
    /// Decodes a block and returns the errors and warnings.
    pub check: fn(&Block, &Scope) -> Diagnostics,
    /// Returns the arguments of a block in human-readable form.
    pub shown: fn(&Block, &Scope) -> Vec<Argument>,
    asked: fn() -> AskedBody,
    flow: Flow,
    /// Decodes a block and builds the component.
    pub build: Build,
}

type Build = fn(&Block, &Scope, Context) -> Result<Arc<dyn Running>, Diagnostics>;

impl Registration {
    /// Creates the entry of a component.
    pub const fn of<C: Component>() -> Self {
        let check = check_block::<C::Arguments>;
        let shown = shown_arguments::<C::Arguments>;
        let asked = asked::<C::Arguments>;
        Registration {
            name: C::NAME,
            exports: C::EXPORTS,
            exports_data: C::EXPORTS_DATA,
            check,
            shown,
            asked,
            flow: C::FLOW,
            build: build::<C>,
        }
    }

    /// Returns the arguments that a block can have.
    pub fn arguments(&self) -> AskedBody {
        (self.asked)()
    }

    /// See [`Component::FLOW`].
    pub fn flow(&self) -> Flow {
        self.flow
    }

    /// Returns the component's name.
    pub fn name(&self) -> &'static str {
        self.name
    }
}

fn build<C: Component>(
    block: &Block,
    scope: &Scope,
    context: Context,
) -> Result<Arc<dyn Running>, Diagnostics> {
    let arguments = decode_block::<C::Arguments>(block, scope)?;
    let exports = context.exports.clone();
    match C::build(arguments, context) {
        Ok(component) => {
            debug_assert!(
                exports.are(C::EXPORTS),
                "{} exports something else than its EXPORTS say",
                C::NAME
            );
            Ok(Arc::new(Built(component)))
        }
        Err(error) => Err(at_header(block, &error)),
    }
}

/// Reports an error of the component itself, at the first line of its block.
fn at_header(block: &Block, error: &anyhow::Error) -> Diagnostics {
    Diagnostic::error(block.header(), format!("{}: {error:#}", block.id())).into()
}

/// A running component of any type.
#[async_trait]
pub trait Running: Send + Sync {
    /// See [`Component::run`].
    async fn run(&self, stop: CancellationToken);
    /// See [`Component::hand_over`].
    async fn hand_over(&self) {}
    /// See [`Component::update`].
    fn update(&self, block: &Block, scope: &Scope) -> Result<(), Refusal>;
    /// See [`Component::collect`].
    fn collect(&self, page: &mut Page);
    /// See [`Component::relabeled`].
    fn relabeled(&self) -> Option<(Vec<SharedTarget>, Rules)>;
    /// See [`Component::stages`].
    fn stages(&self) -> Vec<StageCounts>;
    /// See [`Component::target`].
    fn target(&self, _key: u64) -> Option<SharedTarget> {
        None
    }
    /// See [`Component::watch`].
    fn watch(&self, watcher: Watcher) -> Result<(), Watcher>;
}

/// The reason why new arguments have not taken effect.
pub enum Refusal {
    /// The arguments are invalid.
    Wrong(Diagnostics),
    /// The component has to be rebuilt with them.
    Rebuild(anyhow::Error),
}

struct Built<C>(C);

#[async_trait]
impl<C: Component> Running for Built<C> {
    async fn run(&self, stop: CancellationToken) {
        self.0.run(stop).await;
    }

    async fn hand_over(&self) {
        self.0.hand_over().await;
    }

    fn update(&self, block: &Block, scope: &Scope) -> Result<(), Refusal> {
        let arguments = decode_block::<C::Arguments>(block, scope).map_err(Refusal::Wrong)?;
        self.0.update(arguments).map_err(Refusal::Rebuild)
    }

    fn collect(&self, page: &mut Page) {
        self.0.collect(page);
    }

    fn relabeled(&self) -> Option<(Vec<SharedTarget>, Rules)> {
        self.0.relabeled()
    }

    fn stages(&self) -> Vec<StageCounts> {
        self.0.stages()
    }

    fn target(&self, key: u64) -> Option<SharedTarget> {
        self.0.target(key)
    }

    fn watch(&self, watcher: Watcher) -> Result<(), Watcher> {
        self.0.watch(watcher)
    }
}
