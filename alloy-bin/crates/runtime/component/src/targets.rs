//! Targets as values of the configuration, which discovery exports and other components use. There
//! can be tens of thousands of targets, and a change affects only a few of them.

use std::cmp::Ordering;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::Target;
use alloy_config::{ConversionError, FromValue, Object, Pairs, Texts, Value};

impl From<&Target> for Value {
    fn from(target: &Target) -> Self {
        Value::Object(Arc::new(fields(target)))
    }
}

fn fields(target: &Target) -> Object {
    fields_like(target, None)
}

/// Returns the fields of a target. Values that another target has under the same name share its memory.
pub(crate) fn fields_like(target: &Target, other: Option<&Object>) -> Object {
    let value = |name: &str, text: &str| match other.and_then(|other| other.get(name)) {
        Some(Value::String(same)) if **same == *text => Value::String(same.clone()),
        _ => text.into(),
    };
    target
        .0
        .iter()
        .map(|(name, text)| (name, value(name, text)))
        .collect()
}

impl FromValue for Target {
    const IS_TARGET: bool = true;

    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        if let Value::Object(fields) = value
            && let Some(texts) = fields.texts()
        {
            return Ok(texts.read(|pairs| Target::from_pairs(pairs.iter().copied())));
        }
        BTreeMap::from_value(value).map(Target)
    }
}

/// A target that is decoded only when needed. Equal pointers mean equal targets.
#[derive(Clone)]
pub struct SharedTarget(pub(crate) Arc<Object>);

impl SharedTarget {
    /// Creates a target whose labels are computed each time that they are read.
    pub fn computed(texts: impl Texts) -> Self {
        SharedTarget(Arc::new(Object::computed(texts)))
    }

    /// Returns the argument of [`SharedTarget::computed`], if it has this type.
    pub fn origin<T: Texts>(&self) -> Option<&T> {
        let texts: &dyn std::any::Any = self.0.texts()?;
        texts.downcast_ref()
    }

    /// Calls `read` with the labels.
    pub fn read<T>(&self, read: impl FnOnce(&Pairs<'_>) -> T) -> T {
        match self.0.texts() {
            Some(texts) => texts.read(read),
            None => read(&self.target().pairs().collect::<Vec<_>>()),
        }
    }

    /// Returns the object that all clones of this target share.
    #[inline]
    pub fn object(&self) -> &Arc<Object> {
        &self.0
    }

    /// Returns true if one target is a clone of the other.
    #[inline]
    pub fn is(&self, other: &SharedTarget) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Decodes the target.
    pub fn target(&self) -> Target {
        let value = Value::Object(self.0.clone());
        Target::from_value(&value).expect("it was one when it was made")
    }

    /// Returns the value of a label, shared with the target. `None` if there is no such label, or if its
    /// value is not a text.
    pub fn text(&self, name: &str) -> Option<Arc<str>> {
        if let Some(texts) = self.0.texts() {
            return texts.read(|pairs| crate::label(pairs, name).map(Arc::from));
        }
        match self.0.get(name) {
            Some(Value::String(text)) => Some(text.clone()),
            _ => None,
        }
    }
}

impl PartialEq for SharedTarget {
    fn eq(&self, other: &Self) -> bool {
        self.is(other) || self.0 == other.0
    }
}

impl From<Target> for SharedTarget {
    fn from(target: Target) -> Self {
        SharedTarget(Arc::new(fields(&target)))
    }
}

impl FromValue for SharedTarget {
    const IS_TARGET: bool = true;

    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        match value {
            Value::Object(fields) if is_target(fields) => Ok(SharedTarget(fields.clone())),
            // This reports the exact error.
            other => Err(Target::from_value(other)
                .err()
                .unwrap_or_else(|| ConversionError::expected("object", other))),
        }
    }
}

/// Returns true if all values of the object can be those of labels.
#[inline]
pub(crate) fn is_target(fields: &Object) -> bool {
    let is_plain = |value: &Value| {
        matches!(
            value,
            Value::String(_) | Value::Number(_) | Value::Bool(_) | Value::Null
        )
    };
    fields.texts().is_some() || fields.values().all(is_plain)
}

/// The results of a function for each target, so that only new targets cost time.
pub struct MadeOf<T>(HashMap<usize, (SharedTarget, T)>);

impl<T> Default for MadeOf<T> {
    fn default() -> Self {
        MadeOf(HashMap::new())
    }
}

impl<T: Clone> MadeOf<T> {
    /// Returns the result of `make` for each target, in their order; results that `before` has are reused.
    /// The map keeps each target's value alive, so that no other target can get the same address.
    pub fn new(
        targets: &[SharedTarget],
        before: &Self,
        make: impl Fn(&Target) -> T,
    ) -> (Self, Vec<T>) {
        let mut known = HashMap::with_capacity(targets.len());
        let all = targets.iter().map(|target| {
            let place = Arc::as_ptr(&target.0).addr();
            let before = before.0.get(&place).map(|(_, made)| made.clone());
            let made = before.unwrap_or_else(|| make(&target.target()));
            known.insert(place, (target.clone(), made.clone()));
            made
        });
        let all = all.collect();
        (MadeOf(known), all)
    }
}

/// Returns the values of these targets. Targets that were there before keep the same values, so
/// that other components need not compare their content. Both inputs are sorted.
pub fn target_values<'a>(
    targets: impl IntoIterator<Item = &'a Target>,
    before: &[Value],
) -> Vec<Value> {
    let mut before = before.iter().peekable();
    let mut last: Option<Arc<Object>> = None;
    let value = |target: &Target| {
        while before.next_if(|old| order(old, target).is_lt()).is_some() {}
        let old = before.next_if(|old| order(old, target).is_eq());
        let fields = match old {
            Some(Value::Object(fields)) => fields.clone(),
            // Neighbours often have the same job, namespace and so on.
            _ => Arc::new(fields_like(target, last.as_deref())),
        };
        last = Some(fields.clone());
        Value::Object(fields)
    };
    targets.into_iter().map(value).collect()
}

/// Compares the value of one target with another target.
fn order(value: &Value, target: &Target) -> Ordering {
    let Value::Object(fields) = value else {
        return Ordering::Less;
    };
    let pairs = fields.iter().map(|(name, value)| match value {
        Value::String(value) => (name, &**value),
        _ => (name, ""),
    });
    pairs.cmp(
        target
            .0
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str())),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_that_stays_is_the_same_value() {
        let target = |address: &str, more: &[&str]| {
            let names = ["__address__", "a", "b"]
                .into_iter()
                .zip(std::iter::once(&address).chain(more));
            Target(
                names
                    .map(|(name, value)| (name.to_owned(), (*value).to_owned()))
                    .collect(),
            )
        };
        let mut before = vec![
            target("1", &[]),
            target("2", &["x"]),
            target("2", &["x", "y"]),
            target("4", &[]),
        ];
        let mut now = vec![
            target("0", &[]),
            target("2", &["x"]),
            target("2", &["z"]),
            target("4", &[]),
            target("5", &[]),
        ];
        before.sort_unstable();
        now.sort_unstable();
        let before = target_values(&before, &[]);
        let values = target_values(&now, &before);
        assert_eq!(values, now.iter().map(Value::from).collect::<Vec<_>>());
        let is_shared = |value: &&Value| {
            let Value::Object(value) = value else {
                panic!("targets are objects")
            };
            before
                .iter()
                .any(|old| matches!(old, Value::Object(old) if Arc::ptr_eq(old, value)))
        };
        let kept: Vec<&Value> = values.iter().filter(is_shared).collect();
        assert_eq!(
            kept,
            [
                &Value::from(&target("2", &["x"])),
                &Value::from(&target("4", &[]))
            ]
        );
    }

    #[test]
    fn neighbours_share_the_text_of_equal_labels() {
        let target = |address: &str, job: &str| {
            Target(
                [("__address__", address), ("job", job)]
                    .map(|(a, b)| (a.to_owned(), b.to_owned()))
                    .into(),
            )
        };
        let values = target_values(&[target("1", "a"), target("2", "a"), target("3", "b")], &[]);
        let text = |index: usize| {
            let shared = SharedTarget::from_value(&values[index]).expect("a target");
            shared.text("job").expect("a text")
        };
        assert!(Arc::ptr_eq(&text(0), &text(1)));
        assert_eq!((&*text(1), &*text(2)), ("a", "b"));
    }
}
