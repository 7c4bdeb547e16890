//! The byte format of the extension, which members add to a report and to the saved state.
//!
//! ```text
//! | version (1) | kind (3) | length (u32) | report | 0 or 1 | sender | absent (u32) | name (text) | sender ...
//!                                                 | outcomes (u32) | outcome ...
//!   optional:     | lead (u64 ms) | on time (u64 ms) | delay (u64 ms) | marks (u32) | mark ... | further fields, which are skipped
//! mark:     | key (u64) | stamp (u64 ms) | slot (u64) | its run: first (u64) | last (u64) | step (u64) | items (u32) |
//! sender:   | stamp (u64 ms) | flags (1 able, 2 superseded, 4 given up, 8 only probing) | successes (u64) | logs (u16) | log ... |
//! log:      | 0 or 1 | copy (u64) | holder (text) | records (u64) | end (u64) | span (u64 ms) | uncopied (u64 ms) |
//! outcome:  | copy (u64) | kept for (u64 ms) | delivered (u64) | 0 cancelled, or 1 adopted | end (u64) |
//! ```

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};

use super::marks::{Mark, Run};
use super::sender_state::{CopyId, CopyOutcome, Ended, LogSpan, Pace, SenderState};
use crate::membership::NodeName;
use crate::membership::wire::codec::{
    CodecError, put_text, take_name, take_u8, take_u16, take_u32, take_u64,
};
use crate::sharding::Key;

/// The first bytes of a message with an extension.
const HEAD: [u8; 2] = [1, 3];
const ABLE: u8 = 1;
const SUPERSEDED: u8 = 2;
const GIVEN_UP: u8 = 4;
const ONLY_PROBING: u8 = 8;

/// The sender states of the members in a report, and the outcomes of copies.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Extension {
    pub(super) own: Option<SenderState>,
    pub(super) absent: BTreeMap<NodeName, SenderState>,
    pub(super) outcomes: Vec<(CopyId, Ended)>,
    pub(super) marks: Vec<(Key, Mark)>,
}

impl Extension {
    /// Returns the report with this extension. An empty extension is left out.
    pub(super) fn add_to(&self, now: Instant, report: &Bytes) -> Bytes {
        if *self == Extension::default() {
            return report.clone();
        }
        let mut out = BytesMut::from(&HEAD[..]);
        out.put_u32_le(report.len() as u32);
        out.put_slice(report);
        out.put_u8(u8::from(self.own.is_some()));
        if let Some(own) = &self.own {
            put_sender_state(&mut out, now, own);
        }
        out.put_u32_le(self.absent.len() as u32);
        for (name, sender_state) in &self.absent {
            put_text(&mut out, name.as_str());
            put_sender_state(&mut out, now, sender_state);
        }
        out.put_u32_le(self.outcomes.len() as u32);
        for (id, ended) in &self.outcomes {
            out.put_u64_le(*id);
            out.put_u64_le(ended.kept_for.as_millis() as u64);
            out.put_u64_le(ended.delivered);
            out.put_u8(u8::from(ended.outcome != CopyOutcome::Cancelled));
            if let CopyOutcome::Adopted { end } = ended.outcome {
                out.put_u64_le(end);
            }
        }
        if let Some(pace) = self.own.as_ref().and_then(|own| own.pace) {
            for number in [pace.lead_ms, pace.on_time_ms, pace.delay_ms] {
                out.put_u64_le(number);
            }
            out.put_u32_le(self.marks.len() as u32);
            for (
                key,
                Mark {
                    stamp_ms,
                    slot_time,
                    run,
                },
            ) in &self.marks
            {
                for number in [*key, *stamp_ms, *slot_time, run.first, run.last, run.step] {
                    out.put_u64_le(number);
                }
                out.put_u32_le(run.items);
            }
        }
        out.freeze()
    }

    /// Divides a message into the report and its extension. Any other message is returned as it is.
    pub(super) fn split(now: Instant, message: &[u8]) -> Result<(&[u8], Extension), CodecError> {
        let mut extension = Extension::default();
        let Some((report, mut rest)) = split_report(message)? else {
            return Ok((message, extension));
        };
        let bytes = &mut rest;
        if take_u8(bytes)? != 0 {
            extension.own = Some(take_sender_state(bytes, now)?);
        }
        for _ in 0..take_u32(bytes)? {
            let name = take_name(bytes)?;
            extension
                .absent
                .insert(name, take_sender_state(bytes, now)?);
        }
        for _ in 0..take_u32(bytes)? {
            let id = take_u64(bytes)?;
            let kept_for = Duration::from_millis(take_u64(bytes)?);
            let delivered = take_u64(bytes)?;
            let outcome = match take_u8(bytes)? {
                0 => CopyOutcome::Cancelled,
                _ => CopyOutcome::Adopted {
                    end: take_u64(bytes)?,
                },
            };
            extension.outcomes.push((
                id,
                Ended {
                    outcome,
                    delivered,
                    kept_for,
                },
            ));
        }
        if let Some(own) = &mut extension.own
            && !bytes.is_empty()
        {
            own.pace = Some(Pace {
                lead_ms: take_u64(bytes)?,
                on_time_ms: take_u64(bytes)?,
                delay_ms: take_u64(bytes)?,
            });
            for _ in 0..take_u32(bytes)? {
                extension.marks.push((take_u64(bytes)?, take_mark(bytes)?));
            }
        }
        Ok((report, extension))
    }

    /// Returns true if the message is a report with an extension.
    pub(super) fn is_in(message: &[u8]) -> bool {
        message.starts_with(&HEAD)
    }
}

/// A report, and the bytes of its extension.
type Parts<'a> = (&'a [u8], &'a [u8]);

fn split_report(message: &[u8]) -> Result<Option<Parts<'_>>, CodecError> {
    let Some(mut rest) = message.strip_prefix(&HEAD) else {
        return Ok(None);
    };
    let length = take_u32(&mut rest)? as usize;
    let parts = rest.split_at_checked(length).ok_or(CodecError::Malformed)?;
    Ok(Some(parts))
}

fn take_mark(bytes: &mut &[u8]) -> Result<Mark, CodecError> {
    Ok(Mark {
        stamp_ms: take_u64(bytes)?,
        slot_time: take_u64(bytes)?,
        run: Run {
            first: take_u64(bytes)?,
            last: take_u64(bytes)?,
            step: take_u64(bytes)?,
            items: take_u32(bytes)?,
        },
    })
}

fn put_sender_state(out: &mut BytesMut, now: Instant, sender_state: &SenderState) {
    out.put_u64_le(sender_state.stamp_at(now));
    out.put_u8(
        u8::from(sender_state.is_able) * ABLE
            + u8::from(sender_state.is_superseded) * SUPERSEDED
            + u8::from(sender_state.has_given_up) * GIVEN_UP
            + u8::from(sender_state.is_only_probing) * ONLY_PROBING,
    );
    out.put_u64_le(sender_state.successes);
    out.put_u16_le(sender_state.logs.len() as u16);
    for log in &sender_state.logs {
        out.put_u8(u8::from(log.copy.is_some()));
        if let Some((id, holder)) = &log.copy {
            out.put_u64_le(*id);
            put_text(out, holder.as_str());
        }
        for number in [log.records, log.end, log.span_ms, log.uncopied_ms] {
            out.put_u64_le(number);
        }
    }
}

fn take_sender_state(bytes: &mut &[u8], now: Instant) -> Result<SenderState, CodecError> {
    let stamp_ms = take_u64(bytes)?;
    let flags = take_u8(bytes)?;
    let successes = take_u64(bytes)?;
    let mut logs = Vec::new();
    for _ in 0..take_u16(bytes)? {
        let copy = match take_u8(bytes)? {
            0 => None,
            _ => Some((take_u64(bytes)?, take_name(bytes)?)),
        };
        logs.push(LogSpan {
            copy,
            records: take_u64(bytes)?,
            end: take_u64(bytes)?,
            span_ms: take_u64(bytes)?,
            uncopied_ms: take_u64(bytes)?,
        });
    }
    Ok(SenderState {
        stamp_ms,
        read_at: now,
        is_able: flags & ABLE != 0,
        has_given_up: flags & GIVEN_UP != 0,
        is_only_probing: flags & ONLY_PROBING != 0,
        successes,
        is_superseded: flags & SUPERSEDED != 0,
        logs,
        pace: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dispatch::backlogs::wire::Message;
    use crate::membership::wire::recorded::{
        SESSION_0_3_0, SESSION_0_4_0, SESSION_0_5_0, SESSION_0_6_0, session,
    };

    #[test]
    fn reports_of_releases_are_read_and_written() {
        let now = Instant::now();
        let mut messages = session(SESSION_0_3_0);
        messages.extend(session(SESSION_0_4_0));
        messages.extend(session(SESSION_0_5_0));
        messages.extend(session(SESSION_0_6_0));
        // The kinds from 16 on are about copies.
        messages.retain(|received| received.kind.ends_with("#backlogs") && received.bytes[1] < 16);
        assert_eq!(messages.len(), 59 + 64 + 59 + 56);
        for received in messages {
            let (report, extension) = Extension::split(now, &received.bytes).expect("readable");
            let message = Message::decode(report).expect("readable");
            let written = extension.add_to(now, &message.encode());
            assert_eq!(written, received.bytes, "{message:?} {extension:?}");
        }
    }

    #[test]
    fn an_extension_survives_the_wire_and_a_cut_one_is_refused() {
        let now = Instant::now();
        let sender_state = SenderState {
            stamp_ms: 1,
            read_at: now,
            is_able: true,
            has_given_up: true,
            is_only_probing: true,
            successes: 2,
            is_superseded: true,
            pace: None,
            logs: vec![LogSpan {
                copy: Some((3, "holder".into())),
                records: 4,
                end: 5,
                span_ms: 6,
                uncopied_ms: 7,
            }],
        };
        let ended = |outcome| Ended {
            outcome,
            delivered: 9,
            kept_for: Duration::from_secs(12),
        };
        let mut extension = Extension {
            own: Some(sender_state.clone()),
            marks: Vec::new(),
            absent: [("gone".into(), sender_state)].into(),
            outcomes: vec![
                (8, ended(CopyOutcome::Cancelled)),
                (10, ended(CopyOutcome::Adopted { end: 11 })),
            ],
        };
        let older = extension.add_to(now, &Bytes::from_static(b"report"));
        extension.own.as_mut().unwrap().pace = Some(Pace {
            lead_ms: 13,
            on_time_ms: 14,
            delay_ms: 15,
        });
        let run = Run {
            first: 16,
            last: 17,
            step: 18,
            items: 19,
        };
        extension.marks.push((
            20,
            Mark {
                stamp_ms: 21,
                slot_time: 22,
                run,
            },
        ));
        let message = extension.add_to(now, &Bytes::from_static(b"report"));
        assert!(message.starts_with(&older), "version 0.3.0 skips the rest");
        assert_eq!(
            Extension::split(now, &message),
            Ok((&b"report"[..], extension))
        );
        for length in HEAD.len()..message.len() {
            assert_eq!(
                Extension::split(now, &message[..length]).is_ok(),
                length == older.len()
            );
        }
    }
}
