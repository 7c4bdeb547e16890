//! The file `sums` of a component, with the state of each target for a restart.
//!
//! ```text
//! "ALLOYSUM" | version u8 = 1 | (key u64 | length u32 | state) ... | CRC-32 u32 of all before
//! ```
//! Numbers are little-endian. IMPORTANT: only a stop saves values, and the next start removes them before it writes a sum.
//! Otherwise a start after a crash would add the same increases again.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::Path;

use bytes::{Buf as _, BufMut as _};

const NAME: &str = "sums";
const HEAD: &[u8] = b"ALLOYSUM\x01";

/// Encoded states by the keys of their targets.
pub(crate) type States = BTreeMap<u64, Vec<u8>>;

/// Reads the file in a component's folder. A missing one has no states.
pub(crate) fn read(folder: &Path) -> io::Result<States> {
    match std::fs::read(folder.join(NAME)) {
        Ok(bytes) => {
            decode(&bytes).ok_or_else(|| io::Error::other("it is damaged, or of a later version"))
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(States::new()),
        Err(error) => Err(error),
    }
}

/// Replaces the file. It is removed if there are no states, or if they cannot be written.
pub(crate) fn write(folder: &Path, states: &States) -> io::Result<()> {
    let path = folder.join(NAME);
    let mut written = Ok(());
    if !states.is_empty() {
        written = alloy_system::storage::replace(&path, |file| file.write_all(&encode(states)));
    }
    if (states.is_empty() || written.is_err()) && path.exists() {
        std::fs::remove_file(path)?;
    }
    written
}

fn encode(states: &States) -> Vec<u8> {
    let mut out = HEAD.to_vec();
    for (key, state) in states {
        out.put_u64_le(*key);
        out.put_u32_le(state.len() as u32);
        out.put_slice(state);
    }
    out.put_u32_le(crc32fast::hash(&out));
    out
}

fn decode(bytes: &[u8]) -> Option<States> {
    let (content, checksum) = bytes.split_last_chunk()?;
    if crc32fast::hash(content) != u32::from_le_bytes(*checksum) {
        return None;
    }
    let (mut rest, mut states) = (content.strip_prefix(HEAD)?, States::new());
    while !rest.is_empty() {
        let key = rest.try_get_u64_le().ok()?;
        let length = rest.try_get_u32_le().ok()? as usize;
        states.insert(key, rest.split_off(..length)?.to_vec());
    }
    Some(states)
}
