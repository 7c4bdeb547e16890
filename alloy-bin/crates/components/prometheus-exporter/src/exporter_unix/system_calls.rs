//! The system calls that neither `rustix` nor `nix` wraps: `adjtimex(2)` for the clock, and `SIOCETHTOOL` for the
//! drivers of network devices. This is the only unsafe code of the crate.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::libc;
use rustix::net::{AddressFamily, SocketFlags, SocketType, socket_with};

/// The requests of `linux/ethtool.h`, which only read, and the set of strings that names the counters.
const GET_SETTINGS: u32 = 0x01;
const GET_DRIVER: u32 = 0x03;
const GET_STRINGS: u32 = 0x1b;
const GET_COUNTERS: u32 = 0x1d;
const COUNTER_NAMES: u32 = 1;
/// The size of every text in an answer.
const TEXT_BYTES: usize = 32;
/// The size of `ethtool_drvinfo`, the largest answer without a list, and the place of its `n_stats`.
const FIXED_BYTES: usize = 196;
const COUNTERS_AT: usize = 180;
/// The room for counters in an answer, 4 MiB of names. Drivers with hundreds of queues have some ten thousand.
const COUNTERS_MAX: usize = 1 << 17;

/// Returns the clock's state, such as `TIME_ERROR`, and its parameters.
pub(super) fn read_clock() -> io::Result<(libc::c_int, libc::timex)> {
    // SAFETY: `timex` consists of integers, for which zero is a valid value.
    let mut clock: libc::timex = unsafe { std::mem::zeroed() };
    // SAFETY: The call needs a valid `timex` that it may write to, and does not keep the pointer. `modes` is zero, so
    // the kernel only reports: the clock is not adjusted even if the agent has the right to do so.
    let state = unsafe { libc::adjtimex(&raw mut clock) };
    if state < 0 {
        Err(io::Error::last_os_error())
    } else {
        Ok((state, clock))
    }
}

/// The driver of a network device in the agent's network namespace.
pub(super) struct Driver<'a> {
    socket: OwnedFd,
    device: &'a str,
}

/// The link modes of a device, as bits.
pub(super) struct Link {
    pub(super) supported: u32,
    pub(super) advertised: u32,
    pub(super) negotiates: bool,
}

impl<'a> Driver<'a> {
    pub(super) fn of(device: &'a str) -> io::Result<Self> {
        let socket = socket_with(
            AddressFamily::INET,
            SocketType::DGRAM,
            SocketFlags::CLOEXEC,
            None,
        )?;
        Ok(Driver { socket, device })
    }

    pub(super) fn link(&self) -> io::Result<Link> {
        let answer = self.ask(GET_SETTINGS)?;
        Ok(Link {
            supported: number(&answer, 4),
            advertised: number(&answer, 8),
            negotiates: answer[18] != 0,
        })
    }

    /// Returns the texts that describe the driver, with their names.
    pub(super) fn description(&self) -> io::Result<Vec<(&'static str, String)>> {
        let names = [
            "driver",
            "version",
            "firmware_version",
            "bus_info",
            "expansion_rom_version",
        ];
        let answer = self.ask(GET_DRIVER)?;
        let texts = answer[4..].chunks(TEXT_BYTES).map(text);
        Ok(names.into_iter().zip(texts).collect())
    }

    pub(super) fn counters(&self) -> io::Result<Vec<(String, u64)>> {
        let count = number(&self.ask(GET_DRIVER)?, COUNTERS_AT);
        if count == 0 || count as usize > COUNTERS_MAX / 4 {
            return Ok(Vec::new());
        }
        let (names, values) = (self.ask(GET_STRINGS)?, self.ask(GET_COUNTERS)?);
        if number(&names, 8) != count || number(&values, 4) != count {
            return Err(io::Error::other("the counters have changed"));
        }
        let names = names[12..].chunks(TEXT_BYTES).map(text);
        let values = values[8..]
            .as_chunks()
            .0
            .iter()
            .copied()
            .map(u64::from_ne_bytes);
        Ok(names.zip(values).take(count as usize).collect())
    }

    /// Sends one of the four requests, and returns the struct that the kernel has filled.
    fn ask(&self, command: u32) -> io::Result<Vec<u8>> {
        let item_bytes = match command {
            GET_STRINGS => TEXT_BYTES,
            GET_COUNTERS => size_of::<u64>(),
            _ => 0,
        };
        let mut data = vec![0_u8; FIXED_BYTES + item_bytes * COUNTERS_MAX];
        data[..4].copy_from_slice(&command.to_ne_bytes());
        if command == GET_STRINGS {
            data[4..8].copy_from_slice(&COUNTER_NAMES.to_ne_bytes());
        }
        // SAFETY: `ifreq` consists of integers and a raw pointer, for which zero is a valid value.
        let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
        // The last byte of the name stays zero.
        for (place, byte) in request.ifr_name[..libc::IFNAMSIZ - 1]
            .iter_mut()
            .zip(self.device.bytes())
        {
            *place = byte as libc::c_char;
        }
        request.ifr_ifru.ifru_data = data.as_mut_ptr().cast();
        // SAFETY: The kernel reads `request`, writes its answer to `data`, and keeps neither pointer. It does not know
        // the size of `data`, and writes a list with one item for each counter. `counters` has just seen at most a
        // quarter of `COUNTERS_MAX`, so only a driver that multiplies its counters in between could exceed it.
        let result = unsafe {
            libc::ioctl(
                self.socket.as_raw_fd(),
                libc::SIOCETHTOOL as _,
                &raw mut request,
            )
        };
        if result < 0 {
            Err(io::Error::last_os_error())
        } else {
            Ok(data)
        }
    }
}

fn number(answer: &[u8], at: usize) -> u32 {
    answer[at..]
        .first_chunk()
        .map_or(0, |bytes| u32::from_ne_bytes(*bytes))
}

fn text(bytes: &[u8]) -> String {
    let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    String::from_utf8_lossy(text).into_owned()
}
