//! Reads the values of a page whose series are known. Most pages of a target differ from the one before only in
//! their values, so there is no need to read the names and labels again.
//!
//! NOTE: this is released API. The agent itself recognizes series one by one, with a [`PageSink`](crate::PageSink).

use memchr::memchr;
use twox_hash::xxhash3_128::Hasher;

use super::{TextFormat, TextParser, number, parse_text, token};
use crate::page_item::Item;
use crate::telemetry::MetricType;

/// The text of a page without its values and timestamps, as a hash.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Outline {
    format: TextFormat,
    /// The number of bytes before the value of each series, and in the lowest bit whether a timestamp follows it.
    series: Box<[u32]>,
    text: u128,
}

/// A part of a page.
enum Part<'p> {
    /// Whole lines without samples, or the part of a line before its value.
    Text(&'p [u8]),
    /// A value, and the timestamp that follows it on its line.
    Point {
        timestamp_ms: Option<i64>,
        value: f64,
    },
}

impl Outline {
    /// Reads the outline of a page. `None`: some of the page's series cannot be recognized by their lines, or have
    /// exemplars.
    ///
    /// ```
    /// use alloy_formats::{Outline, TextFormat};
    ///
    /// let outline = Outline::new(b"up 1\nx{a=\"b\"} 2 15\n", TextFormat::Prometheus).expect("plain series");
    /// let points = |page: &[u8]| outline.points(page, |timestamp_ms| Some(timestamp_ms.unwrap_or(7)));
    /// assert_eq!(points(b"up 0.5\nx{a=\"b\"} 3 16\n"), Some(vec![(7, 0.5), (16, 3.0)]));
    /// assert_eq!(points(b"up 0.5\nx{a=\"c\"} 3 16\n"), None);
    /// ```
    pub fn new(page: &[u8], format: TextFormat) -> Option<Self> {
        let (mut series, mut expected) = (Vec::new(), Vec::new());
        parse_text(page, format, &mut |item| {
            let Item::Series(one) = item else { return };
            let is_plain = one.extras.is_none() && !one.text.contains('\n');
            let start = one.text.as_ptr().addr() - page.as_ptr().addr();
            let is_first_on_line = start == 0 || page[start - 1] == b'\n';
            let end = start + one.text.len();
            let blanks = page[end..]
                .iter()
                .take_while(|byte| matches!(byte, b' ' | b'\t'))
                .count();
            let before_value = u32::try_from(one.text.len() + blanks)
                .ok()
                .filter(|length| *length < 1 << 31);
            series.push(
                before_value
                    .filter(|_| is_plain && is_first_on_line)
                    .map(|length| length << 1 | u32::from(one.timestamp_ms.is_some())),
            );
            expected.push((one.timestamp_ms, one.value.to_bits()));
        })
        .ok()?;
        let series: Box<[u32]> = series.into_iter().collect::<Option<_>>()?;
        let mut outline = Outline {
            format,
            series,
            text: 0,
        };
        let (read, text) = outline.read(page, |timestamp_ms, value| {
            Some((timestamp_ms, value.to_bits()))
        })?;
        outline.text = text;
        (read == expected).then_some(outline)
    }

    /// Returns the number of series.
    pub fn len(&self) -> usize {
        self.series.len()
    }

    /// Returns true if there are no series.
    pub fn is_empty(&self) -> bool {
        self.series.is_empty()
    }

    /// Returns the times and values of a page with this outline, in order. `time` receives the timestamp of each line,
    /// if there is one, and returns the sample's time. `None`: the page has another outline or is not valid, or
    /// `time` has returned `None`.
    pub fn points(
        &self,
        page: &[u8],
        mut time: impl FnMut(Option<i64>) -> Option<i64>,
    ) -> Option<Vec<(i64, f64)>> {
        let (points, text) = self.read(page, |timestamp_ms, value| {
            Some((time(timestamp_ms)?, value))
        })?;
        (text == self.text).then_some(points)
    }

    /// Returns the page with zeros instead of its values and timestamps. All pages with this outline have the same
    /// result, which takes less memory when it is compressed. `None`: the page has other lines.
    pub fn without_values(&self, page: &[u8]) -> Option<Vec<u8>> {
        let mut plain = Vec::with_capacity(page.len());
        self.walk(page, |part| {
            match part {
                Part::Text(text) => plain.extend_from_slice(text),
                Part::Point {
                    timestamp_ms: None, ..
                } => plain.extend_from_slice(b"0\n"),
                Part::Point { .. } => plain.extend_from_slice(b"0 0\n"),
            }
            Some(())
        })?;
        Some(plain)
    }

    /// Returns the points of the page, and the hash of everything else.
    fn read<P>(
        &self,
        page: &[u8],
        mut point: impl FnMut(Option<i64>, f64) -> Option<P>,
    ) -> Option<(Vec<P>, u128)> {
        let mut text = Hasher::new();
        let mut points = Vec::with_capacity(self.series.len());
        self.walk(page, |part| {
            match part {
                Part::Text(part) => text.write(part),
                Part::Point {
                    timestamp_ms,
                    value,
                } => points.push(point(timestamp_ms, value)?),
            }
            Some(())
        })?;
        Some((points, text.finish_128()))
    }

    /// Passes all parts of the page to `take`. `None`: the page does not have these lines, or `take` has returned `None`.
    fn walk<'p>(&self, page: &'p [u8], mut take: impl FnMut(Part<'p>) -> Option<()>) -> Option<()> {
        let mut series = self.series.iter();
        let mut at = 0;
        while let Some(first) = page.get(at) {
            let rest = &page[at..];
            if matches!(first, b'#' | b'\n') {
                let end = memchr(b'\n', rest).map_or(rest.len(), |newline| newline + 1);
                take(Part::Text(&rest[..end]))?;
                at += end;
                continue;
            }
            let series = *series.next()?;
            let (before_value, rest) = rest.split_at_checked(series as usize >> 1)?;
            take(Part::Text(before_value))?;
            let value = token(rest);
            let tail = &rest[value.len()..];
            let (timestamp_ms, tail_length) = match tail.first() {
                None => (None, 0),
                Some(b'\n') => (None, 1),
                Some(_) => self.tail(tail)?,
            };
            if timestamp_ms.is_some() != (series & 1 == 1) {
                return None;
            }
            at += before_value.len() + value.len() + tail_length;
            take(Part::Point {
                timestamp_ms,
                value: number(std::str::from_utf8(value).ok()?)?,
            })?;
        }
        series.next().is_none().then_some(())
    }

    /// Reads what follows a value: a timestamp and the end of the line. Returns its length, too.
    fn tail(&self, tail: &[u8]) -> Option<(Option<i64>, usize)> {
        let line = &tail[..memchr(b'\n', tail).map_or(tail.len(), |newline| newline + 1)];
        let text = std::str::from_utf8(line).ok()?;
        let metric_type = MetricType::Unknown;
        let mut scanner = TextParser {
            format: self.format,
            metric_type,
            lines: 0,
        }
        .scanner(text);
        let timestamp_ms = scanner.timestamp().ok()?;
        scanner.end_of_line().ok()?;
        Some((timestamp_ms, line.len()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    type Read = Vec<(String, Option<i64>, u64)>;

    fn parsed(page: &str, format: TextFormat) -> Option<Read> {
        let mut read = Vec::new();
        let parsed = parse_text(page.as_bytes(), format, &mut |item| {
            if let Item::Series(one) = item {
                read.push((
                    format!("{}{:?}", one.name, one.labels),
                    one.timestamp_ms,
                    one.value.to_bits(),
                ));
            }
        });
        parsed.ok().map(|()| read)
    }

    /// Checks that the outline of `before` reads the same of `page` as the parser, or nothing. Returns whether it reads it.
    fn reads(before: &str, page: &str, format: TextFormat) -> bool {
        let Some(outline) = Outline::new(before.as_bytes(), format) else {
            return false;
        };
        let Some(points) =
            outline.read(page.as_bytes(), |time, value| Some((time, value.to_bits())))
        else {
            return false;
        };
        if points.1 != outline.text {
            return false;
        }
        let (known, all) = (
            parsed(before, format).unwrap(),
            parsed(page, format).expect(page),
        );
        let plain = outline.without_values(page.as_bytes()).expect(page);
        let mut zeros = all.clone();
        zeros
            .iter_mut()
            .for_each(|(_, time, value)| (*time, *value) = (time.map(|_| 0), 0));
        assert_eq!(
            Some(&plain),
            outline.without_values(before.as_bytes()).as_ref(),
            "{page}"
        );
        assert_eq!(
            parsed(std::str::from_utf8(&plain).expect(page), format).expect(page),
            zeros,
            "{page}"
        );
        let expected: Vec<_> = all.iter().map(|(_, time, value)| (*time, *value)).collect();
        assert_eq!(points.0, expected, "{page}");
        let series = |read: &Read| {
            read.iter()
                .map(|(series, ..)| series.clone())
                .collect::<Vec<_>>()
        };
        assert_eq!(series(&all), series(&known), "{page}");
        true
    }

    #[test]
    fn pages_that_differ_in_values_have_one_outline_and_others_do_not() {
        let before = "# HELP a A, \"b\" # c.\n# TYPE a counter\na{b=\"x y 5\",} 1\n\na 17\nb\t 3 1700000000000\nc 1.5e3 \n";
        let check = |page: &str, expected| {
            assert_eq!(
                reads(before, page, TextFormat::Prometheus),
                expected,
                "{page:?}"
            );
        };
        check(before, true);
        check(
            &before
                .replace("} 1\n", "} NaN\n")
                .replace("a 17", "a -Inf")
                .replace(" 17", " 18"),
            true,
        );
        check(before.strip_suffix(" \n").unwrap(), true);
        for (old, new) in [
            ("x y 5", "x y 6"),
            ("a 17\n", "a 17 1\n"),
            (" 1700000000000", ""),
            ("# c.", "# d."),
            ("TYPE a counter", "TYPE a gauge"),
            ("a 17\n", "a 17\na 17\n"),
            ("a 17\n", ""),
            ("a 17\n", "a x\n"),
            ("a 17\n", "a\n"),
            ("\n\n", "\n"),
            ("a 17", "aa 17"),
        ] {
            assert!(before.contains(old));
            check(&before.replace(old, new), false);
        }
        check("", false);
    }

    #[test]
    fn a_page_whose_lines_hide_its_series_has_no_outline() {
        for page in [
            "a{b=\"x 5\n#\"} 5\n",
            "a{b=\"x 5\ny\"} 5\n",
            " a 5\n",
            " # b\na 5\n",
        ] {
            assert!(parsed(page, TextFormat::Prometheus).is_some(), "{page:?}");
            assert!(
                Outline::new(page.as_bytes(), TextFormat::Prometheus).is_none(),
                "{page:?}"
            );
        }
        let page = "a_total 5 # {id=\"1\"} 1\n# EOF\n";
        assert!(parsed(page, TextFormat::OpenMetrics).is_some());
        assert!(Outline::new(page.as_bytes(), TextFormat::OpenMetrics).is_none());
        assert!(reads(
            "a_total 5\nb 1 0.5\n# EOF\n",
            "a_total 6.5\nb 2 1.25\n# EOF\n",
            TextFormat::OpenMetrics
        ));
        assert!(!reads(
            "a_total 5\n# EOF\n",
            "a_total 6.5\n",
            TextFormat::OpenMetrics
        ));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]
        #[test]
        fn an_outline_reads_what_the_parser_reads_or_nothing(
            pieces in prop::collection::vec(prop::sample::select(vec![
                "a", "b_total", "{", "}", "x=\"", "\"", "\\", ",", " ", "\t", "\n", "\n", "#", "# TYPE a gauge\n", "1", "2.5", "NaN", " 1\n", " 2\n", "{x=\"y\"} 3\n",
            ]), 0..24),
            changed in any::<prop::sample::Index>(),
            new in prop::sample::select(vec!["", "7", " ", "\n", "\"", "#", " 8\n", "x 5\n#"]),
        ) {
            let before = pieces.concat();
            let mut other = pieces.clone();
            if !other.is_empty() {
                let at = changed.index(other.len());
                other[at] = new;
            }
            for format in [TextFormat::Prometheus, TextFormat::OpenMetrics] {
                reads(&before, &before, format);
                reads(&before, &other.concat(), format);
            }
        }
    }
}
