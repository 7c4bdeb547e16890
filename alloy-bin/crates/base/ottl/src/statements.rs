//! Groups of statements and conditions, and their execution on messages.

use std::sync::Arc;

use alloy_formats::telemetry::{OtlpBatch, Signal};
use alloy_otlp_core::{check_otlp, count_otlp_items};

use crate::compile::Compiler;
use crate::context::{Context, Scene};
use crate::infer::Hints;
use crate::parser::{parse_condition, parse_statement};
use crate::problem::{Fault, Problem};
use crate::program::{Condition, Program};
use crate::search::{copy_without, search};
use crate::walk::walk;

/// The reaction to a statement or a condition that fails on an item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ErrorMode {
    /// The error is logged, and the next statement is executed.
    #[default]
    Ignore,
    /// The next statement is executed.
    Silent,
    /// The whole message is given up.
    Propagate,
}

/// A text with its compiled form.
#[derive(Debug)]
struct Source<T> {
    text: String,
    compiled: T,
}

/// Statements that are executed on each item of a context, in their order.
#[derive(Debug)]
pub struct Statements {
    context: Context,
    conditions: Conditions,
    programs: Vec<Source<Program>>,
    error_mode: ErrorMode,
}

/// Conditions of one context. One that holds is enough.
#[derive(Debug)]
pub struct Conditions {
    context: Context,
    conditions: Vec<Source<Condition>>,
    error_mode: ErrorMode,
}

/// A text that was refused: its list, its index in the list, and the reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    /// True for a condition, false for a statement.
    pub is_condition: bool,
    /// The index in the list, from 0.
    pub index: usize,
    /// The reason.
    pub problem: Problem,
}

/// Is told of each error while messages are processed: the text of the statement or condition, its
/// error mode, and the error.
pub type Report<'r> = dyn FnMut(&str, ErrorMode, &Fault) + 'r;

/// Parses all texts, and collects what is refused.
fn parse_all<T>(
    texts: &[String],
    is_condition: bool,
    refused: &mut Vec<Refused>,
    parse: impl Fn(&str) -> Result<T, Problem>,
) -> Vec<(usize, T)> {
    let mut parsed = Vec::new();
    for (index, text) in texts.iter().enumerate() {
        match parse(text) {
            Ok(tree) => parsed.push((index, tree)),
            Err(problem) => refused.push(Refused {
                is_condition,
                index,
                problem,
            }),
        }
    }
    parsed
}

impl Statements {
    /// Compiles statements and the conditions that all of them have. Without a context, it is found by
    /// the names with which paths begin.
    pub fn compile(
        signal: Signal,
        context: Option<Context>,
        statements: &[String],
        conditions: &[String],
        error_mode: ErrorMode,
    ) -> Result<Self, Vec<Refused>> {
        let mut refused = Vec::new();
        let parsed = parse_all(statements, false, &mut refused, parse_statement);
        let parsed_conditions = parse_all(conditions, true, &mut refused, parse_condition);
        if context.is_none() && !refused.is_empty() {
            // The texts that were refused may have named the context.
            return Err(refused);
        }
        let compiler = match context {
            Some(context) => Compiler {
                context,
                has_default: true,
            },
            None => {
                let mut hints = Hints::default();
                parsed
                    .iter()
                    .for_each(|(_, statement)| hints.statement(statement));
                parsed_conditions
                    .iter()
                    .for_each(|(_, condition)| hints.condition(condition));
                let context = hints.context(signal);
                let refuse = |problem| {
                    vec![Refused {
                        is_condition: false,
                        index: 0,
                        problem,
                    }]
                };
                Compiler {
                    context: context.map_err(refuse)?,
                    has_default: false,
                }
            }
        };
        let mut programs = Vec::new();
        for (index, statement) in &parsed {
            match compiler.statement(statement) {
                Ok(compiled) => programs.push(Source {
                    text: statements[*index].clone(),
                    compiled,
                }),
                Err(problem) => refused.push(Refused {
                    is_condition: false,
                    index: *index,
                    problem,
                }),
            }
        }
        let conditions = compile_conditions(compiler, &parsed_conditions, conditions, &mut refused);
        let context = compiler.context;
        let conditions = Conditions {
            context,
            conditions,
            error_mode,
        };
        if refused.is_empty() {
            Ok(Statements {
                context,
                conditions,
                programs,
                error_mode,
            })
        } else {
            Err(refused)
        }
    }

    /// Returns the context of the statements.
    #[cfg(test)]
    pub(crate) fn context(&self) -> Context {
        self.context
    }

    fn execute<'b>(
        &'b self,
        scene: &mut Scene<'_, 'b>,
        report: &mut Report<'_>,
    ) -> Result<(), Fault> {
        let conditions = &self.conditions;
        if !conditions.conditions.is_empty()
            && !conditions.hold(scene, &mut Memory::default(), report)?
        {
            return Ok(());
        }
        for program in &self.programs {
            if let Err(fault) = program.compiled.execute(scene) {
                report(&program.text, self.error_mode, &fault);
                if self.error_mode == ErrorMode::Propagate {
                    return Err(fault);
                }
            }
        }
        Ok(())
    }
}

fn compile_conditions(
    compiler: Compiler,
    parsed: &[(usize, crate::syntax::Condition)],
    texts: &[String],
    refused: &mut Vec<Refused>,
) -> Vec<Source<Condition>> {
    let mut compiled = Vec::new();
    for (index, condition) in parsed {
        match compiler.condition(condition) {
            Ok(condition) => compiled.push(Source {
                text: texts[*index].clone(),
                compiled: condition,
            }),
            Err(problem) => refused.push(Refused {
                is_condition: true,
                index: *index,
                problem,
            }),
        }
    }
    compiled
}

impl Conditions {
    /// Compiles conditions. Without a context, it is found for each of them by the names with which its
    /// paths begin, so there may be several groups: the outermost context comes first.
    pub fn compile(
        signal: Signal,
        context: Option<Context>,
        conditions: &[String],
        error_mode: ErrorMode,
    ) -> Result<Vec<Self>, Vec<Refused>> {
        let mut refused = Vec::new();
        let parsed = parse_all(conditions, true, &mut refused, parse_condition);
        let mut groups: Vec<Conditions> = Vec::new();
        for (index, condition) in parsed {
            let compiler = match context {
                Some(context) => Ok(Compiler {
                    context,
                    has_default: true,
                }),
                None => {
                    let mut hints = Hints::default();
                    hints.condition(&condition);
                    hints.context(signal).map(|context| Compiler {
                        context,
                        has_default: false,
                    })
                }
            };
            let compiled = compiler
                .and_then(|compiler| Ok((compiler.context, compiler.condition(&condition)?)));
            match compiled {
                Ok((context, compiled)) => {
                    let source = Source {
                        text: conditions[index].clone(),
                        compiled,
                    };
                    match groups.iter_mut().find(|group| group.context == context) {
                        Some(group) => group.conditions.push(source),
                        None => groups.push(Conditions {
                            context,
                            conditions: vec![source],
                            error_mode,
                        }),
                    }
                }
                Err(problem) => refused.push(Refused {
                    is_condition: true,
                    index,
                    problem,
                }),
            }
        }
        groups.sort_by_key(|group| group.context);
        if refused.is_empty() {
            Ok(groups)
        } else {
            Err(refused)
        }
    }

    /// Returns true if one of the conditions holds.
    fn hold<'b>(
        &'b self,
        scene: &mut Scene<'_, 'b>,
        memory: &mut Memory,
        report: &mut Report<'_>,
    ) -> Result<bool, Fault> {
        for (index, condition) in self.conditions.iter().enumerate() {
            let known = memory.0.get_mut(index).and_then(Option::as_mut);
            if let Some(Some(holds)) = known {
                if *holds {
                    return Ok(true);
                }
                continue;
            }
            let result = condition.compiled.holds(scene);
            if let (Some(known), Ok(holds)) = (known, &result) {
                *known = Some(*holds);
            }
            match result {
                Ok(true) => return Ok(true),
                Ok(false) => {}
                Err(fault) => {
                    report(&condition.text, self.error_mode, &fault);
                    if self.error_mode == ErrorMode::Propagate {
                        return Err(fault);
                    }
                }
            }
        }
        Ok(false)
    }
}

/// The results of conditions that read nothing but the resource, until the next resource comes. Other conditions
/// have no place here.
#[derive(Debug, Default)]
pub(crate) struct Memory(Vec<Option<Option<bool>>>);

impl Memory {
    fn of(conditions: &Conditions) -> Self {
        let place =
            |condition: &Source<Condition>| condition.compiled.is_about_resource().then_some(None);
        Memory(conditions.conditions.iter().map(place).collect())
    }

    /// Forgets the results, because there is another resource.
    pub(crate) fn forget(&mut self) {
        self.0
            .iter_mut()
            .flatten()
            .for_each(|result| *result = None);
    }
}

/// Executes groups of statements on a message, one after the other. A message without a change is
/// returned as it is.
pub fn transform(
    batch: &OtlpBatch,
    groups: &[Statements],
    report: &mut Report<'_>,
) -> Result<OtlpBatch, Fault> {
    let mut changed: Option<Vec<u8>> = None;
    for group in groups {
        let body = changed.as_deref().unwrap_or(&batch.body);
        let result = walk(body, group.context, &mut |scene| {
            group.execute(scene, report)
        })?;
        changed = result.or(changed);
    }
    changed.map_or_else(|| Ok(batch.clone()), |body| finish(batch, body))
}

/// Leaves out the items for which a condition holds. Resources, scopes and metrics without items go with
/// them. The result may have no items.
pub fn filter(
    batch: &OtlpBatch,
    groups: &[Conditions],
    report: &mut Report<'_>,
) -> Result<OtlpBatch, Fault> {
    let mut rest = batch.clone();
    for group in groups {
        let gone = search(
            &rest.body,
            group.context,
            Memory::of(group),
            &mut |scene, memory| group.hold(scene, memory, report),
        )?;
        if !gone.is_empty() {
            let mut body = Vec::with_capacity(rest.body.len());
            copy_without(&rest.body, &mut &gone[..], &mut body);
            rest.items = count_otlp_items(rest.signal, &body);
            rest.body = body.into();
        }
    }
    Ok(rest)
}

/// Returns true if a condition holds for at least one item.
pub fn holds(
    batch: &OtlpBatch,
    groups: &[Conditions],
    report: &mut Report<'_>,
) -> Result<bool, Fault> {
    let mut is_found = false;
    for group in groups {
        search(
            &batch.body,
            group.context,
            Memory::of(group),
            &mut |scene, memory| {
                is_found = is_found || group.hold(scene, memory, report)?;
                Ok(false)
            },
        )?;
    }
    Ok(is_found)
}

/// Returns the batch with a changed message.
fn finish(batch: &OtlpBatch, body: Vec<u8>) -> Result<OtlpBatch, Fault> {
    // Nobody behind this checks the message again, and the items have to be counted.
    let checked = check_otlp(batch.signal, body.into());
    let checked =
        checked.map_err(|error| Fault::from(format!("the changed message is {error}")))?;
    Ok(OtlpBatch {
        dropped: Arc::clone(&batch.dropped),
        shared_lane: batch.shared_lane,
        headers: batch.headers.clone(),
        ..checked
    })
}
