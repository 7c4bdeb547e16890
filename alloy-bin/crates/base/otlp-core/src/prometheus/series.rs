//! Converts the attributes of a resource, a scope and a point to the labels of a series.

use std::borrow::Cow;

use twox_hash::XxHash3_64;

use super::PrometheusOptions;
use super::names::label_name;
use crate::value::{Value, all, attributes, last, text};
use alloy_formats::proto::otlp::{export_request, resource, resource_items, scope};

/// A label's name and value.
pub(super) type Label<'b> = (Cow<'b, str>, Cow<'b, str>);

/// Labels that do not come from the point itself, each with its rank.
pub(super) type Base<'b> = Vec<(Cow<'b, str>, u8, Cow<'b, str>)>;

/// The rank of a resource's attributes, if they become labels. If several labels have the same
/// name, the one with the lowest rank is used.
const RESOURCE: u8 = 0;
/// The rank of the point's own attributes.
const POINT: u8 = 1;
/// The rank of `job`, `instance`, and the labels that identify the scope.
const IDENTITY: u8 = 2;

/// A `ResourceMetrics` message and the identity of its resource.
pub struct Resource<'b> {
    pub(super) metrics: &'b [u8],
    /// The encoded `Resource` message.
    pub(super) attributes: &'b [u8],
    /// The labels `job` and `instance`, if they are known.
    pub(super) identity: Base<'b>,
    /// The lane of the samples: the same for all resources with the same job and instance.
    pub lane: u64,
}

/// The resource attributes from which `job` and `instance` are derived.
const IDENTIFYING: [&str; 3] = ["service.namespace", "service.name", "service.instance.id"];

impl<'b> Resource<'b> {
    /// Returns the resources of a request that was checked before.
    pub fn all(body: &'b [u8]) -> impl Iterator<Item = Resource<'b>> {
        all(body, export_request::RESOURCES).map(Resource::of)
    }

    pub(crate) fn of(metrics: &'b [u8]) -> Self {
        let resource = last(metrics, resource_items::RESOURCE);
        let [namespace, name, instance] = IDENTIFYING.map(|wanted| {
            let found = attributes(resource, resource::ATTRIBUTES).find(|(key, _)| *key == wanted);
            found.map(|(_, value)| value.text())
        });
        let job = match (namespace, name) {
            (Some(namespace), Some(name)) => Some(Cow::Owned(format!("{namespace}/{name}"))),
            (_, name) => name,
        };
        let identity: Base<'b> = [("job", job), ("instance", instance)]
            .into_iter()
            .filter_map(|(label, value)| {
                Some((
                    label.into(),
                    IDENTITY,
                    value.filter(|value| !value.is_empty())?,
                ))
            })
            .collect();
        let text: String = identity
            .iter()
            .flat_map(|(name, _, value)| [name, "\0", value, "\0"])
            .collect();
        let lane = XxHash3_64::oneshot(text.as_bytes());
        Resource {
            metrics,
            attributes: resource,
            identity,
            lane,
        }
    }

    /// Returns a hash of all attributes. Resources with the same hash have the same series `target_info`.
    pub fn attributes_hash(&self) -> u64 {
        XxHash3_64::oneshot(self.attributes)
    }

    /// Returns a hash of all attributes, whatever their order is.
    pub fn unordered_attributes_hash(&self) -> u64 {
        all(self.attributes, resource::ATTRIBUTES)
            .map(XxHash3_64::oneshot)
            .fold(0, u64::wrapping_add)
    }

    /// Returns the attributes that do not belong to the resource's identity.
    pub(super) fn described(&self) -> impl Iterator<Item = (&'b str, Value<'b>)> {
        attributes(self.attributes, resource::ATTRIBUTES)
            .filter(|(key, _)| !IDENTIFYING.contains(key))
    }

    /// Returns true if `target_info` has something to say: the resource has an identity and further attributes.
    pub(super) fn has_target_info(&self) -> bool {
        !self.identity.is_empty() && self.described().next().is_some()
    }

    /// Returns the labels that all series of a scope share.
    pub(super) fn base(&self, options: PrometheusOptions, scope: &'b [u8]) -> Base<'b> {
        let mut base = if options.scope_labels {
            self.scope_identity(scope)
        } else {
            self.identity.clone()
        };
        if options.resource_labels {
            let promoted = attributes(self.attributes, resource::ATTRIBUTES);
            base.extend(promoted.map(|(key, value)| (label_name(key), RESOURCE, value.text())));
        }
        base
    }

    /// Returns the labels that identify the resource and the scope.
    pub(super) fn scope_identity(&self, scope: &'b [u8]) -> Base<'b> {
        let mut base = self.identity.clone();
        for (label, number) in [
            ("otel_scope_name", scope::NAME),
            ("otel_scope_version", scope::VERSION),
        ] {
            base.push((label.into(), IDENTITY, text(last(scope, number)).into()));
        }
        base
    }
}

/// Adds a label to sorted ones. If they have one with this name, the values are joined.
pub(super) fn add_label<'l>(labels: &mut Vec<Label<'l>>, name: &'l str, value: &'l str) {
    match labels.binary_search_by(|(known, _)| (**known).cmp(name)) {
        Ok(place) => labels[place].1 = format!("{};{value}", labels[place].1).into(),
        Err(place) => labels.insert(place, (name.into(), value.into())),
    }
}

/// Returns all labels, sorted by name. If several attributes become the same label, their values
/// are joined in the order of the attributes' names.
pub(super) fn labels<'l>(
    base: &'l Base<'_>,
    attributes: impl Iterator<Item = (&'l str, Value<'l>)>,
) -> Vec<Label<'l>> {
    let mut own: Vec<_> = attributes.collect();
    own.sort_by_key(|(key, _)| *key);
    let mut all: Base<'l> = base
        .iter()
        .map(|(name, rank, value)| (Cow::Borrowed(&**name), *rank, Cow::Borrowed(&**value)))
        .collect();
    all.extend(
        own.into_iter()
            .map(|(key, value)| (label_name(key), POINT, value.text())),
    );
    all.sort_by(|(one, one_rank, _), (other, other_rank, _)| {
        (one, one_rank).cmp(&(other, other_rank))
    });
    let (mut labels, mut rank_before): (Vec<Label<'l>>, u8) =
        (Vec::with_capacity(all.len()), RESOURCE);
    for (name, rank, value) in all {
        if value.is_empty() || name == "__name__" {
            continue;
        }
        match labels.last_mut() {
            Some((before, joined)) if *before == name => {
                if rank == rank_before {
                    let joined = joined.to_mut();
                    joined.push(';');
                    joined.push_str(&value);
                }
            }
            _ => {
                labels.push((name, value));
                rank_before = rank;
            }
        }
    }
    labels
}
