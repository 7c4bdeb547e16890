//! An agent as a child process on the loopback address, for tests and demonstrations that kill it.
//!
//! Signals are sent only to processes that were started here, and each of these processes ends when
//! its handle is dropped.

use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};

/// The parameters for starting an agent.
#[derive(Debug, Clone)]
pub struct Start {
    /// The path of the program.
    pub program: PathBuf,
    /// All arguments of the program.
    pub arguments: Vec<OsString>,
    /// The address that the agent listens on according to its arguments.
    pub address: SocketAddr,
    /// The file that the agent's output is appended to.
    pub log: PathBuf,
}

/// The most important flags of `alloy run`, for an agent on the loopback address.
#[derive(Debug, Clone)]
pub struct Flags<'a> {
    /// The configuration file.
    pub config: PathBuf,
    /// The folder for storage and log file.
    pub folder: PathBuf,
    /// The name of the agent in the cluster, and of its storage and log file.
    pub name: &'a str,
    /// The address that the agent listens on.
    pub address: SocketAddr,
    /// The members that the agent joins. If this is empty, the agent is in no cluster.
    pub join: &'a [SocketAddr],
}

impl Start {
    /// Creates the command `PROGRAM run CONFIG` with these flags.
    pub fn new(program: PathBuf, flags: &Flags<'_>) -> Self {
        let storage = flags.folder.join(flags.name);
        let mut arguments = vec![
            "run".into(),
            flags.config.clone().into_os_string(),
            format!("--storage.path={}", storage.display()).into(),
            format!("--server.http.listen-addr={}", flags.address).into(),
        ];
        if !flags.join.is_empty() {
            let join: Vec<String> = flags.join.iter().map(SocketAddr::to_string).collect();
            arguments.extend([
                "--cluster.enabled".into(),
                "--cluster.name=loopback".into(),
                format!("--cluster.node-name={}", flags.name).into(),
                format!("--cluster.join-addresses={}", join.join(",")).into(),
                format!("--cluster.advertise-address={}", flags.address.ip()).into(),
            ]);
        }
        let log = flags.folder.join(format!("{}.log", flags.name));
        Start {
            program,
            arguments,
            address: flags.address,
            log,
        }
    }
}

/// An agent's process. Dropping it kills it.
pub struct Process {
    start: Start,
    child: Child,
}

impl Process {
    /// Starts the agent without waiting until it is ready.
    pub fn start(start: Start) -> anyhow::Result<Self> {
        let child = spawn(&start)?;
        Ok(Process { start, child })
    }

    /// Starts the agent again with the same arguments. The old process must have ended.
    pub fn start_again(&mut self) -> anyhow::Result<()> {
        anyhow::ensure!(!self.is_running()?, "{} still runs", self.start.address);
        self.child = spawn(&self.start)?;
        Ok(())
    }

    /// The process ID, for example to read the resource usage from `/proc`.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// True if the process has not ended.
    pub fn is_running(&mut self) -> io::Result<bool> {
        Ok(self.child.try_wait()?.is_none())
    }

    /// Sends SIGKILL and waits for the end of the process.
    pub fn kill(&mut self) -> io::Result<()> {
        self.child.kill()?;
        self.child.wait().map(|_| ())
    }

    /// Sends SIGTERM and waits for the end of the process. After `patience` the process is killed,
    /// which is an error.
    pub fn terminate(&mut self, patience: Duration) -> anyhow::Result<ExitStatus> {
        self.ask_to_end()?;
        let deadline = Instant::now() + patience;
        loop {
            if let Some(status) = self.child.try_wait()? {
                return Ok(status);
            }
            if Instant::now() > deadline {
                self.kill()?;
                bail!(
                    "{} did not end within {patience:?} of SIGTERM",
                    self.start.address
                );
            }
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Sends SIGTERM without waiting.
    pub fn ask_to_end(&mut self) -> anyhow::Result<()> {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, rustix::process::Signal::TERM)?;
        Ok(())
    }

    /// Sends SIGHUP, which makes the agent load its configuration again.
    pub fn hang_up(&self) -> anyhow::Result<()> {
        let pid = rustix::process::Pid::from_child(&self.child);
        rustix::process::kill_process(pid, rustix::process::Signal::HUP)?;
        Ok(())
    }

    /// True if the agent answers 200 on `/-/ready`.
    pub fn is_ready(&self) -> bool {
        self.get("/-/ready").is_ok()
    }

    /// The body of the answer to a GET request. A status other than 200 is an error.
    pub fn get(&self, path: &str) -> anyhow::Result<String> {
        get(self.start.address, path)
    }

    /// The largest amount of memory that the process has ever used, as counted by the kernel.
    pub fn memory_bytes_max(&self) -> anyhow::Result<u64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = line
            .and_then(|line| line.trim().strip_suffix(" kB"))
            .context("no VmHWM")?;
        Ok(kib.trim().parse::<u64>()? << 10)
    }

    /// The last lines of the agent's output.
    pub fn last_words(&self, lines: usize) -> String {
        let text = std::fs::read_to_string(&self.start.log).unwrap_or_default();
        let all: Vec<&str> = text.lines().collect();
        all[all.len().saturating_sub(lines)..].join("\n")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended already; then there is nothing to do.
        let _ = self.kill();
    }
}

fn spawn(start: &Start) -> anyhow::Result<Child> {
    let open = || -> io::Result<File> {
        OpenOptions::new()
            .create(true)
            .append(true)
            .open(&start.log)
    };
    let log = open().with_context(|| format!("cannot write {}", start.log.display()))?;
    Command::new(&start.program)
        .args(&start.arguments)
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        // Ctrl-C on the terminal reaches only the parent, which then ends its children.
        .process_group(0)
        .spawn()
        .with_context(|| format!("cannot start {}", start.program.display()))
}

/// The body of the answer to a GET request over HTTP/1.0. It is meant for the agent's own small
/// answers.
pub fn get(address: SocketAddr, path: &str) -> anyhow::Result<String> {
    // A reload in a debug build on a busy machine syncs files and stops components, and two seconds
    // were not always enough. An agent that is not running refuses the connection at once.
    let patience = Duration::from_secs(10);
    let mut stream = TcpStream::connect_timeout(&address, patience)?;
    stream.set_read_timeout(Some(patience))?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").context("no HTTP answer")?;
    let status = head.split(' ').nth(1).unwrap_or_default();
    anyhow::ensure!(
        status == "200",
        "{address}{path} answers with status {status}: {}",
        body.trim()
    );
    Ok(body.to_owned())
}

/// Returns addresses on the loopback interface whose ports are free for TCP and UDP.
///
/// No other test gets them while this process runs, so an agent finds its port free whenever it
/// starts.
pub fn free_addresses(count: usize) -> anyhow::Result<Vec<SocketAddr>> {
    (0..count).map(|_| Ok(crate::ports::reserve()?)).collect()
}
