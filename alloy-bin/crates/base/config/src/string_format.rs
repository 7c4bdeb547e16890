//! The function `string.format`, with the verbs of Go's `fmt` that configurations use.

use alloy_go_compat::sprintf::{Argument, Piece, pieces};

use super::stdlib::argument;
use super::value::{FunctionError, Number, Value};

/// Implements `string.format("%s-%03d", name, number)`. Supports `%v %s %q %d %x %X %f %e %t %%`
/// with flags, width and precision. Where Go would mark a mistake in the result, this is an error.
pub(super) fn format(values: &[Value]) -> Result<Value, FunctionError> {
    let Some((template, values)) = values.split_first() else {
        return Err(FunctionError::call("expected a format, got nothing"));
    };
    let template: String = argument(template, 0)?;
    let mut out = String::new();
    let mut used = 0;
    for piece in pieces(&template) {
        match piece {
            Piece::Text(text) => out += text,
            Piece::Unfinished => return Err(FunctionError::at(0, "the format ends inside a verb")),
            Piece::Verb(verb) => {
                let Some(value) = values.get(used) else {
                    return Err(FunctionError::at(
                        0,
                        format!(
                            "the format needs more than the {} values given",
                            values.len()
                        ),
                    ));
                };
                used += 1;
                verb.write(&convert(value, verb.letter(), used)?, &mut out);
            }
        }
    }
    if used < values.len() {
        return Err(FunctionError::at(
            used + 1,
            format!("the format uses {used} values only"),
        ));
    }
    Ok(out.into())
}

/// Converts the argument with that index to the type that its verb needs.
fn convert(value: &Value, letter: char, index: usize) -> Result<Argument<'static>, FunctionError> {
    Ok(match (letter, value) {
        ('t', _) | ('v', Value::Bool(_)) => Argument::Bool(argument(value, index)?),
        ('d' | 'x' | 'X', _) | ('v', Value::Number(Number::Int(_))) => {
            Argument::Int(argument(value, index)?)
        }
        ('f' | 'e', _) | ('v', Value::Number(Number::Float(_))) => {
            Argument::Float(argument::<Number>(value, index)?.as_float())
        }
        ('s' | 'q' | 'v', _) => Argument::Text(argument::<String>(value, index)?.into()),
        _ => {
            return Err(FunctionError::at(
                0,
                format!("the format's verb %{letter} is unknown"),
            ));
        }
    })
}
