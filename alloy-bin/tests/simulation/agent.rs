//! [`Agent`]: a process of the real program, which works only while the simulation waits for its report.

use std::cell::RefCell;
use std::fs::File;
use std::io::{BufReader, ErrorKind, Read as _};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use crate::configuration::Configuration;
use crate::machine::Machine;
use crate::wire::{self, MEMBERS_NAME, Report, Step};

/// The real time after which a step counts as endless. A step takes less than a second.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
/// The CPU time after which a process counts as endless, although its steps end. All agents of a seed together take a minute.
const CPU_SECONDS_MAX: u64 = 180;
/// The number of steps between two looks at that time.
const STEPS_PER_LOOK: u64 = 64;

pub(crate) const HTTP_PORT: u16 = 12345;

thread_local! {
    /// The program that the runs of this thread start instead of the usual one.
    static OTHER_PROGRAM: RefCell<Option<PathBuf>> = const { RefCell::new(None) };
}

pub(crate) struct Agent {
    child: Child,
    control: BufReader<UnixStream>,
    log: File,
    steps: u64,
}

impl Agent {
    /// Starts the program in the folder of its machine. Its first step follows at once.
    pub(crate) fn start(machine: &Machine, configuration: &Configuration, seed: u64) -> Agent {
        let Machine {
            folder,
            name,
            address,
            ..
        } = machine;
        let (control, theirs) = UnixStream::pair().unwrap();
        control.set_read_timeout(Some(STEP_TIMEOUT)).unwrap();
        let log = File::create(folder.join("agent.txt")).unwrap();
        let child = Command::new(program())
            .args(["run", "config.alloy", "--storage.path=volume"])
            .arg("--storage.max-size=1GiB")
            .args(configuration.is_staged.then_some("--config.staged-rollout"))
            .arg(format!("--server.http.listen-addr={address}:{HTTP_PORT}"))
            .arg("--cluster.enabled")
            .args((!configuration.has_copies).then_some("--cluster.backlog-copies=false"))
            .arg(format!("--cluster.node-name={name}"))
            .arg(format!("--cluster.join-addresses={MEMBERS_NAME}"))
            .current_dir(folder)
            .env_clear()
            .env("LD_PRELOAD", shim())
            .env("TOKIO_WORKER_THREADS", "1")
            .env(wire::SEED, seed.to_string())
            .env(wire::ADDRESS, address.to_string())
            .env(wire::BOOT_ID_FILE, "boot_id")
            .stdin(OwnedFd::from(theirs))
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn()
            .unwrap();
        Agent {
            child,
            control: BufReader::new(control),
            log: File::open(folder.join("agent.txt")).unwrap(),
            steps: 0,
        }
    }

    /// Lets the process do what is due. Returns `None` if it has ended without a report.
    pub(crate) fn step(&mut self, step: &Step) -> Option<Report> {
        self.steps += 1;
        assert!(
            !self.steps.is_multiple_of(STEPS_PER_LOOK) || self.cpu_seconds() < CPU_SECONDS_MAX,
            "the run does not end: an agent has taken {CPU_SECONDS_MAX} CPU seconds at {} ms",
            step.now_ms
        );
        step.write(self.control.get_ref()).ok()?;
        match Report::read(&mut self.control) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                panic!(
                    "a step at {} ms does not end:\n{}",
                    step.now_ms,
                    self.new_log()
                )
            }
            report => report.ok(),
        }
    }

    /// Returns the log lines since the last call.
    pub(crate) fn new_log(&mut self) -> String {
        let mut text = String::new();
        self.log.read_to_string(&mut text).unwrap();
        text
    }

    /// Waits for a process that has announced its exit. Returns true if its code is zero.
    pub(crate) fn has_succeeded(&mut self) -> bool {
        self.child.wait().unwrap().success()
    }

    fn cpu_seconds(&self) -> u64 {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id())).unwrap();
        // The times in user and in kernel mode are the fields 14 and 15, in hundredths of a second. Field 2 may have spaces.
        let (_, from_third) = stat.rsplit_once(") ").unwrap();
        let times = from_third.split(' ').skip(11).take(2);
        times.map(|text| text.parse::<u64>().unwrap()).sum::<u64>() / 100
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Calls `run`, whose agents are this program.
pub(crate) fn with_program<T>(program: &Path, run: impl FnOnce() -> T) -> T {
    OTHER_PROGRAM.set(Some(program.to_owned()));
    let result = run();
    OTHER_PROGRAM.set(None);
    result
}

/// Returns the agent of the tests, or the one in `ALLOY_TEST_AGENT`.
fn program() -> PathBuf {
    let other = OTHER_PROGRAM.with_borrow(|path| path.clone().map(PathBuf::into_os_string));
    let chosen = other.or(std::env::var_os("ALLOY_TEST_AGENT"));
    std::path::absolute(chosen.unwrap_or(env!("CARGO_BIN_EXE_alloy").into())).unwrap()
}

/// Returns the path of the library that the agents preload. Cargo keeps each build of a package in `build/PACKAGE/HASH/out`,
/// and rebuilds the library before this test, so the newest build has the present code.
fn shim() -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let folder = test.ancestors().nth(4).unwrap().join("simulation-shim");
    let builds = std::fs::read_dir(&folder).into_iter().flatten().flatten();
    let libraries = builds.map(|build| build.path().join("out/libsimulation_shim.so"));
    let newest = libraries
        .filter_map(|path| Some((path.metadata().ok()?.modified().ok()?, path)))
        .max();
    let (_, path) = newest.unwrap_or_else(|| panic!("{} has no library", folder.display()));
    path
}
