//! Positions inside string literals: an error in a template points at its place in the
//! configuration.

use crate::syntax::Span;
use crate::syntax::ast::{Expr, ExprKind, Literal};

/// Returns the span of the character at byte `at` of a text, from there to the end of its word.
/// Returns `None` if the text is not written out as one literal, or has unusual escapes.
pub(crate) fn inside_text(expression: &Expr, at: usize) -> Option<Span> {
    let ExprKind::Literal(Literal::String(text)) = &expression.kind else {
        return None;
    };
    let Span { source, start, end } = expression.span;
    // The tree has no literals, only their values. The length tells which characters are escaped.
    let widths: [fn(char) -> usize; 3] = [
        char::len_utf8,
        |c| {
            if matches!(c, '"' | '\\' | '\n' | '\r') {
                2
            } else {
                c.len_utf8()
            }
        },
        |c| {
            if matches!(c, '"' | '\\' | '\n' | '\r' | '\t') {
                2
            } else {
                c.len_utf8()
            }
        },
    ];
    let length = |text: &str, width: fn(char) -> usize| text.chars().map(width).sum::<usize>();
    let width = *widths
        .iter()
        .find(|width| length(text, **width) + 2 == end - start)?;
    let at = text.floor_char_boundary(at.min(text.len()));
    let first = start + 1 + length(&text[..at], width);
    let is_word = |c: char| c.is_alphanumeric() || matches!(c, '_' | '.' | '$');
    let word = text[at..].find(|c| !is_word(c)).unwrap_or(text.len() - at);
    Some(Span {
        source,
        start: first,
        end: (first + word).max(first + 1).min(end),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::syntax::{Sources, ast::Statement, parse};

    #[test]
    fn a_position_in_a_text_is_found_in_its_literal() {
        let check = |literal: &str, at: usize, expected: Option<&str>| {
            let mut sources = Sources::default();
            let id = sources.add("main.alloy", format!("a = {literal}\n"));
            let (file, _) = parse(&sources, id);
            let Statement::Attribute(attribute) = &file.statements[0] else {
                panic!("it is an attribute")
            };
            let span = inside_text(&attribute.value, at);
            assert_eq!(
                span.map(|span| &sources.text(id)[span.start..span.end]),
                expected,
                "{literal}"
            );
        };
        check("`{{ .a | nope }}`", 8, Some("nope"));
        check("`{{ \"a\" | nope }}`", 9, Some("nope"));
        check(r#""{{ \"a\" | nope }}""#, 9, Some("nope"));
        check(r#""\t{{ \"a\\b\" | nope }}\n""#, 12, Some("nope"));
        check("\"\t{{ \\\"a\\\" | nope }}\"", 10, Some("nope"));
        check("\"a\"", 1, Some("\""));
        check(r#""\x41 nope""#, 2, None);
        check("\"a\" + \"b\"", 1, None);
    }
}
