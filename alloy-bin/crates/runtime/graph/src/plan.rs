//! Sorts the blocks of one body in the order of evaluation: each block comes after those it refers
//! to. Duplicate names, blocks in the wrong place and cycles are reported here.

use std::collections::{BTreeMap, BTreeSet};

use alloy_config::syntax::ast::{Block, Statement};
use alloy_config::syntax::{Diagnostic, Diagnostics, Sources, Span};
use alloy_config::{references, unknown_component};

use super::definitions::Definitions;
use super::left_out::{is_left_out, way_to_leave_out};
use alloy_component::Registration;

/// The place of a body. Not every block is allowed everywhere.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// The top level of the configuration.
    Root,
    /// The body of a `declare` block.
    Module,
    /// A module that an `import` block has read.
    Library,
    /// The `template` block of a `foreach`.
    Template,
    /// The configuration that `remotecfg` gets from a server.
    Remote,
}

/// The kind of a block.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Component(Registration),
    /// A custom component: a module with arguments.
    Custom,
    Foreach,
    Import,
    Argument,
    Export,
    /// A definition. It is evaluated where it is used.
    Declare,
    /// The configuration that a server gives to the agent.
    Remote,
    /// The settings of the agent as a whole.
    Settings,
}

/// Alloy's blocks that are not components, with the places where they are allowed.
const BLOCKS: &[(&str, Kind, &[Place])] = &[
    ("argument", Kind::Argument, &[Place::Module]),
    (
        "declare",
        Kind::Declare,
        &[Place::Root, Place::Module, Place::Library, Place::Remote],
    ),
    ("export", Kind::Export, &[Place::Module]),
    (
        "foreach",
        Kind::Foreach,
        &[Place::Root, Place::Module, Place::Template, Place::Remote],
    ),
    ("http", Kind::Settings, &[Place::Root]),
    ("import.file", Kind::Import, IMPORT),
    ("import.git", Kind::Import, IMPORT),
    ("import.http", Kind::Import, IMPORT),
    ("import.string", Kind::Import, IMPORT),
    ("livedebugging", Kind::Settings, &[Place::Root]),
    ("logging", Kind::Settings, &[Place::Root]),
    ("remotecfg", Kind::Remote, &[Place::Root]),
];
const IMPORT: &[Place] = &[Place::Root, Place::Module, Place::Library, Place::Remote];

/// The component that can exist only once. It has no label and is allowed only at the top level.
/// Without its feature it is one of the `UNSUPPORTED_BLOCKS`.
const SINGLE: &str = "tracing";
const ROOT: &[Place] = &[Place::Root];

/// Blocks that Alloy supports but this agent does not, with the alternatives.
const UNSUPPORTED_BLOCKS: &[(&str, &str)] = &[(
    "tracing",
    "this build was made without the feature \"otelcol\"",
)];

/// The blocks of a body in order.
pub(super) struct Plan<'a> {
    /// The blocks. Each comes after the blocks of this body that it refers to; the blocks of a
    /// cycle come last.
    pub(super) blocks: Vec<(&'a Block, Kind)>,
    /// The ids of all blocks with a value, including those with errors.
    pub(super) ids: BTreeSet<String>,
}

/// Plans one body.
pub(super) fn plan<'a>(
    statements: &'a [Statement],
    place: Place,
    definitions: &Definitions,
    registrations: &[Registration],
    (sources, diagnostics): (&Sources, &mut Diagnostics),
) -> Plan<'a> {
    let mut blocks: Vec<(&Block, Kind)> = Vec::new();
    let mut declared: BTreeMap<String, Span> = BTreeMap::new();
    for statement in statements {
        let block = match statement {
            Statement::Block(block) => block,
            Statement::Attribute(attribute) => {
                let message = format!("unrecognized attribute name \"{}\"", attribute.name.text);
                let hint = "only blocks, such as components, are allowed here".to_owned();
                diagnostics
                    .push(Diagnostic::error(attribute.name.span, message).with_hint(Some(hint)));
                continue;
            }
        };
        let id = block.id();
        if is_left_out(&block.full_name()) {
            let message = format!("{id} is left out, because --config.leave-out has its name");
            diagnostics.push(Diagnostic::warning(block.header(), message));
            continue;
        }
        // Declarations and imports share one set of names, because a block's name can begin with
        // either.
        let key = match (block.full_name().split('.').next(), &block.label) {
            (Some("declare" | "import"), Some(label)) => format!("declare.{}", label.text),
            _ => id.clone(),
        };
        if let Some(first) = declared.get(&key) {
            let message = format!(
                "block {id} already declared at {}",
                sources.location(*first)
            );
            diagnostics.error(block.header(), message);
            continue;
        }
        declared.insert(key, block.header());
        match kind(block, place, definitions, registrations) {
            Ok(kind) => blocks.push((block, kind)),
            Err(diagnostic) => diagnostics.push(diagnostic),
        }
    }
    let needs = edges(&blocks, definitions, diagnostics);
    let order = order(&blocks, &needs, diagnostics);
    // Collect the ids that expressions may refer to. The items of a `foreach`, for example, are not
    // visible outside of it.
    let has_value = |block: &&Block| {
        let name = block.full_name();
        block.label.is_some()
            && (name == "argument" || !BLOCKS.iter().any(|(known, ..)| *known == name))
    };
    let ids = statements
        .iter()
        .filter_map(Statement::as_block)
        .filter(has_value)
        .map(Block::id)
        .collect();
    Plan {
        ids,
        blocks: order.into_iter().map(|index| blocks[index]).collect(),
    }
}

fn kind(
    block: &Block,
    place: Place,
    definitions: &Definitions,
    registrations: &[Registration],
) -> Result<Kind, Diagnostic> {
    let name = block.full_name();
    let at_header = |message: String, hint: Option<String>| {
        Err(Diagnostic::error(block.header(), message).with_hint(hint))
    };
    let with_label = |kind: Kind, what: &str| match block.label {
        Some(_) => Ok(kind),
        None => at_header(
            format!("{what} \"{name}\" must have a label"),
            Some(format!("{name} \"default\" {{")),
        ),
    };
    let known = BLOCKS
        .iter()
        .find(|(known, ..)| *known == name)
        .map(|(_, kind, places)| (*kind, *places));
    let single = || {
        registrations
            .iter()
            .find(|found| name == SINGLE && found.name == name)
    };
    if let Some((kind, places)) = known.or_else(|| Some((Kind::Component(*single()?), ROOT))) {
        if !places.contains(&place) {
            let place = match place {
                _ if matches!(kind, Kind::Argument | Kind::Export) => "only in a declare block",
                Place::Root => "only in a declare block",
                Place::Module => "only at the top of the configuration",
                Place::Library => {
                    "not in a module that is imported: only declare and import blocks do"
                }
                Place::Template => "not in a template",
                Place::Remote => "in the local configuration, not in that of a server",
            };
            return at_header(
                format!("block \"{name}\" does not belong here"),
                Some(format!("it belongs {place}")),
            );
        }
        return match (kind, &block.label) {
            (Kind::Settings | Kind::Remote | Kind::Component(_), None) => Ok(kind),
            (Kind::Settings | Kind::Remote | Kind::Component(_), Some(label)) => Err(
                Diagnostic::error(label.span, format!("block {name:?} has no label")),
            ),
            _ => with_label(kind, "block"),
        };
    }
    if let Some((_, instead)) = UNSUPPORTED_BLOCKS.iter().find(|(known, _)| *known == name) {
        let message = format!("block \"{name}\" is known to Alloy but not supported here");
        return at_header(message, Some((*instead).to_owned()));
    }
    if place == Place::Library {
        let hint = "put it into a declare block and use that".to_owned();
        return at_header(
            format!("component \"{name}\" is at the top level of an imported module"),
            Some(hint),
        );
    }
    if definitions.is_custom(&block.name) {
        return with_label(Kind::Custom, "component");
    }
    if let Some(found) = registrations
        .iter()
        .find(|registration| registration.name == name)
    {
        return with_label(Kind::Component(*found), "component");
    }
    let known = registrations.iter().map(|registration| registration.name);
    let (message, hint) = unknown_component(
        &name,
        &known.chain(definitions.declared()).collect::<Vec<_>>(),
    );
    let or = way_to_leave_out(&name).unwrap_or_default();
    at_header(message, Some(hint + &or))
}

/// Returns for each block the indexes of the blocks it refers to.
fn edges(
    blocks: &[(&Block, Kind)],
    definitions: &Definitions,
    diagnostics: &mut Diagnostics,
) -> Vec<BTreeSet<usize>> {
    let by_id = |(index, (block, _)): (usize, &(&Block, Kind))| (block.id(), index);
    let ids: BTreeMap<String, usize> = blocks.iter().enumerate().map(by_id).collect();
    let imports: Vec<(&str, usize)> = blocks
        .iter()
        .enumerate()
        .filter(|(_, (_, kind))| matches!(kind, Kind::Import))
        .filter_map(|(index, (block, _))| Some((block.label.as_ref()?.text.as_str(), index)))
        .collect();
    let mut all = Vec::new();
    for (index, (block, kind)) in blocks.iter().enumerate() {
        let mut needs = BTreeSet::new();
        // References inside a definition count where the definition is used.
        let statements: &[Statement] = if let Kind::Declare = kind {
            &[]
        } else {
            &block.statements
        };
        for reference in references(statements) {
            match reference.prefixes().find_map(|id| ids.get(&id)) {
                Some(other) if *other == index => {
                    diagnostics.error(reference.span, "cannot reference self")
                }
                Some(other) => drop(needs.insert(*other)),
                None => {}
            }
        }
        if let Kind::Custom | Kind::Foreach = kind {
            let used = definitions.imports_used(block);
            needs.extend(
                imports
                    .iter()
                    .filter(|(label, _)| used.contains(label))
                    .map(|(_, index)| index),
            );
        }
        all.push(needs);
    }
    all
}

/// Returns the indexes in order: each block comes after those it needs, and blocks that need each
/// other come last.
fn order(
    blocks: &[(&Block, Kind)],
    needs: &[BTreeSet<usize>],
    diagnostics: &mut Diagnostics,
) -> Vec<usize> {
    let mut users = vec![Vec::new(); blocks.len()];
    for (user, needs) in needs.iter().enumerate() {
        needs.iter().for_each(|need| users[*need].push(user));
    }
    // The number of blocks that each one needs and that are not placed yet.
    let mut open: Vec<usize> = needs.iter().map(BTreeSet::len).collect();
    let mut order: Vec<usize> = (0..blocks.len())
        .filter(|index| open[*index] == 0)
        .collect();
    let mut done = 0;
    while let Some(placed) = order.get(done).copied() {
        for user in &users[placed] {
            open[*user] -= 1;
            if open[*user] == 0 {
                order.push(*user);
            }
        }
        done += 1;
    }
    let rest: Vec<usize> = (0..blocks.len()).filter(|index| open[*index] > 0).collect();
    if let Some(start) = rest.first() {
        // Following the needs of unplaced blocks must lead back to a block that was seen before:
        // this is the cycle.
        let (mut path, mut seen) = (Vec::new(), BTreeMap::new());
        let mut here = *start;
        let cycle = loop {
            if let Some(at) = seen.insert(here, path.len()) {
                break path.split_off(at);
            }
            path.push(here);
            here = needs[here]
                .iter()
                .find(|need| open[**need] > 0)
                .copied()
                .unwrap_or(here);
        };
        let ids: Vec<String> = cycle.iter().map(|index| blocks[*index].0.id()).collect();
        diagnostics.error(
            blocks[cycle[0]].0.header(),
            format!("cycle detected: {}", ids.join(", ")),
        );
    }
    order.extend(rest);
    order
}
