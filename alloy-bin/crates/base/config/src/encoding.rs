//! Functions that convert between text and values: JSON, YAML, base64, percent-encoding, JSONPath.

#[cfg(feature = "json_path")]
use super::json_path::find;
use super::stdlib::{argument, arguments, refuse_beyond, text};
use super::value::{FunctionError, Number, Value};
use base64::engine::general_purpose::{GeneralPurpose, PAD};
use base64::{Engine, alphabet};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The maximum ratio between the memory of a value and the length of its JSON: `[],` becomes a
/// separate list.
const VALUE_PER_TEXT: usize = 8;

/// The maximum length of a path. Longer chains of operators could overflow the stack.
const PATH_BYTES_MAX: usize = 1000;

/// As in Go, the unused bits of the last character may have any value.
const STANDARD: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    PAD.with_decode_allow_trailing_bits(true),
);
const URL_SAFE: GeneralPurpose = GeneralPurpose::new(
    &alphabet::URL_SAFE,
    PAD.with_decode_allow_trailing_bits(true),
);

/// The largest integer up to which a float holds every integer.
const EXACT_FLOAT_MAX: u64 = 1 << 53;

/// The characters that stay unchanged in a query, as in Go's `url.QueryEscape`; a space becomes
/// `+`.
const QUERY: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b' ');

pub(super) fn from_json(values: &[Value]) -> Result<Value, FunctionError> {
    let [source] = arguments(values)?;
    let mut json = json(source)?;
    make_floats(&mut json);
    Ok(Value::from_json(json))
}

/// In Alloy, all numbers of JSON are floats, so that `5` divided by 2 is 2.5. Here, an integer that a float would
/// round stays exact.
fn make_floats(json: &mut serde_json::Value) {
    match json {
        serde_json::Value::Array(elements) => elements.iter_mut().for_each(make_floats),
        serde_json::Value::Object(fields) => fields.values_mut().for_each(make_floats),
        _ => {
            let is_exact = |integer: &i64| integer.unsigned_abs() <= EXACT_FLOAT_MAX;
            if let Some(integer) = json.as_i64().filter(is_exact) {
                *json = (integer as f64).into();
            }
        }
    }
}

fn json(source: &Value) -> Result<serde_json::Value, FunctionError> {
    let source = text(source, 0)?;
    refuse_beyond(source.len().saturating_mul(VALUE_PER_TEXT))?;
    serde_json::from_str(&source)
        .map_err(|error| FunctionError::at(0, format!("not JSON: {error}")))
}

pub(super) fn from_yaml(values: &[Value]) -> Result<Value, FunctionError> {
    let [source] = arguments(values)?;
    let source = text(source, 0)?;
    refuse_beyond(source.len().saturating_mul(VALUE_PER_TEXT))?;
    let yaml = super::yaml::untyped(&source);
    yaml.map(Value::from_json)
        .map_err(|error| FunctionError::at(0, format!("not YAML: {error}")))
}

pub(super) fn to_json(values: &[Value]) -> Result<Value, FunctionError> {
    let [value] = arguments(values)?;
    let mut out = String::new();
    write_json(value, &mut out)?;
    Ok(out.into())
}

/// Returns the JSON form of a value. Secrets, functions and capsules have none.
pub fn json_of(value: &Value) -> Option<serde_json::Value> {
    let mut out = String::new();
    write_json(value, &mut out).ok()?;
    serde_json::from_str(&out).ok()
}

/// Appends a value as Go's `json.Marshal` writes it.
fn write_json(value: &Value, out: &mut String) -> Result<(), FunctionError> {
    match value {
        Value::Null => out.push_str("null"),
        Value::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Value::Number(Number::Float(number)) => out.push_str(&json_float(*number)),
        Value::Number(number) => out.push_str(&number.to_string()),
        Value::String(text) => write_json_text(text, out),
        Value::Array(elements) => {
            out.push('[');
            for (index, element) in elements.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { "," });
                write_json(element, out)?;
            }
            out.push(']');
        }
        Value::Object(fields) => {
            out.push('{');
            for (index, (name, field)) in fields.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { "," });
                write_json_text(name, out);
                out.push(':');
                write_json(field, out)?;
            }
            out.push('}');
        }
        hidden => {
            let message = format!("a {} can't be written as JSON", hidden.type_name());
            return Err(FunctionError::at(0, message));
        }
    }
    refuse_beyond(out.len())
}

/// Go also escapes the characters that have a meaning in HTML and JavaScript.
fn write_json_text(text: &str, out: &mut String) {
    for c in serde_json::Value::from(text).to_string().chars() {
        match c {
            '<' | '>' | '&' | '\u{2028}' | '\u{2029}' => {
                out.push_str(&format!("\\u{:04x}", c as u32))
            }
            c => out.push(c),
        }
    }
}

fn json_float(number: f64) -> String {
    match number.abs() {
        size if !size.is_finite() => "null".to_owned(),
        size if size >= 1e21 => format!("{number:e}").replace('e', "e+"),
        size if size > 0.0 && size < 1e-6 => format!("{number:e}"),
        _ => number.to_string(),
    }
}

/// Returns everything that a path finds in a JSON text.
pub(super) fn json_path(values: &[Value]) -> Result<Value, FunctionError> {
    let [source, path] = arguments(values)?;
    let path: String = argument(path, 1)?;
    if path.len() > PATH_BYTES_MAX {
        return Err(FunctionError::at(
            1,
            format!("a path may have {PATH_BYTES_MAX} bytes"),
        ));
    }
    let document = Value::from_json(json(source)?);
    let found = find(&path, &document).map_err(|error| FunctionError::at(1, error))?;
    Ok(Value::array(found))
}

#[cfg(not(feature = "json_path"))]
fn find(_path: &str, _document: &Value) -> Result<Vec<Value>, String> {
    Err("this build has no JSONPath: it was built without the feature \"json_path\"".to_owned())
}

pub(super) fn from_base64(values: &[Value]) -> Result<Value, FunctionError> {
    decode(values, &STANDARD)
}

pub(super) fn from_url_base64(values: &[Value]) -> Result<Value, FunctionError> {
    decode(values, &URL_SAFE)
}

fn decode(values: &[Value], engine: &impl Engine) -> Result<Value, FunctionError> {
    let [source] = arguments(values)?;
    // Go's decoder ignores line ends too: keys often have lines of 64 characters.
    let source = text(source, 0)?.replace(['\r', '\n'], "");
    let bytes = engine
        .decode(source)
        .map_err(|error| FunctionError::at(0, format!("not base64: {error}")))?;
    let decoded = String::from_utf8(bytes);
    decoded
        .map(Value::from)
        .map_err(|_| FunctionError::at(0, "what it decodes to is not text"))
}

pub(super) fn to_base64(values: &[Value]) -> Result<Value, FunctionError> {
    let [source] = arguments(values)?;
    Ok(STANDARD.encode(text(source, 0)?).into())
}

pub(super) fn to_url_base64(values: &[Value]) -> Result<Value, FunctionError> {
    let [source] = arguments(values)?;
    Ok(URL_SAFE.encode(text(source, 0)?).into())
}

pub(super) fn url_encode(values: &[Value]) -> Result<Value, FunctionError> {
    let [source] = arguments(values)?;
    Ok(utf8_percent_encode(&text(source, 0)?, QUERY)
        .to_string()
        .replace(' ', "+")
        .into())
}

pub(super) fn url_decode(values: &[Value]) -> Result<Value, FunctionError> {
    let [source] = arguments(values)?;
    let source = text(source, 0)?.replace('+', " ");
    let is_escape = |rest: &str| {
        rest.as_bytes()
            .get(..2)
            .is_some_and(|hex| hex.iter().all(u8::is_ascii_hexdigit))
    };
    if let Some(bad) = source.split('%').skip(1).find(|rest| !is_escape(rest)) {
        let bad: String = bad.chars().take(2).collect();
        return Err(FunctionError::at(0, format!("invalid escape \"%{bad}\"")));
    }
    let decoded = percent_decode_str(&source).decode_utf8();
    decoded
        .map(|text| text.as_ref().into())
        .map_err(|_| FunctionError::at(0, "what it decodes to is not text"))
}
