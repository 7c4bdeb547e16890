//! `cargo run -p examples --example failover`: three agents share targets and log files. One is
//! restarted, and one dies with its disk while the receiver is down. Then both ends are
//! compared. With `-- --stay`, the agents keep running after that.
//!
//! | file | what |
//! | --- | --- |
//! | `main.rs` | the steps |
//! | `cluster.rs` | the agents: their processes and their configuration |
//! | `world.rs` | the targets, the log files and the receiver |
//! | `report.rs` | the comparison; no I/O |
//!
//! The program is its own agent: started as `failover run CONFIG ...` it is `alloy`.

mod cluster;
mod report;
mod world;

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use alloy_bin::testing::Answer;
use anyhow::{bail, ensure};
use tokio::signal::unix::{SignalKind, signal};

use cluster::Cluster;
use report::{Millis, Period, Report};
use world::World;

const NAMES: [&str; 3] = ["anna", "bert", "carl"];
const INTERVAL: Duration = Duration::from_secs(5);
/// The length of a step: more than an interval, so that every target is scraped in it.
const STEP: Duration = Duration::from_secs(7);
/// The longest wait for anything. After an outage, `loki.write` can pause for as long as that has lasted.
const PATIENCE: Duration = Duration::from_secs(70);
/// The longest time for `--stay`, because the receiver keeps all data in memory.
const STAY_MAX: Duration = Duration::from_hours(2);

/// Says whether the agents end or stay after the comparison.
#[derive(Clone, Copy)]
enum Afterwards {
    End,
    Stay,
}

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().collect();
    if arguments.get(1).is_some_and(|first| first == "run") {
        end_with_the_parent();
        return alloy_bin::cli::main_from(arguments);
    }
    let afterwards = match &arguments[1..] {
        [] => Afterwards::End,
        [only] if only == "--stay" => Afterwards::Stay,
        _ => {
            eprintln!("usage: failover [--stay]\nWith --stay, the agents keep running at the end.");
            return ExitCode::from(2);
        }
    };
    if let Err(error) = demonstrate(afterwards) {
        println!("FAILED: {error:#}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn demonstrate(afterwards: Afterwards) -> anyhow::Result<()> {
    let folder = tempfile::Builder::new()
        .prefix("alloy-failover-")
        .tempdir()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()?;
    let interrupted = Arc::new(AtomicBool::new(false));
    let flag = interrupted.clone();
    runtime.spawn(async move {
        // After Ctrl-C, or when the terminal is closed, the agents end and the temporary folder is removed.
        if let Ok(mut hangup) = signal(SignalKind::hangup()) {
            tokio::select! {
                _ = tokio::signal::ctrl_c() => {}
                _ = hangup.recv() => {}
            }
            flag.store(true, Ordering::Relaxed);
        }
    });
    let world = World::start(&runtime, &folder.path().join("logs"))?;
    let cluster = Cluster::start(&NAMES, folder.path(), &world)?;
    let mut run = Run {
        world,
        cluster,
        started: Instant::now(),
        interrupted,
    };
    let outcome = run.all(afterwards);
    if outcome.is_err() && !run.interrupted.load(Ordering::Relaxed) {
        println!("{}", run.cluster.last_words());
    }
    outcome
}

/// The demonstration while it runs.
struct Run {
    world: World,
    cluster: Cluster,
    started: Instant,
    interrupted: Arc<AtomicBool>,
}

impl Run {
    fn all(&mut self, afterwards: Afterwards) -> anyhow::Result<()> {
        let period = self.steps()?;
        let written = self.world.stop_writing()?;
        self.compare(period, &written.lines)?;
        match afterwards {
            Afterwards::End => {
                println!(
                    "\nAdd `-- --stay` to the command to keep the agents and their pages running."
                );
                Ok(())
            }
            Afterwards::Stay => {
                self.world.start_writing(written.files);
                self.stay()
            }
        }
    }

    /// Starts the member that has died again, and waits for Ctrl-C.
    fn stay(&mut self) -> anyhow::Result<()> {
        self.cluster.agent("carl").start_again()?;
        self.until("the members share the work", |run| {
            run.cluster.shares(&NAMES).is_some()
        })?;
        println!("\nAll three run again, until Ctrl-C or for two hours. Their pages:");
        self.cluster.print_pages();
        self.cluster.print_processes();
        let began = Instant::now();
        while !self.interrupted.load(Ordering::Relaxed) && began.elapsed() < STAY_MAX {
            std::thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }

    fn steps(&mut self) -> anyhow::Result<Period> {
        println!(
            "Three agents share 60 targets, which are scraped every 5 s, and 12 growing log files."
        );
        println!(
            "The receiver refuses samples that are out of order, as Prometheus does by default."
        );
        println!("The agents' pages:");
        self.cluster.print_pages();
        println!();
        println!(
            "{:66}targets + files of\n{:62}{:>8}{:>8}{:>8}",
            "", "", NAMES[0], NAMES[1], NAMES[2]
        );
        self.until("every target has a sample", |run| {
            run.world.has_all_targets()
        })?;
        let begin = now();
        self.step("all three run", &NAMES)?;

        self.stop("anna")?;
        self.cluster.agent("anna").start_again()?;
        self.step("anna is restarted (SIGTERM)", &NAMES)?;

        self.world.receiver.answer(Answer::Refuse(503));
        self.step("the receiver is down, so the agents' WALs grow", &NAMES)?;
        self.stop("bert")?;
        self.cluster.agent("bert").start_again()?;
        self.step("bert is restarted, and hands over its backlog", &NAMES)?;
        let kill = now();
        self.cluster.agent("carl").kill()?;
        self.cluster.remove_storage("carl")?;
        self.step(
            "carl is killed (SIGKILL), and its disk is lost",
            &["anna", "bert"],
        )?;
        self.world.receiver.answer(Answer::Accept);
        self.step("the receiver is back", &["anna", "bert"])?;
        Ok(Period {
            begin,
            kill,
            end: now(),
        })
    }

    /// Waits until these members share the work, prints their shares, and lets them work.
    fn step(&mut self, what: &str, members: &[&str]) -> anyhow::Result<()> {
        let began = Instant::now();
        let mut shares = None;
        self.until("the members share the work", |run| {
            shares = run.cluster.shares(members);
            shares.is_some()
        })?;
        let shares = shares.unwrap_or_default();
        print!("{:4.0} s  {what:54}", (began - self.started).as_secs_f64());
        for name in NAMES {
            let share = shares
                .get(name)
                .map(|(targets, files)| format!("{targets}+{files}"));
            print!("{:>8}", share.as_deref().unwrap_or("-"));
        }
        println!();
        self.until("the step is over", |_| began.elapsed() > STEP)
    }

    fn stop(&mut self, name: &str) -> anyhow::Result<()> {
        let status = self.cluster.agent(name).terminate(PATIENCE)?;
        ensure!(status.success(), "{name} has ended with {status}");
        Ok(())
    }

    /// Waits for what is still on its way, and compares both ends.
    fn compare(&mut self, period: Period, written: &[String]) -> anyhow::Result<()> {
        let mut report = Report::default();
        let outcome = self.until("everything has arrived once", |run| {
            report = Report::new(period, &run.world.scrapes(), &run.world.copies(written));
            report.is_clean()
        });
        print!("\n{report}");
        outcome
    }

    fn until(&mut self, what: &str, mut is_so: impl FnMut(&Run) -> bool) -> anyhow::Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while !is_so(self) {
            ensure!(!self.interrupted.load(Ordering::Relaxed), "interrupted");
            if Instant::now() > deadline {
                bail!("after {} s it is not so that {what}", PATIENCE.as_secs());
            }
            std::thread::sleep(Duration::from_millis(200));
        }
        Ok(())
    }
}

/// An agent of this demonstration does not outlive it, however it ends.
fn end_with_the_parent() {
    #[cfg(target_os = "linux")]
    if let Err(error) =
        rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL))
    {
        eprintln!("this agent will stay if the demonstration is killed: {error}");
    }
}

fn now() -> Millis {
    let since_epoch = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    since_epoch.as_millis() as Millis
}
