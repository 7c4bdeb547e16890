//! Makes each warning and error of the agent's log a problem, so that no fault is seen only in the log.
//!
//! A line with the field `problem = false` is not listed. That is for states which the list has from another source,
//! and for advice.

use std::fmt::{Debug, Write as _};

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::layer::{Context, Layer};

use alloy_system::{Severity, list_log_line};

/// The field that keeps a line out of the list. It is not printed.
pub(super) const UNLISTED: &str = "problem";

/// The layer that lists lines. It is given only warnings and errors.
pub(super) struct Listing;

impl<S: Subscriber> Layer<S> for Listing {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let metadata = event.metadata();
        if metadata.fields().field(UNLISTED).is_none() {
            let mut line = Line::default();
            event.record(&mut line);
            let severity = if *metadata.level() == Level::ERROR {
                Severity::Error
            } else {
                Severity::Warning
            };
            list_log_line(severity, &line.message, line.fields.trim_start());
        }
    }
}

#[derive(Default)]
struct Line {
    message: String,
    fields: String,
}

impl Visit for Line {
    fn record_str(&mut self, field: &Field, value: &str) {
        if !value.is_empty() {
            self.record_debug(field, &value);
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        match field.name() {
            "message" => self.message = format!("{value:?}"),
            "component_id" if !alloy_system::Account::current().id().is_empty() => {}
            // Writing to a string never fails.
            name => _ = write!(self.fields, " {name}={value:?}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;
    use alloy_system::{Account, Flow};

    #[test]
    fn a_warning_is_a_problem_of_its_component_unless_it_says_otherwise() {
        let account = Account::new("a".into(), Flow::Source);
        tracing::subscriber::with_default(tracing_subscriber::registry().with(Listing), || {
            account.enter(|| {
                tracing::warn!(component_id = "a", path = "/x", member = "", "a new fault");
                tracing::warn!(problem = false, "advice");
            });
        });
        let details: Vec<String> = account
            .problems()
            .into_iter()
            .map(|problem| problem.detail)
            .collect();
        assert_eq!(details, ["a new fault: path=\"/x\""]);
    }
}
