//! The function `string.format`, with the verbs of Go's `fmt`.

use alloy_go_compat::sprintf::{Argument, Piece, pieces};

use super::secret::Secret;
use super::stdlib::{argument, refuse_beyond};
use super::value::{FunctionError, Number, Value};

/// The largest width and precision, as in `sprintf`.
const WIDTH_MAX: u64 = 10_000;

/// Implements `string.format("%s-%03d", name, number)`. Where Go would mark a value of the wrong type in the
/// result, the value is converted; its other marks are errors. The result is a secret if a value is one.
pub(super) fn format(values: &[Value]) -> Result<Value, FunctionError> {
    let Some((template, values)) = values.split_first() else {
        return Err(FunctionError::call("expected a format, got nothing"));
    };
    let template: String = argument(template, 0)?;
    let mut format = Format {
        rest: &template,
        values,
        used: 0,
        is_reordered: false,
        has_secret: false,
        padding_bytes: 0,
    };
    let mut out = String::new();
    while let Some((text, rest)) = format.rest.split_once('%') {
        out += text;
        format.rest = rest;
        format.write_verb(&mut out)?;
        refuse_beyond(out.len())?;
    }
    out += format.rest;
    if format.used < values.len() && !format.is_reordered {
        let message = format!("the format uses {} values only", format.used);
        return Err(FunctionError::at(format.used + 1, message));
    }
    Ok(if format.has_secret {
        Value::Secret(Secret::new(out))
    } else {
        out.into()
    })
}

/// A format while it is read.
struct Format<'a> {
    rest: &'a str,
    values: &'a [Value],
    /// The index of the next value. `[n]` in a verb sets it.
    used: usize,
    is_reordered: bool,
    has_secret: bool,
    /// The sum of the widths and precisions of all values so far.
    padding_bytes: usize,
}

impl<'a> Format<'a> {
    /// Reads a verb from behind its `%`, and appends its value.
    fn write_verb(&mut self, out: &mut String) -> Result<(), FunctionError> {
        let mut plain = format!("%{}", self.take(|c| "-0+ #".contains(c)));
        let width = self.count()?.unwrap_or(0);
        if width != 0 {
            // The sign of a negative width is the flag `-`.
            plain += &width.to_string();
        }
        let mut precision = 0;
        if let Some(rest) = self.rest.strip_prefix('.') {
            self.rest = rest;
            precision = self.count()?.unwrap_or(0);
            if precision >= 0 {
                plain += &format!(".{precision}");
            }
        }
        self.read_index()?;
        let Some(letter) = self.rest.chars().next() else {
            return Err(FunctionError::at(0, "the format ends inside a verb"));
        };
        self.rest = &self.rest[letter.len_utf8()..];
        if letter == '%' {
            out.push('%');
            return Ok(());
        }
        plain.push(letter);
        let padding = width.unsigned_abs().min(WIDTH_MAX) + precision.unsigned_abs().min(WIDTH_MAX);
        let value = self.next_value()?;
        let converted = self.convert(value, letter, padding as usize)?;
        if let Some(Piece::Verb(verb)) = pieces(&plain).next() {
            verb.write(&converted, out);
        }
        Ok(())
    }

    /// Reads a width or a precision: digits, or `*` for the next value.
    fn count(&mut self) -> Result<Option<i64>, FunctionError> {
        self.read_index()?;
        if let Some(rest) = self.rest.strip_prefix('*') {
            self.rest = rest;
            let value = self.next_value()?;
            return argument(value, self.used).map(Some);
        }
        let digits = self.take(|c| c.is_ascii_digit());
        Ok((!digits.is_empty()).then(|| digits.parse().unwrap_or(i64::MAX)))
    }

    /// Reads `[n]`, if it comes next.
    fn read_index(&mut self) -> Result<(), FunctionError> {
        let Some(inside) = self.rest.strip_prefix('[') else {
            return Ok(());
        };
        let (number, rest) = inside.split_once(']').unwrap_or_default();
        let count = self.values.len();
        let Ok(number @ 1..) = number.parse::<usize>() else {
            let message = format!("an index in the format must be [1] to [{count}]");
            return Err(FunctionError::at(0, message));
        };
        self.rest = rest;
        self.used = number - 1;
        self.is_reordered = true;
        Ok(())
    }

    fn take(&mut self, is_taken: impl Fn(char) -> bool) -> &'a str {
        let end = self.rest.find(|c| !is_taken(c)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    fn next_value(&mut self) -> Result<&'a Value, FunctionError> {
        let Some(value) = self.values.get(self.used) else {
            let count = self.values.len();
            let message = format!("the format needs more than the {count} values given");
            return Err(FunctionError::at(0, message));
        };
        self.used += 1;
        Ok(value)
    }

    /// Converts a value to the type that its verb needs. A verb applies to each element of a list or an object.
    fn convert(
        &mut self,
        value: &'a Value,
        letter: char,
        padding: usize,
    ) -> Result<Argument<'a>, FunctionError> {
        self.padding_bytes += padding;
        refuse_beyond(self.padding_bytes)?;
        let index = self.used;
        Ok(match (letter, value) {
            (_, Value::Array(elements)) => {
                let mut list = Vec::new();
                for element in elements.iter() {
                    list.push(self.convert_element(element, letter, padding)?);
                }
                Argument::List(list)
            }
            (_, Value::Object(fields)) => {
                let mut map = Vec::new();
                for (key, field) in fields.iter() {
                    map.push((key, self.convert_element(field, letter, 2 * padding)?));
                }
                Argument::Map(map)
            }
            ('s' | 'q' | 'v' | 'x' | 'X', Value::Secret(secret)) => {
                self.has_secret = true;
                Argument::Text(secret.expose().into())
            }
            ('x' | 'X', Value::String(text)) => Argument::Text(text.as_ref().into()),
            ('T', Value::Null) => Argument::Nil,
            ('t', _) | ('v' | 'T', Value::Bool(_)) => Argument::Bool(argument(value, index)?),
            ('b' | 'c' | 'd' | 'o' | 'x' | 'X', _) | ('v' | 'T', Value::Number(Number::Int(_))) => {
                Argument::Int(argument(value, index)?)
            }
            ('e' | 'E' | 'f' | 'F' | 'g' | 'G', _)
            | ('v' | 'T', Value::Number(Number::Float(_))) => {
                Argument::Float(argument(value, index)?)
            }
            ('s' | 'q' | 'v' | 'T', _) => Argument::Text(argument::<String>(value, index)?.into()),
            _ => {
                let message = format!("the format's verb %{letter} is unknown");
                return Err(FunctionError::at(0, message));
            }
        })
    }

    fn convert_element(
        &mut self,
        value: &'a Value,
        letter: char,
        padding: usize,
    ) -> Result<Argument<'a>, FunctionError> {
        match value {
            Value::Null => Ok(Argument::Nil),
            value => self.convert(value, letter, padding),
        }
    }
}
