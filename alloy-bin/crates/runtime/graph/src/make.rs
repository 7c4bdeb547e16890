//! Creates the components that a new configuration needs and that do not exist yet: the first half
//! of a reload. Running components are not changed.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use alloy_config::syntax::Diagnostics;
use alloy_ownership::Ownership;

use super::live::{Given, Live};
use alloy_component::Changes;
use alloy_component::{Context, Exports, Health, Registration, Removal};
use alloy_system::Account;

/// The services and settings that every component gets from the agent.
#[derive(Clone)]
pub struct Host {
    /// The value of `--storage.path`.
    pub storage: PathBuf,
    /// The ownership of keys in the cluster.
    pub ownership: Ownership,
    /// The value of `--cluster.name`.
    pub cluster_name: String,
}

/// Creates components, or finds those that are already running.
pub(super) struct Maker<'a> {
    pub(super) host: &'a Host,
    pub(super) changes: &'a Arc<Changes>,
    /// The existing components by id.
    pub(super) old: &'a BTreeMap<Arc<str>, Arc<Live>>,
    /// The steps for all components, in the order of the graph.
    pub(super) steps: Vec<Step>,
}

/// The step that a component needs when the new configuration takes effect.
pub(super) enum Step {
    /// The component is new and must be started.
    Start(Arc<Live>),
    /// The component gets different arguments.
    Apply(Arc<Live>, Given),
    /// The component has the same arguments in a new text.
    Reword(Arc<Live>, Given),
}

impl Step {
    /// Returns the component if it is new.
    pub(super) fn new_component(&self) -> Option<Arc<Live>> {
        match self {
            Step::Start(live) => Some(live.clone()),
            Step::Apply(..) | Step::Reword(..) => None,
        }
    }

    /// Returns the id of the component if it is new or gets other arguments.
    pub(super) fn changed(&self) -> Option<Arc<str>> {
        match self {
            Step::Start(live) | Step::Apply(live, _) => Some(live.id().clone()),
            Step::Reword(..) => None,
        }
    }
}

impl Maker<'_> {
    pub(super) fn make(
        &mut self,
        registration: Registration,
        given: Given,
        id: &str,
    ) -> Result<Arc<Live>, Diagnostics> {
        let is_same = |old: &Live| old.given().arguments == given.arguments && old.is_up();
        let old = self.old.get(id).map(|old| (old, is_same(old)));
        match old.filter(|(_, is_same)| *is_same || !registration.exports_data) {
            Some((old, is_same)) => {
                (registration.check)(&given.block, &given.scope).into_result()?;
                let step = if is_same { Step::Reword } else { Step::Apply };
                self.steps.push(step(old.clone(), given));
                Ok(old.clone())
            }
            None => {
                let id: Arc<str> = id.into();
                let context = Context {
                    storage: self.host.storage.join(&*id),
                    ownership: self.host.ownership.clone(),
                    exports: Exports::new(id.clone(), self.changes.clone()),
                    health: Health::of(Account::new(id.clone(), registration.flow())),
                    removal: Removal::default(),
                    id,
                };
                let changes = self.changes.clone();
                let live = Live::make(registration, given, context, changes)?;
                self.steps.push(Step::Start(live.clone()));
                Ok(live)
            }
        }
    }
}
