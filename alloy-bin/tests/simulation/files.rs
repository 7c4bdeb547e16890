//! [`Files`]: the log files with their numbered lines, and the endpoint for them. Like Loki, it shows a line once for each of
//! its timestamps.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, FileTimes};
use std::io::Write as _;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use alloy_cluster::Key;
use alloy_testing::messages::PushRequest;
use prost::Message as _;

use crate::evidence::Stream;
use crate::http::Answer;
use crate::promise::history::{Item, KEYS, Ms, REPLAYED, ROW_MS, Step, TARGETS};
use crate::promise::schedule::Kind;
use crate::wire::{BIRTH_SHIFT_S, EPOCH_MS};
use crate::world::{Event, Host, World, offset_ms};

/// The keys of the shared files. Those of local files begin at `KEYS`.
pub(crate) const SHARED_FILES: Range<Key> = TARGETS..REPLAYED;
/// A path decides about the owner of its file, so these are the same in each simulation.
pub(crate) const SHARED_GLOB: &str = "/proc/self/cwd/shared/*.log";
pub(crate) const LOCAL_GLOB: &str = "/proc/self/cwd/*.log";

pub(crate) struct Files {
    shared: PathBuf,
    /// The next line of the file on each machine.
    local: BTreeMap<Host, Item>,
    next_local_key: Key,
    rotations: u64,
    stored: BTreeSet<(Stream, Item, i64, i32)>,
}

impl Files {
    pub(crate) fn new(root: &Path) -> Files {
        let shared = root.join("shared");
        fs::create_dir(&shared).unwrap();
        Files {
            shared,
            local: BTreeMap::new(),
            next_local_key: KEYS,
            rotations: 0,
            stored: BTreeSet::new(),
        }
    }

    /// Returns the machine of a local file.
    pub(crate) fn host_of(&self, key: Key) -> Option<Host> {
        let (host, _) = self.local.iter().find(|(_, next)| next.key == key)?;
        Some(*host)
    }

    fn shared_path(&self, key: Key) -> PathBuf {
        self.shared.join(format!("{key}.log"))
    }
}

impl World {
    pub(crate) fn start_files(&mut self) {
        for key in SHARED_FILES {
            write_at_time(&self.files.shared_path(key), "", 0);
            self.after(offset_ms(key), Event::WriteLine(key));
        }
    }

    /// Appends the line of a shared file that is due. The local files get theirs together with the first of these.
    pub(crate) fn write_line(&mut self, key: Key) {
        let item = Item::latest(key, self.now).unwrap();
        write_at_time(&self.files.shared_path(key), &line(item), self.now);
        for stream in [Stream::SharedLines, Stream::MirroredLines] {
            if self.evidence.has(stream) {
                self.note_line(stream, item, 0);
            }
        }
        for host in self.running() {
            if key == SHARED_FILES.start {
                self.write_local_line(host);
            }
            self.step(host);
        }
        self.after(ROW_MS, Event::WriteLine(key));
    }

    /// Rotates all files as logrotate does: by a rename, or the local ones by `copytruncate`.
    pub(crate) fn rotate_files(&mut self, choice: u64) {
        if !self.evidence.has(Stream::SharedLines) {
            return;
        }
        self.files.rotations += 1;
        for key in SHARED_FILES {
            let path = self.files.shared_path(key);
            fs::rename(&path, shift_rotated(&path, self.files.rotations)).unwrap();
            write_at_time(&path, "", self.now);
        }
        for (host, item) in &self.files.local {
            let path = local_path(&self.machines[*host].folder, item.key);
            let rotated = shift_rotated(&path, self.files.rotations);
            if choice.is_multiple_of(2) {
                fs::rename(&path, rotated).unwrap();
            } else {
                write_at_time(&rotated, &fs::read_to_string(&path).unwrap(), self.now);
                File::options()
                    .write(true)
                    .open(&path)
                    .unwrap()
                    .set_len(0)
                    .unwrap();
            }
            write_at_time(&path, "", self.now);
        }
        if !choice.is_multiple_of(2) {
            let truncated = Vec::from_iter(self.files.local.values().copied());
            truncated
                .into_iter()
                .for_each(|next| self.note_truncation(next));
        }
        self.running().into_iter().for_each(|host| self.step(host));
    }

    /// Removes the files that were on a lost volume.
    pub(crate) fn remove_local_file(&mut self, host: Host) {
        if let Some(item) = self.files.local.remove(&host) {
            fs::remove_file(local_path(&self.machines[host].folder, item.key)).unwrap();
        }
    }

    pub(crate) fn receive_lines(&mut self, stream: Stream, step: Step, body: &[u8]) -> Answer {
        let bytes = snap::raw::Decoder::new().decompress_vec(body).unwrap();
        let streams = PushRequest::decode(&bytes[..]).unwrap().streams;
        let mut lines = Vec::new();
        for entry in streams.into_iter().flat_map(|stream| stream.entries) {
            let words: Vec<&str> = entry.line.split(' ').collect();
            let item = Item {
                key: words[1].parse().unwrap(),
                number: words[3].parse().unwrap(),
            };
            let time = entry.timestamp.unwrap();
            lines.push((item, time.seconds, time.nanos));
        }
        let has_failing_stream = lines
            .iter()
            .any(|(item, ..)| item.key == SHARED_FILES.start);
        let fails = self.is_current(Kind::DeadShard) || self.is_current(Kind::FailingStream);
        if has_failing_stream && !stream.is_mirror() && fails {
            return Answer::text(500, "internal error");
        }
        for (item, seconds, nanos) in lines {
            self.trace(format_args!(
                "  {item:?}, read at {}",
                seconds * 1000 + i64::from(nanos) / 1_000_000 - EPOCH_MS as i64
            ));
            if self.files.stored.insert((stream, item, seconds, nanos)) {
                self.evidence.note_stored_line(stream, item, step);
            }
        }
        Answer::text(204, "")
    }

    fn write_local_line(&mut self, host: Host) {
        let machine = &self.machines[host];
        let Some(member) = machine.member.as_ref().filter(|member| member.is_ready) else {
            return;
        };
        let Some(next) = self.files.local.get_mut(&host) else {
            // The file begins empty, so that the glob finds it before a line can be rotated away.
            self.files.next_local_key += 1;
            let key = self.files.next_local_key;
            self.files.local.insert(host, Item { key, number: 0 });
            return write_at_time(&local_path(&machine.folder, key), "", self.now);
        };
        let item = *next;
        next.number += 1;
        write_at_time(
            &local_path(&machine.folder, item.key),
            &line(item),
            self.now,
        );
        self.note_line(Stream::LocalLines, item, member.process);
    }

    fn note_line(&mut self, stream: Stream, item: Item, by: usize) {
        if self.now <= self.evidence.sources_end() {
            self.evidence
                .run(stream)
                .history
                .accept(item, Step { at: self.now, by });
        } else {
            self.evidence.unjudged_lines.insert(item);
        }
    }
}

/// Appends to a file, and gives it the times of the simulation.
pub(crate) fn write_at_time(path: &Path, text: &str, now: Ms) {
    let time = UNIX_EPOCH + Duration::from_millis(EPOCH_MS + now);
    let mut times = FileTimes::new().set_modified(time);
    if !path.exists() {
        times = times.set_accessed(time + Duration::from_secs(BIRTH_SHIFT_S));
    }
    let mut file = File::options()
        .create(true)
        .append(true)
        .open(path)
        .unwrap();
    file.write_all(text.as_bytes()).unwrap();
    file.set_times(times).unwrap();
}

fn line(Item { key, number }: Item) -> String {
    format!("file {key} line {number} of a program that writes one every two seconds\n")
}

fn local_path(folder: &Path, key: Key) -> PathBuf {
    folder.join(format!("local-{key}.log"))
}

/// Gives the rotated files of a path higher numbers, and returns the name that becomes free.
fn shift_rotated(path: &Path, rotations: u64) -> PathBuf {
    for age in (1..rotations).rev() {
        let older = path.with_added_extension(age.to_string());
        if older.exists() {
            fs::rename(older, path.with_added_extension((age + 1).to_string())).unwrap();
        }
    }
    path.with_added_extension("1")
}
