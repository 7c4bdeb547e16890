//! The functions that JMESPath expressions may call: those of the specification, and the additional
//! ones of JMESPath Community and Alloy (<https://jmespath.site/main/#functions>).

use std::collections::BTreeMap;
use std::sync::LazyLock;

use jmespath::ast::Ast;
use jmespath::functions::{ArgumentType, CustomFunction, Signature};
use jmespath::{
    Context, ErrorReason, Expression, JmespathError, Rcvar, Runtime, SearchResult, Variable,
};

use ArgumentType::{Any, Array, Number, Object, String as Text};

static RUNTIME: LazyLock<Runtime> = LazyLock::new(runtime);

/// The most operators of an expression. The library has no limit, and needs stack for each level of the tree.
const OPERATORS_MAX: usize = 128;

/// Compiles an expression. The error is human-readable.
pub(super) fn compile(text: &str) -> Result<Expression<'static>, String> {
    if operators(text) > OPERATORS_MAX {
        return Err(format!(
            "a JMESPath expression can have {OPERATORS_MAX} operators and brackets, not more"
        ));
    }
    let expression = RUNTIME.compile(text);
    let expression =
        expression.map_err(|error| format!("{text:?} is no JMESPath expression: {error}"))?;
    match unknown_function(expression.as_ast()) {
        Some(name) => Err(format!(
            "{text:?} calls {name}, which is no function of JMESPath"
        )),
        None => Ok(expression),
    }
}

/// Returns the number of characters outside of quotes that can add a level to the tree of an expression.
fn operators(text: &str) -> usize {
    let (mut count, mut quote, mut is_escaped) = (0, None, false);
    for character in text.chars() {
        match quote {
            _ if std::mem::take(&mut is_escaped) => {}
            Some(_) if character == '\\' => is_escaped = true,
            Some(open) => quote = quote.filter(|_| character != open),
            None if matches!(character, '"' | '\'' | '`') => quote = Some(character),
            None => count += usize::from("([{.|&!<>=*".contains(character)),
        }
    }
    count
}

/// Returns the first function in the expression that does not exist.
fn unknown_function(ast: &Ast) -> Option<&str> {
    match ast {
        Ast::Function { name, args, .. } => match RUNTIME.get_function(name) {
            None => Some(name),
            Some(_) => args.iter().find_map(unknown_function),
        },
        Ast::MultiList { elements, .. } => elements.iter().find_map(unknown_function),
        Ast::MultiHash { elements, .. } => elements
            .iter()
            .find_map(|pair| unknown_function(&pair.value)),
        Ast::Expref { ast: node, .. }
        | Ast::Flatten { node, .. }
        | Ast::Not { node, .. }
        | Ast::ObjectValues { node, .. } => unknown_function(node),
        Ast::Condition {
            predicate: one,
            then: other,
            ..
        }
        | Ast::Comparison {
            lhs: one,
            rhs: other,
            ..
        }
        | Ast::Projection {
            lhs: one,
            rhs: other,
            ..
        }
        | Ast::And {
            lhs: one,
            rhs: other,
            ..
        }
        | Ast::Or {
            lhs: one,
            rhs: other,
            ..
        }
        | Ast::Subexpr {
            lhs: one,
            rhs: other,
            ..
        } => unknown_function(one).or_else(|| unknown_function(other)),
        Ast::Identity { .. }
        | Ast::Field { .. }
        | Ast::Index { .. }
        | Ast::Literal { .. }
        | Ast::Slice { .. } => None,
    }
}

type Work = fn(&[Rcvar]) -> Option<Variable>;

/// The functions, each with the types of its arguments and the number of required ones.
const FUNCTIONS: &[(&str, &[ArgumentType], usize, Work)] = &[
    ("lower", &[Text], 1, |all| {
        Some(Variable::String(text(all, 0)?.to_lowercase()))
    }),
    ("upper", &[Text], 1, |all| {
        Some(Variable::String(text(all, 0)?.to_uppercase()))
    }),
    ("trim", &[Text, Text], 1, |all| {
        let is_cut = cut_set(all);
        Some(Variable::String(
            text(all, 0)?.trim_matches(is_cut).to_owned(),
        ))
    }),
    ("trim_left", &[Text, Text], 1, |all| {
        let is_cut = cut_set(all);
        Some(Variable::String(
            text(all, 0)?.trim_start_matches(is_cut).to_owned(),
        ))
    }),
    ("trim_right", &[Text, Text], 1, |all| {
        let is_cut = cut_set(all);
        Some(Variable::String(
            text(all, 0)?.trim_end_matches(is_cut).to_owned(),
        ))
    }),
    ("pad_left", &[Text, Number, Text], 2, |all| {
        let (text, padding) = padded(all)?;
        Some(Variable::String(padding + text))
    }),
    ("pad_right", &[Text, Number, Text], 2, |all| {
        let (text, padding) = padded(all)?;
        Some(Variable::String(text.to_owned() + &padding))
    }),
    ("replace", &[Text, Text, Text, Number], 3, |all| {
        let (subject, old, new) = (text(all, 0)?, text(all, 1)?, text(all, 2)?);
        Some(Variable::String(subject.replacen(old, new, count(all, 3)?)))
    }),
    ("split", &[Text, Text, Number], 2, |all| {
        let (subject, separator, most) = (text(all, 0)?, text(all, 1)?, count(all, 2)?);
        let parts: Vec<String> = if separator.is_empty() {
            // Each character is a part, and so is the rest after the last cut.
            let cut = subject
                .char_indices()
                .nth(most)
                .map_or(subject.len(), |(at, _)| at);
            let rest = (cut < subject.len()).then(|| subject[cut..].to_owned());
            subject[..cut]
                .chars()
                .map(String::from)
                .chain(rest)
                .collect()
        } else {
            subject
                .splitn(most.saturating_add(1), separator)
                .map(str::to_owned)
                .collect()
        };
        Some(list(parts.into_iter().map(Variable::String)))
    }),
    ("find_first", &[Text, Text, Number, Number], 2, |all| {
        find(all, |part, wanted| part.find(wanted))
    }),
    ("find_last", &[Text, Text, Number, Number], 2, |all| {
        find(all, |part, wanted| part.rfind(wanted))
    }),
    ("items", &[Object], 1, |all| {
        let pairs = all[0].as_object()?.iter();
        Some(list(pairs.map(|(name, value)| {
            Variable::Array(vec![
                Rcvar::new(Variable::String(name.clone())),
                value.clone(),
            ])
        })))
    }),
    ("from_items", &[Array], 1, |all| {
        let pairs = all[0]
            .as_array()?
            .iter()
            .map(|pair| match pair.as_array()?.as_slice() {
                [name, value] => Some((name.as_string()?.clone(), value.clone())),
                _ => None,
            });
        Some(Variable::Object(pairs.collect::<Option<BTreeMap<_, _>>>()?))
    }),
    (
        "zip",
        &[Array, Array, Array, Array, Array, Array, Array, Array],
        1,
        |all| {
            let lists: Option<Vec<_>> = all.iter().map(|one| one.as_array()).collect();
            let lists = lists?;
            let length = lists.iter().map(|one| one.len()).min()?;
            Some(list((0..length).map(|index| {
                Variable::Array(lists.iter().map(|one| one[index].clone()).collect())
            })))
        },
    ),
];

fn runtime() -> Runtime {
    let mut runtime = Runtime::new();
    runtime.register_builtin_functions();
    for (name, types, needed, work) in FUNCTIONS {
        let signature = Signature::new(types[..*needed].to_vec(), Some(Any));
        let function = move |all: &[Rcvar], context: &mut Context<'_>| -> SearchResult {
            let fits = all.len() <= types.len()
                && all
                    .iter()
                    .zip(*types)
                    .all(|(value, kind)| kind.is_valid(value));
            let found = if fits { work(all) } else { None };
            let wrong = || {
                let reason = ErrorReason::Parse(format!("{name} cannot take these arguments"));
                JmespathError::from_ctx(context, reason)
            };
            found.map(Rcvar::new).ok_or_else(wrong)
        };
        runtime.register_function(
            name,
            Box::new(CustomFunction::new(signature, Box::new(function))),
        );
    }
    runtime
}

fn list(values: impl Iterator<Item = Variable>) -> Variable {
    Variable::Array(values.map(Rcvar::new).collect())
}

fn text(all: &[Rcvar], index: usize) -> Option<&str> {
    all.get(index)?.as_string().map(String::as_str)
}

/// Returns a test for the characters that `trim` removes: white space, unless other characters are
/// given.
fn cut_set(all: &[Rcvar]) -> impl Fn(char) -> bool + Copy {
    let given = text(all, 1).filter(|characters| !characters.is_empty());
    move |character: char| match given {
        Some(characters) => characters.contains(character),
        None => character.is_whitespace(),
    }
}

/// Returns an argument that must be a whole number and not negative. Without the argument there is
/// no limit.
fn count(all: &[Rcvar], index: usize) -> Option<usize> {
    match all.get(index) {
        None => Some(usize::MAX),
        Some(number) => number
            .as_number()
            .filter(|n| *n >= 0.0 && n.fract() == 0.0)
            .map(|n| n as usize),
    }
}

/// Returns the text, and the padding that it needs for the wanted width.
fn padded(all: &[Rcvar]) -> Option<(&str, String)> {
    /// The maximum width, because a line has at most some KiB.
    const WIDTH_MAX: usize = 64 << 10;
    let (text, width, with) = (text(all, 0)?, count(all, 1)?, text(all, 2).unwrap_or(" "));
    let missing = width.min(WIDTH_MAX).saturating_sub(text.chars().count());
    (with.chars().count() == 1).then(|| (text, with.repeat(missing)))
}

/// Returns the place of a text in another one, in characters. The search can be limited to the part
/// between two places.
fn find(all: &[Rcvar], search: fn(&str, &str) -> Option<usize>) -> Option<Variable> {
    let (subject, wanted) = (text(all, 0)?, text(all, 1)?);
    let length = subject.chars().count();
    let place = |index: usize, default: usize| -> Option<usize> {
        let Some(number) = all.get(index) else {
            return Some(default);
        };
        let number = number.as_number().filter(|number| number.fract() == 0.0)?;
        // A negative place counts from the end.
        let from_start = if number < 0.0 {
            number + length as f64
        } else {
            number
        };
        Some(from_start.clamp(0.0, length as f64) as usize)
    };
    let (from, to) = (place(2, 0)?, place(3, length)?);
    let byte = |place: usize| {
        subject
            .char_indices()
            .nth(place)
            .map_or(subject.len(), |(at, _)| at)
    };
    let part = if from < to {
        &subject[byte(from)..byte(to)]
    } else {
        ""
    };
    let found = if wanted.is_empty() {
        None
    } else {
        search(part, wanted)
    };
    Some(found.map_or(Variable::Null, |at| {
        let characters = from + part[..at].chars().count();
        Variable::Number(serde_json::Number::from(characters))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn functions_of_the_community_edition_give_what_its_specification_says() {
        let document = serde_json::json!({
            "level": "ERROR", "text": " a-b-a ", "word": "subject string", "map": {"b": 2, "a": 1}, "list": [1, 2, 3]
        });
        let check = |expression: &str, expected: serde_json::Value| {
            let found = compile(expression).unwrap().search(&document).unwrap();
            assert_eq!(
                serde_json::to_value(&*found).unwrap(),
                expected,
                "{expression}"
            );
        };
        check("lower(level)", "error".into());
        check("upper(lower(level))", "ERROR".into());
        check("trim(text)", "a-b-a".into());
        check("trim(text, ' a')", "-b-".into());
        check("trim_left(text)", "a-b-a ".into());
        check("trim_right(text, '')", " a-b-a".into());
        check("pad_left('7', `3`, '0')", "007".into());
        check("pad_right('7', `3`)", "7  ".into());
        check("replace(text, 'a', 'é')", " é-b-é ".into());
        check("replace(text, 'a', 'x', `1`)", " x-b-a ".into());
        check("split(trim(text), '-')", serde_json::json!(["a", "b", "a"]));
        check(
            "split(trim(text), '-', `1`)",
            serde_json::json!(["a", "b-a"]),
        );
        check(
            "split('chars', '', `3`)",
            serde_json::json!(["c", "h", "a", "rs"]),
        );
        check(
            "split('chars', '')",
            serde_json::json!(["c", "h", "a", "r", "s"]),
        );
        check("find_first(word, 'string')", 8.into());
        check("find_first(word, 'string', `-6`)", 8.into());
        check(
            "find_first(word, 'string', `0`, `10`)",
            serde_json::Value::Null,
        );
        check("find_first(word, '')", serde_json::Value::Null);
        check("find_last(word, 's')", 8.into());
        check("items(map)", serde_json::json!([["a", 1], ["b", 2]]));
        check(
            "from_items(items(map))",
            serde_json::json!({"a": 1, "b": 2}),
        );
        check(
            "zip(list, ['a', 'b'])",
            serde_json::json!([[1, "a"], [2, "b"]]),
        );
        for wrong in [
            "lower(list)",
            "lower()",
            "lower(level, level)",
            "replace(text, 'a', 'b', `-1`)",
            "pad_left('a', `3`, 'ab')",
        ] {
            assert!(
                compile(wrong).unwrap().search(&document).is_err(),
                "{wrong}"
            );
        }
    }

    #[test]
    fn an_expression_that_would_overflow_the_stack_is_refused() {
        for (open, close) in [
            ("(", ")"),
            ("[", "]"),
            ("!", ""),
            ("a.", ""),
            ("a || ", ""),
            ("{a: ", "}"),
        ] {
            let nested =
                |depth: usize| compile(&format!("{}a{}", open.repeat(depth), close.repeat(depth)));
            assert!(nested(20).is_ok(), "{open}");
            assert!(
                nested(10_000).is_err_and(|error| error.contains("128 operators")),
                "{open}"
            );
        }
        assert!(compile(&format!("\"{}\"", ".".repeat(1000))).is_ok());
    }

    #[test]
    fn a_function_that_is_not_there_is_named_wherever_it_stands() {
        for text in [
            "lowercase(a)",
            "a.b[?lowercase(c) == 'x']",
            "length(map(&lowercase(@), a))",
            "{a: b, c: lowercase(d)}",
            "[a, lowercase(b)]",
            "!lowercase(a) || b",
            "a[*].lowercase(b)",
        ] {
            let error = compile(text).err().unwrap_or_default();
            assert!(
                error.contains("calls lowercase, which is no function"),
                "{text}: {error}"
            );
        }
    }
}
