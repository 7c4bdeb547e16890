//! Reads the text of a JSONPath.

use alloy_go_compat::regex::go_regex;

use super::{Operator, Path, Selector, Step, Term};
use crate::syntax::ast::BinaryOperator::{
    Add, And, Divide, Equal, Greater, GreaterOrEqual, Less, LessOrEqual, Multiply, NotEqual, Or,
    Subtract,
};
use crate::value::{Number, Value};

/// The maximum nesting of brackets and negations in a filter, which protects the stack.
const DEPTH_MAX: usize = 64;

/// The operators with their precedence. A symbol comes before those that it begins with.
const OPERATORS: [(&str, u8, Operator); 18] = [
    ("||", 1, Operator::Common(Or)),
    ("&&", 2, Operator::Common(And)),
    ("==", 3, Operator::Common(Equal)),
    ("!=", 3, Operator::Common(NotEqual)),
    ("<=", 3, Operator::Common(LessOrEqual)),
    (">=", 3, Operator::Common(GreaterOrEqual)),
    ("<", 3, Operator::Common(Less)),
    (">", 3, Operator::Common(Greater)),
    ("=~", 3, Operator::Search),
    ("~=", 3, Operator::Search),
    ("in", 3, Operator::In),
    ("empty", 3, Operator::Empty),
    ("has", 3, Operator::Exists),
    ("exists", 3, Operator::Exists),
    ("+", 4, Operator::Common(Add)),
    ("-", 4, Operator::Common(Subtract)),
    ("*", 5, Operator::Common(Multiply)),
    ("/", 5, Operator::Common(Divide)),
];
/// A precedence above that of all operators.
const OPERAND: u8 = 6;

/// Reads a path. `$`, `@` and the first dot may be left out. The error is human-readable.
pub(super) fn parse(text: &str) -> Result<Path, String> {
    let dotted = format!(".{text}");
    let is_short = !text.is_empty() && !text.starts_with(['$', '@', '.', '[']);
    let mut parser = Parser {
        rest: if is_short { &dotted } else { text },
        depth: 0,
    };
    match parser.path() {
        Ok(path) if parser.rest.trim().is_empty() => Ok(path),
        result => {
            let expected = result.err().unwrap_or("\".\" or \"[\"");
            let at = text.len().saturating_sub(parser.rest.len()) + 1;
            Err(format!("expected {expected} at byte {at}"))
        }
    }
}

/// A result whose error names what was expected.
type Parsed<T> = Result<T, &'static str>;

struct Parser<'a> {
    rest: &'a str,
    depth: usize,
}

impl<'a> Parser<'a> {
    fn path(&mut self) -> Parsed<Path> {
        let is_absolute = !self.eat("@") && self.eat("$");
        let mut steps = Vec::new();
        loop {
            let descends = self.eat("..");
            if descends {
                steps.push(Step::Descend);
            }
            let selectors = if self.eat("[") {
                self.list("]", Parser::selector)?
            } else if descends || self.eat(".") {
                vec![self.member()?]
            } else {
                return Ok(Path { is_absolute, steps });
            };
            steps.push(Step::Select(selectors));
        }
    }

    /// Reads the name or the star behind a dot.
    fn member(&mut self) -> Parsed<Selector> {
        if self.eat("*") {
            return Ok(Selector::All);
        }
        let is_in_name =
            |c: char| c.is_ascii_alphanumeric() || !c.is_ascii() || "_#%;?^|".contains(c);
        // In a filter, `|` begins an operator.
        let is_in_filter = self.depth > 0;
        match self.take(|c| is_in_name(c) && !(is_in_filter && c == '|')) {
            "" => Err("a name"),
            name => Ok(Selector::Name(name.to_owned())),
        }
    }

    fn selector(&mut self) -> Parsed<Selector> {
        if self.eat("*") {
            return Ok(Selector::All);
        }
        if self.eat("?") {
            return self.term(0).map(Selector::Filter);
        }
        if let Some(name) = self.string()? {
            return Ok(Selector::Name(name));
        }
        let start = self.integer()?;
        if !self.eat(":") {
            return start
                .map(Selector::Index)
                .ok_or("an index or a quoted name");
        }
        let end = self.integer()?;
        let step = if self.eat(":") { self.integer()? } else { None };
        let step = step.unwrap_or(1);
        Ok(Selector::Slice { start, end, step })
    }

    /// Reads operands that are joined by operators of at least this precedence.
    fn term(&mut self, least: u8) -> Parsed<Term> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err("fewer nested brackets");
        }
        let mut left = self.operand()?;
        while let Some(&(_, precedence, operator)) = OPERATORS
            .iter()
            .find(|(symbol, precedence, _)| *precedence >= least && self.eat(symbol))
        {
            let right = self.term(precedence + 1)?;
            left = Term::Binary(Box::new(left), operator, Box::new(right));
        }
        self.depth -= 1;
        Ok(left)
    }

    fn operand(&mut self) -> Parsed<Term> {
        if self.eat("!") {
            return Ok(Term::Not(Box::new(self.term(OPERAND)?)));
        }
        if self.eat("(") {
            let term = self.term(0)?;
            return self.eat(")").then_some(term).ok_or("\")\"");
        }
        if self.eat("[") {
            let constant = |parser: &mut Self| match parser.term(OPERAND)? {
                Term::Constant(value) => Ok(value),
                _ => Err("a list of constants"),
            };
            return Ok(Term::Constant(Value::array(self.list("]", constant)?)));
        }
        if self.eat("/") {
            return self.pattern();
        }
        if let Some(text) = self.string()? {
            return Ok(Term::Constant(text.into()));
        }
        if self.rest.starts_with(['@', '$']) {
            return self.path().map(Term::Path);
        }
        match self.take(|c| c.is_ascii_alphabetic()) {
            "" => self.number(),
            "true" => Ok(Term::Constant(true.into())),
            "false" => Ok(Term::Constant(false.into())),
            "null" => Ok(Term::Constant(Value::Null)),
            "Nothing" => Ok(Term::Nothing),
            name => self.call(name),
        }
    }

    fn call(&mut self, name: &str) -> Parsed<Term> {
        const EXPECTED: &str = "a value, or a call of length, count, value, match or search";
        if !self.eat("(") {
            return Err(EXPECTED);
        }
        let mut terms = self.list(")", |parser| parser.term(0))?.into_iter();
        let binary =
            |text, operator, pattern| Term::Binary(Box::new(text), operator, Box::new(pattern));
        match (name, terms.next(), terms.next(), terms.next()) {
            ("length", Some(term), None, None) => Ok(Term::Length(Box::new(term))),
            ("count", Some(Term::Path(path)), None, None) => Ok(Term::Count(path)),
            ("value", Some(term), None, None) => Ok(term),
            ("match", Some(text), Some(pattern), None) => {
                Ok(binary(text, Operator::Match, pattern))
            }
            ("search", Some(text), Some(pattern), None) => {
                Ok(binary(text, Operator::Search, pattern))
            }
            _ => Err(EXPECTED),
        }
    }

    /// Reads a regular expression from behind its first slash.
    fn pattern(&mut self) -> Parsed<Term> {
        let pattern = self.until('/').ok_or("\"/\"")?;
        match go_regex(pattern) {
            Ok(_) => Ok(Term::Constant(pattern.into())),
            Err(_) => Err("a regular expression that ends"),
        }
    }

    /// Reads a text in single or double quotes, if one comes next.
    fn string(&mut self) -> Parsed<Option<String>> {
        let quote = if self.eat("'") {
            '\''
        } else if self.eat("\"") {
            '"'
        } else {
            return Ok(None);
        };
        // The escapes are those of JSON, and `\'`.
        let mut json = String::from('"');
        let mut chars = self.until(quote).ok_or("a closing quote")?.chars();
        while let Some(c) = chars.next() {
            match c {
                '\\' => match chars.next() {
                    Some('\'') => json.push('\''),
                    escaped => json.extend([Some('\\'), escaped].into_iter().flatten()),
                },
                '"' => json.push_str("\\\""),
                c => json.push(c),
            }
        }
        json.push('"');
        serde_json::from_str(&json).map_err(|_| "a text with valid escapes that ends")
    }

    fn number(&mut self) -> Parsed<Term> {
        let mut previous = 'e';
        let text = self.take(|c| {
            let is_sign = matches!((previous, c), ('e' | 'E', '+' | '-'));
            previous = c;
            is_sign || c.is_ascii_digit() || ".eE".contains(c)
        });
        let number = Number::parse(text).ok_or("a value")?;
        Ok(Term::Constant(number.into()))
    }

    fn integer(&mut self) -> Parsed<Option<i64>> {
        self.rest = self.rest.trim_start();
        match self.take(|c| c.is_ascii_digit() || c == '-') {
            "" => Ok(None),
            digits => digits.parse().map(Some).map_err(|_| "an index"),
        }
    }

    /// Reads items that are separated by commas, and the closing bracket.
    fn list<T>(&mut self, close: &'static str, item: fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.eat(",") {
            items.push(item(self)?);
        }
        self.eat(close).then_some(items).ok_or("a closing bracket")
    }

    /// Skips white space, and the symbol if it comes next.
    fn eat(&mut self, symbol: &str) -> bool {
        self.rest = self.rest.trim_start();
        let rest = self.rest.strip_prefix(symbol);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn take(&mut self, mut is_taken: impl FnMut(char) -> bool) -> &'a str {
        let end = self.rest.find(|c| !is_taken(c)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    /// Returns the text up to a character that no backslash escapes, and skips both.
    fn until(&mut self, end: char) -> Option<&'a str> {
        let mut is_escaped = false;
        let text = self.take(|c| {
            let goes_on = is_escaped || c != end;
            is_escaped = !is_escaped && c == '\\';
            goes_on
        });
        self.rest = self.rest.strip_prefix(end)?;
        Some(text)
    }
}
