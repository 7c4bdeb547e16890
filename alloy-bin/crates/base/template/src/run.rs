//! Executes a template, within limits: a template can neither run forever nor fill the memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use alloy_go_compat::regex::go_regex;

use crate::functions::Work;
use crate::tree::{Branch, Call, Command, Node, Operand, Pipeline, Term, Tree};
use crate::{Fields, Nested, Value};

/// The maximum number of nested actions, and of templates that call each other.
pub const DEPTH_MAX: usize = 100;
/// The maximum size of the result, and of each text on the way, in bytes.
pub const TEXT_MAX: usize = 1 << 20;
/// The maximum amount of work for one line: each step and each byte that a function returns count as
/// one. This takes less than 100 ms.
pub const WORK_MAX: usize = 4 << 20;

/// The result of a node.
enum Flow {
    Next,
    Break,
    Continue,
}

struct Run<'t> {
    tree: &'t Tree,
    fields: &'t dyn Fields,
    out: String,
    /// The variables with their names. The last one with a name counts.
    variables: Vec<(&'t str, Value)>,
    work: usize,
    depth: usize,
}

/// Returns the text of the template with the values of the fields.
pub(crate) fn expand(tree: &Tree, fields: &dyn Fields) -> Result<String, String> {
    let variables = vec![("", Value::Fields)];
    let mut run = Run {
        tree,
        fields,
        out: String::new(),
        variables,
        work: 0,
        depth: 0,
    };
    run.nodes(&tree.nodes, &Value::Fields)?;
    Ok(run.out)
}

impl<'t> Run<'t> {
    fn nodes(&mut self, nodes: &'t [Node], dot: &Value) -> Result<Flow, String> {
        let mark = self.variables.len();
        for node in nodes {
            match self.node(node, dot)? {
                Flow::Next => {}
                other => {
                    self.variables.truncate(mark);
                    return Ok(other);
                }
            }
        }
        self.variables.truncate(mark);
        Ok(Flow::Next)
    }

    fn node(&mut self, node: &'t Node, dot: &Value) -> Result<Flow, String> {
        self.count(1)?;
        match node {
            Node::Text(text) => self.print(text)?,
            Node::Print(pipeline) => {
                let value = self.pipeline(pipeline, dot)?;
                if pipeline.variables.is_empty() {
                    match self.whole(value) {
                        // Go prints this for a missing field.
                        Value::Nil => self.print("<no value>")?,
                        Value::Text(text) => self.print(&text)?,
                        other => self.print(&other.printed())?,
                    }
                }
            }
            Node::If(branch) => {
                let mark = self.variables.len();
                let value = self.pipeline(&branch.pipeline, dot)?;
                let nodes = if value.is_true() {
                    &branch.then
                } else {
                    &branch.otherwise
                };
                let flow = self.nodes(nodes, dot)?;
                self.variables.truncate(mark);
                return Ok(flow);
            }
            Node::With(branch) => {
                let mark = self.variables.len();
                let value = self.pipeline(&branch.pipeline, dot)?;
                let flow = if value.is_true() {
                    self.nodes(&branch.then, &value)?
                } else {
                    self.nodes(&branch.otherwise, dot)?
                };
                self.variables.truncate(mark);
                return Ok(flow);
            }
            Node::Range(branch) => return self.range(branch, dot),
            Node::Break => return Ok(Flow::Break),
            Node::Continue => return Ok(Flow::Continue),
            Node::Template(name, argument) => self.template(name, argument.as_ref(), dot)?,
        }
        Ok(Flow::Next)
    }

    fn template(
        &mut self,
        name: &str,
        argument: Option<&'t Pipeline>,
        dot: &Value,
    ) -> Result<(), String> {
        let value = argument.map_or(Ok(Value::Nil), |pipeline| self.pipeline(pipeline, dot))?;
        let nodes = self
            .tree
            .defined
            .get(name)
            .ok_or("the template does not exist")?;
        if self.depth == DEPTH_MAX {
            return Err(format!("more than {DEPTH_MAX} templates call each other"));
        }
        self.depth += 1;
        let variables = std::mem::replace(&mut self.variables, vec![("", value.clone())]);
        self.nodes(nodes, &value)?;
        self.variables = variables;
        self.depth -= 1;
        Ok(())
    }

    fn range(&mut self, branch: &'t Branch, dot: &Value) -> Result<Flow, String> {
        let mark = self.variables.len();
        let over = self.commands(&branch.pipeline, dot)?;
        let pairs: Vec<(Value, Value)> = match self.whole(over) {
            Value::Nil => Vec::new(),
            Value::List(values) => values
                .iter()
                .cloned()
                .enumerate()
                .map(|(index, value)| (Value::Integer(index as i64), value))
                .collect(),
            Value::Map(values) => values
                .iter()
                .map(|(name, value)| (Value::text(name), value.clone()))
                .collect(),
            Value::Integer(count) => {
                self.count(usize::try_from(count).unwrap_or(0))?;
                (0..count)
                    .map(|index| (Value::Integer(index), Value::Integer(index)))
                    .collect()
            }
            other => return Err(format!("range cannot take a {}", other.kind())),
        };
        if pairs.is_empty() {
            return self.nodes(&branch.otherwise, dot);
        }
        for (index, value) in pairs {
            let values = match branch.pipeline.variables.len() {
                2 => vec![index, value.clone()],
                _ => vec![value.clone()],
            };
            self.set(&branch.pipeline, values);
            let flow = self.nodes(&branch.then, &value)?;
            self.variables.truncate(mark);
            if matches!(flow, Flow::Break) {
                break;
            }
        }
        Ok(Flow::Next)
    }

    /// Returns the result of a pipeline, and stores it in the pipeline's variable.
    fn pipeline(&mut self, pipeline: &'t Pipeline, dot: &Value) -> Result<Value, String> {
        let value = self.commands(pipeline, dot)?;
        if !pipeline.variables.is_empty() {
            self.set(pipeline, vec![value.clone()]);
        }
        Ok(value)
    }

    fn set(&mut self, pipeline: &'t Pipeline, values: Vec<Value>) {
        for (name, value) in pipeline.variables.iter().zip(values) {
            let known = self
                .variables
                .iter_mut()
                .rev()
                .find(|(other, _)| other == name);
            match known.filter(|_| pipeline.assigns) {
                Some((_, old)) => *old = value,
                None => self.variables.push((name, value)),
            }
        }
    }

    fn commands(&mut self, pipeline: &'t Pipeline, dot: &Value) -> Result<Value, String> {
        let mut value = None;
        for command in &pipeline.commands {
            value = Some(match command {
                Command::Value(operand) => self.operand(operand, dot)?,
                Command::Call(call) => self.call(call, value, dot)?,
            });
        }
        Ok(value.unwrap_or(Value::Nil))
    }

    fn operand(&mut self, operand: &'t Operand, dot: &Value) -> Result<Value, String> {
        self.count(1)?;
        let value = match &operand.term {
            Term::Dot => dot.clone(),
            Term::Constant(value) => value.clone(),
            Term::Variable(name) => {
                let found = self.variables.iter().rev().find(|(other, _)| other == name);
                found.map_or(Value::Nil, |(_, value)| value.clone())
            }
            Term::Pipeline(pipeline) => self.pipeline(pipeline, dot)?,
        };
        operand
            .path
            .iter()
            .try_fold(value, |value, name| self.field(&value, name))
    }

    fn field(&self, value: &Value, name: &str) -> Result<Value, String> {
        match value {
            Value::Fields => Ok(match self.fields.nested(name) {
                Some(Nested::List(texts)) => {
                    Value::List(Arc::new(texts.into_iter().map(Value::Text).collect()))
                }
                Some(Nested::Map(texts)) => Value::map(
                    texts
                        .into_iter()
                        .map(|(name, text)| (name, Value::Text(text))),
                ),
                None => self
                    .fields
                    .field(name)
                    .map_or(Value::Nil, |text| Value::Text(text.into_owned())),
            }),
            Value::Map(values) => Ok(values.get(name).cloned().unwrap_or(Value::Nil)),
            Value::Nil => Ok(Value::Nil),
            other => Err(format!("a {} has no field .{name}", other.kind())),
        }
    }

    fn call(&mut self, call: &'t Call, piped: Option<Value>, dot: &Value) -> Result<Value, String> {
        // `and` and `or` evaluate no more arguments than necessary.
        if let Work::Until(end) = call.function.work {
            let mut value = Value::Nil;
            for argument in &call.arguments {
                value = self.operand(argument, dot)?;
                if value.is_true() == end {
                    return Ok(value);
                }
            }
            return Ok(piped.unwrap_or(value));
        }
        let mut arguments = Vec::with_capacity(call.arguments.len() + 1);
        for argument in &call.arguments {
            let value = self.operand(argument, dot)?;
            arguments.push(self.whole(value));
        }
        arguments.extend(piped.map(|value| self.whole(value)));
        let result = match (&call.function.work, &call.regex) {
            (Work::Plain(function), _) => function(&arguments),
            (Work::Regex(function), Some(regex)) => function(regex, &arguments),
            (Work::Regex(function), None) => match arguments.first() {
                Some(Value::Text(pattern)) => {
                    // Compiling is slow compared with everything else.
                    self.count(1000 + 100 * pattern.len())?;
                    function(&go_regex(pattern)?, &arguments)
                }
                _ => Err("the regular expression is no text".to_owned()),
            },
            (Work::Until(_), _) => Ok(Value::Nil),
        };
        let value = result.map_err(|reason| format!("{}: {reason}", call.function.name))?;
        self.count(value.size())?;
        match &value {
            Value::Text(text) if text.len() > TEXT_MAX => Err(too_long()),
            _ => Ok(value),
        }
    }

    /// Converts the fields of the line to a map. Other values are not changed.
    fn whole(&self, value: Value) -> Value {
        match value {
            Value::Fields => {
                let all: BTreeMap<String, String> = self.fields.all();
                Value::map(
                    all.into_iter()
                        .map(|(name, value)| (name, Value::Text(value))),
                )
            }
            other => other,
        }
    }

    fn print(&mut self, text: &str) -> Result<(), String> {
        if self.out.len() + text.len() > TEXT_MAX {
            return Err(too_long());
        }
        self.out.push_str(text);
        Ok(())
    }

    fn count(&mut self, work: usize) -> Result<(), String> {
        self.work = self.work.saturating_add(work);
        if self.work > WORK_MAX {
            return Err("the template takes too much work; does it have a large loop?".to_owned());
        }
        Ok(())
    }
}

fn too_long() -> String {
    format!("the text is longer than {TEXT_MAX} bytes")
}
