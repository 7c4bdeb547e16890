//! `import.git`: reads a module from a Git repository. The program `git` of the machine fetches it,
//! so all of its settings apply, such as proxies and known hosts.

use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context, bail, ensure};

use alloy_config::{Body, Decode, Secret, check_url, refused, with_shown_urls};
use alloy_system::storage;

use super::load::{self, Texts};

/// The maximum time for one command. The download of the repository is one.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The interval at which a running command is checked.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The maximum size of the output that is read. The list of three references has less than 1 KiB.
const OUTPUT_BYTES_MAX: u64 = 1 << 20;
/// The maximum length of an error of `git` that is shown.
const SHOWN_BYTES_MAX: usize = 400;
/// The ways to reach a repository. Others, such as `ext::`, would run any program.
const PROTOCOLS: &str = "file:git:http:https:ssh";
/// Answers questions of `git` for a user and a password. They are in the environment, because
/// everybody on the machine can read the arguments of programs.
const HELPER: &str = r#"!f() { test "$1" = get && printf 'username=%s\npassword=%s\n' "$ALLOY_GIT_USER" "$ALLOY_GIT_PASSWORD"; }; f"#;

/// The arguments of `import.git`.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct GitModule {
    repository: String,
    revision: String,
    path: PathBuf,
    /// The time between two looks at the repository; zero means that there is only the first one.
    pub(super) pull_frequency: Duration,
    access: Access,
}

/// The credentials for the repository.
#[derive(Clone, Debug, PartialEq)]
enum Access {
    /// Those that `git` finds itself.
    Default,
    Basic {
        username: String,
        password: Secret,
    },
    Key {
        username: String,
        key: Key,
    },
}

/// A private key for SSH.
#[derive(Clone, Debug, PartialEq)]
enum Key {
    Text(Secret),
    File(String),
}

impl Decode for GitModule {
    fn decode(body: &mut Body<'_>) -> Self {
        let repository: String = body.required("repository");
        if repository.starts_with('-') {
            body.error_at("repository", "repository must be a URL or a path");
        } else if ["http://", "https://"]
            .iter()
            .any(|scheme| repository.starts_with(scheme))
            && let Err(reason) = check_url(&repository)
        {
            body.error_at("repository", reason);
        }
        let path = PathBuf::from(body.required::<String>("path"));
        let is_inside = |part| matches!(part, Component::Normal(_) | Component::CurDir);
        if !path.components().all(is_inside) {
            body.error_at(
                "path",
                "path must be inside the repository, such as \"modules/linux.alloy\"",
            );
        }
        let revision = body.optional("revision", "main".to_owned());
        let is_name = |byte: u8| byte.is_ascii_graphic() && !b"~^:?*[\\".contains(&byte);
        if revision.is_empty() || revision.starts_with('-') || !revision.bytes().all(is_name) {
            body.error_at(
                "revision",
                "revision must be a branch, a tag or the full hash of a commit",
            );
        }
        let pull_frequency = body.optional("pull_frequency", Duration::from_secs(60));
        let basic = body.block::<Basic>("basic_auth");
        let key = body.block::<SshKey>("ssh_key");
        if basic.is_some() && key.is_some() {
            body.error("only one of the blocks basic_auth and ssh_key may be set");
        }
        let access = match (basic, key) {
            (Some(Basic(access)), _) | (None, Some(SshKey(access))) => access,
            (None, None) => Access::Default,
        };
        GitModule {
            repository,
            revision,
            path,
            pull_frequency,
            access,
        }
    }
}

struct Basic(Access);

impl Decode for Basic {
    fn decode(body: &mut Body<'_>) -> Self {
        Basic(Access::Basic {
            username: body.required("username"),
            password: body.required("password"),
        })
    }
}

struct SshKey(Access);

impl Decode for SshKey {
    fn decode(body: &mut Body<'_>) -> Self {
        refused(
            body,
            &[(
                "passphrase",
                "use a key without one, in a file that only the agent's user can read",
            )],
        );
        let username = body.required("username");
        let text = body.optional("key", Secret::default());
        let file = body.optional("key_file", String::new());
        if text.expose().is_empty() == file.is_empty() {
            body.error("exactly one of key and key_file must be set");
        }
        let key = if file.is_empty() {
            Key::Text(text)
        } else {
            Key::File(file)
        };
        SshKey(Access::Key { username, key })
    }
}

/// A revision of a repository.
struct FetchedRevision {
    commit: String,
    /// The name by which the server gives it out.
    wanted: String,
}

impl GitModule {
    /// Returns the folder with the files of the repository, below the folder of the `import` block.
    /// Another repository or revision has another folder.
    pub(super) fn checkout(&self, folder: &Path) -> PathBuf {
        let name = format!("{}\n{}", self.repository, self.revision);
        folder.join(format!(
            "{:016x}",
            twox_hash::XxHash64::oneshot(0, name.as_bytes())
        ))
    }

    /// Returns the module as it is in the repository now. If the repository cannot be reached, returns
    /// the module as it was fetched last, and the error. Blocks.
    pub(super) fn fetch(&self, folder: &Path) -> anyhow::Result<(Texts, Option<anyhow::Error>)> {
        let checkout = self.checkout(folder);
        match self.update(folder, &checkout).err() {
            Some(error) if !checkout.exists() => Err(error),
            trouble => Ok((load::read(&checkout.join(&self.path))?, trouble)),
        }
    }

    /// Makes `checkout` the wanted revision. It is replaced as a whole, so that an interrupted download
    /// leaves no trace.
    fn update(&self, folder: &Path, checkout: &Path) -> anyhow::Result<()> {
        let found = self.find(folder)?;
        let has_commit = |head: anyhow::Result<String>| head.is_ok_and(|head| head == found.commit);
        if checkout.exists() && has_commit(self.git(folder, Some(checkout), &["rev-parse", "HEAD"]))
        {
            let module = format!("./{}", self.path.display());
            let compare = [
                "diff",
                "--quiet",
                "--ignore-cr-at-eol",
                "HEAD",
                "--",
                &module,
            ];
            if self.git(folder, Some(checkout), &compare).is_ok() {
                return Ok(());
            }
            storage::report_damage(&checkout.join(&self.path), "the module is fetched again");
        }
        let new = checkout.with_extension("new");
        remove(&new)?;
        fs::create_dir_all(&new)?;
        let at = Some(new.as_path());
        self.git(folder, at, &["init", "--quiet"])?;
        let address = self.address();
        let fetch = [
            "fetch",
            "--quiet",
            "--depth=1",
            "--no-tags",
            "--",
            &address,
            &found.wanted,
        ];
        self.git(folder, at, &fetch)?;
        self.git(
            folder,
            at,
            &["checkout", "--quiet", "--detach", "FETCH_HEAD"],
        )?;
        remove(checkout)?;
        fs::rename(&new, checkout)?;
        Ok(())
    }

    /// Returns the repository as `git` gets it, which runs in another folder than the agent.
    fn address(&self) -> String {
        let folder = fs::canonicalize(&self.repository);
        folder.map_or_else(
            |_| self.repository.clone(),
            |folder| folder.display().to_string(),
        )
    }

    /// Asks the repository for the commit of the revision. Of a tag and a branch with the same name,
    /// the tag counts, as in Alloy.
    fn find(&self, folder: &Path) -> anyhow::Result<FetchedRevision> {
        let revision = &self.revision;
        if matches!(revision.len(), 40 | 64)
            && revision.bytes().all(|byte| byte.is_ascii_hexdigit())
        {
            return Ok(FetchedRevision {
                commit: revision.to_ascii_lowercase(),
                wanted: revision.clone(),
            });
        }
        let names = match revision.as_str() {
            "HEAD" => vec!["HEAD".to_owned()],
            _ => vec![
                format!("refs/tags/{revision}^{{}}"),
                format!("refs/tags/{revision}"),
                format!("refs/heads/{revision}"),
            ],
        };
        let address = self.address();
        let mut command = vec!["ls-remote", "--", &address];
        command.extend(names.iter().map(String::as_str));
        let listed = self.git(folder, None, &command)?;
        let listed: Vec<(&str, &str)> = listed
            .lines()
            .filter_map(|line| line.split_once('\t'))
            .collect();
        let found = names
            .iter()
            .find_map(|name| listed.iter().find(|(_, listed)| *listed == name.as_str()));
        let (commit, name) = found.with_context(|| {
            format!(
                "the repository has no branch and no tag {revision:?}; a commit needs its full hash"
            )
        })?;
        Ok(FetchedRevision {
            commit: (*commit).to_owned(),
            wanted: name.trim_end_matches("^{}").to_owned(),
        })
    }

    /// Runs `git` in a repository, and returns its output.
    fn git(&self, folder: &Path, at: Option<&Path>, arguments: &[&str]) -> anyhow::Result<String> {
        let mut command = Command::new("git");
        command.args([
            "-c",
            "core.symlinks=false",
            "-c",
            "core.hooksPath=/dev/null",
            "-c",
            "gc.auto=0",
        ]);
        for variable in ["GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE"] {
            command.env_remove(variable);
        }
        command
            .env("GIT_TERMINAL_PROMPT", "0")
            .env("GIT_ALLOW_PROTOCOL", PROTOCOLS)
            .env("LC_ALL", "C");
        self.authorize(&mut command, folder)?;
        command
            .current_dir(at.unwrap_or(Path::new("/")))
            .args(arguments);
        let (status, output, said) =
            run(command).with_context(|| format!("git {}", arguments[0]))?;
        let said = with_shown_urls(said.trim());
        let end = said.floor_char_boundary(SHOWN_BYTES_MAX);
        ensure!(
            status.success(),
            "git {}: {}",
            arguments[0],
            said[..end].replace('\n', " ")
        );
        Ok(output.trim().to_owned())
    }

    /// Gives the credentials to `git`.
    fn authorize(&self, command: &mut Command, folder: &Path) -> anyhow::Result<()> {
        match &self.access {
            Access::Default => {}
            Access::Basic { username, password } => {
                // A redirect to another host does not get them.
                let key = format!("credential.{}.helper", origin(&self.repository));
                command.args(["-c", "credential.helper=", "-c", &format!("{key}={HELPER}")]);
                command
                    .env("ALLOY_GIT_USER", username)
                    .env("ALLOY_GIT_PASSWORD", password.expose());
            }
            Access::Key { username, key } => {
                let file = match key {
                    Key::File(file) => file.clone(),
                    Key::Text(text) => write_key(folder, text)?.display().to_string(),
                };
                let ssh = "ssh -o BatchMode=yes -o IdentitiesOnly=yes";
                let ssh = format!("{ssh} -i {} -l {}", quoted(&file), quoted(username));
                command.env("GIT_SSH_COMMAND", ssh);
            }
        }
        Ok(())
    }
}

/// Runs a command, and returns its output and its errors.
fn run(mut command: Command) -> anyhow::Result<(ExitStatus, String, String)> {
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command
        .spawn()
        .context("cannot run the program git, which import.git needs")?;
    // Both are read at the same time, because the program waits while a pipe is full.
    let (output, errors) = (reader(child.stdout.take()), reader(child.stderr.take()));
    let started = Instant::now();
    let status = loop {
        match child.try_wait()? {
            Some(status) => break status,
            None if started.elapsed() > TIMEOUT => {
                child.kill()?;
                child.wait()?;
                bail!("git has not finished within {TIMEOUT:?}");
            }
            None => thread::sleep(LOOK_EVERY),
        }
    };
    let text = |reader: thread::JoinHandle<String>| reader.join().unwrap_or_default();
    Ok((status, text(output), text(errors)))
}

/// Reads a pipe in a thread.
fn reader(pipe: Option<impl Read + Send + 'static>) -> thread::JoinHandle<String> {
    thread::spawn(move || {
        let mut bytes = Vec::new();
        if let Some(mut pipe) = pipe {
            let _ = pipe.by_ref().take(OUTPUT_BYTES_MAX).read_to_end(&mut bytes);
            let _ = io::copy(&mut pipe, &mut io::sink());
        }
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

/// Writes a private key to a file, because `ssh` reads keys only from files.
fn write_key(folder: &Path, key: &Secret) -> anyhow::Result<PathBuf> {
    fs::create_dir_all(folder)?;
    let path = folder.join("ssh_key");
    let mut file = fs::OpenOptions::new();
    let mut file = file
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&path)?;
    // OpenSSH refuses a key without a line end.
    file.write_all(format!("{}\n", key.expose().trim_end()).as_bytes())?;
    Ok(path)
}

fn remove(folder: &Path) -> anyhow::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

/// Returns a text as one word for a shell.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Returns the scheme, the host and the port of a URL.
fn origin(url: &str) -> String {
    let Some((scheme, rest)) = url.split_once("://") else {
        return url.to_owned();
    };
    let authority = rest.split('/').next().unwrap_or_default();
    format!(
        "{scheme}://{}",
        authority.rsplit('@').next().unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_has_no_user_and_no_path() {
        assert_eq!(
            origin("https://me:x@git.example:8443/a.git"),
            "https://git.example:8443"
        );
        assert_eq!(
            origin("https://token@git.example/a@b"),
            "https://git.example"
        );
        assert_eq!(origin("git@git.example:a.git"), "git@git.example:a.git");
        assert_eq!(quoted("it's"), r"'it'\''s'");
    }
}
