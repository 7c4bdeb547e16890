//! Functions of strings.

use std::borrow::Cow;

use alloy_go_compat::network::{Network, parse_ip};
use alloy_go_compat::number::parse_int;

use crate::access::expected;
use crate::call::{Call, Function, Parameter, Wants, function, may, need};
use crate::context::Scene;
use crate::problem::Fault;
use crate::text::{camel_case, change_case, snake_case};
use crate::value::Value;

type Result<'b> = std::result::Result<Value<'b>, Fault>;

const TARGET: Parameter = need("target", Wants::Text);

/// Declares a function of one string, which can be an argument of others.
pub(super) const fn of_text(name: &'static str, of_text: fn(&str) -> String) -> Function {
    Function {
        of_text: Some(of_text),
        ..function(name, &[TARGET], |call, scene| {
            let of_text = call.function.of_text.expect("it is declared with one");
            Ok(Value::text(of_text(&call.text(0, scene)?)))
        })
    }
}

pub(super) const ALL: &[Function] = &[
    function(
        "IsMatch",
        &[need("target", Wants::Any), need("pattern", Wants::Pattern)],
        |call, scene| {
            let pattern = call.pattern(1, scene)?;
            let value = call.any(0, scene)?;
            Ok(Value::Bool(
                value.to_text()?.is_some_and(|text| pattern.is_match(&text)),
            ))
        },
    ),
    function(
        "Concat",
        &[need("vals", Wants::List), need("delimiter", Wants::Text)],
        concat,
    ),
    function(
        "Split",
        &[TARGET, need("delimiter", Wants::Text)],
        |call, scene| {
            let (text, delimiter) = (call.text(0, scene)?, call.text(1, scene)?);
            let part = |part: &str| Value::text(part.to_owned());
            Ok(Value::List(if delimiter.is_empty() {
                text.chars().map(|c| Value::text(c.to_string())).collect()
            } else {
                text.split(&*delimiter).map(part).collect()
            }))
        },
    ),
    function(
        "Substring",
        &[
            TARGET,
            need("start", Wants::Int),
            need("length", Wants::Int),
            may("utf8_safe", Wants::ConstantBool),
        ],
        substring,
    ),
    function(
        "Trim",
        &[TARGET, may("replacement", Wants::ConstantText)],
        |call, scene| {
            let text = call.text(0, scene)?;
            let cut = call.constant_text(1).unwrap_or(" ");
            Ok(Value::text(
                text.trim_matches(|c| cut.contains(c)).to_owned(),
            ))
        },
    ),
    function(
        "TrimPrefix",
        &[TARGET, need("prefix", Wants::Text)],
        |call, scene| {
            let (text, prefix) = (call.text(0, scene)?, call.text(1, scene)?);
            Ok(Value::text(
                text.strip_prefix(&*prefix).unwrap_or(&text).to_owned(),
            ))
        },
    ),
    function(
        "TrimSuffix",
        &[TARGET, need("suffix", Wants::Text)],
        |call, scene| {
            let (text, suffix) = (call.text(0, scene)?, call.text(1, scene)?);
            Ok(Value::text(
                text.strip_suffix(&*suffix).unwrap_or(&text).to_owned(),
            ))
        },
    ),
    function(
        "HasPrefix",
        &[TARGET, need("prefix", Wants::Text)],
        |call, scene| {
            let (text, prefix) = (call.text(0, scene)?, call.text(1, scene)?);
            Ok(Value::Bool(text.starts_with(&*prefix)))
        },
    ),
    function(
        "HasSuffix",
        &[TARGET, need("suffix", Wants::Text)],
        |call, scene| {
            let (text, suffix) = (call.text(0, scene)?, call.text(1, scene)?);
            Ok(Value::Bool(text.ends_with(&*suffix)))
        },
    ),
    Function {
        check: |call| match call.constant_text(1) {
            Some("lower" | "upper" | "snake" | "camel") => Ok(()),
            other => {
                let got = other.unwrap_or_default();
                Err(format!(
                    "expected \"lower\", \"upper\", \"snake\" or \"camel\", got {got:?}"
                ))
            }
        },
        ..function(
            "ConvertCase",
            &[TARGET, need("to_case", Wants::ConstantText)],
            |call, scene| {
                let text = call.text(0, scene)?;
                Ok(Value::text(match call.constant_text(1) {
                    Some("lower") => change_case(&text, char::to_lowercase),
                    Some("upper") => change_case(&text, char::to_uppercase),
                    Some("snake") => snake_case(&text),
                    _ => camel_case(&text),
                }))
            },
        )
    },
    of_text("ToLowerCase", |text| change_case(text, char::to_lowercase)),
    of_text("ToUpperCase", |text| change_case(text, char::to_uppercase)),
    of_text("ToSnakeCase", snake_case),
    of_text("ToCamelCase", camel_case),
    function(
        "ParseInt",
        &[TARGET, need("base", Wants::Int)],
        |call, scene| {
            let (text, base) = (call.text(0, scene)?, call.int(1, scene)?);
            u32::try_from(base)
                .ok()
                .and_then(|base| parse_int(&text, base))
                .map(Value::Int)
                .ok_or_else(|| format!("{text:?} is no whole number").into())
        },
    ),
    function(
        "IsValidLuhn",
        &[need("target", Wants::Any)],
        |call, scene| {
            let value = call.any(0, scene)?;
            let text = value.to_text()?.ok_or("there is no number to check")?;
            luhn(&text)
                .map(Value::Bool)
                .ok_or_else(|| "the number has characters that are no digits".into())
        },
    ),
    function(
        "IsInCIDR",
        &[TARGET, need("networks", Wants::List)],
        is_in_cidr,
    ),
];

fn concat<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let members = match call.any(0, scene)? {
        Value::Nil => Vec::new(),
        Value::List(members) => members,
        other => return Err(expected("a list", &other)),
    };
    let delimiter = call.text(1, scene)?;
    let mut out = String::new();
    for (index, member) in members.iter().enumerate() {
        if index > 0 {
            out.push_str(&delimiter);
        }
        out.push_str(&member.to_text()?.unwrap_or(Cow::Borrowed("<nil>")));
    }
    Ok(Value::text(out))
}

fn substring<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let (text, start, length) = (
        call.text(0, scene)?,
        call.int(1, scene)?,
        call.int(2, scene)?,
    );
    let range = usize::try_from(start)
        .ok()
        .zip(usize::try_from(length).ok());
    let range = range.map(|(start, length)| (start, start.saturating_add(length)));
    let Some((start, end)) = range.filter(|(start, end)| start < end && *end <= text.len()) else {
        let all = text.len();
        return Err(format!(
            "a text of {all} bytes has no part of {length} bytes from byte {start} on"
        )
        .into());
    };
    // Texts in messages are UTF-8, so no character is cut, even if that was not asked for.
    let (start, end) = (
        text.ceil_char_boundary(start),
        text.floor_char_boundary(end),
    );
    Ok(Value::text(
        text.get(start..end).unwrap_or_default().to_owned(),
    ))
}

/// Checks the last digit of a number by the algorithm of Luhn.
fn luhn(text: &str) -> Option<bool> {
    let digits: Option<Vec<u32>> = text
        .chars()
        .filter(|c| *c != ' ')
        .map(|c| c.to_digit(10))
        .collect();
    let digits = digits?;
    let sum = digits
        .iter()
        .rev()
        .enumerate()
        .map(|(index, digit)| match (index % 2, digit) {
            (1, 5..) => digit * 2 - 9,
            (1, _) => digit * 2,
            _ => *digit,
        });
    Some(!digits.is_empty() && sum.sum::<u32>() % 10 == 0)
}

fn is_in_cidr<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let Some(address) = parse_ip(&call.text(0, scene)?) else {
        return Ok(Value::Bool(false));
    };
    for network in call.list(1, scene)? {
        let Value::Text(network) = network else {
            return Err(expected("a network as a string", &network));
        };
        let wrong = || format!("{network:?} is no network such as \"10.0.0.0/8\"");
        if Network::parse(&network)
            .ok_or_else(wrong)?
            .contains(address)
        {
            return Ok(Value::Bool(true));
        }
    }
    Ok(Value::Bool(false))
}
