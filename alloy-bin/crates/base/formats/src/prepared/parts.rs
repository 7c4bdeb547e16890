//! Divides the series of a request into *parts*: labels that always stand together, such as those of one container. Each
//! part is kept once, and a series is a list of their numbers.

use super::Head;
use super::texts::Texts;
use crate::proto::{write_v1, write_v2};
use crate::protobuf::tag::delimited;
use crate::remote_write_2::Symbols;
use crate::snappy::compress;
use crate::wire::Fields;

/// The flag on a series' last part. The number of the part stands in the bits above it.
pub(super) const LAST: u32 = 1;
/// The most samples times labels for each byte of a series. A sample has 18 bytes, so this allows some 140 labels.
const SAMPLE_LABELS_MAX: usize = 8;

/// The series of a request, without the texts that all of them have.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Parts {
    /// The encoded fields of each part. The numbers after these stand for the request's own texts.
    pub(super) texts: Texts,
    pub(super) numbers: Numbers,
    pub(super) series: usize,
}

/// The numbers of the parts with their flags, series by series. They take most of a request's memory.
#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) enum Numbers {
    Short(Box<[u16]>),
    /// Only requests with tens of thousands of different labels need these.
    Long(Box<[u32]>),
}

impl Numbers {
    fn new(numbers: &[u32]) -> Self {
        if numbers
            .iter()
            .max()
            .is_none_or(|highest| *highest <= u16::MAX.into())
        {
            Numbers::Short(numbers.iter().map(|number| *number as u16).collect())
        } else {
            Numbers::Long(numbers.into())
        }
    }
}

impl Parts {
    /// Returns the size in memory.
    pub(super) fn bytes(&self) -> usize {
        let numbers = match &self.numbers {
            Numbers::Short(numbers) => size_of_val(&**numbers),
            Numbers::Long(numbers) => size_of_val(&**numbers),
        };
        size_of::<Self>() + self.texts.bytes() + numbers
    }
}

/// Reads an uncompressed request. Returns its parts, the texts that all series have, and its other fields. `None`: it is
/// damaged, has no sample, or is longer than any request of the agent.
pub(super) fn read(plain: &[u8]) -> Option<(Parts, Texts, Head)> {
    i32::try_from(plain.len()).ok()?;
    let is_second = plain.first() == Some(&delimited(write_v2::request::SYMBOLS));
    let layout = if is_second { SECOND } else { FIRST };
    let mut labels = Labels {
        layout,
        table: Symbols::new(),
        numbers: Vec::new(),
        last: Vec::new(),
    };
    let (mut head, mut symbols) = (Vec::new(), 0);
    for field in Fields::whole(plain) {
        let field = field?;
        if field.number == layout.series {
            labels.add_series(field.content()?)?;
        } else {
            head.extend_from_slice(field.whole);
            symbols += u32::from(is_second && field.number == write_v2::request::SYMBOLS);
        }
    }
    let block = if head.is_empty() {
        Box::default()
    } else {
        compress(&head).into()
    };
    let (parts, own) = labels.join();
    (parts.series > 0).then_some((parts, own, Head { block, symbols }))
}

/// The numbers of the fields in one version of remote write.
#[derive(Clone, Copy)]
struct Layout {
    series: u64,
    histograms: u64,
    exemplars: u64,
}

const FIRST: Layout = Layout {
    series: write_v1::write_request::TIMESERIES,
    histograms: write_v1::time_series::HISTOGRAMS,
    exemplars: write_v1::time_series::EXEMPLARS,
};
const SECOND: Layout = Layout {
    series: write_v2::request::TIMESERIES,
    histograms: write_v2::time_series::HISTOGRAMS,
    exemplars: write_v2::time_series::EXEMPLARS,
};

/// The fields of all series, apart from samples, histograms and exemplars. In version 1.0 each of them is a label.
struct Labels<'a> {
    layout: Layout,
    table: Symbols,
    /// The numbers of the labels in `table` with their flags, series by series.
    numbers: Vec<u32>,
    /// The labels of the last series, with their numbers. The next series has most of them at the same index.
    last: Vec<(&'a [u8], u32)>,
}

/// The label that stands beside another one.
#[derive(Clone, Copy, PartialEq)]
enum Neighbour {
    Unknown,
    Always(u32),
    /// There are several, or sometimes none.
    Various,
}

impl Neighbour {
    fn note(&mut self, other: Option<u32>) {
        *self = match other.map(Neighbour::Always) {
            Some(other) if [other, Neighbour::Unknown].contains(self) => other,
            _ => Neighbour::Various,
        };
    }
}

/// The occurrences of one label.
#[derive(Clone, Copy)]
struct Occurrences {
    count: usize,
    before: Neighbour,
    after: Neighbour,
}

impl<'a> Labels<'a> {
    /// Adds the labels once for each sample or histogram of the series.
    fn add_series(&mut self, series: &'a [u8]) -> Option<()> {
        let (mut labels, mut items) = (0, 0);
        for field in Fields::whole(series) {
            let field = field?;
            if [write_v1::time_series::SAMPLES, self.layout.histograms].contains(&field.number) {
                items += 1;
            } else if field.number != self.layout.exemplars {
                self.set_label(labels, field.whole);
                labels += 1;
            }
        }
        if labels == 0 {
            self.set_label(0, b"");
        }
        self.last.truncate(labels.max(1));
        // Otherwise a request with many samples of many labels would take more than linear memory.
        (items * labels <= SAMPLE_LABELS_MAX * series.len()).then_some(())?;
        for _ in 0..items {
            self.numbers
                .extend(self.last.iter().map(|(_, number)| number << 1));
            *self.numbers.last_mut()? |= LAST;
        }
        Some(())
    }

    fn set_label(&mut self, index: usize, label: &'a [u8]) {
        match self.last.get_mut(index) {
            Some((last, _)) if *last == label => {}
            Some(last) => *last = (label, self.table.reference(label)),
            None => self.last.push((label, self.table.reference(label))),
        }
    }

    /// Joins the labels that always stand together. Returns the parts, and the texts that all series have.
    fn join(mut self) -> (Parts, Texts) {
        let (labels, series) = self.occurrences();
        let next = |number: usize| match labels[number].after {
            Neighbour::Always(next)
                if labels[next as usize].before == Neighbour::Always(number as u32) =>
            {
                Some(next as usize)
            }
            _ => None,
        };
        let mut is_first: Vec<bool> = labels.iter().map(|label| label.count > 0).collect();
        (0..labels.len())
            .filter_map(next)
            .for_each(|next| is_first[next] = false);
        let (mut parts, mut count) = (vec![None; labels.len()], 0);
        let [texts, own] = [false, true].map(|is_own| {
            let (mut bytes, mut ends) = (Vec::new(), Vec::new());
            for first in (0..labels.len())
                .filter(|at| is_first[*at] && (labels[*at].count == series) == is_own)
            {
                for label in std::iter::successors(Some(first), |label| next(*label)) {
                    bytes.extend_from_slice(self.table.text(label as u32));
                }
                ends.push(bytes.len());
                (parts[first], count) = (Some(count), count + 1);
            }
            Texts::new(&bytes, &ends)
        });
        // A series has at most as many parts as labels, so they are written over these.
        let mut end = 0;
        for index in 0..self.numbers.len() {
            let number = self.numbers[index];
            if let Some(part) = parts[number as usize >> 1] {
                self.numbers[end] = part << 1;
                end += 1;
            }
            self.numbers[end - 1] |= number & LAST;
        }
        (
            Parts {
                texts,
                numbers: Numbers::new(&self.numbers[..end]),
                series,
            },
            own,
        )
    }

    /// Returns the occurrences of each label, and the number of series.
    fn occurrences(&self) -> (Vec<Occurrences>, usize) {
        let none = Occurrences {
            count: 0,
            before: Neighbour::Unknown,
            after: Neighbour::Unknown,
        };
        let (mut labels, mut series, mut before) = (vec![none; self.table.len()], 0, None);
        for (index, number) in self.numbers.iter().enumerate() {
            let (is_last, number) = (number & LAST != 0, number >> 1);
            let label = &mut labels[number as usize];
            label.count += 1;
            label.before.note(before);
            label
                .after
                .note((!is_last).then(|| self.numbers[index + 1] >> 1));
            before = (!is_last).then_some(number);
            series += usize::from(is_last);
        }
        (labels, series)
    }
}
