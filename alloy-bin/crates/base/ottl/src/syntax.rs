//! The syntax tree of statements and conditions.

/// `set(attributes["a"], 1) where name == "b"`.
#[derive(Debug, Clone)]
pub(crate) struct Statement {
    pub(crate) editor: Invocation,
    pub(crate) condition: Option<Condition>,
}

/// A function with its arguments.
#[derive(Debug, Clone)]
pub(crate) struct Invocation {
    pub(crate) at: usize,
    pub(crate) name: String,
    pub(crate) arguments: Vec<Argument>,
    /// The keys after the closing bracket, as in `Split(name, ".")[0]`.
    pub(crate) keys: Vec<Expression>,
}

/// An argument, which may have a name.
#[derive(Debug, Clone)]
pub(crate) struct Argument {
    pub(crate) name: Option<String>,
    pub(crate) value: Expression,
}

/// Something that has a value.
#[derive(Debug, Clone)]
pub(crate) struct Expression {
    pub(crate) at: usize,
    pub(crate) kind: ExpressionKind,
}

/// The kind of an expression, with its parts.
#[derive(Debug, Clone)]
pub(crate) enum ExpressionKind {
    Nil,
    Bool(bool),
    Int(i64),
    Double(f64),
    Text(String),
    Bytes(Vec<u8>),
    /// The name of an enum's value or of a function: `STATUS_CODE_OK`, `SHA256`.
    Symbol(String),
    Path(Vec<Segment>),
    Invocation(Invocation),
    List(Vec<Expression>),
    Map(Vec<(String, Expression)>),
    Negative(Box<Expression>),
    Math(Box<Expression>, Operator, Box<Expression>),
}

/// A part of a path: `attributes["a"]`.
#[derive(Debug, Clone)]
pub(crate) struct Segment {
    pub(crate) at: usize,
    pub(crate) name: String,
    pub(crate) keys: Vec<Expression>,
}

/// An operator of arithmetic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operator {
    Add,
    Subtract,
    Multiply,
    Divide,
}

/// An operator that compares two values.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// Something that is true or false.
#[derive(Debug, Clone)]
pub(crate) enum Condition {
    Constant(bool),
    Invocation(Invocation),
    Compare(Expression, Comparison, Expression),
    Not(Box<Condition>),
    All(Vec<Condition>),
    Any(Vec<Condition>),
}
