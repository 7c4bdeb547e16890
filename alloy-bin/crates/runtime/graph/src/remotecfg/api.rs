//! The requests to the server: the service `collector.v1.CollectorService` of
//! <https://github.com/grafana/alloy-remote-config>, with the Connect protocol and protobuf messages.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, bail};
use bytes::Bytes;
use http::{HeaderValue, Method, Request, StatusCode, header};

use alloy_config::{ShownUrl, with_shown_urls};
use alloy_formats::proto::map_entry;
use alloy_formats::protobuf::tag::{delimited, varint};
use alloy_formats::wire::Fields;
use alloy_formats::{put_bytes, put_varint};
use alloy_http::{HttpClient, parse_url, read};

use super::arguments::{Arguments, RESERVED, seed};

// The fields of `collector.proto`.
alloy_formats::proto_numbers! {
    /// The fields that the requests share. `UnregisterCollectorRequest` has only the ID.
    collector_request { ID = 1, LOCAL_ATTRIBUTES = 4 }
    register_collector_request { NAME = 3 }
    get_config_request { HASH = 3, REMOTE_CONFIG_STATUS = 5 }
    get_config_response { CONTENT = 1, HASH = 2, NOT_MODIFIED = 3 }
    remote_config_status { STATUS = 1, ERROR_MESSAGE = 2 }
    remote_config_statuses { APPLIED = 1, FAILED = 3 }
}

/// The maximum time for a request.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum size of an answer.
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// The maximum length of a server's error message that is shown.
const SHOWN_CHARS_MAX: usize = 300;

/// The client of one server, with the description of this agent.
pub(super) struct Api {
    client: HttpClient,
    url: String,
    id: String,
    name: String,
    attributes: Vec<(String, String)>,
}

/// The result of loading the server's last configuration.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) enum LoadResult {
    /// There was no configuration yet.
    #[default]
    Unset,
    Applied,
    Failed(String),
}

/// The answer to a request for the configuration.
#[derive(Debug, PartialEq)]
pub(super) enum Answer {
    /// The configuration is the same as before.
    Unchanged,
    Text {
        text: String,
        hash: String,
    },
}

impl LoadResult {
    pub(super) fn of(result: &Result<(), String>) -> LoadResult {
        match result {
            Ok(()) => LoadResult::Applied,
            Err(error) => LoadResult::Failed(error.clone()),
        }
    }

    /// Returns an error as long as the server's last configuration is refused.
    pub(super) fn as_error(&self) -> anyhow::Result<()> {
        match self {
            LoadResult::Failed(error) => bail!("the server's configuration is refused: {error}"),
            LoadResult::Unset | LoadResult::Applied => Ok(()),
        }
    }
}

impl Api {
    /// Returns `None` if there is no URL. `storage` is the component's folder; the agent's folder around
    /// it contains the ID.
    pub(super) fn new(arguments: &Arguments, storage: &Path) -> anyhow::Result<Option<Api>> {
        if arguments.url.is_empty() {
            return Ok(None);
        }
        let id = match arguments.id.as_str() {
            "" => seed(storage.parent().unwrap_or(storage))?,
            id => id.to_owned(),
        };
        let own = [
            ("os", std::env::consts::OS),
            ("version", env!("CARGO_PKG_VERSION")),
        ];
        let own = own.map(|(name, value)| (format!("{RESERVED}{name}"), value.to_owned()));
        Ok(Some(Api {
            client: HttpClient::new(&arguments.client),
            url: arguments.url.trim_end_matches('/').to_owned(),
            id,
            name: arguments.name.clone(),
            attributes: own
                .into_iter()
                .chain(arguments.attributes.clone())
                .collect(),
        }))
    }

    pub(super) fn url(&self) -> ShownUrl<&str> {
        ShownUrl(&self.url)
    }

    /// Tells the server that this agent exists.
    pub(super) async fn register(&self) -> anyhow::Result<()> {
        let mut message = self.description();
        put_text(&mut message, register_collector_request::NAME, &self.name);
        self.call("RegisterCollector", message).await.map(drop)
    }

    /// Tells the server that this agent stops.
    pub(super) async fn unregister(&self) -> anyhow::Result<()> {
        let mut message = Vec::new();
        put_text(&mut message, collector_request::ID, &self.id);
        self.call("UnregisterCollector", message).await.map(drop)
    }

    /// Asks for the configuration. `hash` is that of the last answer.
    pub(super) async fn configuration(
        &self,
        hash: &str,
        outcome: &LoadResult,
    ) -> anyhow::Result<Answer> {
        let mut message = self.description();
        put_text(&mut message, get_config_request::HASH, hash);
        put_bytes(
            &mut message,
            delimited(get_config_request::REMOTE_CONFIG_STATUS),
            &status(outcome),
        );
        let answer = self.call("GetConfig", message).await?;
        read_configuration(&answer).with_context(|| format!("{} sent no valid answer", self.url()))
    }

    /// Returns the fields that describe this agent in all messages.
    fn description(&self) -> Vec<u8> {
        let mut message = Vec::new();
        put_text(&mut message, collector_request::ID, &self.id);
        for (name, value) in &self.attributes {
            let mut pair = Vec::new();
            put_text(&mut pair, map_entry::KEY, name);
            put_text(&mut pair, map_entry::VALUE, value);
            put_bytes(
                &mut message,
                delimited(collector_request::LOCAL_ATTRIBUTES),
                &pair,
            );
        }
        message
    }

    async fn call(&self, method: &str, message: Vec<u8>) -> anyhow::Result<Bytes> {
        let url = format!("{}/collector.v1.CollectorService/{method}", self.url);
        let mut request = Request::new(Bytes::from(message));
        *request.method_mut() = Method::POST;
        *request.uri_mut() = parse_url(&url).map_err(anyhow::Error::msg)?;
        let url = ShownUrl(url);
        let headers = request.headers_mut();
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/proto"),
        );
        headers.insert("connect-protocol-version", HeaderValue::from_static("1"));
        let answer = async {
            let response = self.client.send(request).await?;
            let status = response.status();
            let is_protobuf = response
                .headers()
                .get(header::CONTENT_TYPE)
                .is_some_and(|kind| kind == "application/proto");
            anyhow::Ok((status, is_protobuf, read(response, ANSWER_BYTES_MAX).await?))
        };
        let Ok(answer) = tokio::time::timeout(TIMEOUT, answer).await else {
            bail!("{url} gives no answer within {TIMEOUT:?}");
        };
        match answer.with_context(|| format!("cannot reach {url}"))? {
            (StatusCode::OK, true, answer) => Ok(answer),
            (StatusCode::OK | StatusCode::NOT_FOUND, ..) => {
                bail!(
                    "{url} is no server for remotecfg; import.http reads a file from any web server"
                )
            }
            (status, _, answer) => bail!("{url} answered with status {status}{}", reason(&answer)),
        }
    }
}

/// Returns the message in an error of the Connect protocol.
fn reason(answer: &[u8]) -> String {
    let answer: serde_json::Value = serde_json::from_slice(answer).unwrap_or_default();
    let message = answer["message"]
        .as_str()
        .or(answer["code"].as_str())
        .unwrap_or_default();
    if message.is_empty() {
        String::new()
    } else {
        format!(": {}", shortened(&with_shown_urls(message)))
    }
}

fn shortened(text: &str) -> String {
    text.chars().take(SHOWN_CHARS_MAX).collect()
}

/// Encodes a `RemoteConfigStatus`.
fn status(outcome: &LoadResult) -> Vec<u8> {
    let mut message = Vec::new();
    let (number, error) = match outcome {
        LoadResult::Unset => return message,
        LoadResult::Applied => (remote_config_statuses::APPLIED, ""),
        LoadResult::Failed(error) => (remote_config_statuses::FAILED, error.as_str()),
    };
    message.push(varint(remote_config_status::STATUS));
    put_varint(&mut message, number);
    put_text(&mut message, remote_config_status::ERROR_MESSAGE, error);
    message
}

fn read_configuration(message: &[u8]) -> anyhow::Result<Answer> {
    let (mut text, mut hash, mut is_unchanged) = (String::new(), String::new(), false);
    for field in Fields::of(message) {
        let wrong = |(_, expected): (&[u8], &str)| anyhow::anyhow!("expected {expected}");
        match field.map_err(wrong)? {
            (get_config_response::CONTENT, value) => text = value.text().map_err(wrong)?.to_owned(),
            (get_config_response::HASH, value) => hash = value.text().map_err(wrong)?.to_owned(),
            (get_config_response::NOT_MODIFIED, value) => {
                is_unchanged = value.integer().map_err(wrong)? != 0
            }
            _ => {}
        }
    }
    Ok(if is_unchanged {
        Answer::Unchanged
    } else {
        Answer::Text { text, hash }
    })
}

fn put_text(message: &mut Vec<u8>, field: u64, text: &str) {
    if !text.is_empty() {
        put_bytes(message, delimited(field), text.as_bytes());
    }
}
