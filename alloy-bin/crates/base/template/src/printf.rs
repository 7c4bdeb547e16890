//! `printf`: the verbs of Go's `fmt` for texts, numbers and truth values.

use crate::Value;
use crate::run::TEXT_MAX;
use crate::value::{EXPONENT_FROM, shortest, signed_exponent};

/// The options between `%` and the verb: `%-8.2f`.
#[derive(Default, Clone, Copy)]
struct Options {
    left: bool,
    zeros: bool,
    plus: bool,
    blank: bool,
    sharp: bool,
    width: usize,
    precision: Option<usize>,
}

/// Formats values like Go's `fmt.Sprintf`, with its marks for verbs that do not fit.
pub(crate) fn sprintf(format: &str, values: &[Value]) -> Result<String, String> {
    let mut out = String::new();
    let mut values = values.iter();
    let mut rest = format;
    while let Some(at) = rest.find('%') {
        out.push_str(&rest[..at]);
        let (options, behind) = options(&rest[at + 1..])?;
        let Some(verb) = behind.chars().next() else {
            out.push_str("%!(NOVERB)");
            rest = "";
            break;
        };
        rest = &behind[verb.len_utf8()..];
        match (verb, values.as_slice().first()) {
            ('%', _) => out.push('%'),
            ('*' | '[', _) => return Err("printf supports no * and [n] here".to_owned()),
            (_, None) => out.push_str(&format!("%!{verb}(MISSING)")),
            (_, Some(value)) => {
                values.next();
                out.push_str(&formatted(value, verb, options));
            }
        }
        if out.len() > TEXT_MAX {
            return Err(format!("the result is longer than {TEXT_MAX} bytes"));
        }
    }
    out.push_str(rest);
    let extra: Vec<String> = values.map(named).collect();
    if !extra.is_empty() {
        out.push_str(&format!("%!(EXTRA {})", extra.join(", ")));
    }
    Ok(out)
}

fn options(mut rest: &str) -> Result<(Options, &str), String> {
    let mut options = Options::default();
    while let Some(flag) = rest.chars().next() {
        match flag {
            '-' => options.left = true,
            '0' => options.zeros = true,
            '+' => options.plus = true,
            ' ' => options.blank = true,
            '#' => options.sharp = true,
            _ => break,
        }
        rest = &rest[1..];
    }
    let number = |text: &str| {
        let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
        let number = if end == 0 { Ok(0) } else { text[..end].parse::<usize>() };
        let number = number.ok().filter(|number| *number <= 10_000);
        number.map(|number| (number, end)).ok_or("printf: a width above 10,000 is not supported")
    };
    let (width, end) = number(rest)?;
    options.width = width;
    rest = &rest[end..];
    if let Some(behind) = rest.strip_prefix('.') {
        let (precision, end) = number(behind)?;
        options.precision = Some(precision);
        rest = &behind[end..];
    }
    Ok((options, rest))
}

/// Returns a value with its type, for values that do not fit.
fn named(value: &Value) -> String {
    match value {
        Value::Nil => "<nil>".to_owned(),
        Value::List(_) => format!("[]interface {{}}={}", value.printed()),
        Value::Map(_) => format!("map[string]interface {{}}={}", value.printed()),
        other => format!("{}={}", other.kind(), other.printed()),
    }
}

fn formatted(value: &Value, verb: char, options: Options) -> String {
    // `%+v` asks for the names of fields, not for a sign.
    let options = Options { plus: options.plus && verb != 'v', ..options };
    let Options { precision, sharp, .. } = options;
    let cut = |text: &str| match precision {
        Some(count) => text.chars().take(count).collect(),
        None => text.to_owned(),
    };
    let hex = |text: &str| {
        let digits: String = text.bytes().map(|byte| format!("{byte:02x}")).collect();
        if verb == 'X' { digits.to_uppercase() } else { digits }
    };
    match (verb, value) {
        ('T', value) => pad(named(value).split('=').next().unwrap_or_default(), options),
        ('v' | 's', Value::Text(text)) => pad(&cut(text), options),
        ('q', Value::Text(text)) => pad(&quoted(&cut(text)), options),
        ('x' | 'X', Value::Text(text)) => pad(&hex(text), options),
        ('v' | 't', Value::Bool(value)) => pad(&value.to_string(), options),
        ('v' | 'd', Value::Integer(number)) => {
            digits(&number.unsigned_abs().to_string(), *number < 0, options)
        }
        ('b' | 'o' | 'x' | 'X', Value::Integer(number)) => {
            let size = number.unsigned_abs();
            let text = match (verb, sharp) {
                ('b', false) => format!("{size:b}"),
                ('b', true) => format!("{size:#b}"),
                ('o', false) => format!("{size:o}"),
                ('o', true) => format!("0{size:o}"),
                ('x', false) => format!("{size:x}"),
                ('x', true) => format!("{size:#x}"),
                (_, false) => format!("{size:X}"),
                (_, true) => format!("0X{size:X}"),
            };
            digits(&text, *number < 0, options)
        }
        ('c', Value::Integer(number)) => {
            let character = u32::try_from(*number).ok().and_then(char::from_u32).unwrap_or('\u{fffd}');
            pad(&character.to_string(), options)
        }
        ('v' | 'e' | 'E' | 'f' | 'F' | 'g' | 'G', Value::Float(number)) => {
            digits(&float(number.abs(), verb, precision), number.is_sign_negative(), options)
        }
        ('v', Value::Nil) => pad("<nil>", options),
        (_, Value::Nil) => format!("%!{verb}(<nil>)"),
        // The verb applies to each element.
        (_, Value::List(values)) => {
            let all: Vec<String> = values.iter().map(|value| formatted(value, verb, options)).collect();
            format!("[{}]", all.join(" "))
        }
        ('v' | 's', Value::Map(_)) => pad(&value.printed(), options),
        (_, value) => format!("%!{verb}({})", named(value)),
    }
}

fn float(number: f64, verb: char, precision: Option<usize>) -> String {
    if !number.is_finite() {
        return shortest(number, EXPONENT_FROM).trim_start_matches('+').to_owned();
    }
    let scientific = |precision: usize| {
        let text = format!("{number:.precision$e}");
        let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
        format!("{digits}e{}", signed_exponent(exponent.parse().unwrap_or(0)))
    };
    match (verb, precision) {
        ('e', precision) => scientific(precision.unwrap_or(6)),
        ('E', precision) => scientific(precision.unwrap_or(6)).to_uppercase(),
        ('f' | 'F', precision) => format!("{number:.*}", precision.unwrap_or(6)),
        ('v', None) => shortest(number, EXPONENT_FROM),
        ('G', None) => shortest(number, EXPONENT_FROM).to_uppercase(),
        (_, None) => shortest(number, EXPONENT_FROM),
        (_, Some(precision)) => {
            // The number is rounded to that many digits first; zeros at the end are left out.
            let rounded: f64 = format!("{number:.*e}", precision.max(1) - 1).parse().unwrap_or(number);
            shortest(rounded, i32::try_from(precision.max(1)).unwrap_or(i32::MAX))
        }
    }
}

/// Adds the sign, and fills up the width with zeros or blanks.
fn digits(digits: &str, is_negative: bool, options: Options) -> String {
    let sign = match (is_negative, options.plus, options.blank) {
        (true, ..) => "-",
        (false, true, _) => "+",
        (false, false, true) => " ",
        _ => "",
    };
    if options.zeros && !options.left {
        let width = options.width.saturating_sub(sign.len());
        return format!("{sign}{digits:0>width$}");
    }
    pad(&format!("{sign}{digits}"), options)
}

fn pad(text: &str, Options { left, width, .. }: Options) -> String {
    if left { format!("{text:<width$}") } else { format!("{text:>width$}") }
}

/// Returns a text in double quotes with Go's escapes.
pub(crate) fn quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\x07' => out.push_str("\\a"),
            '\x08' => out.push_str("\\b"),
            '\x0c' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\x0b' => out.push_str("\\v"),
            '\0'..='\x1f' | '\x7f' => out.push_str(&format!("\\x{:02x}", u32::from(c))),
            c if c == '\'' || is_printable(c) => out.push(c),
            c if u32::from(c) < 0x10000 => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => out.push_str(&format!("\\U{:08x}", u32::from(c))),
        }
    }
    out.push('"');
    out
}

fn is_printable(c: char) -> bool {
    // The standard library escapes what is not printable. Marks are only escaped at the beginning.
    !format!("a{c}").escape_debug().to_string().contains("\\u")
}
