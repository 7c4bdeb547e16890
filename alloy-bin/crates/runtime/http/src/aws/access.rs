//! The variables, files and servers that reqsign may use, with the agent's limits and error messages.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context as _, anyhow, ensure};
use bytes::Bytes;
use http::{Request, Response, header};
use http_body_util::Full;
use reqsign_aws_v4::ECSCredentialProvider;
use reqsign_core::{BoxedFuture, Context, FileRead, HttpSend, StaticEnv};
use tokio::io::AsyncReadExt as _;

use super::super::client::{USER_AGENT, read};
use super::super::options::ConnectionOptions;
use super::super::repeat::Repeat;
use super::super::transport::Transport;
use super::signature::Hashes;
use alloy_config::{ShownUrl, decode_text};

/// The maximum size of a file, and of an answer. Temporary keys have about 2 kB.
const BYTES_MAX: usize = 1 << 20;

/// The environment variables of the process, or those of a test. An empty one counts as not set.
pub(in super::super) struct Variables {
    all: HashMap<String, String>,
    /// The client of the server that the variables of a container name.
    pub(super) container: ECSCredentialProvider,
}

impl Variables {
    pub(super) fn of_process() -> Self {
        let all = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        Variables::new(all, ECSCredentialProvider::new())
    }

    /// Returns the variables of a test. `ecs_agent` is the URL of its server for relative URIs.
    #[cfg(test)]
    pub(in super::super) fn given(variables: &[(&str, &str)], ecs_agent: &str) -> Self {
        let all = variables
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()));
        let container = ECSCredentialProvider::new().with_metadata_uri_override(ecs_agent);
        Variables::new(all, container)
    }

    fn new(all: impl Iterator<Item = (String, String)>, container: ECSCredentialProvider) -> Self {
        let all = all
            .filter(|(name, value)| {
                (name.starts_with("AWS_") || name == "HOME") && !value.is_empty()
            })
            .collect();
        Variables { all, container }
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.all.get(name).map(String::as_str)
    }
}

/// The way to a server.
#[derive(Clone, Copy)]
pub(super) enum Route {
    /// STS is reached through the endpoint's proxy.
    Proxied,
    /// A proxy would get the token of the pod, and would ask the server of its own machine.
    Direct,
}

/// Runs the calls of reqsign.
pub(super) struct Access {
    pub(super) variables: Variables,
    proxied: Arc<Transport>,
    direct: Arc<Transport>,
}

impl Access {
    pub(super) fn new(connection: &ConnectionOptions, variables: Variables) -> Self {
        // The certificates are those of the endpoint, not of these servers.
        let mut options = ConnectionOptions {
            http2: true,
            ..ConnectionOptions::default()
        };
        let direct = Arc::new(Transport::new(&options));
        options.proxy = connection.proxy.clone();
        Access {
            variables,
            proxied: Arc::new(Transport::new(&options)),
            direct,
        }
    }

    /// Runs one call. It fails if a request has failed, or if a file that exists is unreadable.
    pub(super) async fn call<T>(
        &self,
        route: Route,
        call: impl FnOnce(Context) -> BoxedFuture<'static, reqsign_core::Result<T>>,
    ) -> anyhow::Result<T> {
        let io = Io {
            transport: match route {
                Route::Proxied => self.proxied.clone(),
                Route::Direct => self.direct.clone(),
            },
            failure: Arc::default(),
        };
        let variables = StaticEnv {
            home_dir: self.variables.get("HOME").map(Into::into),
            envs: self.variables.all.clone(),
        };
        let context = Context::new()
            .with_env(variables)
            .with_crypto(Hashes)
            .with_file_read(io.clone())
            .with_http_send(io.clone());
        let result = call(context).await;
        let failure = io
            .failure
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        match failure {
            Some(failure) => Err(failure),
            // IMPORTANT: the sources of the error are left out, because that of a parser may quote a key.
            None => result.map_err(|error| anyhow!("{error}")),
        }
    }
}

/// The files and servers of one call.
#[derive(Clone)]
struct Io {
    transport: Arc<Transport>,
    /// The last failure. reqsign would drop its cause, or go on without the file.
    failure: Arc<Mutex<Option<anyhow::Error>>>,
}

impl Io {
    fn fail(&self, failure: anyhow::Error) -> reqsign_core::Error {
        let error = reqsign_core::Error::unexpected(failure.to_string());
        *self.failure.lock().unwrap_or_else(PoisonError::into_inner) = Some(failure);
        error
    }
}

impl std::fmt::Debug for Io {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Io").finish_non_exhaustive()
    }
}

impl FileRead for Io {
    async fn file_read(&self, path: &str) -> reqsign_core::Result<Vec<u8>> {
        let opened = match tokio::fs::File::open(path).await {
            // The shared files are optional.
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(error.into()),
            opened => opened,
        };
        let text = async {
            let mut bytes = Vec::new();
            let mut file = opened?.take(BYTES_MAX as u64 + 1);
            file.read_to_end(&mut bytes).await?;
            ensure!(bytes.len() <= BYTES_MAX, "it is larger than 1 MiB");
            let text = decode_text(&bytes).context("it is not UTF-8")?;
            Ok(text.into_owned().into_bytes())
        };
        let text = text.await.with_context(|| format!("cannot read {path}"));
        text.map_err(|failure| self.fail(failure))
    }
}

impl HttpSend for Io {
    async fn http_send(&self, request: Request<Bytes>) -> reqsign_core::Result<Response<Bytes>> {
        let answer = ask(&self.transport, request).await;
        answer
            .map(Response::new)
            .map_err(|failure| self.fail(failure))
    }
}

/// Sends a request, and returns the body of an answer with success. reqsign would quote the body of any other.
async fn ask(transport: &Transport, request: Request<Bytes>) -> anyhow::Result<Bytes> {
    let (mut parts, body) = request.into_parts();
    // The client writes this header itself, and HTTP/2 has none.
    parts.headers.remove(header::HOST);
    parts.headers.insert(header::USER_AGENT, USER_AGENT.clone());
    // The query has the external ID of a role.
    let mut url = ShownUrl(&parts.uri).to_string();
    url.truncate(url.find('?').unwrap_or(url.len()));
    let make = || Request::from_parts(parts.clone(), Full::new(body.clone()));
    // Further keys do no harm, so the request may be repeated.
    let response = transport.request(Repeat::Harmless, make).await;
    let response = response.with_context(|| format!("cannot ask {url} for keys"))?;
    crate::retry_after::note(&response);
    let status = response.status();
    let answer = read(response, BYTES_MAX).await?;
    ensure!(
        status.is_success(),
        "{url} answered with status {status} {}",
        error_code(&answer)
    );
    // The name of a machine's role becomes a part of a URL.
    Ok(answer.slice_ref(answer.trim_ascii()))
}

/// Returns the error's code of AWS, which contains no secret. Nothing else of the answer is shown.
fn error_code(answer: &[u8]) -> String {
    let text = String::from_utf8_lossy(answer);
    let code = text
        .split_once("<Code>")
        .and_then(|(_, rest)| rest.split_once("</Code>"));
    code.map_or("", |(code, _)| code).chars().take(80).collect()
}
