//! Builds the labels of a target.

use std::collections::BTreeMap;

use crate::Meta;

const PREFIX: &str = "__meta_kubernetes_";

/// The labels of a target that is being built. Of several with one name the last counts, and an empty one is left out.
pub(super) struct Labels {
    text: String,
    /// The positions in `text` at which each name begins, its value begins, and its value ends.
    bounds: Vec<[usize; 3]>,
}

impl Labels {
    /// Creates a set with room for the labels of a usual pod and its service.
    pub(super) fn new() -> Self {
        Labels {
            text: String::with_capacity(6 << 10),
            bounds: Vec::with_capacity(80),
        }
    }

    /// Sets the label `__meta_kubernetes_NAME`.
    pub(super) fn set(&mut self, name: &str, value: impl AsRef<str>) {
        self.push(&[PREFIX, name], value.as_ref());
    }

    /// Sets the label `__meta_kubernetes_NAME` if there is a value.
    pub(super) fn set_some(&mut self, name: &str, value: Option<impl ToString>) {
        if let Some(value) = value {
            self.set(name, value.to_string());
        }
    }

    /// Sets the labels for the name, labels and annotations of an object. `role` is part of their
    /// names.
    pub(super) fn set_meta(&mut self, role: &str, meta: &Meta) {
        self.set_described(role, meta);
        self.push(&[PREFIX, role, "_name"], &meta.name);
    }

    /// Sets the labels for the labels and annotations of an object, but not for its name.
    pub(super) fn set_described(&mut self, role: &str, meta: &Meta) {
        self.set_map(
            role,
            ["_annotation_", "_annotationpresent_"],
            &meta.annotations,
        );
        self.set_map(role, ["_label_", "_labelpresent_"], &meta.labels);
    }

    /// Sets two labels for each entry: one with its value, and one that says that it is present.
    pub(super) fn set_map(
        &mut self,
        role: &str,
        [infix, present]: [&str; 2],
        map: &BTreeMap<Box<str>, Box<str>>,
    ) {
        let names: Vec<String> = map.keys().map(|name| sanitized(name)).collect();
        for (name, value) in names.iter().zip(map.values()) {
            self.push(&[PREFIX, role, infix, name], value);
        }
        for name in &names {
            self.push(&[PREFIX, role, present, name], "true");
        }
    }

    pub(super) fn set_address(&mut self, address: &str) {
        self.set_plain("__address__", address);
    }

    pub(super) fn set_plain(&mut self, name: &str, value: &str) {
        self.push(&[name], value);
    }

    /// Returns the labels, sorted by name.
    pub(super) fn pairs(&self) -> Vec<(&str, &str)> {
        let pair =
            |&[name, value, end]: &[usize; 3]| (&self.text[name..value], &self.text[value..end]);
        let mut pairs: Vec<_> = self.bounds.iter().map(pair).collect();
        pairs.sort_by_key(|(name, _)| *name);
        pairs.dedup_by(|later, first| {
            let is_same = later.0 == first.0;
            if is_same {
                first.1 = later.1;
            }
            is_same
        });
        pairs.retain(|(_, value)| !value.is_empty());
        pairs
    }

    fn push(&mut self, name: &[&str], value: &str) {
        let begin = self.text.len();
        name.iter().for_each(|part| self.text.push_str(part));
        let middle = self.text.len();
        self.text.push_str(value);
        self.bounds.push([begin, middle, self.text.len()]);
    }
}

/// Replaces all characters that are invalid in label names.
pub fn sanitized(name: &str) -> String {
    let mut valid = String::with_capacity(name.len());
    valid.extend(
        name.chars()
            .map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }),
    );
    valid
}
