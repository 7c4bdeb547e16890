//! The sources of the suite, and for each one a program that writes its logs.

use std::fs::OpenOptions;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use alloy_bin::testing::process::free_addresses;
use alloy_bin::testing::wait::until;
use alloy_system::now_ns;

use super::engine::{Api, Engine, stamp};
use super::events::Events;

pub(super) const FORWARD: &str = "forward_to = [loki.process.p.receiver]";

/// A source of logs. Notes name the points as the table does.
pub(super) struct Source {
    pub(super) name: &'static str,
    /// Creates the writer in a folder, for a pipeline with these stages.
    pub(super) writer: fn(&Path, &str) -> Box<dyn Writer>,
    /// True if lines can be written while the agent is away.
    pub(super) keeps_lines: bool,
    /// The points that the protocol cannot keep. They are not tried.
    pub(super) cannot: &'static [(&'static str, &'static str)],
    /// The limits of points that are tried.
    pub(super) limits: &'static [(&'static str, &'static str)],
}

const FILE_CLOCK: (&str, &str) = (
    "clock set back",
    "Reading goes on, but the timestamps of a file never go back: they stand still until the clock has caught up. Loki refuses \
     them while they are more than 10 minutes ahead.",
);
const DELETED: (&str, &str) = (
    "restart",
    "Lines of a container or pod that is deleted while the agent is away are gone.",
);
const NODE_CLOCK: (&str, &str) = (
    "clock set back",
    "The agent's own clock has to be right, or be set back together with that of the node.",
);
const ONE_EVENT: &str = "An event is one whole line.";
const SENDER_REPEATS: &str =
    "The sender has to keep its lines while the agent is away, and send them again.";

pub(super) const SOURCES: [Source; 9] = [
    Source {
        name: "loki.source.file",
        writer: |folder, _| {
            Box::new(File {
                path: folder.join("app.log"),
                operators: None,
            })
        },
        keeps_lines: true,
        cannot: &[FILE_CLOCK],
        limits: &[
            (
                "writer ends",
                "A last line without a line end is sent when its file is rotated or deleted.",
            ),
            (
                "parts",
                "A line of more than 2 MiB in the file is split before the stages.",
            ),
        ],
    },
    Source {
        name: "otelcol.receiver.filelog",
        writer: |folder, stages| {
            Box::new(File {
                path: folder.join("app.log"),
                operators: Some(operators(stages)),
            })
        },
        keeps_lines: true,
        cannot: &[FILE_CLOCK],
        limits: &[(
            "multiline",
            "With the block `multiline` or the operator `recombine`, not with a later stage.",
        )],
    },
    Source {
        name: "loki.source.journal",
        writer: |folder, _| Box::new(Journal::new(folder)),
        keeps_lines: true,
        cannot: &[(
            "parts",
            "journald splits a line at its `LineMax`, and each part is an entry of its own.",
        )],
        limits: &[],
    },
    Source {
        name: "loki.source.docker",
        writer: |_, _| Box::new(Engine::start(Api::Docker)),
        keeps_lines: true,
        cannot: &[],
        limits: &[DELETED],
    },
    Source {
        name: "loki.source.kubernetes",
        writer: |_, _| Box::new(Engine::start(Api::Kubernetes)),
        keeps_lines: true,
        cannot: &[],
        limits: &[DELETED, NODE_CLOCK],
    },
    Source {
        name: "loki.source.podlogs",
        writer: |_, _| Box::new(Engine::start(Api::PodLogs)),
        keeps_lines: true,
        cannot: &[],
        limits: &[DELETED, NODE_CLOCK],
    },
    Source {
        name: "loki.source.kubernetes_events",
        writer: |_, _| Box::new(Events::start()),
        keeps_lines: true,
        cannot: &[("parts", ONE_EVENT), ("multiline", ONE_EVENT)],
        limits: &[(
            "restart",
            "Events that expire while the agent is away are gone.",
        )],
    },
    Source {
        name: "loki.source.syslog",
        writer: |_, _| Box::new(Syslog(free_addresses(1).expect("a free port")[0], None)),
        keeps_lines: false,
        cannot: &[(
            "reboot",
            "Syslog has no acknowledgements: a crash loses the messages that were not in the WAL yet.",
        )],
        limits: &[
            ("restart", SENDER_REPEATS),
            (
                "full WAL",
                "Over TCP. Datagrams are lost when the kernel's buffer is full.",
            ),
        ],
    },
    Source {
        name: "loki.source.api",
        writer: |_, _| Box::new(Push(free_addresses(1).expect("a free port")[0])),
        keeps_lines: false,
        cannot: &[("parts", ONE_REQUEST), ("multiline", ONE_REQUEST)],
        limits: &[
            ("restart", SENDER_REPEATS),
            ("reboot", SENDER_REPEATS),
            (
                "equal lines",
                "With `use_incoming_timestamp`, an equal line with an equal time is a repetition, as in Loki.",
            ),
        ],
    },
];

const ONE_REQUEST: &str =
    "The answer says that all lines are in the WAL, so only lines of one request are joined.";

/// A program that writes a log.
pub(super) trait Writer: Send {
    /// Returns the block of the source, as it is now.
    fn configuration(&self) -> String;

    /// Writes lines at once, with this time if the protocol has one.
    fn write(&mut self, lines: &[&[u8]], time_ns: i64);

    fn write_line(&mut self, line: &str, time_ns: i64) {
        self.write(&[line.as_bytes()], time_ns);
    }

    /// Writes a last line, if possible without its line end, and ends.
    fn end_with(&mut self, line: &str) {
        self.write_line(line, now_ns());
    }

    /// Writes one line in the parts of the protocol.
    fn write_parts(&mut self, _parts: &[&[u8]]) {
        panic!("the protocol has no parts");
    }

    /// Writes a line, if possible without the header that the protocol asks for.
    fn write_unframed(&mut self, line: &[u8]) {
        self.write(&[line], now_ns());
    }

    /// Has the log deleted as soon as the writer ends, like that of a container with `--rm`.
    fn make_temporary(&mut self) {}

    /// Deletes the lines so far.
    fn rotate(&mut self) {}

    /// Returns a line that has arrived without the fields that the source has added.
    fn written<'l>(&self, line: &'l str) -> &'l str {
        line
    }

    /// Begins the next boot of the machine.
    fn reboot(&mut self) {}
}

/// A log file. With operators, `otelcol.receiver.filelog` reads it.
struct File {
    path: PathBuf,
    operators: Option<&'static str>,
}

/// Returns the operators that do the work of these stages.
fn operators(stages: &str) -> &'static str {
    if stages.contains("stage.cri") {
        r#"{type = "container", add_metadata_from_filepath = false}"#
    } else if stages.contains("^ERROR") {
        r#"{type = "recombine", combine_field = "body", is_last_entry = "body == 'at b'", force_flush_period = "1m"}"#
    } else {
        ""
    }
}

impl File {
    fn append(&self, bytes: &[u8]) {
        let mut file = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&self.path)
            .expect("writable");
        file.write_all(bytes).expect("writable");
    }
}

impl Writer for File {
    fn configuration(&self) -> String {
        self.append(b"");
        let path = &self.path;
        let Some(operators) = self.operators else {
            return format!(
                "loki.source.file \"s\" {{\ntargets = [{{__path__ = {path:?}}}]\n{FORWARD}\n}}"
            );
        };
        format!(
            r#"otelcol.receiver.filelog "s" {{
                include    = [{path:?}]
                start_at   = "beginning"
                attributes = {{"loki.format" = "raw"}}
                operators  = [{operators}]
                output {{
                    logs = [otelcol.exporter.loki.e.input]
                }}
            }}
            otelcol.exporter.loki "e" {{
                {FORWARD}
            }}"#
        )
    }

    fn write(&mut self, lines: &[&[u8]], _: i64) {
        self.append(&[lines.join(&b'\n'), vec![b'\n']].concat());
    }

    fn end_with(&mut self, line: &str) {
        self.append(line.as_bytes());
        if self.operators.is_none() {
            std::fs::rename(&self.path, self.path.with_extension("log.1")).expect("writable");
            self.append(b"next\n");
        }
    }

    fn write_parts(&mut self, parts: &[&[u8]]) {
        let line = |(index, part): (usize, &&[u8])| {
            let tag = if index + 1 < parts.len() { 'P' } else { 'F' };
            [
                format!("{} stdout {tag} ", stamp(now_ns())).as_bytes(),
                part,
                b"\n",
            ]
            .concat()
        };
        self.append(&parts.iter().enumerate().flat_map(line).collect::<Vec<u8>>());
    }
}

/// A real journal, which `systemd-journal-remote` writes.
struct Journal {
    folder: PathBuf,
    boot: u32,
    entries: u64,
}

impl Journal {
    fn new(folder: &Path) -> Self {
        let mut journal = Journal {
            folder: folder.join("journal"),
            boot: 1,
            entries: 0,
        };
        std::fs::create_dir(&journal.folder).expect("writable");
        journal.write(&[], 0);
        journal
    }
}

impl Writer for Journal {
    fn configuration(&self) -> String {
        format!(
            "loki.source.journal \"s\" {{\npath = {:?}\nmax_age = \"1000h\"\n{FORWARD}\n}}",
            self.folder
        )
    }

    fn write(&mut self, lines: &[&[u8]], time_ns: i64) {
        let mut writer = Command::new("/lib/systemd/systemd-journal-remote");
        writer
            .arg("--output")
            .arg(self.folder.join("test.journal"))
            .arg("-");
        let mut writer = writer
            .stdin(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("it is installed");
        let mut input = writer.stdin.take().expect("a pipe");
        for line in lines {
            self.entries += 1;
            let (time_us, number, boot) = (time_ns / 1000, self.entries, self.boot);
            let head = format!(
                "__REALTIME_TIMESTAMP={time_us}\n__MONOTONIC_TIMESTAMP={number}\n_BOOT_ID={boot:032}\nN={number}\nMESSAGE\n"
            );
            input
                .write_all(
                    &[
                        head.as_bytes(),
                        &(line.len() as u64).to_le_bytes(),
                        line,
                        b"\n\n",
                    ]
                    .concat(),
                )
                .expect("it reads");
        }
        drop(input);
        assert!(writer.wait().expect("a child").success());
    }

    fn rotate(&mut self) {
        std::fs::remove_file(self.folder.join("test.journal")).expect("writable");
    }

    fn reboot(&mut self) {
        self.boot += 1;
    }
}

/// Connects as soon as the agent listens.
fn connect(address: SocketAddr) -> TcpStream {
    let mut stream = None;
    until("the source listens", [], || {
        stream = TcpStream::connect(address).ok();
        stream.is_some()
    });
    stream.expect("it has connected")
}

/// A sender of syslog over TCP, with its connection.
struct Syslog(SocketAddr, Option<TcpStream>);

impl Syslog {
    fn send(&mut self, bytes: &[u8]) {
        // Like rsyslog, this looks whether the connection has ended before it sends.
        self.1.take_if(|stream| {
            stream.set_nonblocking(true).expect("a socket");
            let is_open = stream
                .peek(&mut [0])
                .is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock);
            stream.set_nonblocking(false).is_err() || !is_open
        });
        self.1
            .get_or_insert_with(|| connect(self.0))
            .write_all(bytes)
            .expect("the agent reads");
    }
}

fn header(time_ns: i64) -> Vec<u8> {
    format!("<14>1 {} host app - - - ", stamp(time_ns)).into()
}

impl Writer for Syslog {
    fn configuration(&self) -> String {
        let listener = format!(
            "address = \"{}\"\nuse_incoming_timestamp = true\nmax_message_length = 1000000",
            self.0
        );
        format!("loki.source.syslog \"s\" {{\nlistener {{\n{listener}\n}}\n{FORWARD}\n}}")
    }

    fn write(&mut self, lines: &[&[u8]], time_ns: i64) {
        self.send(
            &lines
                .iter()
                .flat_map(|line| [&header(time_ns), *line, b"\n"].concat())
                .collect::<Vec<u8>>(),
        );
    }

    fn end_with(&mut self, line: &str) {
        self.send(&[&header(now_ns()), line.as_bytes()].concat());
        self.1 = None;
    }

    fn write_parts(&mut self, parts: &[&[u8]]) {
        // The first message shows that the sender has separators.
        self.write_line("first", now_ns());
        self.send(&header(now_ns()));
        for part in parts.iter().chain([&b"\n".as_slice()]) {
            std::thread::sleep(Duration::from_millis(150));
            self.send(part);
        }
    }

    fn write_unframed(&mut self, line: &[u8]) {
        self.send(&[line, b"\n"].concat());
    }
}

/// A client of Loki's push API, which repeats a request until it is accepted.
struct Push(SocketAddr);

impl Writer for Push {
    fn configuration(&self) -> String {
        let http = format!(
            "listen_address = \"{}\"\nlisten_port = {}",
            self.0.ip(),
            self.0.port()
        );
        format!("loki.source.api \"s\" {{\nhttp {{\n{http}\n}}\n{FORWARD}\n}}")
    }

    fn write(&mut self, lines: &[&[u8]], time_ns: i64) {
        let value = |line: &&[u8]| [format!("[\"{time_ns}\",\"").as_bytes(), line, b"\"]"].concat();
        let values = lines.iter().map(value).collect::<Vec<_>>().join(&b',');
        let body = [br#"{"streams":[{"values":["#.as_slice(), &values, b"]}]}"].concat();
        let head = format!(
            "POST /loki/api/v1/push HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        until("the push is accepted", [], || {
            let (mut stream, mut answer) = (connect(self.0), String::new());
            let sent = stream.write_all(&[head.as_bytes(), &body].concat());
            sent.and_then(|()| stream.read_to_string(&mut answer))
                .is_ok()
                && answer.starts_with("HTTP/1.0 204")
        });
    }
}
