//! Parser for Prometheus text 0.0.4 and OpenMetrics text 1.0. It returns series that borrow from
//! the page.
//!
//! Specifications: <https://prometheus.io/docs/instrumenting/exposition_formats/> and
//! <https://prometheus.io/docs/specs/om/open_metrics_spec/>. One scanner reads both formats: names
//! and values are slices of the page, and only strings with escapes are copied.
//!
//! The parser is as tolerant and as strict as Prometheus. In Prometheus text, blanks between tokens
//! are allowed, commas between labels may be missing, and comments may have any encoding. In
//! OpenMetrics, some tokens are separated by exactly one space and others by none. Both formats
//! allow a comma after the last label.

mod comment;

use std::borrow::Cow;
use std::ops::Range;

use memchr::{memchr, memchr_iter, memchr2, memchr3, memrchr};

use self::comment::Line;
use super::label_float;
use super::page_item::{AllItems, Item, LabelPair, NORMAL_NAN, PagePart, PageSink, Series};
use crate::telemetry::{Exemplar, Extras, Labels, MetricType};

/// The reason why a page was refused, and the position of the error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: expected {expected}, found {found:?}")]
pub struct ParseError {
    /// The line, counted from 1.
    pub line: usize,
    /// The column in bytes, counted from 1.
    pub column: usize,
    /// A description of the token that the parser expected.
    pub expected: &'static str,
    /// The text that the parser found: the rest of the line, truncated, with invalid UTF-8
    /// replaced.
    pub found: String,
}

/// A text format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum TextFormat {
    /// Prometheus text 0.0.4 or 1.0.0: timestamps are in milliseconds.
    Prometheus,
    /// OpenMetrics: timestamps are in seconds, samples may have exemplars, and the page ends with
    /// `# EOF`.
    OpenMetrics,
}

/// Passes everything on the page to `sink`, in order.
///
/// A page is valid or invalid as a whole: after an error, the caller should discard everything that
/// `sink` has received. The cost is linear in the size of the page, and a series without escapes
/// and exemplars needs no allocation.
///
/// ```
/// use alloy_formats::{Item, TextFormat, parse_text};
///
/// let mut seen = Vec::new();
/// parse_text(b"# TYPE up gauge\nup{job=\"node\"} 1\n", TextFormat::Prometheus, &mut |item| {
///     if let Item::Series(series) = item {
///         seen.push((series.name.to_owned(), series.labels.len(), series.value));
///     }
/// })?;
/// assert_eq!(seen, [("up".to_owned(), 1, 1.0)]);
/// # Ok::<(), alloy_formats::ParseError>(())
/// ```
pub fn parse_text<'b>(
    body: &'b [u8],
    format: TextFormat,
    sink: &mut impl FnMut(Item<'_, 'b>),
) -> Result<(), ParseError> {
    parse_text_into(body, format, &mut AllItems(sink))
}

/// Does the same as [`parse_text`], but skips the names and labels of the series that `sink` recognizes.
pub fn parse_text_into<'b>(
    body: &'b [u8],
    format: TextFormat,
    sink: &mut dyn PageSink<'b>,
) -> Result<(), ParseError> {
    TextParser::new(format)
        .parse(
            PagePart {
                bytes: body,
                is_last: true,
            },
            sink,
        )
        .map(drop)
}

/// Reads one page part by part. The sink gets the same items as from [`parse_text_into`].
#[derive(Debug)]
pub struct TextParser {
    format: TextFormat,
    /// The type of the family that was declared last.
    metric_type: MetricType,
    /// The number of lines that were read from earlier parts.
    lines: usize,
}

impl TextParser {
    /// Creates a parser that is at the beginning of a page.
    pub fn new(format: TextFormat) -> Self {
        TextParser {
            format,
            metric_type: MetricType::Unknown,
            lines: 0,
        }
    }

    /// Reads the complete lines of the next part, and returns their number of bytes.
    pub fn parse<'b>(
        &mut self,
        part: PagePart<'b>,
        sink: &mut dyn PageSink<'b>,
    ) -> Result<usize, ParseError> {
        let PagePart { bytes, is_last } = part;
        let end = match bytes.split_last() {
            // At least one byte is left, so a line in this part is never the last one of the page.
            Some((_, before)) if !is_last => {
                memrchr(b'\n', before).map_or(0, |newline| newline + 1)
            }
            _ => bytes.len(),
        };
        let read = self.parse_lines(
            PagePart {
                bytes: &bytes[..end],
                is_last,
            },
            sink,
        );
        let read = read.map_err(|(at, expected)| error_at(bytes, self.lines, at, expected))?;
        if !is_last {
            self.lines += memchr_iter(b'\n', &bytes[..read]).count();
        }
        Ok(read)
    }

    /// Reads a part that ends with a line. Returns the number of bytes that were read, or the place of the error.
    fn parse_lines<'b>(
        &mut self,
        part: PagePart<'b>,
        sink: &mut dyn PageSink<'b>,
    ) -> Result<usize, (usize, Expected)> {
        let mut start = 0;
        loop {
            let rest = &part.bytes[start..];
            let (text, comment) = match simdutf8::compat::from_utf8(rest) {
                Ok(text) => (text, None),
                Err(error) => {
                    let broken = error.valid_up_to();
                    let comment = comment_around(rest, broken)
                        .filter(|_| self.format == TextFormat::Prometheus);
                    let comment = comment.ok_or((start + broken, "valid UTF-8"))?;
                    // The valid text ends before the comment that contains the invalid bytes.
                    (
                        std::str::from_utf8(&rest[..comment.start]).unwrap_or_default(),
                        Some(comment),
                    )
                }
            };
            let mut scanner = Scanner {
                goes_on: !part.is_last && comment.is_none(),
                ..self.scanner(text)
            };
            scanner
                .page(sink)
                .map_err(|expected| (start + scanner.at, expected))?;
            self.metric_type = scanner.metric_type;
            let Some(comment) = comment else {
                return Ok(start + scanner.at);
            };
            let line = String::from_utf8_lossy(&rest[comment.clone()]);
            let mut scanner = self.scanner(&line);
            let mut metadata = |item: Item<'_, '_>| {
                if let Item::Metadata(family, statement) = item {
                    sink.item(Item::Metadata(family, statement));
                }
            };
            scanner
                .comment(&mut metadata)
                .map_err(|expected| (start + comment.start, expected))?;
            self.metric_type = scanner.metric_type;
            start += comment.end;
        }
    }

    fn scanner<'b>(&self, text: &'b str) -> Scanner<'b> {
        let TextParser {
            format,
            metric_type,
            ..
        } = *self;
        Scanner {
            text,
            bytes: text.as_bytes(),
            at: 0,
            format,
            metric_type,
            goes_on: false,
            is_in_quotes: false,
        }
    }
}

/// Returns the range of the line around `at`, from its `#` to its end, if the line is a comment.
fn comment_around(body: &[u8], at: usize) -> Option<Range<usize>> {
    let line = memrchr(b'\n', &body[..at]).map_or(0, |newline| newline + 1);
    let blanks = body[line..at]
        .iter()
        .take_while(|byte| matches!(byte, b' ' | b'\t'))
        .count();
    let end = memchr(b'\n', &body[at..]).map_or(body.len(), |newline| at + newline + 1);
    (body[line + blanks] == b'#').then_some(line + blanks..end)
}

/// A description of the expected token. On an error the scanner's position is the place where the
/// token is missing; line and column are computed only then.
type Expected = &'static str;

/// The value, the timestamp and the exemplar of a line.
type Point = (f64, Option<i64>, Option<Box<Extras>>);

struct Scanner<'b> {
    text: &'b str,
    bytes: &'b [u8],
    at: usize,
    format: TextFormat,
    /// The type of the family that was declared last.
    metric_type: MetricType,
    /// True if the page goes on after the text.
    goes_on: bool,
    /// True if the text has ended inside a quoted string.
    is_in_quotes: bool,
}

impl<'b> Scanner<'b> {
    /// Reads all lines. If the page goes on, this stops before a line with a string that ends in the next part.
    fn page(&mut self, sink: &mut dyn PageSink<'b>) -> Result<(), Expected> {
        let (mut labels, knows_series) = (Vec::new(), sink.knows_series());
        loop {
            let start = self.at;
            self.blanks();
            let line = match self.peek() {
                None if self.format == TextFormat::OpenMetrics && !self.goes_on => {
                    Err("`# EOF` at the end")
                }
                None => return Ok(()),
                Some(b'\n') if self.format == TextFormat::Prometheus => {
                    self.at += 1;
                    continue;
                }
                Some(b'#') => match self.comment(&mut |item| sink.item(item)) {
                    Ok(Line::Eof) if self.peek().is_none() && !self.goes_on => return Ok(()),
                    Ok(Line::Eof) => Err("nothing after `# EOF`"),
                    comment => comment.map(drop),
                },
                Some(_) => match if knows_series {
                    self.known_series(sink)
                } else {
                    Ok(false)
                } {
                    Ok(false) => self.series(&mut labels, sink),
                    known => known.map(drop),
                },
            };
            if line.is_err() && self.is_in_quotes && self.goes_on {
                self.at = start;
                return Ok(());
            }
            line?;
        }
    }

    /// Reads the line if the sink recognizes its series.
    fn known_series(&mut self, sink: &mut dyn PageSink<'b>) -> Result<bool, Expected> {
        let Some(text) = series_text(&self.bytes[self.at..]).filter(|text| sink.recognize(text))
        else {
            return Ok(false);
        };
        self.at += text.len();
        let (value, timestamp_ms, extras) = self.point()?;
        sink.point(value, timestamp_ms, extras);
        Ok(true)
    }

    /// Reads the rest of a line after its name and labels.
    #[inline(always)]
    fn point(&mut self) -> Result<Point, Expected> {
        if let [b' ', rest @ ..] = &self.bytes[self.at..]
            && let Some((value, [b'\n', behind @ ..])) = whole(rest)
        {
            self.at = self.bytes.len() - behind.len();
            return Ok((value, None, None));
        }
        let value = self.value()?;
        if self.take(b'\n') {
            return Ok((value, None, None));
        }
        let (timestamp_ms, extras) = (self.timestamp()?, self.exemplar()?);
        self.end_of_line()?;
        Ok((value, timestamp_ms, extras))
    }

    fn series(
        &mut self,
        labels: &mut Vec<LabelPair<'b>>,
        sink: &mut dyn PageSink<'b>,
    ) -> Result<(), Expected> {
        labels.clear();
        let start = self.at;
        let mut name = self.name(METRIC_BYTES).map(Cow::Borrowed);
        let mut end = self.at;
        let mut has_quoted_names = false;
        self.blanks();
        if self.take(b'{') {
            has_quoted_names = self.labels(&mut name, labels, Braces::Series)?;
            end = self.at;
        } else if name.is_some() && self.at == end && self.peek() != Some(b' ') {
            // Without this check `a.5 1` would be read as `a` with the value 0.5.
            return Err("a blank or `{` after the name");
        }
        let Some(name) = name else {
            self.at = start;
            return Err("a metric name");
        };
        let (value, timestamp_ms, extras) = self.point()?;
        let (name, text) = (name.as_ref(), &self.text[start..end]);
        sink.item(Item::Series(Series {
            name,
            labels,
            value,
            timestamp_ms,
            extras,
            created_ms: None,
            has_quoted_names,
            text,
        }));
        Ok(())
    }

    /// Reads the labels up to and including the closing brace. In a series, a quoted string without
    /// a value is the metric's name. Returns true if a name was quoted.
    fn labels(
        &mut self,
        metric: &mut Option<Cow<'b, str>>,
        labels: &mut Vec<LabelPair<'b>>,
        braces: Braces,
    ) -> Result<bool, Expected> {
        let mut has_quoted_names = false;
        loop {
            self.blanks();
            if self.take(b'}') {
                return Ok(has_quoted_names);
            }
            let start = self.at;
            let quoted = self.peek() == Some(b'"');
            has_quoted_names |= quoted;
            let name = if quoted {
                self.quoted(Newline::Allowed)?
            } else {
                Cow::Borrowed(self.name(LABEL_BYTES).ok_or("a label name or `}`")?)
            };
            if name.is_empty() {
                self.at = start;
                return Err("a name that is not empty");
            }
            self.blanks();
            if self.take(b'=') {
                self.blanks();
                let mut value = self.quoted(Newline::AsFormat)?;
                if braces == Braces::Series {
                    value = label_float::normal(self.metric_type, &name, value);
                }
                labels.push((name, value));
            } else if quoted && metric.is_none() && braces == Braces::Series {
                *metric = Some(name);
            } else {
                return Err("`=` after the label's name");
            }
            self.blanks();
            if !self.take(b',') && self.peek() != Some(b'}') && !self.has_label_without_comma() {
                return Err("`,` or `}`");
            }
        }
    }

    /// True if the next label follows without a comma, which Prometheus' own format allows.
    fn has_label_without_comma(&self) -> bool {
        let begins_label = |byte: u8| byte == b'"' || LABEL_BYTES[usize::from(byte)];
        self.format == TextFormat::Prometheus && self.peek().is_some_and(begins_label)
    }

    /// Reads a string in double quotes. Unknown escapes are kept unchanged, as in Prometheus.
    fn quoted(&mut self, newline: Newline) -> Result<Cow<'b, str>, Expected> {
        if !self.take(b'"') {
            return Err("a text in double quotes");
        }
        let start = self.at;
        let mut rest = start;
        let mut has_escapes = false;
        loop {
            let Some(offset) = memchr3(b'"', b'\\', b'\n', &self.bytes[rest..]) else {
                self.is_in_quotes = true;
                return Err("a closing `\"`");
            };
            let found = rest + offset;
            if self.bytes[found] == b'\n' {
                if newline == Newline::AsFormat && self.format == TextFormat::OpenMetrics {
                    return Err("a closing `\"` on the same line");
                }
                rest = found + 1;
                continue;
            }
            if self.bytes[found] == b'"' {
                self.at = found + 1;
                let raw = &self.text[start..found];
                return Ok(if has_escapes {
                    Cow::Owned(unescape(raw))
                } else {
                    Cow::Borrowed(raw)
                });
            }
            has_escapes = true;
            if self.bytes.get(found + 1) == Some(&b'\n') {
                return Err("a character behind the backslash");
            }
            // The character after the backslash is skipped, whatever it is. If the backslash is the
            // last byte of the page, nothing is left.
            rest = (found + 2).min(self.bytes.len());
        }
    }

    fn value(&mut self) -> Result<f64, Expected> {
        self.gap()?;
        let start = self.at;
        let value = number(self.token());
        if value.is_none() {
            self.at = start;
        }
        value.ok_or("a value")
    }

    fn timestamp(&mut self) -> Result<Option<i64>, Expected> {
        self.blanks();
        match (self.format, self.peek()) {
            (_, None | Some(b'\n')) | (TextFormat::Prometheus, Some(b'#')) => return Ok(None),
            (TextFormat::OpenMetrics, _) if self.bytes[self.at..].starts_with(b" #") => {
                return Ok(None);
            }
            _ => self.gap()?,
        }
        let start = self.at;
        let token = self.token();
        let timestamp_ms = match self.format {
            TextFormat::Prometheus => token.parse().ok(),
            TextFormat::OpenMetrics => token.parse().ok().and_then(milliseconds),
        };
        if timestamp_ms.is_none() {
            self.at = start;
            return Err("a timestamp or the end of the line");
        }
        self.blanks();
        Ok(timestamp_ms)
    }

    /// Reads an exemplar, which OpenMetrics allows after a sample: ` # {labels} value timestamp`.
    fn exemplar(&mut self) -> Result<Option<Box<Extras>>, Expected> {
        if self.format != TextFormat::OpenMetrics || !self.bytes[self.at..].starts_with(b" #") {
            return Ok(None);
        }
        self.at += " #".len();
        self.gap()?;
        if !self.take(b'{') {
            return Err("an exemplar's `{`");
        }
        let mut labels = Vec::new();
        self.labels(&mut None, &mut labels, Braces::Exemplar)?;
        let (labels, value) = (Labels::new(labels), self.value()?);
        let exemplar = Exemplar {
            labels,
            value,
            timestamp_ms: self.timestamp()?,
        };
        Ok(Some(Box::new(Extras {
            histogram: None,
            exemplars: vec![exemplar],
        })))
    }

    fn end_of_line(&mut self) -> Result<(), Expected> {
        if self.take(b'\n') || self.peek().is_none() {
            Ok(())
        } else {
            Err("the end of the line")
        }
    }

    /// Reads a name that consists of the allowed `bytes` and does not begin with a digit.
    fn name(&mut self, bytes: &[bool; 256]) -> Option<&'b str> {
        let start = self.at;
        if self.peek().is_some_and(|first| first.is_ascii_digit()) {
            return None;
        }
        let rest = &self.bytes[start..];
        let length = rest
            .iter()
            .position(|byte| !bytes[usize::from(*byte)])
            .unwrap_or(rest.len());
        self.at = start + length;
        (length > 0).then(|| &self.text[start..self.at])
    }

    /// Reads the text up to the next blank or the end of the line.
    fn token(&mut self) -> &'b str {
        let start = self.at;
        self.at = start + token(&self.bytes[start..]).len();
        &self.text[start..self.at]
    }

    /// Skips optional blanks. OpenMetrics has none.
    fn blanks(&mut self) {
        while self.format == TextFormat::Prometheus && matches!(self.peek(), Some(b' ' | b'\t')) {
            self.at += 1;
        }
    }

    /// Skips the blanks between two tokens: any number in Prometheus text, exactly one space in
    /// OpenMetrics.
    fn gap(&mut self) -> Result<(), Expected> {
        self.blanks();
        if self.format == TextFormat::OpenMetrics && !self.take(b' ') {
            Err("a space")
        } else {
            Ok(())
        }
    }

    fn skip_line(&mut self) {
        let rest = &self.bytes[self.at..];
        self.at += memchr(b'\n', rest).map_or(rest.len(), |offset| offset + 1);
    }

    fn take(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    fn peek(&self) -> Option<u8> {
        self.bytes.get(self.at).copied()
    }
}

/// The owner of the labels between braces.
#[derive(PartialEq, Eq)]
enum Braces {
    Series,
    Exemplar,
}

/// The rule for line breaks inside a quoted string.
#[derive(PartialEq, Eq)]
enum Newline {
    /// Line breaks are allowed in Prometheus text only.
    AsFormat,
    Allowed,
}

/// Returns a table of the bytes that a name may contain. A table lookup is faster than four
/// comparisons.
const fn name_bytes(with_colon: bool) -> [bool; 256] {
    let mut table = [false; 256];
    let mut byte = 0u8;
    while byte < 128 {
        table[byte as usize] =
            byte.is_ascii_alphanumeric() || byte == b'_' || with_colon && byte == b':';
        byte += 1;
    }
    table
}

const METRIC_BYTES: &[bool; 256] = &name_bytes(true);
const LABEL_BYTES: &[bool; 256] = &name_bytes(false);

/// Guesses the name and labels at the beginning of a line, without parsing them. A wrong guess costs only time: it is
/// not the text of any series, so the line is parsed.
fn series_text(rest: &[u8]) -> Option<&[u8]> {
    let mut end = 0;
    loop {
        end += memchr2(b'}', b'\n', &rest[end..])? + 1;
        if rest[end - 1] == b'\n' {
            break;
        }
        if rest.get(end) == Some(&b' ') {
            return Some(&rest[..end]);
        }
    }
    // In Prometheus text, blanks may stand between a name and its labels.
    let name = token(rest);
    matches!(rest[name.len()..], [b' ', next, ..] if !matches!(next, b' ' | b'\t' | b'{'))
        .then_some(name)
}

/// Returns the text up to the next blank or the end of the line.
fn token(rest: &[u8]) -> &[u8] {
    let is_end = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\n');
    &rest[..rest.iter().position(is_end).unwrap_or(rest.len())]
}

/// Parses the value of a sample.
fn number(token: &str) -> Option<f64> {
    if let Some((value, [])) = whole(token.as_bytes()) {
        return Some(value);
    }
    let value: f64 = token.parse().ok()?;
    Some(if value.is_nan() { NORMAL_NAN } else { value })
}

/// Parses a whole number of at most 15 digits, which a double represents exactly. Most values are
/// such numbers. Returns it with the bytes that follow.
#[inline(always)]
fn whole(text: &[u8]) -> Option<(f64, &[u8])> {
    let digits = text
        .iter()
        .take(15)
        .take_while(|byte| byte.is_ascii_digit());
    let (sum, count) = digits.fold((0, 0), |(sum, count), digit| {
        (sum * 10 + i64::from(digit - b'0'), count + 1)
    });
    (count > 0).then(|| (sum as f64, &text[count..]))
}

/// Converts OpenMetrics timestamps, which are seconds with a fraction. Fractions of a millisecond
/// are cut off, as in Prometheus. The value is first rounded to microseconds, because 1.001 s times
/// 1000 is slightly less than 1001 in floating point.
fn milliseconds(seconds: f64) -> Option<i64> {
    let milliseconds = ((seconds * 1e6).round() / 1e3).trunc();
    // The bounds of `i64` as doubles. The upper bound is one more than the largest value and is
    // therefore excluded.
    (milliseconds >= i64::MIN as f64 && milliseconds < i64::MAX as f64)
        .then_some(milliseconds as i64)
}

fn unescape(raw: &str) -> String {
    let mut text = String::with_capacity(raw.len());
    let mut rest = raw;
    while let Some(offset) = memchr(b'\\', rest.as_bytes()) {
        text.push_str(&rest[..offset]);
        let escaped = match rest.as_bytes().get(offset + 1) {
            Some(b'n') => "\n",
            Some(b'"') => "\"",
            Some(b'\\') => "\\",
            _ => {
                text.push('\\');
                rest = &rest[offset + 1..];
                continue;
            }
        };
        text.push_str(escaped);
        rest = &rest[offset + 2..];
    }
    text.push_str(rest);
    text
}

/// Returns the error for a place in a part that comes after `lines` lines.
fn error_at(body: &[u8], lines: usize, at: usize, expected: Expected) -> ParseError {
    /// The longest excerpt in an error message. It is enough to recognise the place; the page's
    /// author controls the length of lines.
    const FOUND_BYTES_MAX: usize = 40;
    let line_start = memrchr(b'\n', &body[..at]).map_or(0, |newline| newline + 1);
    let rest = &body[at..body.len().min(at + FOUND_BYTES_MAX)];
    let found = &rest[..memchr(b'\n', rest).unwrap_or(rest.len())];
    ParseError {
        line: lines + memchr_iter(b'\n', &body[..at]).count() + 1,
        column: at - line_start + 1,
        expected,
        found: String::from_utf8_lossy(found).into_owned(),
    }
}

#[cfg(test)]
mod tests;
