//! The compact form of a pod: its texts in one allocation, instead of some sixty. Every member stores every pod.
//!
//! Each text ends with the byte 0xFF, which UTF-8 never contains. Numbers are texts, and a list begins with its length.

use std::collections::BTreeMap;

use super::objects::{Container, ContainerPort, ContainerStatus, Pod, PodSpec, PodStatus};
use crate::object::{Meta, Object, Owner};
use crate::stored::END;

impl Object for Pod {
    const GROUP: &'static str = "/api/v1";
    const PLURAL: &'static str = "pods";

    fn meta(&mut self) -> &mut Meta {
        &mut self.metadata
    }

    fn to_packed(&self) -> Option<Vec<u8>> {
        let mut bytes = Vec::with_capacity(2048);
        self.pack(&mut bytes);
        Some(bytes)
    }

    fn from_packed(mut bytes: &[u8]) -> Option<Self> {
        Pod::unpack(&mut bytes)
    }
}

trait Pack: Sized {
    fn pack(&self, bytes: &mut Vec<u8>);
    fn unpack(rest: &mut &[u8]) -> Option<Self>;
}

/// Implements `Pack` for a struct. It does not compile if a field is missing.
macro_rules! pack_fields {
    ($kind:ident: $($field:ident),+) => {
        impl Pack for $kind {
            fn pack(&self, bytes: &mut Vec<u8>) {
                $(self.$field.pack(bytes);)+
            }

            fn unpack(rest: &mut &[u8]) -> Option<Self> {
                Some($kind { $($field: Pack::unpack(rest)?),+ })
            }
        }
    };
}

pack_fields!(Pod: metadata, spec, status);
pack_fields!(Meta: name, namespace, uid, resource_version, creation_timestamp, labels, annotations, owner_references);
pack_fields!(Owner: kind, name, uid, controller);
pack_fields!(PodSpec: node_name, hostname, host_network, containers, init_containers);
pack_fields!(Container: name, image, ports);
pack_fields!(ContainerPort: container_port, name, protocol);
pack_fields!(PodStatus: phase, pod_ip, host_ip, start_time, ready, container_statuses, init_container_statuses);
pack_fields!(ContainerStatus: name, container_id, image_id, restart_count);

fn put_text(text: &str, bytes: &mut Vec<u8>) {
    bytes.extend_from_slice(text.as_bytes());
    bytes.push(END);
}

fn take_text<'a>(rest: &mut &'a [u8]) -> Option<&'a str> {
    let (text, behind) = rest.split_at(memchr::memchr(END, rest)?);
    *rest = &behind[1..];
    str::from_utf8(text).ok()
}

impl Pack for Box<str> {
    fn pack(&self, bytes: &mut Vec<u8>) {
        put_text(self, bytes);
    }

    fn unpack(rest: &mut &[u8]) -> Option<Self> {
        take_text(rest).map(Box::from)
    }
}

impl Pack for u32 {
    fn pack(&self, bytes: &mut Vec<u8>) {
        put_text(&self.to_string(), bytes);
    }

    fn unpack(rest: &mut &[u8]) -> Option<Self> {
        take_text(rest)?.parse().ok()
    }
}

impl Pack for bool {
    fn pack(&self, bytes: &mut Vec<u8>) {
        u32::from(*self).pack(bytes);
    }

    fn unpack(rest: &mut &[u8]) -> Option<Self> {
        Some(u32::unpack(rest)? == 1)
    }
}

impl<T: Pack> Pack for Box<[T]> {
    fn pack(&self, bytes: &mut Vec<u8>) {
        put_text(&self.len().to_string(), bytes);
        self.iter().for_each(|element| element.pack(bytes));
    }

    fn unpack(rest: &mut &[u8]) -> Option<Self> {
        let count = take_text(rest)?.parse().ok()?;
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            elements.push(T::unpack(rest)?);
        }
        Some(elements.into())
    }
}

impl Pack for BTreeMap<Box<str>, Box<str>> {
    fn pack(&self, bytes: &mut Vec<u8>) {
        put_text(&self.len().to_string(), bytes);
        for (name, value) in self {
            name.pack(bytes);
            value.pack(bytes);
        }
    }

    fn unpack(rest: &mut &[u8]) -> Option<Self> {
        let mut map = BTreeMap::new();
        for _ in 0..u32::unpack(rest)? {
            map.insert(Pack::unpack(rest)?, Pack::unpack(rest)?);
        }
        Some(map)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_packed_pod_is_read_as_it_was() {
        let full = r#"{
            "metadata": {"name": "n", "labels": {"a": "", "b": "1"}, "annotations": {"c": "\u00ff\u0000\n"},
                "ownerReferences": [{"kind": "Job", "controller": true}, {"name": "o"}]},
            "spec": {"hostNetwork": true, "containers": [{"name": "c", "ports": [{"containerPort": 65535}, {}]}, {}]},
            "status": {"conditions": [{"type": "Ready", "status": "True"}], "initContainerStatuses": [{"restartCount": 255}]}}"#;
        for json in [full, r#"{"metadata": {}}"#] {
            let pod: Pod = serde_json::from_str(json).unwrap();
            assert_eq!(Pod::from_packed(&pod.to_packed().unwrap()), Some(pod));
        }
    }
}
