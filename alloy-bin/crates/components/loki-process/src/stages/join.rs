//! Joins several lines into one: `stage.multiline`, and the parts of `stage.cri`. Only lines of the
//! same batch are joined. If later lines may continue the last ones, the source offers those again,
//! together with the later ones. A block that has reached `max_lines` is complete, and its first line
//! is carried to the next batch.

use std::collections::HashSet;
use std::collections::hash_map::{Entry, HashMap};
use std::time::Duration;

use bytes::{Bytes, BytesMut};

use super::carried::{Earlier, Updates};
use super::cri::{self, Cri};
use super::line::{Line, text};
use super::searches::Tally;
use alloy_component::log_source::Question;
use alloy_go_compat::regex::go_regex;

/// The arguments of `stage.multiline`.
#[derive(Debug, Clone)]
pub struct Multiline {
    firstline: regex::Regex,
    max_lines: usize,
    /// The maximum time to wait for more lines.
    pub(super) max_wait: Duration,
    trim_newlines: bool,
}

impl Multiline {
    /// Compiles the expression. The error is human-readable.
    pub fn new(
        firstline: &str,
        max_lines: usize,
        max_wait: Duration,
        trim_newlines: bool,
    ) -> Result<Self, String> {
        Ok(Multiline {
            firstline: go_regex(firstline)?,
            max_lines,
            max_wait,
            trim_newlines,
        })
    }
}

/// The most streams of a batch in which `stage.multiline` joins lines. The lines of further streams pass as they are.
const STREAMS_MAX: usize = 10_000;

/// The lines after `max_lines` have the time of their block's first line, unless they are this much later. Otherwise
/// the time of a stream without further first lines would stand still.
const HEAD_TIME_NS: i64 = 60_000_000_000;

/// The unfinished blocks of one stage.
pub(super) struct Blocks<'p> {
    /// The blocks by the address of their stream's labels.
    open: HashMap<usize, Block<'p>>,
    /// The streams that had no block before this batch.
    headless: HashSet<usize>,
    earlier: Earlier<'p>,
    question: Question,
}

pub(super) struct Block<'p> {
    /// The line whose time, labels and values the joined line gets.
    head: Line<'p>,
    /// The first entry of the lines in `parts`; `to` is the last one.
    from: usize,
    to: usize,
    parts: Vec<Bytes>,
    /// The length of all parts.
    bytes: usize,
    /// True if the block may have begun before an excerpt, so that its length is not known.
    is_cut_off: bool,
}

impl<'p> Blocks<'p> {
    pub(super) fn new(earlier: Earlier<'p>, question: Question) -> Self {
        Blocks {
            open: HashMap::new(),
            headless: HashSet::new(),
            earlier,
            question,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns the entry that answers the question, if a line is unfinished.
    pub(super) fn earliest(&self) -> Option<usize> {
        self.open
            .values()
            .filter(|block| !block.parts.is_empty())
            .map(|block| match self.question {
                Question::FirstLine | Question::FirstLineOfExcerpt => block.from,
                Question::LastLine => block.to,
            })
            .min()
    }

    /// Adds the first lines of the blocks that have just reached `max_lines` to the state for the next batch. Any other
    /// block ends with the batch.
    pub(super) fn carry(&self, updates: &mut Updates) {
        for block in self.open.values() {
            let head = block.parts.is_empty().then(|| block.head.detached());
            updates
                .heads
                .push((self.earlier.place(&block.head.labels), head));
        }
    }

    /// Opens the block that began before the batch, if there is one for the stream of this line.
    fn resume(&mut self, line: &Line<'p>) {
        let stream = line.labels.address();
        if self.open.contains_key(&stream) || self.headless.contains(&stream) {
            return;
        }
        if self.question == Question::FirstLineOfExcerpt {
            let mut block = Block::new(line.clone());
            (block.from, block.is_cut_off) = (0, true);
            self.open.insert(stream, block);
        } else if let Some(mut head) = self.earlier.head(&line.labels) {
            // Equal labels have to be one allocation within a batch.
            head.labels = line.labels.clone();
            self.open.insert(stream, Block::new(head));
        } else {
            self.headless.insert(stream);
        }
    }

    /// Finishes all blocks and returns their lines, oldest first.
    pub(super) fn finish(&mut self, separator: &str) -> Vec<Line<'p>> {
        let mut blocks: Vec<Block<'p>> = std::mem::take(&mut self.open).into_values().collect();
        blocks.sort_by_key(|block| block.from);
        blocks
            .into_iter()
            .filter_map(|mut block| block.take(separator))
            .collect()
    }

    /// Adds a line to a multiline block. Returns the lines that can continue to the next stage.
    pub(super) fn push_multiline(
        &mut self,
        stage: &Multiline,
        line: Line<'p>,
        mut tally: Tally<'_>,
    ) -> [Option<Line<'p>>; 2] {
        let is_first = tally.count(stage.firstline.is_match(&text(&line.text)));
        let has_room = self.open.len() < STREAMS_MAX;
        if !is_first && has_room {
            self.resume(&line);
        }
        let part = if stage.trim_newlines {
            trim(&line.text)
        } else {
            line.text.clone()
        };
        let (block, earlier) = match self.open.entry(line.labels.address()) {
            Entry::Vacant(place) if is_first && has_room => (place.insert(Block::new(line)), None),
            // There is no block to which the line could belong.
            Entry::Vacant(_) => return [Some(line), None],
            Entry::Occupied(place) => {
                let block = place.into_mut();
                let earlier = if is_first { block.take(LINE_END) } else { None };
                block.is_cut_off &= !is_first;
                if block.parts.is_empty() && !block.is_cut_off {
                    block.from = line.from;
                    if line.timestamp_ns.saturating_sub(block.head.timestamp_ns) > HEAD_TIME_NS {
                        block.head.timestamp_ns = line.timestamp_ns;
                    }
                }
                block.to = line.to;
                if is_first {
                    block.head = line;
                }
                (block, earlier)
            }
        };
        block.push(part);
        let full = if block.parts.len() == stage.max_lines && !block.is_cut_off {
            block.take(LINE_END)
        } else {
            None
        };
        [earlier, full]
    }

    /// Adds a line whose CRI fields were removed. Returns the lines that can continue to the next
    /// stage.
    pub(super) fn push_cri(
        &mut self,
        stage: &Cri,
        mut line: Line<'p>,
        is_partial: bool,
    ) -> Vec<Line<'p>> {
        let stream = line.labels.address();
        if !is_partial {
            if let Some(mut block) = self.open.remove(&stream) {
                block.push(line.text.clone());
                line.text = cri::cut(join(&block.parts, ""), stage.max_bytes);
                line.from = block.from;
            }
            return vec![line];
        }
        let finished = if self.open.len() >= stage.max_partial_lines {
            self.finish("")
        } else {
            Vec::new()
        };
        match self.open.entry(stream) {
            Entry::Occupied(place) => {
                let block = place.into_mut();
                block.to = line.to;
                if stage.max_bytes.is_none_or(|max| block.bytes < max) {
                    block.push(line.text.clone());
                }
                block.head = line;
            }
            Entry::Vacant(place) => {
                let part = cri::cut(line.text.clone(), stage.max_bytes);
                place.insert(Block::new(line)).push(part);
            }
        }
        finished
    }
}

/// The separator between the lines of a block.
pub(super) const LINE_END: &str = "\n";

impl<'p> Block<'p> {
    fn new(head: Line<'p>) -> Self {
        Block {
            from: head.from,
            to: head.to,
            head,
            parts: Vec::new(),
            bytes: 0,
            is_cut_off: false,
        }
    }

    fn push(&mut self, part: Bytes) {
        self.bytes += part.len();
        self.parts.push(part);
    }

    fn take(&mut self, separator: &str) -> Option<Line<'p>> {
        if self.parts.is_empty() {
            return None;
        }
        self.bytes = 0;
        let text = join(&std::mem::take(&mut self.parts), separator);
        Some(Line {
            text,
            from: self.from,
            to: self.to,
            ..self.head.clone()
        })
    }
}

fn join(parts: &[Bytes], separator: &str) -> Bytes {
    if let [only] = parts {
        return only.clone();
    }
    let length: usize = parts.iter().map(|part| part.len() + separator.len()).sum();
    let mut joined = BytesMut::with_capacity(length);
    for part in parts {
        // As in Promtail, there is no separator while all lines before it are empty.
        if !joined.is_empty() {
            joined.extend_from_slice(separator.as_bytes());
        }
        joined.extend_from_slice(part);
    }
    joined.freeze()
}

fn trim(line: &Bytes) -> Bytes {
    let end = line
        .iter()
        .rposition(|byte| !matches!(byte, b'\r' | b'\n'))
        .map_or(0, |last| last + 1);
    line.slice(..end)
}

#[cfg(test)]
mod tests {
    use super::super::{Pipeline, Stage};
    use super::*;
    use alloy_formats::telemetry::{Labels, LogBatch, LogEntry, LogStream};

    #[test]
    fn lines_of_streams_beyond_the_limit_pass_as_they_are() {
        let stage = Multiline::new("^a", 128, Duration::from_secs(3), true).unwrap();
        let stream = |number: usize| LogStream {
            labels: Labels::new([("number", number.to_string())]),
            entries: vec![LogEntry::new(1, "a"), LogEntry::new(2, "b")],
        };
        let batch = LogBatch {
            streams: (0..STREAMS_MAX + 5).map(stream).collect(),
            ..LogBatch::default()
        };
        let outcome = Pipeline::new(vec![Stage::Multiline(stage)]).process(&batch);
        assert_eq!(outcome.batch.len(), STREAMS_MAX + 10);
    }
}
