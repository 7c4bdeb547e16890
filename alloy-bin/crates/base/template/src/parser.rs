//! Builds the nodes of a template, and reports mistakes with their position.

use std::collections::BTreeMap;

use alloy_go_compat::regex::go_regex;

use crate::functions::{self, Work};
use crate::lexer::{Kind, Piece, Token, pieces};
use crate::run::DEPTH_MAX;
use crate::tree::{Branch, Call, Command, Node, Operand, Pipeline, Term, Tree};
use crate::{Mistake, Value};

/// Parses a template.
pub(crate) fn parse(text: &str) -> Result<Tree, Mistake> {
    let mut parser = Parser {
        pieces: pieces(text)?.into_iter(),
        defined: BTreeMap::new(),
        called: Vec::new(),
        variables: vec![String::new()],
        fields: Some(Vec::new()),
        depth: 0,
        loops: 0,
        end: text.len(),
    };
    let (nodes, end) = parser.nodes()?;
    if let Some(End { at, word, .. }) = end {
        return Err(Mistake {
            at,
            message: format!("{word:?} belongs to no if, range or with"),
        });
    }
    let Parser {
        defined,
        called,
        fields,
        ..
    } = parser;
    if let Some((at, name)) = called
        .into_iter()
        .find(|(_, name)| !defined.contains_key(name))
    {
        return Err(Mistake {
            at,
            message: format!("template {name:?} does not exist"),
        });
    }
    Ok(Tree {
        nodes,
        defined,
        fields,
    })
}

struct Parser {
    pieces: std::vec::IntoIter<Piece>,
    defined: BTreeMap<String, Vec<Node>>,
    /// The names in `{{ template "name" }}`, with their positions.
    called: Vec<(usize, String)>,
    /// The names of the variables that exist at this point. The first one is `$`.
    variables: Vec<String>,
    /// The fields that were used so far, or `None` if any field may be used.
    fields: Option<Vec<String>>,
    depth: usize,
    /// The number of surrounding `range`s.
    loops: usize,
    end: usize,
}

/// The `end` or `else` behind a list of nodes, with the tokens that follow `else`.
struct End {
    at: usize,
    word: &'static str,
    rest: Action,
}

/// The tokens of an action that have not been read yet.
struct Action {
    tokens: std::iter::Peekable<std::vec::IntoIter<Token>>,
    end: usize,
}

impl Action {
    fn at(&mut self) -> usize {
        self.tokens.peek().map_or(self.end, |token| token.at)
    }

    fn take_sign(&mut self, sign: &'static str) -> bool {
        self.tokens
            .next_if(|token| token.kind == Kind::Sign(sign))
            .is_some()
    }

    fn take_word(&mut self, words: &[&'static str]) -> Option<(usize, &'static str)> {
        let Kind::Word(word) = &self.tokens.peek()?.kind else {
            return None;
        };
        let word = *words.iter().find(|other| *other == word)?;
        self.tokens.next().map(|token| (token.at, word))
    }

    /// Returns an error if there are more tokens.
    fn finish(&mut self) -> Result<(), Mistake> {
        match self.tokens.next() {
            Some(token) => Err(Mistake {
                at: token.at,
                message: "this is not expected here".to_owned(),
            }),
            None => Ok(()),
        }
    }

    fn text(&mut self) -> Result<String, Mistake> {
        let at = self.at();
        match self.tokens.next().map(|token| token.kind) {
            Some(Kind::Text(text)) => Ok(text),
            _ => Err(Mistake {
                at,
                message: "the name of a template in quotes is missing".to_owned(),
            }),
        }
    }
}

const WORDS: [&str; 11] = [
    "if", "range", "with", "template", "define", "block", "break", "continue", "else", "end", "nil",
];

impl Parser {
    /// Reads nodes up to an `end` or `else`, or up to the end of the template.
    fn nodes(&mut self) -> Result<(Vec<Node>, Option<End>), Mistake> {
        let mut nodes = Vec::new();
        while let Some(piece) = self.pieces.next() {
            let (tokens, end) = match piece {
                Piece::Text(text) => {
                    nodes.push(Node::Text(text));
                    continue;
                }
                Piece::Action(tokens, end) => (tokens, end),
            };
            let mut action = Action {
                tokens: tokens.into_iter().peekable(),
                end,
            };
            match action.take_word(&WORDS[..10]) {
                None => nodes.push(Node::Print(self.whole(&mut action)?)),
                Some((at, word @ ("end" | "else"))) => {
                    return Ok((
                        nodes,
                        Some(End {
                            at,
                            word,
                            rest: action,
                        }),
                    ));
                }
                Some((at, word)) => nodes.extend(self.control(at, word, action)?),
            }
        }
        Ok((nodes, None))
    }

    fn control(
        &mut self,
        at: usize,
        word: &str,
        mut action: Action,
    ) -> Result<Option<Node>, Mistake> {
        Ok(Some(match word {
            "if" => Node::If(self.branch(at, word, action)?),
            "with" => Node::With(self.branch(at, word, action)?),
            "range" => Node::Range(self.branch(at, word, action)?),
            "break" | "continue" => {
                action.finish()?;
                if self.loops == 0 {
                    return Err(Mistake {
                        at,
                        message: format!("{word} is only possible inside a range"),
                    });
                }
                if word == "break" {
                    Node::Break
                } else {
                    Node::Continue
                }
            }
            "template" => {
                let name_at = action.at();
                let name = action.text()?;
                self.called.push((name_at, name.clone()));
                let argument = if action.tokens.peek().is_some() {
                    Some(self.whole(&mut action)?)
                } else {
                    None
                };
                Node::Template(name, argument)
            }
            "define" => {
                let name = action.text()?;
                action.finish()?;
                if self.depth > 0 {
                    return Err(Mistake {
                        at,
                        message: "define is not possible inside another action".to_owned(),
                    });
                }
                self.define(at, name)?;
                return Ok(None);
            }
            _ => {
                let name = action.text()?;
                let argument = self.whole(&mut action)?;
                self.define(at, name.clone())?;
                Node::Template(name, Some(argument))
            }
        }))
    }

    /// Reads the body of a template with a name. It sees no variables but `$`.
    fn define(&mut self, at: usize, name: String) -> Result<(), Mistake> {
        let variables = std::mem::replace(&mut self.variables, vec![String::new()]);
        let loops = std::mem::take(&mut self.loops);
        let (body, end) = self.inside(at, Self::nodes)?;
        (self.variables, self.loops) = (variables, loops);
        self.expect_end(at, end)?;
        self.defined.insert(name, body);
        Ok(())
    }

    /// Reads the pipeline and the body of `if`, `with` or `range`, up to its `end`.
    fn branch(&mut self, at: usize, word: &str, mut action: Action) -> Result<Branch, Mistake> {
        let mark = self.variables.len();
        let is_range = word == "range";
        let pipeline = self.pipeline(&mut action, is_range)?;
        action.finish()?;
        self.loops += usize::from(is_range);
        let body = self.inside(at, Self::nodes);
        self.loops -= usize::from(is_range);
        let (then, end) = body?;
        let otherwise = match end {
            Some(End {
                word: "else", rest, ..
            }) => self.otherwise(at, word, rest)?,
            end => {
                self.expect_end(at, end)?;
                Vec::new()
            }
        };
        self.variables.truncate(mark);
        Ok(Branch {
            pipeline,
            then,
            otherwise,
        })
    }

    /// Reads what follows an `else`: `else if` and `else with` have the same `end` as the first `if`.
    fn otherwise(&mut self, at: usize, word: &str, mut rest: Action) -> Result<Vec<Node>, Mistake> {
        let again: &[&'static str] = match word {
            "if" => &["if"],
            "with" => &["with"],
            _ => &[],
        };
        if let Some((at, word)) = rest.take_word(again) {
            let node = self.inside(at, |parser| parser.control(at, word, rest))?;
            return Ok(node.into_iter().collect());
        }
        rest.finish()?;
        let (nodes, end) = self.inside(at, Self::nodes)?;
        self.expect_end(at, end)?;
        Ok(nodes)
    }

    fn inside<T>(
        &mut self,
        at: usize,
        read: impl FnOnce(&mut Self) -> Result<T, Mistake>,
    ) -> Result<T, Mistake> {
        if self.depth == DEPTH_MAX {
            return Err(Mistake {
                at,
                message: format!("nested more than {DEPTH_MAX} levels deep"),
            });
        }
        self.depth += 1;
        let mark = self.variables.len();
        let result = read(self)?;
        self.variables.truncate(mark);
        self.depth -= 1;
        Ok(result)
    }

    fn expect_end(&self, begin: usize, end: Option<End>) -> Result<(), Mistake> {
        match end {
            Some(End {
                word: "end",
                mut rest,
                ..
            }) => rest.finish(),
            Some(End { at, .. }) => Err(Mistake {
                at,
                message: "a second else".to_owned(),
            }),
            None => Err(Mistake {
                at: begin.min(self.end),
                message: "{{ end }} is missing".to_owned(),
            }),
        }
    }

    fn whole(&mut self, action: &mut Action) -> Result<Pipeline, Mistake> {
        let pipeline = self.pipeline(action, false)?;
        action.finish()?;
        Ok(pipeline)
    }

    fn pipeline(&mut self, action: &mut Action, is_range: bool) -> Result<Pipeline, Mistake> {
        let (names, assigns) = self.declared(action, is_range)?;
        let mut commands = vec![self.command(action, false)?];
        while action.take_sign("|") {
            commands.push(self.command(action, true)?);
        }
        if !assigns {
            self.variables.extend(names.iter().cloned());
        }
        Ok(Pipeline {
            variables: names,
            assigns,
            commands,
        })
    }

    /// Reads `$x :=`, `$x =` or, for `range`, `$i, $x :=`.
    fn declared(
        &mut self,
        action: &mut Action,
        is_range: bool,
    ) -> Result<(Vec<String>, bool), Mistake> {
        let signs: Vec<Kind> = action
            .tokens
            .clone()
            .take(4)
            .map(|token| token.kind)
            .collect();
        let is_sign = |index: usize, sign| signs.get(index) == Some(&Kind::Sign(sign));
        let is_variable = |index: usize| matches!(signs.get(index), Some(Kind::Variable(_)));
        let count = match () {
            () if is_variable(0) && (is_sign(1, ":=") || is_sign(1, "=")) => 1,
            () if is_range && is_variable(0) && is_sign(1, ",") && is_variable(2) => 2,
            () => return Ok((Vec::new(), false)),
        };
        let mut names = Vec::new();
        for _ in 0..count {
            let at = action.at();
            if let Some(Token {
                kind: Kind::Variable(name),
                ..
            }) = action.tokens.next()
            {
                names.push((at, name));
            }
            action.take_sign(",");
        }
        let assigns = action.take_sign("=");
        if !assigns && !action.take_sign(":=") {
            return Err(Mistake {
                at: action.at(),
                message: "\":=\" is expected".to_owned(),
            });
        }
        for (at, name) in names.iter().filter(|_| assigns) {
            self.check_variable(*at, name)?;
        }
        Ok((names.into_iter().map(|(_, name)| name).collect(), assigns))
    }

    fn check_variable(&self, at: usize, name: &str) -> Result<(), Mistake> {
        let is_known = self.variables.iter().any(|known| known == name);
        is_known.then_some(()).ok_or_else(|| Mistake {
            at,
            message: format!("variable ${name} does not exist"),
        })
    }

    fn command(&mut self, action: &mut Action, is_piped: bool) -> Result<Command, Mistake> {
        let at = action.at();
        let function = match action.tokens.peek() {
            Some(Token {
                kind: Kind::Word(name),
                ..
            }) if constant(name).is_none() => Some(function(at, name)?),
            _ => None,
        };
        let Some(function) = function else {
            let value = self.operand(action)?;
            if is_piped {
                return Err(Mistake {
                    at,
                    message: "only a function can follow a \"|\"".to_owned(),
                });
            }
            if matches!(value.term, Term::Constant(Value::Nil)) {
                return Err(Mistake {
                    at,
                    message: "nil alone is no value".to_owned(),
                });
            }
            if !self.is_end(action) {
                let message =
                    "a value takes no arguments: a function is missing before it, or a \"|\"";
                return Err(Mistake {
                    at,
                    message: message.to_owned(),
                });
            }
            return Ok(Command::Value(value));
        };
        action.tokens.next();
        let mut arguments = Vec::new();
        while !self.is_end(action) {
            arguments.push(self.operand(action)?);
        }
        call(at, function, arguments, is_piped).map(Command::Call)
    }

    fn is_end(&self, action: &mut Action) -> bool {
        action
            .tokens
            .peek()
            .is_none_or(|token| matches!(token.kind, Kind::Sign("|" | ")" | "," | "=" | ":=")))
    }

    fn operand(&mut self, action: &mut Action) -> Result<Operand, Mistake> {
        let at = action.at();
        let missing = || Mistake {
            at,
            message: "a value is missing".to_owned(),
        };
        let mut path = Vec::new();
        let term = match action.tokens.next().ok_or_else(missing)?.kind {
            Kind::Dot => {
                self.fields = None;
                Term::Dot
            }
            Kind::Field(name) => {
                // Inside `with` and `range`, the field may be one of another value. Then the name
                // is noted in vain, which does no harm.
                if let Some(fields) = self
                    .fields
                    .as_mut()
                    .filter(|fields| !fields.contains(&name))
                {
                    fields.push(name.clone());
                }
                path.push(name);
                Term::Dot
            }
            Kind::Variable(name) => {
                self.check_variable(at, &name)?;
                if name.is_empty() {
                    self.fields = None;
                }
                Term::Variable(name)
            }
            Kind::Text(text) => Term::Constant(Value::Text(text)),
            Kind::Integer(number) => Term::Constant(Value::Integer(number)),
            Kind::Float(number) => Term::Constant(Value::Float(number)),
            Kind::Word(name) => match constant(&name) {
                Some(value) => Term::Constant(value),
                None => {
                    let call = call(at, function(at, &name)?, Vec::new(), false)?;
                    let commands = vec![Command::Call(call)];
                    Term::Pipeline(Box::new(Pipeline {
                        variables: Vec::new(),
                        assigns: false,
                        commands,
                    }))
                }
            },
            Kind::Sign("(") => {
                let pipeline = self.inside(at, |parser| parser.pipeline(action, false))?;
                if !action.take_sign(")") {
                    return Err(Mistake {
                        at,
                        message: "a closing parenthesis is missing".to_owned(),
                    });
                }
                Term::Pipeline(Box::new(pipeline))
            }
            Kind::Sign(_) => return Err(missing()),
        };
        while let Some(Token {
            kind: Kind::Field(name),
            at,
            ..
        }) = action
            .tokens
            .next_if(|token| !token.is_apart && matches!(token.kind, Kind::Field(_)))
        {
            if matches!(term, Term::Constant(_)) {
                return Err(Mistake {
                    at,
                    message: format!("a constant has no field .{name}"),
                });
            }
            path.push(name);
        }
        Ok(Operand { term, path })
    }
}

fn constant(word: &str) -> Option<Value> {
    match word {
        "true" => Some(Value::Bool(true)),
        "false" => Some(Value::Bool(false)),
        "nil" => Some(Value::Nil),
        _ => None,
    }
}

fn function(at: usize, name: &str) -> Result<&'static functions::Function, Mistake> {
    functions::find(name).ok_or_else(|| {
        let message = if WORDS.contains(&name) {
            format!("{name:?} must be the first word of an action")
        } else if let Some(reason) = functions::reason_for_absence(name) {
            format!("function {name:?} is not supported here: {reason}")
        } else {
            format!("function {name:?} does not exist")
        };
        Mistake { at, message }
    })
}

/// Checks the arguments that are known before the template is executed.
fn call(
    at: usize,
    function: &'static functions::Function,
    arguments: Vec<Operand>,
    is_piped: bool,
) -> Result<Call, Mistake> {
    let count = arguments.len() + usize::from(is_piped);
    let functions::Function {
        name, least, most, ..
    } = function;
    if count < *least || count > *most {
        let expected = match (least, most) {
            (least, most) if least == most => format!("{least}"),
            (least, &usize::MAX) => format!("at least {least}"),
            (least, most) => format!("{least} to {most}"),
        };
        return Err(Mistake {
            at,
            message: format!("{name} takes {expected} arguments, not {count}"),
        });
    }
    let mut regex = None;
    if let (
        Work::Regex(_),
        Some(Operand {
            term: Term::Constant(Value::Text(pattern)),
            ..
        }),
    ) = (&function.work, arguments.first())
    {
        regex = Some(go_regex(pattern).map_err(|message| Mistake { at, message })?);
    }
    Ok(Call {
        function,
        arguments,
        regex,
    })
}
