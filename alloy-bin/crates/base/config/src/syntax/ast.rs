//! The syntax tree of a configuration. Every node carries its span. Literals carry only their
//! value, because the formatter works on tokens and does not need the tree.
//!
//! Operators of the same precedence and the suffixes of an operand are stored as lists, not as
//! nested pairs. So the height of a tree is limited by the nesting of brackets, which the parser
//! limits, and it is safe to walk the tree recursively.

use super::source::Span;

/// The tree of one or several parsed files.
#[derive(Clone, Debug, Default)]
pub struct File {
    /// The statements in the order of the text.
    pub statements: Vec<Statement>,
}

/// One attribute or block.
#[derive(Clone, Debug)]
pub enum Statement {
    /// `name = value`.
    Attribute(Attribute),
    /// `name "label" { ... }`.
    Block(Block),
}

impl Statement {
    /// Returns the attribute, if the statement is one.
    pub fn as_attribute(&self) -> Option<&Attribute> {
        match self {
            Statement::Attribute(attribute) => Some(attribute),
            Statement::Block(_) => None,
        }
    }

    /// Returns the block, if the statement is one.
    pub fn as_block(&self) -> Option<&Block> {
        match self {
            Statement::Attribute(_) => None,
            Statement::Block(block) => Some(block),
        }
    }
}

/// `name = value`.
#[derive(Clone, Debug)]
pub struct Attribute {
    /// The name.
    pub name: Ident,
    /// The value.
    pub value: Expr,
}

/// `a.b "label" { ... }`.
#[derive(Clone, Debug)]
pub struct Block {
    /// The parts of the dotted name; never empty.
    pub name: Vec<Ident>,
    /// The label without its quotes.
    pub label: Option<Ident>,
    /// The statements between the braces.
    pub statements: Vec<Statement>,
    /// The span from the name to the closing brace.
    pub span: Span,
}

impl Block {
    /// Returns the attributes in the block.
    pub fn attributes(&self) -> impl Iterator<Item = &Attribute> {
        self.statements.iter().filter_map(Statement::as_attribute)
    }

    /// Returns the blocks in the block.
    pub fn blocks(&self) -> impl Iterator<Item = &Block> {
        self.statements.iter().filter_map(Statement::as_block)
    }

    /// Returns the name with its dots.
    pub fn full_name(&self) -> String {
        let parts: Vec<&str> = self.name.iter().map(|part| part.text.as_str()).collect();
        parts.join(".")
    }

    /// Returns the name with its dots, followed by the label if there is one. References begin with
    /// this id.
    pub fn id(&self) -> String {
        match &self.label {
            Some(label) => format!("{}.{}", self.full_name(), label.text),
            None => self.full_name(),
        }
    }

    /// Returns the span of name and label. Messages about the block as a whole point there.
    pub fn header(&self) -> Span {
        let last = self.label.as_ref().or(self.name.last());
        last.map_or(self.span, |last| self.span.to(last.span))
    }
}

/// A name with its position.
#[derive(Clone, Debug)]
pub struct Ident {
    /// The name.
    pub text: String,
    /// The span of the name, including quotes.
    pub span: Span,
}

/// An expression.
#[derive(Clone, Debug)]
pub struct Expr {
    /// The kind of the expression.
    pub kind: ExprKind,
    /// The span of the expression.
    pub span: Span,
}

/// The kind of an expression, with its parts.
#[derive(Clone, Debug)]
pub enum ExprKind {
    /// A constant.
    Literal(Literal),
    /// A name.
    Ident(String),
    /// An operand with all its suffixes, such as `a.b[0](c)`. There is at least one suffix.
    Chain {
        /// The operand, which comes first.
        operand: Box<Expr>,
        /// The suffixes in order.
        suffixes: Vec<Suffix>,
    },
    /// `!a` or `-a`.
    Unary {
        /// The operator.
        operator: UnaryOperator,
        /// The operand.
        operand: Box<Expr>,
    },
    /// Several operands joined by operators of the same precedence, applied from the left:
    /// `a + b - c`.
    Binary {
        /// The first operand.
        first: Box<Expr>,
        /// The other operands with their operators; at least one.
        rest: Vec<(BinaryOperator, Expr)>,
    },
    /// `(a)`.
    Parenthesized(Box<Expr>),
    /// `[a, b]`.
    Array(Vec<Expr>),
    /// `{ a = 1, "b" = 2 }`.
    Object(Vec<Field>),
}

/// A constant.
#[derive(Clone, Debug, PartialEq)]
pub enum Literal {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A whole number. A sign is a separate operator.
    Integer(u64),
    /// A number with a fraction or an exponent, or one too large for an integer.
    Float(f64),
    /// A string with its escapes resolved.
    String(String),
}

/// A part that follows an operand.
#[derive(Clone, Debug)]
pub enum Suffix {
    /// `.name`.
    Access(Ident),
    /// `[index]`.
    Index(Expr),
    /// `(arguments)`.
    Call {
        /// The arguments in order.
        arguments: Vec<Expr>,
        /// The span of the parentheses and everything between them.
        span: Span,
    },
}

/// One entry of an object.
#[derive(Clone, Debug)]
pub struct Field {
    /// The key, without quotes.
    pub key: Ident,
    /// The value.
    pub value: Expr,
}

/// `!` or `-`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnaryOperator {
    /// `!`.
    Not,
    /// `-`.
    Negate,
}

/// An operator between two operands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants are the operators' names")]
pub enum BinaryOperator {
    Or,
    And,
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
    Power,
}

impl BinaryOperator {
    /// Returns the precedence of the operator. It starts at 1; a higher number binds more tightly.
    pub(crate) fn precedence(self) -> u8 {
        use BinaryOperator::*;
        match self {
            Or => 1,
            And => 2,
            Equal | NotEqual | Less | LessOrEqual | Greater | GreaterOrEqual => 3,
            Add | Subtract => 4,
            Multiply | Divide | Modulo => 5,
            Power => 6,
        }
    }

    /// Returns the operator as it is written.
    pub(crate) fn symbol(self) -> &'static str {
        use BinaryOperator::*;
        match self {
            Or => "||",
            And => "&&",
            Equal => "==",
            NotEqual => "!=",
            Less => "<",
            LessOrEqual => "<=",
            Greater => ">",
            GreaterOrEqual => ">=",
            Add => "+",
            Subtract => "-",
            Multiply => "*",
            Divide => "/",
            Modulo => "%",
            Power => "^",
        }
    }
}
