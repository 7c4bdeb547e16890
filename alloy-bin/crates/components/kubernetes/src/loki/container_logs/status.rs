//! The status of a container in its pod, and the wait for its next change.

use std::time::Duration;

use serde::Deserialize;
use serde::de::IgnoredAny;
use tokio::sync::Semaphore;

use super::targets::Container;
use alloy_http::escape;
use alloy_kube_client::{Api, Lines, Meta, Problem, null_is_empty};

/// The interval at which a pod is read if it cannot be watched.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The pause before each read of a watched pod, which limits the reads to 50 per second.
const EVENT_PAUSE: Duration = Duration::from_millis(20);

/// The status of a container in the API. The kubelet, which serves the logs, may already know of a later run.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Status {
    pub(super) restarts: u32,
    pub(super) stage: Stage,
}

/// The stage in the life of a container.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Stage {
    /// The container has no log yet.
    Waiting,
    /// The container runs, or has just ended.
    Started,
    /// The container waits for its next run.
    Restarting,
    /// The init container has succeeded. It runs again only if the sandbox of its pod is replaced.
    Initialized,
    /// The container has ended together with its pod.
    Ended,
    /// The pod has ended before the container could start.
    Skipped,
    /// Another pod has the name.
    Replaced,
}

/// The data of a pod that the API returns.
#[derive(Deserialize)]
struct Pod {
    metadata: Meta,
    #[serde(default)]
    status: PodStatus,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct PodStatus {
    phase: String,
    #[serde(deserialize_with = "null_is_empty")]
    container_statuses: Vec<ContainerStatus>,
    #[serde(deserialize_with = "null_is_empty")]
    init_container_statuses: Vec<ContainerStatus>,
    #[serde(deserialize_with = "null_is_empty")]
    ephemeral_container_statuses: Vec<ContainerStatus>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct ContainerStatus {
    name: String,
    restart_count: u32,
    state: State,
    #[serde(deserialize_with = "null_is_empty")]
    last_state: State,
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct State {
    waiting: Option<IgnoredAny>,
    terminated: Option<Terminated>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
struct Terminated {
    exit_code: i64,
}

impl Status {
    /// Asks the API. `begins` limits the requests at the same time.
    pub(super) async fn of(
        container: &Container,
        api: &Api,
        begins: &Semaphore,
    ) -> Result<Self, Problem> {
        let _turn = begins.acquire().await;
        let pod: Pod = api.get(&container.path()).await?;
        Ok(pod.status_of(container))
    }

    /// Returns when the container has another status than this one. It never returns if the pod cannot be read.
    pub(super) async fn changed(self, container: &Container, api: &Api, begins: &Semaphore) {
        // The watch begins before the pod is read again, so no change lies between them.
        let mut events = watch(container, api, begins).await.ok();
        loop {
            tokio::time::sleep(EVENT_PAUSE).await;
            match Status::of(container, api, begins).await {
                Ok(status) if status != self => return,
                Ok(_) => {}
                Err(_) => return std::future::pending().await,
            }
            match &mut events {
                Some(lines) => {
                    if !matches!(lines.next().await, Ok(Some(_))) {
                        events = None;
                    }
                }
                None => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }
}

/// Watches the pod of a container, on a connection of its own: the shared one allows only about 250 watches.
async fn watch(container: &Container, api: &Api, begins: &Semaphore) -> Result<Lines, Problem> {
    let _turn = begins.acquire().await;
    let namespace = escape(&container.namespace);
    let selector = escape(&format!("metadata.name={}", container.pod));
    api.stream(&format!(
        "/api/v1/namespaces/{namespace}/pods?fieldSelector={selector}&watch=true&resourceVersion=0"
    ))
    .await
}

impl Pod {
    fn status_of(&self, container: &Container) -> Status {
        let pod = &self.status;
        let is_named = |status: &&ContainerStatus| status.name == container.name;
        let init = pod.init_container_statuses.iter().find(is_named);
        let mut others = pod
            .container_statuses
            .iter()
            .chain(&pod.ephemeral_container_statuses);
        // While a container waits for its restart, the kubelet serves the log of its last run.
        let with_log = init.or(others.find(is_named)).filter(|status| {
            status.state.waiting.is_none()
                || status.restart_count > 0
                || status.last_state.terminated.is_some()
        });
        let has_pod_ended = matches!(&*pod.phase, "Succeeded" | "Failed");
        let stage = match with_log.map(|status| &status.state) {
            _ if !container.uid.is_empty() && *self.metadata.uid != *container.uid => {
                Stage::Replaced
            }
            None if has_pod_ended => Stage::Skipped,
            None => Stage::Waiting,
            Some(state) if state.waiting.is_some() => Stage::Restarting,
            Some(state) if state.terminated.is_some() && has_pod_ended => Stage::Ended,
            Some(state) if state.has_succeeded() && init.is_some() => Stage::Initialized,
            Some(_) => Stage::Started,
        };
        Status {
            restarts: with_log.map_or(0, |status| status.restart_count),
            stage,
        }
    }
}

impl State {
    fn has_succeeded(&self) -> bool {
        matches!(self.terminated, Some(Terminated { exit_code: 0 }))
    }
}
