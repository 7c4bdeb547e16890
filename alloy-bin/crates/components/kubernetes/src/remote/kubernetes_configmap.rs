//! `remote.kubernetes.configmap`: exports the data of a ConfigMap.

use super::object_data::{Kind, ObjectData};
use alloy_component::Polled;
use alloy_kube_client::DataKind;

/// The kind of object.
#[derive(Default)]
pub struct ConfigMap;

/// The component `remote.kubernetes.configmap`.
pub type KubernetesConfigMap = Polled<ObjectData<ConfigMap>>;

impl Kind for ConfigMap {
    const NAME: &'static str = "remote.kubernetes.configmap";
    const KIND: DataKind = DataKind::ConfigMap;
}
