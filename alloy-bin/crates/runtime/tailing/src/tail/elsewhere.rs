//! Shared files that another member has read under an earlier name. The paths of a component belong to different members,
//! so a tail asks the ledgers of all others before it reads a file with a rotated name from its beginning.
//!
//! The name only decides whether the members are asked. Lines are left out only if a member has read this very file.
//!
//! IMPORTANT: only the tail of the file's present path leaves lines out. The tail of its earlier path has to read them
//! again when it moves to another member before they are delivered.

use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::opening::{is_file_of, leads_to};
use super::{Begin, Tail};
use crate::Position;
use crate::content::Opened;
use crate::ledger::members::{Answer, Question};

/// The first and the longest pause between two questions about a file that another member still reads.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(16);
/// The fewest digits of a date at the beginning of a name.
const DATE_DIGITS: usize = 6;

/// The question about the file at the path.
#[derive(Debug)]
pub(super) struct Inquiry {
    question: Question,
    stage: Stage,
    /// The pause after the next answer that the file is being read.
    pause: Duration,
}

#[derive(Debug)]
enum Stage {
    Open,
    Answered(Vec<Answer>),
    /// Another member reads the file. The question is repeated after this time.
    Paused(Instant),
}

/// The result of a question.
pub(super) enum Elsewhere {
    /// The answers are missing, so the file has to wait for a moment.
    Unknown,
    /// Another member still reads the file under its earlier name.
    Held,
    /// Nobody reads the file. The position is the furthest at which a member has left it.
    Free(Option<Position>),
}

impl Tail {
    /// Returns the question for the other members, if the next file waits for their answers.
    pub(crate) fn question(&self) -> Option<Vec<u8>> {
        let inquiry = self.pending.inquiry.as_ref()?;
        let is_open = matches!(inquiry.stage, Stage::Open) && !self.pending.waiting.is_empty();
        is_open.then(|| inquiry.question.encode())
    }

    /// Takes the answers to [`Tail::question`].
    pub(crate) fn handle_answers(&mut self, answers: &[Bytes]) {
        if let Some(inquiry) = &mut self.pending.inquiry {
            let answers = answers.iter().filter_map(|answer| Answer::decode(answer));
            inquiry.stage = Stage::Answered(answers.collect());
        }
    }

    /// Returns true if another member has just said that it reads the file at the path.
    pub(super) fn waits_for_member(&self) -> bool {
        self.pending.inquiry.as_ref().is_some_and(|inquiry| {
            matches!(inquiry.stage, Stage::Paused(until) if Instant::now() < until)
                && leads_to(&self.claims.path, inquiry.question.inode)
        })
    }

    /// Returns what the other members know about a file that is about to be read from `begin`.
    pub(super) fn look_elsewhere(
        &mut self,
        opened: &mut Opened,
        begin: Begin,
    ) -> io::Result<Elsewhere> {
        let is_candidate = self.claims.is_shared()
            && *opened.path == *self.claims.path
            && may_be_rotated(&opened.path);
        if !is_candidate {
            return Ok(Elsewhere::Free(None));
        }
        let own = self.first_position(opened, begin)?;
        let earlier = self.pending.inquiry.take();
        if own.offset > 0 || own.intent.is_some() {
            return Ok(Elsewhere::Free(None));
        }
        let inode = opened.seen.identity.inode;
        let question = self.claims.question(inode, opened.content.birth());
        let (stage, pause) = match earlier.filter(|earlier| earlier.question == question) {
            Some(earlier) => (earlier.stage, earlier.pause),
            None => (Stage::Open, PAUSE_MIN),
        };
        let mut wait = |stage, pause| {
            self.pending.inquiry = Some(Box::new(Inquiry {
                question,
                stage,
                pause,
            }));
        };
        let Stage::Answered(mut answers) = stage else {
            wait(Stage::Open, pause);
            return Ok(Elsewhere::Unknown);
        };
        // A file with two names is read under both.
        answers.retain(|answer| !leads_to(&answer.reader, inode));
        if answers.iter().any(|answer| answer.left_at.is_none()) {
            wait(
                Stage::Paused(Instant::now() + pause),
                PAUSE_MAX.min(2 * pause),
            );
            return Ok(Elsewhere::Held);
        }
        let mut furthest: Option<Position> = None;
        for answer in answers {
            if let Some(position) = answer.left_at
                && position.offset > furthest.map_or(0, |known| known.offset)
                && (answer.has_same_birth || is_file_of(opened, &position))
                && opened.holds(&position)?
            {
                furthest = Some(position);
            }
        }
        Ok(Elsewhere::Free(furthest))
    }
}

/// Returns false for names that no program gives to a rotated file, such as `app.log` and `0.log`.
fn may_be_rotated(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().as_encoded_bytes();
    let leading = name.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let dots = name.iter().filter(|byte| **byte == b'.').count();
    leading >= DATE_DIGITS
        || dots > 1
        || name[leading..].iter().any(u8::is_ascii_digit)
        || name.ends_with(b".old")
}
