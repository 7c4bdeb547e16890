//! The component `prometheus.exporter.cadvisor`: metrics of containers, with the same names as in cAdvisor.
//!
//! | file | content |
//! | --- | --- |
//! | `arguments.rs` | the arguments |
//! | `cgroups.rs` | the groups of processes, in versions 1 and 2 |
//! | `containers.rs`, `containerd.rs` | names, images and labels, which the engines know |
//! | `resources.rs` | processors, memory and limits |
//! | `storage.rs` | disks and file systems |
//! | `processes.rs` | the network, and the processes of a container |
//! | `machine.rs` | the machine itself |

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use alloy_component::{Component, Context, ExportType};
use alloy_formats::telemetry::Page;
use alloy_http::{InMemoryPage, PageFuture, PageRequest, make_in_memory};
use async_trait::async_trait;
use http::StatusCode;
use tokio_util::sync::CancellationToken;

use self::arguments::{Arguments, Raw};
use self::cgroups::{Group, Hierarchies};
use self::containers::{Container, Containers, container_id};
use self::storage::{FileSystem, Taken};
use super::exporter;
use crate::metric::{Metric, gauge};

mod arguments;
mod cgroups;
mod containerd;
mod containers;
mod machine;
mod processes;
mod resources;
mod storage;

/// The interval between two measurements of the containers' folders, the same as in cAdvisor.
const MEASURE_EVERY: Duration = Duration::from_secs(60);

const LAST_SEEN: Metric = gauge(
    "container_last_seen",
    "Unix time at which the container was last found.",
);
const HEALTH: Metric = gauge(
    "container_health_state",
    "1 if the container is healthy, 0 if it is not.",
);
const MADE: Metric = gauge(
    "container_start_time_seconds",
    "Unix time at which the container started.",
);
const FAILED: Metric = gauge(
    "container_scrape_error",
    "1 if the containers could not be read.",
);

/// The running component.
pub struct ExporterCadvisor {
    exporter: Arc<RwLock<Arc<Exporter>>>,
    _page: InMemoryPage,
}

#[async_trait]
impl Component for ExporterCadvisor {
    const NAME: &'static str = "prometheus.exporter.cadvisor";
    const EXPORTS: &'static [ExportType] = exporter::EXPORTS;
    type Arguments = Arguments;

    fn build(arguments: Arguments, context: Context) -> anyhow::Result<Self> {
        let exporter = Arc::new(RwLock::new(Arc::new(Exporter::new(arguments))));
        let maker = {
            let exporter = exporter.clone();
            Arc::new(move |_: PageRequest| {
                let exporter = exporter
                    .read()
                    .unwrap_or_else(PoisonError::into_inner)
                    .clone();
                Box::pin(async move { exporter.page().await }) as PageFuture
            })
        };
        exporter::announce(&context, Self::NAME, "integrations/cadvisor");
        Ok(ExporterCadvisor {
            exporter,
            _page: make_in_memory(&exporter::path(&context.id), maker),
        })
    }

    async fn run(&self, stop: CancellationToken) {
        let measure = async {
            loop {
                let exporter = self
                    .exporter
                    .read()
                    .unwrap_or_else(PoisonError::into_inner)
                    .clone();
                exporter.measure().await;
                tokio::time::sleep(MEASURE_EVERY).await;
            }
        };
        stop.run_until_cancelled(measure).await;
    }

    fn update(&self, arguments: Arguments) -> anyhow::Result<()> {
        let exporter = Arc::new(Exporter::new(arguments));
        *self
            .exporter
            .write()
            .unwrap_or_else(PoisonError::into_inner) = exporter;
        Ok(())
    }
}

/// The settings, and the data that is kept between two scrapes.
struct Exporter {
    arguments: Arguments,
    containers: Containers,
    /// The space that each container takes, by the name of its group.
    taken: Mutex<HashMap<String, Taken>>,
    /// The root of the host's file system. In a container, it is mounted at `/rootfs`.
    root: PathBuf,
}

impl Exporter {
    fn new(arguments: Arguments) -> Self {
        let in_container = Path::new("/rootfs/proc").exists();
        let root = PathBuf::from(if in_container { "/rootfs" } else { "/" });
        Exporter {
            containers: Containers::new(&arguments),
            arguments,
            taken: Mutex::default(),
            root,
        }
    }

    /// Returns the groups that are shown, with their containers.
    async fn groups(&self) -> anyhow::Result<(Hierarchies, Vec<(String, Option<Arc<Container>>)>)> {
        let listed = tokio::task::spawn_blocking(|| {
            let mounts = std::fs::read_to_string("/proc/self/mountinfo")?;
            let hierarchies = Hierarchies::parse(&mounts).ok_or_else(|| {
                anyhow::anyhow!(
                    "no cgroups are mounted; in a container, mount the host's /sys at /sys"
                )
            })?;
            let names = hierarchies.groups()?;
            let ids: Vec<(String, u64)> = names
                .iter()
                .filter(|name| container_id(name).is_some())
                .map(|name| (name.clone(), hierarchies.group(name).identity()))
                .collect();
            anyhow::Ok((hierarchies, names, ids))
        });
        let (hierarchies, names, ids) = listed.await??;
        let mut containers = self.containers.find(&ids).await;
        let is_shown = |name: &str| match &self.arguments.raw {
            _ if name == "/" => true,
            // Each mount of a container has such a group.
            _ if name.ends_with(".mount") => false,
            Raw::None => false,
            Raw::All => true,
            Raw::BeginningWith(prefixes) => prefixes
                .iter()
                .any(|prefix| name.starts_with(prefix.as_str())),
        };
        let shown = names.into_iter().filter_map(|name| {
            let container = containers.remove(&name);
            (container.is_some() || is_shown(&name)).then_some((name, container))
        });
        Ok((hierarchies, shown.collect()))
    }

    async fn page(self: Arc<Self>) -> Result<String, (StatusCode, String)> {
        let failed =
            |error: anyhow::Error| (StatusCode::INTERNAL_SERVER_ERROR, format!("{error:#}"));
        let (hierarchies, groups) = self.groups().await.map_err(failed)?;
        let docker = self.containers.docker_version().await.unwrap_or_default();
        let written =
            tokio::task::spawn_blocking(move || self.write(&hierarchies, &groups, &docker));
        written.await.map_err(|error| failed(error.into()))
    }

    fn write(
        &self,
        hierarchies: &Hierarchies,
        groups: &[(String, Option<Arc<Container>>)],
        docker: &str,
    ) -> String {
        let (procfs, sysfs) = (self.root.join("proc"), Path::new("/sys"));
        let mut page = Page::default();
        machine::machine(&procfs, sysfs, &self.root, &mut page);
        machine::versions(&self.root, docker, &mut page);
        FAILED.put(&mut page, &[], 0.0);
        let mounts = std::fs::read_to_string(procfs.join("1/mountinfo"))
            .or_else(|_| std::fs::read_to_string("/proc/self/mountinfo"));
        let systems = storage::file_systems(&mounts.unwrap_or_default());
        for (name, container) in groups {
            let group = hierarchies.group(name);
            let labels = self.labels(name, container.as_deref());
            let labels: Vec<(&str, &str)> = labels
                .iter()
                .map(|(name, value)| (name.as_str(), value.as_str()))
                .collect();
            page.labelled(&labels, |page| {
                self.group(name, &group, container.as_deref(), &systems, &procfs, page);
            });
        }
        page.render()
    }

    /// Returns the labels of a group. A label whose value is empty is the same as none.
    fn labels(&self, name: &str, container: Option<&Container>) -> BTreeMap<String, String> {
        let mut labels = BTreeMap::from([("id".to_owned(), name.to_owned())]);
        let Some(container) = container else {
            return labels;
        };
        labels.insert("name".to_owned(), container.name.clone());
        labels.insert("image".to_owned(), container.image.clone());
        for (label, value) in &container.labels {
            if self
                .arguments
                .labels
                .as_ref()
                .is_none_or(|allowed| allowed.contains(label))
            {
                labels
                    .entry(format!("container_label_{}", sanitized(label)))
                    .or_insert_with(|| value.clone());
            }
        }
        for (variable, value) in container
            .variables
            .iter()
            .filter_map(|variable| variable.split_once('='))
        {
            if self
                .arguments
                .variables
                .iter()
                .any(|start| variable.starts_with(start.as_str()))
            {
                // Docker's variables are written in small letters, those of containerd as they are.
                let is_docker = container.process.is_some();
                let variable = if is_docker {
                    variable.to_lowercase()
                } else {
                    variable.to_owned()
                };
                labels.insert(
                    format!("container_env_{}", sanitized(&variable)),
                    value.to_owned(),
                );
            }
        }
        labels.retain(|_, value| !value.is_empty());
        labels
    }

    #[allow(clippy::too_many_arguments, reason = "the parts of one page")]
    fn group(
        &self,
        name: &str,
        group: &Group,
        container: Option<&Container>,
        systems: &[FileSystem],
        procfs: &Path,
        page: &mut Page,
    ) {
        let has = |kind: &str| self.arguments.kinds.contains(kind);
        let is_root = name == "/";
        if let Some(made) = container
            .and_then(|container| container.made)
            .or_else(|| group.made())
        {
            MADE.put(page, &[], made as f64);
        }
        resources::limits(group, is_root.then(|| machine::memory(procfs)), page);
        if is_root && self.arguments.is_root_hidden {
            return;
        }
        let now = std::time::SystemTime::now()
            .duration_since(std::time::UNIX_EPOCH)
            .unwrap_or_default();
        LAST_SEEN.put(page, &[], now.as_secs() as f64);
        if let Some(is_healthy) = container.and_then(|container| container.is_healthy) {
            HEALTH.put(page, &[], f64::from(is_healthy));
        }
        if has("cpu") {
            resources::cpu(group, has("percpu"), page);
        }
        if has("memory") {
            resources::memory(group, page);
        }
        if has("oom_event") {
            resources::oom(group, page);
        }
        if has("pressure") {
            resources::pressure(group, page);
        }
        if has("hugetlb") {
            resources::hugetlb(group, page);
        }
        if has("diskIO") {
            storage::io(
                group,
                Path::new("/sys"),
                if is_root { systems } else { &[] },
                page,
            );
        }
        if is_root {
            if has("disk") {
                storage::machine(systems, &self.root, page);
            }
            if has("diskIO") {
                let disks = std::fs::read_to_string(procfs.join("diskstats")).unwrap_or_default();
                storage::disks(&disks, systems, page);
            }
        }
        let taken = self
            .taken
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(name)
            .copied();
        if let Some(taken) = taken.filter(|_| has("disk")) {
            storage::container(&taken, systems, &self.root, page);
        }
        let first = match container {
            Some(container) => container
                .process
                .or_else(|| group.processes().into_iter().min()),
            None => is_root.then_some(1),
        };
        let first = first.map(|process| procfs.join(process.to_string()));
        if let Some(process) = first
            .as_ref()
            .filter(|_| container.is_none_or(|container| container.has_network))
        {
            if has("network") {
                processes::network(process, page);
            }
            if has("tcp") {
                processes::tcp(process, page);
            }
            if has("udp") {
                processes::udp(process, page);
            }
        }
        if has("process") {
            processes::processes(group, first.as_deref(), procfs, page);
        }
    }

    /// Measures the folders of all containers.
    async fn measure(&self) {
        if !self.arguments.kinds.contains("disk") {
            return;
        }
        let Ok((_, groups)) = self.groups().await else {
            return;
        };
        let root = self.root.clone();
        let measured = tokio::task::spawn_blocking(move || {
            let mut taken = HashMap::new();
            for (name, container) in groups {
                let folders = container.iter().flat_map(|container| &container.folders);
                let mut sizes = folders.filter_map(|folder| {
                    storage::measure(&root.join(folder.strip_prefix("/").unwrap_or(folder))).ok()
                });
                // The first one is the container's own layer; the others only add to its size.
                if let Some(mut first) = sizes.next() {
                    first.bytes += sizes.map(|size| size.bytes).sum::<u64>();
                    taken.insert(name, first);
                }
            }
            taken
        });
        if let Ok(measured) = measured.await {
            *self.taken.lock().unwrap_or_else(PoisonError::into_inner) = measured;
        }
    }
}

/// Replaces the characters that the name of a label cannot have.
fn sanitized(name: &str) -> String {
    name.chars()
        .map(|c| if c.is_ascii_alphanumeric() { c } else { '_' })
        .collect()
}

#[cfg(test)]
mod tests;
