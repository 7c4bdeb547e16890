//! The limit for files and connections that the agent may have open at once.

use std::process::Child;
use std::sync::OnceLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit at the agent's start.
static STARTED_WITH: OnceLock<Rlimit> = OnceLock::new();

/// Raises the soft limit to the hard one, as programs written in Go do. In most shells and
/// containers, the soft limit is 1024 for the sake of programs that use `select`.
pub fn raise_limit() {
    let limit = *STARTED_WITH.get_or_init(|| getrlimit(Resource::Nofile));
    if limit.current == limit.maximum {
        return;
    }
    if let Err(error) = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: limit.maximum,
            ..limit
        },
    ) {
        tracing::warn!(%error, soft = limit.current, hard = limit.maximum, "cannot raise the limit of open files");
    }
}

/// Returns how many files and connections the agent may have open.
pub fn limit() -> usize {
    let limit = getrlimit(Resource::Nofile).current;
    limit.map_or(usize::MAX, |limit| {
        usize::try_from(limit).unwrap_or(usize::MAX)
    })
}

/// Sets a child process's limit to the one at the agent's start, because the child may be a program
/// that uses `select`.
pub fn restore_limit(child: &Child) {
    #[cfg(target_os = "linux")]
    if let Some(limit) = STARTED_WITH.get() {
        // An error means that the child has ended.
        let _ = rustix::process::prlimit(
            Some(rustix::process::Pid::from_child(child)),
            Resource::Nofile,
            *limit,
        );
    }
    #[cfg(not(target_os = "linux"))]
    let _ = child;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn a_child_has_the_limit_that_the_agent_was_started_with() {
        use std::io::Write as _;
        use std::process::{Command, Stdio};

        let started_with = getrlimit(Resource::Nofile);
        raise_limit();
        assert_eq!(getrlimit(Resource::Nofile).current, started_with.maximum);
        let mut shell = Command::new("sh")
            .args(["-c", "read -r go && ulimit -Sn"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        restore_limit(&shell);
        shell.stdin.take().unwrap().write_all(b"go\n").unwrap();
        let said = String::from_utf8(shell.wait_with_output().unwrap().stdout).unwrap();
        let expected = started_with
            .current
            .map_or("unlimited".to_owned(), |limit| limit.to_string());
        assert_eq!(said.trim(), expected);
    }
}
