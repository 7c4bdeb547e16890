//! The byte format of the messages between two balancers. Numbers are little-endian.
//!
//! ```text
//! | 0xb0 | kind | ...
//!   0 loads, 1 loads that ask for an answer | digest of the view (u64) | a report for each member of the view ...
//!   2 offer                                 | ceiling (f32) | key ...
//!   3 exchange                              | the sender's load (f32) | key ...
//! report: | age in 0.1 s (u16), 0xffff if unknown | load (f32) | interval in s (u16) | 1 if it takes keys |
//! key:    | group (u64) | key (u64) | mean, variance, last sample, interval in s (f32) | samples (u8) |
//! ```
//! The messages share a channel with those of a handover, which begin with another byte.

use bytes::{BufMut, Bytes};

use super::cost::{Cost, bounded};
use super::workload::KeyCost;
use crate::membership::wire::codec::{CodecError, take_u8, take_u32, take_u64};

pub(super) const MARK: u8 = 0xb0;
pub(super) const AGE_UNKNOWN: u16 = u16::MAX;
const REPORT_BYTES: usize = 9;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Message {
    Loads {
        is_question: bool,
        digest: u64,
        reports: Vec<(u16, Report)>,
    },
    /// The receiver may take these keys, as long as its load per share stays below the ceiling.
    Offer { ceiling: f32, keys: Vec<KeyCost> },
    /// The receiver may take one of these keys, and offer lighter ones in return.
    Exchange { load: f32, keys: Vec<KeyCost> },
}

/// The load of a member, as it has measured it.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Report {
    pub(super) load: f32,
    pub(super) interval_seconds: u16,
    pub(super) takes_keys: bool,
}

impl Message {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = vec![MARK];
        match self {
            Message::Loads {
                is_question,
                digest,
                reports,
            } => {
                out.reserve(9 + reports.len() * REPORT_BYTES);
                out.put_u8(u8::from(*is_question));
                out.put_u64_le(*digest);
                for (age, report) in reports {
                    out.extend_from_slice(&age.to_le_bytes());
                    out.extend_from_slice(&report.load.to_le_bytes());
                    out.extend_from_slice(&report.interval_seconds.to_le_bytes());
                    out.push(u8::from(report.takes_keys));
                }
            }
            Message::Offer { ceiling, keys } => put_keys(&mut out, 2, *ceiling, keys),
            Message::Exchange { load, keys } => put_keys(&mut out, 3, *load, keys),
        }
        out.into()
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Result<Self, CodecError> {
        if take_u8(&mut bytes)? != MARK {
            return Err(CodecError::Malformed);
        }
        match take_u8(&mut bytes)? {
            kind @ (0 | 1) => {
                let digest = take_u64(&mut bytes)?;
                let (reports, _) = bytes.as_chunks::<REPORT_BYTES>();
                let reports = reports.iter().map(|report| read_report(report)).collect();
                Ok(Message::Loads {
                    is_question: kind == 1,
                    digest,
                    reports,
                })
            }
            2 => Ok(Message::Offer {
                ceiling: take_number(&mut bytes)?,
                keys: take_keys(bytes)?,
            }),
            3 => Ok(Message::Exchange {
                load: take_number(&mut bytes)?,
                keys: take_keys(bytes)?,
            }),
            _ => Err(CodecError::Unknown),
        }
    }
}

fn read_report(bytes: &[u8]) -> (u16, Report) {
    let report = Report {
        load: bounded(f32::from_le_bytes([bytes[2], bytes[3], bytes[4], bytes[5]]).into()),
        interval_seconds: u16::from_le_bytes([bytes[6], bytes[7]]),
        takes_keys: bytes[8] == 1,
    };
    (u16::from_le_bytes([bytes[0], bytes[1]]), report)
}

fn put_keys(out: &mut Vec<u8>, kind: u8, number: f32, keys: &[KeyCost]) {
    out.put_u8(kind);
    out.put_f32_le(number);
    for KeyCost {
        group, key, cost, ..
    } in keys
    {
        out.put_u64_le(*group);
        out.put_u64_le(*key);
        for number in [cost.mean, cost.variance, cost.last, cost.interval_seconds] {
            out.put_f32_le(number);
        }
        out.put_u8(cost.samples);
    }
}

fn take_keys(mut bytes: &[u8]) -> Result<Vec<KeyCost>, CodecError> {
    let mut keys = Vec::new();
    while !bytes.is_empty() {
        let (group, key) = (take_u64(&mut bytes)?, take_u64(&mut bytes)?);
        let cost = Cost {
            mean: take_number(&mut bytes)?,
            variance: take_number(&mut bytes)?,
            last: take_number(&mut bytes)?,
            interval_seconds: take_number(&mut bytes)?,
            samples: take_u8(&mut bytes)?.min(u8::MAX - 1),
            ..Cost::default()
        };
        keys.push(KeyCost {
            group,
            ..KeyCost::new(key, cost)
        });
    }
    Ok(keys)
}

fn take_number(bytes: &mut &[u8]) -> Result<f32, CodecError> {
    Ok(bounded(f32::from_bits(take_u32(bytes)?).into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::wire::recorded::{
        SESSION_0_2_0, SESSION_0_3_0, SESSION_0_4_0, SESSION_0_5_0, session,
    };

    #[test]
    fn messages_of_releases_are_read_and_written() {
        let mut messages = session(SESSION_0_2_0);
        messages.extend(session(SESSION_0_3_0));
        messages.extend(session(SESSION_0_4_0));
        messages.extend(session(SESSION_0_5_0));
        messages.retain(|received| received.kind.ends_with(".all") && received.bytes[0] == MARK);
        assert_eq!(messages.len(), 18 + 16 + 11 + 1);
        for received in messages {
            let message = Message::decode(&received.bytes).expect("readable");
            assert_eq!(message.encode(), received.bytes, "{message:?}");
        }
    }

    #[test]
    fn messages_survive_the_wire_and_cuts_never_panic() {
        let keys = vec![KeyCost {
            group: 9,
            ..KeyCost::steady(7, 2.5)
        }];
        let report = Report {
            load: 1.5,
            interval_seconds: 30,
            takes_keys: true,
        };
        for message in [
            Message::Loads {
                is_question: true,
                digest: 8,
                reports: vec![(3, report), (AGE_UNKNOWN, report)],
            },
            Message::Offer {
                ceiling: 4.0,
                keys: keys.clone(),
            },
            Message::Exchange { load: 5.0, keys },
        ] {
            let bytes = message.encode();
            assert_eq!(Message::decode(&bytes), Ok(message.clone()));
            for len in 0..bytes.len() {
                assert_ne!(Message::decode(&bytes[..len]), Ok(message.clone()));
            }
        }
    }
}
