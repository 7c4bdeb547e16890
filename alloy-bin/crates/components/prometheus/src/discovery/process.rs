//! `discovery.process`: the processes of the machine, joined with targets that describe their
//! containers.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use alloy_component::{SharedTarget, Target};
use alloy_config::{Body, Decode, positive};
use alloy_scraping::discovery::{Discover, Looked, Outcome};

/// The folder with the processes.
const PROC: &str = "/proc";
/// The maximum length of a label, for command lines.
const TEXT_BYTES_MAX: usize = 64 << 10;

/// The arguments of the block.
pub struct Arguments {
    join: Vec<SharedTarget>,
    refresh_interval: Duration,
    labels: Wanted,
}

/// The labels that are read.
#[derive(Debug, Clone, Copy)]
struct Wanted {
    exe: bool,
    cwd: bool,
    commandline: bool,
    username: bool,
    uid: bool,
    cgroup_path: bool,
    container_id: bool,
}

impl Decode for Arguments {
    fn decode(body: &mut Body<'_>) -> Self {
        Arguments {
            join: body.optional("join", Vec::new()),
            refresh_interval: positive(body, "refresh_interval", Duration::from_secs(60)),
            labels: body.block_or_empty("discover_config", Wanted::decode),
        }
    }
}

impl Decode for Wanted {
    fn decode(body: &mut Body<'_>) -> Self {
        Wanted {
            exe: body.optional("exe", true),
            cwd: body.optional("cwd", true),
            commandline: body.optional("commandline", true),
            username: body.optional("username", true),
            uid: body.optional("uid", true),
            cgroup_path: body.optional("cgroup_path", false),
            container_id: body.optional("container_id", true),
        }
    }
}

/// Reads the processes. `Refreshed` repeats this and exports the targets.
#[derive(Default)]
pub struct Process;

#[async_trait]
impl Discover for Process {
    const NAME: &'static str = "discovery.process";
    type Arguments = Arguments;

    fn interval(arguments: &Arguments) -> Duration {
        arguments.refresh_interval
    }

    fn first_look(&self, arguments: &Arguments) -> Option<Looked> {
        Some(look(arguments))
    }

    async fn look(&self, arguments: &Arc<Arguments>) -> Looked {
        let arguments = arguments.clone();
        tokio::task::spawn_blocking(move || look(&arguments))
            .await
            .unwrap_or_default()
    }
}

fn look(arguments: &Arguments) -> Looked {
    let outcome = match processes(Path::new(PROC), arguments.labels) {
        Ok(processes) => Outcome::Targets(join(
            processes,
            arguments.join.iter().map(SharedTarget::target).collect(),
        )),
        Err(error) => Outcome::Failed(error.to_string()),
    };
    Looked::from([(PROC.to_owned(), outcome)])
}

/// Returns a target for each process below this folder. Processes that end meanwhile, threads of the
/// kernel, and processes that the agent may not look at are left out.
fn processes(proc: &Path, wanted: Wanted) -> io::Result<Vec<Target>> {
    let users = if wanted.username {
        users()
    } else {
        HashMap::new()
    };
    let mut found = Vec::new();
    for entry in fs::read_dir(proc)? {
        let entry = entry?;
        let pid = entry.file_name().to_string_lossy().into_owned();
        if pid.bytes().all(|byte| byte.is_ascii_digit())
            && let Ok(labels) = labels(&entry.path(), wanted, &users)
        {
            let named = labels.into_iter().filter(|(_, value)| !value.is_empty());
            let labels = named.map(|(name, value)| (name.to_owned(), value));
            found.push(Target(
                labels
                    .chain([("__process_pid__".to_owned(), pid)])
                    .collect(),
            ));
        }
    }
    Ok(found)
}

fn labels(
    process: &Path,
    wanted: Wanted,
    users: &HashMap<u32, String>,
) -> io::Result<Vec<(&'static str, String)>> {
    let link =
        |name| fs::read_link(process.join(name)).map(|path| path.to_string_lossy().into_owned());
    let mut labels = Vec::new();
    if wanted.exe {
        labels.push(("__meta_process_exe", link("exe")?));
    }
    if wanted.cwd {
        labels.push(("__meta_process_cwd", link("cwd")?));
    }
    if wanted.commandline {
        let mut line = fs::read(process.join("cmdline"))?;
        line.truncate(TEXT_BYTES_MAX);
        let words = String::from_utf8_lossy(&line).replace('\0', " ");
        labels.push(("__meta_process_commandline", words.trim().to_owned()));
    }
    if wanted.uid || wanted.username {
        let uid = fs::metadata(process)?.uid();
        if wanted.uid {
            labels.push(("__meta_process_uid", uid.to_string()));
        }
        if wanted.username {
            labels.push((
                "__meta_process_username",
                users.get(&uid).cloned().unwrap_or_default(),
            ));
        }
    }
    if wanted.cgroup_path || wanted.container_id {
        let cgroup = fs::read_to_string(process.join("cgroup"))?;
        if wanted.cgroup_path {
            labels.push((
                "__meta_process_cgroup_path",
                cgroup.lines().collect::<Vec<_>>().join("|"),
            ));
        }
        if wanted.container_id {
            let id = cgroup.lines().find_map(container_id).unwrap_or_default();
            labels.push(("__container_id__", id.to_owned()));
        }
    }
    Ok(labels)
}

/// Returns the names of the machine's users by their numbers.
fn users() -> HashMap<u32, String> {
    let text = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let user = |line: &str| {
        let mut fields = line.split(':');
        let name = fields.next()?.to_owned();
        Some((fields.nth(1)?.parse().ok()?, name))
    };
    text.lines().filter_map(user).collect()
}

/// Returns the ID of the container from a line of `/proc/PID/cgroup`: 64 hexadecimal digits at the
/// end of the path, as in `/docker/ID`, `/docker-ID.scope` or `/cri-containerd-ID.scope`.
fn container_id(line: &str) -> Option<&str> {
    const DIGITS: usize = 64;
    let (_, last) = line.trim_end().rsplit_once('/')?;
    let name = last.split_once('.').map_or(last, |(name, _)| name);
    let id = name.rsplit_once('-').map_or(name, |(_, id)| id);
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    (id.len() == DIGITS && id.bytes().all(is_digit)).then_some(id)
}

/// Returns the ID of the container that a target describes.
fn container_of(target: &Target) -> Option<&str> {
    let label = |name| target.get(name).filter(|value| !value.is_empty());
    if let Some(id) = label("__container_id__") {
        return Some(id);
    }
    match label("__meta_kubernetes_pod_container_id") {
        Some(id) => ["docker://", "containerd://", "cri-o://"]
            .iter()
            .find_map(|runtime| id.strip_prefix(runtime)),
        None => label("__meta_docker_container_id"),
    }
}

/// Adds the labels of containers to their processes. The result also contains all targets of
/// containers, as in Alloy.
fn join(processes: Vec<Target>, containers: Vec<Target>) -> Vec<Target> {
    let by_id: BTreeMap<&str, &Target> = containers
        .iter()
        .filter_map(|container| Some((container_of(container)?, container)))
        .collect();
    let joined = processes.into_iter().map(|mut process| {
        if let Some(container) = container_of(&process).and_then(|id| by_id.get(id)) {
            process.0.extend(container.0.clone());
        }
        process
    });
    let joined: Vec<Target> = joined.collect();
    joined.into_iter().chain(containers).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "a534eb629135e43beb13213976e37bb2ab95cba4c0d1d0b4e27c6bc4d8091b83";

    fn target(pairs: &[(&str, &str)]) -> Target {
        Target(
            pairs
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
        )
    }

    #[test]
    fn a_cgroup_tells_the_container() {
        let check = |path: &str, expected: Option<&str>| {
            assert_eq!(container_id(&path.replace("ID", ID)), expected, "{path}");
        };
        check(
            "12:cpuset:/kubepods.slice/kubepods-pod4_9c35.slice/cri-containerd-ID.scope",
            Some(ID),
        );
        check(
            "0::/../../kubepods-besteffort-pod8.slice/docker-ID.scope",
            Some(ID),
        );
        check(
            "11:devices:/kubepods/besteffort/pod85adbef3-622f/ID",
            Some(ID),
        );
        check("0::/system.slice/ssh.service", None);
        check("0::/a-ID0.scope", None);
    }

    #[test]
    fn processes_get_the_labels_of_their_container() {
        let containerd = format!("containerd://{ID}");
        let processes = vec![
            target(&[("__process_pid__", "1"), ("__container_id__", ID)]),
            target(&[("__process_pid__", "2")]),
        ];
        let pod = target(&[
            ("__meta_kubernetes_pod_container_id", &containerd),
            ("pod", "a"),
        ]);
        let other = target(&[("x", "y")]);
        let expected = [
            target(&[
                ("__process_pid__", "1"),
                ("__container_id__", ID),
                ("__meta_kubernetes_pod_container_id", &containerd),
                ("pod", "a"),
            ]),
            target(&[("__process_pid__", "2")]),
            pod.clone(),
            other.clone(),
        ];
        assert_eq!(join(processes, vec![pod, other]), expected);
    }

    #[test]
    fn this_process_is_found_with_all_its_labels() {
        let wanted = Wanted {
            exe: true,
            cwd: true,
            commandline: true,
            username: true,
            uid: true,
            cgroup_path: true,
            container_id: true,
        };
        let pid = std::process::id().to_string();
        let found = processes(Path::new(PROC), wanted).expect("it can be read");
        let own = found
            .iter()
            .find(|target| target.get("__process_pid__") == Some(&pid))
            .expect("it runs");
        let exe = std::env::current_exe().expect("it has one");
        assert_eq!(own.get("__meta_process_exe"), exe.to_str());
        assert!(
            own.get("__meta_process_commandline")
                .is_some_and(|line| line.contains(exe.to_str().expect("text")))
        );
        assert!(own.get("__meta_process_uid").is_some());
        assert!(own.get("__meta_process_cgroup_path").is_some());
    }
}
