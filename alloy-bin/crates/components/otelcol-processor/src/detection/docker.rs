//! The detector `docker`: what the Docker daemon says of the machine that it runs on.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use http::{Request, header};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::rt::TokioIo;
use serde_json::Value as Json;
use tokio::net::UnixStream;

use super::{Detected, Wanted};
use alloy_config::{Body, Decode};
use alloy_otlp::AnyValue;

/// The socket of the daemon, unless `DOCKER_HOST` names another.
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
        Docker { wanted: Wanted::read(body, &[("host.name", true), ("os.type", true)]) }
    }
}

impl Docker {
    /// Asks the daemon. The error says why there is no answer.
    pub(crate) async fn detect(&self) -> Result<Detected, String> {
        let socket = socket(std::env::var("DOCKER_HOST").ok().as_deref())?;
        let about = || format!("the Docker daemon at {}", socket.display());
        let info = ask(&socket).await.map_err(|error| format!("{}: {error:#}", about()))?;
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

fn socket(host: Option<&str>) -> Result<PathBuf, String> {
    match host.filter(|host| !host.is_empty()) {
        None => Ok(SOCKET.into()),
        Some(host) => host.strip_prefix("unix://").map(PathBuf::from).ok_or_else(|| {
            format!("DOCKER_HOST is {host:?}: only sockets, such as unix://{SOCKET}, are supported")
        }),
    }
}

async fn ask(socket: &Path) -> anyhow::Result<Json> {
    let stream = UnixStream::connect(socket).await?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let request = Request::get("/info").header(header::HOST, "docker").body(Full::new(Bytes::new()))?;
    let answer = async {
        let response = sender.send_request(request).await?;
        let status = response.status();
        anyhow::ensure!(status.is_success(), "it answers with status {status}");
        let body = Limited::new(response.into_body(), ANSWER_BYTES_MAX).collect().await;
        let body = body.map_err(|error| anyhow::anyhow!("{error}"))?;
        Ok(serde_json::from_slice(&body.to_bytes())?)
    };
    // The connection has to be polled until the answer is there.
    let mut connection = std::pin::pin!(connection);
    let mut answer = std::pin::pin!(answer);
    tokio::select! {
        answer = &mut answer => answer,
        closed = &mut connection => {
            closed?;
            answer.await
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::UnixListener;

    use super::*;

    #[tokio::test]
    async fn the_daemon_is_asked_through_its_socket() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("docker.sock");
        let listener = UnixListener::bind(&path).unwrap();
        let daemon = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = vec![0; 1024];
            let length = stream.read(&mut request).await.unwrap();
            assert!(request[..length].starts_with(b"GET /info HTTP/1.1\r\n"));
            let body = r#"{"Name":"box","OSType":"linux"}"#;
            let answer = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            stream.write_all(answer.as_bytes()).await.unwrap();
        });
        let info = ask(&path).await.unwrap();
        assert_eq!((info["Name"].as_str(), info["OSType"].as_str()), (Some("box"), Some("linux")));
        daemon.await.unwrap();
        assert!(ask(&folder.path().join("none")).await.is_err());
    }

    #[test]
    fn only_sockets_are_supported() {
        assert_eq!(socket(None), Ok(SOCKET.into()));
        assert_eq!(
            socket(Some("unix:///run/user/1000/docker.sock")),
            Ok("/run/user/1000/docker.sock".into())
        );
        assert!(socket(Some("tcp://10.0.0.1:2375")).is_err());
    }
}
