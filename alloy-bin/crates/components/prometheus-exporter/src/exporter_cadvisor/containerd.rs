//! Questions to containerd, whose API is gRPC: `containerd.services.containers.v1`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use alloy_http::grpc;
use anyhow::{Context, ensure};
use prost::Message;
use serde::Deserialize;
use tokio::net::UnixStream;

use super::containers::Container;

/// The maximum size of an answer, the same as in cAdvisor.
const ANSWER_BYTES_MAX: usize = 16 << 20;

/// A containerd, which has a socket, and the namespace of its containers.
pub(super) struct Containerd {
    socket: PathBuf,
    namespace: String,
}

/// The messages of `containers.proto`, as far as they are needed.
#[derive(Message)]
struct GetContainerRequest {
    #[prost(string, tag = "1")]
    id: String,
}

#[derive(Message)]
struct GetContainerResponse {
    #[prost(message, optional, tag = "1")]
    container: Option<ContainerMessage>,
}

#[derive(Message)]
struct ContainerMessage {
    #[prost(btree_map = "string, string", tag = "2")]
    labels: BTreeMap<String, String>,
    #[prost(string, tag = "3")]
    image: String,
    #[prost(message, optional, tag = "5")]
    spec: Option<Any>,
}

/// A `google.protobuf.Any` whose value is JSON.
#[derive(Message)]
struct Any {
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

/// The parts of a container's specification (OCI) that have metrics.
#[derive(Deserialize)]
struct Specification {
    process: Option<Process>,
}

#[derive(Deserialize)]
struct Process {
    #[serde(default)]
    env: Vec<String>,
}

impl Containerd {
    pub(super) fn new(socket: PathBuf, namespace: String) -> Self {
        Containerd { socket, namespace }
    }

    /// Asks for a container.
    pub(super) async fn container(&self, id: &str) -> anyhow::Result<Container> {
        let stream = UnixStream::connect(&self.socket)
            .await
            .context("cannot connect")?;
        let message = GetContainerRequest { id: id.to_owned() }.encode_to_vec();
        let mut request = grpc::request(
            "http://containerd/containerd.services.containers.v1.Containers/Get",
            &message,
        )?;
        request
            .headers_mut()
            .insert("containerd-namespace", self.namespace.parse()?);
        let reply = grpc::call(stream, request, ANSWER_BYTES_MAX).await?;
        let code = reply.code().context("the answer has no gRPC status")?;
        ensure!(code == 0, "gRPC status {code}: {}", reply.description());
        let message = reply.message().context("the answer has no message")?;
        parse(id, message).context("the answer cannot be read")
    }
}

/// Reads the message `GetContainerResponse`.
fn parse(id: &str, message: &[u8]) -> Option<Container> {
    let ContainerMessage {
        labels,
        image,
        spec,
    } = GetContainerResponse::decode(message).ok()?.container?;
    let mut variables = Vec::new();
    if let Some(spec) = spec {
        let specification: Specification = serde_json::from_slice(&spec.value).ok()?;
        variables = specification
            .process
            .map(|process| process.env)
            .unwrap_or_default();
    }
    // The containers of a pod share the network of its sandbox.
    let has_network = labels
        .get("io.cri-containerd.kind")
        .is_some_and(|kind| kind == "sandbox");
    Some(Container {
        name: id.to_owned(),
        image,
        labels,
        variables,
        has_network,
        ..Container::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(number: u8, value: &[u8]) -> Vec<u8> {
        assert!(value.len() < 128);
        [&[number << 3 | 2, value.len() as u8][..], value].concat()
    }

    #[test]
    fn a_container_has_its_labels_and_variables() {
        let label = [field(1, b"io.kubernetes.pod.name"), field(2, b"web-1")].concat();
        let specification = [
            field(1, b"type"),
            field(2, br#"{"process":{"env":["A=1"]}}"#),
        ]
        .concat();
        // Field 9 is a number, which is skipped.
        let container = [
            field(1, b"id"),
            field(2, &label),
            field(3, b"nginx:1"),
            vec![9 << 3, 0x96, 1],
            field(5, &specification),
        ];
        let found = parse("id", &field(1, &container.concat())).unwrap();
        assert_eq!(found.labels["io.kubernetes.pod.name"], "web-1");
        assert_eq!(
            (found.name.as_str(), found.image.as_str(), found.has_network),
            ("id", "nginx:1", false)
        );
        assert_eq!(found.variables, ["A=1"]);
        assert_eq!(parse("id", &[0x0a, 5, 1]), None, "a length beyond the end");
    }
}
