//! A syslog message, and the choice between its formats.

use std::borrow::Cow;

use jiff::tz::TimeZone;

use crate::{rfc3164, rfc5424};

/// The format in which a listener expects messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Format {
    #[default]
    Rfc5424,
    Rfc3164,
    /// Only the priority is parsed, if there is one.
    Raw,
}

/// The parts that Cisco's devices add to messages.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub(crate) struct Cisco {
    pub(crate) message_counter: bool,
    pub(crate) sequence_number: bool,
    pub(crate) hostname: bool,
}

/// The expectations of a listener about its messages.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Dialect {
    pub(crate) format: Format,
    pub(crate) cisco: Cisco,
    /// The time zones of times without one. The zone that puts a time closest to its arrival is used.
    pub(crate) zones: Vec<TimeZone>,
}

/// A parsed message. An empty text means that the part is missing.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Message<'t> {
    pub(crate) priority: Option<u8>,
    pub(crate) timestamp_ns: Option<i64>,
    pub(crate) hostname: &'t str,
    pub(crate) app_name: &'t str,
    pub(crate) proc_id: &'t str,
    pub(crate) msg_id: &'t str,
    /// The structured data: id, name and value of each parameter.
    pub(crate) data: Vec<(&'t str, &'t str, Cow<'t, str>)>,
    pub(crate) counter: &'t str,
    pub(crate) sequence: &'t str,
    /// True if the message has the form of RFC 5424.
    pub(crate) is_5424: bool,
    /// True if the priority is missing, or if a header of RFC 5424 has an error.
    pub(crate) is_malformed: bool,
    pub(crate) text: &'t str,
}

const SEVERITIES: [&str; 8] = [
    "emergency",
    "alert",
    "critical",
    "error",
    "warning",
    "notice",
    "informational",
    "debug",
];

const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv",
    "ftp", "ntp", "security", "console", "cron2", "local0", "local1", "local2", "local3", "local4",
    "local5", "local6", "local7",
];

impl<'t> Message<'t> {
    /// Parses a message. Everything that is not clearly a part of the header stays in the text. `now_ns` is for times
    /// without a year or a zone.
    ///
    /// A message of the other format is understood, too: many senders use RFC 3164 unless they are
    /// told otherwise.
    pub(crate) fn read(text: &'t str, dialect: &Dialect, now_ns: i64) -> Self {
        let (priority, rest) = match priority(text.as_bytes()) {
            Some((priority, rest)) => (Some(priority), &text[text.len() - rest.len()..]),
            None => (None, text),
        };
        let message = if dialect.format == Format::Raw {
            Message {
                text: rest.trim(),
                ..Message::default()
            }
        } else if priority.is_some() {
            rfc5424::parse(rest).unwrap_or_else(|| rfc3164::parse(rest, dialect, now_ns))
        } else {
            // Only a time shows that there is a header at all.
            let with_header =
                Some(rfc3164::parse(rest, dialect, now_ns)).filter(|it| it.timestamp_ns.is_some());
            Message {
                is_malformed: true,
                ..with_header.unwrap_or(Message {
                    text,
                    ..Message::default()
                })
            }
        };
        Message {
            priority,
            ..message
        }
    }

    pub(crate) fn severity(&self) -> Option<&'static str> {
        self.priority
            .map(|priority| SEVERITIES[usize::from(priority % 8)])
    }

    pub(crate) fn facility(&self) -> Option<&'static str> {
        self.priority
            .and_then(|priority| FACILITIES.get(usize::from(priority / 8)))
            .copied()
    }
}

/// Splits off the priority: `<13>`.
pub(crate) fn priority(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let rest = bytes.strip_prefix(b"<")?;
    let (digits, rest) = rest.split_at(
        rest.iter()
            .take(3)
            .take_while(|byte| byte.is_ascii_digit())
            .count(),
    );
    let priority = std::str::from_utf8(digits)
        .ok()?
        .parse()
        .ok()
        .filter(|priority| *priority < 192)?;
    Some((priority, rest.strip_prefix(b">")?))
}

/// Returns true if the word can be the name or the address of a machine.
pub(crate) fn is_hostname(word: &str) -> bool {
    let is_name = word.starts_with(char::is_alphanumeric)
        && word
            .chars()
            .all(|c| c.is_alphanumeric() || matches!(c, '-' | '.' | '_' | '/'))
        && !word.bytes().all(|byte| byte.is_ascii_digit());
    is_name && word.len() <= 255 || word.parse::<std::net::IpAddr>().is_ok()
}

#[cfg(test)]
mod tests;
