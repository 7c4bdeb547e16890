//! Encryption of packets and link frames with a ring of keys, and detection of repeated packets.
//!
//! The cipher is XChaCha20-Poly1305 (RFC 8439 with the extended nonce of
//! draft-irtf-cfrg-xchacha). Its nonce of 24 bytes has room for 16 bytes that identify the
//! process and for a counter. Therefore no nonce is used twice, although no state is kept on
//! disk. The counter also reveals repeated packets.
//!
//! An attacker who lacks the key cannot read, change, forge or repeat the messages of members. Two
//! risks remain:
//!
//! - Each member is trusted in everything that it sends.
//! - A recorded packet is accepted once by a receiver that no longer remembers the sender (after a restart, or after
//!   20,000 other senders). Incarnation numbers make such old news harmless.

use std::collections::HashMap;
use std::fmt;
use std::num::NonZeroU8;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use twox_hash::XxHash3_64;

use self::cipher::{decrypt, encrypt};
use super::packet::PacketError;
use crate::membership::Node;

#[cfg(feature = "encryption")]
mod cipher;
/// Without the feature there is no way to make a ring, so nothing is ever encrypted.
#[cfg(not(feature = "encryption"))]
mod cipher {
    pub(crate) fn encrypt(
        _key: &[u8; 32],
        _nonce: [u8; 24],
        _head: &[u8],
        _plain: &[u8],
    ) -> Option<Vec<u8>> {
        None
    }
    pub(crate) fn decrypt(
        _key: &[u8; 32],
        _nonce: [u8; 24],
        _head: &[u8],
        _sealed: &[u8],
    ) -> Option<Vec<u8>> {
        None
    }
}

/// Length of the salt, which identifies one sender.
pub(crate) const SALT_BYTES: usize = 16;
/// Number of bytes that encryption adds to a packet: the nonce before the data, and the tag after
/// it.
pub(crate) const SEAL_BYTES: usize = NONCE_BYTES + 16;
const NONCE_BYTES: usize = SALT_BYTES + 8;

/// Largest number of senders in each of two generations, at 64 bytes each. A cluster can have as
/// many members.
const SENDERS_MAX: usize = 10_000;
/// Number of counters that are remembered for each sender, so packets may arrive out of order by
/// this much: 25 s at five packets per second.
const WINDOW: u64 = 128;

/// The keys that encrypt packets and streams. One key encrypts, and several keys can decrypt. A
/// ring is cheap to clone.
///
/// A key is changed without interruption in three steps. Finish each step on all nodes before the
/// next one ([`Cluster::set_key_ring`](crate::Cluster::set_key_ring)):
///
/// 1. `new(1, old).opens(2, new)`
/// 2. `new(2, new).opens(1, old)`
/// 3. `new(2, new)`
///
/// Encryption is enabled in a running cluster in the same way:
///
/// 1. `new(1, key).still_plain()`
/// 2. `new(1, key).opens_plain()`
/// 3. `new(1, key)`
#[derive(Clone)]
pub struct KeyRing {
    seals: NonZeroU8,
    keys: Vec<(NonZeroU8, [u8; 32])>,
    plain: Plain,
}

/// The handling of packets that are not encrypted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Plain {
    Refused,
    Taken,
    /// Unencrypted packets are accepted, and this node also sends them.
    Sent,
}

impl KeyRing {
    /// Creates a ring with one key that encrypts and decrypts. The key should be 32 random bytes.
    /// The id is sent with each packet and is not a secret. Needs the feature `encryption`.
    #[cfg(feature = "encryption")]
    pub fn new(id: NonZeroU8, key: [u8; 32]) -> Self {
        KeyRing {
            seals: id,
            keys: vec![(id, key)],
            plain: Plain::Refused,
        }
    }

    /// Adds a key that only decrypts. If the ring already has a key with this id, the new key is
    /// ignored.
    #[must_use]
    pub fn opens(mut self, id: NonZeroU8, key: [u8; 32]) -> Self {
        if self.key(id.get()).is_none() {
            self.keys.push((id, key));
        }
        self
    }

    /// Also accepts unencrypted packets, while encryption is being enabled in a running cluster.
    #[must_use]
    pub fn opens_plain(mut self) -> Self {
        self.plain = Plain::Taken;
        self
    }

    /// Sends unencrypted packets and accepts both kinds. This is the first step to enable
    /// encryption in a running cluster.
    #[must_use]
    pub fn still_plain(mut self) -> Self {
        self.plain = Plain::Sent;
        self
    }

    /// Returns the id of the key that encrypts, or 0 if packets are not encrypted yet.
    pub(crate) fn sealing_id(&self) -> u8 {
        if self.plain == Plain::Sent {
            0
        } else {
            self.seals.get()
        }
    }

    pub(crate) fn takes_plain(&self) -> bool {
        self.plain != Plain::Refused
    }

    #[cfg(feature = "tokio")]
    pub(crate) fn has(&self, id: u8) -> bool {
        self.key(id).is_some()
    }

    fn key(&self, id: u8) -> Option<&[u8; 32]> {
        self.keys
            .iter()
            .find(|(known, _)| known.get() == id)
            .map(|(_, key)| key)
    }

    /// Encrypts with the key of that id. Returns `None` if the ring does not have the key.
    pub(crate) fn seal(&self, id: u8, nonce: Nonce, head: &[u8], plain: &[u8]) -> Option<Vec<u8>> {
        encrypt(self.key(id)?, nonce.bytes(), head, plain)
    }

    /// Decrypts with the key of that id. Returns `None` if the ring does not have the key or if
    /// another key was used to encrypt.
    pub(crate) fn open(&self, id: u8, nonce: Nonce, head: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        decrypt(self.key(id)?, nonce.bytes(), head, sealed)
    }
}

impl fmt::Debug for KeyRing {
    /// Prints the ids of the keys, but never the keys themselves.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ids: Vec<u8> = self.keys.iter().map(|(id, _)| id.get()).collect();
        formatter
            .debug_struct("KeyRing")
            .field("seals", &self.seals)
            .field("opens", &ids)
            .finish_non_exhaustive()
    }
}

/// A number that is never used twice with the same key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Nonce {
    pub(crate) salt: [u8; SALT_BYTES],
    pub(crate) counter: u64,
}

impl Nonce {
    pub(crate) fn bytes(self) -> [u8; NONCE_BYTES] {
        let mut bytes = [0; NONCE_BYTES];
        bytes[..SALT_BYTES].copy_from_slice(&self.salt);
        bytes[SALT_BYTES..].copy_from_slice(&self.counter.to_le_bytes());
        bytes
    }

    fn split(bytes: &[u8]) -> Option<(Nonce, &[u8])> {
        let (salt, rest) = bytes.split_first_chunk()?;
        let (counter, rest) = rest.split_first_chunk()?;
        Some((
            Nonce {
                salt: *salt,
                counter: u64::from_le_bytes(*counter),
            },
            rest,
        ))
    }
}

/// The state that encrypts this node's packets and decrypts those of others.
pub(crate) struct Sealer {
    ring: Option<KeyRing>,
    salt: [u8; SALT_BYTES],
    counter: u64,
    senders: Senders,
}

impl Sealer {
    /// Creates a sealer. Half of its salt comes from the seed, the other half from the node's name
    /// and incarnation.
    pub(crate) fn new(ring: Option<KeyRing>, seed: u64, node: &Node) -> Self {
        let mut salt = [0; SALT_BYTES];
        salt[..8].copy_from_slice(&StdRng::seed_from_u64(seed).random::<u64>().to_le_bytes());
        let life = XxHash3_64::oneshot_with_seed(node.incarnation, node.name.as_str().as_bytes());
        salt[8..].copy_from_slice(&life.to_le_bytes());
        Sealer {
            ring,
            salt,
            counter: 0,
            senders: Senders::default(),
        }
    }

    /// Returns true if this node's packets are not encrypted.
    pub(crate) fn is_open(&self) -> bool {
        self.key_id() == 0
    }

    pub(crate) fn set_keys(&mut self, ring: Option<KeyRing>) {
        self.ring = ring;
    }

    /// Returns the id of the key that encrypts, or 0 if there is none.
    pub(crate) fn key_id(&self) -> u8 {
        self.ring.as_ref().map_or(0, KeyRing::sealing_id)
    }

    /// Returns the nonce and the encrypted bytes, or the unchanged bytes if there is no key.
    pub(crate) fn seal(&mut self, head: &[u8], plain: &[u8]) -> Vec<u8> {
        let Some(ring) = self.ring.as_ref().filter(|ring| ring.sealing_id() != 0) else {
            return plain.to_vec();
        };
        self.counter += 1;
        let nonce = Nonce {
            salt: self.salt,
            counter: self.counter,
        };
        let sealed = ring.seal(ring.sealing_id(), nonce, head, plain);
        let sealed = sealed
            .expect("the sealing key is in the ring, and a packet is far below the cipher's limit");
        [&nonce.bytes()[..], &sealed].concat()
    }

    /// Decrypts a payload with the key of that id.
    pub(crate) fn open(
        &mut self,
        key_id: u8,
        head: &[u8],
        payload: &[u8],
    ) -> Result<Vec<u8>, PacketError> {
        if key_id == 0 {
            let is_taken = self.ring.as_ref().is_none_or(KeyRing::takes_plain);
            return if is_taken {
                Ok(payload.to_vec())
            } else {
                Err(PacketError::Unsealed)
            };
        }
        let ring = self.ring.as_ref().ok_or(PacketError::Unsealed)?;
        let (nonce, sealed) = Nonce::split(payload).ok_or(PacketError::Unsealed)?;
        let plain = ring
            .open(key_id, nonce, head, sealed)
            .ok_or(PacketError::Unsealed)?;
        // Only packets that were decrypted are noted. Otherwise an attacker could fill the memory
        // or make valid packets look repeated.
        if self.senders.is_first(nonce) {
            Ok(plain)
        } else {
            Err(PacketError::Repeated)
        }
    }
}

/// The counters that have arrived from each sender.
#[derive(Default)]
pub(crate) struct Senders {
    young: HashMap<[u8; SALT_BYTES], Window>,
    old: HashMap<[u8; SALT_BYTES], Window>,
}

impl Senders {
    /// Notes a nonce. Returns false if it arrived before or is too old to be known.
    pub(crate) fn is_first(&mut self, nonce: Nonce) -> bool {
        if self.young.len() >= SENDERS_MAX {
            self.old = std::mem::take(&mut self.young);
        }
        let old = &mut self.old;
        let window = self
            .young
            .entry(nonce.salt)
            .or_insert_with(|| old.remove(&nonce.salt).unwrap_or_default());
        window.is_first(nonce.counter)
    }
}

/// The highest counter, and a bit for each of the last 128 counters that have arrived, as in RFC
/// 4303, section 3.4.3.
#[derive(Default)]
struct Window {
    highest: u64,
    came: u128,
}

impl Window {
    fn is_first(&mut self, counter: u64) -> bool {
        if counter > self.highest {
            let ahead = counter - self.highest;
            self.came = if ahead < WINDOW {
                self.came << ahead
            } else {
                0
            };
            self.highest = counter;
        }
        let behind = self.highest - counter;
        if behind >= WINDOW || self.came & (1 << behind) != 0 {
            return false;
        }
        self.came |= 1 << behind;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(id: u8) -> NonZeroU8 {
        NonZeroU8::new(id).expect("tests do not use 0")
    }

    fn sealer(ring: Option<KeyRing>, seed: u64) -> Sealer {
        let node = Node {
            name: "n".into(),
            address: ([127, 0, 0, 1], 1).into(),
            incarnation: 1,
        };
        Sealer::new(ring, seed, &node)
    }

    #[test]
    fn what_is_sealed_opens_once_and_only_with_its_key_and_head() {
        let mut one = sealer(Some(KeyRing::new(id(1), [1; 32])), 1);
        let mut other = sealer(Some(KeyRing::new(id(1), [1; 32])), 2);
        let mut stranger = sealer(Some(KeyRing::new(id(1), [2; 32])), 3);
        let sealed = one.seal(b"head", b"payload");
        assert_eq!(sealed.len(), b"payload".len() + SEAL_BYTES);
        let unsealed = Err(PacketError::Unsealed);
        assert_eq!(stranger.open(1, b"head", &sealed), unsealed);
        assert_eq!(other.open(1, b"heaD", &sealed), unsealed);
        assert_eq!(other.open(2, b"head", &sealed), unsealed);
        assert_eq!(
            other.open(1, b"head", &sealed).as_deref(),
            Ok(&b"payload"[..])
        );
        assert_eq!(other.open(1, b"head", &sealed), Err(PacketError::Repeated));
        assert_eq!(
            other.open(0, b"head", b"payload"),
            unsealed,
            "plain is refused"
        );
        for len in 0..sealed.len() {
            assert_eq!(other.open(1, b"head", &sealed[..len]), unsealed);
        }
    }

    #[test]
    fn packets_may_overtake_each_other_and_come_once_each() {
        let mut window = Window::default();
        for counter in [5, 3, 4, 130, 10, 131, 129] {
            assert!(window.is_first(counter), "{counter}");
        }
        for counter in [5, 3, 130, 10, 131, 129, 0, 1] {
            assert!(
                !window.is_first(counter),
                "{counter} came before or is too old"
            );
        }
        assert!(window.is_first(10_000));
        assert!(!window.is_first(131) && !window.is_first(10_000 - 128));
        assert!(window.is_first(10_000 - 127));
    }

    #[test]
    fn two_lives_of_a_node_share_no_nonce() {
        let ring = || Some(KeyRing::new(id(1), [1; 32]));
        let (mut one, mut other) = (sealer(ring(), 1), sealer(ring(), 2));
        assert_ne!(
            one.seal(b"", b"x")[..NONCE_BYTES],
            other.seal(b"", b"x")[..NONCE_BYTES]
        );
        assert!(
            !format!("{:?}", ring()).contains("1, 1, 1"),
            "a ring never prints its keys"
        );
    }
}
