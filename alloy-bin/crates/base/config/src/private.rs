//! Private values: the content of a file or of a response, and each value that is computed from one. Any of them may be
//! a credential, so pages show only their sizes, and messages quote no part of them.

use std::collections::HashSet;
use std::sync::Arc;

use super::capsule::{Capsule, CapsuleType};
use super::references::references_of;
use super::scope::Scope;
use super::value::Value;
use crate::syntax::ast::{Expr, ExprKind};

/// The number of letters and digits in a row from which a part of a message counts as a quotation.
const QUOTED_BYTES_MIN: usize = 4;

/// The stand-in for a value of which only the number of bytes is shown.
pub(super) struct Size(pub(super) usize);

impl CapsuleType for Size {
    const NAME: &'static str = "size";
}

/// Returns true if an expression uses a private value.
pub(super) fn is_private(expression: &Expr, scope: &Scope) -> bool {
    scope.has_private()
        && references_of(expression)
            .iter()
            .any(|reference| reference.prefixes().any(|name| scope.is_private(&name)))
}

/// Returns the value of an expression with sizes instead of its private parts.
pub(super) fn without_private(expression: &Expr, value: &Value, scope: &Scope) -> Value {
    match (&expression.kind, value) {
        _ if !is_private(expression, scope) => value.clone(),
        (ExprKind::Array(written), Value::Array(values)) => {
            let pairs = written.iter().zip(values.iter());
            Value::array(pairs.map(|(element, value)| without_private(element, value, scope)))
        }
        (ExprKind::Object(written), Value::Object(values)) => {
            Value::object(written.iter().filter_map(|field| {
                let value = values.get(&field.key.text)?;
                Some((&field.key.text, without_private(&field.value, value, scope)))
            }))
        }
        _ => by_size(value),
    }
}

/// Returns the stand-in for a value. Values without any text, such as receivers, stay as they are.
pub(super) fn by_size(value: &Value) -> Value {
    let mut bytes = None;
    each_text(value, &mut |text| *bytes.get_or_insert(0) += text.len());
    match bytes {
        Some(bytes) => Capsule::new(Arc::new(Size(bytes))).into(),
        None => value.clone(),
    }
}

/// Returns a message with stars instead of all that it quotes of a value.
pub fn without_quotations(message: &str, value: &Value) -> String {
    let parts_of = |text: &[u8]| -> Vec<(usize, Vec<u8>)> {
        let windows = text.windows(QUOTED_BYTES_MIN).enumerate();
        let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || !byte.is_ascii();
        let words = windows.filter(|(_, part)| part.iter().all(is_word));
        words.map(|(at, part)| (at, part.to_vec())).collect()
    };
    let mut message = message.to_owned();
    each_text(value, &mut |text| {
        if text.len() < message.len() && !text.is_empty() {
            let stand_in = format!("({} bytes)", text.len());
            message = message.replace(&format!("{text:?}"), &stand_in);
        }
    });
    // A message may also quote a part, such as a line.
    let parts = parts_of(message.as_bytes());
    let mut own: HashSet<&[u8]> = parts.iter().map(|(_, part)| &part[..]).collect();
    each_text(value, &mut |text| {
        for part in text.as_bytes().windows(QUOTED_BYTES_MIN) {
            own.remove(part);
        }
    });
    let mut is_quoted = vec![false; message.len()];
    for (at, _) in parts.iter().filter(|(_, part)| !own.contains(&part[..])) {
        is_quoted[*at..at + QUOTED_BYTES_MIN].fill(true);
    }
    let shown = |(at, c): (usize, char)| if is_quoted[at] { '*' } else { c };
    message.char_indices().map(shown).collect()
}

/// Calls `visit` with each text, number, boolean and key of a value.
fn each_text(value: &Value, visit: &mut dyn FnMut(&str)) {
    match value {
        Value::String(text) => visit(text),
        Value::Number(number) => visit(&number.to_string()),
        Value::Bool(value) => visit(&value.to_string()),
        Value::Array(elements) => elements.iter().for_each(|one| each_text(one, visit)),
        Value::Object(fields) => fields.peek(|fields| {
            for (key, field) in fields.iter() {
                visit(key);
                each_text(field, visit);
            }
        }),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_loses_what_it_quotes_and_keeps_the_rest() {
        let check = |message: &str, value: &str, expected: &str| {
            assert_eq!(without_quotations(message, &value.into()), expected);
        };
        check(r#""a\n" is no size"#, "a\n", "(2 bytes) is no size");
        check("unknown `hüsh`", "a: hüsh\nb: c", "unknown `****`");
        check("must be above zero", "0s", "must be above zero");
    }
}
