//! The fields of an object: a sorted slice, with each name stored only once in memory. An object of texts can also
//! compute its fields on demand, because a member knows far more discovered targets than it reads.

use std::any::Any;
use std::collections::HashSet;
use std::fmt;
use std::sync::{Arc, LazyLock, Mutex, OnceLock, PoisonError};

use super::value::Value;

/// The fields of an object, ordered by name. An object is immutable: a change creates a new one.
pub struct Object(Content);

enum Content {
    Stored(Box<[Field]>),
    Computed {
        texts: Box<dyn Texts>,
        /// The fields, once a caller has borrowed one of their values.
        stored: OnceLock<Box<Object>>,
    },
}

type Field = (Arc<str>, Value);

/// Names with their texts, sorted by name. No name occurs twice.
pub type Pairs<'a> = [(&'a str, &'a str)];

/// The origin of an object whose fields are computed on demand.
pub trait Texts: Any + Send + Sync {
    /// Calls `take` exactly once. The pairs are the same each time.
    fn compute(&self, take: &mut dyn FnMut(&Pairs<'_>));
}

impl dyn Texts {
    /// Computes the pairs, and returns the result of `read`.
    pub fn read<T>(&self, read: impl FnOnce(&Pairs<'_>) -> T) -> T {
        let mut read = Some(read);
        let mut result = None;
        self.compute(&mut |pairs| result = read.take().map(|read| read(pairs)));
        result.expect("`compute` calls its argument exactly once")
    }

    fn to_object(&self) -> Object {
        self.read(|pairs| {
            let fields = pairs.iter().map(|(name, text)| (name, Value::from(*text)));
            fields.collect()
        })
    }
}

impl Object {
    /// Creates an object that computes its fields.
    ///
    /// NOTE: The methods that borrow a value store all fields. Code that reads many targets uses [`Object::texts`].
    pub fn computed(texts: impl Texts) -> Self {
        Object(Content::Computed {
            texts: Box::new(texts),
            stored: OnceLock::new(),
        })
    }

    /// Returns the origin of the fields, if they are computed.
    #[inline]
    pub fn texts(&self) -> Option<&dyn Texts> {
        match &self.0 {
            Content::Stored(_) => None,
            Content::Computed { texts, .. } => Some(&**texts),
        }
    }

    /// Calls `read` with an equal object. Computed fields take memory only during the call.
    pub(super) fn peek<T>(&self, read: impl FnOnce(&Object) -> T) -> T {
        match self.texts() {
            Some(texts) => read(&texts.to_object()),
            None => read(self),
        }
    }

    fn fields(&self) -> &[Field] {
        match &self.0 {
            Content::Stored(fields) => fields,
            Content::Computed { texts, stored } => {
                stored.get_or_init(|| Box::new(texts.to_object())).fields()
            }
        }
    }

    /// Returns the value of a field.
    pub fn get(&self, name: &str) -> Option<&Value> {
        let fields = self.fields();
        let place = fields
            .binary_search_by(|(other, _)| (**other).cmp(name))
            .ok()?;
        Some(&fields[place].1)
    }

    /// Returns the number of fields.
    pub fn len(&self) -> usize {
        self.fields().len()
    }

    /// Returns true if there are no fields.
    pub fn is_empty(&self) -> bool {
        self.fields().is_empty()
    }

    /// Returns names and values, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.fields().iter().map(|(name, value)| (&**name, value))
    }

    /// Returns the names in order.
    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.iter().map(|(name, _)| name)
    }

    /// Returns the values, ordered by name.
    pub fn values(&self) -> impl Iterator<Item = &Value> {
        self.iter().map(|(_, value)| value)
    }

    /// Returns an object that also has these fields. They replace existing fields of the same name.
    #[must_use]
    pub fn with(&self, fields: impl IntoIterator<Item = (Arc<str>, Value)>) -> Object {
        self.fields().iter().cloned().chain(fields).collect()
    }
}

impl Default for Object {
    fn default() -> Self {
        Object(Content::Stored(Box::default()))
    }
}

impl Clone for Object {
    fn clone(&self) -> Self {
        Object(Content::Stored(self.fields().into()))
    }
}

impl PartialEq for Object {
    fn eq(&self, other: &Self) -> bool {
        self.peek(|one| other.peek(|other| one.fields() == other.fields()))
    }
}

impl fmt::Debug for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.peek(|object| f.debug_tuple("Object").field(&object.fields()).finish())
    }
}

impl IntoIterator for Object {
    type Item = (Arc<str>, Value);
    type IntoIter = std::vec::IntoIter<(Arc<str>, Value)>;

    fn into_iter(self) -> Self::IntoIter {
        match self.0 {
            Content::Stored(fields) => fields.into_vec().into_iter(),
            Content::Computed { texts, .. } => texts.to_object().into_iter(),
        }
    }
}

/// If several fields have the same name, the last one is used.
impl<N: AsRef<str>> FromIterator<(N, Value)> for Object {
    fn from_iter<I: IntoIterator<Item = (N, Value)>>(fields: I) -> Self {
        // Collect the fields before locking the names: the iterator may create other objects, which
        // need the lock too.
        let fields: Vec<_> = fields.into_iter().collect();
        let mut names = NAMES.lock().unwrap_or_else(PoisonError::into_inner);
        let fields = fields
            .into_iter()
            .map(|(name, value)| (names.shared(name.as_ref()), value));
        let mut fields: Vec<_> = fields.collect();
        drop(names);
        fields.sort_by(|(one, _), (other, _)| one.cmp(other));
        // `dedup_by` keeps the first field of each name, so it gets the value of the last one.
        fields.dedup_by(|later, first| {
            let is_same = later.0 == first.0;
            if is_same {
                std::mem::swap(&mut later.1, &mut first.1);
            }
            is_same
        });
        Object(Content::Stored(fields.into_boxed_slice()))
    }
}

/// The names of all existing objects.
static NAMES: LazyLock<Mutex<Names>> = LazyLock::new(Mutex::default);

#[derive(Default)]
struct Names {
    all: HashSet<Arc<str>>,
    /// The number of names when the unused ones were last removed.
    kept: usize,
}

impl Names {
    fn shared(&mut self, name: &str) -> Arc<str> {
        if let Some(shared) = self.all.get(name) {
            return shared.clone();
        }
        if self.all.len() > 2 * self.kept + 1024 {
            self.all.retain(|name| Arc::strong_count(name) > 1);
            self.kept = self.all.len();
        }
        let shared: Arc<str> = name.into();
        self.all.insert(shared.clone());
        shared
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_sorted_and_the_last_of_a_name_counts() {
        let object: Object = [("b", "1"), ("a", "2"), ("b", "3")]
            .map(|(name, value)| (name, value.into()))
            .into_iter()
            .collect();
        let fields: Vec<_> = object.iter().collect();
        assert_eq!(fields, [("a", &Value::from("2")), ("b", &Value::from("3"))]);
        assert_eq!(
            (object.get("b"), object.get("c"), object.len()),
            (Some(&Value::from("3")), None, 2)
        );
        let with = object.with([("0".into(), Value::Null), ("a".into(), Value::Null)]);
        let names: Vec<_> = with.keys().collect();
        assert_eq!(
            (names, with.get("a")),
            (vec!["0", "a", "b"], Some(&Value::Null))
        );
        let nested = ["a"]
            .into_iter()
            .map(|name| (name, Value::object([("b", Value::Null)])));
        assert_eq!(nested.collect::<Object>().len(), 1);
    }

    #[test]
    fn a_computed_object_stores_its_fields_only_for_a_borrower() {
        use crate::FromValue;

        struct Fixed;
        impl Texts for Fixed {
            fn compute(&self, take: &mut dyn FnMut(&Pairs<'_>)) {
                take(&[("a", "1"), ("b", "2")]);
            }
        }
        let object = Arc::new(Object::computed(Fixed));
        let is_stored =
            || matches!(&object.0, Content::Computed { stored, .. } if stored.get().is_some());
        let computed = Value::Object(object.clone());
        let plain = Value::object([("a", "1".into()), ("b", "2".into())]);
        assert_eq!(computed, plain);
        assert_ne!(computed, Value::object([("a", "1".into())]));
        assert_eq!(format!("{computed:?}"), format!("{plain:?}"));
        assert_eq!(serde_json::json!(computed), serde_json::json!(plain));
        let decode = |value| std::collections::BTreeMap::<String, u64>::from_value(value).ok();
        assert_eq!(decode(&computed), decode(&plain));
        assert!(!computed.has_unknown());
        assert!(!is_stored());
        assert_eq!(object.get("b"), Some(&Value::from("2")));
        assert!(is_stored());
        assert_eq!(size_of::<Object>(), 32, "each discovered target has one");
    }

    #[test]
    fn a_field_takes_little_memory() {
        assert_eq!(
            size_of::<(Arc<str>, Value)>(),
            48,
            "tens of thousands of targets have ten fields each"
        );
    }

    #[test]
    fn names_are_shared_and_forgotten_with_the_last_object_that_has_them() {
        let mut names = Names::default();
        let kept = names.shared("kept");
        (0..10_000).for_each(|number| drop(names.shared(&number.to_string())));
        assert!(names.all.len() < 2000, "{} names", names.all.len());
        assert!(Arc::ptr_eq(&kept, &names.shared("kept")));
    }
}
