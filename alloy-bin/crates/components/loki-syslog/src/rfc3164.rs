//! Messages by RFC 3164, behind their priority: `Oct 11 22:14:15 host app[123]: text`.
//!
//! The RFC describes what senders do rather than what they have to do, so everything but the text
//! may be missing.

use std::net::IpAddr;

use alloy_go_compat::time::{MONTHS, year_near};
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use crate::message::{Cisco, Message};
use crate::rfc5424;

/// Parses what follows the priority. `now_ns` determines the year.
pub(crate) fn parse(text: &str, cisco: Cisco, now_ns: i64) -> Message<'_> {
    let mut message = Message::default();
    let mut rest = text;
    if cisco.message_counter {
        (message.counter, rest) = number(rest);
    }
    if cisco.sequence_number {
        (message.sequence, rest) = number(rest);
    }
    let mut found = time(rest, now_ns);
    if cisco.hostname
        && found.is_none()
        && let Some((hostname, behind)) =
            rest.split_once(": ").filter(|(hostname, _)| !hostname.contains(' '))
    {
        message.hostname = hostname;
        rest = behind;
        found = time(rest, now_ns);
    }
    // Without a time, the whole rest is the text.
    if let Some((timestamp_ns, behind)) = found {
        message.timestamp_ns = Some(timestamp_ns);
        rest = behind;
        if let Some(behind) = rest.strip_prefix(':') {
            // Cisco's devices write no hostname behind the time.
            rest = behind.trim_start();
        } else if message.hostname.is_empty() {
            (message.hostname, rest) = hostname(rest.trim_start());
        }
    }
    (message.app_name, message.proc_id, message.text) = tag(rest);
    message
}

/// Splits off a number such as `000485: `, without its leading zeros.
fn number(text: &str) -> (&str, &str) {
    match text.split_once(": ") {
        Some((number, rest)) if !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()) => {
            let significant = number.trim_start_matches('0');
            (if significant.is_empty() { "0" } else { significant }, rest)
        }
        _ => ("", text),
    }
}

/// Splits off a time: `Oct 11 22:14:15`, perhaps with a fraction, or a time by RFC 3339, which rsyslog
/// can write. A `*` or `.` before it means that a Cisco device has not synchronized its clock.
fn time(text: &str, now_ns: i64) -> Option<(i64, &str)> {
    let text = text.strip_prefix(['*', '.']).unwrap_or(text);
    let end = text.find(' ').unwrap_or(text.len());
    if let Some(timestamp_ns) = rfc5424::timestamp(&text[..end]) {
        return Some((timestamp_ns, &text[end..]));
    }
    let (date, rest) = text.split_at_checked("Oct 11 22:14:15".len())?;
    let number = |from: usize, to: usize| date.get(from..to)?.trim_start().parse::<i8>().ok();
    let month = MONTHS.iter().position(|month| date.starts_with(&month[..3]))? + 1;
    let signs = [date.get(3..4)?, date.get(6..7)?, date.get(9..10)?, date.get(12..13)?];
    if signs != [" ", " ", ":", ":"] {
        return None;
    }
    let (day, hour, minute, second) = (number(4, 6)?, number(7, 9)?, number(10, 12)?, number(13, 15)?);
    let digits = rest.strip_prefix('.').map_or(0, |rest| rest.bytes().take_while(u8::is_ascii_digit).count());
    let nanosecond = format!("{:0<9.9}", rest.get(1..=digits).unwrap_or_default()).parse().unwrap_or(0);
    let rest = if digits > 0 { &rest[digits + 1..] } else { rest };
    let year = year_near(month as i8, now_ns)?;
    let time = DateTime::new(year, month as i8, day, hour, minute, second, nanosecond).ok()?;
    let time = TimeZone::UTC.to_timestamp(time).ok()?;
    let is_end = rest.is_empty() || rest.starts_with([' ', ':']);
    Some((i64::try_from(time.as_nanosecond()).ok().filter(|_| is_end)?, rest))
}

/// Splits off the hostname, unless the first word is the tag or the only one.
fn hostname(text: &str) -> (&str, &str) {
    match text.split_once(' ') {
        Some((word, rest)) if !rest.trim_start().is_empty() => {
            let is_tag = word.ends_with(':') || word.contains('[');
            if is_tag && word.parse::<IpAddr>().is_err() { ("", text) } else { (word, rest.trim_start()) }
        }
        _ => ("", text),
    }
}

/// Returns the program, its process ID and the text of `app[123]: text`.
fn tag(text: &str) -> (&str, &str, &str) {
    // A brace or quote is the beginning of JSON, not of a name.
    let Some(end) = text.find([' ', ':', '[', '{', '"']).filter(|end| *end > 0) else {
        return ("", "", text);
    };
    let (app_name, rest) = text.split_at(end);
    let (proc_id, rest) = match rest.strip_prefix('[') {
        Some(rest) => match rest.split_once(']') {
            Some(found) => found,
            None => return ("", "", text),
        },
        None => ("", rest),
    };
    match rest.strip_prefix(':') {
        Some(rest) => match rest.strip_prefix(' ') {
            Some(rest) if !rest.is_empty() => (app_name, proc_id, rest),
            _ => (app_name, proc_id, text),
        },
        None => ("", "", text),
    }
}
