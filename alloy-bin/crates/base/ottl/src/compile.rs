//! Syntax tree -> compiled statements: paths, functions and constants get their meaning.

use crate::access::{Access, Key};
use crate::call::{Argument, Call, Function, Parameter, Wants};
use crate::context::Context;
use crate::functions;
use crate::paths::{CACHE, Kind, Leaf, leaves, symbol};
use crate::problem::Problem;
use crate::program::{Condition, Expression, Keys, Path, Program};
use crate::syntax::{self, ExpressionKind, Invocation, Segment};
use crate::value::Value;

/// Compiles statements and conditions of one context.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Compiler {
    pub(crate) context: Context,
    /// True if paths may leave out the name of their context.
    pub(crate) has_default: bool,
}

type Result<T> = std::result::Result<T, Problem>;

impl Compiler {
    pub(crate) fn statement(self, statement: &syntax::Statement) -> Result<Program> {
        let condition = match &statement.condition {
            Some(condition) => self.condition(condition)?,
            None => Condition::Constant(true),
        };
        Ok(Program {
            editor: self.call(&statement.editor)?,
            condition,
        })
    }

    pub(crate) fn condition(self, condition: &syntax::Condition) -> Result<Condition> {
        let all = |conditions: &[syntax::Condition]| -> Result<Vec<Condition>> {
            conditions
                .iter()
                .map(|inner| self.condition(inner))
                .collect()
        };
        Ok(match condition {
            syntax::Condition::Constant(value) => Condition::Constant(*value),
            syntax::Condition::Invocation(invocation) => Condition::Call(self.call(invocation)?),
            syntax::Condition::Compare(left, comparison, right) => {
                Condition::Compare(self.expression(left)?, *comparison, self.expression(right)?)
            }
            syntax::Condition::Not(inner) => Condition::Not(Box::new(self.condition(inner)?)),
            syntax::Condition::All(inner) => Condition::All(all(inner)?),
            syntax::Condition::Any(inner) => Condition::Any(all(inner)?),
        })
    }

    fn expression(self, expression: &syntax::Expression) -> Result<Expression> {
        let constant = |value| Ok(Expression::Constant(value));
        match &expression.kind {
            ExpressionKind::Nil => constant(Value::Nil),
            ExpressionKind::Bool(value) => constant(Value::Bool(*value)),
            ExpressionKind::Int(value) => constant(Value::Int(*value)),
            ExpressionKind::Double(value) => constant(Value::Double(*value)),
            ExpressionKind::Text(text) => constant(Value::text(text.clone())),
            ExpressionKind::Bytes(bytes) => constant(Value::Bytes(bytes.clone().into())),
            ExpressionKind::Symbol(name) => match symbol(self.context, name) {
                Some(value) => constant(Value::Int(value)),
                None => Err(Problem::new(expression.at, self.unknown_symbol(name))),
            },
            ExpressionKind::Path(segments) => Ok(Expression::Path(self.path(segments)?)),
            ExpressionKind::Invocation(invocation) => {
                Ok(Expression::Call(Box::new(self.call(invocation)?)))
            }
            ExpressionKind::List(members) => {
                let members: Vec<Expression> = members
                    .iter()
                    .map(|member| self.expression(member))
                    .collect::<Result<_>>()?;
                let constants = members.iter().map(|member| match member {
                    Expression::Constant(value) => Some(value.clone()),
                    _ => None,
                });
                Ok(match constants.collect::<Option<Vec<_>>>() {
                    Some(values) => Expression::Constant(Value::List(values)),
                    None => Expression::List(members),
                })
            }
            ExpressionKind::Map(pairs) => {
                let pair = |(key, value): &(String, syntax::Expression)| {
                    Ok((key.clone(), self.expression(value)?))
                };
                Ok(Expression::Map(
                    pairs.iter().map(pair).collect::<Result<_>>()?,
                ))
            }
            ExpressionKind::Negative(inner) => {
                Ok(Expression::Negative(Box::new(self.operand(inner)?)))
            }
            ExpressionKind::Math(left, operator, right) => {
                let (left, right) = (self.operand(left)?, self.operand(right)?);
                Ok(Expression::Math(Box::new(left), *operator, Box::new(right)))
            }
        }
    }

    /// Compiles an operand of a calculation, which must not be a constant of a wrong type.
    fn operand(self, expression: &syntax::Expression) -> Result<Expression> {
        let operand = self.expression(expression)?;
        match &operand {
            Expression::Constant(value) if !matches!(value, Value::Int(_) | Value::Double(_)) => {
                let message = format!(
                    "only numbers, times and durations can be calculated with, not {}",
                    value.kind()
                );
                Err(Problem::new(expression.at, message))
            }
            _ => Ok(operand),
        }
    }

    fn unknown_symbol(self, name: &str) -> String {
        let other = Context::ALL
            .into_iter()
            .find(|context| symbol(*context, name).is_some());
        match other {
            _ if functions::find(name).is_some() => {
                format!("{name} is a function; write {name}(...)")
            }
            Some(other) => {
                format!(
                    "{name} exists in the context {}, not in {}",
                    other.name(),
                    self.context.name()
                )
            }
            None => format!("unknown name {name}"),
        }
    }

    fn path(self, segments: &[Segment]) -> Result<Path> {
        let first = &segments[0];
        let reach = self.context.reach();
        let named = Context::named(&first.name).filter(|_| segments.len() > 1);
        let (context, rest) = match named {
            Some(named) if reach.contains(&named) => (named, &segments[1..]),
            Some(named) => {
                let message = format!(
                    "{} cannot be reached from the context {}",
                    named.name(),
                    self.context.name()
                );
                return Err(Problem::new(first.at, message));
            }
            None if self.has_default => (self.context, segments),
            None => {
                let names: Vec<&str> = reach.iter().map(|context| context.name()).collect();
                let message = format!(
                    "without a context, a path begins with one of {}",
                    names.join(", ")
                );
                return Err(Problem::new(first.at, message));
            }
        };
        if let Some(early) = rest
            .iter()
            .rev()
            .skip(1)
            .find(|segment| !segment.keys.is_empty())
        {
            return Err(Problem::new(
                early.at,
                "only the end of a path can have keys in square brackets",
            ));
        }
        let name = rest
            .iter()
            .map(|segment| segment.name.as_str())
            .collect::<Vec<_>>()
            .join(".");
        let at = rest[0].at;
        let leaf = leaves(context).iter().find(|leaf| leaf.name == name);
        let leaf = match leaf {
            Some(leaf) => *leaf,
            None if name == "cache" && context == self.context => CACHE,
            None => return Err(Problem::new(at, self.unknown_path(context, &name))),
        };
        let keys = &rest[rest.len() - 1].keys;
        self.check_use(context, leaf, keys)
            .map_err(|message| Problem::new(at, message))?;
        Ok(Path {
            access: Access {
                place: context.place(),
                leaf,
            },
            keys: self.keys(keys)?,
        })
    }

    /// Returns the reason why a field cannot be used like this.
    fn check_use(
        self,
        context: Context,
        leaf: Leaf,
        keys: &[syntax::Expression],
    ) -> std::result::Result<(), String> {
        let can_have_keys = matches!(
            leaf.kind,
            Kind::Map | Kind::Any | Kind::Cache | Kind::TraceState
        );
        if !keys.is_empty() && !can_have_keys {
            return Err(format!("{} has no keys", leaf.name));
        }
        // These messages are being worked on, one after the other.
        let is_taken = context != self.context
            && matches!(leaf.kind, Kind::DataPoints | Kind::Messages("events"));
        if is_taken {
            Err(format!(
                "{} needs the context {}",
                leaf.name,
                context.name()
            ))
        } else {
            Ok(())
        }
    }

    fn unknown_path(self, context: Context, name: &str) -> String {
        if name == "cache" {
            return format!(
                "only the cache of the context {} can be used here",
                self.context.name()
            );
        }
        let names: Vec<&str> = leaves(context).iter().map(|leaf| leaf.name).collect();
        let hint = match names
            .iter()
            .find(|known| known.starts_with(name) || name.starts_with(**known))
        {
            Some(near) => format!("; near it is {near}"),
            None => format!("; it has {}", names.join(", ")),
        };
        format!("{} has no field {name}{hint}", context.name())
    }

    fn keys(self, keys: &[syntax::Expression]) -> Result<Keys> {
        let constants = keys.iter().map(|key| match &key.kind {
            ExpressionKind::Text(text) => Some(Key::Text(text.clone().into())),
            ExpressionKind::Int(index) => Some(Key::Index(*index)),
            _ => None,
        });
        if let Some(constants) = constants.collect() {
            return Ok(Keys::Constant(constants));
        }
        Ok(Keys::Computed(
            keys.iter()
                .map(|key| self.expression(key))
                .collect::<Result<_>>()?,
        ))
    }

    fn call(self, invocation: &Invocation) -> Result<Call> {
        let name = &invocation.name;
        let function = functions::find(name)
            .ok_or_else(|| Problem::new(invocation.at, unknown_function(name)))?;
        if !function.contexts.contains(&self.context) {
            let names: Vec<&str> = function
                .contexts
                .iter()
                .map(|context| context.name())
                .collect();
            let message = format!("{name} needs the context {}", names.join(" or "));
            return Err(Problem::new(invocation.at, message));
        }
        let arguments = self.arguments(function, invocation)?;
        let mut call = Call {
            function,
            arguments,
            keys: self.keys(&invocation.keys)?,
        };
        (function.check)(&call)
            .and_then(|()| (function.prepare)(&mut call))
            .map_err(|message| Problem::new(invocation.at, format!("{name}: {message}")))?;
        Ok(call)
    }

    fn arguments(
        self,
        function: &'static Function,
        invocation: &Invocation,
    ) -> Result<Vec<Argument>> {
        let parameters = function.parameters;
        let mut arguments: Vec<Argument> = parameters.iter().map(|_| Argument::Missing).collect();
        let mut was_named = false;
        for (index, argument) in invocation.arguments.iter().enumerate() {
            let at = argument.value.at;
            was_named |= argument.name.is_some();
            let place = match &argument.name {
                Some(name) => parameters
                    .iter()
                    .position(|parameter| is_same_name(parameter.name, name)),
                None if was_named => {
                    return Err(Problem::new(
                        at,
                        "an argument without a name cannot follow one with a name",
                    ));
                }
                None => Some(index).filter(|index| *index < parameters.len()),
            };
            let place = place.ok_or_else(|| Problem::new(at, usage(function)))?;
            if !matches!(arguments[place], Argument::Missing) {
                return Err(Problem::new(
                    at,
                    format!("{} was given twice", parameters[place].name),
                ));
            }
            arguments[place] = self.argument(&parameters[place], &argument.value)?;
        }
        let missing = parameters
            .iter()
            .zip(&arguments)
            .find(|(parameter, argument)| {
                !parameter.is_optional && matches!(argument, Argument::Missing)
            });
        match missing {
            Some(_) => Err(Problem::new(invocation.at, usage(function))),
            None => Ok(arguments),
        }
    }

    fn argument(self, parameter: &Parameter, value: &syntax::Expression) -> Result<Argument> {
        let wrong =
            |what: &str| Problem::new(value.at, format!("{} must be {what}", parameter.name));
        if parameter.wants == Wants::Function {
            let ExpressionKind::Symbol(name) = &value.kind else {
                return Err(wrong("the name of a function"));
            };
            let function = functions::find(name).and_then(|function| function.of_text);
            return function
                .map(Argument::Function)
                .ok_or_else(|| wrong("a function of one string, such as SHA256"));
        }
        let expression = self.expression(value)?;
        let constant = match &expression {
            Expression::Constant(value) => Some(value),
            _ => None,
        };
        let is_list = |is: fn(&Value<'_>) -> bool| matches!(constant, Some(Value::List(all)) if all.iter().all(is));
        // Constants of a wrong type are found here, everything else when the statement is executed.
        let (is_right, what) = match parameter.wants {
            Wants::Any | Wants::Function => (true, ""),
            Wants::Target => (matches!(expression, Expression::Path(_)), "a path"),
            Wants::Text | Wants::Pattern | Wants::Glob => {
                (matches!(constant, None | Some(Value::Text(_))), "a string")
            }
            Wants::Int => (matches!(constant, None | Some(Value::Int(_))), "an int"),
            Wants::Map => (constant.is_none(), "a map"),
            Wants::List => (matches!(constant, None | Some(Value::List(_))), "a list"),
            Wants::Time => (constant.is_none(), "a time"),
            Wants::Duration => (constant.is_none(), "a duration, such as Duration(\"1s\")"),
            Wants::ConstantText => (
                matches!(constant, Some(Value::Text(_))),
                "a string in double quotes",
            ),
            Wants::ConstantTexts => (
                is_list(|member| matches!(member, Value::Text(_))),
                "a list of strings",
            ),
            Wants::ConstantInt => (matches!(constant, Some(Value::Int(_))), "a whole number"),
            Wants::ConstantDouble => (
                matches!(constant, Some(Value::Double(_))),
                "a number such as 1.0",
            ),
            Wants::ConstantBool => (matches!(constant, Some(Value::Bool(_))), "true or false"),
        };
        if !is_right {
            return Err(wrong(what));
        }
        if let (Wants::Pattern | Wants::Glob, Some(Value::Text(text))) = (parameter.wants, constant)
        {
            let is_glob = parameter.wants == Wants::Glob;
            let pattern = if is_glob {
                crate::glob::compile_glob(text, None)
            } else {
                alloy_go_compat::regex::go_regex(text)
            };
            return pattern
                .map(Argument::Pattern)
                .map_err(|message| Problem::new(value.at, message));
        }
        Ok(Argument::Value(expression))
    }
}

/// Names of arguments are the same with and without `_` and capital letters.
fn is_same_name(one: &str, other: &str) -> bool {
    let plain = |name: &str| name.replace('_', "").to_ascii_lowercase();
    plain(one) == plain(other)
}

fn usage(function: &Function) -> String {
    let parameters = function.parameters.iter().map(|parameter| {
        if parameter.is_optional {
            format!("[{}]", parameter.name)
        } else {
            parameter.name.to_owned()
        }
    });
    format!(
        "the arguments are {}({})",
        function.name,
        parameters.collect::<Vec<_>>().join(", ")
    )
}

/// Functions of the Collector that are missing here.
pub(crate) const MISSING: [&str; 18] = [
    "CommunityID",
    "ConvertAttributesToElementsXML",
    "ConvertTextToElementsXML",
    "GetXML",
    "InsertXML",
    "ParseCEF",
    "ParseCLF",
    "ParseELF",
    "ParseLEEF",
    "ParseSimplifiedXML",
    "ParseXML",
    "ProfileID",
    "RemoveXML",
    "UserAgent",
    "aggregate_on_attribute_value",
    "convert_exponential_histogram_to_histogram",
    "extract_percentile_metric",
    "merge_histogram_buckets",
];

fn unknown_function(name: &str) -> String {
    if MISSING.contains(&name) {
        return format!(
            "the function {name} is known to the OpenTelemetry Collector but not supported here"
        );
    }
    let same = functions::all().find(|function| is_same_name(function.name, name));
    let near = same.or_else(|| {
        functions::all().find(|function| strsim::levenshtein(function.name, name) <= 2)
    });
    match near {
        Some(near) => format!("unknown function {name}; did you mean {}?", near.name),
        None => format!("unknown function {name}"),
    }
}
