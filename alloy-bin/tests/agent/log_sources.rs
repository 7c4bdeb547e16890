//! The conformance suite of log sources: each point of the contract (`alloy_component::log_source`) is tried on each source,
//! with the whole agent. The table in `docs/concepts/log-sources.md` is the result.

mod engine;
mod events;
mod runs;
mod server;
mod writers;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use alloy_bin::components::registrations;
use alloy_bin::testing::process::{Flags, Process, Start, free_addresses};
use alloy_bin::testing::wait::{PATIENCE, until};
use alloy_bin::testing::{LineArrival, Random, Receiver};
use alloy_system::now_ns;
use tempfile::TempDir;

use self::writers::{SOURCES, Source, Writer};

const HOUR_NS: i64 = 3_600_000_000_000;

/// A point of the contract: its name in the table, and its test.
type Point = (&'static str, fn(&Source));

const POINTS: [Point; 11] = [
    ("writer ends", the_last_lines_of_a_writer_arrive),
    ("restart", a_restart_loses_and_repeats_nothing),
    ("reboot", a_reboot_loses_nothing),
    ("full WAL", a_full_log_loses_nothing),
    ("equal lines", equal_lines_stay_distinct),
    ("Loki's limits", nothing_is_beyond_lokis_limits),
    ("parts", parts_are_joined_as_bytes),
    ("multiline", lines_that_come_one_by_one_are_joined),
    ("now", now_is_the_time_of_reading),
    ("clock set back", a_clock_that_is_set_back_stops_nothing),
    ("any bytes", bytes_that_cannot_be_parsed_become_a_line),
];

#[test]
#[ignore = "needs journalctl and systemd-journal-remote"]
fn every_source_keeps_the_contract() {
    std::thread::scope(|scope| {
        for source in &SOURCES {
            let points = POINTS
                .iter()
                .filter(|(point, _)| !source.cannot.iter().any(|(other, _)| other == point));
            let thread = std::thread::Builder::new().name(source.name.to_owned());
            thread
                .spawn_scoped(scope, move || points.for_each(|(_, test)| test(source)))
                .expect("a thread");
        }
    });
}

#[test]
fn every_registered_source_is_in_the_suite() {
    for name in registrations()
        .iter()
        .map(|registration| registration.name())
    {
        let is_source = name.starts_with("loki.source.") || name.ends_with("filelog");
        let is_known = SOURCES.iter().any(|source| source.name == name);
        assert_eq!(is_known, is_source, "{name}");
    }
}

#[test]
fn the_docs_have_the_table_of_the_suite() {
    let mut table = format!(
        "| source | {} |\n|{}\n",
        POINTS.map(|(name, _)| name).join(" | "),
        " --- |".repeat(POINTS.len() + 1)
    );
    let mut notes: Vec<&str> = Vec::new();
    for source in &SOURCES {
        write!(table, "| `{}` |", source.name).expect("memory");
        for (point, _) in POINTS {
            let find = |list: &'static [(&str, &str)]| {
                list.iter()
                    .find(|(other, _)| *other == point)
                    .map(|(_, note)| *note)
            };
            table.push_str(if find(source.cannot).is_some() {
                " no"
            } else {
                " yes"
            });
            if let Some(note) = find(source.cannot).or(find(source.limits)) {
                notes.extend(Some(note).filter(|note| !notes.contains(note)));
                write!(
                    table,
                    " ({})",
                    notes.iter().take_while(|other| **other != note).count() + 1
                )
                .expect("memory");
            }
            table.push_str(" |");
        }
        table.push('\n');
    }
    table.push('\n');
    notes
        .iter()
        .zip(1..)
        .for_each(|(note, number)| writeln!(table, "{number}. {note}").expect("memory"));
    let page = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../docs/concepts/log-sources.md"
    ));
    let page = page.expect("readable");
    assert!(page.contains(&table), "the page must have:\n{table}");
}

fn the_last_lines_of_a_writer_arrive(source: &Source) {
    let mut trial = Trial::start(
        source,
        "stage.multiline {\nfirstline = \"^FATAL\"\nmax_wait_time = \"1s\"\n}",
        "",
    );
    trial.write_and_wait("started");
    trial.writer.make_temporary();
    trial.writer.write_line("FATAL", now_ns());
    trial.writer.end_with(" at main");
    trial.wait("the last lines", |lines| {
        ["FATAL", "at main"]
            .iter()
            .all(|text| lines.iter().any(|one| one.line.contains(text)))
    });
}

fn a_restart_loses_and_repeats_nothing(source: &Source) {
    let mut trial = Trial::start(source, "", "");
    trial.write_and_wait("before");
    trial.agent.terminate(PATIENCE).expect("it stops");
    trial.write_across_start(source, |writer| writer.end_with("last"));
    trial.wait("the last line", |lines| count(lines, "last") > 0);
    assert_eq!(
        ["before", "last"].map(|text| count(&trial.lines(), text)),
        [1, 1],
        "{:?}",
        trial.lines()
    );
}

fn a_reboot_loses_nothing(source: &Source) {
    let mut trial = Trial::start(source, "", "");
    trial.write_and_wait("before");
    trial.agent.kill().expect("a child");
    trial.write_across_start(source, |writer| {
        writer.write_line("shutdown", now_ns());
        writer.reboot();
        writer.write_line("boot", now_ns());
    });
    trial.wait("the lines of both boots", |lines| {
        count(lines, "shutdown") > 0 && count(lines, "boot") > 0
    });
}

fn a_full_log_loses_nothing(source: &Source) {
    const LINES: usize = 200;
    let mut trial = Trial::start(
        source,
        "",
        "wal {\nmax_bytes = \"5MiB\"\nsegment_bytes = \"1MiB\"\n}",
    );
    trial.runtime.block_on(trial.loki.down());
    let mut random = Random::new(1);
    let line = |_| {
        (0..2000)
            .map(|_| format!("{:016x}", random.below(u64::MAX)))
            .collect::<String>()
    };
    let lines: Vec<String> = (0..LINES).map(line).collect();
    std::thread::scope(|scope| {
        let bytes: Vec<&[u8]> = lines.iter().map(String::as_bytes).collect();
        let writer = &mut trial.writer;
        scope.spawn(move || {
            bytes
                .chunks(25)
                .for_each(|some| writer.write(some, now_ns()))
        });
        until("the log refuses lines", [&trial.agent], || {
            let page = trial.agent.get("/metrics").unwrap_or_default();
            page.lines().any(|line| {
                line.starts_with("alloy_wal_refused_items_total") && !line.ends_with(" 0")
            })
        });
        trial
            .runtime
            .block_on(trial.loki.up())
            .expect("its port is its own");
    });
    trial.wait("all lines", |arrived| {
        lines.iter().all(|line| count(arrived, line) > 0)
    });
}

fn equal_lines_stay_distinct(source: &Source) {
    let mut trial = Trial::start(source, "", "");
    trial.writer.write(&[b"refused".as_slice(); 10], now_ns());
    trial.wait("ten lines", |lines| count(lines, "refused") == 10);
    assert_eq!(trial.loki.counts().repeated_lines, 0, "{:?}", trial.lines());
}

fn nothing_is_beyond_lokis_limits(source: &Source) {
    const BYTES: usize = 600_000;
    let mut trial = Trial::start(source, "", "");
    trial.writer.write_line(&"x".repeat(BYTES), now_ns());
    let pieces = |lines: &[LineArrival]| {
        lines
            .iter()
            .filter(|one| one.line.starts_with('x'))
            .map(|one| one.line.len())
            .collect::<Vec<_>>()
    };
    trial.wait("the whole line", |lines| {
        pieces(lines).iter().sum::<usize>() == BYTES
    });
    assert!(
        pieces(&trial.lines())
            .iter()
            .all(|bytes| *bytes <= 256 << 10)
    );
    assert_eq!(trial.loki.counts().repeated_lines, 0);
    assert!(
        !trial
            .loki
            .inspect(|recorded| recorded.streams.contains_key("{}"))
    );
}

fn parts_are_joined_as_bytes(source: &Source) {
    let mut trial = Trial::start(source, "stage.cri { }", "");
    trial
        .writer
        .write_parts(&[b"5 \xe2", b"\x82\xac and ", b"more"]);
    trial.wait("the joined line", |lines| count(lines, "5 € and more") == 1);
}

fn lines_that_come_one_by_one_are_joined(source: &Source) {
    let stage =
        "stage.multiline {\nfirstline = \"^ERROR\"\nmax_lines = 3\nmax_wait_time = \"1m\"\n}";
    let mut trial = Trial::start(source, stage, "");
    for line in ["ERROR", "at a", "at b"] {
        trial.writer.write_line(line, now_ns());
        // This lets the agent read each line alone. It may also read them together.
        std::thread::sleep(Duration::from_millis(400));
    }
    trial.wait("the block", |lines| {
        lines.iter().any(|one| one.line.contains("at b"))
    });
    assert_eq!(
        count(&trial.lines(), "ERROR\nat a\nat b"),
        1,
        "{:?}",
        trial.lines()
    );
}

fn now_is_the_time_of_reading(source: &Source) {
    let begun_ns = now_ns();
    let mut trial = Trial::start(
        source,
        "stage.pack {\nlabels = []\ningest_timestamp = true\n}",
        "",
    );
    trial.writer.write_line("old", begun_ns - 720 * HOUR_NS);
    trial.wait("the old line", |lines| {
        lines.iter().any(|one| one.line.contains("old"))
    });
    assert!(
        trial.lines().iter().all(|one| one.timestamp_ns >= begun_ns),
        "{:?}",
        trial.lines()
    );
}

fn a_clock_that_is_set_back_stops_nothing(source: &Source) {
    let mut trial = Trial::start(source, "", "");
    trial.writer.write_line("ahead", now_ns() + HOUR_NS);
    trial.wait("the line of the wrong clock", |lines| {
        count(lines, "ahead") > 0
    });
    trial.agent.terminate(PATIENCE).expect("it stops");
    trial.write_across_start(source, |writer| {
        writer.rotate();
        writer.write_line("right", now_ns());
    });
    trial.wait("the line of the right clock", |lines| {
        count(lines, "right") > 0
    });
}

fn bytes_that_cannot_be_parsed_become_a_line(source: &Source) {
    let mut trial = Trial::start(source, "", "");
    trial.writer.write_unframed(b"<x> caf\xe9 {");
    trial.wait("the line", |lines| count(lines, "<x> caf\u{fffd} {") == 1);
}

fn count(lines: &[LineArrival], text: &str) -> usize {
    lines.iter().filter(|one| *one.line == *text).count()
}

/// An agent that reads one source, and the endpoint to which it sends.
struct Trial {
    agent: Process,
    writer: Box<dyn Writer>,
    loki: Receiver,
    runtime: tokio::runtime::Runtime,
    config: PathBuf,
    /// The configuration after the source.
    pipeline: String,
    _folder: TempDir,
}

impl Trial {
    /// Starts an agent with these stages, and these further arguments of `loki.write`.
    fn start(source: &Source, stages: &str, write: &str) -> Trial {
        Trial::with_writer(|folder| (source.writer)(folder, stages), stages, write)
    }

    fn with_writer(
        writer: impl FnOnce(&Path) -> Box<dyn Writer>,
        stages: &str,
        write: &str,
    ) -> Trial {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let loki = runtime.block_on(Receiver::start()).expect("a free port");
        let pipeline = format!(
            r#"
            loki.process "p" {{
                forward_to = [loki.write.w.receiver]
                {stages}
            }}
            loki.write "w" {{
                endpoint {{
                    url                = "{}"
                    batch_wait         = "10ms"
                    min_backoff_period = "50ms"
                    max_backoff_period = "100ms"
                }}
                {write}
            }}"#,
            loki.push_url()
        );
        let (writer, config) = (writer(folder.path()), folder.path().join("config.alloy"));
        std::fs::write(&config, writer.configuration() + &pipeline).expect("writable");
        let address = free_addresses(1).expect("a free port")[0];
        let flags = Flags {
            config: config.clone(),
            folder: folder.path().to_owned(),
            name: "agent",
            address,
            join: &[],
        };
        let agent = Process::start(Start::new(env!("CARGO_BIN_EXE_alloy").into(), &flags))
            .expect("it starts");
        until("the agent is ready", [&agent], || agent.is_ready());
        Trial {
            agent,
            writer,
            loki,
            runtime,
            config,
            pipeline,
            _folder: folder,
        }
    }

    /// Starts the agent again. `write` runs before that if the source keeps lines, and else after it.
    fn write_across_start(&mut self, source: &Source, write: impl Fn(&mut dyn Writer)) {
        if source.keeps_lines {
            write(&mut *self.writer);
        }
        std::fs::write(&self.config, self.writer.configuration() + &self.pipeline)
            .expect("writable");
        self.agent.start_again().expect("it starts");
        if !source.keeps_lines {
            write(&mut *self.writer);
        }
    }

    fn write_and_wait(&mut self, text: &str) {
        self.writer.write_line(text, now_ns());
        self.wait(text, |lines| count(lines, text) > 0);
    }

    fn lines(&self) -> Vec<LineArrival> {
        let mut lines: Vec<LineArrival> = self.loki.inspect(|recorded| {
            recorded
                .streams
                .values()
                .flat_map(|stream| stream.arrivals.clone())
                .collect()
        });
        for one in &mut lines {
            one.line = self.writer.written(&one.line).into();
        }
        lines
    }

    #[track_caller]
    fn wait(&self, what: &str, has_arrived: impl Fn(&[LineArrival]) -> bool) {
        until(&format!("{what} has arrived"), [&self.agent], || {
            has_arrived(&self.lines())
        });
    }
}
