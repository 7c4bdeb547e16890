//! Everything around the agents: targets, growing log files, and the receiver.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;
use std::time::Duration;

use alloy_bin::testing::logs::LogWriter;
use alloy_bin::testing::{Receiver, Recorded, Targets};
use anyhow::{Context, anyhow};
use tokio::runtime::Runtime;

use crate::report::{Millis, Target};

pub(crate) const TARGETS: usize = 60;
pub(crate) const FILES: usize = 12;
const GAUGES: usize = 20;
/// Each file grows by one line per tick: ten lines a second.
const TICK: Duration = Duration::from_millis(100);

/// The thread that writes the log files. It ends when its channel is closed.
struct Writer {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<io::Result<Written>>,
}

/// The log files, and the lines that a [`Writer`] has added to them.
pub(crate) struct Written {
    pub files: Vec<LogWriter>,
    pub lines: Vec<String>,
}

/// What the agents collect from and deliver to.
pub(crate) struct World {
    pub receiver: Receiver,
    pub targets: Targets,
    /// The folder of the log files.
    pub logs: PathBuf,
    writer: Option<Writer>,
}

impl World {
    pub(crate) fn start(runtime: &Runtime, logs: &Path) -> anyhow::Result<Self> {
        let receiver = runtime
            .block_on(Receiver::start())
            .context("cannot start the receiver")?;
        receiver.refuse_out_of_order();
        let targets = runtime
            .block_on(Targets::start(TARGETS, GAUGES))
            .context("cannot start the targets")?;
        std::fs::create_dir_all(logs)?;
        let files =
            (0..FILES).map(|index| LogWriter::create(logs.join(format!("app-{index:02}.log"))));
        let files = files.collect::<Result<_, _>>()?;
        let mut world = World {
            receiver,
            targets,
            logs: logs.to_owned(),
            writer: None,
        };
        world.start_writing(files);
        Ok(world)
    }

    /// Lets the log files grow.
    pub(crate) fn start_writing(&mut self, files: Vec<LogWriter>) {
        let (stop, stopped) = mpsc::channel();
        let thread = std::thread::spawn(move || write_lines(files, &stopped));
        self.writer = Some(Writer { stop, thread });
    }

    /// Ends the growth of the log files.
    pub(crate) fn stop_writing(&mut self) -> anyhow::Result<Written> {
        let Writer { stop, thread } = self
            .writer
            .take()
            .context("the log files have stopped growing already")?;
        drop(stop);
        let written = thread
            .join()
            .map_err(|_| anyhow!("the thread that writes log files panicked"))?;
        written.context("cannot write a log file")
    }

    pub(crate) fn has_all_targets(&self) -> bool {
        self.scrapes()
            .iter()
            .all(|target| !target.stored.is_empty())
    }

    /// Returns what each target has answered, and what the receiver has of it.
    pub(crate) fn scrapes(&self) -> Vec<Target> {
        let targets = (0..TARGETS).map(|index| Target {
            answered: self
                .targets
                .scrapes(index)
                .iter()
                .map(|scrape| scrape.arrived_unix_ms)
                .collect(),
            stored: self
                .receiver
                .inspect(|recorded| timestamps(recorded, index)),
        });
        targets.collect()
    }

    /// Returns how many copies of each line a Loki would keep: one for each timestamp.
    pub(crate) fn copies(&self, lines: &[String]) -> Vec<usize> {
        self.receiver.inspect(|recorded| {
            let mut times: HashMap<&str, BTreeSet<i64>> = HashMap::new();
            for arrival in recorded
                .streams
                .values()
                .flat_map(|stream| &stream.arrivals)
            {
                times
                    .entry(&arrival.line)
                    .or_default()
                    .insert(arrival.timestamp_ns);
            }
            lines
                .iter()
                .map(|line| times.get(line.as_str()).map_or(0, BTreeSet::len))
                .collect()
        })
    }
}

fn write_lines(mut files: Vec<LogWriter>, stopped: &mpsc::Receiver<()>) -> io::Result<Written> {
    let mut lines = Vec::new();
    while stopped.recv_timeout(TICK) == Err(RecvTimeoutError::Timeout) {
        for file in &mut files {
            let number = file.write_lines(1)?.start;
            lines.push(file.line(number));
        }
    }
    Ok(Written { files, lines })
}

/// Returns the times at which a series of the target's page has a value.
fn timestamps(recorded: &Recorded, target: usize) -> Vec<Millis> {
    let instance = format!("target-{target}");
    let labels = [
        ("__name__", "test_scrapes_total"),
        ("instance", instance.as_str()),
    ];
    let arrivals = recorded
        .series_with(&labels)
        .flat_map(|(_, series)| &series.arrivals);
    // Staleness markers are NaN.
    let values = arrivals.filter(|arrival| !arrival.value().is_nan());
    values
        .map(|arrival| arrival.timestamp_ms)
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect()
}
