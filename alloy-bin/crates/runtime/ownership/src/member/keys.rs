//! The keys that encrypt the messages between members, read from a file that may change while the
//! agent runs.
//!
//! ```text
//! # The first key encrypts, all keys decrypt.
//! 2 9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08
//! 1 60303ae22b998861bce3b28f33eec1be758a213c86c93c076dbe9f558c11c752
//! ```
//!
//! To change the key without an interruption: add the new key as the last line on all nodes, then
//! move it to the first line on all nodes, then remove the old key. The word `plain` stands for
//! unencrypted messages: in the last line, they are accepted, too; in the first line, messages are
//! still sent unencrypted.

use std::net::SocketAddr;
use std::num::NonZeroU8;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Duration;

use alloy_cluster::KeyRing;
use anyhow::{Context, bail};

use super::local::LocalMember;
use alloy_config::decode_text;
use alloy_system::{Condition, Fault};

const UNUSABLE: Fault = Fault::warning(
    "Cluster keys unusable",
    "the cluster's keys stay as they were",
    "Correct the file of --cluster.keys-file. With this file, the agent would not start again.",
);

const LOST: Fault = Fault::error(
    "Cluster key lost",
    "the file with the cluster's key is gone",
    "Restore the file, on Kubernetes the Secret, with the key that it had. Members read it without a restart. To do without a key, \
     remove --cluster.optional-keys-file; in the chart, set alloy.clustering.keysSecret.generate=false.",
);

const OPEN_PORT: Fault = Fault::notice(
    "Cluster open to strangers",
    "everybody who reaches the port of the members can join, take targets and receive undelivered data",
    "Add a key as the guide \"Encrypt the traffic of a cluster\" says, unless a firewall protects the port.",
);

/// The interval at which the file is checked for changes. The file is short, and a new key is not urgent.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
/// The environment variable that can contain the keys instead of a file.
const VARIABLE: &str = "ALLOY_CLUSTER_KEYS";
const PLAIN: &str = "plain";
/// The empty file in the storage that says that the optional file was there once. Earlier versions know names that begin
/// with `cluster-members` as the agent's own.
const TRACE: &str = "cluster-members-had-keys";

/// The source of the keys, and its text at the last check.
pub(crate) struct Keys {
    path: Option<PathBuf>,
    text: String,
    /// The path of [`TRACE`], if the file is optional.
    trace: Option<PathBuf>,
    pub(crate) look_interval: Duration,
}

impl Keys {
    /// Reads the file or the environment variable. Without either, there are no keys.
    pub(crate) fn read(path: Option<&Path>) -> anyhow::Result<(Self, Option<KeyRing>)> {
        let text = match path {
            Some(path) => read(path)?,
            None => std::env::var(VARIABLE).unwrap_or_default(),
        };
        let from = path.map_or(VARIABLE.to_owned(), |path| path.display().to_string());
        let ring = parse(&text).with_context(|| format!("{from} (--cluster.keys-file)"))?;
        if path.is_some() && ring.is_none() {
            bail!("{from} (--cluster.keys-file) has no key");
        }
        Ok((
            Keys {
                path: path.map(Path::to_owned),
                text,
                trace: None,
                look_interval: LOOK_INTERVAL,
            },
            ring,
        ))
    }

    /// Follows a file that need not be there yet, unless another file has given the keys. Without an optional file, it
    /// forgets that there was one.
    pub(crate) fn set_optional(&mut self, optional: Option<&Path>, storage: &Path) {
        let trace = storage.join(TRACE);
        match optional {
            Some(path) if self.path.as_deref().is_none_or(|read| read == path) => {
                (self.path, self.trace) = (Some(path.to_owned()), Some(trace));
            }
            // Usually there is no such file.
            _ => drop(std::fs::remove_file(trace)),
        }
    }

    /// Passes new keys to the cluster whenever the file has changed. If the file is invalid, the
    /// old keys remain in use. `listen` is the address of the members' port.
    pub(crate) async fn follow(self, member: &LocalMember, listen: SocketAddr) {
        let Some(peers) = member.network() else {
            return;
        };
        let open_port = Condition::default();
        let note_opening = |text: &str| {
            let opening = opening(text, listen);
            peers.is_closed.store(opening.is_none(), Ordering::Relaxed);
            open_port.set(&OPEN_PORT, opening);
        };
        note_opening(&self.text);
        let Keys {
            path: Some(path),
            mut text,
            trace,
            look_interval,
        } = self
        else {
            return std::future::pending().await;
        };
        let (unusable, lost) = (Condition::default(), Condition::default());
        let mut pause = Duration::ZERO;
        loop {
            tokio::time::sleep(std::mem::replace(&mut pause, look_interval)).await;
            let found = tokio::task::spawn_blocking({
                let (path, trace) = (path.clone(), trace.clone());
                move || look(&path, trace.as_deref())
            });
            let Ok(found) = found.await else { return };
            let is_lost = matches!(found, Found::Lost);
            lost.set(&LOST, is_lost.then(|| loss(&path, &text)));
            let now = match found {
                Found::File(now) if now.as_ref().ok() != Some(&text) => now,
                _ => {
                    unusable.clear();
                    continue;
                }
            };
            match now.and_then(|now| Ok((parse(&now)?.context("it has no key")?, now))) {
                Ok((ring, now)) => {
                    peers.cluster.set_key_ring(Some(ring)).await;
                    text = now;
                    note_opening(&text);
                    unusable.clear();
                    tracing::info!(file = %path.display(), "the cluster's keys have changed");
                }
                Err(error) => {
                    unusable.raise(&UNUSABLE, format_args!("{}: {error:#}", path.display()))
                }
            }
        }
    }
}

/// The result of a look at the file of the keys.
enum Found {
    File(anyhow::Result<String>),
    /// The optional file has never been there.
    Nothing,
    /// The optional file was there, in this run or an earlier one.
    Lost,
}

/// Reads the file. If it is optional, `trace` keeps the fact that it was there. Blocks.
fn look(path: &Path, trace: Option<&Path>) -> Found {
    match trace {
        Some(trace) if matches!(path.try_exists(), Ok(false)) && trace.exists() => Found::Lost,
        Some(_) if matches!(path.try_exists(), Ok(false)) => Found::Nothing,
        Some(trace) if !trace.exists() => {
            // A storage that takes no file is reported elsewhere, and the next look tries again.
            let _ = alloy_system::storage::replace(trace, |_| Ok(()));
            Found::File(read(path))
        }
        _ => Found::File(read(path)),
    }
}

/// Returns what the loss of the file means for a member whose keys are `text`.
fn loss(path: &Path, text: &str) -> String {
    let effect = match lines(text).next() {
        Some(_) => {
            "this member keeps the key until it stops, and then has none or that of ALLOY_CLUSTER_KEYS"
        }
        None => {
            "this member runs without a key, so it accepts strangers, and cannot talk to members that have the key"
        }
    };
    format!("{}: {effect}", path.display())
}

/// Returns the reason why another machine can join without a key, if it can.
fn opening(text: &str, listen: SocketAddr) -> Option<String> {
    let reason = if lines(text).next().is_none() {
        "has no keys"
    } else if lines(text).any(|(_, line)| line == PLAIN) {
        "still takes unencrypted messages"
    } else {
        return None;
    };
    let is_local = listen.ip().to_canonical().is_loopback();
    (!is_local).then(|| format!("port {} {reason}", listen.port()))
}

fn read(path: &Path) -> anyhow::Result<String> {
    let file = || format!("cannot read {} (--cluster.keys-file)", path.display());
    let bytes = std::fs::read(path).with_context(file)?;
    Ok(decode_text(&bytes)
        .context("it is not UTF-8")
        .with_context(file)?
        .into_owned())
}

/// Parses the keys. Errors never contain a key.
fn parse(text: &str) -> anyhow::Result<Option<KeyRing>> {
    let mut ring: Option<KeyRing> = None;
    let mut plain_first = false;
    let mut plain_last = false;
    for (at, line) in lines(text) {
        if line == PLAIN {
            plain_first |= ring.is_none();
            plain_last |= ring.is_some();
            continue;
        }
        let (id, key) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        let id = id
            .parse::<NonZeroU8>()
            .ok()
            .with_context(|| format!("line {at}: no id from 1 to 255"))?;
        let key = key_of(key.trim())
            .with_context(|| format!("line {at}: the key has not 64 hexadecimal digits"))?;
        ring = Some(match ring {
            None => key_ring(id, key)?,
            Some(ring) => ring.opens(id, key),
        });
    }
    Ok(ring.map(|ring| match (plain_first, plain_last) {
        (true, _) => ring.still_plain(),
        (false, true) => ring.opens_plain(),
        (false, false) => ring,
    }))
}

/// Returns the lines that are not empty, with their numbers and without comments.
fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    text.lines()
        .enumerate()
        .map(|(at, line)| (at + 1, line.split('#').next().unwrap_or("").trim()))
        .filter(|(_, line)| !line.is_empty())
}

#[cfg(feature = "encryption")]
fn key_ring(id: NonZeroU8, key: [u8; 32]) -> anyhow::Result<KeyRing> {
    Ok(KeyRing::new(id, key))
}

#[cfg(not(feature = "encryption"))]
fn key_ring(_id: NonZeroU8, _key: [u8; 32]) -> anyhow::Result<KeyRing> {
    bail!("this build cannot encrypt: it was built without the feature \"encryption\"")
}

fn key_of(digits: &str) -> Option<[u8; 32]> {
    hex::FromHex::from_hex(digits).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &str = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";

    #[test]
    fn a_file_may_have_a_byte_order_mark_and_any_line_ends() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keys");
        std::fs::write(&path, format!("\u{feff}1 {KEY}\r\nplain\r\n")).unwrap();
        assert!(Keys::read(Some(&path)).unwrap().1.is_some());
    }

    #[test]
    fn a_port_is_open_beyond_loopback_until_all_messages_need_a_key() {
        let is_open = |text: &str, listen: &str| opening(text, listen.parse().unwrap()).is_some();
        assert!(is_open("", "0.0.0.0:1") && is_open("# none\n", "[::]:1"));
        assert!(is_open(&format!("1 {KEY}\nplain # for now"), "10.0.0.1:1"));
        assert!(!is_open(&format!("1 {KEY} # plain"), "0.0.0.0:1"));
        assert!(!is_open("", "127.0.0.1:1") && !is_open("", "[::1]:1"));
    }

    #[test]
    fn a_file_has_keys_or_says_which_line_is_wrong() {
        let check = |text: &str, expected: &str| match parse(text) {
            Ok(ring) => assert_eq!(
                if ring.is_some() { "keys" } else { "none" },
                expected,
                "{text}"
            ),
            Err(error) => {
                assert_eq!(error.to_string(), expected, "{text}");
                assert!(
                    !format!("{error:#}").contains("9f86d0"),
                    "a key is a secret: {error:#}"
                );
            }
        };
        check("", "none");
        check("# nothing\n\n", "none");
        check("plain", "none");
        check(&format!("1 {KEY}"), "keys");
        check(&format!("# two\n  2\t{KEY} # new\n1 {KEY}\nplain"), "keys");
        check(&format!("\n0 {KEY}"), "line 2: no id from 1 to 255");
        check(&format!("256 {KEY}"), "line 1: no id from 1 to 255");
        check(KEY, "line 1: no id from 1 to 255");
        check("1", "line 1: the key has not 64 hexadecimal digits");
        check(
            &format!("1 {}", &KEY[1..]),
            "line 1: the key has not 64 hexadecimal digits",
        );
        check(
            &format!("1 +{}", &KEY[1..]),
            "line 1: the key has not 64 hexadecimal digits",
        );
    }
}
