//! Requests to a container engine: Docker, or Podman with the same API.
#![forbid(unsafe_code)]

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, Uri};
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

use alloy_config::{Body, ShownUrl, with_shown_urls};
use alloy_http::{HttpClient, HttpClientOptions, parse_url, read};

/// The default for the maximum size of an answer that is not a log. A container has a few KiB in a list.
const ANSWER_BYTES_MAX: usize = 64 << 20;
/// The maximum number of bytes that are read of an error.
const ERROR_BYTES_MAX: usize = 64 << 10;

/// The place of the engine, and the options for requests to it.
#[derive(Debug, Clone, PartialEq)]
pub struct Access {
    /// The address as it was given.
    host: String,
    place: Place,
    http: HttpClientOptions,
}

#[derive(Debug, Clone, PartialEq)]
enum Place {
    Socket(PathBuf),
    Url(Uri),
}

impl Access {
    /// Reads the argument `host`. The options count only for `http://` and `https://`, as in Alloy.
    pub fn read(body: &mut Body<'_>, http: HttpClientOptions) -> Self {
        let host: String = body.required("host");
        Access::parse(&host, http).unwrap_or_else(|reason| {
            // A missing or unknown value is reported elsewhere.
            if !host.is_empty() {
                body.error_at("host", reason);
            }
            Access {
                host,
                place: Place::Url(Uri::default()),
                http: HttpClientOptions::default(),
            }
        })
    }

    /// Parses the address of an engine. The options count only for `http://` and `https://`. The error is
    /// human-readable.
    pub fn parse(host: &str, http: HttpClientOptions) -> Result<Self, String> {
        const EXAMPLES: &str =
            r#""unix:///var/run/docker.sock", "tcp://HOST:2375", "https://HOST:2376""#;
        let place = match host.split_once("://") {
            Some(("unix", path)) if path.starts_with('/') => Ok(Place::Socket(path.into())),
            Some(("tcp", address)) => parse_url(&format!("http://{address}")).map(Place::Url),
            Some(("http" | "https", _)) => parse_url(host).map(Place::Url),
            Some(("npipe", _)) => Err("named pipes exist on Windows only".to_owned()),
            _ => Err(format!(
                "\"{}\" is not the address of an engine",
                ShownUrl(host)
            )),
        };
        let place = place.map_err(|reason| format!("{reason}; examples: {EXAMPLES}"))?;
        let http = if host.starts_with("http") {
            http
        } else {
            HttpClientOptions::default()
        };
        Ok(Access {
            host: ShownUrl(host).to_string(),
            place,
            http,
        })
    }

    /// Returns the access to an engine that listens on a Unix socket.
    pub fn at_socket(path: PathBuf) -> Self {
        let host = format!("unix://{}", path.display());
        Access {
            host,
            place: Place::Socket(path),
            http: HttpClientOptions::default(),
        }
    }

    /// Returns the options of a client, and the URL before the path of a request.
    pub fn options_and_url(&self) -> (HttpClientOptions, String) {
        match &self.place {
            Place::Socket(path) => (
                HttpClientOptions::at_socket(path.clone()),
                "http://docker".to_owned(),
            ),
            // Each log has its own connection, so that a reader that waits blocks no other.
            Place::Url(url) => (
                self.http.clone().watching().without_http2(),
                url.to_string().trim_end_matches('/').to_owned(),
            ),
        }
    }

    /// Returns the address as messages show it.
    pub fn host(&self) -> &str {
        &self.host
    }
}

/// The connections to one engine.
pub struct Engine {
    access: Access,
    client: HttpClient,
    /// The URL before the path of a request.
    base: String,
    answer_bytes_max: usize,
}

/// The reason why a request has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The engine has refused the request.
    #[error("the engine says {code}: {message}")]
    Status {
        /// The HTTP status.
        code: u16,
        /// The reason that the engine gives.
        message: String,
    },
    /// There was no valid answer.
    #[error("{0}")]
    NoAnswer(String),
    /// The engine cannot read a log on.
    #[error("the engine cannot read the log: {0}")]
    Log(String),
}

impl Problem {
    /// Returns the status code, if the engine sent one.
    pub fn code(&self) -> Option<u16> {
        match self {
            Problem::Status { code, .. } => Some(*code),
            _ => None,
        }
    }
}

/// The body of an error.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Refusal {
    message: String,
}

impl Engine {
    /// Creates a client. Connections are opened only when needed.
    pub fn new(access: &Access) -> Self {
        let (options, base) = access.options_and_url();
        Engine {
            access: access.clone(),
            client: HttpClient::new(&options),
            base,
            answer_bytes_max: ANSWER_BYTES_MAX,
        }
    }

    /// Sets the maximum size of the answers that [`Engine::get`] reads.
    pub fn with_answer_limit(self, answer_bytes_max: usize) -> Self {
        Engine {
            answer_bytes_max,
            ..self
        }
    }

    /// Returns the address and the options of the engine.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// Sends a request and returns the whole answer.
    pub async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        within: Duration,
    ) -> Result<T, Problem> {
        let whole = async {
            let response = self.request(path).await?;
            read(response, self.answer_bytes_max)
                .await
                .map_err(|error| self.no_answer(&error))
        };
        let body = tokio::time::timeout(within, whole)
            .await
            .unwrap_or_else(|_| Err(self.too_late(within)))?;
        serde_json::from_slice(&body).map_err(|error| {
            Problem::NoAnswer(format!(
                "what answers at {} is no container engine: {error}",
                self.access.host
            ))
        })
    }

    /// Sends a request and returns the head of the answer. There is no timeout.
    pub async fn request(&self, path: &str) -> Result<Response<Incoming>, Problem> {
        let mut request = Request::new(Bytes::new());
        *request.uri_mut() = format!("{}{path}", self.base)
            .parse()
            .map_err(|error: http::uri::InvalidUri| self.no_answer(&error.into()))?;
        let response = self
            .client
            .send(request)
            .await
            .map_err(|error| self.no_answer(&error))?;
        if response.status().is_success() {
            return Ok(response);
        }
        let code = response.status().as_u16();
        let body = read(response, ERROR_BYTES_MAX).await.unwrap_or_default();
        let Refusal { message } = serde_json::from_slice(&body).unwrap_or_default();
        let text = || {
            let text = String::from_utf8_lossy(&body[..body.len().min(200)]);
            with_shown_urls(text.trim()).into_owned()
        };
        Err(Problem::Status {
            code,
            message: if message.is_empty() { text() } else { message },
        })
    }

    /// Returns the error for an answer that has not come in time.
    pub fn too_late(&self, within: Duration) -> Problem {
        Problem::NoAnswer(format!(
            "the engine at {} has not answered within {within:?}",
            self.access.host
        ))
    }

    /// Says what to do if the engine cannot be reached.
    fn no_answer(&self, error: &anyhow::Error) -> Problem {
        let host = &self.access.host;
        let kind = error
            .chain()
            .find_map(|cause| Some(cause.downcast_ref::<io::Error>()?.kind()));
        let advice = match (&self.access.place, kind) {
            (Place::Socket(_), Some(ErrorKind::PermissionDenied)) => {
                "the agent's user may not use the socket: run the agent with the socket's group (docker), or as root"
            }
            (Place::Socket(_), Some(ErrorKind::NotFound)) => {
                "there is no such socket: start the engine, or mount the socket if the agent runs in a container"
            }
            (_, Some(ErrorKind::ConnectionRefused)) => "nobody listens there: start the engine",
            _ => {
                return Problem::NoAnswer(format!(
                    "no answer from the engine at {host}: {error:#}"
                ));
            }
        };
        Problem::NoAnswer(format!("cannot connect to {host}: {advice}"))
    }
}

/// Reads `null`, which Go writes for empty lists and maps, as an empty value.
pub fn null_is_empty<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Default + Deserialize<'de>,
{
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(host: &str) -> Result<Access, String> {
        Access::parse(host, HttpClientOptions::default())
    }

    #[test]
    fn a_host_is_a_socket_or_a_url() {
        let check = |host: &str, expected: &str| {
            let place = parse(host).map(|access| match access.place {
                Place::Socket(path) => path.display().to_string(),
                Place::Url(url) => url.to_string(),
            });
            assert_eq!(place.as_deref(), Ok(expected), "{host}");
        };
        check("unix:///var/run/docker.sock", "/var/run/docker.sock");
        check("tcp://127.0.0.1:2375", "http://127.0.0.1:2375/");
        check("http://proxy:2375/docker/", "http://proxy:2375/docker/");
        check("https://[::1]:2376", "https://[::1]:2376/");
        let refused = |host: &str, expected: &str| {
            let error = parse(host).unwrap_err();
            assert!(
                error.contains(expected) && error.contains("unix:///var/run/docker.sock"),
                "{error}"
            );
        };
        refused("/var/run/docker.sock", "is not the address of an engine");
        refused("unix://docker.sock", "is not the address of an engine");
        refused("localhost:2375", "is not the address of an engine");
        refused("tcp://", "the URL is not valid: empty host");
        refused("npipe:////./pipe/docker_engine", "on Windows only");
    }

    #[tokio::test]
    async fn an_engine_that_cannot_be_reached_says_what_to_do() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("docker.sock");
        let host = format!("unix://{}", path.display());
        let ask = async || {
            let engine = Engine::new(&parse(&host).unwrap());
            engine
                .get::<serde_json::Value>("/version", Duration::from_secs(60))
                .await
                .unwrap_err()
                .to_string()
        };
        assert!(
            ask()
                .await
                .contains("there is no such socket: start the engine"),
            "{}",
            ask().await
        );
        // The socket stays when its engine dies.
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        assert_eq!(
            ask().await,
            format!("cannot connect to {host}: nobody listens there: start the engine")
        );
    }
}
