//! The metadata of Kubernetes objects, and the URLs that select them.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

use alloy_http::escape;

/// A kind of object, with only the fields that are used. Objects that compare equal are
/// interchangeable.
pub trait Object: DeserializeOwned + PartialEq + Send + Sync + 'static {
    /// The start of the URLs, such as `/api/v1`.
    const GROUP: &'static str;
    /// The name of the kind in URLs, such as `pods`.
    const PLURAL: &'static str;

    /// Returns the metadata of the object.
    fn meta(&mut self) -> &mut Meta;

    /// Returns a compact form for stores, if the kind has one: texts that each end with the byte 0xFF. Equal objects give
    /// equal bytes.
    fn to_packed(&self) -> Option<Vec<u8>> {
        None
    }

    /// Reads the result of [`Object::to_packed`].
    fn from_packed(_bytes: &[u8]) -> Option<Self> {
        None
    }
}

/// The metadata that all objects have.
#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(rename_all = "camelCase", default)]
pub struct Meta {
    /// The name, which is unique within the namespace and kind.
    pub name: Box<str>,
    /// The namespace, or an empty string for cluster-wide objects.
    pub namespace: Box<str>,
    /// The unique ID. A later object with the same name has a different one.
    pub uid: Box<str>,
    /// The version of the object. The watcher removes it, because it changes with every update.
    pub resource_version: Box<str>,
    /// The time at which the object was created, in RFC 3339.
    #[serde(deserialize_with = "null_is_empty")]
    pub creation_timestamp: Box<str>,
    /// The labels, which selectors refer to.
    #[serde(deserialize_with = "null_is_empty")]
    pub labels: BTreeMap<Box<str>, Box<str>>,
    /// The annotations: additional information about the object.
    #[serde(deserialize_with = "null_is_empty")]
    pub annotations: BTreeMap<Box<str>, Box<str>>,
    /// The owners of the object.
    #[serde(deserialize_with = "null_is_empty")]
    pub owner_references: Box<[Owner]>,
}

/// An owner of an object.
#[derive(Debug, Clone, PartialEq, Deserialize, Default)]
#[serde(default)]
pub struct Owner {
    /// The kind of the owner, such as `ReplicaSet`.
    pub kind: Box<str>,
    /// The name of the owner.
    pub name: Box<str>,
    /// The unique ID of the owner.
    pub uid: Box<str>,
    /// True if the owner is the controller that creates and deletes the object.
    pub controller: bool,
}

/// A selection of objects of one kind.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub struct Selection {
    /// The namespace, or an empty string for all namespaces.
    pub namespace: String,
    /// The label selector, in the syntax of the API.
    pub labels: String,
    /// The field selector, in the syntax of the API.
    pub fields: String,
}

impl Selection {
    /// Returns the path and the selectors of a request. More parameters can be appended.
    pub(super) fn path<T: Object>(&self) -> String {
        let namespace = match self.namespace.as_str() {
            "" => String::new(),
            namespace => format!("/namespaces/{}", escape(namespace)),
        };
        let mut path = format!("{}{namespace}/{}?", T::GROUP, T::PLURAL);
        for (name, selector) in [
            ("labelSelector", &self.labels),
            ("fieldSelector", &self.fields),
        ] {
            if !selector.is_empty() {
                path.push_str(&format!("{name}={}&", escape(selector)));
            }
        }
        path
    }

    /// Returns true if the server leaves out most objects.
    pub(super) fn is_narrow(&self) -> bool {
        !self.fields.is_empty()
    }
}

/// Reads `null` as the default value, because Go sometimes writes an empty list as `null`.
pub fn null_is_empty<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}
