//! [`TargetList`]: a list of targets that shares its memory with the export that it comes from.

use std::sync::Arc;

use crate::SharedTarget;
use crate::targets::is_target;
use alloy_config::{ConversionError, FromValue, Object, Value};

/// A list of targets. It is cheap to clone, and accepts the same values as a `Vec<SharedTarget>`.
#[derive(Clone, Default)]
pub struct TargetList(Arc<Vec<Value>>);

impl TargetList {
    /// Returns the number of targets.
    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the objects of the targets, in their order.
    #[inline]
    pub fn objects(&self) -> impl Iterator<Item = &Arc<Object>> {
        self.0.iter().map(|value| match value {
            Value::Object(object) => object,
            _ => unreachable!("both constructors allow only objects"),
        })
    }
}

impl<'a> FromIterator<&'a SharedTarget> for TargetList {
    fn from_iter<I: IntoIterator<Item = &'a SharedTarget>>(targets: I) -> Self {
        // A vector that grows is copied, and a reference is a quarter of a value.
        let targets: Vec<&SharedTarget> = targets.into_iter().collect();
        let values = targets.iter().map(|target| Value::Object(target.0.clone()));
        TargetList(Arc::new(values.collect()))
    }
}

impl FromValue for TargetList {
    const IS_TARGET: bool = true;

    fn from_value(value: &Value) -> Result<Self, ConversionError> {
        let is_valid = |value: &Value| matches!(value, Value::Object(object) if is_target(object));
        match value {
            Value::Array(values) if values.iter().all(is_valid) => Ok(TargetList(values.clone())),
            // This converts `null` or reports the exact error.
            other => Ok(Vec::<SharedTarget>::from_value(other)?.iter().collect()),
        }
    }
}

impl From<TargetList> for Value {
    fn from(list: TargetList) -> Self {
        Value::Array(list.0)
    }
}
