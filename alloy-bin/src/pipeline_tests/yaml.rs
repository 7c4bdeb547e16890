//! YAML as a tree with positions. Scalars stay text, so that the label values `no` and `1.10` are what the user wrote.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use alloy_config::did_you_mean;
use serde_saphyr::granit_parser::{Event, Parser, ScalarStyle};

const DEPTH_MAX: usize = 64;
/// The maximum size of a document in which aliases count as often as they are used.
const BYTES_MAX: usize = 64 << 20;
/// The size that a node counts for beside its text.
const NODE_BYTES: usize = 32;

/// An error, which begins with `LINE:COLUMN: `.
pub(super) type Error = String;

/// A value with its position. Clones share the content.
#[derive(Clone)]
pub(super) struct Node {
    /// The line, from 1.
    pub(super) line: usize,
    /// The number of characters before the value in its line.
    pub(super) column: usize,
    pub(super) content: Rc<Content>,
    bytes: usize,
}

pub(super) enum Content {
    /// A scalar without quotes, which may stand for a number or for nothing.
    Plain(String),
    /// A scalar in quotes.
    Quoted(String),
    /// A scalar after `|`.
    Block(String),
    List(Vec<Node>),
    Map(Vec<(Node, Node)>),
}

/// A map whose keys have been checked.
pub(super) struct Fields<'a> {
    map: &'a Node,
    pairs: &'a [(Node, Node)],
}

/// Reads a text with one document.
pub(super) fn parse(text: &str) -> Result<Node, Error> {
    // The collections that have begun, each with its anchor and its elements so far.
    let mut open: Vec<(Node, usize, Vec<Node>)> = Vec::new();
    let mut anchors = BTreeMap::<usize, Node>::new();
    let mut root = None;
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| {
            let (line, column) = (error.marker().line(), error.marker().col() + 1);
            format!("{line}:{column}: this is not YAML: {}", error.info())
        })?;
        let here = |content| Node {
            line: span.start.line(),
            column: span.start.col(),
            content: Rc::new(content),
            bytes: NODE_BYTES,
        };
        let nothing = here(Content::List(Vec::new()));
        let (node, anchor) = match &event {
            Event::Scalar {
                value: text,
                style,
                anchor_id: anchor,
                ..
            } => {
                let content = match style {
                    ScalarStyle::Plain { .. } => Content::Plain(text.to_string()),
                    ScalarStyle::Literal { .. } => Content::Block(text.to_string()),
                    _ => Content::Quoted(text.to_string()),
                };
                let bytes = NODE_BYTES + text.len();
                (
                    Node {
                        bytes,
                        ..here(content)
                    },
                    *anchor,
                )
            }
            Event::Alias {
                anchor_id: anchor, ..
            } => match anchors.get(anchor) {
                Some(node) => (node.clone(), 0),
                None => return Err(nothing.error("an alias cannot stand inside its anchor")),
            },
            Event::SequenceStart {
                anchor_id: anchor, ..
            }
            | Event::MappingStart {
                anchor_id: anchor, ..
            } => {
                if open.len() == DEPTH_MAX {
                    return Err(nothing.error(format!("more than {DEPTH_MAX} levels")));
                }
                open.push((nothing, *anchor, Vec::new()));
                continue;
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let (mut node, anchor, elements) = open.pop().expect("an end has a beginning");
                node.bytes += elements.iter().map(|element| element.bytes).sum::<usize>();
                node.content = Rc::new(match event {
                    Event::MappingEnd { .. } => Content::Map(pairs(&elements)?),
                    _ => Content::List(elements),
                });
                (node, anchor)
            }
            _ => continue,
        };
        if node.bytes > BYTES_MAX {
            return Err(node.error(format!("this has more than {} MiB", BYTES_MAX >> 20)));
        }
        if anchor != 0 {
            anchors.insert(anchor, node.clone());
        }
        match open.last_mut() {
            Some((_, _, elements)) => elements.push(node),
            None if node.is_null() => {}
            None if root.is_some() => return Err(node.error("a test file has one document")),
            None => root = Some(node),
        }
    }
    root.ok_or_else(|| "1:1: the file is empty".to_owned())
}

fn pairs(elements: &[Node]) -> Result<Vec<(Node, Node)>, Error> {
    let mut keys = BTreeSet::new();
    let mut pairs = Vec::new();
    for [key, value] in elements.as_chunks::<2>().0 {
        let name = key.text()?;
        if !keys.insert(name) {
            return Err(key.error(format!("{name:?} may only be set once")));
        }
        pairs.push((key.clone(), value.clone()));
    }
    Ok(pairs)
}

impl Node {
    pub(super) fn error(&self, message: impl AsRef<str>) -> Error {
        format!("{}:{}: {}", self.line, self.column + 1, message.as_ref())
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(&*self.content, Content::Plain(text) if text.is_empty() || text == "~")
    }

    /// Returns the text of a scalar. A missing value is the empty text.
    pub(super) fn text(&self) -> Result<&str, Error> {
        match &*self.content {
            _ if self.is_null() => Ok(""),
            Content::Plain(text) | Content::Quoted(text) | Content::Block(text) => Ok(text),
            Content::List(_) | Content::Map(_) => {
                Err(self.error("expected text; put it into quotes, or below `|`"))
            }
        }
    }

    /// Returns the elements of a list. A missing value is the empty list, and a map is a list of one.
    pub(super) fn list(&self) -> Result<&[Node], Error> {
        match &*self.content {
            _ if self.is_null() => Ok(&[]),
            Content::List(elements) => Ok(elements),
            Content::Map(_) => Ok(std::slice::from_ref(self)),
            _ => Err(self.error("expected a list")),
        }
    }

    /// Returns the keys and values of a map. A missing value is the empty map.
    pub(super) fn pairs(&self) -> Result<&[(Node, Node)], Error> {
        match &*self.content {
            _ if self.is_null() => Ok(&[]),
            Content::Map(pairs) => Ok(pairs),
            _ => Err(self.error("expected keys with values, such as `name: value`")),
        }
    }

    /// Returns a map of texts.
    pub(super) fn texts(&self) -> Result<BTreeMap<String, String>, Error> {
        let mut texts = BTreeMap::new();
        for (key, value) in self.pairs()? {
            let name = key.text()?;
            if name.contains('=') && value.is_null() {
                return Err(key.error("expected `name: value`, not `name=value`"));
            }
            texts.insert(name.to_owned(), value.text()?.to_owned());
        }
        Ok(texts)
    }

    /// Returns a map that has no other keys than these.
    pub(super) fn fields(&self, known: &[&str]) -> Result<Fields<'_>, Error> {
        let pairs = self.pairs()?;
        for (key, _) in pairs {
            let name = key.text()?;
            if !known.contains(&name) {
                let hint = did_you_mean(&name.to_lowercase(), known.iter().copied());
                let hint = hint.unwrap_or_else(|| format!("the keys are {}", known.join(", ")));
                return Err(key.error(format!("unknown key {name:?}; {hint}")));
            }
        }
        Ok(Fields { map: self, pairs })
    }
}

impl<'a> Fields<'a> {
    pub(super) fn get(&self, name: &str) -> Option<&'a Node> {
        self.pair(name).map(|(_, value)| value)
    }

    /// Returns a value that must be there, and must not be empty.
    pub(super) fn required(&self, name: &str) -> Result<&'a Node, Error> {
        let value = self.get(name).filter(|value| !value.is_null());
        value.ok_or_else(|| self.map.error(format!("`{name}` is missing")))
    }

    /// Returns a map of texts that may be left out.
    pub(super) fn texts(&self, name: &str) -> Result<BTreeMap<String, String>, Error> {
        self.get(name).map_or(Ok(BTreeMap::new()), Node::texts)
    }

    /// Returns the key and the value of the only one of these names.
    pub(super) fn one_of(&self, names: &[&str]) -> Result<&'a (Node, Node), Error> {
        let mut given = names.iter().filter_map(|name| self.pair(name));
        match (given.next(), given.next()) {
            (Some(only), None) => Ok(only),
            _ => Err(self
                .map
                .error(format!("expected exactly one of {}", names.join(", ")))),
        }
    }

    /// Refuses keys that mean nothing beside the key `other`.
    pub(super) fn refuse(&self, names: &[&str], other: &str) -> Result<(), Error> {
        match names.iter().find_map(|name| self.pair(name)) {
            Some((key, _)) => {
                Err(key.error(format!("`{}` does not go with `{other}`", key.text()?)))
            }
            None => Ok(()),
        }
    }

    fn pair(&self, name: &str) -> Option<&'a (Node, Node)> {
        self.pairs.iter().find(|(key, _)| key.text() == Ok(name))
    }
}
