//! `Format`: texts with placeholders such as `%02d`.

use alloy_go_compat::sprintf::{Argument, Piece, pieces, sprintf};

use crate::call::{Call, Function, Wants, function, need};
use crate::context::Scene;
use crate::problem::Fault;
use crate::value::Value;

pub(super) const ALL: &[Function] = &[Function {
    check: |call| check_format(call.constant_text(0).unwrap_or_default()),
    ..function(
        "Format",
        &[
            need("format", Wants::ConstantText),
            need("vals", Wants::List),
        ],
        format_values,
    )
}];

/// Refuses a format that would give a mark of a mistake with any values.
fn check_format(format: &str) -> Result<(), String> {
    for piece in pieces(format) {
        match piece {
            Piece::Text(_) => {}
            Piece::Unfinished => return Err("the format ends inside a placeholder".to_owned()),
            Piece::Verb(verb) if "svdbocfFgGeExXtq".contains(verb.letter()) => verb.check()?,
            Piece::Verb(verb) => {
                let letter = verb.letter();
                return Err(format!(
                    "the format has no placeholder %{letter}; it has %s, %v, %d, %f, %x and %t"
                ));
            }
        }
    }
    Ok(())
}

fn format_values<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<Value<'b>, Fault> {
    let values = call.list(1, scene)?;
    let arguments = values.iter().map(argument).collect::<Result<Vec<_>, _>>()?;
    Ok(Value::text(sprintf(
        call.constant_text(0).unwrap_or_default(),
        &arguments,
        usize::MAX,
    )?))
}

fn argument<'v>(value: &'v Value<'_>) -> Result<Argument<'v>, Fault> {
    Ok(match value {
        Value::Nil => Argument::Nil,
        Value::Bool(value) => Argument::Bool(*value),
        Value::Int(value) => Argument::Int64(*value),
        Value::Double(value) => Argument::Float(*value),
        Value::Text(text) => Argument::Text((&**text).into()),
        other => Argument::Other(other.to_text()?.unwrap_or_default()),
    })
}
