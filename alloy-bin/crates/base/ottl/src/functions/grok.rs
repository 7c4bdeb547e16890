//! The function `ExtractGrokPatterns`.

use crate::call::{Argument, Call, Function, Wants, function, may, need};
use crate::grok::Grok;
use crate::value::Value;

pub(super) const ALL: &[Function] = &[Function {
    prepare: |call| {
        if let Some(pattern) = call.constant_text(1) {
            call.arguments[1] = Argument::Grok(Box::new(compile(call, pattern)?));
        }
        Ok(())
    },
    ..function(
        "ExtractGrokPatterns",
        &[
            need("target", Wants::Text),
            need("pattern", Wants::Text),
            may("named_captures_only", Wants::ConstantBool),
            may("pattern_definitions", Wants::ConstantTexts),
        ],
        |call, scene| {
            let text = call.text(0, scene)?;
            Ok(Value::Map(match &call.arguments[1] {
                Argument::Grok(grok) => grok.extract(&text)?,
                _ => compile(call, &call.text(1, scene)?)?.extract(&text)?,
            }))
        },
    )
}];

fn compile(call: &Call, pattern: &str) -> Result<Grok, String> {
    let definitions = call.constant_texts(3).map(|definition| {
        definition
            .split_once('=')
            .ok_or_else(|| format!("{definition:?} has not the form NAME=pattern"))
    });
    let definitions: Vec<(&str, &str)> = definitions.collect::<Result<_, _>>()?;
    Grok::new(pattern, &definitions, call.constant_bool(2) != Some(true))
}
