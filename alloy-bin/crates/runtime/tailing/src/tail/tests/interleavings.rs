//! A program writes and rotates its file between any two of the tail's accesses to the disk, and the agent is killed
//! at any step. Every line has to arrive, in order and with one timestamp.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::fs::File;
use std::rc::Rc;
use std::time::SystemTime;

use proptest::prelude::*;

use super::*;
use crate::content::COPY_MAX;
use crate::disk::hook;

/// An action of the program or of its rotation.
#[derive(Debug, Clone, Copy)]
enum Action {
    /// Writes a line with this many further bytes in two parts. The first part has at most `first` bytes.
    Line {
        padding: usize,
        first: usize,
    },
    /// With `late_line`, the program writes once more before it opens the new file.
    Rename {
        late_line: bool,
        compress: Compress,
    },
    CopyAndTruncate {
        compress: Compress,
    },
}

/// The file that is compressed after a rotation.
#[derive(Debug, Clone, Copy)]
enum Compress {
    None,
    Newest,
    SecondNewest,
}

/// One system call of an action.
#[derive(Debug, Clone)]
enum Call {
    /// Appends to the file that the program has open.
    Write(Vec<u8>),
    Reopen,
    Truncate,
    Append(String, Vec<u8>),
    Rename(String, String),
    Remove(String),
}

/// The calls of a list of actions, and the lines that they write.
#[derive(Default)]
struct Script {
    calls: VecDeque<Call>,
    lines: Vec<String>,
    /// The content of `app.log`.
    content: Vec<u8>,
    /// The content of each rotated file, or `None` if it is compressed. The newest one is first.
    rotated: VecDeque<Option<Vec<u8>>>,
    /// True if rotated files keep a name with a date, instead of counting up from `app.log.1`.
    has_dates: bool,
}

impl Script {
    fn add(&mut self, action: Action) {
        let compress = match action {
            Action::Line { padding, first } => return self.add_line(padding, first),
            Action::Rename {
                late_line,
                compress,
            } => {
                let name = self.shift();
                self.calls.push_back(Call::Rename("app.log".into(), name));
                self.calls
                    .push_back(Call::Append("app.log".into(), Vec::new()));
                if late_line {
                    self.add_line(0, 0);
                }
                self.calls.push_back(Call::Reopen);
                compress
            }
            Action::CopyAndTruncate { compress } => {
                let name = self.shift();
                self.add_file(&name, &self.content.clone());
                self.calls.push_back(Call::Truncate);
                compress
            }
        };
        self.rotated[0] = Some(std::mem::take(&mut self.content));
        let index = match compress {
            Compress::None => return,
            Compress::Newest => 0,
            Compress::SecondNewest => 1,
        };
        if let Some(content) = self.rotated.get_mut(index).and_then(Option::take) {
            let name = self.name(index);
            self.add_file(
                &format!("{name}.zst"),
                &zstd::encode_all(&content[..], 1).unwrap(),
            );
            self.calls.push_back(Call::Remove(name));
        }
    }

    fn add_line(&mut self, padding: usize, first: usize) {
        let line = format!("line {}{}", self.lines.len(), ".".repeat(padding));
        let text = format!("{line}\n").into_bytes();
        let (head, tail) = text.split_at(first.min(text.len()));
        let parts = [head, tail].into_iter().filter(|part| !part.is_empty());
        self.calls
            .extend(parts.map(|part| Call::Write(part.to_vec())));
        self.content.extend(text);
        self.lines.push(line);
    }

    /// Creates an empty file, and fills it in two steps.
    fn add_file(&mut self, name: &str, content: &[u8]) {
        let (head, tail) = content.split_at(content.len() / 2);
        self.calls
            .extend([&[], head, tail].map(|part| Call::Append(name.into(), part.to_vec())));
    }

    /// Makes room for one more rotated file, and returns its name.
    fn shift(&mut self) -> String {
        self.rotated.push_front(None);
        for index in (1..self.rotated.len()).rev().filter(|_| !self.has_dates) {
            let suffix = if self.rotated[index].is_some() {
                ""
            } else {
                ".zst"
            };
            self.calls.push_back(Call::Rename(
                self.name(index - 1) + suffix,
                self.name(index) + suffix,
            ));
        }
        self.name(0)
    }

    fn name(&self, index: usize) -> String {
        match self.has_dates {
            true => format!("app.log.20260101-1200{:02}", self.rotated.len() - index),
            false => format!("app.log.{}", index + 1),
        }
    }
}

/// Makes the calls of a script.
struct Program {
    folder: PathBuf,
    file: File,
    calls: VecDeque<Call>,
    /// The number of calls before each access to the disk. The list repeats.
    pace: VecDeque<usize>,
}

impl Program {
    fn handle_access(&mut self) {
        self.pace.rotate_left(1);
        (0..self.pace[0]).for_each(|_| self.call());
    }

    fn call(&mut self) {
        let Some(call) = self.calls.pop_front() else {
            return;
        };
        match call {
            Call::Write(bytes) => write(&self.file, &bytes),
            Call::Reopen => self.file = open(&self.folder.join("app.log")),
            Call::Truncate => {
                self.file.set_len(0).unwrap();
                write(&self.file, b"");
            }
            Call::Append(name, bytes) => write(&open(&self.folder.join(name)), &bytes),
            Call::Rename(from, to) => {
                fs::rename(self.folder.join(from), self.folder.join(to)).unwrap()
            }
            Call::Remove(name) => fs::remove_file(self.folder.join(name)).unwrap(),
        }
    }
}

fn open(path: &Path) -> File {
    File::options()
        .create(true)
        .append(true)
        .open(path)
        .unwrap()
}

/// The kernel's own times are too coarse for calls that follow each other so closely.
fn write(mut file: &File, bytes: &[u8]) {
    file.write_all(bytes).unwrap();
    file.set_modified(SystemTime::now()).unwrap();
}

/// What happens to the agent after a step.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Fate {
    Runs,
    KilledBeforeDelivery,
    KilledAfterDelivery,
}

/// Follows the file until the program has ended. Returns the lines that Loki keeps.
fn follow(
    world: &mut World,
    program: &RefCell<Program>,
    fates: &[Fate],
    ask: Option<Ask<'_>>,
) -> Vec<String> {
    let (mut kept, mut quiet_steps) = (Vec::new(), 0);
    let mut fates = fates.iter().cycle();
    while quiet_steps < 30 {
        let has_ended = program.borrow().calls.is_empty();
        let fate = if has_ended {
            Fate::Runs
        } else {
            *fates.next().unwrap()
        };
        world.now += ROTATION_GRACE / 3;
        let now = world.now;
        match world.tail().step(now, alloy_system::now_ns(), ask) {
            Ok(Step::Batch(chunk)) if fate != Fate::KilledBeforeDelivery => {
                let lines = chunk
                    .lines
                    .iter()
                    .map(|line| String::from_utf8_lossy(line).into_owned());
                let new: Vec<_> = lines
                    .zip(chunk.base_ns..)
                    .filter(|line| !kept.contains(line))
                    .collect();
                kept.extend(new);
                if fate == Fate::Runs {
                    world.tail().handle_accepted(&chunk);
                }
                quiet_steps = 0;
            }
            _ => quiet_steps += usize::from(has_ended),
        }
        if fate != Fate::Runs {
            world.restart(|_| ());
        }
        program.borrow_mut().call();
    }
    kept.into_iter().map(|(line, _)| line).collect()
}

fn action() -> impl Strategy<Value = Action> {
    let padding = prop_oneof![Just(0), 0..600usize];
    let first = prop_oneof![3 => Just(0), 1 => 0..12usize];
    let compress =
        || prop::sample::select(&[Compress::None, Compress::Newest, Compress::SecondNewest]);
    prop_oneof![
        5 => (padding, first).prop_map(|(padding, first)| Action::Line { padding, first }),
        1 => (any::<bool>(), compress()).prop_map(|(late_line, compress)| Action::Rename { late_line, compress }),
        1 => compress().prop_map(|compress| Action::CopyAndTruncate { compress }),
    ]
}

fn fate() -> impl Strategy<Value = Fate> {
    prop_oneof![8 => Just(Fate::Runs), 1 => Just(Fate::KilledBeforeDelivery), 1 => Just(Fate::KilledAfterDelivery)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn every_line_arrives_once_however_the_program_and_the_tail_take_turns(
        actions in prop::collection::vec(action(), 0..30),
        pace in prop::collection::vec(prop_oneof![12 => Just(0), 2 => Just(1), 1 => 0..16usize], 1..60),
        fates in prop::collection::vec(fate(), 1..8),
        has_dates: bool,
        joins_lines: bool,
    ) {
        let began = std::time::Instant::now();
        let mut world = World::with("first\n");
        world.limits = Limits::new(1024, 1024);
        world.follow(Begin::Beginning);
        prop_assert_eq!(world.lines_now(), ["first"]);
        let mut script = Script { content: b"first\n".to_vec(), has_dates, ..Script::default() };
        actions.into_iter().for_each(|action| script.add(action));
        // The tail searches the folder only when the file at the path changes.
        script.add_line(0, 0);
        let (folder, file) = (world.folder.path().to_owned(), open(&world.path("app.log")));
        let program = Rc::new(RefCell::new(Program { folder, file, calls: script.calls, pace: pace.into() }));
        let hooked = Rc::clone(&program);
        hook::set(move || hooked.borrow_mut().handle_access());
        let last_line = |chunk: &Chunk| Some(Unfinished { from: chunk.lines.len() - 1, wait: ROTATION_GRACE });
        let lines = follow(&mut world, &program, &fates, joins_lines.then_some(&last_line));
        // On a machine that has stalled, a copy looks finished while it is being written.
        prop_assume!(began.elapsed() < COPY_MAX);
        let numbers = |lines: &[String]| lines.iter().map(|line| line.trim_end_matches('.')).collect::<Vec<_>>().join(", ");
        prop_assert!(lines == script.lines, "{} instead of {} lines", numbers(&lines), script.lines.len());
    }
}
