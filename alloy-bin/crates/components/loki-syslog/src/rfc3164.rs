//! Messages by RFC 3164, behind their priority: `Oct 11 22:14:15 host app[123]: text`.
//!
//! The RFC describes what senders do rather than what they have to do, so everything but the text
//! may be missing.

use alloy_go_compat::time::{MONTHS, year_near};
use jiff::civil::{Date, Time};
use jiff::tz::TimeZone;

use crate::message::{Dialect, Message, is_hostname};
use crate::rfc5424;

/// Parses what follows the priority. `now_ns` determines the year.
pub(crate) fn parse<'t>(text: &'t str, dialect: &Dialect, now_ns: i64) -> Message<'t> {
    let Dialect { cisco, zones, .. } = dialect;
    // Cisco's devices write up to two numbers and their name before the time, each with a colon.
    let (first, after_first) = number(text);
    let (second, after_numbers) = number(after_first);
    let mut message = Message::default();
    match (cisco.message_counter, cisco.sequence_number) {
        (true, true) => (message.counter, message.sequence) = (first, second),
        (true, false) => message.counter = first,
        (false, true) => message.sequence = if second.is_empty() { first } else { second },
        (false, false) => {}
    }
    let has_numbers = !first.is_empty();
    let mut found = time(after_numbers, has_numbers, zones, now_ns);
    let mut rest = if cisco.message_counter || cisco.sequence_number {
        after_numbers
    } else {
        text
    };
    if found.is_none()
        && (has_numbers || cisco.hostname)
        && let Some((hostname, behind)) = after_numbers
            .split_once(": ")
            .filter(|(word, _)| is_hostname(word))
    {
        // The sequence number may also follow the name.
        let (sequence, behind) = number(behind);
        found = time(behind, true, zones, now_ns);
        if found.is_some() || cisco.hostname && behind.starts_with('%') {
            (message.hostname, rest) = (hostname, behind);
            if cisco.sequence_number && !sequence.is_empty() {
                message.sequence = sequence;
            }
        }
    }
    // Without a time, the whole rest is the text.
    if let Some((timestamp_ns, behind)) = found {
        message.timestamp_ns = Some(timestamp_ns);
        rest = behind.strip_prefix(':').unwrap_or(behind).trim_start();
        // Cisco's devices write a colon instead of a hostname behind the time.
        if !behind.starts_with(':') && message.hostname.is_empty() {
            (message.hostname, rest) = hostname(rest);
        }
    }
    (message.app_name, message.proc_id, message.text) = tag(rest);
    message
}

/// Splits off a number such as `000485: `, without its leading zeros.
fn number(text: &str) -> (&str, &str) {
    let (number, rest) = digits(text);
    match rest.strip_prefix(": ").filter(|_| !number.is_empty()) {
        Some(rest) => {
            let significant = number.trim_start_matches('0');
            (
                if significant.is_empty() {
                    "0"
                } else {
                    significant
                },
                rest,
            )
        }
        None => ("", text),
    }
}

fn digits(text: &str) -> (&str, &str) {
    text.split_at(text.bytes().take_while(u8::is_ascii_digit).count())
}

/// Splits off a time: `Oct 11 22:14:15`, perhaps with a year, a fraction and a zone, or a time by RFC 3339, which rsyslog
/// can write. A `*` or `.` before it means that a Cisco device has not synchronized its clock.
fn time<'t>(
    text: &'t str,
    is_cisco: bool,
    zones: &[TimeZone],
    now_ns: i64,
) -> Option<(i64, &'t str)> {
    let text = text.trim_start_matches([' ', ':']);
    let text = text.strip_prefix(['*', '.']).unwrap_or(text);
    let word = text.split(' ').next()?.trim_end_matches(':');
    if let Some(timestamp_ns) = rfc5424::timestamp(word) {
        return Some((timestamp_ns, &text[word.len()..]));
    }
    let (year_first, rest) = year(text);
    let rest = rest.trim_start();
    let month = MONTHS
        .iter()
        .position(|month| rest.starts_with(&month[..3]))? as i8
        + 1;
    let (day, rest) = digits(rest[3..].strip_prefix(' ')?.trim_start());
    let (year_between, rest) = year(rest);
    let (time, rest) = time_of_day(rest.strip_prefix(' ')?)?;
    let (year_last, rest) = year(rest);
    let year = year_first
        .or(year_between)
        .or(year_last)
        .or_else(|| year_near(month, now_ns))?;
    let local = Date::new(year, month, day.parse().ok()?)
        .ok()?
        .to_datetime(time);
    let (zone, rest) = zone_name(rest, is_cisco);
    let in_zone =
        |zone: &TimeZone| i64::try_from(zone.to_timestamp(local).ok()?.as_nanosecond()).ok();
    let timestamp_ns = match zone {
        "UTC" | "GMT" => in_zone(&TimeZone::UTC),
        _ => zones
            .iter()
            .filter_map(in_zone)
            .min_by_key(|time_ns| time_ns.abs_diff(now_ns)),
    };
    Some((
        timestamp_ns.filter(|_| rest.is_empty() || rest.starts_with([' ', ':']))?,
        rest,
    ))
}

/// Splits off a year and the blank before it.
fn year(text: &str) -> (Option<i16>, &str) {
    let (year, rest) = digits(text.strip_prefix(' ').unwrap_or(text));
    let is_year = |year: &i16| (1970..2100).contains(year) && rest.starts_with([' ', ':']);
    year.parse()
        .ok()
        .filter(is_year)
        .map_or((None, text), |year| (Some(year), rest))
}

/// Splits off `22:14:15` or `22:14:15.003`.
fn time_of_day(text: &str) -> Option<(Time, &str)> {
    let (hour, rest) = digits(text);
    let (minute, rest) = digits(rest.strip_prefix(':')?);
    let (second, rest) = digits(rest.strip_prefix(':')?);
    let (fraction, rest) = rest.strip_prefix('.').map_or(("", rest), digits);
    let nine = fraction.bytes().chain(std::iter::repeat(b'0')).take(9);
    let nanosecond = nine.fold(0, |number, digit| number * 10 + i32::from(digit - b'0'));
    Some((
        Time::new(
            hour.parse().ok()?,
            minute.parse().ok()?,
            second.parse().ok()?,
            nanosecond,
        )
        .ok()?,
        rest,
    ))
}

/// Splits off the abbreviation of a time zone. Only in Cisco's messages, `CET:` cannot be the name of a program.
fn zone_name(text: &str, is_cisco: bool) -> (&str, &str) {
    let Some(word) = text.strip_prefix(' ') else {
        return ("", text);
    };
    let (name, rest) = word.split_at(word.bytes().take_while(u8::is_ascii_alphabetic).count());
    let is_zone = matches!(name, "UTC" | "GMT") && rest.starts_with([' ', ':'])
        || is_cisco && !name.is_empty() && rest.starts_with(':')
        || matches!(name.len(), 2..=5)
            && name.bytes().all(|byte| byte.is_ascii_uppercase())
            && rest.starts_with(": %");
    if is_zone { (name, rest) } else { ("", text) }
}

/// Splits off the hostname, unless the first word is the tag, the only one, or no name.
fn hostname(text: &str) -> (&str, &str) {
    match text.split_once(' ') {
        Some((word, rest)) if is_hostname(word) && !rest.trim_start().is_empty() => {
            // Cisco's firewalls write `name : %ASA-6-302013: text`.
            (word, rest.strip_prefix(": ").unwrap_or(rest).trim_start())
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
    // A number, a part of a time, `key=value` or a URL is no name of a program.
    if !app_name.contains(char::is_alphabetic)
        || app_name.contains(['=', '|', ',', '\n'])
        || rest.starts_with("://")
    {
        return ("", "", text);
    }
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
