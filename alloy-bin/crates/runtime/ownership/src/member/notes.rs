//! The facts that a member notes about the keys that it works on: the last activity and the last error.

use std::collections::HashMap;
use std::sync::Mutex;

use serde::{Deserialize, Serialize};

use super::shard::{Core, Keeper};
use crate::lock::lock;

/// The latest facts about a key.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Fact {
    /// The time of the last activity, in milliseconds since the Unix epoch.
    pub last_ms: i64,
    /// The error of that activity; `None` if it succeeded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The number of seconds since this member began to work on the key.
    #[serde(default)]
    pub seconds: u64,
    /// The duration of a scrape, in milliseconds; `None` for files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration_ms: Option<u64>,
    /// The number of samples that a scrape brought; `None` for files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub samples: Option<u64>,
    /// The number of samples that were left after sums and relabeling; `None` for files, and from older members.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub samples_sent: Option<u64>,
}

/// The recorded facts about a component's keys.
pub(crate) type Notes = Mutex<HashMap<u64, Note>>;

/// A recorded fact. A component may read tens of thousands of files, and of these only the time is known.
pub(crate) enum Note {
    Time { last_ms: i64 },
    Fact(Box<Fact>),
}

impl Note {
    pub(crate) fn fact(&self) -> Fact {
        match self {
            Note::Time { last_ms } => Fact {
                last_ms: *last_ms,
                ..Fact::default()
            },
            Note::Fact(fact) => Fact::clone(fact),
        }
    }
}

impl Core {
    /// Removes the facts about a key that no longer runs here.
    pub(crate) fn forget_notes(&self, key: u64) {
        lock(&self.notes).remove(&key);
    }
}

impl Keeper {
    /// Records the latest activity for a key that runs here, and its error, if any.
    pub fn note(&self, key: u64, last_ms: i64, error: Option<String>) {
        match error {
            None => self.put_note(key, Note::Time { last_ms }),
            error => self.note_fact(
                key,
                Fact {
                    last_ms,
                    error,
                    ..Fact::default()
                },
            ),
        }
    }

    /// Records the latest facts about a key that runs here. `seconds` is filled in when they are read.
    pub fn note_fact(&self, key: u64, fact: Fact) {
        self.put_note(key, Note::Fact(Box::new(fact)));
    }

    /// Records the errors of all keys that fail. The errors of the other keys are over.
    pub(crate) fn replace_errors(&self, errors: Vec<(u64, String)>) {
        for note in lock(&self.core.notes).values_mut() {
            if let Note::Fact(fact) = note {
                *note = Note::Time {
                    last_ms: fact.last_ms,
                };
            }
        }
        let now_ms = jiff::Timestamp::now().as_millisecond();
        errors
            .into_iter()
            .for_each(|(key, error)| self.note(key, now_ms, Some(error)));
    }

    fn put_note(&self, key: u64, note: Note) {
        lock(&self.core.notes).insert(key, note);
    }
}
