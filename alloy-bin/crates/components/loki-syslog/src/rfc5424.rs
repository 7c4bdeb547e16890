//! Messages by RFC 5424, behind their priority:
//! `1 2003-10-11T22:14:15.003Z host app 123 ID47 [id name="value"] text`.

use std::borrow::Cow;

use jiff::Timestamp;

use crate::message::{Message, is_hostname};

/// The sign for a missing part.
const NIL: &str = "-";

/// Parses what follows the priority. Returns `None` if it does not begin with a version and a time: then it has another
/// format.
pub(crate) fn parse(text: &str) -> Option<Message<'_>> {
    let (version, rest) = text.split_once(' ')?;
    let is_version =
        matches!(version.len(), 1..=3) && version.bytes().all(|byte| byte.is_ascii_digit());
    let (time, rest) = rest
        .split_once(' ')
        .filter(|_| is_version && !version.starts_with('0'))?;
    let timestamp_ns = if time == NIL {
        None
    } else {
        Some(timestamp(time)?)
    };
    let message = header(rest).or_else(|| {
        // Many vendors write their own format after the time, or after the hostname.
        let (hostname, text) = rest
            .split_once(' ')
            .filter(|(word, _)| is_hostname(word))
            .unwrap_or(("", rest));
        timestamp_ns.map(|_| Message {
            hostname,
            text,
            is_malformed: true,
            ..Message::default()
        })
    });
    Some(Message {
        timestamp_ns,
        is_5424: true,
        ..message?
    })
}

/// Parses what follows the time.
fn header(text: &str) -> Option<Message<'_>> {
    let mut parts = text.splitn(5, ' ');
    let mut part = || parts.next().map(|part| if part == NIL { "" } else { part });
    let (hostname, app_name, proc_id, msg_id) = (part()?, part()?, part()?, part()?);
    let header = Message {
        hostname,
        app_name,
        proc_id,
        msg_id,
        ..Message::default()
    };
    let rest = parts.next()?;
    match data(rest) {
        // The mark says that the text is UTF-8. It is no part of the text.
        Some((data, text)) => Some(Message {
            data,
            text: text.strip_prefix('\u{feff}').unwrap_or(text),
            ..header
        }),
        // Heroku leaves the structured data out, and Check Point has its own syntax. The dash shows the end of the header.
        None => msg_id.is_empty().then_some(Message {
            text: rest,
            is_malformed: true,
            ..header
        }),
    }
}

/// Reads a time by RFC 3339.
pub(crate) fn timestamp(text: &str) -> Option<i64> {
    let is_date = text.len() >= 20 && text.as_bytes()[10] == b'T';
    let time: Timestamp = text.parse().ok().filter(|_| is_date)?;
    i64::try_from(time.as_nanosecond()).ok()
}

type Data<'t> = Vec<(&'t str, &'t str, Cow<'t, str>)>;

/// Reads `-` or `[id name="value" ...][...]`, and returns the text after it.
fn data(text: &str) -> Option<(Data<'_>, &str)> {
    let is_name = |name: &str| !name.is_empty() && !name.contains([' ', '"', '=', ']']);
    let mut data = Vec::new();
    let mut rest = text;
    while let Some(element) = rest.strip_prefix('[') {
        let id = Some(&element[..element.find([' ', ']'])?]).filter(|id| is_name(id))?;
        rest = &element[id.len()..];
        while let Some(parameter) = rest.strip_prefix(' ') {
            let (name, behind) = parameter
                .split_once("=\"")
                .filter(|(name, _)| is_name(name))?;
            let (value, behind) = value(behind)?;
            data.push((id, name, value));
            rest = behind;
        }
        rest = rest.strip_prefix(']')?;
    }
    if rest.len() == text.len() {
        rest = rest.strip_prefix(NIL)?;
    }
    Some((
        data,
        if rest.is_empty() {
            rest
        } else {
            rest.strip_prefix(' ')?
        },
    ))
}

/// Reads a value up to its quote, with the escapes `\"`, `\\` and `\]`. Returns the rest.
fn value(text: &str) -> Option<(Cow<'_, str>, &str)> {
    let end = text.find(['"', '\\'])?;
    if text[end..].starts_with('"') {
        return Some((Cow::Borrowed(&text[..end]), &text[end + 1..]));
    }
    let mut value = String::new();
    let mut characters = text.char_indices();
    while let Some((at, character)) = characters.next() {
        match character {
            '"' => return Some((Cow::Owned(value), &text[at + 1..])),
            '\\' => match characters.next()?.1 {
                escaped @ ('"' | '\\' | ']') => value.push(escaped),
                other => value.extend(['\\', other]),
            },
            other => value.push(other),
        }
    }
    None
}
