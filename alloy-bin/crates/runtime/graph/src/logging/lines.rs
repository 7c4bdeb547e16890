//! The lines of the agent's log, in logfmt or JSON, with the keys `ts`, `level` and `msg`, as in Alloy.

use std::fmt::{self, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::{FormatEvent, FormatFields, Writer};
use tracing_subscriber::fmt::{FmtContext, time::FormatTime};
use tracing_subscriber::registry::LookupSpan;

use super::listing::UNLISTED;
use super::{Format, REPEATS};
use alloy_system::Account;

/// The writer of lines. Its clones share the format, which may change at any time.
#[derive(Clone)]
pub(super) struct Lines(Arc<AtomicBool>);

impl Lines {
    pub(super) fn new(format: Format) -> Self {
        Lines(Arc::new(AtomicBool::new(format == Format::Json)))
    }

    pub(super) fn change(&self, format: Format) {
        self.0.store(format == Format::Json, Ordering::Relaxed);
    }

    fn format(&self) -> Format {
        if self.0.load(Ordering::Relaxed) {
            Format::Json
        } else {
            Format::Logfmt
        }
    }
}

impl<S, N> FormatEvent<S, N> for Lines
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        if !REPEATS.allows(event) {
            return Ok(());
        }
        let mut time = String::new();
        tracing_subscriber::fmt::time::SystemTime.format_time(&mut Writer::new(&mut time))?;
        let mut line = Line {
            format: self.format(),
            text: String::with_capacity(256),
        };
        line.add("ts", &time);
        line.add("level", level_name(*event.metadata().level()));
        event.record(&mut line);
        let account = Account::current();
        if !account.id().is_empty() && event.metadata().fields().field("component_id").is_none() {
            line.add("component_id", account.id());
        }
        writeln!(writer, "{}", line.finish())
    }
}

fn level_name(level: Level) -> &'static str {
    match level {
        Level::ERROR => "error",
        Level::WARN => "warn",
        Level::INFO => "info",
        Level::DEBUG => "debug",
        Level::TRACE => "trace",
    }
}

/// A line that is being written.
struct Line {
    format: Format,
    text: String,
}

impl Line {
    fn key(&mut self, key: &str) {
        let key = if key == "message" { "msg" } else { key };
        match self.format {
            Format::Logfmt if self.text.is_empty() => {}
            Format::Logfmt => self.text.push(' '),
            Format::Json => self.text.push(if self.text.is_empty() { '{' } else { ',' }),
        }
        match self.format {
            Format::Logfmt => self.text.extend([key, "="]),
            Format::Json => self.text.extend(["\"", key, "\":"]),
        }
    }

    /// Adds a text. Both formats quote it in the same way.
    fn add(&mut self, key: &str, value: &str) {
        self.key(key);
        let is_plain =
            |c: char| !c.is_control() && !c.is_whitespace() && !matches!(c, '=' | '"' | '\\');
        if self.format == Format::Logfmt && !value.is_empty() && value.chars().all(is_plain) {
            self.text.push_str(value);
        } else {
            self.text
                .push_str(&serde_json::Value::from(value).to_string());
        }
    }

    /// Adds a number or a boolean.
    fn add_plain(&mut self, field: &Field, value: impl fmt::Display) {
        self.key(field.name());
        // Writing to a string never fails.
        let _ = write!(self.text, "{value}");
    }

    fn finish(mut self) -> String {
        if self.format == Format::Json {
            self.text.push('}');
        }
        self.text
    }
}

impl Visit for Line {
    fn record_f64(&mut self, field: &Field, value: f64) {
        // JSON has no infinity.
        if value.is_finite() {
            self.add_plain(field, value)
        } else {
            self.add(field.name(), &value.to_string())
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.add_plain(field, value);
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.add_plain(field, value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        if field.name() != UNLISTED {
            self.add_plain(field, value);
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.add(field.name(), value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.add(field.name(), &format!("{value:?}"));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl std::io::Write for Written {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().extend(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    /// Returns what `log` writes behind the time.
    fn written(format: Format, log: impl FnOnce()) -> String {
        let written = Written::default();
        let writer = written.clone();
        let layer = tracing_subscriber::fmt::layer()
            .event_format(Lines::new(format))
            .with_writer(move || writer.clone());
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), log);
        let line = String::from_utf8(written.0.lock().unwrap().clone()).unwrap();
        let (time, rest) = line.split_once("level").unwrap();
        let year = time.trim_start_matches(['{', '"', 't', 's', ':', '=']);
        assert!(year.starts_with("20") && year.contains("Z"), "{line}");
        rest.to_owned()
    }

    #[test]
    fn a_line_has_the_keys_of_alloy_and_quotes_that_logfmt_knows() {
        let log = || {
            tracing::warn!(
                count = 2,
                ratio = 0.5,
                ok = true,
                empty = "",
                url = "http://a/?b=c",
                "can't \"open\"\n"
            );
        };
        let logfmt = "=warn msg=\"can't \\\"open\\\"\\n\" count=2 ratio=0.5 ok=true empty=\"\" url=\"http://a/?b=c\"\n";
        assert_eq!(written(Format::Logfmt, log), logfmt);
        let json = written(Format::Json, log);
        assert_eq!(
            json,
            "\":\"warn\",\"msg\":\"can't \\\"open\\\"\\n\",\"count\":2,\"ratio\":0.5,\"ok\":true,\"empty\":\"\",\
             \"url\":\"http://a/?b=c\"}\n"
        );
        let shown = std::net::Ipv4Addr::LOCALHOST;
        let log = || tracing::error!(address = %shown, error = "C:\\temp", "gone");
        assert_eq!(
            written(Format::Logfmt, log),
            "=error msg=gone address=127.0.0.1 error=\"C:\\\\temp\"\n"
        );
        let log = || tracing::info!(ratio = f64::INFINITY, "x");
        assert_eq!(
            written(Format::Json, log),
            "\":\"info\",\"msg\":\"x\",\"ratio\":\"inf\"}\n"
        );
    }
}
