//! Messages by RFC 5424, behind their priority:
//! `1 2003-10-11T22:14:15.003Z host app 123 ID47 [id name="value"] text`.

use std::borrow::Cow;

use jiff::Timestamp;

use crate::message::Message;

/// The sign for a missing part.
const NIL: &str = "-";

/// Parses what follows the priority. Returns `None` if it does not begin with a version: then it has
/// another format. The error is human-readable.
pub(crate) fn parse(text: &str) -> Option<Result<Message<'_>, String>> {
    let (version, rest) = text.split_once(' ')?;
    let is_version = matches!(version.len(), 1..=3) && version.bytes().all(|byte| byte.is_ascii_digit());
    (is_version && !version.starts_with('0')).then(|| header(rest))
}

fn header(text: &str) -> Result<Message<'_>, String> {
    let mut rest = text;
    let mut part = |name: &str| {
        let (part, behind) = rest.split_once(' ').ok_or_else(|| format!("the {name} is missing"))?;
        rest = behind;
        Ok::<_, String>(if part == NIL { "" } else { part })
    };
    let time = part("time")?;
    let (hostname, app_name) = (part("hostname")?, part("app name")?);
    let (proc_id, msg_id) = (part("process ID")?, part("message ID")?);
    let timestamp_ns = match time {
        "" => None,
        time => {
            Some(timestamp(time).ok_or_else(|| format!("{time:?} is no time such as 2003-10-11T22:14:15Z"))?)
        }
    };
    let (data, rest) = data(rest)?;
    let text = match rest.strip_prefix(' ') {
        // The mark says that the text is UTF-8. It is no part of the text.
        Some(text) => text.strip_prefix('\u{feff}').unwrap_or(text),
        None if rest.is_empty() => "",
        None => return Err("a blank is missing behind the structured data".to_owned()),
    };
    let message =
        Message { timestamp_ns, hostname, app_name, proc_id, msg_id, data, text, ..Message::default() };
    Ok(Message { is_5424: true, ..message })
}

/// Reads a time by RFC 3339.
pub(crate) fn timestamp(text: &str) -> Option<i64> {
    let is_date = text.len() >= 20 && text.as_bytes()[10] == b'T';
    let time: Timestamp = text.parse().ok().filter(|_| is_date)?;
    i64::try_from(time.as_nanosecond()).ok()
}

type Data<'t> = Vec<(&'t str, &'t str, Cow<'t, str>)>;

/// Reads `-` or `[id name="value" ...][...]`, and returns the rest.
fn data(text: &str) -> Result<(Data<'_>, &str), String> {
    let mut data = Vec::new();
    if let Some(rest) = text.strip_prefix(NIL) {
        return Ok((data, rest));
    }
    if !text.starts_with('[') {
        return Err("the structured data is missing; it is \"-\" if there is none".to_owned());
    }
    let mut rest = text;
    while let Some(element) = rest.strip_prefix('[') {
        let end = element.find([' ', ']']).ok_or("the structured data has no end")?;
        let id = &element[..end];
        rest = &element[end..];
        while let Some(parameter) = rest.strip_prefix(' ') {
            let (name, behind) =
                parameter.split_once("=\"").ok_or("a value in the structured data is missing")?;
            let (value, behind) = value(behind).ok_or("a quote in the structured data is missing")?;
            data.push((id, name, value));
            rest = behind;
        }
        rest = rest.strip_prefix(']').ok_or("a \"]\" in the structured data is missing")?;
    }
    Ok((data, rest))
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
