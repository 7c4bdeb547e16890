//! Splits a template into plain text and actions, and actions into tokens.

use alloy_go_compat::quote::unescape;

use crate::Mistake;

/// A part of a template.
#[derive(Debug, PartialEq)]
pub(crate) enum Piece {
    Text(String),
    /// The tokens between `{{` and `}}`, and the position of the `}}`.
    Action(Vec<Token>, usize),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Token {
    pub(crate) kind: Kind,
    pub(crate) at: usize,
    /// True if blanks precede the token: `.a.b` is one value, and `.a .b` are two.
    pub(crate) is_apart: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Kind {
    /// `.name`
    Field(String),
    /// `.`
    Dot,
    /// `$name`, or `$` with an empty name.
    Variable(String),
    Word(String),
    Text(String),
    Integer(i64),
    Float(f64),
    /// One of `|`, `(`, `)`, `,`, `=`, `:=`.
    Sign(&'static str),
}

const BLANKS: [char; 4] = [' ', '\t', '\r', '\n'];

/// Splits a template into its parts.
pub(crate) fn pieces(text: &str) -> Result<Vec<Piece>, Mistake> {
    let mut pieces = Vec::new();
    let mut at = 0;
    let mut trims = false;
    while let Some(found) = text[at..].find("{{") {
        let begin = at + found;
        let mut inside = begin + 2;
        let trims_before = text[inside..]
            .strip_prefix('-')
            .is_some_and(|rest| rest.starts_with(BLANKS));
        inside += if trims_before { 2 } else { 0 };
        push_text(&mut pieces, &text[at..begin], trims, trims_before);
        let after_blanks = text[inside..].trim_start_matches(BLANKS);
        let is_comment =
            text[inside..].starts_with("/*") || (trims_before && after_blanks.starts_with("/*"));
        let end = if is_comment {
            comment(text, begin, inside)?
        } else {
            let mut lexer = Lexer {
                text,
                at: inside,
                begin,
            };
            let tokens = lexer.tokens()?;
            pieces.push(Piece::Action(tokens, lexer.at));
            lexer.at
        };
        trims = text[end..].starts_with('-');
        at = end + if trims { 3 } else { 2 };
    }
    push_text(&mut pieces, &text[at..], trims, false);
    Ok(pieces)
}

fn push_text(pieces: &mut Vec<Piece>, text: &str, trims_start: bool, trims_end: bool) {
    let text = if trims_start {
        text.trim_start_matches(BLANKS)
    } else {
        text
    };
    let text = if trims_end {
        text.trim_end_matches(BLANKS)
    } else {
        text
    };
    if !text.is_empty() {
        pieces.push(Piece::Text(text.to_owned()));
    }
}

/// Returns the position behind a comment, at `}}` or `-}}`.
fn comment(text: &str, begin: usize, inside: usize) -> Result<usize, Mistake> {
    let mistake = |message: &str| Mistake {
        at: begin,
        message: message.to_owned(),
    };
    let length = text[inside..]
        .find("*/")
        .ok_or_else(|| mistake("a comment has no end: */ is missing"))?;
    let end = inside + length + 2;
    let rest = text[end..].trim_start_matches(BLANKS);
    let is_trimmed = rest.len() < text.len() - end && rest.starts_with("-}}");
    if is_trimmed {
        return Ok(text.len() - rest.len());
    }
    text[end..]
        .starts_with("}}")
        .then_some(end)
        .ok_or_else(|| mistake("a comment must end with */}}"))
}

struct Lexer<'t> {
    text: &'t str,
    at: usize,
    /// The position of the action's `{{`.
    begin: usize,
}

impl Lexer<'_> {
    /// Reads tokens up to `}}` or ` -}}`, and stays there.
    fn tokens(&mut self) -> Result<Vec<Token>, Mistake> {
        let mut tokens: Vec<Token> = Vec::new();
        loop {
            let rest = &self.text[self.at..];
            let next = rest.trim_start_matches(BLANKS);
            let is_apart = next.len() < rest.len() || tokens.is_empty();
            self.at = self.text.len() - next.len();
            if next.starts_with("}}") || (is_apart && next.starts_with("-}}")) {
                return Ok(tokens);
            }
            let Some(first) = next.chars().next() else {
                return Err(Mistake {
                    at: self.begin,
                    message: "an action has no end: }} is missing".to_owned(),
                });
            };
            let at = self.at;
            let kind = self.token(first)?;
            let touches = !matches!(kind, Kind::Sign(_) | Kind::Field(_))
                && tokens
                    .last()
                    .is_some_and(|last| !matches!(last.kind, Kind::Sign(_)));
            if touches && !is_apart {
                return Err(Mistake {
                    at,
                    message: "a blank is missing here".to_owned(),
                });
            }
            tokens.push(Token { kind, at, is_apart });
        }
    }

    fn token(&mut self, first: char) -> Result<Kind, Mistake> {
        let rest = &self.text[self.at..];
        if let Some(sign) = [":=", "|", "(", ")", ",", "="]
            .into_iter()
            .find(|sign| rest.starts_with(sign))
        {
            self.at += sign.len();
            return Ok(Kind::Sign(sign));
        }
        let second = rest[first.len_utf8()..].chars().next().unwrap_or(' ');
        match first {
            '"' => self.quoted(),
            '`' => {
                let end = rest[1..]
                    .find('`')
                    .ok_or_else(|| self.mistake("a backquote is missing"))?;
                let text = rest[1..=end].to_owned();
                self.at += end + 2;
                Ok(Kind::Text(text))
            }
            '\'' => self.character(),
            '.' if !second.is_ascii_digit() => {
                self.at += 1;
                let name = self.word();
                Ok(if name.is_empty() {
                    Kind::Dot
                } else {
                    Kind::Field(name)
                })
            }
            '$' => {
                self.at += 1;
                Ok(Kind::Variable(self.word()))
            }
            '0'..='9' | '.' | '+' | '-' => self.number(),
            _ if is_letter(first) => Ok(Kind::Word(self.word())),
            _ => Err(self.mistake(&format!("{first:?} has no meaning here"))),
        }
    }

    fn word(&mut self) -> String {
        let rest = &self.text[self.at..];
        let end = rest
            .find(|c: char| !is_letter(c) && !c.is_numeric())
            .unwrap_or(rest.len());
        self.at += end;
        rest[..end].to_owned()
    }

    fn number(&mut self) -> Result<Kind, Mistake> {
        let rest = &self.text[self.at..];
        let is_hexadecimal = matches!(
            rest.trim_start_matches(['+', '-']).get(..2),
            Some("0x" | "0X")
        );
        let is_part = |(index, c): (usize, char)| {
            let is_sign = matches!(c, '+' | '-');
            let after_exponent =
                index > 0 && rest[..index].ends_with(['e', 'E']) && !is_hexadecimal;
            c.is_alphanumeric()
                || matches!(c, '.' | '_')
                || (is_sign && (index == 0 || after_exponent))
        };
        let end = rest
            .char_indices()
            .find(|part| !is_part(*part))
            .map_or(rest.len(), |(index, _)| index);
        let plain = rest[..end].replace('_', "");
        let kind = integer(&plain).map(Kind::Integer);
        let kind = kind.or_else(|| {
            plain
                .parse()
                .ok()
                .filter(|number: &f64| number.is_finite())
                .map(Kind::Float)
        });
        let kind =
            kind.ok_or_else(|| self.mistake(&format!("{:?} is not a number", &rest[..end])))?;
        self.at += end;
        Ok(kind)
    }

    /// Reads a text in double quotes, with the escapes of Go.
    fn quoted(&mut self) -> Result<Kind, Mistake> {
        let mut bytes = Vec::new();
        let begin = self.at;
        self.at += 1;
        while let Some(c) = self.text[self.at..].chars().next() {
            match c {
                '"' => {
                    self.at += 1;
                    return Ok(Kind::Text(String::from_utf8_lossy(&bytes).into_owned()));
                }
                '\n' => break,
                '\\' => self.escape(&mut bytes)?,
                _ => {
                    bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
                    self.at += c.len_utf8();
                }
            }
        }
        Err(Mistake {
            at: begin,
            message: "a quote is missing".to_owned(),
        })
    }

    /// Reads a character in single quotes, which stands for its number.
    fn character(&mut self) -> Result<Kind, Mistake> {
        let begin = self.at;
        let mut bytes = Vec::new();
        self.at += 1;
        if self.text[self.at..].starts_with('\\') {
            self.escape(&mut bytes)?;
        } else if let Some(c) = self.text[self.at..].chars().next() {
            bytes.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            self.at += c.len_utf8();
        }
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let is_closed = self.text[self.at..].starts_with('\'');
        self.at += 1;
        let character = text.chars().next().filter(|_| is_closed);
        let number = character.map(|character| Kind::Integer(i64::from(u32::from(character))));
        number.ok_or_else(|| Mistake {
            at: begin,
            message: "single quotes contain one character".to_owned(),
        })
    }

    fn escape(&mut self, bytes: &mut Vec<u8>) -> Result<(), Mistake> {
        self.at += unescape(&self.text[self.at..], bytes)
            .map_err(|_| self.mistake("an escape is not known"))?;
        Ok(())
    }

    fn mistake(&self, message: &str) -> Mistake {
        Mistake {
            at: self.at,
            message: message.to_owned(),
        }
    }
}

fn is_letter(c: char) -> bool {
    c.is_alphabetic() || c == '_'
}

/// Parses a whole number with Go's prefixes `0x`, `0o`, `0b` and `0`.
fn integer(text: &str) -> Option<i64> {
    let (sign, digits) = match text.strip_prefix('-') {
        Some(digits) => ("-", digits),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let lower = digits.to_ascii_lowercase();
    let (radix, digits) = match lower.get(..2) {
        Some("0x") => (16, &lower[2..]),
        Some("0o") => (8, &lower[2..]),
        Some("0b") => (2, &lower[2..]),
        Some(_) if lower.starts_with('0') && !lower.contains('.') => (8, &lower[1..]),
        _ => (10, lower.as_str()),
    };
    let is_number = !digits.is_empty() && digits.chars().all(|digit| digit.is_digit(radix));
    if is_number {
        i64::from_str_radix(&format!("{sign}{digits}"), radix).ok()
    } else {
        None
    }
}
