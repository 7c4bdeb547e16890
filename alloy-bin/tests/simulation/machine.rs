//! [`Machine`]: a name, an address and a folder, with the process that runs there.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use crate::agent::Agent;
use crate::configuration::Configuration;
use crate::files::write_at_time;
use crate::network::Direction;
use crate::promise::history::{Ms, Process};
use crate::wire::{Packet, PacketKind};
use crate::world::Host;

/// The bytes at the beginning of a segment that describe it. Damage hits a record behind them.
const SEGMENT_HEADER_BYTES: usize = 128;

pub(crate) struct Machine {
    pub(crate) name: String,
    pub(crate) address: Ipv4Addr,
    pub(crate) folder: PathBuf,
    /// True if the kernel answers packets.
    pub(crate) has_power: bool,
    pub(crate) clock_offset_ms: i64,
    pub(crate) member: Option<Member>,
    /// The machine that starts when this one's process has left, and the time before which it does not.
    pub(crate) successor: Option<(Host, Ms)>,
    /// The last time at which a process has run here.
    pub(crate) last_run: Option<Ms>,
    /// The machines for which its last process may have waited at the last look, and for how long its processes have done so.
    pub(crate) awaited: Vec<(Host, Ms)>,
    boots: u64,
}

/// A running agent.
pub(crate) struct Member {
    pub(crate) agent: Agent,
    pub(crate) process: Process,
    pub(crate) started: Ms,
    pub(crate) is_ready: bool,
    pub(crate) is_stalled: bool,
    pub(crate) leaving_since: Option<Ms>,
    /// The packets and the signals that wait for the next step.
    pub(crate) inbox: Vec<Packet>,
    pub(crate) signals: BTreeSet<i32>,
    pub(crate) wake_at: Ms,
    /// The connections that the kernel closes when the process ends.
    pub(crate) connections: BTreeSet<Direction>,
}

impl Machine {
    pub(crate) fn new(root: &Path, host: Host, address: Ipv4Addr) -> Machine {
        let name = format!("m{host}");
        let folder = root.join(&name);
        fs::create_dir(&folder).unwrap();
        std::os::unix::fs::symlink("../shared", folder.join("shared")).unwrap();
        Machine {
            name,
            address,
            folder,
            has_power: false,
            clock_offset_ms: 0,
            member: None,
            successor: None,
            last_run: None,
            awaited: Vec::new(),
            boots: 0,
        }
    }

    pub(crate) fn configure(&self, configuration: &Configuration, now: Ms) {
        self.replace_file("config.alloy", &configuration.text(), now);
    }

    /// Gives a file in the machine's folder its whole text at once.
    pub(crate) fn replace_file(&self, name: &str, text: &str, now: Ms) {
        let (draft, path) = (self.folder.join("draft"), self.folder.join(name));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        write_at_time(&draft, text, now);
        fs::rename(draft, path).unwrap();
    }

    pub(crate) fn start(
        &mut self,
        configuration: &Configuration,
        process: Process,
        seed: u64,
        now: Ms,
    ) {
        self.configure(configuration, now);
        if !self.has_power {
            self.has_power = true;
            self.boots += 1;
            let id = format!("{:08x}-0000-4000-8000-000000000000\n", self.boots);
            fs::write(self.folder.join("boot_id"), id).unwrap();
        }
        self.member = Some(Member {
            agent: Agent::start(self, configuration, seed),
            process,
            started: now,
            is_ready: false,
            is_stalled: false,
            leaving_since: None,
            inbox: Vec::new(),
            signals: BTreeSet::new(),
            wake_at: now,
            connections: BTreeSet::new(),
        });
    }

    pub(crate) fn lose_volume(&self) {
        fs::remove_dir_all(self.folder.join("volume")).unwrap();
    }

    /// Changes one bit in the records of a segment.
    pub(crate) fn damage(&self, choice: u64) {
        let mut segments = BTreeMap::new();
        read_segments(&self.folder.join("volume"), &mut segments);
        let index = choice as usize % segments.len().max(1);
        if let Some((path, mut bytes)) = segments.into_iter().nth(index) {
            let used = written_bytes(&bytes) - SEGMENT_HEADER_BYTES;
            bytes[SEGMENT_HEADER_BYTES + choice as usize % used] ^= 1;
            fs::write(path, bytes).unwrap();
        }
    }
}

impl Member {
    /// Returns true if the process works and is not about to end.
    pub(crate) fn is_running(&self) -> bool {
        !self.is_stalled && self.leaving_since.is_none()
    }

    pub(crate) fn note_sent(&mut self, packet: &Packet) {
        let direction = (packet.from, packet.to);
        match packet.kind {
            PacketKind::Syn | PacketKind::SynAck => _ = self.connections.insert(direction),
            PacketKind::Fin | PacketKind::Reset => _ = self.connections.remove(&direction),
            PacketKind::Data | PacketKind::Datagram => {}
        }
    }
}

fn read_segments(folder: &Path, segments: &mut BTreeMap<PathBuf, Vec<u8>>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            read_segments(&path, segments);
        } else if path.extension().is_some_and(|extension| extension == "wal") {
            let bytes = fs::read(&path).unwrap();
            if written_bytes(&bytes) > SEGMENT_HEADER_BYTES {
                segments.insert(path, bytes);
            }
        }
    }
}

/// Returns the length of a segment without the zeros that are allocated ahead.
fn written_bytes(segment: &[u8]) -> usize {
    segment.iter().rposition(|byte| *byte != 0).unwrap_or(0)
}
