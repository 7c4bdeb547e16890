//! The detector `docker`: what the Docker daemon says of the machine that it runs on.

use std::time::Duration;

use serde_json::Value as Json;

use super::{Detected, Wanted};
use alloy_config::{Body, Decode};
use alloy_docker_client::{Access, Engine};
use alloy_http::HttpClientOptions;
use alloy_otlp_core::AnyValue;

/// The socket of the daemon, unless `DOCKER_HOST` has another address.
const SOCKET: &str = "/var/run/docker.sock";
/// The maximum size of the daemon's answer, which usually has a few KiB.
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// The arguments of the detector.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Docker {
    wanted: Wanted,
}

impl Decode for Docker {
    fn decode(body: &mut Body<'_>) -> Self {
        Docker {
            wanted: Wanted::read(body, &[("host.name", true), ("os.type", true)]),
        }
    }
}

impl Docker {
    /// Asks the daemon. The error says why there is no answer.
    pub(crate) async fn detect(&self) -> Result<Detected, String> {
        self.detect_at(&access(&std::env::var("DOCKER_HOST").unwrap_or_default())?)
            .await
    }

    async fn detect_at(&self, access: &Access) -> Result<Detected, String> {
        let engine = Engine::new(access).with_answer_limit(ANSWER_BYTES_MAX);
        // The processor has one timeout for all detectors.
        let info: Json = engine
            .get("/info", Duration::MAX)
            .await
            .map_err(|problem| problem.to_string())?;
        let mut detected = Detected::with_schema();
        for (name, field) in [("host.name", "Name"), ("os.type", "OSType")] {
            let text = info.get(field).and_then(Json::as_str).unwrap_or_default();
            if self.wanted.has(name) && !text.is_empty() {
                detected.add(name, AnyValue::text(text));
            }
        }
        Ok(detected)
    }
}

/// Reads the value of `DOCKER_HOST`.
fn access(host: &str) -> Result<Access, String> {
    match host.strip_prefix("unix://") {
        _ if host.is_empty() => Ok(Access::at_socket(SOCKET.into())),
        // As for Docker's own tools, the path may be relative.
        Some(path) => Ok(Access::at_socket(path.into())),
        None => Access::parse(host, HttpClientOptions::default())
            .map_err(|reason| format!("DOCKER_HOST: {reason}")),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
    use tokio::net::{TcpListener, UnixListener};

    use super::*;

    async fn answer(mut stream: impl AsyncRead + AsyncWrite + Unpin) {
        let mut request = vec![0; 1024];
        let length = stream.read(&mut request).await.unwrap();
        assert!(request[..length].starts_with(b"GET /info HTTP/1.1\r\n"));
        let body = r#"{"Name":"box","OSType":"linux"}"#;
        let answer = format!(
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(answer.as_bytes()).await.unwrap();
    }

    async fn detect(host: String) -> Result<Vec<String>, String> {
        let docker = Docker {
            wanted: Wanted(vec!["host.name", "os.type"]),
        };
        let detected = docker.detect_at(&access(&host)?).await?;
        Ok(detected
            .attributes
            .iter()
            .map(|(name, value)| format!("{name}={}", value.to_text()))
            .collect())
    }

    #[tokio::test]
    async fn the_daemon_is_asked_through_its_socket() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("docker.sock");
        let listener = UnixListener::bind(&path).unwrap();
        let daemon = tokio::spawn(async move { answer(listener.accept().await.unwrap().0).await });
        assert_eq!(
            detect(format!("unix://{}", path.display())).await.unwrap(),
            ["host.name=box", "os.type=linux"]
        );
        daemon.await.unwrap();
        assert!(
            detect(format!("unix://{}/none", folder.path().display()))
                .await
                .is_err()
        );
    }

    #[tokio::test]
    async fn the_daemon_is_asked_over_tcp() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let host = format!("tcp://{}", listener.local_addr().unwrap());
        let daemon = tokio::spawn(async move { answer(listener.accept().await.unwrap().0).await });
        assert_eq!(
            detect(host).await.unwrap(),
            ["host.name=box", "os.type=linux"]
        );
        daemon.await.unwrap();
    }

    #[test]
    fn docker_host_is_empty_or_the_address_of_an_engine() {
        assert_eq!(access(""), Ok(Access::at_socket(SOCKET.into())));
        let path = "/run/user/1000/docker.sock";
        assert_eq!(
            access(&format!("unix://{path}")),
            Ok(Access::at_socket(path.into()))
        );
        assert!(
            access("ssh://box")
                .unwrap_err()
                .starts_with("DOCKER_HOST: \"ssh://box\" is not the address")
        );
    }
}
