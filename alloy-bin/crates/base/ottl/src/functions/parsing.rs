//! Functions that take strings apart.

use std::borrow::Cow;

use alloy_otlp_core::JsonValue;
use regex::Regex;

use crate::access::expected;
use crate::call::{Argument, Call, Function, Parameter, Wants, function, may, need};
use crate::compare::compare;
use crate::context::Scene;
use crate::map::Map;
use crate::problem::Fault;
use crate::syntax::Comparison;
use crate::value::Value;

type Result<'b> = std::result::Result<Value<'b>, Fault>;

const TARGET: Parameter = need("target", Wants::Text);
const DELIMITERS: [Parameter; 2] = [
    may("delimiter", Wants::ConstantText),
    may("pair_delimiter", Wants::ConstantText),
];

pub(super) const ALL: &[Function] = &[
    function("ParseJSON", &[TARGET], |call, scene| {
        let text = call.text(0, scene)?;
        check_values(&text, |text| alloy_formats::json_elements(text.as_bytes()))?;
        let json =
            JsonValue::parse(&text).map_err(|error| format!("the text is no JSON: {error}"))?;
        match from_json(json) {
            value @ (Value::Map(_) | Value::List(_)) => Ok(value),
            _ => Err("the JSON text is neither an object nor an array".into()),
        }
    }),
    Function {
        check: check_delimiters,
        ..function(
            "ParseKeyValue",
            &[TARGET, DELIMITERS[0], DELIMITERS[1]],
            parse_key_value,
        )
    },
    Function {
        check: check_delimiters,
        ..function(
            "ToKeyValueString",
            &[
                need("target", Wants::Map),
                DELIMITERS[0],
                DELIMITERS[1],
                may("sort_output", Wants::ConstantBool),
            ],
            to_key_value_string,
        )
    },
    Function {
        check: |call| match call.constant_text(4) {
            None | Some("strict" | "lazyQuotes" | "ignoreQuotes") => Ok(()),
            Some(other) => Err(format!(
                "expected \"strict\", \"lazyQuotes\" or \"ignoreQuotes\", got {other:?}"
            )),
        },
        ..function(
            "ParseCSV",
            &[
                TARGET,
                need("header", Wants::Text),
                may("delimiter", Wants::ConstantText),
                may("header_delimiter", Wants::ConstantText),
                may("mode", Wants::ConstantText),
            ],
            parse_csv,
        )
    },
    Function {
        check: |call| match &call.arguments[1] {
            Argument::Pattern(pattern) => group_names(pattern).map(drop),
            _ => Ok(()),
        },
        ..function(
            "ExtractPatterns",
            &[TARGET, need("pattern", Wants::Pattern)],
            extract_patterns,
        )
    },
    function(
        "ParseSeverity",
        &[need("target", Wants::Any), need("mapping", Wants::Map)],
        parse_severity,
    ),
    function("URL", &[need("uri", Wants::Text)], |call, scene| {
        url(&call.text(0, scene)?)
    }),
];

/// The most values that a function makes of one text. Each takes up to 700 bytes, however short it is.
const VALUES_MAX: usize = 100_000;

/// Refuses a text of which `count` finds too many values.
fn check_values(text: &str, count: impl Fn(&str) -> usize) -> std::result::Result<(), Fault> {
    if text.len() > VALUES_MAX && count(text) > VALUES_MAX {
        return Err(format!("the text has more than {VALUES_MAX} values").into());
    }
    Ok(())
}

/// Returns the names of a pattern's groups. There must be one.
fn group_names(pattern: &Regex) -> std::result::Result<Vec<&str>, String> {
    let names: Vec<&str> = pattern.capture_names().flatten().collect();
    let message = "the pattern has no group with a name, such as (?P<name>...)";
    if names.is_empty() {
        Err(message.to_owned())
    } else {
        Ok(names)
    }
}

fn extract_patterns<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let pattern = call.pattern(1, scene)?;
    let names = group_names(&pattern)?;
    let text = call.text(0, scene)?;
    let Some(groups) = pattern.captures(&text) else {
        return Ok(Value::Map(Map::default()));
    };
    let group = |name: &str| {
        groups
            .name(name)
            .map_or("", |group| group.as_str())
            .to_owned()
    };
    let pairs = names
        .iter()
        .map(|name| (Cow::Owned((*name).to_owned()), Value::text(group(name))));
    Ok(Value::Map(pairs.collect()))
}

/// Converts JSON. All numbers are doubles, as in the Collector.
fn from_json(json: JsonValue<'_>) -> Value<'_> {
    match json {
        JsonValue::Null => Value::Nil,
        JsonValue::Bool(value) => Value::Bool(value),
        JsonValue::Number(value) => Value::Double(value.as_f64().unwrap_or_default()),
        JsonValue::String(text) => Value::text(text),
        JsonValue::Array(members) => Value::List(members.into_iter().map(from_json).collect()),
        JsonValue::Object(members) => Value::Map(
            members
                .into_iter()
                .map(|(key, value)| (key, from_json(value)))
                .collect(),
        ),
    }
}

fn delimiters(call: &Call) -> (&str, &str) {
    (
        call.constant_text(1).unwrap_or("="),
        call.constant_text(2).unwrap_or(" "),
    )
}

fn check_delimiters(call: &Call) -> std::result::Result<(), String> {
    let (inner, outer) = delimiters(call);
    if inner.is_empty() || outer.is_empty() {
        return Err("a delimiter must not be empty".to_owned());
    }
    if inner == outer {
        Err(format!("both delimiters are {inner:?}"))
    } else {
        Ok(())
    }
}

fn parse_key_value<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let text = call.text(0, scene)?;
    if text.is_empty() {
        return Err("the text is empty".into());
    }
    let (inner, outer) = delimiters(call);
    check_values(&text, |text| text.matches(outer).count())?;
    let mut map = Map::default();
    for pair in split_quoted(&text, outer)? {
        let (key, value) = pair
            .split_once(inner)
            .ok_or_else(|| format!("{pair:?} has no {inner:?}"))?;
        map.set(key.trim(), Value::text(value.trim().to_owned()));
    }
    Ok(Value::Map(map))
}

/// Splits a text at delimiters that are not in quotes. The quotes are removed, and so are empty parts.
fn split_quoted(text: &str, delimiter: &str) -> std::result::Result<Vec<String>, Fault> {
    let mut parts = vec![String::new()];
    let mut quote = None;
    let mut is_escaped = false;
    let mut rest = text;
    while let Some(c) = rest.chars().next() {
        if quote.is_none()
            && let Some(behind) = rest.strip_prefix(delimiter)
        {
            parts.push(String::new());
            rest = behind;
            continue;
        }
        rest = &rest[c.len_utf8()..];
        let is_literal = std::mem::take(&mut is_escaped);
        match (c, quote) {
            ('"' | '\'', None) if !is_literal => quote = Some(c),
            (c, Some(open)) if c == open && !is_literal => quote = None,
            (c, _) => {
                is_escaped = c == '\\' && !is_literal;
                parts.last_mut().expect("there is always one").push(c);
            }
        }
    }
    if quote.is_some() {
        return Err("a quote is not closed".into());
    }
    parts.retain(|part| !part.is_empty());
    Ok(parts)
}

fn to_key_value_string<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let map = call.map(0, scene)?;
    let (inner, outer) = delimiters(call);
    let shown = |text: &str| {
        let text = text.replace('"', "\\\"");
        if text.contains(inner) || text.contains(outer) {
            format!("\"{text}\"")
        } else {
            text
        }
    };
    let mut pairs: Vec<_> = map.iter().collect();
    if call.constant_bool(3) == Some(true) {
        pairs.sort_by_key(|(key, _)| *key);
    }
    let pairs = pairs
        .into_iter()
        .map(|(key, value)| format!("{}{inner}{}", shown(key), shown(&value.stored_text())));
    Ok(Value::text(pairs.collect::<Vec<_>>().join(outer)))
}

fn parse_csv<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let (row, header) = (call.text(0, scene)?, call.text(1, scene)?);
    let delimiter = call.constant_text(2).unwrap_or(",");
    check_values(&row, |row| row.matches(delimiter).count())?;
    let fields = match call.constant_text(4) {
        Some("ignoreQuotes") => row.split(delimiter).map(str::to_owned).collect(),
        mode => csv_fields(
            row.trim_matches(['\r', '\n']),
            delimiter,
            mode == Some("lazyQuotes"),
        )?,
    };
    let names: Vec<&str> = header
        .split(call.constant_text(3).unwrap_or(delimiter))
        .collect();
    if names.len() != fields.len() {
        return Err(format!(
            "the row has {} fields, the header {}",
            fields.len(),
            names.len()
        )
        .into());
    }
    let pairs = names
        .iter()
        .zip(fields)
        .map(|(name, field)| (Cow::Owned((*name).to_owned()), Value::text(field)));
    Ok(Value::Map(pairs.collect()))
}

/// Splits a row of CSV. In a quoted field, two quotes are one.
fn csv_fields(
    row: &str,
    delimiter: &str,
    is_lazy: bool,
) -> std::result::Result<Vec<String>, Fault> {
    let mut fields = Vec::new();
    let mut rest = row;
    loop {
        let Some(quoted) = rest.strip_prefix('"') else {
            let (field, behind) = match rest.split_once(delimiter) {
                Some((field, behind)) => (field, Some(behind)),
                None => (rest, None),
            };
            if field.contains('"') && !is_lazy {
                return Err("a field that is not quoted contains a quote".into());
            }
            fields.push(field.to_owned());
            let Some(behind) = behind else {
                return Ok(fields);
            };
            rest = behind;
            continue;
        };
        let mut field = String::new();
        let mut inside = quoted;
        loop {
            let (text, behind) = inside
                .split_once('"')
                .ok_or("a quoted field is not closed")?;
            field.push_str(text);
            if let Some(behind) = behind.strip_prefix('"') {
                field.push('"');
                inside = behind;
            } else if behind.is_empty() {
                fields.push(field);
                return Ok(fields);
            } else if let Some(behind) = behind.strip_prefix(delimiter) {
                rest = behind;
                break;
            } else if is_lazy {
                field.push('"');
                inside = behind;
            } else {
                return Err("text follows a quoted field".into());
            }
        }
        fields.push(field);
    }
}

fn parse_severity<'b>(call: &'b Call, scene: &mut Scene<'_, 'b>) -> Result<'b> {
    let (target, mapping) = (call.any(0, scene)?, call.map(1, scene)?);
    if !matches!(target, Value::Int(_) | Value::Text(_)) {
        return Err(expected("a string or an int", &target));
    }
    for (level, criteria) in mapping.iter() {
        let Value::List(criteria) = criteria else {
            return Err(expected("a list of criteria", criteria));
        };
        for criterion in criteria {
            let Value::Map(criterion) = criterion else {
                return Err(expected("a map as a criterion", criterion));
            };
            let equals = match criterion.get("equals") {
                Some(Value::List(all)) => all
                    .iter()
                    .any(|one| compare(one, Comparison::Equal, &target)),
                _ => false,
            };
            let is_between = |min: &Value<'_>, max: &Value<'_>| {
                matches!(target, Value::Int(_))
                    && compare(&target, Comparison::GreaterOrEqual, min)
                    && compare(&target, Comparison::LessOrEqual, max)
            };
            let in_range = match criterion.get("range") {
                Some(Value::Map(range)) => range
                    .get("min")
                    .zip(range.get("max"))
                    .is_some_and(|(min, max)| is_between(min, max)),
                Some(Value::Text(text)) => match text.as_bytes() {
                    [digit @ b'2'..=b'5', b'x', b'x'] => {
                        let start = i64::from(digit - b'0') * 100;
                        is_between(&Value::Int(start), &Value::Int(start + 99))
                    }
                    _ => false,
                },
                _ => false,
            };
            if equals || in_range {
                return Ok(Value::text(level.to_owned()));
            }
        }
    }
    Err("no level of the mapping fits".into())
}

/// Returns the parts of a URL under the names of the semantic conventions.
fn url<'b>(text: &str) -> Result<'b> {
    if text.is_empty() {
        return Err("the URL is empty".into());
    }
    let decode = |text: &str| {
        percent_encoding::percent_decode_str(text)
            .decode_utf8_lossy()
            .into_owned()
    };
    let mut map = Map::default();
    let mut add = |name: &str, value: String| map.set(name, Value::text(value));
    add("url.original", text.to_owned());
    let (rest, fragment) = text.split_once('#').unwrap_or((text, ""));
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let is_scheme = |scheme: &str| {
        scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || matches!(c, '+' | '-' | '.'))
    };
    let (scheme, rest) = match rest.split_once(':') {
        Some((scheme, rest)) if is_scheme(scheme) => (scheme, rest),
        _ => ("", rest),
    };
    let (authority, path) = match rest.strip_prefix("//") {
        Some(rest) => rest.split_at(rest.find('/').unwrap_or(rest.len())),
        None => ("", rest),
    };
    let (user_info, host) = authority
        .rsplit_once('@')
        .map_or((None, authority), |(user, host)| (Some(user), host));
    let port_at = host.rfind(':').filter(|at| !host[*at..].contains(']'));
    let (domain, port) = port_at.map_or((host, ""), |at| (&host[..at], &host[at + 1..]));
    add("url.domain", domain.trim_matches(['[', ']']).to_owned());
    add("url.scheme", scheme.to_ascii_lowercase());
    let path = decode(path);
    add("url.path", path.clone());
    if let Some(user_info) = user_info {
        add("url.user_info", user_info.to_owned());
        let (user, password) = user_info
            .split_once(':')
            .map_or((user_info, None), |(user, word)| (user, Some(word)));
        if !user.is_empty() {
            add("url.username", decode(user));
        }
        if let Some(password) = password {
            add("url.password", decode(password));
        }
    }
    if !fragment.is_empty() {
        add("url.fragment", decode(fragment));
    }
    if !query.is_empty() {
        add("url.query", query.to_owned());
    }
    if let Some((_, extension)) = path
        .rsplit_once('.')
        .filter(|(_, extension)| !extension.is_empty())
    {
        add("url.extension", extension.to_owned());
    }
    if !port.is_empty() {
        let port = port.parse().map_err(|_| format!("{port:?} is no port"))?;
        map.set("url.port", Value::Int(port));
    }
    Ok(Value::Map(map))
}
