//! Targets as values of the configuration, which discovery exports and other components use. There
//! can be tens of thousands of targets, and a change affects only a few of them.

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_share_the_text_of_equal_labels() {
        let target = |address: &str, job: &str| {
            Target(
                [("__address__", address), ("job", job)]
                    .map(|(a, b)| (a.to_owned(), b.to_owned()))
                    .into(),
            )
        };
        let first = fields(&target("1", "a"));
        let like_first = |target| fields_like(&target, Some(&first));
        let others = [target("2", "a"), target("3", "b")].map(like_first);
        let values = Vec::from_iter([first].into_iter().chain(others).map(Arc::new));
        let text = |index: usize| {
            let value = Value::Object(values[index].clone());
            let shared = SharedTarget::from_value(&value).expect("a target");
            shared.text("job").expect("a text")
        };
        assert!(Arc::ptr_eq(&text(0), &text(1)));
        assert_eq!((&*text(1), &*text(2)), ("a", "b"));
    }
}
