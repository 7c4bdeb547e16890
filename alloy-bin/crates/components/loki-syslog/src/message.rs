//! A syslog message, and the choice between its formats.

use std::borrow::Cow;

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
    pub(crate) text: &'t str,
}

const SEVERITIES: [&str; 8] =
    ["emergency", "alert", "critical", "error", "warning", "notice", "informational", "debug"];

const FACILITIES: [&str; 24] = [
    "kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp",
    "ntp", "security", "console", "cron2", "local0", "local1", "local2", "local3", "local4", "local5",
    "local6", "local7",
];

impl<'t> Message<'t> {
    /// Parses a message. `now_ns` is for times without a year. The error is human-readable.
    ///
    /// A message of the other format is understood, too: many senders use RFC 3164 unless they are
    /// told otherwise.
    pub(crate) fn read(text: &'t str, format: Format, cisco: Cisco, now_ns: i64) -> Result<Self, String> {
        let (priority, rest) = match priority(text) {
            Some((priority, rest)) => (Some(priority), rest),
            None if format == Format::Raw => (None, text),
            None => return Err("it does not begin with a priority such as <13>".to_owned()),
        };
        let message = match (format, rfc5424::parse(rest)) {
            (Format::Raw, _) => Message { text: rest.trim(), ..Message::default() },
            (_, Some(Ok(message))) => message,
            (Format::Rfc5424, Some(Err(reason))) => return Err(format!("it is not RFC 5424: {reason}")),
            (_, _) => rfc3164::parse(rest, cisco, now_ns),
        };
        Ok(Message { priority, ..message })
    }

    pub(crate) fn severity(&self) -> Option<&'static str> {
        self.priority.map(|priority| SEVERITIES[usize::from(priority % 8)])
    }

    pub(crate) fn facility(&self) -> Option<&'static str> {
        self.priority.and_then(|priority| FACILITIES.get(usize::from(priority / 8))).copied()
    }
}

/// Splits off the priority: `<13>`.
fn priority(text: &str) -> Option<(u8, &str)> {
    let (number, rest) = text.strip_prefix('<')?.split_once('>')?;
    let is_number = matches!(number.len(), 1..=3) && number.bytes().all(|byte| byte.is_ascii_digit());
    let priority = number.parse().ok().filter(|priority| is_number && *priority < 192)?;
    Some((priority, rest))
}

#[cfg(test)]
mod tests;
