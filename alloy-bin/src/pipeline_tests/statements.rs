//! Finds the effect of each OTTL statement, condition and action of a processor: the processor runs with its first one,
//! then with its first two, and so on. Other components that keep the kind of their data count as one step.

use alloy_config::syntax::Span;
use alloy_config::syntax::ast::{Block, ExprKind, Literal, Statement};

use super::execution::{Batch, execute, passed_on};
use super::journey::{Effect, Journey, Site, Step, changes};
use super::nodes::Nodes;
use super::record::{Clock, Record};
use crate::offline::{BoundBlock, Builder};

/// The most steps that are told apart. Each one builds the processor again. Later ones count as a single step.
const STEPS_MAX: usize = 200;

/// Returns the journeys of all records of the batches.
pub(super) fn journeys(
    builder: &Builder,
    nodes: &Nodes,
    (index, block): (usize, &BoundBlock),
    batches: &[Batch],
    clock: Clock,
) -> Vec<Journey> {
    let name = nodes.all[index].registration.name;
    let converts = [
        "otelcol.connector.",
        "otelcol.exporter.",
        "otelcol.receiver.",
    ];
    if converts.iter().any(|start| name.starts_with(start)) {
        return Vec::new();
    }
    let site = Site::of(nodes, index);
    let mut steps = Vec::new();
    find_steps(name, &block.block, &mut steps);
    let mut variants = Vec::new();
    for (number, (text, span)) in steps.iter().enumerate().take(STEPS_MAX) {
        let mut variant = block.clone();
        let later: Vec<Span> = steps[number + 1..].iter().map(|(_, span)| *span).collect();
        remove(&mut variant.block, &later);
        variants.push((site.title(text, *span), variant));
    }
    if steps.is_empty() || steps.len() > STEPS_MAX {
        variants.push((site.title(name, block.block.span), block.clone()));
    }
    let mut all = Vec::new();
    for batch in batches {
        let records = batch.records(clock);
        let mut journeys: Vec<Journey> = records.iter().map(|one| site.begin(one, None)).collect();
        let has_receivers = block.arguments().iter().any(|argument| {
            ["forward_to", batch.signal()].contains(&argument.name.as_str())
                && !nodes.receivers_in(&argument.value).is_empty()
        });
        for (title, variant) in variants.iter().filter(|_| has_receivers) {
            // If the processor refuses a part of its block, the next step has the effect of both.
            if let Ok(run) = execute(
                builder,
                nodes,
                (index, variant),
                std::slice::from_ref(batch),
            ) {
                advance(&mut journeys, title, passed_on(&run.sent, clock));
            }
        }
        all.extend(journeys);
    }
    all
}

/// Adds a step to the journeys that continue. `after` are their records after it, in the same order.
fn advance(journeys: &mut [Journey], title: &str, after: Vec<Record>) {
    let continuing = journeys.iter().filter(|journey| journey.output.is_some());
    let is_one_for_one = continuing.count() == after.len();
    for (position, journey) in journeys
        .iter_mut()
        .filter(|one| one.output.is_some())
        .enumerate()
    {
        let Some(before) = &journey.output else {
            continue;
        };
        let (effect, output) = match is_one_for_one {
            true if after[position] == *before => continue,
            true => {
                let changes = changes(&before.parts(), &after[position].parts());
                (Effect::Changes(changes), Some(after[position].clone()))
            }
            false if after.contains(before) => continue,
            false => (Effect::Ends("drops or replaces it".to_owned()), None),
        };
        let title = title.to_owned();
        journey.steps.push(Step { title, effect });
        journey.output = output;
    }
}

/// Adds the text and position of each step of a component, in the order of the text.
fn find_steps(component: &str, block: &Block, steps: &mut Vec<(String, Span)>) {
    for statement in &block.statements {
        match (component, statement) {
            (_, Statement::Block(inner)) if inner.full_name() == "action" => {
                steps.push((format!("action {}", steps.len() + 1), inner.span));
            }
            (_, Statement::Block(inner)) if inner.full_name() == "output" => {}
            (_, Statement::Block(inner)) => find_steps(component, inner, steps),
            // These conditions belong to the statements beside them.
            ("otelcol.processor.transform", Statement::Attribute(list))
                if list.name.text == "conditions" => {}
            (
                "otelcol.processor.transform" | "otelcol.processor.filter",
                Statement::Attribute(list),
            ) => {
                let ExprKind::Array(elements) = &list.value.kind else {
                    continue;
                };
                for element in elements {
                    let text = match &element.kind {
                        ExprKind::Literal(Literal::String(text)) => format!("`{}`", text.trim()),
                        _ => "a statement".to_owned(),
                    };
                    steps.push((text, element.span));
                }
            }
            _ => {}
        }
    }
}

/// Removes the blocks and the elements of lists at these positions.
fn remove(block: &mut Block, spans: &[Span]) {
    block.statements.retain_mut(|statement| match statement {
        Statement::Block(inner) => {
            remove(inner, spans);
            !spans.contains(&inner.span)
        }
        Statement::Attribute(attribute) => {
            if let ExprKind::Array(elements) = &mut attribute.value.kind {
                elements.retain(|element| !spans.contains(&element.span));
            }
            true
        }
    });
}
