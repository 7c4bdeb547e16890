//! Text -> tokens. Positions are bytes from the start of the statement.

use crate::problem::Problem;

/// A token with its position.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Token {
    pub(crate) at: usize,
    pub(crate) kind: Kind,
}

/// The kind of a token, with its value.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Kind {
    Int(i64),
    Double(f64),
    Text(String),
    Bytes(Vec<u8>),
    /// A name or a keyword.
    Name(String),
    /// An operator or a bracket.
    Sign(&'static str),
    /// The end of the statement.
    End,
}

/// Longer signs come before those that they begin with.
const SIGNS: [&str; 22] = [
    "==", "!=", ">=", "<=", "=>", ">", "<", "=", "+", "-", "*", "/", "(", ")", "{", "}", "[", "]",
    ",", ".", ":", ";",
];

impl Kind {
    /// Returns the token as errors show it.
    pub(crate) fn shown(&self) -> String {
        match self {
            Kind::Int(value) => value.to_string(),
            Kind::Double(value) => value.to_string(),
            Kind::Text(text) => format!("{text:?}"),
            Kind::Bytes(_) => "bytes".to_owned(),
            Kind::Name(name) => format!("`{name}`"),
            Kind::Sign(sign) => format!("`{sign}`"),
            Kind::End => "the end".to_owned(),
        }
    }
}

/// Splits a statement into tokens. The last one is [`Kind::End`].
pub(crate) fn tokens(text: &str) -> Result<Vec<Token>, Problem> {
    let mut tokens = Vec::new();
    let mut at = 0;
    while let Some(c) = text[at..].chars().next() {
        let rest = &text[at..];
        let (length, kind) = match c {
            c if c.is_whitespace() => {
                at += c.len_utf8();
                continue;
            }
            '"' => string(rest, at)?,
            '0'..='9' => number(rest, at)?,
            '.' if rest[1..].starts_with(|c: char| c.is_ascii_digit()) => number(rest, at)?,
            c if c.is_ascii_alphabetic() || c == '_' => {
                let length = rest
                    .find(|c: char| !c.is_ascii_alphanumeric() && c != '_')
                    .unwrap_or(rest.len());
                (length, Kind::Name(rest[..length].to_owned()))
            }
            c => {
                let Some(sign) = SIGNS.into_iter().find(|sign| rest.starts_with(sign)) else {
                    let hint = match c {
                        '\'' | '`' => ": strings stand in double quotes",
                        '!' => ": the operator is `not`",
                        '&' => ": the operator is `and`",
                        '|' => ": the operator is `or`",
                        _ => "",
                    };
                    return Err(Problem::new(
                        at,
                        format!("unexpected character {c:?}{hint}"),
                    ));
                };
                (sign.len(), Kind::Sign(sign))
            }
        };
        tokens.push(Token { at, kind });
        at += length;
    }
    tokens.push(Token {
        at,
        kind: Kind::End,
    });
    Ok(tokens)
}

/// Reads `0x0aff`, `12`, `1.5`, `.5` or `1.5e-3`.
fn number(rest: &str, at: usize) -> Result<(usize, Kind), Problem> {
    let run =
        |from: usize, is: fn(&char) -> bool| from + rest[from..].chars().take_while(is).count();
    if rest.starts_with("0x") && run(2, char::is_ascii_hexdigit) > 2 {
        let end = run(2, char::is_ascii_hexdigit);
        let bytes = hex::decode(&rest[2..end])
            .ok()
            .ok_or_else(|| Problem::new(at, "bytes need an even number of hexadecimal digits"))?;
        return Ok((end, Kind::Bytes(bytes)));
    }
    let whole = run(0, char::is_ascii_digit);
    if !rest[whole..].starts_with('.') {
        let value = rest[..whole]
            .parse()
            .map_err(|_| Problem::new(at, "the number does not fit into 64 bits"))?;
        return Ok((whole, Kind::Int(value)));
    }
    let mut end = run(whole + 1, char::is_ascii_digit);
    if rest[end..].starts_with(['e', 'E']) {
        let sign = usize::from(rest[end + 1..].starts_with(['+', '-']));
        let exponent = run(end + 1 + sign, char::is_ascii_digit);
        if exponent > end + 1 + sign {
            end = exponent;
        }
    }
    let value = rest[..end]
        .parse()
        .map_err(|_| Problem::new(at, "not a number"))?;
    Ok((end, Kind::Double(value)))
}

/// Reads a string in double quotes, with the escapes of Go.
fn string(rest: &str, at: usize) -> Result<(usize, Kind), Problem> {
    let mut bytes = Vec::new();
    let mut chars = rest.char_indices().skip(1);
    while let Some((here, c)) = chars.next() {
        match c {
            '"' => {
                let text = String::from_utf8(bytes)
                    .map_err(|_| Problem::new(at, "the string is not UTF-8"))?;
                return Ok((here + 1, Kind::Text(text)));
            }
            '\n' => {
                return Err(Problem::new(
                    at + here,
                    "a string ends on the line where it begins; write \\n",
                ));
            }
            '\\' => {
                let (skip, mut value) = escape(&rest[here + 1..])
                    .ok_or_else(|| Problem::new(at + here, unknown_escape(&rest[here + 1..])))?;
                bytes.append(&mut value);
                for _ in 0..skip {
                    chars.next();
                }
            }
            c => bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
    Err(Problem::new(at, "the string has no closing quote"))
}

fn unknown_escape(rest: &str) -> String {
    let c = rest.chars().next().map(String::from).unwrap_or_default();
    format!("a string has no escape \\{c}; a backslash is written as \\\\")
}

/// Reads the part of an escape after its backslash. Returns the number of characters and the value.
fn escape(rest: &str) -> Option<(usize, Vec<u8>)> {
    let digits = |from: usize, count: usize, radix: u32| {
        let digits = rest.get(from..from + count)?;
        digits
            .chars()
            .all(|c| c.is_digit(radix))
            .then(|| u32::from_str_radix(digits, radix).ok())?
    };
    let simple = match rest.chars().next()? {
        'a' => 7,
        'b' => 8,
        'f' => 12,
        'n' => b'\n',
        'r' => b'\r',
        't' => b'\t',
        'v' => 11,
        c @ ('\\' | '"') => c as u8,
        'x' => return Some((3, vec![digits(1, 2, 16)? as u8])),
        '0'..='7' => return Some((3, vec![u8::try_from(digits(0, 3, 8)?).ok()?])),
        c @ ('u' | 'U') => {
            let count = if c == 'u' { 4 } else { 8 };
            let c = char::from_u32(digits(1, count, 16)?)?;
            return Some((1 + count, c.encode_utf8(&mut [0; 4]).as_bytes().to_vec()));
        }
        _ => return None,
    };
    Some((1, vec![simple]))
}
