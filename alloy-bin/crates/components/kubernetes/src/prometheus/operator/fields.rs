//! Reads the fields of an object one by one, and keeps track of the unused ones.

use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json};

/// The fields of an object that were not read yet. A field with the value null counts as missing.
pub(crate) struct Fields {
    inside: String,
    rest: Map<String, Json>,
}

impl Fields {
    /// Wraps the fields of an object. `inside` is the path to the object, for error messages.
    pub(crate) fn new(inside: &str, object: &Json) -> Result<Self, String> {
        match object {
            Json::Object(fields) => Ok(Fields {
                inside: inside.to_owned(),
                rest: fields.clone(),
            }),
            _ => Err(format!("{inside}: is no object")),
        }
    }

    /// Returns true if the field is there and was not read yet.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.rest.get(name).is_some_and(|value| !value.is_null())
    }

    /// Removes a field and returns its value.
    pub(crate) fn take(&mut self, name: &str) -> Option<Json> {
        self.rest.remove(name).filter(|value| !value.is_null())
    }

    /// Removes a field and converts its value to this type.
    pub(crate) fn read<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, String> {
        let value = self.take(name);
        value
            .map(|value| serde_json::from_value(value).map_err(|error| self.error(name, error)))
            .transpose()
    }

    /// Removes a field and converts its value to this type. A missing field has the type's default
    /// value.
    pub(crate) fn read_or<T: DeserializeOwned + Default>(
        &mut self,
        name: &str,
    ) -> Result<T, String> {
        Ok(self.read(name)?.unwrap_or_default())
    }

    /// Removes a field that contains an object, and returns the fields of that object.
    pub(crate) fn object(&mut self, name: &str) -> Result<Option<Fields>, String> {
        let place = self.place(name);
        self.take(name)
            .map(|object| Fields::new(&place, &object))
            .transpose()
    }

    /// Moves fields to a configuration, where they get other names.
    pub(crate) fn pass(&mut self, into: &mut Map<String, Json>, names: &[(&str, &str)]) {
        for (name, other) in names {
            if let Some(value) = self.take(name) {
                into.insert((*other).to_owned(), value);
            }
        }
    }

    /// Returns an error message for a field.
    pub(crate) fn error(&self, name: &str, problem: impl std::fmt::Display) -> String {
        format!("{}: {problem}", self.place(name))
    }

    fn place(&self, name: &str) -> String {
        if self.inside.is_empty() {
            name.to_owned()
        } else {
            format!("{}.{name}", self.inside)
        }
    }

    /// Returns the paths of the fields that were not read.
    pub(crate) fn unknown(&self) -> impl Iterator<Item = String> {
        self.rest.keys().map(|name| self.place(name))
    }
}
