//! Functions for texts. Those with a capital letter are Alloy's: the text is their first argument.
//! The others are Sprig's, which take it last, so that it can come from a pipe.

use std::collections::BTreeMap;

use alloy_go_compat::quote;

use super::{Function, MANY, Outcome, check_length, integer, list, plain, printed, text};
use crate::Value;

pub(super) static FUNCTIONS: &[Function] = &[
    plain("ToLower", 1, 1, lower),
    plain("ToUpper", 1, 1, upper),
    plain("Replace", 4, 4, |all| {
        replace(
            text(all, 0)?,
            text(all, 1)?,
            text(all, 2)?,
            integer(all, 3)?,
        )
    }),
    plain("Trim", 2, 2, |all| trim(text(all, 0)?, text(all, 1)?)),
    plain("TrimLeft", 2, 2, |all| {
        let cut = text(all, 1)?;
        Ok(Value::text(
            text(all, 0)?.trim_start_matches(|c| cut.contains(c)),
        ))
    }),
    plain("TrimRight", 2, 2, |all| {
        let cut = text(all, 1)?;
        Ok(Value::text(
            text(all, 0)?.trim_end_matches(|c| cut.contains(c)),
        ))
    }),
    plain("TrimPrefix", 2, 2, |all| {
        trim_prefix(text(all, 0)?, text(all, 1)?)
    }),
    plain("TrimSuffix", 2, 2, |all| {
        trim_suffix(text(all, 0)?, text(all, 1)?)
    }),
    plain("TrimSpace", 1, 1, |all| {
        Ok(Value::text(text(all, 0)?.trim()))
    }),
    plain("lower", 1, 1, lower),
    plain("upper", 1, 1, upper),
    plain("title", 1, 1, |all| Ok(Value::Text(title(text(all, 0)?)))),
    plain("untitle", 1, 1, |all| {
        Ok(Value::Text(untitle(text(all, 0)?)))
    }),
    plain("swapcase", 1, 1, |all| {
        Ok(Value::Text(text(all, 0)?.chars().map(swapped).collect()))
    }),
    plain("replace", 3, 3, |all| {
        replace(text(all, 2)?, text(all, 0)?, text(all, 1)?, -1)
    }),
    plain("trim", 1, 1, |all| Ok(Value::text(text(all, 0)?.trim()))),
    plain("trimAll", 2, 2, |all| trim(text(all, 1)?, text(all, 0)?)),
    plain("trimall", 2, 2, |all| trim(text(all, 1)?, text(all, 0)?)),
    plain("trimPrefix", 2, 2, |all| {
        trim_prefix(text(all, 1)?, text(all, 0)?)
    }),
    plain("trimSuffix", 2, 2, |all| {
        trim_suffix(text(all, 1)?, text(all, 0)?)
    }),
    plain("nospace", 1, 1, |all| {
        Ok(Value::Text(
            text(all, 0)?
                .chars()
                .filter(|c| !c.is_whitespace())
                .collect(),
        ))
    }),
    plain("contains", 2, 2, |all| {
        Ok(Value::Bool(text(all, 1)?.contains(text(all, 0)?)))
    }),
    plain("hasPrefix", 2, 2, |all| {
        Ok(Value::Bool(text(all, 1)?.starts_with(text(all, 0)?)))
    }),
    plain("hasSuffix", 2, 2, |all| {
        Ok(Value::Bool(text(all, 1)?.ends_with(text(all, 0)?)))
    }),
    plain("repeat", 2, 2, |all| {
        let (count, text) = (integer(all, 0)?, text(all, 1)?);
        let count = usize::try_from(count).map_err(|_| "the count is negative".to_owned())?;
        check_length(text.len().saturating_mul(count))?;
        Ok(Value::Text(text.repeat(count)))
    }),
    plain("substr", 3, 3, substring),
    plain("trunc", 2, 2, |all| {
        let (length, text) = (integer(all, 0)?, text(all, 1)?);
        let wanted = usize::try_from(length.unsigned_abs()).unwrap_or(usize::MAX);
        Ok(Value::text(match wanted {
            wanted if wanted >= text.len() => text,
            wanted if length < 0 => &text[text.ceil_char_boundary(text.len() - wanted)..],
            wanted => &text[..text.floor_char_boundary(wanted)],
        }))
    }),
    plain("abbrev", 2, 2, |all| {
        let (width, text) = (integer(all, 0)?, text(all, 1)?);
        let width = usize::try_from(width).unwrap_or(0);
        if width < 4 || text.len() <= width {
            return Ok(Value::text(text));
        }
        Ok(Value::Text(format!(
            "{}...",
            &text[..text.floor_char_boundary(width - 3)]
        )))
    }),
    plain("initials", 1, 1, |all| {
        let words = text(all, 0)?.split_whitespace();
        Ok(Value::Text(
            words.filter_map(|word| word.chars().next()).collect(),
        ))
    }),
    plain("indent", 2, 2, |all| indent(all, "")),
    plain("nindent", 2, 2, |all| indent(all, "\n")),
    plain("plural", 3, 3, |all| {
        Ok(Value::text(text(all, usize::from(integer(all, 2)? != 1))?))
    }),
    plain("quote", 0, MANY, |all| {
        Ok(joined(all, |text| quote::quote(&text)))
    }),
    plain("squote", 0, MANY, |all| {
        Ok(joined(all, |text| format!("'{text}'")))
    }),
    plain("cat", 0, MANY, |all| Ok(joined(all, |text| text))),
    plain("join", 2, 2, |all| {
        Ok(Value::Text(texts(&all[1]).join(text(all, 0)?)))
    }),
    plain("split", 2, 2, |all| {
        numbered(&split(text(all, 1)?, text(all, 0)?, usize::MAX))
    }),
    plain("splitn", 3, 3, |all| {
        // A negative number stands for all parts.
        let most = usize::try_from(integer(all, 1)?).unwrap_or(usize::MAX);
        numbered(&split(text(all, 2)?, text(all, 0)?, most))
    }),
    plain("splitList", 2, 2, |all| {
        Ok(Value::list(
            split(text(all, 1)?, text(all, 0)?, usize::MAX)
                .into_iter()
                .map(Value::text),
        ))
    }),
    plain("toString", 1, 1, |all| Ok(Value::Text(printed(&all[0])))),
    plain("toStrings", 1, 1, |all| {
        Ok(Value::list(texts(&all[0]).into_iter().map(Value::Text)))
    }),
    plain("sortAlpha", 1, 1, |all| {
        let mut texts = texts(&all[0]);
        texts.sort_unstable();
        Ok(Value::list(texts.into_iter().map(Value::Text)))
    }),
    plain("uniq", 1, 1, unique),
    plain("mustUniq", 1, 1, unique),
];

/// Go converts each character to exactly one other character: `ß` has no capital letter.
fn lower(all: &[Value]) -> Outcome {
    Ok(Value::Text(text(all, 0)?.chars().map(to_lower).collect()))
}

fn upper(all: &[Value]) -> Outcome {
    Ok(Value::Text(text(all, 0)?.chars().map(to_upper).collect()))
}

fn to_lower(c: char) -> char {
    // The first character of a longer result is the simple mapping: `İ` becomes `i`.
    c.to_lowercase().next().unwrap_or(c)
}

fn to_upper(c: char) -> char {
    let mut all = c.to_uppercase();
    if all.len() == 1 {
        all.next().unwrap_or(c)
    } else {
        c
    }
}

fn swapped(c: char) -> char {
    if c.is_uppercase() {
        to_lower(c)
    } else {
        to_upper(c)
    }
}

fn title(text: &str) -> String {
    let mut before = ' ';
    let change = |c: char| {
        let begins = !before.is_alphanumeric()
            && before != '_'
            && (before.is_ascii() || before.is_whitespace());
        before = c;
        if begins { to_upper(c) } else { c }
    };
    text.chars().map(change).collect()
}

fn untitle(text: &str) -> String {
    let mut before = ' ';
    let change = |c: char| {
        let begins = before.is_whitespace();
        before = c;
        if begins { to_lower(c) } else { c }
    };
    text.chars().map(change).collect()
}

fn replace(text: &str, old: &str, new: &str, count: i64) -> Outcome {
    let most = text.len() / old.len().max(1) + 1;
    let count = usize::try_from(count).map_or(most, |count| count.min(most));
    check_length(
        text.len().saturating_add(
            text.matches(old)
                .take(count)
                .count()
                .saturating_mul(new.len()),
        ),
    )?;
    Ok(Value::Text(text.replacen(old, new, count)))
}

fn trim(text: &str, cut: &str) -> Outcome {
    Ok(Value::text(text.trim_matches(|c| cut.contains(c))))
}

fn trim_prefix(text: &str, prefix: &str) -> Outcome {
    Ok(Value::text(text.strip_prefix(prefix).unwrap_or(text)))
}

fn trim_suffix(text: &str, suffix: &str) -> Outcome {
    Ok(Value::text(text.strip_suffix(suffix).unwrap_or(text)))
}

/// `substr start end text`. A negative or too large end is the end of the text.
fn substring(all: &[Value]) -> Outcome {
    let (start, end, text) = (integer(all, 0)?, integer(all, 1)?, text(all, 2)?);
    let end = usize::try_from(end)
        .ok()
        .filter(|end| *end <= text.len())
        .unwrap_or(text.len());
    let start = usize::try_from(start).unwrap_or(0);
    if start > end {
        return Err(format!("the text has no part from {start} to {end}"));
    }
    Ok(Value::text(
        &text[text.floor_char_boundary(start)..text.floor_char_boundary(end)],
    ))
}

fn indent(all: &[Value], before: &str) -> Outcome {
    let (width, text) = (integer(all, 0)?, text(all, 1)?);
    let width = usize::try_from(width).map_err(|_| "the width is negative".to_owned())?;
    check_length(
        text.len()
            .saturating_add(width.saturating_mul(text.matches('\n').count() + 1)),
    )?;
    let blanks = " ".repeat(width);
    Ok(Value::Text(format!(
        "{before}{blanks}{}",
        text.replace('\n', &format!("\n{blanks}"))
    )))
}

fn joined(all: &[Value], change: impl Fn(String) -> String) -> Value {
    let present = all.iter().filter(|value| **value != Value::Nil);
    let texts: Vec<String> = present.map(|value| change(printed(value))).collect();
    Value::Text(texts.join(" "))
}

/// Returns the texts of a list, or the text of a single value.
fn texts(value: &Value) -> Vec<String> {
    match value {
        Value::List(values) => values
            .iter()
            .filter(|value| **value != Value::Nil)
            .map(printed)
            .collect(),
        Value::Nil => Vec::new(),
        other => vec![printed(other)],
    }
}

/// Splits a text into at most this number of parts. An empty separator separates the characters.
fn split<'t>(text: &'t str, separator: &str, most: usize) -> Vec<&'t str> {
    if !separator.is_empty() {
        return text.splitn(most, separator).collect();
    }
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next().filter(|_| parts.len() < most) {
        let length = if parts.len() + 1 == most {
            rest.len()
        } else {
            first.len_utf8()
        };
        parts.push(&rest[..length]);
        rest = &rest[length..];
    }
    parts
}

/// Returns a dict with the keys `_0`, `_1` ...
fn numbered(parts: &[&str]) -> Outcome {
    let parts = parts
        .iter()
        .enumerate()
        .map(|(index, part)| (format!("_{index}"), Value::text(part)));
    Ok(Value::map(parts.collect::<BTreeMap<_, _>>()))
}

fn unique(all: &[Value]) -> Outcome {
    let mut unique: Vec<Value> = Vec::new();
    for value in list(all, 0)? {
        if !unique.contains(value) {
            unique.push(value.clone());
        }
    }
    Ok(Value::list(unique))
}
