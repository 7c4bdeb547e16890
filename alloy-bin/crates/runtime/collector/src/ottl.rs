//! OTTL in components: the arguments `error_mode` and `context`, and the errors of statements.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use alloy_config::{Body, ConversionError, FromValue, Value};
use alloy_formats::telemetry::{Collect, Page, Signal, metrics};
use alloy_ottl::{Context, ErrorMode, Fault, Refused};

/// The argument `error_mode`.
#[derive(Clone, Copy, Default)]
pub struct Mode(pub ErrorMode);

impl FromValue for Mode {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let value = lower_case(value);
        let choices = [
            ("ignore", ErrorMode::Ignore),
            ("silent", ErrorMode::Silent),
            ("propagate", ErrorMode::Propagate),
        ];
        ConversionError::one_of(&value, &choices).map(Mode)
    }

    fn told(&self) -> Option<String> {
        let name = match self.0 {
            ErrorMode::Ignore => "ignore",
            ErrorMode::Silent => "silent",
            ErrorMode::Propagate => "propagate",
        };
        name.to_owned().told()
    }
}

/// The argument `context`.
#[derive(Clone, Copy)]
struct Named(Context);

impl FromValue for Named {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let choices = Context::ALL.map(|context| (context.name(), context));
        ConversionError::one_of(&lower_case(value), &choices).map(Named)
    }
}

/// Names may be written in any letter case.
fn lower_case(value: &Value) -> Value {
    match value {
        Value::String(text) => Value::from(text.to_lowercase()),
        other => other.clone(),
    }
}

/// Reads the argument `context`, which must be one of the signal's.
pub fn read_context(body: &mut Body<'_>, signal: Signal) -> Option<Context> {
    let Named(context) = body.optional("context", None)?;
    let known = Context::of(signal);
    if !known.contains(&context) {
        let names: Vec<String> = known
            .iter()
            .map(|context| format!("{:?}", context.name()))
            .collect();
        body.error_at(
            "context",
            format!("{} have the contexts {}", signal.name(), names.join(", ")),
        );
    }
    Some(context)
}

/// Reports statements and conditions that were refused. `lists` are the attributes of both.
pub fn report(body: &mut Body<'_>, lists: [&str; 2], refused: Vec<Refused>) {
    for Refused {
        is_condition,
        index,
        problem,
    } in refused
    {
        body.error_inside(
            lists[usize::from(is_condition)],
            index,
            problem.at,
            problem.message,
        );
    }
}

metrics! {
    /// Counts and logs the errors of statements.
    pub struct Complaints {
        id: Arc<str>,
        by_statement: Mutex<HashMap<String, Complaint>>,
        /// Statements and conditions that failed on an item.
        errors: AtomicU64 = counter("alloy_otelcol_ottl_errors_total"),
    }
}

/// The errors of one statement.
struct Complaint {
    logged: Instant,
    /// The number of errors since then.
    silent: u64,
}

/// The time between two lines about the same statement.
const LOGGED_EVERY: Duration = Duration::from_secs(60);
/// The longest error in a line of the log, in bytes. It may quote data.
const ERROR_BYTES_MAX: usize = 300;

impl Complaints {
    /// Returns a log without errors. `id` is the ID of the component.
    pub fn new(id: Arc<str>) -> Self {
        Complaints {
            id,
            by_statement: Mutex::default(),
            errors: AtomicU64::new(0),
        }
    }

    /// Forgets all statements, because others have taken their place.
    pub fn clear(&self) {
        self.by_statement
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clear();
    }

    /// Writes the number of errors.
    pub fn collect(&self, page: &mut Page) {
        Collect::collect(self, page);
    }

    /// Notes an error. The same statement is logged once in a while.
    pub fn note(&self, statement: &str, mode: ErrorMode, fault: &Fault) {
        self.errors.fetch_add(1, Ordering::Relaxed);
        if mode == ErrorMode::Silent {
            return;
        }
        let mut complaints = self
            .by_statement
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let now = Instant::now();
        let errors = match complaints.get_mut(statement) {
            Some(complaint) if now.duration_since(complaint.logged) < LOGGED_EVERY => {
                complaint.silent += 1;
                return;
            }
            Some(complaint) => {
                std::mem::replace(
                    complaint,
                    Complaint {
                        logged: now,
                        silent: 0,
                    },
                )
                .silent
                    + 1
            }
            None => {
                complaints.insert(
                    statement.to_owned(),
                    Complaint {
                        logged: now,
                        silent: 0,
                    },
                );
                1
            }
        };
        drop(complaints);
        let error = fault.to_string();
        let error = &error[..error.floor_char_boundary(ERROR_BYTES_MAX)];
        tracing::warn!(
            component_id = &*self.id,
            statement,
            error,
            errors,
            "cannot execute a statement"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_that_fails_often_has_one_line_unless_it_is_silent() {
        for (mode, silent) in [
            (ErrorMode::Ignore, Some(29)),
            (ErrorMode::Propagate, Some(29)),
            (ErrorMode::Silent, None),
        ] {
            let complaints = Complaints::new("stage".into());
            for _ in 0..30 {
                complaints.note("set(a, 5)", mode, &Fault::from("expected a string"));
            }
            let by_statement = complaints.by_statement.lock().unwrap();
            let found = by_statement.values().map(|complaint| complaint.silent);
            assert_eq!(Vec::from_iter(found), Vec::from_iter(silent), "{mode:?}");
            assert_eq!(complaints.errors.load(Ordering::Relaxed), 30);
        }
    }
}
