//! Makes the labels of points, and remembers what the next point has in common with the last one. Most points of a scope
//! have attributes with the same keys as the point before, so the names of their labels and the order are the same, too.

use std::borrow::Cow;

use super::names::label_name;
use super::series::{Base, Label, labels};
use crate::value::{Value, text};
use alloy_formats::wire::pair;

/// The labels of the points of one scope.
pub(super) struct Layout<'m> {
    base: &'m Base<'m>,
    /// The keys and values of the current point's attributes, in the order of the message.
    keys: Vec<&'m str>,
    values: Vec<Value<'m>>,
    /// The names of the labels, sorted, and the places of their values. `None`: several values may become one label.
    order: Option<Vec<(Cow<'m, str>, Place)>>,
    /// True if `order` is that of the keys.
    is_current: bool,
}

/// The place of a label's value.
#[derive(Clone, Copy)]
enum Place {
    Base(usize),
    Point(usize),
}

impl<'m> Layout<'m> {
    pub(super) fn new(base: &'m Base<'m>) -> Self {
        Layout {
            base,
            keys: Vec::new(),
            values: Vec::new(),
            order: None,
            is_current: false,
        }
    }

    /// Begins a point without attributes.
    pub(super) fn begin(&mut self) {
        self.values.clear();
    }

    /// Adds an attribute of the point.
    pub(super) fn add(&mut self, attribute: &'m [u8]) {
        let ((key, value), index) = (pair(attribute), self.values.len());
        self.values.push(Value::of(value));
        if self
            .keys
            .get(index)
            .is_none_or(|before| before.as_bytes() != key)
        {
            self.keys.truncate(index);
            self.keys.push(text(key));
            self.is_current = false;
        }
    }

    /// Returns the labels of the point, sorted by name.
    pub(super) fn labels(&mut self) -> Vec<Label<'_>> {
        if !self.is_current || self.keys.len() > self.values.len() {
            self.keys.truncate(self.values.len());
            self.order = self.arranged();
            self.is_current = true;
        }
        let Some(order) = &self.order else {
            return labels(
                self.base,
                self.keys.iter().copied().zip(self.values.iter().copied()),
            );
        };
        let mut labels = Vec::with_capacity(order.len());
        labels.extend(order.iter().filter_map(|(name, place)| {
            let value = match place {
                Place::Base(index) => Cow::Borrowed(&*self.base[*index].2),
                Place::Point(index) => self.values[*index].text(),
            };
            (!value.is_empty()).then_some((Cow::Borrowed(&**name), value))
        }));
        labels
    }

    fn arranged(&self) -> Option<Vec<(Cow<'m, str>, Place)>> {
        let base = self
            .base
            .iter()
            .enumerate()
            .filter(|(_, (.., value))| !value.is_empty());
        let base = base.map(|(index, (name, ..))| (Cow::Borrowed(&**name), Place::Base(index)));
        let own = self
            .keys
            .iter()
            .enumerate()
            .map(|(index, key)| (label_name(key), Place::Point(index)));
        let mut order: Vec<_> = base
            .chain(own)
            .filter(|(name, _)| name != "__name__")
            .collect();
        order.sort_by(|(one, _), (other, _)| one.cmp(other));
        order
            .is_sorted_by(|(one, _), (other, _)| one != other)
            .then_some(order)
    }
}

/// The bounds of the last histogram as text. Those of consecutive histograms are mostly the same.
#[derive(Default)]
pub(super) struct BoundTexts(Vec<(u64, String)>);

impl BoundTexts {
    /// Returns the texts of these bounds, in order.
    pub(super) fn of(&mut self, bounds: &[f64]) -> impl Iterator<Item = &str> {
        if !self
            .0
            .iter()
            .map(|(bits, _)| *bits)
            .eq(bounds.iter().map(|bound| bound.to_bits()))
        {
            self.0 = bounds
                .iter()
                .map(|bound| (bound.to_bits(), bound.to_string()))
                .collect();
        }
        self.0.iter().map(|(_, text)| &**text)
    }
}
