//! Reads YAML into a tree with positions. Scalars stay text, because their type depends on the setting.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use serde_saphyr::granit_parser::{Event, Marker, Parser, ScalarStyle};

use crate::findings::{Findings, Level};

/// The maximum nesting of lists and mappings. Stages in ten nested `match` stages need 35 levels.
const DEPTH_MAX: usize = 64;
/// The maximum size of a document with its aliases expanded: about 300,000 static targets.
pub(crate) const WEIGHT_MAX: usize = 16 << 20;
/// The weight of a node without its text.
const NODE_WEIGHT: usize = 32;

/// A position in a file. The original is file 0. Lines count from 1, columns from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) file: usize,
    pub(crate) line: usize,
    pub(crate) column: usize,
}

impl Place {
    /// The position of messages about the whole file.
    pub(crate) const START: Place = Place {
        file: 0,
        line: 1,
        column: 0,
    };

    fn of(file: usize, marker: &Marker) -> Place {
        Place {
            file,
            line: marker.line(),
            column: marker.col(),
        }
    }
}

/// A value. In a mapping, it has the position of its key.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) place: Place,
    pub(crate) content: Rc<Content>,
    /// The approximate bytes of the value with its aliases expanded.
    pub(crate) weight: usize,
    depth: usize,
}

pub(crate) enum Content {
    Null,
    Text(String),
    List(Vec<Node>),
    Mapping(Vec<(String, Node)>),
}

/// A list or mapping whose end has not been read yet. Keys and values alternate in a mapping.
struct Open {
    place: Place,
    anchor: usize,
    children: Vec<Node>,
}

/// The reason why a text is no usable YAML.
struct Fault(Place, String);

/// Returns the first document. Prometheus and Promtail ignore further ones.
pub(crate) fn parse(text: &str, file: usize, findings: &Findings) -> Option<Node> {
    match first_document(text, file, findings) {
        Ok(root) => Some(root),
        Err(Fault(place, message)) => {
            let message = format!("cannot read the YAML: {message}");
            findings.add(Level::Fatal, place, &message, "");
            None
        }
    }
}

fn first_document(text: &str, file: usize, findings: &Findings) -> Result<Node, Fault> {
    let mut parser = Parser::new_from_str(text);
    let (mut open, mut anchors) = (Vec::<Open>::new(), BTreeMap::<usize, Node>::new());
    let mut weight = 0;
    while let Some(event) = parser.next_event() {
        let (event, span) =
            event.map_err(|error| Fault(Place::of(file, error.marker()), error.info()))?;
        let place = Place::of(file, &span.start);
        weight += NODE_WEIGHT;
        let (node, anchor) = match event {
            Event::Scalar {
                value: text,
                style,
                anchor_id: anchor,
                ..
            } => {
                weight += text.len();
                (scalar(&text, style, place), anchor)
            }
            Event::Alias {
                anchor_id: anchor, ..
            } => {
                let circular = || Fault(place, "an alias is inside its own anchor".to_owned());
                let node = anchors.get(&anchor).ok_or_else(circular)?.clone();
                weight += node.weight;
                (Node { place, ..node }, 0)
            }
            Event::SequenceStart {
                anchor_id: anchor, ..
            }
            | Event::MappingStart {
                anchor_id: anchor, ..
            } => {
                open.push(Open {
                    place,
                    anchor,
                    children: Vec::new(),
                });
                continue;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let ended = open.pop().expect("the parser ends only what it has begun");
                let anchor = ended.anchor;
                (ended.close(&event)?, anchor)
            }
            _ => continue,
        };
        if weight > WEIGHT_MAX || node.depth > DEPTH_MAX {
            let limits = format!("{} MiB and {DEPTH_MAX} levels", WEIGHT_MAX >> 20);
            let message = format!("with its aliases expanded, it exceeds the limits of {limits}");
            return Err(Fault(place, message));
        }
        if anchor != 0 {
            anchors.insert(anchor, node.clone());
        }
        let Some(parent) = open.last_mut() else {
            warn_of_next_document(parser, file, findings);
            return Ok(node);
        };
        parent.children.push(node);
    }
    Ok(Node {
        place: Place {
            file,
            ..Place::START
        },
        content: Rc::new(Content::Null),
        weight: NODE_WEIGHT,
        depth: 0,
    })
}

fn warn_of_next_document<'a>(
    rest: impl Iterator<Item = serde_saphyr::granit_parser::ParseResult<'a>>,
    file: usize,
    findings: &Findings,
) {
    for (event, span) in rest.map_while(Result::ok) {
        if matches!(
            event,
            Event::MappingStart { .. } | Event::SequenceStart { .. }
        ) {
            let message = "only the first document of the file is read, as by the old program";
            findings.add(Level::Warning, Place::of(file, &span.start), message, "");
            return;
        }
    }
}

fn scalar(text: &str, style: ScalarStyle, place: Place) -> Node {
    let is_null = matches!(style, ScalarStyle::Plain { .. })
        && matches!(text, "" | "~" | "null" | "Null" | "NULL");
    let content = if is_null {
        Content::Null
    } else {
        Content::Text(text.to_owned())
    };
    Node {
        place,
        content: Rc::new(content),
        weight: NODE_WEIGHT + text.len(),
        depth: 0,
    }
}

impl Open {
    fn close(self, end: &Event<'_>) -> Result<Node, Fault> {
        let weight: usize = self.children.iter().map(|child| child.weight).sum();
        let depth = self.children.iter().map(|child| child.depth).max();
        let content = match end {
            Event::MappingEnd { .. } => Content::Mapping(entries(&self.children)?),
            _ => Content::List(self.children),
        };
        Ok(Node {
            place: self.place,
            content: Rc::new(content),
            weight: NODE_WEIGHT + weight,
            depth: depth.unwrap_or(0) + 1,
        })
    }
}

/// Pairs keys with values. The entries of merged mappings (`<<`) follow, unless their key is taken.
fn entries(children: &[Node]) -> Result<Vec<(String, Node)>, Fault> {
    let (mut entries, mut keys, mut merged) = (Vec::new(), BTreeSet::new(), Vec::new());
    for [key, value] in children.as_chunks::<2>().0 {
        let place = key.place;
        let Content::Text(key) = &*key.content else {
            let message = "a key must be text; fill in templates such as {{ name }} first";
            return Err(Fault(place, message.to_owned()));
        };
        match &*value.content {
            Content::List(mappings) if key == "<<" => merged.extend(mappings),
            _ if key == "<<" => merged.push(value),
            _ if keys.insert(key) => {
                let value = value.clone();
                entries.push((key.clone(), Node { place, ..value }));
            }
            _ => return Err(Fault(place, format!("the key {key:?} is repeated"))),
        }
    }
    for mapping in merged {
        let Content::Mapping(more) = &*mapping.content else {
            let message = "only mappings can be merged with <<";
            return Err(Fault(mapping.place, message.to_owned()));
        };
        entries.extend(more.iter().filter(|(key, _)| keys.insert(key)).cloned());
    }
    Ok(entries)
}
