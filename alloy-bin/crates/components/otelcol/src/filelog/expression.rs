//! Parses conditions such as `body matches "^ERROR" and attributes.level in ["a", "b"]`: the part of the
//! language of expr-lang.org that conditions on logs use.

use regex::Regex;

use super::entry::Root;
use alloy_config::{ConversionError, FromValue, Value};
use alloy_go_compat::regex::go_regex;
use alloy_otlp_core::JsonValue;

/// The deepest nesting of an expression.
const DEPTH_MAX: usize = 50;

/// An expression on the fields of an entry.
#[derive(Debug, Clone)]
pub(super) struct Expression(pub(super) Node);

#[derive(Debug, Clone)]
pub(super) enum Node {
    Constant(JsonValue<'static>),
    List(Vec<Node>),
    Part(Root),
    Member(Box<Node>, Box<Node>),
    Not(Box<Node>),
    Negative(Box<Node>),
    Matches(Box<Node>, Regex),
    Binary(Operator, Box<Node>, Box<Node>),
    Call(Function, Box<Node>),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operator {
    Or,
    And,
    Equal,
    Unequal,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    In,
    Contains,
    StartsWith,
    EndsWith,
    Plus,
    Minus,
    Times,
    OrElse,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Function {
    /// An environment variable.
    Env,
    Len,
    Lower,
    Upper,
    Trim,
    String,
    Type,
}

const FUNCTIONS: [(&str, Function); 7] = [
    ("env", Function::Env),
    ("len", Function::Len),
    ("lower", Function::Lower),
    ("upper", Function::Upper),
    ("trim", Function::Trim),
    ("string", Function::String),
    ("type", Function::Type),
];

/// The binary operators, with their precedence. `matches` needs a constant pattern, so it is not here.
const OPERATORS: [(&str, u8, Operator); 18] = [
    ("or", 10, Operator::Or),
    ("||", 10, Operator::Or),
    ("and", 15, Operator::And),
    ("&&", 15, Operator::And),
    ("==", 20, Operator::Equal),
    ("!=", 20, Operator::Unequal),
    ("<", 20, Operator::Less),
    ("<=", 20, Operator::LessOrEqual),
    (">", 20, Operator::Greater),
    (">=", 20, Operator::GreaterOrEqual),
    ("in", 20, Operator::In),
    ("contains", 20, Operator::Contains),
    ("startsWith", 20, Operator::StartsWith),
    ("endsWith", 20, Operator::EndsWith),
    ("+", 30, Operator::Plus),
    ("-", 30, Operator::Minus),
    ("*", 60, Operator::Times),
    ("??", 200, Operator::OrElse),
];
const MATCHES: u8 = 20;
const NOT: u8 = 50;
const NEGATIVE: u8 = 90;

impl Expression {
    /// Parses an expression. The error is human-readable.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let mut parser = Parser {
            tokens: tokens(text)?,
            at: 0,
            depth: 0,
        };
        let node = parser
            .expression(0)
            .map_err(|error| format!("{error} in the expression {text:?}"))?;
        match parser.tokens.get(parser.at) {
            None => Ok(Expression(node)),
            Some(token) => Err(format!(
                "{token} is not expected in the expression {text:?}"
            )),
        }
    }
}

impl FromValue for Expression {
    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        Expression::parse(&String::from_value(value)?).map_err(ConversionError::new)
    }
}

#[derive(Debug, Clone, PartialEq)]
enum Token {
    Text(String),
    Number(serde_json::Number),
    /// A name or an operator.
    Word(String),
}

impl std::fmt::Display for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Token::Text(text) => write!(f, "{text:?}"),
            Token::Number(number) => write!(f, "{number}"),
            Token::Word(word) => write!(f, "{word:?}"),
        }
    }
}

fn tokens(text: &str) -> Result<Vec<Token>, String> {
    let (mut tokens, mut rest) = (Vec::new(), text.trim_start());
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '"' | '\'' | '`' => {
                let (token, length) = quoted(rest, first).ok_or("a quote is not closed")?;
                tokens.push(Token::Text(token));
                length
            }
            '0'..='9' => {
                let end = rest
                    .find(|c: char| !c.is_ascii_alphanumeric() && c != '.')
                    .unwrap_or(rest.len());
                let number = serde_json::from_str(&rest[..end])
                    .map_err(|_| format!("{:?} is not a number", &rest[..end]))?;
                tokens.push(Token::Number(number));
                end
            }
            '$' => {
                tokens.push(Token::Word("$".to_owned()));
                1
            }
            c if c.is_alphabetic() || c == '_' => {
                let end = rest
                    .find(|c: char| !c.is_alphanumeric() && c != '_')
                    .unwrap_or(rest.len());
                tokens.push(Token::Word(rest[..end].to_owned()));
                end
            }
            c => {
                let double = ["||", "&&", "==", "!=", "<=", ">=", "??", "?."]
                    .into_iter()
                    .find(|word| rest.starts_with(word));
                let word = double.unwrap_or(&rest[..c.len_utf8()]);
                tokens.push(Token::Word(word.to_owned()));
                word.len()
            }
        };
        rest = rest[length..].trim_start();
    }
    Ok(tokens)
}

/// Returns the text between quotes, and its length with the quotes.
fn quoted(text: &str, quote: char) -> Option<(String, usize)> {
    let (mut content, mut characters) = (String::new(), text.char_indices().skip(1));
    while let Some((at, c)) = characters.next() {
        match c {
            c if c == quote => return Some((content, at + 1)),
            '\\' if quote != '`' => match characters.next()?.1 {
                'n' => content.push('\n'),
                't' => content.push('\t'),
                'r' => content.push('\r'),
                c => content.push(c),
            },
            c => content.push(c),
        }
    }
    None
}

struct Parser {
    tokens: Vec<Token>,
    at: usize,
    depth: usize,
}

impl Parser {
    fn word(&self, ahead: usize) -> Option<&str> {
        match self.tokens.get(self.at + ahead)? {
            Token::Word(word) => Some(word),
            _ => None,
        }
    }

    fn take(&mut self, word: &str) -> bool {
        let is_next = self.word(0) == Some(word);
        self.at += usize::from(is_next);
        is_next
    }

    fn expect(&mut self, word: &str) -> Result<(), String> {
        if self.take(word) {
            Ok(())
        } else {
            Err(format!("{word:?} is missing"))
        }
    }

    /// Parses operators whose precedence is at least `least`.
    fn expression(&mut self, least: u8) -> Result<Node, String> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(format!("more than {DEPTH_MAX} levels"));
        }
        let mut left = self.operand()?;
        loop {
            let is_negated = self.word(0) == Some("not");
            let Some(word) = self.word(usize::from(is_negated)) else {
                break;
            };
            let known = OPERATORS.iter().find(|(name, ..)| *name == word);
            let precedence = if word == "matches" {
                MATCHES
            } else {
                known.map_or(0, |known| known.1)
            };
            if precedence == 0 || precedence < least {
                break;
            }
            self.at += 1 + usize::from(is_negated);
            let right = self.expression(precedence + 1)?;
            left = match (known, right) {
                (Some((.., operator)), right) => Node::Binary(*operator, left.into(), right.into()),
                (None, Node::Constant(JsonValue::String(pattern))) => {
                    Node::Matches(left.into(), go_regex(&pattern)?)
                }
                (None, _) => return Err("the pattern behind matches must be a text".to_owned()),
            };
            if is_negated {
                left = Node::Not(left.into());
            }
        }
        self.depth -= 1;
        Ok(left)
    }

    fn operand(&mut self) -> Result<Node, String> {
        let token = self
            .tokens
            .get(self.at)
            .cloned()
            .ok_or("a value is missing")?;
        self.at += 1;
        let node = match token {
            Token::Text(text) => Node::Constant(text.into()),
            Token::Number(number) => Node::Constant(JsonValue::Number(number)),
            Token::Word(word) => match word.as_str() {
                "not" | "!" => return Ok(Node::Not(self.expression(NOT)?.into())),
                "-" => return Ok(Node::Negative(self.expression(NEGATIVE)?.into())),
                "true" => Node::Constant(true.into()),
                "false" => Node::Constant(false.into()),
                "nil" | "null" => Node::Constant(JsonValue::Null),
                "body" | "$" => Node::Part(Root::Body),
                "attributes" => Node::Part(Root::Attributes),
                "resource" => Node::Part(Root::Resource),
                "(" => {
                    let inner = self.expression(0)?;
                    self.expect(")")?;
                    inner
                }
                "[" => {
                    let mut members = Vec::new();
                    while !self.take("]") {
                        members.push(self.expression(0)?);
                        if !self.take(",") {
                            self.expect("]")?;
                            break;
                        }
                    }
                    Node::List(members)
                }
                name => {
                    let function = FUNCTIONS
                        .iter()
                        .find(|(known, _)| *known == name && self.word(0) == Some("("));
                    let (_, function) = function.ok_or_else(|| {
                        let names = FUNCTIONS.map(|(name, _)| name).join(", ");
                        format!("{name:?} is neither body, attributes nor resource, nor one of the functions {names},")
                    })?;
                    self.expect("(")?;
                    let argument = self.expression(0)?;
                    self.expect(")")?;
                    Node::Call(*function, argument.into())
                }
            },
        };
        self.members(node)
    }

    /// Parses `.name` and `["name"]` behind a value.
    fn members(&mut self, mut node: Node) -> Result<Node, String> {
        loop {
            let key = if self.take(".") || self.take("?.") {
                if self.take("[") {
                    self.key()?
                } else {
                    let name = self
                        .word(0)
                        .ok_or("a name is missing behind the dot")?
                        .to_owned();
                    self.at += 1;
                    Node::Constant(name.into())
                }
            } else if self.take("[") {
                self.key()?
            } else {
                return Ok(node);
            };
            node = Node::Member(node.into(), key.into());
        }
    }

    fn key(&mut self) -> Result<Node, String> {
        let key = self.expression(0)?;
        self.expect("]")?;
        Ok(key)
    }
}
