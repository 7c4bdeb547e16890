//! The byte format of messages between two handovers. This module does no I/O. Integers are
//! little-endian.
//!
//! ```text
//! | version (1) | kind | ...
//!   0 claim, 1 acting   | key (u64) ...
//!   2 answer            | key | 0 idle, 1 stopped, 2 wait, 3 saved | copy ...
//!   3 replicate         | batch (u64) | key | copy ...
//!   4 replicated        | batch (u64) |
//!   5 offer, 6 taken    | key (u64) ...
//!   7 rules             | hash of the sharder (u64) | hash of the options (u64) | mode of a pipeline | 1 if it answers `leads` |
//!   8 expected          | name (text) ...
//!   9 established       |
//!  10 summary           | 0 answer, 1 question | 0 able, 1 failing, 2 unable, 3 retired | digests of keys, zones, your pins, setting (u64) |
//!  11 buckets           | digest (u64) | 128 sums (u32) |
//!  12 keys              | the asker's digest (u64) | digest (u64) | one bit for each bucket (u128) | key (u64) ...
//!  13 pins              | key (u64) | term (u32) ...
//!  14 attachment        | key (u64) | bytes |
//!  15 leads             | key (u64) | size of the cluster (u32) ...
//!  16 can lead          | key (u64) ...
//! copy: | 0 none | or | 1 | term (u64) | sequence (u64) | writer (text) | 0 | or ... | 1 | length (u32) | state |
//! ```
//! Messages of other kinds are skipped. Members of version 1 (`membership/wire/versions.rs`) know the kinds 0 to 5, those of
//! version 2 the kinds 0 to 7. The answer `saved` is sent only to members of version 3. Those know the kinds
//! 0 to 12, and their summaries have only the first digest. A member without the group sends no setting. Zeros at the end of the
//! rules are left out.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::ability::Ability;
use super::overrides::{PINS_MAX, Terms};
use super::rules::Rules;
use super::types::{STATE_BYTES_MAX, Version};
use crate::membership::NodeName;
use crate::membership::wire::codec::{
    CodecError, put_text, take_name, take_slice, take_u8, take_u32, take_u64,
};
use crate::sharding::Key;

const VERSION: u8 = 1;

/// Size at which a message is complete. A large cluster then needs few messages for its keys, and
/// one message does not block the link for long. The last state may exceed this size.
pub(super) const MESSAGE_BYTES: usize = 256 * 1024;
/// Number of buckets into which the keys are divided for a comparison. One differing key of 50,000 costs 3 KiB.
pub(super) const BUCKETS: usize = u128::BITS as usize;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Message {
    /// The sender owns these keys and asks the receiver to stop and to send their states.
    Claim(Vec<Key>),
    /// The sender acts on these keys, which the receiver owns.
    Acting(Vec<Key>),
    /// The answers to a claim.
    Answer(Vec<Answer>),
    /// The sender asks the receiver to keep these copies.
    Replicate {
        batch: u64,
        copies: Vec<(Key, StateCopy)>,
    },
    /// The sender owns these keys but cannot work on them, and asks whether the receiver can.
    Offer(Vec<Key>),
    /// The sender has stored the copies of this batch.
    Replicated { batch: u64 },
    /// The sender distributes the keys by these rules. Precedes its claims.
    Rules(Rules),
    /// The sender has the states of these keys, which the receiver has handed over to it.
    Taken(Vec<Key>),
    /// The sender has restarted, and starts no keys until these members are back.
    Expected(Vec<NodeName>),
    /// The sender has kept running, so the receiver need not wait for other members.
    Established,
    /// The sender's ability to work, and the digest of its keys.
    Summary(Summary),
    /// The sender asks for the receiver's keys in all buckets whose sums differ from these.
    Buckets {
        digest: u64,
        sums: Box<[u32; BUCKETS]>,
    },
    /// The answer to `Buckets`.
    Keys(BucketKeys),
    /// All keys that the sender has pinned.
    Pins(Terms),
    /// The rest of the state in the sender's next answer for this key.
    Attachment { key: Key, bytes: Bytes },
    /// The sender leads these keys, each in a cluster of that size, and stops only if the receiver can lead them.
    Leads(Vec<(Key, u32)>),
    /// The sender reaches all members, so it can lead these keys.
    CanLead(Vec<Key>),
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Summary {
    /// True if the sender asks for the receiver's summary.
    pub(super) is_question: bool,
    pub(super) ability: Ability,
    pub(super) digest: u64,
    /// The digest of the zones of the sender's keys.
    pub(super) zones: u64,
    /// The digest of the receiver's pins, as far as the sender knows them.
    pub(super) your_pins: u64,
    /// The digest of the setting from which the sender derives zones and affinities.
    pub(super) setting: Option<u64>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BucketKeys {
    /// The digest in the question.
    pub(super) asked: u64,
    pub(super) digest: u64,
    /// One bit for each bucket that differs.
    pub(super) buckets: u128,
    pub(super) keys: Vec<Key>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Answer {
    pub(super) key: Key,
    pub(super) kind: AnswerKind,
    pub(super) copy: Option<StateCopy>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AnswerKind {
    /// The sender does not act on the key.
    Idle = 0,
    /// The sender has stopped acting on the key because of the claim.
    Stopped = 1,
    /// The sender is still stopping, or the claimant is not the owner in the sender's view yet.
    Wait = 2,
    /// The sender does not act on the key, and the copy is from a disk. This is also sent without a claim.
    Saved = 3,
}

/// One version of a key's state, with the member that wrote it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StateCopy {
    pub(super) version: Version,
    pub(super) writer: NodeName,
    pub(super) state: Option<Bytes>,
}

impl StateCopy {
    pub(super) fn bytes(&self) -> usize {
        32 + self.writer.as_str().len() + self.state.as_ref().map_or(0, Bytes::len)
    }
}

impl Message {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(1024);
        out.put_u8(VERSION);
        match self {
            Message::Claim(keys) => put_keys(&mut out, 0, keys),
            Message::Acting(keys) => put_keys(&mut out, 1, keys),
            Message::Offer(keys) => put_keys(&mut out, 5, keys),
            Message::Taken(keys) => put_keys(&mut out, 6, keys),
            Message::Answer(answers) => {
                out.put_u8(2);
                for answer in answers {
                    out.put_u64_le(answer.key);
                    out.put_u8(answer.kind as u8);
                    put_copy(&mut out, answer.copy.as_ref());
                }
            }
            Message::Replicate { batch, copies } => {
                out.put_u8(3);
                out.put_u64_le(*batch);
                for (key, copy) in copies {
                    out.put_u64_le(*key);
                    put_copy(&mut out, Some(copy));
                }
            }
            Message::Replicated { batch } => {
                out.put_u8(4);
                out.put_u64_le(*batch);
            }
            Message::Rules(rules) => {
                out.put_u8(7);
                out.put_u64_le(rules.sharder);
                out.put_u64_le(rules.options);
                if rules.answers_leaders {
                    out.put_slice(&[rules.mode, 1]);
                } else if rules.mode != 0 {
                    out.put_u8(rules.mode);
                }
            }
            Message::Leads(keys) => {
                out.put_u8(15);
                for (key, size) in keys {
                    out.put_u64_le(*key);
                    out.put_u32_le(*size);
                }
            }
            Message::CanLead(keys) => put_keys(&mut out, 16, keys),
            Message::Expected(names) => {
                out.put_u8(8);
                names
                    .iter()
                    .for_each(|name| put_text(&mut out, name.as_str()));
            }
            Message::Established => out.put_u8(9),
            Message::Summary(summary) => {
                out.put_slice(&[10, u8::from(summary.is_question), summary.ability as u8]);
                out.put_u64_le(summary.digest);
                out.put_u64_le(summary.zones);
                out.put_u64_le(summary.your_pins);
                if let Some(setting) = summary.setting {
                    out.put_u64_le(setting);
                }
            }
            Message::Pins(terms) => {
                out.put_u8(13);
                for (key, term) in terms {
                    out.put_u64_le(*key);
                    out.put_u32_le(*term);
                }
            }
            Message::Attachment { key, bytes } => {
                out.put_u8(14);
                out.put_u64_le(*key);
                out.put_slice(bytes);
            }
            Message::Buckets { digest, sums } => {
                out.put_u8(11);
                out.put_u64_le(*digest);
                sums.iter().for_each(|sum| out.put_u32_le(*sum));
            }
            Message::Keys(reply) => {
                out.put_u8(12);
                out.put_u64_le(reply.asked);
                out.put_u64_le(reply.digest);
                out.put_u128_le(reply.buckets);
                reply.keys.iter().for_each(|key| out.put_u64_le(*key));
            }
        }
        out.freeze()
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Result<Self, CodecError> {
        if take_u8(&mut bytes)? != VERSION {
            return Err(CodecError::Malformed);
        }
        match take_u8(&mut bytes)? {
            0 => Ok(Message::Claim(take_keys(bytes)?)),
            1 => Ok(Message::Acting(take_keys(bytes)?)),
            2 => {
                let mut answers = Vec::new();
                while bytes.has_remaining() {
                    answers.push(take_answer(&mut bytes)?);
                }
                Ok(Message::Answer(answers))
            }
            3 => {
                let batch = take_u64(&mut bytes)?;
                let mut copies = Vec::new();
                while bytes.has_remaining() {
                    let key = take_u64(&mut bytes)?;
                    copies.push((key, take_copy(&mut bytes)?.ok_or(CodecError::Malformed)?));
                }
                Ok(Message::Replicate { batch, copies })
            }
            5 => Ok(Message::Offer(take_keys(bytes)?)),
            6 => Ok(Message::Taken(take_keys(bytes)?)),
            4 => Ok(Message::Replicated {
                batch: take_u64(&mut bytes)?,
            }),
            7 => Ok(Message::Rules(Rules {
                sharder: take_u64(&mut bytes)?,
                options: take_u64(&mut bytes)?,
                mode: bytes.first().copied().unwrap_or(0),
                answers_leaders: bytes.get(1) == Some(&1),
            })),
            8 => {
                let mut names = Vec::new();
                while bytes.has_remaining() {
                    names.push(take_name(&mut bytes)?);
                }
                Ok(Message::Expected(names))
            }
            9 => Ok(Message::Established),
            10 => Ok(Message::Summary(take_summary(bytes)?)),
            11 => {
                let (digest, mut sums) = (take_u64(&mut bytes)?, Box::new([0; BUCKETS]));
                for sum in sums.iter_mut() {
                    *sum = take_u32(&mut bytes)?;
                }
                Ok(Message::Buckets { digest, sums })
            }
            12 => {
                let (asked, digest) = (take_u64(&mut bytes)?, take_u64(&mut bytes)?);
                let buckets =
                    u128::from(take_u64(&mut bytes)?) | u128::from(take_u64(&mut bytes)?) << 64;
                Ok(Message::Keys(BucketKeys {
                    asked,
                    digest,
                    buckets,
                    keys: take_keys(bytes)?,
                }))
            }
            13 => Ok(Message::Pins(take_pins(bytes)?)),
            14 => Ok(Message::Attachment {
                key: take_u64(&mut bytes)?,
                bytes: Bytes::copy_from_slice(bytes),
            }),
            15 => {
                let mut keys = Vec::new();
                while bytes.has_remaining() {
                    keys.push((take_u64(&mut bytes)?, take_u32(&mut bytes)?));
                }
                Ok(Message::Leads(keys))
            }
            16 => Ok(Message::CanLead(take_keys(bytes)?)),
            _ => Err(CodecError::Unknown),
        }
    }
}

fn put_keys(out: &mut BytesMut, kind: u8, keys: &[Key]) {
    out.put_u8(kind);
    for key in keys {
        out.put_u64_le(*key);
    }
}

fn take_keys(mut bytes: &[u8]) -> Result<Vec<Key>, CodecError> {
    let mut keys = Vec::with_capacity(bytes.len() / 8);
    while bytes.has_remaining() {
        keys.push(take_u64(&mut bytes)?);
    }
    Ok(keys)
}

fn take_summary(mut bytes: &[u8]) -> Result<Summary, CodecError> {
    let is_question = take_flag(&mut bytes)?;
    let ability = match take_u8(&mut bytes)? {
        0 => Ability::Able,
        1 => Ability::Failing,
        2 => Ability::Unable,
        3 => Ability::Retired,
        _ => return Err(CodecError::Malformed),
    };
    let digest = take_u64(&mut bytes)?;
    let (zones, your_pins) = (
        take_u64(&mut bytes).unwrap_or(0),
        take_u64(&mut bytes).unwrap_or(0),
    );
    Ok(Summary {
        is_question,
        ability,
        digest,
        zones,
        your_pins,
        setting: take_u64(&mut bytes).ok(),
    })
}

fn take_pins(mut bytes: &[u8]) -> Result<Terms, CodecError> {
    let mut terms = Terms::new();
    while bytes.has_remaining() && terms.len() < PINS_MAX {
        terms.insert(take_u64(&mut bytes)?, take_u32(&mut bytes)?);
    }
    Ok(terms)
}

fn take_answer(bytes: &mut &[u8]) -> Result<Answer, CodecError> {
    let key = take_u64(bytes)?;
    let kind = match take_u8(bytes)? {
        0 => AnswerKind::Idle,
        1 => AnswerKind::Stopped,
        2 => AnswerKind::Wait,
        3 => AnswerKind::Saved,
        _ => return Err(CodecError::Malformed),
    };
    Ok(Answer {
        key,
        kind,
        copy: take_copy(bytes)?,
    })
}

fn put_copy(out: &mut BytesMut, copy: Option<&StateCopy>) {
    let Some(copy) = copy else {
        out.put_u8(0);
        return;
    };
    out.put_u8(1);
    out.put_u64_le(copy.version.term);
    out.put_u64_le(copy.version.sequence);
    put_text(out, copy.writer.as_str());
    match &copy.state {
        None => out.put_u8(0),
        Some(state) => {
            out.put_u8(1);
            out.put_u32_le(state.len() as u32);
            out.put_slice(state);
        }
    }
}

fn take_copy(bytes: &mut &[u8]) -> Result<Option<StateCopy>, CodecError> {
    if !take_flag(bytes)? {
        return Ok(None);
    }
    let version = Version {
        term: take_u64(bytes)?,
        sequence: take_u64(bytes)?,
    };
    let writer = take_name(bytes)?;
    if !take_flag(bytes)? {
        return Ok(Some(StateCopy {
            version,
            writer,
            state: None,
        }));
    }
    let len = take_u32(bytes)? as usize;
    if len > STATE_BYTES_MAX {
        return Err(CodecError::Malformed);
    }
    let state = Some(take_slice(bytes, len)?.into());
    Ok(Some(StateCopy {
        version,
        writer,
        state,
    }))
}

fn take_flag(bytes: &mut &[u8]) -> Result<bool, CodecError> {
    match take_u8(bytes)? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(CodecError::Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::wire::recorded::{
        SESSION_0_2_0, SESSION_0_3_0, SESSION_0_4_0, SESSION_0_5_0, SESSION_0_6_0, SESSION_20F842F,
        recorded, session,
    };

    #[test]
    fn messages_of_0_1_0_are_read_and_written() {
        let copy = StateCopy {
            version: Version {
                term: 3,
                sequence: 9,
            },
            writer: "a".into(),
            state: Some(Bytes::from_static(b"cursor")),
        };
        let answer = |kind, copy| Answer { key: 7, kind, copy };
        let answers = vec![
            answer(AnswerKind::Idle, None),
            answer(AnswerKind::Stopped, Some(copy.clone())),
            answer(
                AnswerKind::Wait,
                Some(StateCopy {
                    state: None,
                    ..copy.clone()
                }),
            ),
        ];
        for (name, message) in [
            ("claim", Message::Claim(vec![1, u64::MAX])),
            ("acting", Message::Acting(vec![2])),
            ("offer", Message::Offer(vec![3])),
            ("answer", Message::Answer(answers)),
            (
                "replicate",
                Message::Replicate {
                    batch: 5,
                    copies: vec![(1, copy)],
                },
            ),
            ("replicated", Message::Replicated { batch: 5 }),
        ] {
            let bytes = recorded(&format!("handover/{name}"));
            assert_eq!(Message::decode(&bytes), Ok(message.clone()), "{name}");
            assert_eq!(message.encode(), bytes, "{name}");
        }
    }

    #[test]
    fn messages_of_later_releases_are_read_and_written() {
        let mut messages = session(SESSION_20F842F);
        messages.extend(session(SESSION_0_2_0));
        messages.extend(session(SESSION_0_3_0));
        messages.extend(session(SESSION_0_4_0));
        messages.extend(session(SESSION_0_5_0));
        messages.extend(session(SESSION_0_6_0));
        messages.retain(|received| received.kind.ends_with(".all"));
        // The balancer shares these channels.
        messages.retain(|received| received.bytes[0] == VERSION);
        assert_eq!(messages.len(), 77 + 186 + 195 + 230 + 220 + 299);
        for received in messages {
            let message = Message::decode(&received.bytes).expect("readable");
            assert_eq!(message.encode(), received.bytes, "{message:?}");
        }
    }

    #[test]
    fn messages_survive_the_wire_and_cuts_never_panic() {
        let copy = StateCopy {
            version: Version {
                term: 3,
                sequence: 9,
            },
            writer: "a".into(),
            state: Some(Bytes::from_static(b"cursor")),
        };
        let answer = |kind, copy| Answer { key: 7, kind, copy };
        let messages = [
            Message::Claim(vec![1, u64::MAX]),
            Message::Acting(vec![]),
            Message::Offer(vec![3]),
            Message::Taken(vec![4]),
            Message::Expected(vec!["a".into(), "b".into()]),
            Message::Established,
            Message::Summary(Summary {
                is_question: true,
                ability: Ability::Unable,
                digest: 8,
                zones: 9,
                your_pins: 10,
                setting: Some(11),
            }),
            Message::Pins(Terms::from([(1, 0), (7, 3)])),
            Message::Attachment {
                key: 7,
                bytes: Bytes::from_static(b"page"),
            },
            Message::Buckets {
                digest: 8,
                sums: Box::new(std::array::from_fn(|index| index as u32)),
            },
            Message::Keys(BucketKeys {
                asked: 8,
                digest: 9,
                buckets: 1 << 100 | 2,
                keys: vec![1, 2],
            }),
            Message::Answer(vec![answer(AnswerKind::Saved, Some(copy.clone()))]),
            Message::Rules(Rules {
                sharder: 5,
                options: 6,
                mode: 2,
                answers_leaders: false,
            }),
            Message::Rules(Rules {
                sharder: 5,
                options: 6,
                mode: 0,
                answers_leaders: true,
            }),
            Message::Leads(vec![(7, 3), (8, 5)]),
            Message::CanLead(vec![7]),
            Message::Answer(vec![
                answer(AnswerKind::Idle, None),
                answer(AnswerKind::Stopped, Some(copy.clone())),
                answer(
                    AnswerKind::Wait,
                    Some(StateCopy {
                        state: None,
                        ..copy.clone()
                    }),
                ),
            ]),
            Message::Replicate {
                batch: 5,
                copies: vec![(1, copy)],
            },
            Message::Replicated { batch: 5 },
        ];
        for message in messages {
            let bytes = message.encode();
            assert_eq!(Message::decode(&bytes), Ok(message));
            for len in 0..bytes.len() {
                let _any_answer_but_a_panic = Message::decode(&bytes[..len]);
            }
        }
    }
}
