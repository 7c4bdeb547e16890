//! The names, images and labels of containers, which only their engines know.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use alloy_docker_client::{Access, Engine, null_is_empty};
use serde::Deserialize;

use super::arguments::Arguments;
use super::containerd::Containerd;

/// The timeout of one question to an engine.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The time after which an engine is asked again for a container that it does not know.
const ASK_AGAIN: Duration = Duration::from_secs(30);
/// The maximum size of an answer. The labels and variables of a container have a few KiB.
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// The socket of CRI-O.
const CRIO: &str = "/var/run/crio/crio.sock";

/// The data of a container that its engine has.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Container {
    pub(super) name: String,
    pub(super) image: String,
    pub(super) labels: BTreeMap<String, String>,
    /// The environment, as `NAME=value`.
    pub(super) variables: Vec<String>,
    /// The first process, if the engine tells it.
    pub(super) process: Option<u32>,
    /// The Unix time at which the container was made, if the engine tells it.
    pub(super) made: Option<i64>,
    /// False if the container uses the network of another one, which shows it.
    pub(super) has_network: bool,
    /// The result of the health check, if there is one.
    pub(super) is_healthy: Option<bool>,
    /// The folders whose size is shown: the container's own layer, and its logs.
    pub(super) folders: Vec<PathBuf>,
}

/// The engines, and the containers that they have told of.
pub(super) struct Containers {
    docker: Option<Engine>,
    crio: Engine,
    containerd: Option<Containerd>,
    known: Mutex<HashMap<String, CachedContainer>>,
}

struct CachedContainer {
    /// The group's identity. A container that is restarted has a new one.
    identity: u64,
    asked: Instant,
    container: Option<Arc<Container>>,
}

impl Containers {
    pub(super) fn new(arguments: &Arguments) -> Self {
        Containers {
            docker: arguments.docker.as_ref().map(engine),
            crio: engine(&Access::at_socket(CRIO.into())),
            containerd: arguments.containerd.as_ref().map(|socket| {
                Containerd::new(socket.clone(), arguments.containerd_namespace.clone())
            }),
            known: Mutex::default(),
        }
    }

    /// Returns the containers of these groups, by the name of the group. Engines are asked only for
    /// those that are new.
    pub(super) async fn find(&self, groups: &[(String, u64)]) -> HashMap<String, Arc<Container>> {
        let mut found = HashMap::new();
        let mut known = std::mem::take(&mut *self.known());
        let mut kept = HashMap::new();
        for (group, identity) in groups {
            let Some(id) = container_id(group) else {
                continue;
            };
            let before = known.remove(group).filter(|known| {
                known.identity == *identity
                    && (known.container.is_some() || known.asked.elapsed() < ASK_AGAIN)
            });
            let now = match before {
                Some(before) => before,
                None => {
                    let container = self.ask(group, id).await.map(Arc::new);
                    CachedContainer {
                        identity: *identity,
                        asked: Instant::now(),
                        container,
                    }
                }
            };
            found.extend(
                now.container
                    .clone()
                    .map(|container| (group.clone(), container)),
            );
            kept.insert(group.clone(), now);
        }
        *self.known() = kept;
        found
    }

    fn known(&self) -> std::sync::MutexGuard<'_, HashMap<String, CachedContainer>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Asks the engines for a container. An engine that does not answer does not know it.
    async fn ask(&self, group: &str, id: &str) -> Option<Container> {
        if group
            .rsplit('/')
            .next()
            .is_some_and(|name| name.starts_with("crio-"))
        {
            let path = format!("/containers/{id}");
            return Some(
                self.crio
                    .get::<CrioContainer>(&path, TIMEOUT)
                    .await
                    .ok()?
                    .into(),
            );
        }
        if let Some(docker) = &self.docker {
            match docker
                .get::<DockerContainer>(&format!("/containers/{id}/json"), TIMEOUT)
                .await
            {
                Ok(container) => return Some(container.into()),
                Err(error) => {
                    tracing::debug!(id, %error, "Docker does not tell of a container")
                }
            }
        }
        match tokio::time::timeout(TIMEOUT, self.containerd.as_ref()?.container(id))
            .await
            .ok()?
        {
            Ok(container) => Some(container),
            Err(error) => {
                tracing::debug!(id, error = %format!("{error:#}"), "containerd does not tell of a container");
                None
            }
        }
    }

    /// Returns the version of the Docker engine.
    pub(super) async fn docker_version(&self) -> Option<String> {
        Some(
            self.docker
                .as_ref()?
                .get::<DockerVersion>("/version", TIMEOUT)
                .await
                .ok()?
                .version,
        )
    }
}

/// Returns the container's id in the name of its group: 64 hexadecimal digits. Groups of `conmon`, which
/// watches a container, have the id, too.
pub(super) fn container_id(group: &str) -> Option<&str> {
    let name = group.rsplit('/').next()?;
    if name.ends_with(".mount") || name.contains("conmon") {
        return None;
    }
    let parts = name.split(|c: char| !c.is_ascii_alphanumeric());
    parts
        .into_iter()
        .find(|part| part.len() == 64 && part.chars().all(|c| c.is_ascii_hexdigit()))
}

fn engine(access: &Access) -> Engine {
    Engine::new(access).with_answer_limit(ANSWER_BYTES_MAX)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerVersion {
    version: String,
}

/// The answer to `GET /containers/ID/json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerContainer {
    name: String,
    #[serde(default)]
    created: String,
    #[serde(default)]
    restart_count: u64,
    #[serde(default)]
    log_path: String,
    config: DockerConfig,
    state: DockerState,
    #[serde(default)]
    host_config: DockerHost,
    #[serde(default, deserialize_with = "null_is_empty")]
    graph_driver: DockerLayers,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerConfig {
    image: String,
    #[serde(default, deserialize_with = "null_is_empty")]
    labels: BTreeMap<String, String>,
    #[serde(default, deserialize_with = "null_is_empty")]
    env: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerState {
    #[serde(default)]
    pid: u32,
    health: Option<DockerHealth>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct DockerHealth {
    #[serde(default)]
    status: String,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct DockerHost {
    network_mode: String,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct DockerLayers {
    #[serde(deserialize_with = "null_is_empty")]
    data: BTreeMap<String, serde_json::Value>,
}

impl From<DockerContainer> for Container {
    fn from(docker: DockerContainer) -> Self {
        let mut labels = docker.config.labels;
        if docker.restart_count > 0 {
            labels.insert("restartcount".to_owned(), docker.restart_count.to_string());
        }
        let layer = docker
            .graph_driver
            .data
            .get("UpperDir")
            .and_then(|folder| folder.as_str().map(PathBuf::from));
        let logs = PathBuf::from(docker.log_path);
        let logs = logs
            .parent()
            .filter(|folder| folder.is_absolute())
            .map(PathBuf::from);
        // An engine without a health check says nothing, "" or "none".
        let health = docker.state.health.map(|health| health.status);
        Container {
            name: docker.name.trim_start_matches('/').to_owned(),
            image: docker.config.image,
            labels,
            variables: docker.config.env,
            process: Some(docker.state.pid).filter(|pid| *pid > 0),
            made: docker
                .created
                .parse::<jiff::Timestamp>()
                .ok()
                .map(|time| time.as_second()),
            has_network: !docker.host_config.network_mode.starts_with("container:"),
            is_healthy: health
                .filter(|status| !matches!(status.as_str(), "" | "none"))
                .map(|status| status == "healthy"),
            // Without a layer of its own, the size of a container is unknown.
            folders: layer.map_or_else(Vec::new, |layer| [layer].into_iter().chain(logs).collect()),
        }
    }
}

/// CRI-O's answer to `GET /containers/ID`.
#[derive(Deserialize)]
struct CrioContainer {
    name: String,
    #[serde(default)]
    pid: u32,
    #[serde(default)]
    image: String,
    #[serde(default, deserialize_with = "null_is_empty")]
    labels: BTreeMap<String, String>,
    #[serde(default, deserialize_with = "null_is_empty")]
    annotations: BTreeMap<String, String>,
}

impl From<CrioContainer> for Container {
    fn from(crio: CrioContainer) -> Self {
        let mut labels = crio.labels;
        let restarts = crio.annotations.get("io.kubernetes.container.restartCount");
        if let Some(restarts) = restarts.filter(|restarts| *restarts != "0") {
            labels.insert("restartcount".to_owned(), restarts.clone());
        }
        Container {
            name: crio.name,
            image: crio.image,
            has_network: labels
                .get("io.kubernetes.container.name")
                .is_some_and(|name| name == "POD"),
            labels,
            process: Some(crio.pid).filter(|pid| *pid > 0),
            ..Container::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_groups_of_engines_have_the_containers_id() {
        let id = "0123456789abcdef".repeat(4);
        for group in [
            format!("/docker/{id}"),
            format!("/system.slice/docker-{id}.scope"),
            format!("/kubepods.slice/kubepods-pod1.slice/cri-containerd-{id}.scope"),
            format!("/machine.slice/libpod-{id}.scope"),
        ] {
            assert_eq!(container_id(&group), Some(id.as_str()), "{group}");
        }
        for group in [
            "/".to_owned(),
            format!("/docker/{id}/init"),
            format!("/machine.slice/libpod-conmon-{id}.scope"),
            format!("/system.slice/var-lib-docker-{id}.mount"),
        ] {
            assert_eq!(container_id(&group), None, "{group}");
        }
    }
}
