//! The API `/api/v0/web/components`: the running components with their health and arguments, in the
//! form of Alloy's API.

use std::sync::Arc;

use axum::extract::{Path, State as Extract};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use serde::Serialize;
use serde_json::{Value, json};

use super::routes::State;
use crate::progress::Progress;
use alloy_component::{SharedTarget, StageCounts, Watcher};
use alloy_relabel::Rules;
use alloy_system::Account;

/// Access to the running components.
pub trait Components: Send + Sync {
    /// Returns the ids of the unhealthy components, each with the reason.
    fn unhealthy(&self) -> Vec<(String, String)>;

    /// Returns the ids of the components whose data is delayed, each with the reason.
    fn delayed(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Returns the accounts of all components.
    fn accounts(&self) -> Vec<Account> {
        Vec::new()
    }

    /// Returns the target with this key as a component was given it.
    fn target(&self, _id: &str, _key: u64) -> Option<SharedTarget> {
        None
    }

    /// Returns the stages or rules that a component applies to data, with their counts.
    fn stages(&self, id: &str) -> Vec<StageCounts>;

    /// Returns the ids of the components whose rules drop targets, each with the number of these.
    fn dropped_targets(&self) -> Vec<(String, usize)> {
        Vec::new()
    }

    /// Returns the errors of the configuration that was refused last, if no other was accepted since.
    fn refused_configuration(&self) -> Option<String> {
        None
    }

    /// Returns the state that `alloy doctor` waits for, or compares between members.
    fn progress(&self) -> Progress {
        Progress::default()
    }

    /// Returns the targets that a component relabels, and its rules.
    fn relabeled(&self, _id: &str) -> Option<(Vec<SharedTarget>, Rules)> {
        None
    }

    /// Returns all components; each comes after those that it refers to.
    fn list(&self) -> Vec<Component>;

    /// Returns the details of a component, or `None` if there is no component with this id.
    fn details(&self, id: &str) -> Option<Details>;

    /// Returns the arguments of [`Components::details`]. Lists may end after `elements_max` elements.
    fn arguments(&self, id: &str, _elements_max: usize) -> Option<Vec<serde_json::Value>> {
        Some(self.details(id)?.arguments)
    }

    /// Returns the texts of the configuration with the names of their files. Parts that may be
    /// secret are removed.
    fn sources(&self) -> Vec<(String, String)>;

    /// Shows a watcher the data that a component receives, sends or finds. Returns `None` if the
    /// component does not exist, and false if it has no data to show.
    fn watch(&self, id: &str, watcher: Watcher) -> Option<bool>;
}

/// A component.
#[derive(Debug, Clone)]
pub struct Component {
    /// The component's type, such as `prometheus.scrape`.
    pub name: String,
    /// The component's label.
    pub label: String,
    /// The type and the label: `prometheus.scrape.default`.
    pub local_id: String,
    /// The module that contains the component; empty if there is none.
    pub module_id: String,
    /// The ids of the components that this one refers to.
    pub references_to: Vec<String>,
    /// The ids of the components that refer to this one.
    pub referenced_by: Vec<String>,
    /// True if data flows from the components that refer to this one, and not in the other direction.
    pub takes_data: bool,
    /// The reason why the component is unhealthy; `None` if it is healthy.
    pub trouble: Option<String>,
    /// The position in the configuration: `config.alloy:12:1`.
    pub position: String,
}

/// A component with its arguments and exports.
#[derive(Debug, Clone, Serialize)]
pub struct Details {
    #[serde(flatten)]
    /// The component.
    pub component: Component,
    /// The arguments without secrets.
    pub arguments: Vec<Value>,
    /// The values that other components can refer to.
    pub exports: Vec<Value>,
}

impl Component {
    /// Returns the id that is unique in the agent: `module.default/prometheus.scrape.default`.
    pub fn id(&self) -> String {
        match self.module_id.as_str() {
            "" => self.local_id.clone(),
            module => format!("{module}/{}", self.local_id),
        }
    }
}

/// Uses the form of Alloy's API, with the position as an additional field.
impl Serialize for Component {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Component {
            name,
            label,
            local_id,
            module_id,
            references_to,
            referenced_by,
            ..
        } = self;
        let Component {
            takes_data: _,
            trouble,
            position,
            ..
        } = self;
        let state = if trouble.is_some() {
            "unhealthy"
        } else {
            "healthy"
        };
        json!({
            "name": name,
            "type": "block",
            "localID": local_id,
            "moduleID": module_id,
            "label": label,
            "referencesTo": references_to,
            "referencedBy": referenced_by,
            "health": { "state": state, "message": trouble.as_deref().unwrap_or_default() },
            "position": position,
        })
        .serialize(serializer)
    }
}

pub(super) fn routes() -> Router<Arc<State>> {
    Router::new()
        .route("/api/v0/web/components", get(list))
        .route("/api/v0/web/components/{*id}", get(details))
        .route("/api/v0/web/modules/{*path}", get(list_module))
        .route("/api/v0/web/remotecfg/components", get(list_remote))
        .route("/api/v0/web/remotecfg/components/{*id}", get(details))
        .route("/api/v0/web/remotecfg/modules/{*path}", get(list_module))
}

/// Returns the components that are directly in a module; the empty ID stands for the configuration itself. `None` means
/// that no component is in or below such a module.
pub(super) fn in_module(state: &State, module: &str) -> Option<Vec<Component>> {
    let mut components = state.components.list();
    let below = format!("{module}/");
    let exists = module.is_empty()
        || components
            .iter()
            .any(|component| component.id().starts_with(&below));
    components.retain(|component| component.module_id == module);
    exists.then_some(components)
}

pub(super) fn no_module(module: &str) -> Response {
    (
        StatusCode::NOT_FOUND,
        format!("there is no module {module:?} with components\n"),
    )
        .into_response()
}

/// Answers `MODULE/components`. The ID of a module may contain slashes.
async fn list_module(Extract(state): Extract<Arc<State>>, Path(path): Path<String>) -> Response {
    let Some(module) = path.strip_suffix("/components") else {
        return (StatusCode::NOT_FOUND, "expected MODULE/components\n").into_response();
    };
    in_module(&state, module).map_or_else(|| no_module(module), |found| Json(found).into_response())
}

async fn list_remote(Extract(state): Extract<Arc<State>>) -> Response {
    Json(in_module(&state, "remotecfg").unwrap_or_default()).into_response()
}

async fn list(Extract(state): Extract<Arc<State>>) -> Response {
    Json(state.components.list()).into_response()
}

async fn details(Extract(state): Extract<Arc<State>>, Path(id): Path<String>) -> Response {
    match state.components.details(&id) {
        Some(details) => Json(details).into_response(),
        None => (
            StatusCode::NOT_FOUND,
            format!("there is no component {id:?}\n"),
        )
            .into_response(),
    }
}
