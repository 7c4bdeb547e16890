//! The source texts and positions in them. A configuration may be a folder of files, so a position
//! carries the id of its text.

use std::sync::Arc;

/// The id of a text in [`Sources`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SourceId(u32);

/// A range of bytes in one source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Span {
    /// The source text that contains the range.
    pub source: SourceId,
    /// The position of the first byte.
    pub start: usize,
    /// The position after the last byte.
    pub end: usize,
}

impl Span {
    /// Returns the span from the start of this one to the end of `last`, which must be in the same
    /// source.
    pub fn to(self, last: Span) -> Span {
        Span {
            end: last.end.max(self.start),
            ..self
        }
    }

    /// Returns the empty span after this one.
    pub fn behind(self) -> Span {
        Span {
            start: self.end,
            ..self
        }
    }
}

/// A human-readable position: lines and columns count from 1, columns in characters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    /// The name under which the text was added.
    pub file: String,
    /// The line, from 1.
    pub line: usize,
    /// The column in characters, from 1; a tab is one character.
    pub column: usize,
}

impl std::fmt::Display for Location {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}:{}", self.file, self.line, self.column)
    }
}

/// All texts of one configuration. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    sources: Vec<Arc<Source>>,
}

#[derive(Debug)]
struct Source {
    name: String,
    text: Arc<str>,
    line_starts: Vec<usize>,
    /// True if messages may show the text as it is.
    is_harmless: bool,
}

impl Sources {
    /// Returns the ids of all texts.
    pub fn ids(&self) -> impl Iterator<Item = SourceId> + use<> {
        (0..self.sources.len() as u32).map(SourceId)
    }

    /// Adds a text under the name that messages will show.
    pub fn add(&mut self, name: impl Into<String>, text: impl Into<String>) -> SourceId {
        self.add_shared(name, text.into().into())
    }

    /// Adds a text that others use, too, without copying it.
    pub fn add_shared(&mut self, name: impl Into<String>, text: Arc<str>) -> SourceId {
        self.push(name.into(), text, false)
    }

    /// Adds a text in another language, in which the caller has hidden all values. Messages show it as it is.
    pub fn add_harmless(&mut self, name: String, text: String) -> SourceId {
        self.push(name, text.into(), true)
    }

    pub(super) fn is_harmless(&self, id: SourceId) -> bool {
        self.source(id).is_harmless
    }

    fn push(&mut self, name: String, text: Arc<str>, is_harmless: bool) -> SourceId {
        let line_starts = std::iter::once(0)
            .chain(text.match_indices('\n').map(|(at, _)| at + 1))
            .collect();
        let id = SourceId(u32::try_from(self.sources.len()).expect("fewer sources than 2^32"));
        self.sources.push(Arc::new(Source {
            name,
            text,
            line_starts,
            is_harmless,
        }));
        id
    }

    /// Returns the whole text of a source.
    pub fn text(&self, id: SourceId) -> &str {
        &self.source(id).text
    }

    /// Returns the location of the beginning of a span.
    pub fn location(&self, span: Span) -> Location {
        let source = self.source(span.source);
        let line = self.line_of(span.source, span.start);
        let before = &source.text[source.line_starts[line]..floor(&source.text, span.start)];
        Location {
            file: source.name.clone(),
            line: line + 1,
            column: before.chars().count() + 1,
        }
    }

    /// Returns the index of the line, from 0, that contains a byte.
    pub(super) fn line_of(&self, id: SourceId, at: usize) -> usize {
        self.source(id)
            .line_starts
            .partition_point(|start| *start <= at)
            .saturating_sub(1)
    }

    /// Returns the position of a line's first byte, and its text without the line end. Returns
    /// `None` after the end of the text.
    pub(super) fn line(&self, id: SourceId, line: usize) -> Option<(usize, &str)> {
        let source = self.source(id);
        let start = *source.line_starts.get(line)?;
        let end = source
            .line_starts
            .get(line + 1)
            .copied()
            .unwrap_or(source.text.len());
        Some((
            start,
            source.text[start..end].trim_end_matches(['\n', '\r']),
        ))
    }

    /// Returns all sources with their names.
    pub(super) fn all(&self) -> impl Iterator<Item = (&str, SourceId)> {
        (0..)
            .zip(&self.sources)
            .map(|(index, source)| (source.name.as_str(), SourceId(index)))
    }

    fn source(&self, id: SourceId) -> &Source {
        &self.sources[id.0 as usize]
    }
}

/// Returns the nearest character boundary at or before `at`.
fn floor(text: &str, at: usize) -> usize {
    text.floor_char_boundary(at.min(text.len()))
}
