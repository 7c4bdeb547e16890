//! Go's `fmt.Sprintf` for texts, numbers, truth values, lists and maps.
//!
//! [`sprintf`] marks mistakes in its result, as Go does. A caller that refuses them reads the [`pieces`] itself.
//! Reference: <https://pkg.go.dev/fmt>.

use std::borrow::Cow;
use std::iter::repeat_n;

use crate::float::{scientific, shortest, significant};
use crate::quote::{quote, quote_if};

/// The largest width and precision. A larger one is a mistake, and would cost that much memory.
const WIDTH_MAX: usize = 10_000;

/// An argument, with the type that it has in Go.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum Argument<'a> {
    /// `nil`.
    Nil,
    /// A `bool`.
    Bool(bool),
    /// An `int`.
    Int(i64),
    /// An `int64`, which differs from an `int` only in the name of its type.
    Int64(i64),
    /// A `float64`.
    Float(f64),
    /// A `string`.
    Text(Cow<'a, str>),
    /// A `[]any`.
    List(Vec<Argument<'a>>),
    /// A `map[string]any`, sorted by key.
    Map(Vec<(&'a str, Argument<'a>)>),
    /// A value of another type, with the text that `%v` and `%s` print.
    Other(Cow<'a, str>),
}

impl Argument<'_> {
    fn type_name(&self) -> &'static str {
        match self {
            Argument::Nil => "<nil>",
            Argument::Bool(_) => "bool",
            Argument::Int(_) => "int",
            Argument::Int64(_) => "int64",
            Argument::Float(_) => "float64",
            Argument::Text(_) => "string",
            Argument::List(_) => "[]interface {}",
            Argument::Map(_) => "map[string]interface {}",
            Argument::Other(_) => "value",
        }
    }
}

/// Formats the arguments. It fails if [`Verb::check`] does, or if the verbs make the result longer than `bytes_max`.
/// The error is human-readable.
pub fn sprintf(
    format: &str,
    arguments: &[Argument<'_>],
    bytes_max: usize,
) -> Result<String, String> {
    let mut out = String::new();
    let mut arguments = arguments.iter();
    for piece in pieces(format) {
        match piece {
            Piece::Text(text) => out.push_str(text),
            Piece::Unfinished => out.push_str("%!(NOVERB)"),
            Piece::Verb(verb) => {
                verb.check()?;
                match arguments.next() {
                    Some(argument) => verb.write(argument, &mut out),
                    None => out.push_str(&format!("%!{}(MISSING)", verb.letter)),
                }
                if out.len() > bytes_max {
                    return Err(format!("the result is longer than {bytes_max} bytes"));
                }
            }
        }
    }
    let extra = arguments.as_slice();
    for (index, argument) in extra.iter().enumerate() {
        out.push_str(if index == 0 { "%!(EXTRA " } else { ", " });
        Verb::default().write_with_type(argument, &mut out);
    }
    if !extra.is_empty() {
        out.push(')');
    }
    Ok(out)
}

/// A piece of a format.
#[derive(Debug, Clone, Copy)]
pub enum Piece<'f> {
    /// A text that stands for itself. `%%` is the text `%`.
    Text(&'f str),
    /// The place of an argument.
    Verb(Verb),
    /// The format ends inside a verb.
    Unfinished,
}

/// Splits a format into texts and verbs.
pub fn pieces(format: &str) -> impl Iterator<Item = Piece<'_>> {
    let mut rest = format;
    std::iter::from_fn(move || {
        let Some(behind) = rest.strip_prefix('%') else {
            let text = take_while(&mut rest, |c| c != '%');
            return (!text.is_empty()).then_some(Piece::Text(text));
        };
        rest = behind;
        Some(match Verb::read(&mut rest) {
            None => Piece::Unfinished,
            Some(verb) if verb.letter == '%' => Piece::Text("%"),
            Some(verb) => Piece::Verb(verb),
        })
    })
}

/// A verb with its flags, width and precision: `%-8.2f`.
#[derive(Debug, Clone, Copy, Default)]
pub struct Verb {
    letter: char,
    left: bool,
    zeros: bool,
    plus: bool,
    blank: bool,
    sharp: bool,
    width: usize,
    precision: Option<usize>,
}

impl Verb {
    /// Reads a verb from behind its `%`.
    fn read(rest: &mut &str) -> Option<Verb> {
        let flags = take_while(rest, |c| matches!(c, '-' | '0' | '+' | ' ' | '#'));
        let width = count(rest);
        let mut precision = None;
        // Go takes a `.` at the very end for the letter.
        if let Some(behind) = rest.strip_prefix('.').filter(|behind| !behind.is_empty()) {
            *rest = behind;
            precision = Some(count(rest));
        }
        let letter = rest.chars().next()?;
        *rest = &rest[letter.len_utf8()..];
        // `%+v` and `%#v` ask for the fields of structs, not for a sign or a prefix.
        Some(Verb {
            letter,
            left: flags.contains('-'),
            zeros: flags.contains('0') && !flags.contains('-'),
            plus: flags.contains('+') && letter != 'v',
            blank: flags.contains(' '),
            sharp: flags.contains('#') && letter != 'v',
            width,
            precision,
        })
    }

    /// Returns the letter at the end of the verb.
    pub fn letter(&self) -> char {
        self.letter
    }

    /// Refuses the parts of Go's syntax that are not supported. The error is human-readable.
    pub fn check(&self) -> Result<(), &'static str> {
        if matches!(self.letter, '*' | '[') {
            return Err("a format supports no * and [n] here");
        }
        if self.width.max(self.precision.unwrap_or(0)) > WIDTH_MAX {
            return Err("a width above 10,000 is not supported");
        }
        Ok(())
    }

    /// Appends an argument, or Go's mark if its type does not fit: `%!d(string=a)`. Width and precision count up to
    /// 10,000.
    pub fn write(&self, argument: &Argument<'_>, out: &mut String) {
        let precision = self.precision.map(|precision| precision.min(WIDTH_MAX));
        Verb {
            width: self.width.min(WIDTH_MAX),
            precision,
            ..*self
        }
        .write_argument(argument, out);
    }

    fn write_argument(&self, argument: &Argument<'_>, out: &mut String) {
        match (self.letter, argument) {
            ('v' | 'T', Argument::Nil) => self.pad("<nil>", out),
            ('T', _) => self.pad(self.cut(argument.type_name()), out),
            ('v' | 't', Argument::Bool(value)) => {
                self.pad(if *value { "true" } else { "false" }, out)
            }
            (
                'v' | 'd' | 'b' | 'o' | 'x' | 'X',
                Argument::Int(number) | Argument::Int64(number),
            ) => {
                self.write_integer(*number, out);
            }
            ('c', Argument::Int(code) | Argument::Int64(code)) => {
                let c = u32::try_from(*code)
                    .ok()
                    .and_then(char::from_u32)
                    .unwrap_or('\u{fffd}');
                self.pad(c.encode_utf8(&mut [0; 4]), out);
            }
            ('v' | 'e' | 'E' | 'f' | 'F' | 'g' | 'G', Argument::Float(number)) => {
                self.write_float(*number, out)
            }
            ('v' | 's', Argument::Text(text) | Argument::Other(text)) => {
                self.pad(self.cut(text), out)
            }
            ('q', Argument::Text(text)) if self.plus => {
                self.pad(&quote_if(self.cut(text), |c| !matches!(c, ' '..='~')), out);
            }
            ('q', Argument::Text(text)) => self.pad(&quote(self.cut(text)), out),
            ('x' | 'X', Argument::Text(text)) => self.write_hexadecimal(text, out),
            (_, Argument::List(elements)) => {
                out.push('[');
                for (index, element) in elements.iter().enumerate() {
                    out.push_str(if index == 0 { "" } else { " " });
                    self.write_element(element, out);
                }
                out.push(']');
            }
            (_, Argument::Map(entries)) => {
                out.push_str("map[");
                for (index, (key, element)) in entries.iter().enumerate() {
                    out.push_str(if index == 0 { "" } else { " " });
                    self.write_argument(&Argument::Text(Cow::Borrowed(key)), out);
                    out.push(':');
                    self.write_element(element, out);
                }
                out.push(']');
            }
            _ => {
                out.extend(['%', '!', self.letter, '(']);
                self.write_with_type(argument, out);
                out.push(')');
            }
        }
    }

    /// Appends an element of a list or map. No verb applies to `nil` there.
    fn write_element(&self, element: &Argument<'_>, out: &mut String) {
        match element {
            Argument::Nil => out.push_str("<nil>"),
            element => self.write_argument(element, out),
        }
    }

    /// Appends `int=7`, for the mark of a mistake.
    fn write_with_type(&self, argument: &Argument<'_>, out: &mut String) {
        out.push_str(argument.type_name());
        if !matches!(argument, Argument::Nil) {
            out.push('=');
            Verb {
                letter: 'v',
                ..*self
            }
            .write_argument(argument, out);
        }
    }

    fn write_integer(&self, number: i64, out: &mut String) {
        let spaced = Verb {
            zeros: false,
            ..*self
        };
        if number == 0 && self.precision == Some(0) {
            return spaced.pad("", out);
        }
        let size = number.unsigned_abs();
        let (prefix, digits) = match self.letter {
            'b' => ("0b", format!("{size:b}")),
            'o' => ("0", format!("{size:o}")),
            'x' => ("0x", format!("{size:x}")),
            'X' => ("0X", format!("{size:X}")),
            _ => ("", size.to_string()),
        };
        let sign = self.sign(number < 0);
        let least = self.precision.unwrap_or(if self.zeros {
            self.width.saturating_sub(sign.len())
        } else {
            0
        });
        let digits = format!("{digits:0>least$}");
        // An octal number needs no second zero.
        let has_prefix = self.sharp && !(self.letter == 'o' && digits.starts_with('0'));
        spaced.pad(
            &[sign, if has_prefix { prefix } else { "" }, &digits].concat(),
            out,
        );
    }

    fn write_float(&self, number: f64, out: &mut String) {
        let sign = self.sign(number.is_sign_negative() && !number.is_nan());
        if !number.is_finite() {
            let sign = if sign.is_empty() && number.is_infinite() {
                "+"
            } else {
                sign
            };
            let name = if number.is_nan() { "NaN" } else { "Inf" };
            return Verb {
                zeros: false,
                ..*self
            }
            .pad(&[sign, name].concat(), out);
        }
        let size = number.abs();
        let mut digits = match (self.letter, self.precision) {
            ('e' | 'E', precision) => scientific(size, precision.unwrap_or(6)),
            ('f' | 'F', precision) => format!("{size:.*}", precision.unwrap_or(6)),
            (_, Some(precision)) => significant(size, precision),
            (_, None) => shortest(size),
        };
        if self.letter.is_ascii_uppercase() {
            digits.make_ascii_uppercase();
        }
        if self.zeros {
            out.push_str(sign);
            Verb {
                width: self.width.saturating_sub(sign.len()),
                ..*self
            }
            .pad(&digits, out);
        } else {
            self.pad(&[sign, &digits].concat(), out);
        }
    }

    /// Appends the bytes of a text as hexadecimal digits. The flag ` ` separates them.
    fn write_hexadecimal(&self, text: &str, out: &mut String) {
        let mut digits = String::new();
        for (index, byte) in text
            .bytes()
            .take(self.precision.unwrap_or(usize::MAX))
            .enumerate()
        {
            if self.blank && index > 0 {
                digits.push(' ');
            }
            if self.sharp && (self.blank || index == 0) {
                digits.push_str("0x");
            }
            digits.extend(
                [byte >> 4, byte & 15]
                    .map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])),
            );
        }
        if self.letter == 'X' {
            digits.make_ascii_uppercase();
        }
        self.pad(&digits, out);
    }

    fn sign(&self, is_negative: bool) -> &'static str {
        match (is_negative, self.plus, self.blank) {
            (true, _, _) => "-",
            (false, true, _) => "+",
            (false, false, true) => " ",
            (false, false, false) => "",
        }
    }

    /// Cuts a text to as many characters as the precision says.
    fn cut<'t>(&self, text: &'t str) -> &'t str {
        let end = self
            .precision
            .and_then(|count| text.char_indices().nth(count));
        end.map_or(text, |(end, _)| &text[..end])
    }

    /// Appends a text, and fills up the width with zeros or blanks.
    fn pad(&self, text: &str, out: &mut String) {
        let missing = self.width - text.chars().take(self.width).count();
        let filling = repeat_n(if self.zeros { '0' } else { ' ' }, missing);
        if self.left {
            out.push_str(text);
            out.extend(filling);
        } else {
            out.extend(filling);
            out.push_str(text);
        }
    }
}

/// Reads a width or a precision.
fn count(rest: &mut &str) -> usize {
    let digits = take_while(rest, |c| c.is_ascii_digit());
    if digits.is_empty() {
        0
    } else {
        digits.parse().unwrap_or(usize::MAX)
    }
}

fn take_while<'t>(rest: &mut &'t str, is_taken: impl Fn(char) -> bool) -> &'t str {
    let (taken, behind) = rest.split_at(rest.find(|c| !is_taken(c)).unwrap_or(rest.len()));
    *rest = behind;
    taken
}

#[cfg(test)]
mod tests {
    use serde_json::Value as Json;

    use super::*;
    use crate::tables;

    /// Reads an argument from the table. A float is `{"float": TEXT}`, because JSON has no infinity.
    fn argument(json: &Json) -> Argument<'_> {
        match json {
            Json::Null => Argument::Nil,
            Json::Bool(value) => Argument::Bool(*value),
            Json::Number(number) => Argument::Int(number.as_i64().unwrap()),
            Json::String(text) => Argument::Text(text.into()),
            Json::Array(elements) => Argument::List(elements.iter().map(argument).collect()),
            Json::Object(fields) => match fields.get("float") {
                Some(text) => Argument::Float(text.as_str().unwrap().parse().unwrap()),
                None => Argument::Map(
                    fields
                        .iter()
                        .map(|(key, json)| (key.as_str(), argument(json)))
                        .collect(),
                ),
            },
        }
    }

    #[test]
    fn arguments_are_formatted_as_in_go() {
        let table = include_str!("../fixtures/sprintf.jsonl");
        tables::check(
            table,
            |(format, arguments, go): (String, Vec<Json>, String)| {
                let arguments: Vec<_> = arguments.iter().map(argument).collect();
                (sprintf(&format, &arguments, usize::MAX), Ok(go))
            },
        );
    }

    #[test]
    fn some_verbs_differ_from_go_on_purpose() {
        let cases = [
            // The flag `#` has an effect only with `%b`, `%o`, `%x` and `%X`.
            ("%#v", Argument::Text("a".into()), Ok("a")),
            ("%#q", Argument::Text("a".into()), Ok("\"a\"")),
            ("%#g", Argument::Float(1.5), Ok("1.5")),
            // These rare forms are marked as mistakes.
            ("%q", Argument::Int(65), Ok("%!q(int=65)")),
            ("%U", Argument::Int(65), Ok("%!U(int=65)")),
            ("%O", Argument::Int(65), Ok("%!O(int=65)")),
            ("%x", Argument::Float(1.5), Ok("%!x(float64=1.5)")),
            ("%b", Argument::Float(1.5), Ok("%!b(float64=1.5)")),
            (
                "%[1]d",
                Argument::Int(1),
                Err("a format supports no * and [n] here"),
            ),
            (
                "%*d",
                Argument::Int(1),
                Err("a format supports no * and [n] here"),
            ),
            // A format cannot ask for much memory.
            (
                "%10001d",
                Argument::Int(1),
                Err("a width above 10,000 is not supported"),
            ),
            (
                "%.99999999999999999999f",
                Argument::Float(1.0),
                Err("a width above 10,000 is not supported"),
            ),
            (
                "%101d",
                Argument::Int(1),
                Err("the result is longer than 100 bytes"),
            ),
        ];
        for (format, argument, expected) in cases {
            let result = sprintf(format, &[argument], 100);
            assert_eq!(
                result.as_deref().map_err(String::as_str),
                expected,
                "{format}"
            );
        }
    }
}
