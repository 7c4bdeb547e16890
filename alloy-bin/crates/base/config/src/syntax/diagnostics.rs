//! Messages that point at a position in the configuration, and their output:
//!
//! ```text
//! Error: main.alloy:2:2: unrecognized attribute name "urll"
//!
//! 1 | endpoint {
//! 2 |     urll = "****************"
//!   |     ^^^^
//!   = did you mean "url"?
//! 3 | }
//! ```

use super::hiding::Hidden;
use super::source::{SourceId, Sources, Span};
use std::collections::BTreeMap;

/// The severity of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// The configuration cannot be used.
    Error,
    /// The configuration is used, but somebody should check this.
    Warning,
}

/// One message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    /// The severity of the message.
    pub severity: Severity,
    /// The span at which the message points.
    pub span: Span,
    /// A description of the problem, in one line.
    pub message: String,
    /// A way to solve the problem, in one line.
    pub hint: Option<String>,
}

impl Diagnostic {
    /// Creates an error without a hint.
    pub fn error(span: Span, message: impl Into<String>) -> Diagnostic {
        Diagnostic {
            severity: Severity::Error,
            span,
            message: message.into(),
            hint: None,
        }
    }

    /// Creates a warning without a hint.
    pub fn warning(span: Span, message: impl Into<String>) -> Diagnostic {
        Diagnostic {
            severity: Severity::Warning,
            ..Diagnostic::error(span, message)
        }
    }

    /// Returns the message with a hint, if there is one.
    pub fn with_hint(self, hint: Option<String>) -> Diagnostic {
        Diagnostic { hint, ..self }
    }
}

/// All messages in the order in which they were found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diagnostics {
    list: Vec<Diagnostic>,
}

impl Diagnostics {
    /// Adds one message.
    pub fn push(&mut self, diagnostic: Diagnostic) {
        self.list.push(diagnostic);
    }

    /// Adds an error without a hint.
    pub fn error(&mut self, span: Span, message: impl Into<String>) {
        self.push(Diagnostic::error(span, message));
    }

    /// Adds all messages of another collection.
    pub fn extend(&mut self, other: Diagnostics) {
        self.list.extend(other.list);
    }

    /// Returns true if fewer messages were found than are shown. Otherwise there is no need to
    /// create hints, which compare names with all others and take time.
    pub fn has_room(&self) -> bool {
        self.list.len() < SHOWN_MAX
    }

    /// Returns true if there are no messages.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Returns true if the configuration cannot be used.
    pub fn has_errors(&self) -> bool {
        self.list
            .iter()
            .any(|diagnostic| diagnostic.severity == Severity::Error)
    }

    /// Returns the errors alone, or `Ok` if there are only warnings.
    pub fn into_result(self) -> Result<(), Diagnostics> {
        let errors = self.errors();
        if errors.is_empty() {
            Ok(())
        } else {
            Err(errors)
        }
    }

    /// Returns the errors without the warnings.
    pub fn errors(&self) -> Diagnostics {
        let is_error = |diagnostic: &&Diagnostic| diagnostic.severity == Severity::Error;
        Diagnostics {
            list: self.iter().filter(is_error).cloned().collect(),
        }
    }

    /// Removes and returns all messages after the first `length` ones.
    pub fn split_off(&mut self, length: usize) -> Diagnostics {
        Diagnostics {
            list: self.list.split_off(length),
        }
    }

    /// Returns the messages in the order in which they were found.
    pub fn iter(&self) -> impl Iterator<Item = &Diagnostic> {
        self.list.iter()
    }

    /// Keeps only the first message of every line, because the others are mostly consequences of
    /// it.
    pub(super) fn keep_first_of_each_line(&mut self, sources: &Sources) {
        self.list.sort_by_key(|diagnostic| diagnostic.span.start);
        self.list.dedup_by_key(|diagnostic| {
            sources.line_of(diagnostic.span.source, diagnostic.span.start)
        });
    }

    /// Returns the messages without words that may be secrets, for output in another form than [`Diagnostics::render`].
    pub fn shown(&self, sources: &Sources) -> Diagnostics {
        let mut texts: BTreeMap<SourceId, Hidden<'_>> = BTreeMap::new();
        let shown = |diagnostic: &Diagnostic| {
            let source = diagnostic.span.source;
            let text = texts.entry(source);
            text.or_insert_with(|| Hidden::new(sources, source))
                .message(diagnostic)
        };
        Diagnostics {
            list: self.iter().map(shown).collect(),
        }
    }

    /// Returns the human-readable text of all messages, ordered by position. It ends with a line
    /// end, unless there are no messages. Comments, and literals and words that are not known to
    /// be harmless, are shown as stars.
    pub fn render(&self, sources: &Sources) -> String {
        // If there are too many messages, warnings are left out first.
        let mut sorted: Vec<&Diagnostic> = self.list.iter().collect();
        sorted
            .sort_by_key(|diagnostic| (diagnostic.severity == Severity::Warning, diagnostic.span));
        let mut first: Vec<&Diagnostic> = sorted.iter().copied().take(SHOWN_MAX).collect();
        first.sort_by_key(|diagnostic| diagnostic.span);
        let mut shown: BTreeMap<SourceId, Hidden<'_>> = BTreeMap::new();
        let mut texts = Vec::new();
        for diagnostic in first {
            let source = diagnostic.span.source;
            let text = shown
                .entry(source)
                .or_insert_with(|| Hidden::new(sources, source));
            let lines = text.for_message(diagnostic);
            texts.push(render_one(&text.message(diagnostic), sources, &lines));
        }
        if sorted.len() > SHOWN_MAX {
            texts.push(format!("... and {} more\n", sorted.len() - SHOWN_MAX));
        }
        texts.join("\n")
    }
}

impl From<Diagnostic> for Diagnostics {
    fn from(diagnostic: Diagnostic) -> Self {
        Diagnostics {
            list: vec![diagnostic],
        }
    }
}

impl IntoIterator for Diagnostics {
    type Item = Diagnostic;
    type IntoIter = std::vec::IntoIter<Diagnostic>;
    fn into_iter(self) -> Self::IntoIter {
        self.list.into_iter()
    }
}

/// The maximum number of messages in the output. Nobody reads more; this is about two hundred
/// lines.
const SHOWN_MAX: usize = 40;

/// The maximum number of lines of a span that is shown as a whole. Of a longer span only the first
/// and last two lines are shown.
const SPAN_LINES_MAX: usize = 6;

const TAB: &str = "    ";

/// The maximum width of a line in the output. Of a longer line only the part around the span is
/// shown, because a whole file may be one line.
const COLUMNS_MAX: usize = 240;

/// Returns the text of one message. `text` is the source text with secrets hidden; lines and bytes
/// have the same positions as in the source.
fn render_one(diagnostic: &Diagnostic, sources: &Sources, text: &str) -> String {
    let Diagnostic {
        severity,
        span,
        message,
        hint,
    } = diagnostic;
    let mut out = format!("{severity:?}: {}: {message}\n\n", sources.location(*span));

    let first = sources.line_of(span.source, span.start);
    let last = sources.line_of(span.source, span.end.saturating_sub(1).max(span.start));
    // One line before and one after the span are shown. The empty line after the final line end
    // does not count.
    let from = first.saturating_sub(1);
    let to = (last + 1).min(last_visible_line(span, sources).max(last));
    let digits = (to + 1).to_string().len();
    let art = if first == last { "" } else { "  " };

    // All lines are cut at the same column, so that the carets stay below their text.
    let cut = sources.line(span.source, first).map_or(0, |(start, line)| {
        let column = width(line, span.start - start);
        if column > COLUMNS_MAX / 2 && width(line, line.len()) > COLUMNS_MAX {
            column - COLUMNS_MAX / 4
        } else {
            0
        }
    });
    for number in from..=to {
        let Some((start, line)) = sources.line(span.source, number) else {
            break;
        };
        if last - first >= SPAN_LINES_MAX && number == first + 2 {
            out += &format!("{:digits$} | | ...\n", "");
        }
        if last - first >= SPAN_LINES_MAX && number > first + 1 && number + 1 < last {
            continue;
        }
        let bar = if first < number && number <= last {
            "| "
        } else {
            art
        };
        let visible = text[start..start + line.len()].replace('\t', TAB);
        let visible: String = visible.chars().skip(cut).take(COLUMNS_MAX).collect();
        out += &format!("{:>digits$} | {bar}{visible}\n", number + 1);
        let column = |bytes: usize| width(line, bytes).saturating_sub(cut).min(COLUMNS_MAX);
        if number == first {
            let column_first = column(span.start - start);
            if first == last {
                let length = column(span.end.saturating_sub(start))
                    .saturating_sub(column_first)
                    .max(1);
                out += &format!(
                    "{:digits$} | {:column_first$}{}\n",
                    "",
                    "",
                    "^".repeat(length)
                );
            } else {
                out += &format!("{:digits$} |  _{}^\n", "", "_".repeat(column_first));
            }
        }
        if number == last {
            if first != last {
                let column = column(span.end.saturating_sub(start + 1));
                out += &format!("{:digits$} | |_{}^\n", "", "_".repeat(column));
            }
            if let Some(hint) = hint {
                out += &format!("{:digits$} = {hint}\n", "");
            }
        }
    }
    out
}

fn last_visible_line(span: &Span, sources: &Sources) -> usize {
    let text = sources.text(span.source);
    sources.line_of(span.source, text.trim_end_matches(['\n', '\r']).len())
}

/// Returns the width of the first `bytes` bytes of a line on the screen.
fn width(line: &str, bytes: usize) -> usize {
    let bytes = line.floor_char_boundary(bytes.min(line.len()));
    line[..bytes]
        .chars()
        .map(|c| if c == '\t' { TAB.len() } else { 1 })
        .sum()
}
