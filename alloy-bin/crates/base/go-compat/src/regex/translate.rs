//! Translates a regular expression from Go's syntax to the syntax of the crate `regex`.
//!
//! The two are nearly the same. In Go, `\d \w \s \b` are ASCII, `[a&&b]` and `[[a]b]` are plain sets, only single
//! characters form a range, `{` may stand for itself, and there are `\Q...\E` and octal numbers.

use std::ops::RangeInclusive;

/// The code points that UTF-16 reserves. Go accepts them in an expression, although no text contains them.
const SURROGATES: RangeInclusive<u32> = 0xD800..=0xDFFF;

/// An element of an expression or of a set `[ ]`.
enum Item {
    /// One code point. Only such an item can begin or end a range.
    Char(u32),
    /// A class or an assertion, in the syntax of the crate `regex`.
    Translated(String),
}

pub(super) fn translate(text: &str) -> Result<String, String> {
    let mut out = String::with_capacity(text.len() + 8);
    let mut rest = text;
    while let Some(c) = next(&mut rest) {
        match c {
            '\\' if skip(&mut rest, "Q") => {
                let (quoted, behind) = rest.split_once(r"\E").unwrap_or((rest, ""));
                for c in quoted.chars() {
                    push_char(c, &mut out);
                }
                rest = behind;
            }
            '\\' if skip(&mut rest, "b") => out.push_str(r"(?-u:\b)"),
            '\\' if skip(&mut rest, "B") => out.push_str(r"(?-u:\B)"),
            '\\' => push_item(escape(&mut rest)?, &mut out),
            '[' => set(&mut rest, &mut out)?,
            '{' if !is_repetition(rest) => out.push_str(r"\{"),
            c => out.push(c),
        }
    }
    Ok(out)
}

/// Translates a set of characters, from behind its `[` to its `]`.
fn set(rest: &mut &str, out: &mut String) -> Result<(), String> {
    out.push_str(if skip(rest, "^") { "[^" } else { "[" });
    // A `]` in the first place stands for itself, so a set has at least one item.
    loop {
        match named_class(rest).map_or_else(|| set_item(rest), Ok)? {
            // Between two characters, `-` is a range; anywhere else it stands for itself.
            Item::Char(first) if !rest.starts_with("-]") && skip(rest, "-") => {
                let Item::Char(last) = set_item(rest)? else {
                    return Err(
                        "a range of the regular expression does not end with a character"
                            .to_owned(),
                    );
                };
                push_range(first, last, out);
            }
            item => push_item(item, out),
        }
        if skip(rest, "]") {
            out.push(']');
            return Ok(());
        }
    }
}

/// Reads a class such as `[:alpha:]`.
fn named_class(rest: &mut &str) -> Option<Item> {
    let (name, behind) = rest.strip_prefix("[:")?.split_once(":]")?;
    *rest = behind;
    Some(Item::Translated(format!("[:{name}:]")))
}

fn set_item(rest: &mut &str) -> Result<Item, String> {
    match next(rest) {
        None => Err("a [ of the regular expression has no ]".to_owned()),
        Some('\\') => escape(rest),
        Some(c) => Ok(Item::Char(c.into())),
    }
}

/// Reads an escape sequence from behind its backslash.
fn escape(rest: &mut &str) -> Result<Item, String> {
    let Some(c) = next(rest) else {
        return Err("the regular expression ends with a backslash".to_owned());
    };
    let class = match c {
        'd' => "[0-9]",
        'D' => "[^0-9]",
        'w' => "[0-9A-Za-z_]",
        'W' => "[^0-9A-Za-z_]",
        's' => r"[\t\n\f\r\x20]",
        'S' => r"[^\t\n\f\r\x20]",
        'p' | 'P' => return Ok(unicode_class(c, rest)),
        _ => return character(c, rest),
    };
    Ok(Item::Translated(class.to_owned()))
}

/// Reads the name behind `\p` or `\P`. `\p{^Greek}` is `\P{Greek}`.
fn unicode_class(letter: char, rest: &mut &str) -> Item {
    let name = braced(rest).map_or_else(|| next(rest).into_iter().collect(), str::to_owned);
    let is_negated = (letter == 'P') != name.starts_with('^');
    let letter = if is_negated { 'P' } else { 'p' };
    Item::Translated(format!(
        r"\{letter}{{{}}}",
        name.strip_prefix('^').unwrap_or(&name)
    ))
}

/// Reads an escape sequence that is no class. `c` is its first character.
fn character(c: char, rest: &mut &str) -> Result<Item, String> {
    let code = match c {
        'a' => 0x07,
        't' => 0x09,
        'n' => 0x0A,
        'v' => 0x0B,
        'f' => 0x0C,
        'r' => 0x0D,
        '0'..='7' => octal(c, rest)?,
        'x' => hexadecimal(rest, 2)?,
        'u' => hexadecimal(rest, 4)?,
        'U' => hexadecimal(rest, 8)?,
        c if c.is_ascii() && !c.is_ascii_alphanumeric() => c.into(),
        // The crate knows `\A` and `\z`, and refuses the others.
        c => return Ok(Item::Translated(format!("\\{c}"))),
    };
    Ok(Item::Char(code))
}

/// Reads a number of up to three octal digits.
fn octal(first: char, rest: &mut &str) -> Result<u32, String> {
    let count = rest
        .bytes()
        .take(2)
        .take_while(|byte| matches!(byte, b'0'..=b'7'))
        .count();
    if first != '0' && count == 0 {
        return Err(format!(
            "the regular expression refers back to a group by \\{first}, which cannot be done"
        ));
    }
    let mut code = u32::from(first) - u32::from('0');
    for digit in rest.bytes().take(count) {
        code = code * 8 + u32::from(digit - b'0');
    }
    *rest = &rest[count..];
    Ok(code)
}

/// Reads `count` hexadecimal digits, or any number of them in braces.
fn hexadecimal(rest: &mut &str, count: usize) -> Result<u32, String> {
    let digits = braced(rest).unwrap_or_else(|| {
        let (digits, behind) = rest.split_at_checked(count).unwrap_or(("", rest));
        *rest = behind;
        digits
    });
    match u32::from_str_radix(digits, 16) {
        Ok(code) if code <= char::MAX.into() && !digits.starts_with('+') => Ok(code),
        _ => Err(
            "a hexadecimal number in the regular expression is not the code of a character"
                .to_owned(),
        ),
    }
}

/// True if the text after a `{` begins with `2}`, `2,}` or `2,3}`.
fn is_repetition(rest: &str) -> bool {
    let Some((counts, _)) = rest.split_once('}') else {
        return false;
    };
    let (least, most) = counts.split_once(',').unwrap_or((counts, ""));
    is_count(least) && (most.is_empty() || is_count(most))
}

/// True for a number without leading zeros.
fn is_count(text: &str) -> bool {
    matches!(text.as_bytes(), b"0" | [b'1'..=b'9', ..])
        && text.bytes().all(|byte| byte.is_ascii_digit())
}

fn push_item(item: Item, out: &mut String) {
    match item {
        Item::Char(code) => match char::from_u32(code) {
            Some(c) => push_char(c, out),
            None => out.push_str(r"\P{Any}"),
        },
        Item::Translated(text) => out.push_str(&text),
    }
}

fn push_range(first: u32, last: u32, out: &mut String) {
    if first <= last && SURROGATES.contains(&first) && SURROGATES.contains(&last) {
        return push_item(Item::Char(first), out);
    }
    push_char(char::from_u32(first).unwrap_or('\u{E000}'), out);
    out.push('-');
    push_char(char::from_u32(last).unwrap_or('\u{D7FF}'), out);
}

/// Writes a character so that it stands for itself, both inside and outside of a set.
fn push_char(c: char, out: &mut String) {
    if c.is_alphanumeric() || c == '_' {
        out.push(c);
    } else {
        out.push_str(&format!("\\x{{{:X}}}", u32::from(c)));
    }
}

fn next(rest: &mut &str) -> Option<char> {
    let c = rest.chars().next()?;
    *rest = &rest[c.len_utf8()..];
    Some(c)
}

/// Skips `prefix` if the text begins with it.
fn skip(rest: &mut &str, prefix: &str) -> bool {
    let Some(behind) = rest.strip_prefix(prefix) else {
        return false;
    };
    *rest = behind;
    true
}

/// Reads a text in braces.
fn braced<'t>(rest: &mut &'t str) -> Option<&'t str> {
    let (inside, behind) = rest.strip_prefix('{')?.split_once('}')?;
    *rest = behind;
    Some(inside)
}
