//! Values that the language can only pass on, from the export of one component to the argument of
//! another. An example is a receiver.

use std::any::Any;
use std::fmt;
use std::sync::Arc;

use super::{ConversionError, Value};

/// A type that a capsule can hold. A trait object needs a newtype:
/// `struct MetricsReceiver(Arc<dyn Consumer>)`.
pub trait CapsuleType: Any + Send + Sync {
    /// The type name in messages, such as `expected capsule("MetricsReceiver"), got string`.
    const NAME: &'static str;
}

/// A type that a configuration passes on in an `Arc`. Every [`CapsuleType`] implements it. A crate
/// implements it for its trait objects, such as `dyn Consumer`, with a capsule type of its own.
pub trait Shared: Send + Sync {
    /// Converts the shared object into a value that holds it.
    fn into_value(self: Arc<Self>) -> Value;

    /// Takes the shared object out of a value. Returns an error if the value has another type.
    fn from_value(value: &Value) -> Result<Arc<Self>, ConversionError>;
}

impl<T: CapsuleType> Shared for T {
    fn into_value(self: Arc<Self>) -> Value {
        Capsule::new(self).into()
    }

    fn from_value(value: &Value) -> Result<Arc<Self>, ConversionError> {
        let content = match value {
            Value::Capsule(capsule) => capsule.downcast(),
            _ => None,
        };
        content.ok_or_else(|| ConversionError::expected(&format!("capsule({:?})", T::NAME), value))
    }
}

impl<T: Shared + ?Sized> From<Arc<T>> for Value {
    fn from(shared: Arc<T>) -> Self {
        shared.into_value()
    }
}

/// A shared object of any type, with the name of the type.
///
/// A capsule has the size of one pointer, because each [`Value`] has room for one, and there are hundreds of thousands of
/// values.
#[derive(Clone)]
pub struct Capsule(Arc<Content>);

struct Content {
    type_name: &'static str,
    object: Arc<dyn Any + Send + Sync>,
}

impl Capsule {
    /// Wraps a shared object.
    pub fn new<T: CapsuleType>(object: Arc<T>) -> Capsule {
        Capsule(Arc::new(Content {
            type_name: T::NAME,
            object,
        }))
    }

    /// Returns the object, if it has this type.
    pub fn downcast<T: CapsuleType>(&self) -> Option<Arc<T>> {
        Arc::clone(&self.0.object).downcast().ok()
    }
}

/// Two capsules are equal if they share their object. An export that was replaced is therefore a
/// change, even if the new one is similar.
impl PartialEq for Capsule {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0.object, &other.0.object)
    }
}

impl fmt::Debug for Capsule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "capsule({:?})", self.0.type_name)
    }
}
