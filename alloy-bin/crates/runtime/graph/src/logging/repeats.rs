//! Suppresses and counts warnings and errors that one place in the code logs too often.

use std::collections::HashMap;
use std::sync::Mutex;

use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::{Event, Level};

/// The maximum number of log lines from one place between two calls of [`Repeats::tell`]. It is
/// enough to see which components or targets are affected.
const BURST: u32 = 30;

/// The number of log lines from each place in the code.
#[derive(Default)]
pub(super) struct Repeats(Mutex<HashMap<Identifier, RecentLines>>);

struct RecentLines {
    times: u32,
    message: String,
}

impl Repeats {
    /// Returns true if the event should be logged. Events at `info` report a change of state or
    /// were requested, so they have no limit.
    pub(super) fn allows(&self, event: &Event<'_>) -> bool {
        let metadata = event.metadata();
        if *metadata.level() > Level::WARN {
            return true;
        }
        let mut said = self.0.lock().expect("no code panics while holding it");
        let said = said.entry(metadata.callsite()).or_insert_with(|| {
            let mut message = Message(String::new());
            event.record(&mut message);
            RecentLines {
                times: 0,
                message: message.0,
            }
        });
        said.times = said.times.saturating_add(1);
        said.times <= BURST
    }

    /// Logs the number of suppressed lines since the last call, and resets all counts.
    pub(super) fn tell(&self) {
        // Release the lock first, because the following log lines are counted here too.
        let said = std::mem::take(&mut *self.0.lock().expect("no code panics while holding it"));
        for RecentLines { times, message } in said.into_values().filter(|said| said.times > BURST) {
            tracing::warn!(
                problem = false,
                left_out = times - BURST,
                said = message,
                "a message has repeated too often, and its repetitions are left out"
            );
        }
    }
}

/// The message of an event.
struct Message(String);

impl Visit for Message {
    fn record_debug(&mut self, field: &Field, value: &dyn std::fmt::Debug) {
        if field.name() == "message" {
            self.0 = format!("{value:?}");
        }
    }
}
