//! Tokens -> syntax tree.

use crate::lexer::{Kind, Token, tokens};
use crate::problem::Problem;
use crate::syntax::{
    Argument, Comparison, Condition, Expression, ExpressionKind, Invocation, Operator, Segment,
    Statement,
};

/// The longest text of a statement, in bytes.
const TEXT_BYTES_MAX: usize = 64 << 10;
/// The deepest nesting of brackets.
const DEPTH_MAX: usize = 64;
/// The largest number of signs such as `+` in a statement. Each one is a level of the syntax tree.
const CALCULATIONS_MAX: usize = 256;

/// Parses a statement, such as `set(name, "a") where kind == SPAN_KIND_SERVER`.
pub(crate) fn parse_statement(text: &str) -> Result<Statement, Problem> {
    let mut parser = Parser::new(text)?;
    let (at, Kind::Name(name)) = (parser.at(), parser.peek().clone()) else {
        return Err(parser.unexpected("a function, such as set(...)"));
    };
    if !parser.is_invocation() {
        return Err(Problem::new(
            at,
            "a statement begins with a function, such as set(...)",
        ));
    }
    if !name.starts_with(|c: char| c.is_ascii_lowercase()) {
        let message = format!(
            "{name} only returns a value; a statement begins with a function that changes data"
        );
        return Err(Problem::new(at, message));
    }
    let editor = parser.invocation()?;
    if let Some(key) = editor.keys.first() {
        return Err(Problem::new(
            key.at,
            format!("{name} returns nothing that could be indexed"),
        ));
    }
    let condition = if parser.take_name("where") {
        Some(parser.condition()?)
    } else {
        None
    };
    parser.end("`where` or the end of the statement")?;
    Ok(Statement { editor, condition })
}

/// Parses a condition, such as `name == "a" or IsRootSpan()`.
pub(crate) fn parse_condition(text: &str) -> Result<Condition, Problem> {
    let mut parser = Parser::new(text)?;
    let condition = parser.condition()?;
    parser.end("`and`, `or` or the end of the condition")?;
    Ok(condition)
}

struct Parser {
    tokens: Vec<Token>,
    next: usize,
    depth: usize,
    /// The number of calculations so far.
    calculations: usize,
}

impl Parser {
    fn new(text: &str) -> Result<Self, Problem> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(Problem::new(
                TEXT_BYTES_MAX,
                "a statement can have 64 KiB, not more",
            ));
        }
        Ok(Parser {
            tokens: tokens(text)?,
            next: 0,
            depth: 0,
            calculations: 0,
        })
    }

    fn peek(&self) -> &Kind {
        &self.tokens[self.next].kind
    }

    fn at(&self) -> usize {
        self.tokens[self.next].at
    }

    fn unexpected(&self, expected: &str) -> Problem {
        Problem::new(
            self.at(),
            format!("expected {expected}, got {}", self.peek().shown()),
        )
    }

    fn end(&self, expected: &str) -> Result<(), Problem> {
        if *self.peek() == Kind::End {
            Ok(())
        } else {
            Err(self.unexpected(expected))
        }
    }

    fn step(&mut self) {
        // The last token is the end, which is never passed.
        self.next = (self.next + 1).min(self.tokens.len() - 1);
    }

    fn take(&mut self, sign: &'static str) -> bool {
        let is_it = *self.peek() == Kind::Sign(sign);
        if is_it {
            self.step();
        }
        is_it
    }

    fn need(&mut self, sign: &'static str, expected: &str) -> Result<(), Problem> {
        if self.take(sign) {
            Ok(())
        } else {
            Err(self.unexpected(expected))
        }
    }

    fn take_name(&mut self, wanted: &str) -> bool {
        let is_it = matches!(self.peek(), Kind::Name(name) if name == wanted);
        if is_it {
            self.step();
        }
        is_it
    }

    fn is_invocation(&self) -> bool {
        matches!(self.peek(), Kind::Name(_))
            && self
                .tokens
                .get(self.next + 1)
                .is_some_and(|token| token.kind == Kind::Sign("("))
    }

    /// Parses something that may contain itself.
    fn nested<T>(
        &mut self,
        parse: impl FnOnce(&mut Self) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        if self.depth == DEPTH_MAX {
            return Err(Problem::new(
                self.at(),
                "brackets can be nested 64 levels deep, not deeper",
            ));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    fn condition(&mut self) -> Result<Condition, Problem> {
        let mut any = vec![self.all()?];
        while self.take_name("or") {
            any.push(self.all()?);
        }
        Ok(if any.len() == 1 {
            any.remove(0)
        } else {
            Condition::Any(any)
        })
    }

    fn all(&mut self) -> Result<Condition, Problem> {
        let mut all = vec![self.single()?];
        while self.take_name("and") {
            all.push(self.single()?);
        }
        Ok(if all.len() == 1 {
            all.remove(0)
        } else {
            Condition::All(all)
        })
    }

    fn single(&mut self) -> Result<Condition, Problem> {
        if self.take_name("not") {
            let inner = self.unnegated()?;
            return Ok(Condition::Not(Box::new(inner)));
        }
        self.unnegated()
    }

    fn unnegated(&mut self) -> Result<Condition, Problem> {
        if *self.peek() == Kind::Sign("(") && !self.brackets_are_a_value() {
            self.step();
            let inner = self.nested(Parser::condition)?;
            self.need(")", "`and`, `or` or `)`")?;
            return Ok(inner);
        }
        let left = self.expression()?;
        let comparison = match self.peek() {
            Kind::Sign("==") => Comparison::Equal,
            Kind::Sign("!=") => Comparison::NotEqual,
            Kind::Sign("<") => Comparison::Less,
            Kind::Sign("<=") => Comparison::LessOrEqual,
            Kind::Sign(">") => Comparison::Greater,
            Kind::Sign(">=") => Comparison::GreaterOrEqual,
            Kind::Sign("=") => {
                return Err(Problem::new(self.at(), "`=` compares nothing; write `==`"));
            }
            _ => {
                return match left.kind {
                    ExpressionKind::Bool(value) => Ok(Condition::Constant(value)),
                    ExpressionKind::Invocation(invocation) => Ok(Condition::Invocation(invocation)),
                    _ => Err(self.unexpected("a comparison, such as `== true`")),
                };
            }
        };
        self.step();
        Ok(Condition::Compare(left, comparison, self.expression()?))
    }

    /// True if the brackets that open here are part of a calculation. An operator follows them.
    fn brackets_are_a_value(&self) -> bool {
        let mut depth = 0;
        for (index, token) in self.tokens.iter().enumerate().skip(self.next) {
            match token.kind {
                Kind::Sign("(") => depth += 1,
                Kind::Sign(")") if depth == 1 => {
                    let follows = &self.tokens[index + 1].kind;
                    let operators = ["==", "!=", "<", "<=", ">", ">=", "+", "-", "*", "/"];
                    return matches!(follows, Kind::Sign(sign) if operators.contains(sign));
                }
                Kind::Sign(")") => depth -= 1,
                _ => {}
            }
        }
        false
    }

    fn expression(&mut self) -> Result<Expression, Problem> {
        self.math(
            &[("+", Operator::Add), ("-", Operator::Subtract)],
            |parser| {
                parser.math(
                    &[("*", Operator::Multiply), ("/", Operator::Divide)],
                    Parser::signed,
                )
            },
        )
    }

    fn math(
        &mut self,
        operators: &[(&'static str, Operator)],
        operand: impl Fn(&mut Self) -> Result<Expression, Problem>,
    ) -> Result<Expression, Problem> {
        let mut left = operand(self)?;
        while let Some((_, operator)) = operators.iter().find(|(sign, _)| self.take(sign)) {
            self.calculations += 1;
            if self.calculations > CALCULATIONS_MAX {
                return Err(Problem::new(
                    self.at(),
                    "a statement can have 256 calculations, not more",
                ));
            }
            let (at, right) = (left.at, operand(self)?);
            let kind = ExpressionKind::Math(Box::new(left), *operator, Box::new(right));
            left = Expression { at, kind };
        }
        Ok(left)
    }

    fn signed(&mut self) -> Result<Expression, Problem> {
        let at = self.at();
        if self.take("+") {
            return self.operand();
        }
        if !self.take("-") {
            return self.operand();
        }
        let operand = self.operand()?;
        let kind = match operand.kind {
            ExpressionKind::Int(value) => ExpressionKind::Int(value.wrapping_neg()),
            ExpressionKind::Double(value) => ExpressionKind::Double(-value),
            _ => ExpressionKind::Negative(Box::new(operand)),
        };
        Ok(Expression { at, kind })
    }

    fn operand(&mut self) -> Result<Expression, Problem> {
        let at = self.at();
        if self.is_invocation() {
            let invocation = self.invocation()?;
            if invocation
                .name
                .starts_with(|c: char| c.is_ascii_lowercase())
            {
                let message = format!("{} changes data and returns no value", invocation.name);
                return Err(Problem::new(at, message));
            }
            return Ok(Expression {
                at,
                kind: ExpressionKind::Invocation(invocation),
            });
        }
        let kind = match self.peek().clone() {
            Kind::Int(value) => ExpressionKind::Int(value),
            Kind::Double(value) => ExpressionKind::Double(value),
            Kind::Text(text) => ExpressionKind::Text(text),
            Kind::Bytes(bytes) => ExpressionKind::Bytes(bytes),
            Kind::Name(name) => match name.as_str() {
                "nil" => ExpressionKind::Nil,
                "true" | "false" => ExpressionKind::Bool(name == "true"),
                "and" | "or" | "not" | "where" => return Err(self.unexpected("a value")),
                _ if name.starts_with(|c: char| c.is_ascii_uppercase()) => {
                    ExpressionKind::Symbol(name)
                }
                _ => {
                    return Ok(Expression {
                        at,
                        kind: ExpressionKind::Path(self.path()?),
                    });
                }
            },
            Kind::Sign("(") => {
                self.step();
                let inner = self.nested(Parser::expression)?;
                self.need(")", "an operator or `)`")?;
                if *self.peek() == Kind::Sign("=>") {
                    return Err(Problem::new(
                        self.at(),
                        "lambda expressions are not supported",
                    ));
                }
                return Ok(inner);
            }
            Kind::Sign("[") => {
                self.step();
                let list = self.nested(|parser| parser.list("]", Parser::expression))?;
                return Ok(Expression {
                    at,
                    kind: ExpressionKind::List(list),
                });
            }
            Kind::Sign("{") => {
                self.step();
                let map = self.nested(|parser| parser.list("}", Parser::pair))?;
                return Ok(Expression {
                    at,
                    kind: ExpressionKind::Map(map),
                });
            }
            _ => return Err(self.unexpected("a value")),
        };
        self.step();
        Ok(Expression { at, kind })
    }

    /// Parses elements with commas between them, up to the closing bracket.
    fn list<T>(
        &mut self,
        close: &'static str,
        element: impl Fn(&mut Self) -> Result<T, Problem>,
    ) -> Result<Vec<T>, Problem> {
        let mut list = Vec::new();
        if self.take(close) {
            return Ok(list);
        }
        loop {
            list.push(element(self)?);
            if self.take(close) {
                return Ok(list);
            }
            self.need(",", &format!("`,` or `{close}`"))?;
            // Only a map may have a comma at its end.
            if close == "}" && self.take(close) {
                return Ok(list);
            }
        }
    }

    fn pair(&mut self) -> Result<(String, Expression), Problem> {
        let Kind::Text(key) = self.peek().clone() else {
            return Err(self.unexpected("a key in double quotes"));
        };
        self.step();
        self.need(":", "`:`")?;
        Ok((key, self.expression()?))
    }

    fn invocation(&mut self) -> Result<Invocation, Problem> {
        let at = self.at();
        let Kind::Name(name) = self.peek().clone() else {
            return Err(self.unexpected("a function"));
        };
        self.step();
        self.need("(", "`(`")?;
        let arguments = self.nested(|parser| parser.list(")", Parser::argument))?;
        Ok(Invocation {
            at,
            name,
            arguments,
            keys: self.keys()?,
        })
    }

    fn argument(&mut self) -> Result<Argument, Problem> {
        let follows = self.tokens.get(self.next + 1).map(|token| &token.kind);
        let name = match (self.peek(), follows) {
            (Kind::Name(name), Some(Kind::Sign("="))) => Some(name.clone()),
            _ => None,
        };
        if name.is_some() {
            self.step();
            self.step();
        }
        Ok(Argument {
            name,
            value: self.expression()?,
        })
    }

    fn path(&mut self) -> Result<Vec<Segment>, Problem> {
        let mut segments = Vec::new();
        loop {
            let at = self.at();
            let name = match self.peek() {
                Kind::Name(name) if !name.contains(|c: char| c.is_ascii_uppercase()) => {
                    name.clone()
                }
                Kind::Name(name) => {
                    let message = format!("a path has only lower-case letters, unlike `{name}`");
                    return Err(Problem::new(at, message));
                }
                _ => return Err(self.unexpected("the next part of the path")),
            };
            self.step();
            segments.push(Segment {
                at,
                name,
                keys: self.keys()?,
            });
            if !self.take(".") {
                return Ok(segments);
            }
        }
    }

    fn keys(&mut self) -> Result<Vec<Expression>, Problem> {
        let mut keys = Vec::new();
        while self.take("[") {
            keys.push(self.nested(Parser::expression)?);
            self.need("]", "`]`")?;
        }
        Ok(keys)
    }
}
