//! `remote.kubernetes.secret`: exports the data of a Secret.

use super::object_data::{Kind, ObjectData};
use alloy_component::Polled;
use alloy_kube_client::DataKind;

/// The kind of object.
#[derive(Default)]
pub struct Secret;

/// The component `remote.kubernetes.secret`.
pub type KubernetesSecret = Polled<ObjectData<Secret>>;

impl Kind for Secret {
    const NAME: &'static str = "remote.kubernetes.secret";
    const KIND: DataKind = DataKind::Secret;
}
