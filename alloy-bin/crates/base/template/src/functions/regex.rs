//! Functions with regular expressions in Go's syntax. The expression is the first argument.

use alloy_go_compat::regex::replace_all;
use regex::{NoExpand, Regex};

use super::{Function, Outcome, Work, check_length, integer, plain, text};
use crate::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    with("regexMatch", 2, |regex, all| {
        Ok(Value::Bool(regex.is_match(text(all, 1)?)))
    }),
    with("mustRegexMatch", 2, |regex, all| {
        Ok(Value::Bool(regex.is_match(text(all, 1)?)))
    }),
    with("regexFind", 2, find),
    with("mustRegexFind", 2, find),
    with("regexFindAll", 3, find_all),
    with("mustRegexFindAll", 3, find_all),
    with("regexReplaceAll", 3, replace),
    with("mustRegexReplaceAll", 3, replace),
    with("regexReplaceAllLiteral", 3, replace_literally),
    with("mustRegexReplaceAllLiteral", 3, replace_literally),
    with("regexSplit", 3, split),
    with("mustRegexSplit", 3, split),
    plain("regexQuoteMeta", 1, 1, |all| {
        let is_special = |c: char| r"\.+*?()|[]{}^$".contains(c);
        let escaped = |c: char| {
            if is_special(c) {
                format!("\\{c}")
            } else {
                c.to_string()
            }
        };
        Ok(Value::Text(text(all, 0)?.chars().map(escaped).collect()))
    }),
];

const fn with(name: &'static str, count: usize, work: fn(&Regex, &[Value]) -> Outcome) -> Function {
    Function {
        name,
        least: count,
        most: count,
        work: Work::Regex(work),
    }
}

fn find(regex: &Regex, all: &[Value]) -> Outcome {
    Ok(Value::text(
        regex.find(text(all, 1)?).map_or("", |found| found.as_str()),
    ))
}

fn find_all(regex: &Regex, all: &[Value]) -> Outcome {
    let most = usize::try_from(integer(all, 2)?).unwrap_or(usize::MAX);
    Ok(Value::list(
        regex
            .find_iter(text(all, 1)?)
            .take(most)
            .map(|found| Value::text(found.as_str())),
    ))
}

fn replace(regex: &Regex, all: &[Value]) -> Outcome {
    let (whole, new) = (text(all, 1)?, text(all, 2)?);
    check_length(whole.len().saturating_add(expected(regex, whole, new)))?;
    Ok(Value::Text(replace_all(regex, whole, new).into_owned()))
}

fn replace_literally(regex: &Regex, all: &[Value]) -> Outcome {
    let (whole, new) = (text(all, 1)?, text(all, 2)?);
    check_length(whole.len().saturating_add(expected(regex, whole, new)))?;
    Ok(Value::Text(
        regex.replace_all(whole, NoExpand(new)).into_owned(),
    ))
}

/// Returns the most bytes that the replacements add, apart from the groups in them.
fn expected(regex: &Regex, text: &str, new: &str) -> usize {
    // Only long replacements can make a line too long.
    if new.len() < 64 {
        0
    } else {
        regex.find_iter(text).count().saturating_mul(new.len())
    }
}

fn split(regex: &Regex, all: &[Value]) -> Outcome {
    let (text, most) = (text(all, 1)?, integer(all, 2)?);
    if most == 0 {
        return Ok(Value::list([]));
    }
    if text.is_empty() {
        return Ok(Value::list([Value::text("")]));
    }
    let most = usize::try_from(most).unwrap_or(usize::MAX);
    let mut parts = Vec::new();
    let (mut begin, mut end) = (0, 0);
    // Go ignores an empty match at the beginning.
    for found in regex.find_iter(text).filter(|found| found.end() > 0) {
        if parts.len() + 1 == most {
            break;
        }
        end = found.start();
        parts.push(Value::text(&text[begin..end]));
        begin = found.end();
    }
    if end != text.len() {
        parts.push(Value::text(&text[begin..]));
    }
    Ok(Value::list(parts))
}
